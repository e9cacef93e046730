//! The partitions that this member owns, shared by all its actors.
//!
//! The rebalance coordinator inserts a partition once its committed offset is read, and removes it when it is revoked
//! or lost. An [`OwnedPartition`] belongs to one claim. A partition that returns gets a new one, so a late chunk or
//! acknowledgement of the old claim has no effect.

mod chunk;
mod claim;
mod credit;
mod history;
mod partition;
mod pausing;
mod puller;
mod unit_limit;

use std::num::NonZeroU32;
use std::sync::{Arc, Weak};

use dashmap::DashMap;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::group::start::TopicIdentity;

pub use chunk::FetchedChunk;
pub use claim::{Claim, Position};
pub(crate) use credit::QueueLoad;
use credit::Usage;
pub use credit::{Credit, CreditGranted};
use history::History;
pub(crate) use history::{Recalled, Resume};
pub(crate) use partition::GiveUpCounts;
pub(crate) use partition::{
    ActorStep, Binding, BlockingInput, DecoderWait, Delayed, DeliveryGate, LetterNote, ListenerAnswer,
    ListenerStart, Outbox, ReadEpoch, Rejection, Retried, Unanswered,
};
pub use partition::{
    Gate, Halt, HaltReason, Joint, NO_EPOCH, NO_OFFSET, NO_VERSION, OwnedPartition, Round, UnwrittenLetter,
};
use partition::{Named, SkippedByReset};
pub(crate) use pausing::BY_OPERATOR;
use pausing::Pauses;
pub(crate) use puller::{Habit, Puller};

/// The partitions that one member owns.
#[derive(Default)]
pub struct TopicRegistry {
    partitions: DashMap<TopicPartition, Arc<OwnedPartition>>,
    /// Revoked claims whose final commit has not started.
    retired: DashMap<TopicPartition, Arc<OwnedPartition>>,
    /// Revoked claims whose final commit has started.
    flushed: DashMap<TopicPartition, Weak<OwnedPartition>>,
    paused: Pauses,
    pub(crate) skipped: Arc<SkippedByReset>,
    pub(crate) named: Arc<Named>,
    pub(crate) give_up_counts: Arc<GiveUpCounts>,
    /// Offsets of claims that have ended, in case the stored ones vanish.
    pub(crate) history: History,
    /// Records and bytes delivered under claims that have ended, so that counters never restart.
    past: DashMap<TopicPartition, (u64, u64)>,
    /// The number of partitions of each topic that the member has read, 0 if it does not exist.
    pub(crate) partition_counts: DashMap<Arc<str>, u32>,
    /// With `troupe.exactly.once`, identifies the writer whose transactions all claims take part in.
    pub(crate) transactional_writer: std::sync::OnceLock<u32>,
}

impl TopicRegistry {
    /// Adds a partition, replacing any earlier claim. The partition starts paused if its topic is paused.
    pub fn insert(&self, partition: Arc<OwnedPartition>) {
        if let Some(recalled) = self.history.recall(&partition) {
            partition.commits.set_recalled(recalled);
        }
        self.transactional_writer.get().into_iter().for_each(|writer| partition.transact(*writer));
        partition.problems.skipped.get_or_init(|| Arc::clone(&self.skipped));
        partition.named.get_or_init(|| Arc::clone(&self.named));
        partition.give_up_counts.get_or_init(|| Arc::clone(&self.give_up_counts));
        let mut paused = self.paused.lock();
        paused.apply(&partition);
        if let Some(earlier) = self.partitions.insert(partition.topic_partition.clone(), partition) {
            self.remember(&earlier);
            earlier.positions.with(Outbox::retire);
        }
    }

    /// Replaces `claim` with its [renewed](OwnedPartition::renewed) copy, or returns `false` if it is not current.
    pub fn renew(&self, claim: &Arc<OwnedPartition>, renewed: Arc<OwnedPartition>) -> bool {
        let _pausing = self.paused.lock();
        let Some(mut current) = self.partitions.get_mut(&claim.topic_partition) else { return false };
        let is_current = Arc::ptr_eq(&current, claim);
        if is_current {
            self.remember(claim);
            claim.positions.with(Outbox::retire);
            renewed.succeed(claim);
            *current = renewed;
        }
        is_current
    }

    /// The current claim of a partition.
    pub fn get(&self, topic_partition: &TopicPartition) -> Option<Arc<OwnedPartition>> {
        self.partitions.get(topic_partition).map(|entry| Arc::clone(&entry))
    }

    pub(crate) fn partition_count(&self, topic: &str) -> Option<NonZeroU32> {
        NonZeroU32::new(*self.partition_counts.get(topic)?)
    }

    /// Removes a revoked partition, which stays committable until [`settle`](Self::settle) or [`forget`](Self::forget).
    pub fn retire(&self, topic_partition: &TopicPartition) -> Option<Arc<OwnedPartition>> {
        let (_, partition) = self.partitions.remove(topic_partition)?;
        self.paused.keep(&partition);
        self.history.remember(&partition);
        self.remember(&partition);
        self.retired.insert(topic_partition.clone(), Arc::clone(&partition));
        Some(partition)
    }

