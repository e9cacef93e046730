//! Records what happens to each partition, and checks the safety rules at every event.
//!
//! The rules for stored offsets are:
//!
//! - An offset in ZooKeeper never decreases.
//! - An offset in Kafka may decrease only through an unfenced commit: one applied after its sender timed out, or one
//!   from a member that has not yet noticed the deletion of its owner node. The *floor* is the last regular commit, or
//!   the lowest unfenced commit since.
//! - No record below the floor of its owner's store is delivered. With dual commit, the larger floor applies.
//!
//! [`logs`] has the rules for partitions that are added, recreated or truncated.

mod logs;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_troupe::testkit::internals::Trace;
use kafka_troupe_actors::Record;
use kafka_troupe_actors::testkit::{MemoryBrokers, MemoryZooKeeper, OffsetStored, Znode};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::InFlight;
use kafka_troupe_proto::zk::paths::GroupPaths;

use tokio::time::Instant;
use troupe_audit::{Audit, Order};

use self::logs::Log;
use crate::GROUP;
use crate::findings::Counts;
use crate::whole_group::coordination::Protocol;
use crate::whole_group::offset_storage::Storage;
use crate::whole_group::offsets_faults::LATEST;
use crate::whole_group::plan::Plan;
use crate::whole_group::worker::HandlerState;

/// The value of each record of an aborted transaction.
pub const ABORTED: &str = "aborted";

/// A shared handle to the history of a run.
#[derive(Clone)]
pub struct History {
    inner: Arc<Mutex<Inner>>,
    pub trace: Trace,
    zookeeper: MemoryZooKeeper,
    brokers: MemoryBrokers,
    pub paths: GroupPaths,
    /// With `auto.offset.reset=largest`, the first stored position defines where a partition starts.
    largest: bool,
    /// KIP-848 assigns topics by id, so a recreation ends their ownership.
    grants_by_id: bool,
}

#[derive(Default)]
struct Inner {
    audit: Audit<TopicPartition>,
    partitions: BTreeMap<TopicPartition, Past>,
    counts: Counts,
    violation: Option<String>,
}

#[derive(Default)]
struct Past {
    committed: i64,
    /// The number of commits to ZooKeeper.
    commits: u64,
    kafka_floor: i64,
    /// The member that received the latest record.
    last: String,
    /// The time of the first commit or delivery.
    begun: Option<Instant>,
    /// After another client deleted the owner node, the time by which the owner must have noticed.
    robbed_until: Option<Instant>,
    /// The records that have met the failure policy. A transient error does not count.
    failed: BTreeSet<i64>,
    log: Log,
}

impl Past {
    /// The lowest offset at which a reader of `storage` may start.
    fn floor(&self, storage: Storage) -> i64 {
        match storage {
            Storage::ZooKeeper => self.committed,
            Storage::Both => self.committed.max(self.kafka_floor),
            Storage::Kafka => self.kafka_floor,
        }
    }

    fn begin(&mut self) {
        self.begun.get_or_insert_with(Instant::now);
    }

    /// Whether an offset stored now may be the initial `largest` position. Kafka can apply such a commit late, after
    /// another member has started.
    fn is_first_position(&self, late: bool) -> bool {
        self.begun.is_none_or(|begun| late && begun.elapsed() <= LATEST)
    }

    fn is_robbed(&self) -> bool {
        self.robbed_until.is_some_and(|until| Instant::now() < until)
    }
}

