//! OffsetForLeaderEpoch 3 (Kafka 2.3 and later): the end offset of a leader epoch (KIP-320).
//!
//! Offsets alone do not reveal a log that was truncated after an unclean election and has since grown.
//! Truncation shows as a position beyond the end offset that the new leader reports for the position's epoch.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer, known};
use bytes::Bytes;
use std::sync::Arc;

// The fewest bytes of an element of each array.
const MIN_TOPIC_BYTES: usize = 6;
const MIN_PARTITION_BYTES: usize = 18;

/// Asks leaders where an epoch of each partition ended.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OffsetForLeaderEpochRequest {
    /// The topics and partitions to query.
    pub topics: Vec<EpochTopic>,
}

/// The partitions to query in one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochTopic {
    /// The topic name.
    pub topic: Arc<str>,
    /// The partitions and epochs to query.
    pub partitions: Vec<EpochPartition>,
}

/// The query for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochPartition {
    /// The partition index.
    pub partition: i32,
    /// The leader epoch from metadata, or -1 to skip the check.
    pub current_leader_epoch: i32,
    /// The epoch to look up: that of the last record read.
    pub leader_epoch: i32,
}

/// The end offsets of the requested epochs.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetForLeaderEpochResponse {
    /// How long to wait before the next request, in ms.
    pub(crate) throttle_ms: i32,
    /// One entry per topic.
    pub topics: Vec<EpochEndTopic>,
}

/// The epoch end offsets of one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct EpochEndTopic {
    /// The topic name.
    pub topic: Arc<str>,
    /// One entry per partition.
    pub partitions: Vec<EpochEnd>,
}

/// The epoch end offset of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct EpochEnd {
    /// The partition's error code. Codes 74 and 75 refer to `current_leader_epoch`.
    pub error: ErrorCode,
    /// The partition index.
    pub partition: i32,
    /// The largest epoch in the leader's log that does not exceed the requested one, if any.
    pub leader_epoch: Option<i32>,
    /// The offset after the last record of that epoch; `None` if unknown.
    pub end_offset: Option<i64>,
}

impl Request for OffsetForLeaderEpochRequest {
    const API: ApiKey = ApiKey::OffsetForLeaderEpoch;
    const NAME: &'static str = "OffsetForLeaderEpochRequest";
    const VERSIONS: VersionRange = VersionRange::new(3, 3);
    type Response = OffsetForLeaderEpochResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        out.i32(-1); // replica_id: a consumer
        out.array("OffsetForLeaderEpochRequest.topics", &self.topics, |out, topic| {
            out.string("OffsetForLeaderEpochRequest.topics.topic", &topic.topic);
            out.array("OffsetForLeaderEpochRequest.topics.partitions", &topic.partitions, |out, query| {
                out.i32(query.partition);
                out.i32(query.current_leader_epoch);
                out.i32(query.leader_epoch);
            });
        });
    }
}

impl Response for OffsetForLeaderEpochResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        OffsetForLeaderEpochRequest::VERSIONS.check("OffsetForLeaderEpochResponse", version)?;
        let mut reader = Reader::new(body);

        let throttle_ms = reader.i32("OffsetForLeaderEpochResponse.throttle_time_ms")?;
        let topics = reader.array("OffsetForLeaderEpochResponse.topics", MIN_TOPIC_BYTES, |reader| {
            let topic = reader.string("OffsetForLeaderEpochResponse.topics.topic")?;
            let what = "OffsetForLeaderEpochResponse.topics.partitions";
            let partitions = reader.array(what, MIN_PARTITION_BYTES, read_partition)?;
            Ok(EpochEndTopic { topic, partitions })
        })?;

        Ok(Self { throttle_ms, topics })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn read_partition(reader: &mut Reader) -> Result<EpochEnd, WireError> {
    Ok(EpochEnd {
        error: reader.i16("OffsetForLeaderEpochResponse.topics.partitions.error_code")?.into(),
        partition: reader.i32("OffsetForLeaderEpochResponse.topics.partitions.partition")?,
        leader_epoch: known(reader.i32("OffsetForLeaderEpochResponse.topics.partitions.leader_epoch")?),
        end_offset: known(reader.i64("OffsetForLeaderEpochResponse.topics.partitions.end_offset")?),
    })
}
