//! Runs commits one at a time and records their results.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use actix::Message;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::group::commit::{self, Refusal};
use tokio::sync::{RwLockReadGuard, RwLockWriteGuard};
use tokio::time::Instant;
use tracing::Instrument;

use super::commit_lock::{CommitLock, Inherited};
use super::commit_span;
use super::error::CommitError;
use super::kafka_store::Refresh;
use super::outcome::{CommitOutcome, CommittedOffset};
use super::sink::{ClaimOffset, WriteOutcome};
use super::status::{CommitterStatus, FailingCommit};
use super::stores::{ClaimOutcome, OffsetStores};
use crate::base::clock;
use crate::base::supervise::Inbox;
use crate::base::sync::lock;
use crate::base::tasks;
use crate::clients::brokers::OUTAGE_QUIET_PERIOD;
use crate::data::registry::{OwnedPartition, TopicRegistry};

/// Notifies the rebalance coordinator that a commit found a partition no longer owned by this member.
#[derive(Message, Clone, Debug)]
#[rtype(result = "()")]
pub struct PartitionsLost {
    /// The lost partition.
    pub(crate) partition: TopicPartition,
    /// A description of the current owner.
    pub(crate) why: String,
}

/// The offset stores, with the commit lock and statistics.
pub(super) struct CommitQueue {
    pub(super) stores: OffsetStores,
    inherited: Arc<Inherited>,
    registry: Arc<TopicRegistry>,
    lost: Inbox<PartitionsLost>,
    last_error: Mutex<Option<String>>,
    /// The current failure of each partition, so that a repeated error is logged only once.
    failing: Mutex<OrderedMap<TopicPartition, FailingCommit>>,
}

impl CommitQueue {
    pub(super) fn new(
        stores: OffsetStores,
        registry: Arc<TopicRegistry>,
        lost: Inbox<PartitionsLost>,
        inherited: Arc<Inherited>,
    ) -> Self {
        Self { stores, inherited, registry, lost, last_error: Mutex::default(), failing: Mutex::default() }
    }

    fn commit_lock(&self) -> &CommitLock {
        &self.inherited.commit_lock
    }

