//! Produce 0 to 3: appends records.
//!
//! | version | brokers | records | adds |
//! |---|---|---|---|
//! | 0 | 0.8 | messages of magic 0 | |
//! | 1 | 0.9 | messages of magic 0 | throttle time |
//! | 2 | 0.10 | messages of magic 1 | log append time |
//! | 3 | 0.11 and later | batches of magic 2 | transactions |
//!
//! A broker rejects records whose magic does not match the request version ([`magic_of`]).

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

/// The format of the records that a Produce request of this version holds.
pub const fn magic_of(version: i16) -> i8 {
    match version {
        ..=1 => 0,
        2 => 1,
        _ => 2,
    }
}

/// Appends one batch (or message set) per partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProduceRequest {
    /// Kafka's `acks`: -1 for all in-sync replicas, 1 for the leader. Do not use 0, which gets no response.
    pub acks: i16,
    /// How long the broker may wait for the replicas, in ms (Kafka property `request.timeout.ms`).
    pub timeout_ms: i32,
    /// One entry per topic.
    pub topics: Vec<ProduceTopic>,
}

/// Batches for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProduceTopic {
    /// The topic name.
    pub topic: Arc<str>,
    /// Partition numbers, each with its records in the format of the version: see [`magic_of`],
    /// [`super::records::RecordBatchWriter`] and [`super::records::write_messages`].
    pub partitions: Vec<(i32, Bytes)>,
}

/// The results of a Produce request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProduceResponse {
    /// One entry per topic.
    pub topics: Vec<ProducedTopic>,
    /// How long to wait before the next request, in ms; 0 in version 0.
    pub throttle_ms: i32,
}

/// The results for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducedTopic {
    /// The topic name.
    pub topic: Arc<str>,
    /// One entry per partition.
    pub partitions: Vec<ProducedBatch>,
}

/// The result for one batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducedBatch {
    /// Partition number.
    pub partition: i32,
    /// The partition's error code.
    pub error: ErrorCode,
    /// The offset of the batch's first record; `None` on error.
    pub base_offset: Option<i64>,
    /// From version 2: the append time in milliseconds, if the topic has `message.timestamp.type=LogAppendTime`.
    pub log_append_time: Option<i64>,
}

impl Request for ProduceRequest {
    const API: ApiKey = ApiKey::Produce;
    const NAME: &'static str = "ProduceRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 3);
    type Response = ProduceResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        if version >= 3 {
            out.nullable_string("ProduceRequest.transactional_id", None);
        }
        out.i16(self.acks);
        out.i32(self.timeout_ms);
        out.array("ProduceRequest.topic_data", &self.topics, |out, topic| {
            out.string("ProduceRequest.topic_data.name", &topic.topic);
            let what = "ProduceRequest.topic_data.partition_data";
            out.array(what, &topic.partitions, |out, (partition, records)| {
                out.i32(*partition);
                out.nullable_bytes("ProduceRequest.topic_data.partition_data.records", Some(records));
            });
        });
    }
}

impl Response for ProduceResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        ProduceRequest::VERSIONS.check("ProduceResponse", version)?;
        let mut r = Reader::new(body);
        let size = if version >= 2 { 22 } else { 14 };
        let topics = r.array("ProduceResponse.responses", 6, |r| {
            let topic = r.string("ProduceResponse.responses.name")?;
            let what = "ProduceResponse.responses.partition_responses";
            Ok(ProducedTopic { topic, partitions: r.array(what, size, |r| produced(version, r))? })
        })?;
        let throttle_ms = if version >= 1 { r.i32("ProduceResponse.throttle_time_ms")? } else { 0 };
        r.finish("ProduceResponse")?;
        Ok(Self { topics, throttle_ms })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn produced(version: i16, r: &mut Reader) -> Result<ProducedBatch, WireError> {
    let known = |value: &i64| *value >= 0;
    Ok(ProducedBatch {
        partition: r.i32("ProduceResponse.responses.partition_responses.index")?,
        error: r.i16("ProduceResponse.responses.partition_responses.error_code")?.into(),
        base_offset: Some(r.i64("ProduceResponse.responses.partition_responses.base_offset")?).filter(known),
        log_append_time: match version {
            2.. => Some(r.i64("ProduceResponse.responses.partition_responses.log_append_time_ms")?),
            _ => None,
        }
        .filter(known),
    })
}
