//! The failure history of records, which outlives the handler instance that they failed in.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::health::times;
use tokio::time::Instant;

use super::policy::Marks;
use crate::actors::stream_queue::errors::panicking::Ending;
use crate::data::registry::OwnedPartition;

/// The failure history of a record.
#[derive(Clone)]
pub(crate) struct FailedWith {
    pub(crate) claim: Arc<OwnedPartition>,
    /// The partition's count of resets when the record was read.
    pub(crate) resets: u64,
    /// The leader epoch of the record, which shows whether a truncation has replaced it.
    ///
    /// `resets` does not always show that, because a truncation needs no reset if the stream has rewound to
    /// before it.
    pub(crate) epoch: Option<i32>,
    pub(crate) offset: i64,
    /// The length of the batch in which the record has failed, or 1 if it has failed alone.
    pub(crate) records: u32,
    /// Consecutive failures, counted across handler restarts.
    pub(crate) failures: u32,
    /// What the errors so far mean for the failure policy, such as how many were transient.
    pub(crate) marks: Marks,
    /// The last attempt ended the handler, so the policy must decide before the next delivery.
    pub(crate) ended_handler: bool,
    /// How the last attempt ended the handler.
    pub(crate) ending: Ending,
    /// The last failure, once the policy has seen it. A handler restart must change neither its reason nor
    /// its time.
    pub(crate) last: Option<LastFailure>,
    /// The wait for the next attempt, if the record was one of several in flight or in a batch.
    pub(crate) backoff: Option<Backoff>,
    /// How many of the record's batches in a row have had a transient error.
    pub(crate) transient_batches: u32,
    /// The only attempt was interrupted, which a replacement of the actor makes void.
    pub(crate) is_first_interruption: bool,
}

/// The wait between two attempts at a record.
#[derive(Clone, Copy)]
pub(crate) struct Backoff {
    pub(crate) began: Instant,
    pub(crate) length: Duration,
}

/// Why and when a record has last failed.
#[derive(Clone)]
pub(crate) struct LastFailure {
    pub(crate) why: String,
    pub(crate) at: Instant,
}

impl FailedWith {
    /// The first failure of the record at `offset`. It starts as one that has ended the handler for an
    /// unknown cause.
    pub(crate) fn new(claim: Arc<OwnedPartition>, offset: i64) -> Self {
        let resets = claim.positions.resets();
        let epoch = claim.evidence.epoch_before(offset + 1);

        Self {
            claim,
            resets,
            offset,
            epoch,
            records: 1,
            failures: 1,
            marks: Marks::default(),
            ended_handler: true,
            ending: Ending::Unknown,
            last: None,
            backoff: None,
            transient_batches: 0,
            is_first_interruption: false,
        }
    }

    /// Whether the failure belongs to this claim, and its offset still means the same record.
    pub(crate) fn is_of(&self, claim: &Arc<OwnedPartition>) -> bool {
        if !Arc::ptr_eq(&self.claim, claim) || self.resets != claim.positions.resets() {
            return false;
        }

        match (self.epoch, claim.evidence.epoch_before(self.offset + 1)) {
            (Some(then), Some(now)) => then == now,
            _ => true,
        }
    }

    /// Whether all that is known of the last attempt is that the handler has ended during it.
    pub(crate) fn is_unexplained(&self) -> bool {
        self.ended_handler && self.last.is_none() && self.ending.panic().is_none()
    }

    /// Lets the last attempt use up no retry, because the actor has ended outside its call, for the reason
    /// `why`.
    pub(crate) fn interrupted(mut self, why: &str) -> Self {
        self.marks.add_transient(self.failures);

        let last = Some(LastFailure { why: why.to_owned(), at: Instant::now() });
        Self { last, ..self }
    }

    /// Adds this failure to `before`, if both have the same claim and offset.
    pub(crate) fn after(self, before: Option<&Self>) -> Self {
        let Some(before) = before else { return self };
        if before.offset != self.offset || !before.is_of(&self.claim) {
            return self;
        }

        Self { failures: before.failures.saturating_add(1), marks: before.marks, ..self }
    }
}

impl fmt::Display for FailedWith {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { claim, offset, failures, .. } = self;
        write!(f, "{}@{offset}, which has failed {}", claim.topic_partition, times(*failures))
    }
}

/// Failures that survive handler restarts, so that the policy also applies to a record that always ends its
/// handler.
#[derive(Clone, Default)]
pub(crate) struct KnownFailures(BTreeMap<RecordKey, FailedWith>);

/// The key of a failure. It includes the offset, because records that are in flight together would otherwise
/// erase each other's counts forever.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct RecordKey {
    partition: TopicPartition,
    offset: i64,
}

