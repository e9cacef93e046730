//! The properties that decide how records are written.

use std::time::Duration;

use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::producer::{BATCH_BYTES, RequestLimit};
use kafka_troupe_proto::{Compression, Partitioner};

/// How a writer partitions, batches, compresses and retries its records.
#[derive(Clone, Copy)]
pub(crate) struct Settings {
    pub(crate) partitioner: Partitioner,
    pub(crate) codec: Compression,
    pub(crate) backoff: Duration,
    pub(crate) batch_bytes: usize,
    pub(crate) request_limit: RequestLimit,
}

impl Settings {
    pub(crate) fn new(codec: Compression, backoff: Duration) -> Self {
        Self {
            partitioner: Partitioner::default(),
            codec,
            backoff,
            batch_bytes: BATCH_BYTES,
            request_limit: RequestLimit::DEFAULT,
        }
    }

    /// Reads the settings. Fails if `compression.type` or `partitioner` is invalid: a configuration may hold
    /// those for another producer, so they are validated here.
    pub(crate) fn of(config: &ConsumerConfig) -> Result<Self, String> {
        Ok(Self {
            codec: codec(config)?,
            partitioner: partitioner(config)?,
            backoff: config.refresh_leader_backoff,
            batch_bytes: config.output_batch_max_bytes as usize,
            request_limit: RequestLimit::for_records_of(config.output_record_max_bytes as usize),
        })
    }

    /// The settings of a member without an `Output`. It must start even if `compression.type` or
    /// `partitioner` is invalid, so those fall back to their defaults.
    pub(crate) fn for_letters(config: &ConsumerConfig) -> Self {
        Self {
            partitioner: partitioner(config).unwrap_or_default(),
            codec: codec(config).unwrap_or(Compression::None),
            backoff: config.refresh_leader_backoff,
            batch_bytes: config.output_batch_max_bytes as usize,
            request_limit: RequestLimit::for_records_of(config.output_record_max_bytes as usize),
        }
    }
}

fn partitioner(config: &ConsumerConfig) -> Result<Partitioner, String> {
    match config.partitioner.trim() {
        "murmur2_random" => Ok(Partitioner::Murmur2),
        "consistent_random" => Ok(Partitioner::Crc32),
        other => Err(format!(
            "partitioner is {other:?}; set murmur2_random (as in Java) or consistent_random (as in \
             librdkafka)"
        )),
    }
}

fn codec(config: &ConsumerConfig) -> Result<Compression, String> {
    let name = config.compression_type.trim();
    let mut codecs = (0..).map_while(|number| Compression::from_attributes(number).ok());
    let configured = codecs.find(|codec| codec.to_string().eq_ignore_ascii_case(name));

    configured.ok_or_else(|| format!("compression.type is {name:?}; set none, gzip, snappy, lz4 or zstd"))
}
