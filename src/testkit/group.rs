//! Inspecting and waiting for a consumer group.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_actors::registry::{Halt, HaltReason, OwnedPartition};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::zk::paths::GroupPaths;
use tokio::time::Instant;

use super::waiting::{PATIENCE, wait, wait_with_delays};
use super::{BrokerGroup, BrokerGroupMember, TestCluster};

/// A ZooKeeper group has no state that marks the end of a rebalance. It counts as settled once the owners of
/// its partitions have stayed unchanged for this long.
const QUIET: Duration = Duration::from_secs(5);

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

    /// Returns the sorted consumer ids of the members in ZooKeeper or at the group coordinator, such as
    /// `billing_member-1`.
    pub fn members(&self) -> Vec<String> {
        let mut ids = BTreeSet::from_iter(self.cluster.zookeeper().children(&self.paths.ids()));
        ids.extend(self.at_coordinator().members.iter().map(|member| member.process.to_string()));
        ids.into_iter().collect()
    }

    /// Whether [`members`](Self::members) has this consumer id.
    pub(super) fn has_member(&self, id: &str) -> bool {
        let is_at_coordinator = self.cluster.brokers().has_member(&self.name, id);
        is_at_coordinator || self.cluster.zookeeper().node(&self.paths.id(id)).is_some()
    }

    /// Returns the consumer thread that owns a partition, as `<member id>-<stream number>`. The partitions of
    /// a share group have no owner.
    pub fn owner(&self, topic: &str, partition: i32) -> Option<String> {
        let partition = TopicPartition::new(topic, partition);
        self.text(&self.paths.owner(&partition)).or_else(|| self.assigned_thread(&partition))
    }

    /// The thread that has claimed a partition, in the member to which the group coordinator assigns it.
    fn assigned_thread(&self, partition: &TopicPartition) -> Option<String> {
        let member = self.assigned_member(partition)?;

        let claims = self.cluster.brokers().owned(&self.name);
        let mut threads = claims_of(&claims, partition).map(|claim| claim.thread.to_string());
        threads.find(|thread| thread.rsplit_once('-').is_some_and(|(id, _)| id == &*member.process))
    }

    /// The first member to which the group coordinator assigns a partition.
    fn assigned_member(&self, partition: &TopicPartition) -> Option<BrokerGroupMember> {
        self.at_coordinator().members.into_iter().find(|member| member.assigned.contains(partition))
    }

    /// The group as the group coordinator sees it. A ZooKeeper group has no members there.
    fn at_coordinator(&self) -> BrokerGroup {
        self.cluster.brokers().group(&self.name)
    }

    /// Returns a partition's committed offset (the next one to consume): the larger of ZooKeeper's and
    /// Kafka's. A share group has none.
    pub fn committed(&self, topic: &str, partition: i32) -> Option<i64> {
        let partition = TopicPartition::new(topic, partition);
        let in_zookeeper = self.text(&self.paths.offset(&partition)).and_then(|text| text.parse().ok());

        // A member stores -1 to renew its lease while a partition has no offset.
        let in_kafka =
            self.cluster.brokers().stored_offset(&self.name, &partition).filter(|offset| *offset >= 0);
        in_zookeeper.max(in_kafka)
    }

    /// Whether a partition is committed up to its end. This is cheaper than its [`Position`].
    pub(super) fn has_committed(&self, partition: &TopicPartition) -> bool {
        let brokers = self.cluster.brokers();
        let (start, end) = brokers.range(partition).unwrap_or_default();

        if brokers.is_share_group(&self.name) {
            let share_start = brokers.share_progress(&self.name, partition).map(|(start, _lag)| start);
            return start == end || share_start >= Some(end);
        }

        start == end || self.committed(&partition.topic, partition.partition) >= Some(end)
    }

    /// Stores an offset, as if an earlier member had committed it: in ZooKeeper, or in Kafka for a cluster
    /// [without ZooKeeper](TestCluster::without_zookeeper). Call this before the group starts.
    pub fn commit(&self, topic: &str, partition: i32, offset: i64) {
        let partition = TopicPartition::new(topic, partition);
        if self.cluster.has_zookeeper() {
            self.cluster.zookeeper().put(&self.paths.offset(&partition), offset.to_string().as_bytes());
        } else {
            self.cluster.brokers().store_offset(&self.name, &partition, offset);
        }
    }

    /// Returns the state and delivery count of each offset of a partition in a share group, from where the
    /// group began. The list is empty until the group's first fetch.
    pub fn share_records(&self, topic: &str, partition: i32) -> Vec<super::ShareRecord> {
        self.cluster.brokers().share_records(&self.name, &TopicPartition::new(topic, partition))
    }

    /// Returns how many records of a topic are not yet acknowledged.
    ///
    /// # Panics
    /// Panics if the topic does not exist.
    #[track_caller]
    pub fn lag(&self, topic: &str) -> i64 {
        self.positions(topic).iter().map(Position::lag).sum()
    }

    /// Waits until every partition of a topic has an owner and a start offset, so that records produced
    /// afterwards are delivered whatever `auto.offset.reset` says.
    ///
    /// # Panics
    /// Panics if the topic does not exist, or after five minutes of the paused clock, listing the pending
    /// partitions.
    #[track_caller]
    pub fn until_owned(&self, topic: &str) -> impl Future<Output = ()> + use<> {
        self.until(topic, |position| position.handled.is_some() && position.thread.is_some())
    }

    /// Waits until the group has this number of members, its rebalance has ended, and every partition of a
    /// topic has an owner and a start offset. In a ZooKeeper group, the owners must also stay unchanged for
    /// five seconds.
    ///
    /// # Panics
    /// Panics if the topic does not exist, or after five minutes of the paused clock, naming what is pending.
    #[track_caller]
    pub fn until_settled(&self, topic: &str, members: usize) -> impl Future<Output = ()> + use<> {
        let group = self.clone();
        let topic = topic.to_owned();
        // An unknown topic panics here, where the caller's location is known.
        group.cluster.partitions(&topic);

        let mut last_owners = None;
        let mut unchanged_since = Instant::now();
        wait(PATIENCE, move || {
            let owners = group.settled_owners(&topic, members);
            if last_owners.as_ref() != Some(&owners) {
                last_owners = Some(owners.clone());
                unchanged_since = Instant::now();
            }

            if let Err(pending) = owners {
                return Err(format!("group {}: {pending}", group.name));
            }
            if unchanged_since.elapsed() < QUIET && group.at_coordinator().members.is_empty() {
                return Err(format!("group {}: the owners keep changing", group.name));
            }
            Ok(())
        })
    }

    /// The owner of each partition, or the reason why the group has not settled.
    fn settled_owners(&self, topic: &str, count: usize) -> Result<Vec<String>, String> {
        let members = self.members();
        let coordinated = self.at_coordinator();
        if members.len() != count {
            return Err(format!("expected {count} members, found {members:?}"));
        }

        let is_coordinated = !coordinated.members.is_empty();
        let is_stable_with_all = coordinated.is_stable && coordinated.members.len() == count;
        if is_coordinated && !is_stable_with_all {
            return Err(format!("a rebalance is in progress: {coordinated:?}"));
        }

        let mut owners = Vec::new();
        for position in self.positions(topic) {
            // A share group has no claims, so its position already names the assigned member.
            let is_share_group = position.share_lag.is_some();
            let owner = if is_coordinated && !is_share_group {
                self.assigned_thread(&position.partition)
            } else {
                position.thread.clone()
            };

            match owner {
                Some(owner) if position.handled.is_some() => owners.push(owner),
                _ => return Err(position.describe()),
            }
        }
        Ok(owners)
    }

    /// Waits until every record of a topic is handled, skipped, or moved to a retry or dead-letter topic, and
    /// its output is stored. With retry topics, call this for each of them in order. In a retry topic, the
    /// time until a record is due does not count toward the limit below. In a share group, a record that the
    /// broker has dropped at the delivery limit also counts as handled.
    ///
    /// # Panics
    /// Panics if the topic does not exist, or after five minutes of the paused clock, listing the pending
    /// partitions.
    #[track_caller]
    pub fn until_handled(&self, topic: &str) -> impl Future<Output = ()> + use<> {
        self.until(topic, Position::is_handled)
    }

    /// Waits until every partition of a topic is committed up to its end.
    ///
    /// # Panics
    /// Panics if the topic does not exist, or after five minutes of the paused clock, listing the pending
    /// partitions.
    #[track_caller]
    pub fn until_committed(&self, topic: &str) -> impl Future<Output = ()> + use<> {
        self.until(topic, Position::is_committed)
    }

    /// Waits until `holds` is true for every partition of a topic.
    #[track_caller]
    fn until(&self, topic: &str, holds: fn(&Position) -> bool) -> impl Future<Output = ()> + use<> {
        let group = self.clone();
        let topic = topic.to_owned();
        // An unknown topic panics here, where the caller's location is known.
        group.cluster.partitions(&topic);

        wait_with_delays(PATIENCE, move || {
            let mut positions = group.positions(&topic);
            positions.retain(|position| !holds(position));
            if positions.is_empty() {
                return Ok(());
            }

            let delay = positions.iter().filter_map(|position| position.due_in).max().unwrap_or_default();
            Err((Pending { group: group.name.clone(), positions }, delay))
        })
    }

    /// The group's progress in each partition of a topic.
    #[track_caller]
    pub(super) fn positions(&self, topic: &str) -> Vec<Position> {
        let brokers = self.cluster.brokers();

        if brokers.is_share_group(&self.name) {
            let partitions = self.cluster.partitions(topic);
            return partitions.into_iter().map(|partition| self.share_position(partition)).collect();
        }

        let claims = brokers.owned(&self.name);
        let partitions = self.cluster.partitions(topic);
        partitions.into_iter().map(|partition| self.position(partition, &claims)).collect()
    }

    /// Combines all claims on a partition. There are several if a former owner has not yet noticed its loss.
    fn position(&self, partition: TopicPartition, all_claims: &[Arc<OwnedPartition>]) -> Position {
        let (start, end) = self.cluster.brokers().range(&partition).unwrap_or_default();
        let committed = self.committed(&partition.topic, partition.partition);
        let claims = Vec::from_iter(claims_of(all_claims, &partition));
        let halts = claims.iter().flat_map(|claim| claim.halts());

        Position {
            start,
            end,
            committed,
            share_lag: None,
            handled: claims.iter().map(|claim| claim.positions.acked()).filter(|acked| *acked >= 0).max(),
            thread: claims.last().map(|claim| claim.thread.to_string()),
            has_unstored_output: claims
                .iter()
                .any(|claim| claim.has_unstored_output() || claim.is_uncommitted()),
            due_in: claims.iter().find_map(|claim| claim.due_in()),
            halted: halts.map(|(reason, halt)| describe_halt(reason, &halt)).collect(),
            partition,
        }
    }

    /// In a share group, the start offset takes the place of both the handled and the committed offset.
    fn share_position(&self, partition: TopicPartition) -> Position {
        let brokers = self.cluster.brokers();
        let (start, end) = brokers.range(&partition).unwrap_or_default();
        let (share_start, share_lag) = brokers.share_progress(&self.name, &partition).unzip();
        let assignee = self.assigned_member(&partition);

        Position {
            partition,
            start,
            end,
            handled: share_start,
            committed: share_start,
            share_lag,
            thread: assignee.map(|member| member.process.to_string()),
            has_unstored_output: false,
            due_in: None,
            halted: Vec::new(),
        }
    }

    /// The data of a ZooKeeper node, if it exists and is UTF-8.
    fn text(&self, path: &str) -> Option<String> {
        self.cluster.zookeeper().node(path).and_then(|node| String::from_utf8(node.data).ok())
    }
}

