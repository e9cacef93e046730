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
use super::frame::{ApiKey, Request, RequestHeader, Response, SIZE_PREFIX, VersionRange};
use super::wire::{Reader, WireError, Writer, known};
use crate::TopicPartition;
use bytes::{Bytes, BytesMut};
use std::sync::Arc;

// The first version with each field.
const THROTTLE_TIME_FROM: i16 = 1;
const LOG_APPEND_TIME_FROM: i16 = 2;
const TRANSACTIONAL_ID_FROM: i16 = 3;
const LOG_START_OFFSET_FROM: i16 = 5;
const ERROR_MESSAGES_FROM: i16 = 8;

// The fewest bytes of an element of each array.
const MIN_TOPIC_BYTES: usize = 6;
const MIN_PARTITION_BYTES: usize = 14;
/// A partition with a log append time.
const MIN_TIMED_PARTITION_BYTES: usize = 22;
const MIN_RECORD_ERROR_BYTES: usize = 6;

/// The first version that may hold batches compressed with zstd.
pub(crate) const WITH_ZSTD: i16 = 7;

/// The value of `acks` that waits for all in-sync replicas.
const ACKS_ALL: i16 = -1;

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
    pub(crate) throttle_ms: i32,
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
    pub messages: Vec<(i32, Arc<str>)>,
    /// From version 8: the records for which batches were rejected (KIP-467).
    pub record_errors: Vec<RecordError>,
}

/// A record that has caused the rejection of its batch.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordError {
    /// Partition number.
    pub partition: i32,
    /// The record's index in its batch.
    pub index: i32,
    /// The broker's explanation.
    pub message: Option<Arc<str>>,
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
    /// From version 2: the append time in milliseconds, if the topic has
    /// `message.timestamp.type=LogAppendTime`.
    pub log_append_time: Option<i64>,
}

impl Request for ProduceRequest {
    const API: ApiKey = ApiKey::Produce;
    const NAME: &'static str = "ProduceRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 8);
    type Response = ProduceResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        encode_head(version, None, self.acks, self.timeout_ms, out);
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

/// Writes the fields that precede the topics.
fn encode_head(version: i16, transactional_id: Option<&str>, acks: i16, timeout_ms: i32, out: &mut Writer) {
    if version >= TRANSACTIONAL_ID_FROM {
        out.nullable_string("ProduceRequest.transactional_id", transactional_id);
    }
    out.i16(acks);
    out.i32(timeout_ms);
}

/// Encodes a request with `acks=all` except for its record sets, so that the records need no copy.
///
/// `sets` has the partition and the size in bytes of each record set, sorted by topic. Returns one piece of
/// the frame for each set. The caller sends each piece, and then its set.
pub fn frame_around(
    header: RequestHeader<'_>,
    transactional_id: Option<&str>,
    timeout_ms: i32,
    sets: &[(&TopicPartition, usize)],
) -> Result<Vec<BytesMut>, WireError> {
    let mut out = Writer::default();
    out.i32(0); // size: set below
    header.encode(&mut out);
    encode_head(header.version, transactional_id, ACKS_ALL, timeout_ms, &mut out);

    // The frame is cut at its start and at each position where a record set belongs.
    let mut cuts = vec![0];
    let topics: Vec<_> = sets.chunk_by(|(one, _), (other, _)| one.topic == other.topic).collect();
    out.array("ProduceRequest.topic_data", &topics, |out, sets| {
        let (first, _) = sets[0];
        out.string("ProduceRequest.topic_data.name", &first.topic);
        out.array("ProduceRequest.topic_data.partition_data", sets, |out, (key, size)| {
            out.i32(key.partition);
            out.i32(*size as i32); // the length of the records
            cuts.push(out.position());
        });
    });
    let mut frame = out.finish()?;

    let records_size: usize = sets.iter().map(|(_, size)| size).sum();
    let frame_size = frame.len() - SIZE_PREFIX + records_size;
    frame[..SIZE_PREFIX].copy_from_slice(&(frame_size as u32).to_be_bytes());

    let mut pieces = Vec::with_capacity(sets.len());
    for bounds in cuts.windows(2) {
        pieces.push(frame.split_to(bounds[1] - bounds[0]));
    }
    Ok(pieces)
}

impl Response for ProduceResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        ProduceRequest::VERSIONS.check("ProduceResponse", version)?;
        let mut reader = Reader::new(body);

        let what = "ProduceResponse.responses";
        let topics = reader.array(what, MIN_TOPIC_BYTES, |reader| read_topic(version, reader))?;
        let throttle_ms =
            if version >= THROTTLE_TIME_FROM { reader.i32("ProduceResponse.throttle_time_ms")? } else { 0 };
        Ok(Self { topics, throttle_ms })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn read_topic(version: i16, reader: &mut Reader) -> Result<ProducedTopic, WireError> {
    let topic = reader.string("ProduceResponse.responses.name")?;

    let least = if version >= LOG_APPEND_TIME_FROM { MIN_TIMED_PARTITION_BYTES } else { MIN_PARTITION_BYTES };
    let mut messages = Vec::new();
    let mut record_errors = Vec::new();
    let partitions = reader.array("ProduceResponse.responses.partition_responses", least, |reader| {
        let batch = read_batch(version, reader)?;
        if version < ERROR_MESSAGES_FROM {
            return Ok(batch);
        }

        record_errors.extend(read_record_errors(batch.partition, reader)?);
        let message =
            reader.nullable_string("ProduceResponse.responses.partition_responses.error_message")?;
        messages.extend(message.map(|message| (batch.partition, message)));
        Ok(batch)
    })?;

    Ok(ProducedTopic { topic, partitions, messages, record_errors })
}

/// Reads a partition's response up to its error messages.
fn read_batch(version: i16, reader: &mut Reader) -> Result<ProducedBatch, WireError> {
    let batch = ProducedBatch {
        partition: reader.i32("ProduceResponse.responses.partition_responses.index")?,
        error: reader.i16("ProduceResponse.responses.partition_responses.error_code")?.into(),
        base_offset: known(reader.i64("ProduceResponse.responses.partition_responses.base_offset")?),
        log_append_time: match version {
            LOG_APPEND_TIME_FROM.. => {
                known(reader.i64("ProduceResponse.responses.partition_responses.log_append_time_ms")?)
            }
            _ => None,
        },
    };
    if version >= LOG_START_OFFSET_FROM {
        reader.i64("ProduceResponse.responses.partition_responses.log_start_offset")?;
    }
    Ok(batch)
}

fn read_record_errors(partition: i32, reader: &mut Reader) -> Result<Vec<RecordError>, WireError> {
    let what = "ProduceResponse.responses.partition_responses.record_errors";
    reader.array(what, MIN_RECORD_ERROR_BYTES, |reader| {
        Ok(RecordError { partition, index: reader.i32(what)?, message: reader.nullable_string(what)? })
    })
}