impl RecordKey {
    fn new(claim: &OwnedPartition, offset: i64) -> Self {
        Self { partition: claim.topic_partition.clone(), offset }
    }
}

impl KnownFailures {
    pub(crate) fn note(&mut self, failed: FailedWith) {
        let key = RecordKey::new(&failed.claim, failed.offset);
        self.0.insert(key, failed);
    }

    /// Keeps later handlers from taking the known failure at `offset` for a new one.
    ///
    /// Record 1 panics, and is deferred at its retry. Record 2 then panics, so the third actor gets both.
    pub(crate) fn mark_seen(&mut self, claim: &Arc<OwnedPartition>, offset: i64, last: LastFailure) {
        if let Some(known) = self.0.get_mut(&RecordKey::new(claim, offset))
            && known.is_of(claim)
        {
            known.last.get_or_insert(last);
        }
    }

    /// Removes the failures of acknowledged records, closed claims and positions that were reset.
    pub(crate) fn clean(&mut self) {
        self.0.retain(|_, failed| {
            let claim = &failed.claim;
            !claim.gate.is_closed() && claim.positions.acked() <= failed.offset && failed.is_of(claim)
        });
    }

    /// The next record of this claim that is known to fail.
    pub(crate) fn of(&self, claim: &Arc<OwnedPartition>) -> Option<&FailedWith> {
        self.0.values().find(|failed| failed.is_of(claim) && failed.offset >= claim.positions.acked())
    }

    /// Whether a record of this partition that is still to be delivered may have failed.
    pub(crate) fn has_undelivered(&self, claim: &OwnedPartition) -> bool {
        if self.0.is_empty() {
            return false;
        }

        let first = RecordKey::new(claim, claim.positions.delivered());
        let last = RecordKey::new(claim, i64::MAX);
        self.0.range(first..=last).next().is_some()
    }

    /// Moves the failures of `old` to `new`, at which a partition's actor starts, and returns them.
    pub(crate) fn carry_over(&mut self, old: &Arc<OwnedPartition>, new: &Arc<OwnedPartition>) -> Self {
        let resets = new.positions.resets();
        let is_kept = |failed: &FailedWith| failed.is_of(old) && failed.offset >= new.positions.acked();
        let moved = |failed: &FailedWith| FailedWith { claim: Arc::clone(new), resets, ..failed.clone() };
        let kept: BTreeMap<_, _> = self
            .0
            .iter()
            .filter(|(_, failed)| is_kept(failed))
            .map(|(key, failed)| (key.clone(), moved(failed)))
            .collect_tree();

        self.forget(old);
        self.0.extend(kept.clone());
        Self(kept)
    }

    /// The failure that ended a handler.
    ///
    /// A record that was only waiting for a retry is not at fault. Blaming it would bypass the restart
    /// backoff, because the failure policy supplies the backoff of a record that is blamed.
    pub(crate) fn blames<'a>(&self, failed: &'a [FailedWith]) -> Option<&'a FailedWith> {
        failed.iter().find(|failure| failure.ended_handler && !self.has(failure))
    }

    /// Whether at least this many failures of the record are already known, in a batch that was no larger.
    fn has(&self, failed: &FailedWith) -> bool {
        let Some(known) = self.0.get(&RecordKey::new(&failed.claim, failed.offset)) else { return false };

        known.is_of(&failed.claim) && known.failures >= failed.failures && known.records <= failed.records
    }

    /// Removes and returns the first failure of a claim.
    pub(crate) fn take(&mut self, claim: &Arc<OwnedPartition>) -> Option<FailedWith> {
        let offset = self.of(claim)?.offset;
        self.take_at(claim, offset)
    }

    /// Removes and returns the failure of one record.
    #[inline]
    pub(crate) fn take_at(&mut self, claim: &Arc<OwnedPartition>, offset: i64) -> Option<FailedWith> {
        if self.0.is_empty() { None } else { self.remove(claim, offset) }
    }

    #[cold]
    fn remove(&mut self, claim: &Arc<OwnedPartition>, offset: i64) -> Option<FailedWith> {
        let known = self.0.remove(&RecordKey::new(claim, offset))?;
        known.is_of(claim).then_some(known)
    }

    /// Removes the failures of a partition that only show that the application has stopped its actor during a
    /// call.
    pub(crate) fn forget_first_interruptions(&mut self, claim: &OwnedPartition) {
        self.0.retain(|key, failed| key.partition != claim.topic_partition || !failed.is_first_interruption);
    }

    /// Removes all failures of a partition.
    pub(crate) fn forget(&mut self, claim: &OwnedPartition) {
        self.0.retain(|key, _| key.partition != claim.topic_partition);
    }
}
