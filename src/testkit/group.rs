//! Inspecting and waiting for a consumer group.

use std::fmt::Write as _;

use kafka_troupe_actors::registry::{Halt, HaltReason};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::zk::paths::GroupPaths;

use super::TestCluster;
use super::waiting::{PATIENCE, wait};

/// A live view of a consumer group's members, owners and offsets, returned by [`TestCluster::group`].
#[derive(Clone, Debug)]
pub struct TestGroup {
    cluster: TestCluster,
    name: String,
    paths: GroupPaths,
}

impl TestGroup {
    pub(super) fn new(cluster: TestCluster, name: &str) -> Self {
        Self { cluster, name: name.to_owned(), paths: GroupPaths::new(name) }
    }

    /// Returns the sorted ids of the registered members, such as `billing_member-1`.
    pub fn members(&self) -> Vec<String> {
        self.cluster.zookeeper().children(&self.paths.ids())
    }

    /// Returns the consumer thread that owns a partition, as `<member id>-<stream number>`.
    pub fn owner(&self, topic: &str, partition: i32) -> Option<String> {
        self.text(&self.paths.owner(&TopicPartition::new(topic, partition)))
    }

    /// Returns a partition's committed offset (the next one to consume): the larger of ZooKeeper's and Kafka's.
    pub fn committed(&self, topic: &str, partition: i32) -> Option<i64> {
        let partition = TopicPartition::new(topic, partition);
        let in_zookeeper = self.text(&self.paths.offset(&partition)).and_then(|text| text.parse().ok());
        in_zookeeper.max(self.cluster.brokers().stored_offset(&self.name, &partition))
    }

    /// Stores an offset in ZooKeeper, as if an earlier member had committed it. Call this before the group starts.
    pub fn commit(&self, topic: &str, partition: i32, offset: i64) {
        let node = self.paths.offset(&TopicPartition::new(topic, partition));
        self.cluster.zookeeper().put(&node, offset.to_string().as_bytes());
    }

    /// Returns how many records of a topic are not yet acknowledged.
    ///
    /// # Panics
    /// Panics if the topic does not exist.
    #[track_caller]
    pub fn lag(&self, topic: &str) -> i64 {
        self.positions(topic).iter().map(Position::lag).sum()
    }

    /// Waits until every partition of a topic has an owner and a start offset, so that records produced afterwards are
    /// delivered whatever `auto.offset.reset` says.
    ///
    /// # Panics
    /// Panics if the topic does not exist, or after five minutes of the paused clock, listing the pending partitions.
    #[track_caller]
    pub fn until_owned(&self, topic: &str) -> impl Future<Output = ()> + use<> {
        self.until(topic, |it| it.handled.is_some() && it.thread.is_some())
    }

    /// Waits until every record of a topic is handled, skipped or dead-lettered.
    ///
    /// # Panics
    /// Panics if the topic does not exist, or after five minutes of the paused clock, listing the pending partitions.
    #[track_caller]
    pub fn until_handled(&self, topic: &str) -> impl Future<Output = ()> + use<> {
        self.until(topic, |it| it.lag() == 0)
    }

    /// Waits until every partition of a topic is committed up to its end. By default, members commit once a minute.
    ///
    /// # Panics
    /// Panics if the topic does not exist, or after five minutes of the paused clock, listing the pending partitions.
    #[track_caller]
    pub fn until_committed(&self, topic: &str) -> impl Future<Output = ()> + use<> {
        self.until(topic, |it| it.start == it.end || it.committed >= Some(it.end))
    }

    #[track_caller]
    fn until(&self, topic: &str, holds: fn(&Position) -> bool) -> impl Future<Output = ()> + use<> {
        let (group, topic) = (self.clone(), topic.to_owned());
        // an unknown topic panics here, where the caller's location is known
        group.cluster.partitions(&topic);
        wait(PATIENCE, move || {
            let mut missing = String::new();
            for it in group.positions(&topic).iter().filter(|it| !holds(it)) {
                // writing to a string cannot fail
                let _ = write!(missing, "\n  {}", it.describe());
            }
            if missing.is_empty() { Ok(()) } else { Err(format!("group {}:{missing}", group.name)) }
        })
    }

    #[track_caller]
    fn positions(&self, topic: &str) -> Vec<Position> {
        let brokers = self.cluster.brokers();
        let owned = brokers.owned(&self.name);
        let position = |partition: TopicPartition| {
            let (start, end) = brokers.range(&partition).unwrap_or_default();
            let its = || owned.iter().filter(|it| it.topic_partition == partition);
            let committed = self.committed(topic, partition.partition);
            Position {
                start,
                end,
                committed,
                handled: its().map(|it| it.acked()).filter(|acked| *acked >= 0).max(),
                thread: its().next_back().map(|it| it.thread.to_string()),
                halted: its()
                    .flat_map(|it| it.halts())
                    .map(|(reason, halt)| describe_halt(reason, &halt))
                    .collect(),
                partition,
            }
        };
        self.cluster.partitions(topic).into_iter().map(position).collect()
    }

    fn text(&self, path: &str) -> Option<String> {
        self.cluster.zookeeper().node(path).and_then(|node| String::from_utf8(node.data).ok())
    }
}

/// A group's progress in one partition.
struct Position {
    partition: TopicPartition,
    /// The log holds the offsets `start..end`.
    start: i64,
    end: i64,
    /// The offset up to which the owner has acknowledged.
    handled: Option<i64>,
    committed: Option<i64>,
    thread: Option<String>,
    /// Why the owner delivers no records.
    halted: Vec<String>,
}

fn describe_halt(reason: HaltReason, halt: &Halt) -> String {
    format!(", {}: {}", reason.as_str(), halt.why)
}

impl Position {
    fn lag(&self) -> i64 {
        // the next owner starts at the committed offset
        let from = self.handled.or(self.committed).unwrap_or(self.start);
        (self.end - from.max(self.start)).max(0)
    }

    fn describe(&self) -> String {
        let offset =
            |offset: Option<i64>| offset.map_or("nothing".to_owned(), |offset| format!("up to {offset}"));
        format!(
            "{}: handled {} of {}, committed {}, {}{}",
            self.partition,
            offset(self.handled),
            self.end,
            offset(self.committed),
            self.thread.as_ref().map_or("owned by nobody".to_owned(), |thread| format!("owned by {thread}")),
            self.halted.concat(),
        )
    }
}
