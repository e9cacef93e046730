//! The partitions that this member owns, shared by all its actors.
//!
//! The rebalance coordinator inserts a partition once its committed offset is read, and removes it when it is
//! revoked or lost. An [`OwnedPartition`] belongs to one claim. A partition that returns gets a new one, so a
//! late chunk or acknowledgement of the old claim has no effect.
//!
//! ```text
//! ── insert ──▶ owned ── retire ──▶ retired ── settle ──▶ in its final commit
//!                                      │                          │
//!                                      └───────── forget ─────────┴──▶ lost: nothing more is committed
//! ```

mod chunk;
mod claim;
mod credit;
mod forgetting;
mod history;
mod holding;
mod partition;
mod pausing;
mod puller;
mod stream_settings;
mod unit_limit;

use std::num::NonZeroU32;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use dashmap::DashMap;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::group::start::TopicIdentity;

use crate::base::clock;
use crate::base::signal::Signal;
use crate::base::sync::lock;
use crate::data::traces::SpanDeferral;
pub use chunk::FetchedChunk;
pub use claim::{Claim, Position};
pub use credit::Credit;
pub(crate) use credit::CreditGranted;
pub(crate) use credit::QueueLoad;
use credit::Usage;
pub(crate) use forgetting::RememberedTopics;
use history::History;
pub(crate) use history::{Recalled, Resume};
pub(crate) use holding::{Hold, Holds};
#[cfg(feature = "state")]
pub(crate) use partition::state::DiskReport;
#[cfg(feature = "state")]
pub(crate) use partition::state::{AwaitedSource, CommittedTimers, FailingTimer, NextTimer};
pub(crate) use partition::state::{LONGEST_STANDSTILL, StateReport, describe_lost_changelog};
pub(crate) use partition::{
    ActorStep, Binding, BlockingInput, CallId, ClaimStart, DecoderWait, Delayed, DeliveryGate, DueWait,
    GiveUpCounts, GiveUpLimit, HaltCause, LetterInput, LetterNote, Outbox, OutputReport, ReadEpoch,
    Rejection, Retried, TakenOutput, Unanswered,
};
pub(crate) use partition::{Gate, NO_EPOCH, NO_VERSION, Round};
pub use partition::{Halt, HaltReason, Joint, NO_OFFSET, OwnedPartition};
use partition::{NamedInputs, SkippedByReset};
pub(crate) use pausing::PausedBy;
use pausing::Pauses;
pub(crate) use puller::Puller;
pub use stream_settings::StreamSettings;

/// The number of shards of the maps that periodic checks scan. A scan locks each shard, even an empty one,
/// and dashmap's default is four shards for each core. These maps change only when a claim begins or ends, so
/// more shards would gain nothing.
const SCANNED_SHARDS: usize = 2;

/// The partitions that one member owns.
pub struct TopicRegistry {
    /// The current claims.
    partitions: DashMap<TopicPartition, Arc<OwnedPartition>>,
    /// Revoked claims whose final commit has not started.
    retired: DashMap<TopicPartition, Arc<OwnedPartition>>,
    /// Revoked claims whose final commit has started. Each counts for as long as somebody else keeps it
    /// alive.
    in_final_commit: DashMap<TopicPartition, Weak<OwnedPartition>>,
    paused: Pauses,
    /// How many records offset resets have skipped.
    pub(crate) skipped: Arc<SkippedByReset>,
    /// The records that the log or the status has lately reported as holding up their partitions.
    pub(crate) named: Arc<NamedInputs>,
    pub(crate) give_up_counts: Arc<GiveUpCounts>,
    /// Offsets of claims that have ended, in case the stored ones vanish.
    pub(crate) history: History,
    /// Records and bytes delivered under claims that have ended, so that counters never restart.
    past_deliveries: DashMap<TopicPartition, Deliveries>,
    /// The sum of the entries that have left `past_deliveries` with their topics.
    forgotten_deliveries: Mutex<Deliveries>,
    /// The number of partitions of each topic that the member has read, 0 if it does not exist.
    pub(crate) partition_counts: DashMap<Arc<str>, u32>,
    /// With `troupe.exactly.once`, identifies the writer whose transactions all claims take part in.
    pub(crate) transactional_writer: OnceLock<u32>,
    /// A claim has new notes for its stamp, which the committer must store.
    pub(crate) new_notes: Arc<tokio::sync::Notify>,
    /// The beginning of the member's shutdown.
    pub(crate) shutdown: Signal,
    /// See [`end_commits`](Self::end_commits). The lock of `paused` guards it.
    has_ended_commits: AtomicBool,
}

