//! ListOffsets 0 to 5: the offset at a time, or at an end of the log.
//!
//! A new leader refuses a lookup that depends on its high watermark until its followers have fetched. The
//! error is `OffsetNotAvailable` from version 5, and `LeaderNotAvailable` before (KIP-207).

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer, known};
use bytes::Bytes;
use std::sync::Arc;

// The first version with each field.
/// One offset with its timestamp, instead of a list of offsets.
const SINGLE_OFFSET_FROM: i16 = 1;
const ISOLATION_LEVEL_FROM: i16 = 2;
const THROTTLE_TIME_FROM: i16 = 2;
const LEADER_EPOCH_FROM: i16 = 4;

// The fewest bytes of an element of each array.
const MIN_TOPIC_BYTES: usize = 6;
const MIN_PARTITION_BYTES: usize = 10;

/// The timestamp that requests the end of the log (`auto.offset.reset=largest`).
pub const LATEST: i64 = -1;
/// The timestamp that requests the start of the log (`auto.offset.reset=smallest`).
pub const EARLIEST: i64 = -2;

/// Requests one offset per partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListOffsetsRequest {
    /// Sent from version 2: `LATEST` then means the last stable offset.
    pub read_committed: bool,
    /// The topics and partitions to query.
    pub topics: Vec<ListOffsetsTopic>,
}

/// The partitions to query in one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListOffsetsTopic {
    /// The topic name.
    pub topic: Arc<str>,
    /// Partition numbers, each with a time in ms since 1970, or [`LATEST`], or [`EARLIEST`].
    pub partitions: Vec<(i32, i64)>,
}

/// The offsets found.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListOffsetsResponse {
    /// How long to wait before the next request, in ms; 0 below version 2.
    pub(crate) throttle_ms: i32,
    /// One entry per topic.
    pub topics: Vec<ListedTopic>,
}

/// The offsets found in one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedTopic {
    /// The topic name.
    pub topic: Arc<str>,
    /// One entry per partition.
    pub partitions: Vec<ListedOffset>,
}

/// The offset found in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedOffset {
    /// The partition index.
    pub partition: i32,
    /// The partition's error code.
    pub error: ErrorCode,
    /// The record's time in ms, where a time was searched; `None` for an end of the log and in version 0.
    pub(crate) timestamp: Option<i64>,
    /// The offset; `None` if all records are older. Version 0 returns the start of a segment.
    pub offset: Option<i64>,
}

impl Request for ListOffsetsRequest {
    const API: ApiKey = ApiKey::ListOffsets;
    const NAME: &'static str = "ListOffsetsRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 5);
    type Response = ListOffsetsResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        out.i32(-1); // replica_id: a consumer
        if version >= ISOLATION_LEVEL_FROM {
            out.i8(self.read_committed.into()); // isolation_level
        }

        out.array("ListOffsetsRequest.topics", &self.topics, |out, topic| {
            out.string("ListOffsetsRequest.topics.name", &topic.topic);
            out.array("ListOffsetsRequest.topics.partitions", &topic.partitions, |out, (partition, time)| {
                out.i32(*partition);
                if version >= LEADER_EPOCH_FROM {
                    out.i32(-1); // current_leader_epoch: not checked
                }
                out.i64(*time);
                if version == 0 {
                    out.i32(1); // max_num_offsets
                }
            });
        });
    }
}

impl Response for ListOffsetsResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        ListOffsetsRequest::VERSIONS.check("ListOffsetsResponse", version)?;
        let mut reader = Reader::new(body);

        let throttle_ms = if version >= THROTTLE_TIME_FROM {
            reader.i32("ListOffsetsResponse.throttle_time_ms")?
        } else {
            0
        };
        let topics = reader.array("ListOffsetsResponse.topics", MIN_TOPIC_BYTES, |reader| {
            let topic = reader.string("ListOffsetsResponse.topics.name")?;
            let what = "ListOffsetsResponse.topics.partitions";
            let partitions =
                reader.array(what, MIN_PARTITION_BYTES, |reader| read_partition(version, reader))?;
            Ok(ListedTopic { topic, partitions })
        })?;

        Ok(Self { throttle_ms, topics })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn read_partition(version: i16, reader: &mut Reader) -> Result<ListedOffset, WireError> {
    let partition = reader.i32("ListOffsetsResponse.topics.partitions.partition_index")?;
    let error = reader.i16("ListOffsetsResponse.topics.partitions.error_code")?.into();

    if version < SINGLE_OFFSET_FROM {
        let what = "ListOffsetsResponse.topics.partitions.old_style_offsets";
        let offsets = reader.array(what, size_of::<i64>(), |reader| reader.i64(what))?;
        let offset = offsets.first().copied().and_then(known);
        return Ok(ListedOffset { partition, error, timestamp: None, offset });
    }

    let timestamp = known(reader.i64("ListOffsetsResponse.topics.partitions.timestamp")?);
    let offset = known(reader.i64("ListOffsetsResponse.topics.partitions.offset")?);
    if version >= LEADER_EPOCH_FROM {
        reader.i32("ListOffsetsResponse.topics.partitions.leader_epoch")?;
    }
    Ok(ListedOffset { partition, error, timestamp, offset })
}