    /// Acquires the commit lock exclusively, for a seek.
    pub(super) async fn lock_for_seek(
        &self,
        claim: &OwnedPartition,
    ) -> Result<RwLockWriteGuard<'_, ()>, CommitError> {
        self.commit_lock().exclusive().await.ok_or_else(|| too_late(claim))
    }

    /// Acquires the commit lock for a reset, shared with resets of other partitions.
    pub(super) async fn lock_for_reset(
        &self,
        claim: &OwnedPartition,
    ) -> Result<RwLockReadGuard<'_, ()>, CommitError> {
        self.commit_lock().shared().await.ok_or_else(|| too_late(claim))
    }

    pub(super) fn describe(&self) -> CommitterStatus {
        let kafka = &self.stores.kafka;
        let totals = &self.inherited.totals;

        CommitterStatus {
            commits: totals.commits.get(),
            to_zookeeper: totals.to_zookeeper.get(),
            to_kafka: totals.to_kafka.get(),
            coordinator: kafka.as_ref().and_then(|kafka| kafka.channel.coordinator()),
            failures: totals.failures.get(),
            last_error: lock(&self.last_error).clone(),
            failing: self.failing().values().cloned().collect(),
        }
    }

    /// Commits the acknowledged offset of each claim.
    ///
    /// `choose_claims` is called under the commit lock, because a seek that is queued earlier may replace a
    /// claim.
    pub(super) async fn run(
        &self,
        choose_claims: impl FnOnce() -> Vec<Arc<OwnedPartition>>,
        why: &str,
    ) -> CommitOutcome {
        self.run_at(choose_claims, OwnedPartition::committable, why).await
    }

    /// Like [`run`](Self::run), but commits no progress: it writes each partition's stored position to every
    /// store.
    pub(super) async fn rewrite(
        &self,
        choose_claims: impl FnOnce() -> Vec<Arc<OwnedPartition>>,
        why: &str,
    ) -> CommitOutcome {
        self.run_at(choose_claims, |claim| claim.commits.committed(), why).await
    }

    async fn run_at(
        &self,
        choose_claims: impl FnOnce() -> Vec<Arc<OwnedPartition>>,
        offset_of: fn(&OwnedPartition) -> i64,
        why: &str,
    ) -> CommitOutcome {
        let guard = self.commit_lock().exclusive().await;
        let claims = choose_claims();

        if guard.is_none() {
            let refuse = |claim: Arc<OwnedPartition>| (claim.topic_partition.clone(), Err(too_late(&claim)));
            return claims.into_iter().map(refuse).collect();
        }

        let offsets =
            claims.into_iter().map(|claim| ClaimOffset { offset: offset_of(&claim), claim }).collect();
        self.commit(offsets, why).await
    }

    /// Rewrites the offsets that Kafka holds for the owned partitions. It commits no progress.
    pub(super) async fn refresh(&self, registry: &TopicRegistry, scope: Refresh) {
        let Some(_guard) = self.commit_lock().exclusive().await else { return };
        let Some(kafka) = &self.stores.kafka else { return };

        let results = tasks::join_all(registry.all().iter().map(|claim| kafka.refresh(claim, scope))).await;
        if let Some(error) = results.into_iter().find_map(Result::err) {
            tracing::warn!(
                %error,
                "stored offsets were not refreshed; they expire if this lasts for offsets.retention.minutes"
            );
        }
    }

    /// Makes the final commit of revoked partitions. After `until`, nothing is retried and queued commits
    /// fail, but a request in flight is still awaited.
    pub(super) async fn final_commit(&self, claims: Vec<Arc<OwnedPartition>>, until: Instant) {
        // The lock and the channel both get the drain deadline before the lock is awaited, so that it also
        // limits the commits ahead of this one.
        let _lock_deadline = self.commit_lock().add_drain_deadline(until);
        let _channel_deadline =
            self.stores.kafka.as_ref().map(|kafka| kafka.channel.add_drain_deadline(until));
        let _guard = self.commit_lock().for_final_commit().await;

        let offsets =
            claims.into_iter().map(|claim| ClaimOffset { offset: claim.committable(), claim }).collect();
        // A failure is logged, and the uncommitted records are redelivered.
        let _ = self.commit(offsets, "the partitions are revoked").await;
    }

    /// Commits the offsets of the claims that have a position. The caller holds the commit lock.
    async fn commit(&self, mut offsets: Vec<ClaimOffset>, why: &str) -> CommitOutcome {
        offsets.retain(|entry| entry.offset >= 0);

        let span = commit_span::committing(&offsets, why);
        let outcome = self.write(offsets, why).instrument(span.clone()).await;
        commit_span::committed(&span, &outcome);

        outcome
    }

    async fn write(&self, offsets: Vec<ClaimOffset>, why: &str) -> CommitOutcome {
        let mut results = Vec::with_capacity(offsets.len());
        for ClaimOutcome { claim, result } in self.stores.commit(offsets).await {
            let result = match result {
                Ok(write) => {
                    self.record_success(&claim);
                    let written = write == WriteOutcome::Written;
                    Ok(CommittedOffset { offset: claim.commits.committed(), written })
                }
                Err(error) => Err(self.record_failure(&claim.topic_partition, error, why)),
            };
            results.push((claim.topic_partition.clone(), result));
        }
        let outcome = CommitOutcome::from_iter(results);
        self.forget_old_failures();

        let written = outcome.written_count();
        self.inherited.totals.commits.add(written as u64);
        tracing::debug!(written, why, "offsets committed");

        outcome
    }

    /// No later success ends the failure of a partition whose topic is deleted.
    fn forget_old_failures(&self) {
        if self.failing().is_empty() {
            return;
        }

        if let Some(remembered) = self.registry.remembered_topics() {
            self.failing().retain(|partition, _| remembered.contains(&partition.topic));
        }
    }

    fn record_success(&self, claim: &OwnedPartition) {
        self.failing().remove(&claim.topic_partition);
        claim.commits.set_committed_now();
    }

    /// Counts an offset that a transaction has committed.
    ///
    /// If the offset `is_requested`, a commit of this queue waits for it, and adds it to the total of commits
    /// itself.
    pub(super) fn record_transactional_commit(&self, claim: &OwnedPartition, is_requested: bool) {
        self.record_success(claim);

        let totals = &self.inherited.totals;
        totals.commits.add(u64::from(!is_requested));
        totals.to_kafka.add(u64::from(self.stores.kafka.is_some()));
    }

    /// Validates explicit offsets and commits the valid ones. `choose_offsets` is called under the commit
    /// lock.
    pub(super) async fn run_explicit(
        &self,
        choose_offsets: impl FnOnce() -> BTreeMap<TopicPartition, i64>,
        registry: &TopicRegistry,
        why: &str,
    ) -> CommitOutcome {
        let guard = self.commit_lock().exclusive().await;

        let mut allowed = Vec::new();
        let mut refused = Vec::new();
        for (partition, offset) in choose_offsets() {
            match validate_explicit(registry, &partition, offset) {
                Ok(claim) if guard.is_none() => refused.push((partition, Err(too_late(&claim)))),
                Ok(claim) => allowed.push(ClaimOffset { claim, offset }),
                Err(error) => refused.push((partition, Err(error))),
            }
        }

        let mut outcome = self.commit(allowed, why).await;
        outcome.extend(refused.into_iter().collect());
        outcome
    }

    fn failing(&self) -> MutexGuard<'_, OrderedMap<TopicPartition, FailingCommit>> {
        lock(&self.failing)
    }

    /// Counts a failure and returns whether it differs from the partition's previous one.
    fn count_failure(&self, partition: &TopicPartition, why: &str) -> bool {
        let mut failing = self.failing();
        let earlier = failing.get(partition);
        let is_new = earlier.is_none_or(|earlier| earlier.why != why);

        let failure = FailingCommit {
            partition: partition.clone(),
            why: why.to_owned(),
            since: earlier.map_or_else(clock::now, |earlier| earlier.since),
            attempts: earlier.map_or(0, |earlier| earlier.attempts) + 1,
        };
        failing.insert(partition.clone(), failure);

        is_new
    }

    /// Logs and counts a failed write, and tells the rebalance coordinator if the partition is lost. Returns
    /// `error`.
    pub(super) fn record_failure(
        &self,
        partition: &TopicPartition,
        error: CommitError,
        why: &str,
    ) -> CommitError {
        let text = error.to_string();
        let is_new = self.count_failure(partition, &text);

        // One outage fails many partitions with the same cause, and the first warning stands for them all.
        let deserves_warning =
            is_new && self.inherited.cluster.is_new_cause("commit", &text, OUTAGE_QUIET_PERIOD);
        if deserves_warning {
            tracing::warn!(%error, why, "commit failed");
        } else {
            tracing::debug!(%error, why, "commit failed again");
        }

        self.inherited.totals.failures.add(1);
        *lock(&self.last_error) = Some(text);

        if let CommitError::Lost { partition, why } = &error {
            (self.lost)(PartitionsLost { partition: partition.clone(), why: why.clone() });
        }
        error
    }
}