impl Default for TopicRegistry {
    fn default() -> Self {
        Self {
            partitions: DashMap::with_shard_amount(SCANNED_SHARDS),
            retired: DashMap::with_shard_amount(SCANNED_SHARDS),
            in_final_commit: DashMap::with_shard_amount(SCANNED_SHARDS),
            paused: Pauses::default(),
            skipped: Arc::default(),
            named: Arc::default(),
            give_up_counts: Arc::default(),
            history: History::default(),
            past_deliveries: DashMap::with_shard_amount(SCANNED_SHARDS),
            forgotten_deliveries: Mutex::default(),
            partition_counts: DashMap::new(),
            transactional_writer: OnceLock::new(),
            new_notes: Arc::default(),
            shutdown: Signal::default(),
            has_ended_commits: AtomicBool::new(false),
        }
    }
}

impl TopicRegistry {
    /// Adds a partition, replacing any earlier claim. The partition starts paused if its topic is paused.
    pub fn insert(&self, claim: Arc<OwnedPartition>) {
        if let Some(recalled) = self.history.recall(&claim) {
            claim.commits.set_recalled(recalled);
        }
        if let Some(writer) = self.transactional_writer.get() {
            claim.transact(*writer);
        }

        claim.problems.skipped.get_or_init(|| Arc::clone(&self.skipped));
        claim.named_inputs.get_or_init(|| Arc::clone(&self.named));
        claim.give_up_counts.get_or_init(|| Arc::clone(&self.give_up_counts));
        claim.start.new_notes.committer.get_or_init(|| Arc::clone(&self.new_notes));

        // The lock is held until the claim is inserted. A pause in between would neither be applied nor find
        // the claim.
        let mut paused = self.paused.lock();
        paused.apply(&claim);
        self.apply_end_of_commits(&claim);

        let earlier = self.partitions.insert(claim.topic_partition.clone(), claim);
        if let Some(earlier) = earlier {
            self.keep_deliveries(&earlier);
            earlier.retire();
        }
    }

    /// Replaces `claim` with its [renewed](OwnedPartition::renewed) copy, or returns `false` if it is not
    /// current.
    pub fn renew(&self, claim: &Arc<OwnedPartition>, renewed: Arc<OwnedPartition>) -> bool {
        // Without this lock, a pause could reach the old claim after its pauses have been copied.
        let _pausing = self.paused.lock();
        let Some(mut current) = self.partitions.get_mut(&claim.topic_partition) else { return false };
        if !Arc::ptr_eq(&current, claim) {
            return false;
        }

        self.keep_deliveries(claim);
        claim.retire();

        renewed.catch_up_with(claim);
        self.apply_end_of_commits(&renewed);
        *current = renewed;
        true
    }

    /// Keeps all claims of the member from committing, also those that it gets later.
    pub(crate) fn end_commits(&self) {
        // Without this lock, a claim could enter after the others were visited, and miss the flag too.
        let _entering = self.paused.lock();
        self.has_ended_commits.store(true, Relaxed);

        for claim in self.committable() {
            claim.commits.supersede();
        }
    }

    fn apply_end_of_commits(&self, claim: &OwnedPartition) {
        if self.has_ended_commits.load(Relaxed) {
            claim.commits.supersede();
        }
    }

    /// The current claim of a partition.
    pub(crate) fn get(&self, topic_partition: &TopicPartition) -> Option<Arc<OwnedPartition>> {
        self.partitions.get(topic_partition).map(|entry| Arc::clone(&entry))
    }

    pub(crate) fn partition_count(&self, topic: &str) -> Option<NonZeroU32> {
        NonZeroU32::new(*self.partition_counts.get(topic)?)
    }