    /// Begins the final commit of revoked claims, and returns those that were not lost meanwhile.
    pub fn settle(&self, retired: Vec<Arc<OwnedPartition>>) -> Vec<Arc<OwnedPartition>> {
        let is_still = |claim: &Arc<OwnedPartition>| {
            claim.positions.with(Outbox::retire);
            self.flushed.insert(claim.topic_partition.clone(), Arc::downgrade(claim));
            self.retired.remove_if(&claim.topic_partition, |_, retired| Arc::ptr_eq(retired, claim)).is_some()
        };
        retired.into_iter().filter(is_still).collect()
    }

    /// Ends all commits of a lost partition, including retries.
    pub fn forget(&self, topic_partition: &TopicPartition) {
        self.paused.forget(topic_partition, pausing::LOST);
        let retired = self.retired.remove(topic_partition).map(|(_, partition)| partition);
        let flushed = self.flushed.remove(topic_partition).and_then(|(_, partition)| partition.upgrade());
        for partition in retired.iter().chain(&flushed) {
            partition.gate.close();
            partition.commits.supersede();
            partition.positions.with(Outbox::retire);
        }
    }

    /// Clears the pause of a partition that was released to other members.
    pub fn released(&self, topic_partition: &TopicPartition) {
        self.paused.forget(topic_partition, pausing::RELEASED);
    }

    /// Suspends the commits of an owned or revoked partition of a recreated topic until its offset is reset.
    pub fn topic_remade(&self, topic_partition: &TopicPartition) {
        self.writers(topic_partition).for_each(|claim| claim.topic_recreated());
    }

    /// Names the topic in the stamps of a partition's commits, and records whether the member's grant covers that topic.
    /// A recreation must be marked first.
    pub(crate) fn identify(&self, topic_partition: &TopicPartition, topic: TopicIdentity, is_granted: bool) {
        self.writers(topic_partition).for_each(|claim| claim.evidence.identify(topic, is_granted));
    }

    /// The claims that may still commit a partition.
    fn writers(&self, topic_partition: &TopicPartition) -> impl Iterator<Item = Arc<OwnedPartition>> {
        let retired = self.retired.get(topic_partition).map(|entry| Arc::clone(&entry));
        [self.get(topic_partition), retired, self.being_flushed(topic_partition)].into_iter().flatten()
    }

    /// The claim whose final commit is queued or being retried.
    fn being_flushed(&self, topic_partition: &TopicPartition) -> Option<Arc<OwnedPartition>> {
        self.flushed.get(topic_partition).and_then(|partition| partition.upgrade())
    }

    /// Whether the partition is owned, or revoked with its final commit outstanding.
    pub fn may_be_written(&self, topic_partition: &TopicPartition) -> bool {
        self.writers(topic_partition).next().is_some()
    }

    /// The claim of a partition that is owned, or revoked and not yet settled.
    pub fn committable_one(&self, topic_partition: &TopicPartition) -> Option<Arc<OwnedPartition>> {
        let retired = || self.retired.get(topic_partition).map(|entry| Arc::clone(&entry));
        self.get(topic_partition).or_else(retired)
    }

    /// The revoked claims whose final commit is outstanding.
    pub fn unflushed(&self) -> Vec<Arc<OwnedPartition>> {
        let mut unflushed = in_order(&[&self.retired], |_| true);
        unflushed.extend(self.flushed.iter().filter_map(|partition| partition.upgrade()));
        unflushed
    }

    fn remember(&self, partition: &OwnedPartition) {
        let mut past = self.past.entry(partition.topic_partition.clone()).or_default();
        *past = added(*past, partition.positions.counted());
    }

    /// The records and bytes delivered since the member started.
    pub fn counted(&self) -> (u64, u64) {
        let past = self.past.iter().map(|entry| *entry).fold((0, 0), added);
        self.partitions.iter().map(|entry| entry.positions.counted()).fold(past, added)
    }

    /// The records and bytes delivered from one partition, under all its claims.
    pub fn counted_of(&self, partition: &OwnedPartition) -> (u64, u64) {
        let past = self.past.get(&partition.topic_partition).map_or((0, 0), |past| *past);
        added(past, partition.positions.counted())
    }

    /// All partitions owned now, in order.
    pub fn all(&self) -> Vec<Arc<OwnedPartition>> {
        self.matching(|_| true)
    }

    /// The owned partitions that pass `test`, in order. Periodic checks use this to avoid sorting all partitions.
    pub(crate) fn matching(&self, test: impl Fn(&OwnedPartition) -> bool) -> Vec<Arc<OwnedPartition>> {
        in_order(&[&self.partitions], test)
    }

    /// The owned partitions and the revoked ones that are not yet settled, in order.
    pub fn committable(&self) -> Vec<Arc<OwnedPartition>> {
        in_order(&[&self.partitions, &self.retired], |_| true)
    }
}

fn added((records, bytes): (u64, u64), (more_records, more_bytes): (u64, u64)) -> (u64, u64) {
    (records + more_records, bytes + more_bytes)
}

fn in_order(
    maps: &[&DashMap<TopicPartition, Arc<OwnedPartition>>],
    test: impl Fn(&OwnedPartition) -> bool,
) -> Vec<Arc<OwnedPartition>> {
    let entries = maps.iter().flat_map(|map| map.iter()).filter(|entry| test(entry));
    let mut all: Vec<_> = entries.map(|entry| Arc::clone(&entry)).collect();
    all.shared_sort_by(|a, b| a.topic_partition.cmp(&b.topic_partition));
    all
}

#[cfg(test)]
mod tests;
