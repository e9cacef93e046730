//! OffsetCommit 1 to 9: commits offsets to Kafka. Versions above 2 need a `MemberCommitRequest`.
//!
//! A commit without a generation and member id (-1 and empty) is not fenced. The broker accepts it only while
//! no Kafka-coordinated group of that name is active.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use crate::TopicPartition;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

// The first version with each field.
const THROTTLE_TIME_FROM: i16 = 3;
const LEADER_EPOCH_FROM: i16 = 6;
const INSTANCE_FROM: i16 = 7;

// The fewest bytes of an element of each array.
const MIN_TOPIC_BYTES: usize = 3;
const MIN_PARTITION_BYTES: usize = 6;

/// The only version with a commit timestamp.
const COMMIT_TIMESTAMP_VERSION: i16 = 1;
/// The versions with a retention time.
const RETENTION_TIME_VERSIONS: VersionRange = VersionRange::new(2, 4);

/// Commits a group's offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetCommitRequest {
    /// Kafka property `group.id`.
    pub group: Arc<str>,
    /// The group generation; -1 outside Kafka's own group protocol.
    pub generation: i32,
    /// The member id; empty outside Kafka's own group protocol.
    pub member: Arc<str>,
    /// One entry per topic.
    pub topics: Vec<CommitTopic>,
}

/// Commits offsets in any version, with the fields that only a group's members know. A commit from outside
/// the group leaves those empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberCommitRequest {
    /// The offsets, the member id, and the generation or (from version 9) the member epoch.
    pub commit: OffsetCommitRequest,
    /// From version 7: Kafka property `group.instance.id`, if set.
    pub instance: Option<Arc<str>>,
    /// From version 6: the leader epoch of the record before each offset, where it is known (KIP-320).
    pub epochs: BTreeMap<TopicPartition, i32>,
}

/// The offsets to commit for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitTopic {
    /// The topic name.
    pub topic: Arc<str>,
    /// One entry per partition.
    pub partitions: Vec<CommitPartition>,
}

/// The offset to commit for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitPartition {
    /// The partition index.
    pub partition: i32,
    /// The next offset to consume.
    pub offset: i64,
    /// Free text of at most `offset.metadata.max.bytes`; usually empty.
    pub metadata: Arc<str>,
}

/// The outcome by partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetCommitResponse {
    /// One entry per topic.
    pub topics: Vec<CommittedTopic>,
    /// How long to wait before the next request, in ms; 0 below version 3.
    pub(crate) throttle_ms: i32,
}

/// The outcome in one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommittedTopic {
    /// The topic name.
    pub topic: Arc<str>,
    /// Partition numbers with their outcome.
    pub partitions: Vec<(i32, ErrorCode)>,
}

impl Request for OffsetCommitRequest {
    const API: ApiKey = ApiKey::OffsetCommit;
    const NAME: &'static str = "OffsetCommitRequest";
    const VERSIONS: VersionRange = VersionRange::new(1, 2);
    type Response = OffsetCommitResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        out.string("OffsetCommitRequest.group_id", &self.group);
        self.encode_after_group(None, &BTreeMap::new(), version, out);
    }
}

impl Request for MemberCommitRequest {
    const API: ApiKey = ApiKey::OffsetCommit;
    const NAME: &'static str = OffsetCommitRequest::NAME;
    const VERSIONS: VersionRange = VersionRange::new(1, 9);
    const FLEXIBLE_FROM: i16 = 8;
    type Response = OffsetCommitResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        out.string("OffsetCommitRequest.group_id", &self.commit.group);
        self.commit.encode_after_group(self.instance.as_deref(), &self.epochs, version, out);
    }
}

impl OffsetCommitRequest {
    /// Writes the fields after the group id. TxnOffsetCommit ends with the same fields.
    pub(super) fn encode_after_group(
        &self,
        instance: Option<&str>,
        epochs: &BTreeMap<TopicPartition, i32>,
        version: i16,
        out: &mut Writer,
    ) {
        out.i32(self.generation);
        out.string("OffsetCommitRequest.member_id", &self.member);
        if version >= INSTANCE_FROM {
            out.nullable_string("OffsetCommitRequest.group_instance_id", instance);
        }
        if RETENTION_TIME_VERSIONS.contains(version) {
            out.i64(-1); // retention_time_ms: the broker's default
        }

        out.array("OffsetCommitRequest.topics", &self.topics, |out, topic| {
            out.string("OffsetCommitRequest.topics.name", &topic.topic);
            out.array("OffsetCommitRequest.topics.partitions", &topic.partitions, |out, partition| {
                out.i32(partition.partition);
                out.i64(partition.offset);
                if version >= LEADER_EPOCH_FROM {
                    let key = TopicPartition::new(Arc::clone(&topic.topic), partition.partition);
                    out.i32(epochs.get(&key).copied().unwrap_or(-1)); // committed_leader_epoch
                }
                if version == COMMIT_TIMESTAMP_VERSION {
                    out.i64(-1); // commit_timestamp: the broker's clock
                }
                out.string("OffsetCommitRequest.topics.partitions.metadata", &partition.metadata);
                out.no_tagged_fields();
            });
            out.no_tagged_fields();
        });
        out.no_tagged_fields();
    }
}

impl Response for OffsetCommitResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        MemberCommitRequest::VERSIONS.check("OffsetCommitResponse", version)?;
        let mut reader = Reader::new(body).flexible(version >= MemberCommitRequest::FLEXIBLE_FROM);
        reader.tagged_fields("OffsetCommitResponse.header")?;

        let throttle_ms = if version >= THROTTLE_TIME_FROM {
            reader.i32("OffsetCommitResponse.throttle_time_ms")?
        } else {
            0
        };
        let topics = reader.array("OffsetCommitResponse.topics", MIN_TOPIC_BYTES, read_topic)?;
        reader.tagged_fields("OffsetCommitResponse")?;

        Ok(Self { topics, throttle_ms })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn read_topic(reader: &mut Reader) -> Result<CommittedTopic, WireError> {
    let topic = reader.string("OffsetCommitResponse.topics.name")?;
    let partitions =
        reader.array("OffsetCommitResponse.topics.partitions", MIN_PARTITION_BYTES, |reader| {
            let partition = reader.i32("OffsetCommitResponse.topics.partitions.partition_index")?;
            let error = reader.i16("OffsetCommitResponse.topics.partitions.error_code")?.into();
            reader.tagged_fields("OffsetCommitResponse.topics.partitions")?;
            Ok((partition, error))
        })?;
    reader.tagged_fields("OffsetCommitResponse.topics")?;

    Ok(CommittedTopic { topic, partitions })
}
