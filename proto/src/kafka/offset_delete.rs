//! OffsetDelete 0 (Kafka 2.4 and later): deletes individual offsets of a group at its group coordinator.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

// The fewest bytes of an element of each array.
const MIN_TOPIC_BYTES: usize = 6;
const MIN_PARTITION_BYTES: usize = 6;

/// Names the offsets to delete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetDeleteRequest {
    /// Kafka property `group.id`.
    pub group: Arc<str>,
    /// Topics with partition numbers.
    pub topics: Vec<(Arc<str>, Vec<i32>)>,
}

/// The result for each partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetDeleteResponse {
    /// The group's error code: 69 if it does not exist, 68 if it has members that are not consumers.
    pub error: ErrorCode,
    /// How long to wait before the next request, in ms.
    pub(crate) throttle_ms: i32,
    /// One entry per topic.
    pub topics: Vec<DeletedTopic>,
}

/// The results for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeletedTopic {
    /// The topic name.
    pub(crate) topic: Arc<str>,
    /// Partition numbers with their outcome: 86 while a member subscribes to the topic.
    pub partitions: Vec<(i32, ErrorCode)>,
}

impl Request for OffsetDeleteRequest {
    const API: ApiKey = ApiKey::OffsetDelete;
    const NAME: &'static str = "OffsetDeleteRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 0);
    type Response = OffsetDeleteResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        out.string("OffsetDeleteRequest.group_id", &self.group);
        out.array("OffsetDeleteRequest.topics", &self.topics, |out, (topic, partitions)| {
            out.string("OffsetDeleteRequest.topics.name", topic);
            out.array("OffsetDeleteRequest.topics.partitions", partitions, |out, partition| {
                out.i32(*partition);
            });
        });
    }
}

impl Response for OffsetDeleteResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        OffsetDeleteRequest::VERSIONS.check("OffsetDeleteResponse", version)?;
        let mut reader = Reader::new(body);

        let error = reader.i16("OffsetDeleteResponse.error_code")?.into();
        let throttle_ms = reader.i32("OffsetDeleteResponse.throttle_time_ms")?;
        let topics = reader.array("OffsetDeleteResponse.topics", MIN_TOPIC_BYTES, read_topic)?;

        Ok(Self { error, throttle_ms, topics })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn read_topic(reader: &mut Reader) -> Result<DeletedTopic, WireError> {
    let topic = reader.string("OffsetDeleteResponse.topics.name")?;
    let partitions =
        reader.array("OffsetDeleteResponse.topics.partitions", MIN_PARTITION_BYTES, |reader| {
            let partition = reader.i32("OffsetDeleteResponse.topics.partitions.partition_index")?;
            let error = reader.i16("OffsetDeleteResponse.topics.partitions.error_code")?.into();
            Ok((partition, error))
        })?;

    Ok(DeletedTopic { topic, partitions })
}