/// The claims on one partition. A *claim* is a member's own record that it owns a partition.
fn claims_of<'a>(
    claims: &'a [Arc<OwnedPartition>],
    partition: &TopicPartition,
) -> impl Iterator<Item = &'a OwnedPartition> {
    claims.iter().map(Arc::as_ref).filter(|claim| claim.topic_partition == *partition)
}

/// A group's progress in one partition.
pub(super) struct Position {
    pub(super) partition: TopicPartition,
    /// The log holds the offsets `start..end`.
    start: i64,
    end: i64,
    /// The offset up to which the owner has acknowledged.
    pub(super) handled: Option<i64>,
    pub(super) committed: Option<i64>,
    /// The lag that the brokers report for a share group. It cannot be computed from `handled`, because such
    /// a group acknowledges records in any order.
    share_lag: Option<i64>,
    /// The consumer thread that owns the partition, or in a share group a member that it is assigned to.
    pub(super) thread: Option<String>,
    has_unstored_output: bool,
    /// The time until the next record of a retry topic is due.
    pub(super) due_in: Option<Duration>,
    /// Why the owner delivers no records. Each reason starts with a comma, for [`Self::describe`].
    halted: Vec<String>,
}

/// The partitions that a wait still waits for. They are described only if the wait fails.
struct Pending {
    group: String,
    positions: Vec<Position>,
}

