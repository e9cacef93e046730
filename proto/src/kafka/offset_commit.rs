//! OffsetCommit 1 and 2: commits offsets to Kafka.
//!
//! A commit without a generation and member id (-1 and empty) is not fenced. The broker accepts it only while no
//! Kafka-coordinated group of that name is active.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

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
        out.i32(self.generation);
        out.string("OffsetCommitRequest.member_id", &self.member);
        if version >= 2 {
            out.i64(-1); // retention_time_ms: the broker's default
        }
        out.array("OffsetCommitRequest.topics", &self.topics, |out, topic| {
            out.string("OffsetCommitRequest.topics.name", &topic.topic);
            out.array("OffsetCommitRequest.topics.partitions", &topic.partitions, |out, partition| {
                out.i32(partition.partition);
                out.i64(partition.offset);
                if version == 1 {
                    out.i64(-1); // commit_timestamp: the broker's clock
                }
                out.string("OffsetCommitRequest.topics.partitions.metadata", &partition.metadata);
            });
        });
    }
}

impl Response for OffsetCommitResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        OffsetCommitRequest::VERSIONS.check("OffsetCommitResponse", version)?;
        let mut r = Reader::new(body);
        let topics = r.array("OffsetCommitResponse.topics", 6, |r| {
            Ok(CommittedTopic {
                topic: r.string("OffsetCommitResponse.topics.name")?,
                partitions: r.array("OffsetCommitResponse.topics.partitions", 6, |r| {
                    let partition = r.i32("OffsetCommitResponse.topics.partitions.partition_index")?;
                    Ok((partition, r.i16("OffsetCommitResponse.topics.partitions.error_code")?.into()))
                })?,
            })
        })?;
        r.finish("OffsetCommitResponse")?;
        Ok(Self { topics })
    }
}