    /// Removes a revoked partition, which stays committable until [`settle`](Self::settle) or
    /// [`forget`](Self::forget).
    pub fn retire(&self, topic_partition: &TopicPartition) -> Option<Arc<OwnedPartition>> {
        let (_, claim) = self.partitions.remove(topic_partition)?;
        claim.gate.announce_release();

        self.paused.keep(&claim);
        self.history.remember(&claim);
        self.keep_deliveries(&claim);

        self.retired.insert(topic_partition.clone(), Arc::clone(&claim));
        Some(claim)
    }

    /// Begins the final commit of revoked claims, and returns those that were not lost meanwhile.
    pub fn settle(&self, retired: Vec<Arc<OwnedPartition>>) -> Vec<Arc<OwnedPartition>> {
        let mut to_commit = Vec::new();
        for claim in retired {
            claim.retire();

            // The claim enters one map before it leaves the other, so that a concurrent `forget` always finds
            // it.
            let key = &claim.topic_partition;
            self.in_final_commit.insert(key.clone(), Arc::downgrade(&claim));
            let removed = self.retired.remove_if(key, |_, retired| Arc::ptr_eq(retired, &claim));

            if removed.is_some() {
                to_commit.push(claim);
            }
        }
        to_commit
    }

    /// Ends all commits of a lost partition, including retries.
    pub fn forget(&self, topic_partition: &TopicPartition) {
        self.paused.forget(topic_partition, pausing::LOST);

        let retired = self.retired.remove(topic_partition).map(|(_, claim)| claim);
        let in_final_commit =
            self.in_final_commit.remove(topic_partition).and_then(|(_, claim)| claim.upgrade());

        for claim in retired.iter().chain(&in_final_commit) {
            claim.gate.close();
            claim.commits.supersede();
            claim.retire();
        }
    }

    /// Clears the pause of a partition that was released to other members.
    pub(crate) fn released(&self, topic_partition: &TopicPartition) {
        self.paused.forget(topic_partition, pausing::RELEASED);
    }

    /// Suspends the commits of an owned or revoked partition of a recreated topic until its offset is reset.
    pub fn topic_remade(&self, topic_partition: &TopicPartition) {
        // Without this lock, the mark could reach a claim that `renew` has just copied.
        let _renewing = self.paused.lock();
        for claim in self.committing_claims(topic_partition) {
            claim.topic_recreated();
        }
    }

    /// Begins or ends the hold on the commits of an owned or revoked partition. A recreation must be marked
    /// before the hold ends.
    pub(crate) fn set_on_hold(&self, topic_partition: &TopicPartition, is_on_hold: bool) {
        // Without this lock, the change could reach a claim that `renew` has just copied.
        let _renewing = self.paused.lock();
        for claim in self.committing_claims(topic_partition) {
            claim.commits.set_on_hold(is_on_hold);
        }
    }

    /// Names the topic in the stamps of a partition's commits, and records whether the member's grant covers
    /// that topic. If it does, fetches use that topic's id too. A recreation must be marked first.
    pub(crate) fn identify(&self, topic_partition: &TopicPartition, topic: TopicIdentity, is_granted: bool) {
        // Without this lock, a renewed claim could keep the id of a deleted topic.
        let _renewing = self.paused.lock();
        for claim in self.committing_claims(topic_partition) {
            claim.evidence.identify(topic, is_granted);
            if is_granted && let TopicIdentity::Id(id) = topic {
                claim.fetch_by_topic_id(id);
            }
        }
    }

    /// The claims that may still commit a partition.
    fn committing_claims(
        &self,
        topic_partition: &TopicPartition,
    ) -> impl Iterator<Item = Arc<OwnedPartition>> {
        let retired = self.retired_claim(topic_partition);
        let current = self.get(topic_partition);
        let in_final_commit = self.claim_in_final_commit(topic_partition);

        [current, retired, in_final_commit].into_iter().flatten()
    }

    /// The revoked claim whose final commit has not started.
    fn retired_claim(&self, topic_partition: &TopicPartition) -> Option<Arc<OwnedPartition>> {
        self.retired.get(topic_partition).map(|entry| Arc::clone(&entry))
    }

    /// The claim whose final commit is queued or being retried.
    fn claim_in_final_commit(&self, topic_partition: &TopicPartition) -> Option<Arc<OwnedPartition>> {
        self.in_final_commit.get(topic_partition).and_then(|claim| claim.upgrade())
    }