impl History {
    /// Creates an empty history that observes both offset stores.
    pub fn new(trace: Trace, zookeeper: &MemoryZooKeeper, brokers: &MemoryBrokers, plan: &Plan) -> Self {
        let history = Self {
            inner: Arc::default(),
            trace,
            zookeeper: zookeeper.clone(),
            brokers: brokers.clone(),
            paths: GroupPaths::new(GROUP),
            largest: plan.largest,
            grants_by_id: plan.by_brokers.is_some_and(|it| matches!(it.protocol, Protocol::Consumer)),
        };
        let observer = history.clone();
        zookeeper.observe(move |path, node| observer.changed(path, node));
        let observer = history.clone();
        brokers.observe_offsets(move |stored| observer.stored_in_kafka(stored));
        history
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn count(&self, what: &'static str) {
        self.add(what, 1);
    }

    pub fn add(&self, what: &'static str, times: u64) {
        *self.inner().counts.entry(what).or_default() += times;
    }

    pub fn counts(&self) -> Counts {
        self.inner().counts.clone()
    }

    pub fn counted(&self, what: &str) -> u64 {
        self.inner().counts.get(what).copied().unwrap_or_default()
    }

    /// Records a violation.
    pub fn violated(&self, what: String) {
        self.trace.log(format_args!("VIOLATION {what}"));
        self.inner().violation.get_or_insert(what);
    }

    /// The first rule that was broken.
    pub fn violation(&self) -> Option<String> {
        self.inner().violation.clone()
    }

    /// The first offset that is not handled.
    pub fn handled(&self, partition: &TopicPartition) -> i64 {
        self.audit(partition, |audit| audit.next(partition))
    }

    /// Applies `act` to the audit, from which the records that retention has deleted are exempt.
    fn audit<T>(&self, partition: &TopicPartition, act: impl FnOnce(&mut Audit<TopicPartition>) -> T) -> T {
        let start = self.brokers.range(partition).map_or(0, |(start, _)| start);
        let audit = &mut self.inner().audit;
        audit.start_at(partition, start);
        act(audit)
    }

    pub fn committed(&self, partition: &TopicPartition) -> i64 {
        self.inner().partitions.get(partition).map_or(0, |past| past.committed)
    }

    /// The value of the offset node.
    pub fn in_zookeeper(&self, partition: &TopicPartition) -> Option<i64> {
        let node = self.zookeeper.node(&self.paths.offset(partition))?;
        String::from_utf8_lossy(&node.data).parse().ok()
    }

    /// Deletes any owner node, as a tool or a Scala member might. The owner has `notice` to stop delivering.
    pub fn rob(&self, partition: &TopicPartition, notice: Duration) {
        let until = Some(Instant::now() + notice);
        self.inner().partitions.entry(partition.clone()).or_default().robbed_until = until;
        self.zookeeper.remove(&self.paths.owner(partition));
    }

    /// Whether the owner node names `member` and belongs to a session of `process`, or else whether `process` is still
    /// in the broker group and is the latest assignee.
    pub fn owns(&self, member: &str, process: &str, partition: &TopicPartition) -> bool {
        self.zookeeper.node(&self.paths.owner(partition)).is_some_and(|node| {
            String::from_utf8_lossy(&node.data).starts_with(&format!("{GROUP}_{member}-"))
                && self.zookeeper.sessions_of(process).contains(&node.stat.ephemeral_owner)
        }) || self.assignees(partition) == [process]
    }

    fn assignees(&self, partition: &TopicPartition) -> Vec<String> {
        let members = self.brokers.group(GROUP).members.into_iter();
        let assignees =
            members.filter(|it| it.assigned.contains(partition) || it.revoking.contains(partition));
        assignees.map(|it| it.process.to_string()).collect()
    }

    /// The data of the owner node, or the assignees in the broker group.
    pub fn owners(&self, partition: &TopicPartition) -> Vec<String> {
        let node = self.zookeeper.node(&self.paths.owner(partition));
        node.map_or_else(
            || self.assignees(partition),
            |node| vec![String::from_utf8_lossy(&node.data).into_owned()],
        )
    }

    /// Checks that a member which acts on a partition owns it (INV-1).
    pub fn check_owner(&self, member: &str, process: &str, partition: &TopicPartition, action: impl Display) {
        let is_robbed = self.inner().partitions.get(partition).is_some_and(Past::is_robbed);
        if !is_robbed && !self.owns(member, process, partition) {
            self.violated(format!("INV-1: {member} {action}, whose owner is {:?}", self.owners(partition)));
        }
    }

    pub fn is_handled(&self, partition: &TopicPartition, offset: i64) -> bool {
        self.audit(partition, |audit| audit.is_handled(partition, offset))
    }

    /// Whether the record may be dead-lettered.
    pub fn has_failed(&self, partition: &TopicPartition, offset: i64) -> bool {
        self.inner().partitions.get(partition).is_some_and(|it| it.failed.contains(&offset))
    }

    /// Records a failure after which the record may be dead-lettered.
    pub fn failed(&self, partition: &TopicPartition, offset: i64) {
        self.inner().partitions.entry(partition.clone()).or_default().failed.insert(offset);
    }

    /// Records that the policy dead-letters a record, whose partition continues meanwhile.
    pub fn awaits_letter(&self, partition: &TopicPartition, offset: i64) {
        self.audit(partition, |audit| audit.awaits_letter(partition, offset));
    }

    /// Records a delivery, and checks that the receiver owns the partition (INV-1) and skipped nothing (INV-6).
    pub fn delivered(
        &self,
        to: &HandlerState,
        in_flight: InFlight,
        partition: &TopicPartition,
        record: &Record,
    ) {
        let (member, process, storage) = (&*to.member, &to.process, to.storage);
        let (offset, value) = (record.offset(), &record.text());
        if *value == ABORTED {
            return self.violated(format!("aborted input: {member} got {partition}@{offset}"));
        }
        if self.is_destroyed(partition, offset, value) {
            return self.trace.log(format_args!("{member} gets the destroyed {partition}@{offset}"));
        }
        self.trace.log(format_args!("{member} gets {partition}@{offset}"));
        self.read_on(partition, offset);
        let is_ordered = !self.is_rewritten(partition);
        let past = self.inner().partitions.get(partition).map(|past| (past.is_robbed(), past.floor(storage)));
        let (is_robbed, floor) = past.unwrap_or_default();
        self.check_owner(member, process, partition, format_args!("got {partition}@{offset}"));
        let order = match () {
            () if in_flight.is_one() => Order::Sequential,
            () if in_flight.is_by_key() => Order::ByKey,
            () => Order::Window,
        };
        if let Err(why) = self.audit(partition, |audit| audit.delivered(partition, offset, order))
            && is_ordered
        {
            self.violated(format!("INV-6: {why}, at {member} with {in_flight:?}"));
        }
        if offset < floor && !is_robbed && is_ordered {
            self.violated(format!("{member} got {partition}@{offset} again, although {floor} was stored"));
        }
        let mut inner = self.inner();
        let again = inner.audit.is_handled(partition, offset);
        let past = inner.partitions.entry(partition.clone()).or_default();
        past.begin();
        let moved = !past.last.is_empty() && past.last != member;
        past.last = member.to_owned();
        for (what, happened) in [("records", true), ("redelivered", again), ("moved", moved)] {
            *inner.counts.entry(what).or_default() += u64::from(happened);
        }
    }

    /// Stores the keys of the records that were produced just before offset `end`.
    pub fn produced(
        &self,
        partition: &TopicPartition,
        end: i64,
        keys: impl ExactSizeIterator<Item = Option<&'static str>>,
    ) {
        let first = end - keys.len() as i64;
        let mut inner = self.inner();
        let keys = (first..).zip(keys).filter_map(|(offset, key)| Some((offset, key?)));
        keys.for_each(|(offset, key)| inner.audit.set_key(partition, offset, key));
    }

    /// Marks a record as handled.
    pub fn done(&self, member: &str, partition: &TopicPartition, offset: i64, value: &str) {
        if !self.is_destroyed(partition, offset, value) {
            self.trace.log(format_args!("{member} handled {partition}@{offset}"));
            self.finished(partition, offset);
        }
    }

    /// Marks a record as dead-lettered, which counts as handled.
    pub fn dead_lettered(&self, partition: &TopicPartition, offset: i64, value: &str) {
        if self.is_destroyed(partition, offset, value) {
            return;
        }
        self.trace.log(format_args!("{partition}@{offset} is dead-lettered"));
        if !self.inner().partitions.get(partition).is_some_and(|past| past.failed.contains(&offset)) {
            self.violated(format!("{partition}@{offset} was dead-lettered but never failed"));
        }
        self.count("dead letters");
        self.finished(partition, offset);
    }

    fn finished(&self, partition: &TopicPartition, offset: i64) {
        self.audit(partition, |audit| audit.handled(partition, offset));
    }

    /// Observes a change of a znode.
    fn changed(&self, path: &str, node: Option<&Znode>) {
        let data = node.map(|node| String::from_utf8_lossy(&node.data).into_owned());
        let session = node.map_or(0, |node| node.stat.ephemeral_owner);
        if let Some(partition) = below(path, &self.paths.offsets()) {
            let offset = data.and_then(|text| text.parse().ok()).unwrap_or(-1);
            self.stored(&partition, offset);
        } else if let Some(partition) = below(path, &self.paths.owners()) {
            match data {
                Some(owner) => {
                    self.trace.log(format_args!("{partition} is owned by {owner} of session {session}"));
                    self.claimed(&partition);
                }
                None => self.trace.log(format_args!("{partition} is owned by nobody")),
            }
            self.count(if node.is_some() { "claims" } else { "releases" });
        } else if let Some(id) = path.strip_prefix(&self.paths.ids()) {
            let id = id.trim_start_matches('/');
            match node {
                Some(_) => self.trace.log(format_args!("{id} is registered by session {session}")),
                None => self.trace.log(format_args!("{id} is not registered any more")),
            }
        }
    }

    fn stored(&self, partition: &TopicPartition, offset: i64) {
        self.trace.log(format_args!("{partition} committed at {offset}"));
        let before = self.committed(partition);
        self.judge(partition, offset, before, false);
        let mut inner = self.inner();
        let past = inner.partitions.entry(partition.clone()).or_default();
        (past.committed, past.commits) = (offset, past.commits + 1);
        *inner.counts.entry("commits").or_default() += 1;
    }

    fn stored_in_kafka(&self, OffsetStored { partition, offset, late, .. }: &OffsetStored) {
        let (offset, how) = (*offset, if *late { ", late" } else { "" });
        self.trace.log(format_args!("{partition} committed in kafka at {offset}{how}"));
        let past = self.inner().partitions.get(partition).map(|past| (past.is_robbed(), past.kafka_floor));
        let (is_robbed, floor) = past.unwrap_or_default();
        let is_unfenced = *late || is_robbed;
        self.judge(partition, offset, if is_unfenced { 0 } else { floor }, *late);
        if is_unfenced && offset < floor {
            self.count("unfenced commits that went back");
            // Kafka may have lost the only offset that shows a truncation
            self.exempt_unless_claimed(partition);
        }
        let mut inner = self.inner();
        let past = inner.partitions.entry(partition.clone()).or_default();
        past.kafka_floor = if is_unfenced { floor.min(offset) } else { offset };
        *inner.counts.entry("commits in kafka").or_default() += 1;
    }

    /// Checks INV-4: a stored offset covers only handled records, and is not below `least`.
    fn judge(&self, partition: &TopicPartition, offset: i64, least: i64, late: bool) {
        if self.largest && self.is_free_start(partition, late) {
            self.audit(partition, |audit| audit.start_at(partition, offset));
        }
        if !self.is_rewritten(partition) {
            if let Err(why) = self.audit(partition, |audit| audit.committed(partition, offset)) {
                self.violated(format!("INV-4: {why}"));
            }
            if offset < least {
                self.violated(format!("INV-4: {partition} committed at {offset} after {least}"));
            }
        }
        self.inner().partitions.entry(partition.clone()).or_default().begin();
    }
}

/// The partition of a node `<root>/<topic>/<partition>`.
fn below(path: &str, root: &str) -> Option<TopicPartition> {
    let (topic, partition) = path.strip_prefix(root)?.strip_prefix('/')?.split_once('/')?;
    Some(TopicPartition::new(topic, partition.parse().ok()?))
}
