//! OffsetFetch 1 to 7: reads offsets committed to Kafka. Versions above 2 need a `StableOffsetFetchRequest`.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer, known};
use bytes::Bytes;
use std::sync::Arc;

// The first version with each field.
/// A null array of topics, which requests all offsets.
const NULL_FOR_ALL_TOPICS_FROM: i16 = 2;
const TOP_LEVEL_ERROR_FROM: i16 = 2;
const THROTTLE_TIME_FROM: i16 = 3;
const LEADER_EPOCH_FROM: i16 = 5;
const REQUIRE_STABLE_FROM: i16 = 7;

// The fewest bytes of an element of each array.
const MIN_TOPIC_BYTES: usize = 3;
const MIN_PARTITION_BYTES: usize = 16;

/// Requests a group's committed offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetFetchRequest {
    /// Kafka property `group.id`.
    pub group: Arc<str>,
    /// Topics and partition indexes. `None` requests all offsets in version 2, and none in version 1.
    pub topics: Option<Vec<(Arc<str>, Vec<i32>)>>,
}

/// Requests stable offsets: from version 7, a partition with a pending transactional commit has error 88
/// (KIP-447).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StableOffsetFetchRequest(pub OffsetFetchRequest);

/// A group's committed offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetFetchResponse {
    /// One entry per topic.
    pub topics: Vec<FetchedOffsets>,
    /// From version 2: the top-level error code. On error, `topics` is empty even if offsets exist.
    pub error: ErrorCode,
    /// How long to wait before the next request, in ms; 0 below version 3.
    pub(crate) throttle_ms: i32,
}

/// The committed offsets of one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FetchedOffsets {
    /// The topic name.
    pub topic: Arc<str>,
    /// One entry per partition.
    pub partitions: Vec<FetchedOffset>,
}

/// The committed offset of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FetchedOffset {
    /// The partition index.
    pub partition: i32,
    /// The next offset to consume; `None` if it is missing or negative (the old consumer stores -1). Valid
    /// only if there is no error.
    pub offset: Option<i64>,
    /// From version 5: the leader epoch of the record before `offset`, if the commit named one (KIP-320).
    pub leader_epoch: Option<i32>,
    /// The metadata committed with the offset.
    pub metadata: Option<Arc<str>>,
    /// The partition's error code. Version 1 also reports request-level errors (14, 15, 16) here.
    pub error: ErrorCode,
}

impl Request for OffsetFetchRequest {
    const API: ApiKey = ApiKey::OffsetFetch;
    const NAME: &'static str = "OffsetFetchRequest";
    const VERSIONS: VersionRange = VersionRange::new(1, 2);
    type Response = OffsetFetchResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        out.string("OffsetFetchRequest.group_id", &self.group);

        let topics = match &self.topics {
            Some(topics) => Some(&topics[..]),
            None if version < NULL_FOR_ALL_TOPICS_FROM => Some(&[][..]),
            None => None,
        };
        out.nullable_array("OffsetFetchRequest.topics", topics, |out, (topic, partitions)| {
            out.string("OffsetFetchRequest.topics.name", topic);
            out.array("OffsetFetchRequest.topics.partition_indexes", partitions, |out, partition| {
                out.i32(*partition);
            });
            out.no_tagged_fields();
        });
    }
}

impl Request for StableOffsetFetchRequest {
    const API: ApiKey = ApiKey::OffsetFetch;
    const NAME: &'static str = OffsetFetchRequest::NAME;
    const VERSIONS: VersionRange = VersionRange::new(1, 7);
    const FLEXIBLE_FROM: i16 = 6;
    type Response = OffsetFetchResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        self.0.encode(version, out);
        if version >= REQUIRE_STABLE_FROM {
            out.bool(true); // require_stable
        }
        out.no_tagged_fields();
    }
}

impl Response for OffsetFetchResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        StableOffsetFetchRequest::VERSIONS.check("OffsetFetchResponse", version)?;
        let mut reader = Reader::new(body).flexible(version >= StableOffsetFetchRequest::FLEXIBLE_FROM);
        reader.tagged_fields("OffsetFetchResponse.header")?;

        let throttle_ms = if version >= THROTTLE_TIME_FROM {
            reader.i32("OffsetFetchResponse.throttle_time_ms")?
        } else {
            0
        };
        let what = "OffsetFetchResponse.topics";
        let topics = reader.array(what, MIN_TOPIC_BYTES, |reader| read_topic(version, reader))?;
        let error = match version {
            TOP_LEVEL_ERROR_FROM.. => reader.i16("OffsetFetchResponse.error_code")?.into(),
            _ => ErrorCode::None,
        };
        reader.tagged_fields("OffsetFetchResponse")?;

        Ok(Self { topics, error, throttle_ms })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn read_topic(version: i16, reader: &mut Reader) -> Result<FetchedOffsets, WireError> {
    let topic = reader.string("OffsetFetchResponse.topics.name")?;
    let what = "OffsetFetchResponse.topics.partitions";
    let partitions = reader.array(what, MIN_PARTITION_BYTES, |reader| read_partition(version, reader))?;
    reader.tagged_fields("OffsetFetchResponse.topics")?;

    Ok(FetchedOffsets { topic, partitions })
}

fn read_partition(version: i16, reader: &mut Reader) -> Result<FetchedOffset, WireError> {
    let partition = reader.i32("OffsetFetchResponse.topics.partitions.partition_index")?;
    let offset = known(reader.i64("OffsetFetchResponse.topics.partitions.committed_offset")?);
    let leader_epoch = match version {
        LEADER_EPOCH_FROM.. => {
            known(reader.i32("OffsetFetchResponse.topics.partitions.committed_leader_epoch")?)
        }
        _ => None,
    };
    let metadata = reader.nullable_string("OffsetFetchResponse.topics.partitions.metadata")?;
    let error = reader.i16("OffsetFetchResponse.topics.partitions.error_code")?.into();
    reader.tagged_fields("OffsetFetchResponse.topics.partitions")?;

    Ok(FetchedOffset { partition, offset, leader_epoch, metadata, error })
}
