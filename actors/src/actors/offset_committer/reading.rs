//! Reads what the stores hold for a claimed partition.

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::start::{self, Evidence, Origin, Start, Stores};

use super::{CommitError, OffsetCommitter};
use crate::data::registry::Position;

/// Reads the group's stored offset for a partition. Must be sent after the partition is claimed (rule 7).
#[derive(Message)]
#[rtype(result = "Result<Stored, CommitError>")]
pub struct ReadPosition {
    /// The partition to read.
    pub partition: TopicPartition,
    /// The nodes that reveal whether the offset predates the recreation of its topic. `None` skips that
    /// check.
    pub topics: Option<TopicNodes>,
}

/// Like [`ReadPosition`], but leaves the decision to the sender, which knows more of the topic and the group.
#[derive(Message)]
#[rtype(result = "Result<Found, CommitError>")]
pub(crate) struct ReadStores {
    pub(crate) read: ReadPosition,
    /// Whether a bridge claims the partition under a grant.
    pub(crate) is_granted: bool,
}

/// The znodes that distinguish a recreated topic from its predecessor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicNodes {
    /// Kafka's nodes below `/brokers/topics`, which are created with the topic.
    Kafka,
    /// The group's own nodes; see [`topic_ids`](kafka_troupe_proto::zk::topic_ids).
    Group,
}

/// The group's stored position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The offset and its version.
    pub position: Position,
    /// The ZooKeeper transaction that recorded the current topic, or 0 if it has no node. Offsets stored
    /// before it belong to a deleted topic of the same name.
    pub since: Option<i64>,
}

/// What the stores hold for a partition.
pub(crate) struct Found {
    /// Lacks the group's other offsets and the description of the topic, which the sender adds.
    pub(crate) evidence: Evidence,
    /// The version of the offset node, if the member commits there.
    pub(super) version: i32,
    /// See [`Stored::since`].
    pub(crate) since: Option<i64>,
}

impl Found {
    /// The position of a claim that begins at `start`.
    pub(crate) fn position(&self, start: &Start) -> Position {
        let Evidence { stores, in_zookeeper, in_kafka, .. } = &self.evidence;
        let earlier_topic = start.origin == Origin::Recreated && start.offset.is_some();

        // The claim remembers ZooKeeper's offset only if it commits there. It remembers the offset of a
        // deleted topic only if it starts in that topic.
        let commits_to_zookeeper = *stores != Stores::Kafka;
        let in_zookeeper =
            in_zookeeper.filter(|node| commits_to_zookeeper && (earlier_topic || !node.predates_topic));

        Position {
            offset: start.offset,
            in_zookeeper: in_zookeeper.map(|node| node.offset),
            in_kafka: in_kafka.offset,
            version: self.version,
            earlier_topic,
        }
    }
}

impl Handler<ReadStores> for OffsetCommitter {
    type Result = ResponseFuture<Result<Found, CommitError>>;

    fn handle(&mut self, ReadStores { read, is_granted }: ReadStores, _: &mut Self::Context) -> Self::Result {
        let queue = Arc::clone(&self.queue);
        Box::pin(async move { queue.stores.read(&read.partition, read.topics, is_granted).await })
    }
}

impl Handler<ReadPosition> for OffsetCommitter {
    type Result = ResponseFuture<Result<Stored, CommitError>>;

    fn handle(&mut self, read: ReadPosition, ctx: &mut Self::Context) -> Self::Result {
        let found = self.handle(ReadStores { read, is_granted: false }, ctx);
        Box::pin(async move {
            let found = found.await?;
            let start = start::decide(&found.evidence);
            Ok(Stored { position: found.position(&start), since: found.since })
        })
    }
}
