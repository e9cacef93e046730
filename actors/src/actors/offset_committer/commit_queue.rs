//! Runs commits one at a time and records their results.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::group::commit::{self, Refusal};
use tokio::sync::{RwLockReadGuard, RwLockWriteGuard};
use tokio::time::Instant;
use tracing::Instrument;

use super::commit_lock::{CommitLock, Inherited};
use super::commit_span;
use super::stores::Stores;
use super::{CommitError, CommitOutcome, CommittedOffset, CommitterStatus, FailingCommit, PartitionsLost};
use crate::base::clock;
use crate::base::supervise::Inbox;
use crate::base::sync::lock;
use crate::base::tasks;
use crate::clients::brokers::BURST;
use crate::data::registry::{OwnedPartition, TopicRegistry};

/// The offset stores, with the commit lock and statistics.
pub(super) struct CommitQueue {
    pub(super) stores: Stores,
    inherited: Arc<Inherited>,
    lost: Inbox<PartitionsLost>,
    last_error: Mutex<Option<String>>,
    /// The current failure of each partition, so that a repeated error is logged only once.
    failing: Mutex<OrderedMap<TopicPartition, FailingCommit>>,
}

impl CommitQueue {
    pub(super) fn new(stores: Stores, lost: Inbox<PartitionsLost>, inherited: Arc<Inherited>) -> Self {
        Self { stores, inherited, lost, last_error: Mutex::default(), failing: Mutex::default() }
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
        CommitterStatus {
            commits: self.inherited.totals.commits.get(),
            to_zookeeper: self.inherited.totals.to_zookeeper.get(),
            to_kafka: self.inherited.totals.to_kafka.get(),
            coordinator: kafka.as_ref().and_then(|it| it.channel.coordinator()),
            failures: self.inherited.totals.failures.get(),
            messages: 0,
            last_error: lock(&self.last_error).clone(),
            failing: self.failing().values().cloned().collect(),
        }
    }

    /// Commits each partition's acknowledged offset. `partitions` is called under the lock, because an earlier seek may
    /// replace a claim.
    pub(super) async fn run(
        &self,
        partitions: impl FnOnce() -> Vec<Arc<OwnedPartition>>,
        why: &str,
    ) -> CommitOutcome {
        self.run_at(partitions, OwnedPartition::committable, why).await
    }

    /// Like [`run`](Self::run), but commits no progress: it writes each partition's stored position to every store.
    pub(super) async fn rewrite(
        &self,
        partitions: impl FnOnce() -> Vec<Arc<OwnedPartition>>,
        why: &str,
    ) -> CommitOutcome {
        self.run_at(partitions, |claim| claim.commits.committed(), why).await
    }

    async fn run_at(
        &self,
        partitions: impl FnOnce() -> Vec<Arc<OwnedPartition>>,
        offset: fn(&OwnedPartition) -> i64,
        why: &str,
    ) -> CommitOutcome {
        let guard = self.commit_lock().exclusive().await;
        let partitions = partitions();
        if guard.is_none() {
            let refused = |it: Arc<OwnedPartition>| (it.topic_partition.clone(), Err(too_late(&it)));
            return partitions.into_iter().map(refused).collect();
        }
        self.commit(partitions.into_iter().map(|claim| (offset(&claim), claim)).collect(), why).await
    }

    /// Rewrites the offsets that Kafka holds for the owned partitions. It commits no progress.
    pub(super) async fn refresh(&self, registry: &TopicRegistry) {
        let (Some(kafka), Some(_guard)) = (&self.stores.kafka, self.commit_lock().exclusive().await) else {
            return;
        };
        let outcomes = tasks::join_all(registry.all().iter().map(|claim| kafka.refresh(claim))).await;
        if let Some(error) = outcomes.into_iter().find_map(Result::err) {
            tracing::warn!(%error, "stored offsets were not refreshed; they expire if this lasts for offsets.retention.minutes");
        }
    }

    /// Makes the final commit of revoked partitions. After `until`, nothing is retried and queued commits fail, but a
    /// request in flight is still awaited.
    pub(super) async fn flush(&self, partitions: Vec<Arc<OwnedPartition>>, until: Instant) {
        let _for_those_before_us = self.commit_lock().flush_until(until);
        let _for_retries = self.stores.kafka.as_ref().map(|it| it.channel.flush_until(until));
        let _guard = self.commit_lock().for_flush().await;
        let offsets = partitions.into_iter().map(|claim| (claim.committable(), claim)).collect();
        // a failure is logged, and the uncommitted records are redelivered
        let _ = self.commit(offsets, "the partitions are revoked").await;
    }

