//! The counts of a member's commits, and their current failures.

use std::time::SystemTime;

use kafka_troupe_proto::TopicPartition;

use crate::base::actor_meter::Counter;

/// What all instances of a member's committer have counted.
#[derive(Debug, Default)]
pub(super) struct Totals {
    /// The offsets that were committed, in any store.
    pub(super) commits: Counter,
    pub(super) failures: Counter,
    pub(super) to_zookeeper: Counter,
    pub(super) to_kafka: Counter,
}

/// The offset committer's counters and current failures.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CommitterStatus {
    /// Offsets written. A dual commit counts once.
    pub commits: u64,
    /// Offset nodes written (`ZooKeeperCommitsPerSec` of the old consumer).
    pub to_zookeeper: u64,
    /// Offsets written to Kafka (`KafkaCommitsPerSec`).
    pub to_kafka: u64,
    /// The `host:port` of the group coordinator, while connected.
    pub coordinator: Option<String>,
    /// Failed commits. The next commit retries their offsets.
    pub failures: u64,
    /// The last failure.
    pub last_error: Option<String>,
    /// The partitions whose last commit failed, including those released since.
    pub(crate) failing: Vec<FailingCommit>,
}

/// A partition whose last commit failed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub(crate) struct FailingCommit {
    /// The affected partition.
    pub(crate) partition: TopicPartition,
    /// The latest error, including the znode or broker.
    pub(crate) why: String,
    /// The time of the first of the consecutive failures.
    pub(crate) since: SystemTime,
    /// The number of consecutive failures.
    pub(crate) attempts: u32,
}
