//! Produce 0 to 8: appends records.
//!
//! | version | brokers | records | adds |
//! |---|---|---|---|
//! | 0 | 0.8 | messages of magic 0 | |
//! | 1 | 0.9 | messages of magic 0 | throttle time |
//! | 2 | 0.10 | messages of magic 1 | log append time |
//! | 3 | 0.11 | batches of magic 2 | idempotence, transactions |
//! | 7 | 2.1 | batches of magic 2 | zstd |
//! | 8 | 2.4 and later | batches of magic 2 | error messages |
//!
//! A broker rejects records whose magic does not match the request version ([`magic_of`]).

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, RequestHeader, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use crate::TopicPartition;
use bytes::{Bytes, BytesMut};
use std::sync::Arc;

/// The first version that may hold batches compressed with zstd.
pub(crate) const WITH_ZSTD: i16 = 7;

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
    /// From version 8: the explanations of errors, by partition.
    #[doc(hidden)]
    pub messages: Vec<(i32, Arc<str>)>,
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
    const VERSIONS: VersionRange = VersionRange::new(0, 8);
    type Response = ProduceResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        begin(version, None, self.acks, self.timeout_ms, out);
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

fn begin(version: i16, transactional_id: Option<&str>, acks: i16, timeout_ms: i32, out: &mut Writer) {
    if version >= 3 {
        out.nullable_string("ProduceRequest.transactional_id", transactional_id);
    }
    out.i16(acks);
    out.i32(timeout_ms);
}

/// Encodes a request with `acks=all` around record sets of the given sizes, which are sorted by topic, so that the
/// records need no copy. Returns the bytes that precede each set.
#[doc(hidden)]
pub fn frame_around(
    header: RequestHeader<'_>,
    transactional_id: Option<&str>,
    timeout_ms: i32,
    sets: &[(&TopicPartition, usize)],
) -> Result<Vec<BytesMut>, WireError> {
    let (mut out, mut ends) = (Writer::default(), vec![0]);
    out.i32(0);
    header.encode(&mut out);
    begin(header.version, transactional_id, -1, timeout_ms, &mut out);
    let topics: Vec<_> = sets.chunk_by(|one, other| one.0.topic == other.0.topic).collect();
    out.array("ProduceRequest.topic_data", &topics, |out, sets| {
        out.string("ProduceRequest.topic_data.name", &sets[0].0.topic);
        out.array("ProduceRequest.topic_data.partition_data", sets, |out, (key, size)| {
            out.i32(key.partition);
            out.i32(*size as i32);
            ends.push(out.position());
        });
    });
    let mut out = out.finish()?;
    let size = out.len() - 4 + sets.iter().map(|(_, size)| size).sum::<usize>();
    out[..4].copy_from_slice(&(size as u32).to_be_bytes());
    Ok(ends.windows(2).map(|it| out.split_to(it[1] - it[0])).collect())
}

impl Response for ProduceResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        ProduceRequest::VERSIONS.check("ProduceResponse", version)?;
        let mut r = Reader::new(body);
        let size = if version >= 2 { 22 } else { 14 };
        let topics = r.array("ProduceResponse.responses", 6, |r| {
            let topic = r.string("ProduceResponse.responses.name")?;
            let what = "ProduceResponse.responses.partition_responses";
            let mut messages = Vec::new();
            let partitions = r.array(what, size, |r| {
                let batch = produced(version, r)?;
                messages.extend(message(version, r)?.map(|it| (batch.partition, it)));
                Ok(batch)
            })?;
            Ok(ProducedTopic { topic, partitions, messages })
        })?;
        let throttle_ms = if version >= 1 { r.i32("ProduceResponse.throttle_time_ms")? } else { 0 };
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

/// Reads the rest of a partition's response. Returns the error message of its first rejected record, or of its batch.
fn message(version: i16, r: &mut Reader) -> Result<Option<Arc<str>>, WireError> {
    if version >= 5 {
        r.i64("ProduceResponse.responses.partition_responses.log_start_offset")?;
    }
    if version < 8 {
        return Ok(None);
    }
    let what = "ProduceResponse.responses.partition_responses.record_errors";
    let of_records = r.array(what, 6, |r| r.i32(what).and_then(|_| r.nullable_string(what)))?;
    let of_batch = r.nullable_string("ProduceResponse.responses.partition_responses.error_message")?;
    Ok(of_records.into_iter().flatten().next().or(of_batch))
}