    /// Whether the partition is owned, or revoked with its final commit outstanding.
    pub(crate) fn may_be_written(&self, topic_partition: &TopicPartition) -> bool {
        self.committing_claims(topic_partition).next().is_some()
    }

    /// The claim of a partition that is owned, or revoked with its final commit not yet started.
    pub(crate) fn committable_one(&self, topic_partition: &TopicPartition) -> Option<Arc<OwnedPartition>> {
        self.get(topic_partition).or_else(|| self.retired_claim(topic_partition))
    }

    /// The revoked claims whose final commit is outstanding.
    pub(crate) fn unflushed(&self) -> Vec<Arc<OwnedPartition>> {
        let mut unflushed = sorted_claims(&[&self.retired], |_| true);

        let mut committing: Vec<_> =
            self.in_final_commit.iter().filter_map(|claim| claim.upgrade()).collect();
        committing.shared_sort_by(|a, b| a.topic_partition.cmp(&b.topic_partition));

        unflushed.append(&mut committing);
        unflushed
    }

    /// Adds what an ending claim has delivered to the counters of its partition.
    fn keep_deliveries(&self, claim: &OwnedPartition) {
        let mut past = self.past_deliveries.entry(claim.topic_partition.clone()).or_default();
        past.add(Deliveries::of(claim));
    }

    /// The records and bytes delivered since the member started.
    pub(crate) fn counted(&self) -> (u64, u64) {
        // Without this lock, an entry that is being forgotten could be missing from the total.
        let forgotten = lock(&self.forgotten_deliveries);

        let mut total = *forgotten;
        for past in &self.past_deliveries {
            total.add(*past);
        }
        for claim in &self.partitions {
            total.add(Deliveries::of(&claim));
        }

        (total.records, total.bytes)
    }

    /// The records and bytes delivered from one partition, under all its claims.
    pub(crate) fn counted_of(&self, claim: &OwnedPartition) -> (u64, u64) {
        let mut total =
            self.past_deliveries.get(&claim.topic_partition).map(|past| *past).unwrap_or_default();
        total.add(Deliveries::of(claim));

        (total.records, total.bytes)
    }

    /// All partitions owned now, in order.
    pub(crate) fn all(&self) -> Vec<Arc<OwnedPartition>> {
        self.matching(|_| true)
    }

    /// The owned partitions that pass `test`, in order. Periodic checks use this to avoid sorting all
    /// partitions.
    pub(crate) fn matching(&self, test: impl Fn(&OwnedPartition) -> bool) -> Vec<Arc<OwnedPartition>> {
        sorted_claims(&[&self.partitions], test)
    }

    /// The owned partitions and the revoked ones whose final commit has not started, in order.
    pub(crate) fn committable(&self) -> Vec<Arc<OwnedPartition>> {
        sorted_claims(&[&self.partitions, &self.retired], |_| true)
    }
}

/// How much has been delivered to handlers.
#[derive(Clone, Copy, Default)]
struct Deliveries {
    records: u64,
    bytes: u64,
}

impl Deliveries {
    fn of(claim: &OwnedPartition) -> Self {
        let (records, bytes) = claim.positions.counted();
        Self { records, bytes }
    }

    fn add(&mut self, more: Self) {
        self.records += more.records;
        self.bytes += more.bytes;
    }
}

/// The claims in `maps` that pass `test`, sorted by topic and partition.
fn sorted_claims(
    maps: &[&DashMap<TopicPartition, Arc<OwnedPartition>>],
    test: impl Fn(&OwnedPartition) -> bool,
) -> Vec<Arc<OwnedPartition>> {
    // A test that locks a claim's progress may wake tasks. A simulation repeats only if they wake in a fixed
    // order, so it tests the sorted claims. Otherwise the test comes first, which leaves less to sort.
    let tests_in_order = clock::is_paused();

    // A test runs under the lock of a map, and may end spans if it locks an outbox.
    let _deferral = SpanDeferral::begin();

    let entries = maps.iter().flat_map(|map| map.iter()).filter(|entry| tests_in_order || test(entry));
    let mut claims: Vec<_> = entries.map(|entry| Arc::clone(&entry)).collect();
    claims.shared_sort_by(|a, b| a.topic_partition.cmp(&b.topic_partition));

    if tests_in_order {
        claims.retain(|claim| test(claim));
    }
    claims
}

#[cfg(test)]
mod tests;
