//! The identity and starting position of a claim.

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::{Generation, SessionNumber};
use kafka_troupe_proto::zk::ConsumerThreadId;

use super::NO_VERSION;
use crate::data::lease::SessionEpoch;

/// A committed offset, as read from the offset stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The next offset to consume: the larger of both stores. `None` if nothing or -1 is stored.
    pub offset: Option<i64>,
    /// The offset in ZooKeeper, if that store is in use.
    pub in_zookeeper: Option<i64>,
    /// The offset in Kafka.
    pub(crate) in_kafka: Option<i64>,
    /// The offset node's version, or [`NO_VERSION`](super::NO_VERSION).
    pub(crate) version: i32,
    /// Whether the offset was committed for a deleted topic of the same name.
    pub earlier_topic: bool,
}

impl Position {
    /// Nothing is stored.
    pub(crate) const NONE: Self =
        Self { offset: None, in_zookeeper: None, in_kafka: None, version: NO_VERSION, earlier_topic: false };
}

/// A member's exclusive right to read a partition, and where reading starts.
pub struct Claim {
    /// The topic and partition.
    pub topic_partition: TopicPartition,
    /// The rebalance that starts the partition.
    pub generation: Generation,
    /// The unbroken membership in which the partition was claimed, as the rebalance machine numbers it.
    pub session: SessionNumber,
    /// The membership of the claim, as the lease numbers it.
    pub epoch: SessionEpoch,
    /// The consumer thread that the partition is assigned to.
    pub thread: ConsumerThreadId,
    /// Whether the partition was created while the group was running.
    pub appeared: bool,
    /// The stored offset, read after the claim.
    pub position: Position,
}