/// The error for a write that was still queued at a drain deadline.
fn too_late(claim: &OwnedPartition) -> CommitError {
    let why =
        "not committed, the deadline of a rebalance passed while the commit was queued; retry afterwards";
    CommitError::Store { partition: claim.topic_partition.clone(), why: why.to_owned() }
}

/// Validates an explicit offset and returns the claim to commit it under.
fn validate_explicit(
    registry: &TopicRegistry,
    partition: &TopicPartition,
    offset: i64,
) -> Result<Arc<OwnedPartition>, CommitError> {
    let Some(claim) = registry.committable_one(partition) else {
        return Err(CommitError::NotOwned(partition.clone()));
    };
    let partition = partition.clone();
    let stored = claim.commits.committed();
    let delivered = claim.positions.delivered();

    if claim.commits.may_be_outdated() {
        let why = "not committed, the topic was deleted or recreated".to_owned();
        return Err(CommitError::Store { partition, why });
    }
    if claim.commits.is_superseded() {
        let why = "not committed, the partition was repositioned or lost".to_owned();
        return Err(CommitError::Store { partition, why });
    }

    if claim.has_state() {
        let why =
            "not committed, the offset of a partition with durable state commits only with that state; \
                   call commit without an offset"
                .to_owned();
        return Err(CommitError::Store { partition, why });
    }

    // If the output of record 5 is not stored, a commit of 8 and then a crash would lose that output.
    if let Some(input) = claim.positions.progress(|progress| progress.released().unstored_before(offset)) {
        let cause = match claim.positions.with(|outbox| outbox.report()) {
            Some(report) => report.wait.why,
            None => "its output is not stored".to_owned(),
        };
        let why = format!("not committed past the record at offset {input}: {cause}");
        return Err(CommitError::Store { partition, why });
    }

    match commit::may_commit(offset, stored, delivered) {
        Ok(()) => Ok(claim),
        Err(Refusal::Negative) => Err(CommitError::Negative { partition, offset }),
        Err(Refusal::Backwards) => Err(CommitError::Backwards { partition, stored, offset }),
        Err(Refusal::NotDelivered) => Err(CommitError::NotDelivered { partition, delivered, offset }),
    }
}
