//! What a read of the stores finds for a partition.

use kafka_troupe_proto::group::start::{Evidence, Origin, Start, Stores};

use crate::data::registry::Position;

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
