//! How chunks are turned into records.

use kafka_troupe_proto::config::{ConsumerConfig, IsolationLevel};
use kafka_troupe_proto::kafka::compression::{CompressionError, DEFAULT_LIMIT, Decompressor};
use kafka_troupe_proto::kafka::records::{DecodeOptions, RecordsProblem};

/// How a stream turns chunks into records.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ReadOptions {
    /// The parsing options, from `check.crcs` (default true).
    pub(crate) decode: DecodeOptions,
    /// Whether to omit aborted transactions, from `isolation.level` (default false).
    pub read_committed: bool,
    /// The size limit of a decompressed batch, from `troupe.decompressed.batch.max.bytes` (default 64 MiB).
    pub decompressed_batch_max_bytes: usize,
}

impl ReadOptions {
    pub(crate) fn decompressor(&self) -> Decompressor {
        Decompressor::new(self.decompressed_batch_max_bytes)
    }
}

impl Default for ReadOptions {
    fn default() -> Self {
        Self {
            decode: DecodeOptions::default(),
            read_committed: false,
            decompressed_batch_max_bytes: DEFAULT_LIMIT,
        }
    }
}

impl From<&ConsumerConfig> for ReadOptions {
    fn from(config: &ConsumerConfig) -> Self {
        Self {
            decode: DecodeOptions::default().check_crcs(config.check_crcs),
            read_committed: config.isolation_level == IsolationLevel::ReadCommitted,
            decompressed_batch_max_bytes: config.decompressed_batch_max_bytes as usize,
        }
    }
}

/// Describes a read error, and names the property that fixes it if there is one.
pub(crate) fn why_unreadable(problem: &RecordsProblem) -> String {
    match problem {
        RecordsProblem::Compression(CompressionError::TooLarge { .. }) => {
            format!("{problem}: raise troupe.decompressed.batch.max.bytes")
        }
        _ => problem.to_string(),
    }
}