    async fn commit(&self, offsets: Vec<(i64, Arc<OwnedPartition>)>, why: &str) -> CommitOutcome {
        let offsets: Vec<_> = offsets.into_iter().filter(|(offset, _)| *offset >= 0).collect();
        let span = commit_span::committing(&offsets, why);
        let outcome = self.write(offsets, why).instrument(span.clone()).await;
        commit_span::committed(&span, &outcome);
        outcome
    }

    async fn write(&self, offsets: Vec<(i64, Arc<OwnedPartition>)>, why: &str) -> CommitOutcome {
        let outcomes = self.stores.commit(offsets).await.into_iter().map(|(claim, outcome)| {
            let outcome = match outcome {
                Ok(written) => {
                    self.failing().remove(&claim.topic_partition);
                    claim.commits.set_committed_now();
                    Ok(written)
                }
                Err(error) => Err(self.failed(&claim.topic_partition, error, why)),
            };
            let committed = |written| CommittedOffset { offset: claim.commits.committed(), written };
            (claim.topic_partition.clone(), outcome.map(committed))
        });
        let outcome: CommitOutcome = outcomes.collect();
        let written = outcome.iter().filter(|(_, it)| it.as_ref().is_ok_and(|it| it.written)).count();
        self.inherited.totals.commits.add(written as u64);
        tracing::debug!(written, why, "offsets committed");
        outcome
    }

    /// Counts an offset that a transaction has committed. A commit that `is_requested` also returns to this queue.
    pub(super) fn committed(&self, claim: &OwnedPartition, is_requested: bool) {
        self.failing().remove(&claim.topic_partition);
        claim.commits.set_committed_now();
        self.inherited.totals.commits.add((!is_requested).into());
        self.inherited.totals.to_kafka.add(self.stores.kafka.is_some().into());
    }

    /// Validates explicit offsets and commits the valid ones.
    pub(super) async fn run_explicit(
        &self,
        offsets: BTreeMap<TopicPartition, i64>,
        registry: &TopicRegistry,
        why: &str,
    ) -> CommitOutcome {
        let guard = self.commit_lock().exclusive().await;
        let (mut allowed, mut refused) = (Vec::new(), Vec::new());
        for (partition, offset) in offsets {
            match may_commit(registry, &partition, offset) {
                Ok(owned) if guard.is_none() => refused.push((partition, Err(too_late(&owned)))),
                Ok(owned) => allowed.push((offset, owned)),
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
    fn is_new_failure(&self, partition: &TopicPartition, why: &str) -> bool {
        let mut failing = self.failing();
        let earlier = failing.get(partition);
        let is_new_failure = earlier.is_none_or(|earlier| earlier.why != why);
        let failure = FailingCommit {
            partition: partition.clone(),
            why: why.to_owned(),
            since: earlier.map_or_else(clock::now, |earlier| earlier.since),
            attempts: earlier.map_or(0, |earlier| earlier.attempts) + 1,
        };
        failing.insert(partition.clone(), failure);
        is_new_failure
    }

    pub(super) fn failed(&self, partition: &TopicPartition, error: CommitError, why: &str) -> CommitError {
        let text = error.to_string();
        if self.is_new_failure(partition, &text) && self.inherited.cluster.is_news("commit", &text, BURST) {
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
fn may_commit(
    registry: &TopicRegistry,
    partition: &TopicPartition,
    offset: i64,
) -> Result<Arc<OwnedPartition>, CommitError> {
    let not_owned = || CommitError::NotOwned(partition.clone());
    let owned = registry.committable_one(partition).ok_or_else(not_owned)?;
    let (partition, stored, delivered) =
        (partition.clone(), owned.commits.committed(), owned.positions.delivered());
    if owned.commits.incarnation.is_outdated() {
        let why = "not committed, the topic was deleted or recreated".to_owned();
        return Err(CommitError::Store { partition, why });
    }
    if owned.commits.is_superseded() {
        let why = "not committed, the partition was repositioned or lost".to_owned();
        return Err(CommitError::Store { partition, why });
    }
    if let Some(input) = owned.positions.progress(|it| it.released().unstored_before(offset)) {
        let report = owned.positions.with(|it| it.report());
        let cause = report.map_or("its output is not stored".to_owned(), |(it, _)| it.why);
        return Err(CommitError::Store {
            partition,
            why: format!("not committed past the record at offset {input}: {cause}"),
        });
    }
    match commit::may_commit(offset, stored, delivered) {
        Ok(()) => Ok(owned),
        Err(Refusal::Negative) => Err(CommitError::Negative { partition, offset }),
        Err(Refusal::Backwards) => Err(CommitError::Backwards { partition, stored, offset }),
        Err(Refusal::NotDelivered) => Err(CommitError::NotDelivered { partition, delivered, offset }),
    }
}