impl fmt::Display for Pending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "group {}:", self.group)?;
        for position in &self.positions {
            write!(f, "\n  {}", position.describe())?;
        }
        Ok(())
    }
}

fn describe_halt(reason: HaltReason, halt: &Halt) -> String {
    format!(", {}: {}", reason.as_str(), halt.why)
}

impl Position {
    fn lag(&self) -> i64 {
        if let Some(share_lag) = self.share_lag {
            return share_lag;
        }

        // While no owner has a position, the committed offset counts, because the next owner starts there.
        let next = self.handled.or(self.committed).unwrap_or(self.start);
        (self.end - next.max(self.start)).max(0)
    }

    pub(super) fn is_handled(&self) -> bool {
        self.lag() == 0 && !self.has_unstored_output
    }

    pub(super) fn is_committed(&self) -> bool {
        self.start == self.end || self.committed >= Some(self.end)
    }

    pub(super) fn describe(&self) -> String {
        let Self { partition, end, .. } = self;
        let handled = describe_progress(self.handled);
        let committed = describe_progress(self.committed);
        let owner = self.thread.as_deref().unwrap_or("nobody");
        let halts = self.halted.concat();
        let output =
            if self.has_unstored_output { ", its output is not stored (see `Status::output`)" } else { "" };

        format!(
            "{partition}: handled {handled} of {end}, committed {committed}, owned by {owner}{halts}{output}"
        )
    }
}

fn describe_progress(offset: Option<i64>) -> String {
    match offset {
        Some(offset) => format!("up to {offset}"),
        None => "nothing".to_owned(),
    }
}
