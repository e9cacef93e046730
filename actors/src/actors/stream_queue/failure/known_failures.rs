//! The failure history of records, which outlives the handler instance that they failed in.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::health::times;
use tokio::time::Instant;

use super::panicking::Ending;
use super::policy::Marks;
use crate::data::registry::OwnedPartition;

/// The failure history of a record or batch.
#[derive(Clone)]
pub(crate) struct FailedWith {
    pub(crate) partition: Arc<OwnedPartition>,
    /// The partition's count of resets when the record was read.
    pub(crate) resets: u64,
    /// The leader epoch of the record before `next`. A truncation needs no reset if the stream has rewound to before it.
    pub(crate) epoch: Option<i32>,
    /// The offset of the first record.
    pub(crate) offset: i64,
    /// The end of the range that every attempt included. The policy must not skip records that had fewer attempts.
    pub(crate) next: i64,
    /// The number of records.
    pub(crate) records: u32,
    /// Consecutive failures, counted across handler restarts.
    pub(crate) failures: u32,
    pub(crate) marks: Marks,
    /// The last attempt ended the handler, so the policy must decide before the next delivery.
    pub(crate) ended_handler: bool,
    /// How the last attempt ended the handler.
    pub(crate) ending: Ending,
    /// The reason and time of the last failure, once the policy has seen it. A handler restart must change neither.
    pub(crate) last: Option<(String, Instant)>,
}

impl FailedWith {
    /// The first failure of the records in `offset..next`, which has ended the handler unless the policy sees it.
    pub(crate) fn new(partition: Arc<OwnedPartition>, offset: i64, next: i64, records: u32) -> Self {
        let (resets, marks) = (partition.positions.resets(), Marks::default());
        let epoch = partition.evidence.epoch_before(next);
        Self {
            partition,
            resets,
            offset,
            epoch,
            next,
            records,
            failures: 1,
            marks,
            ended_handler: true,
            ending: Ending::Unknown,
            last: None,
        }
    }

    /// Whether the failure belongs to this claim, and its offset still means the same record.
    pub(crate) fn is_of(&self, partition: &Arc<OwnedPartition>) -> bool {
        Arc::ptr_eq(&self.partition, partition)
            && self.resets == partition.positions.resets()
            && self
                .epoch
                .zip(partition.evidence.epoch_before(self.next))
                .is_none_or(|(then, now)| then == now)
    }

    /// Whether all that is known of the last attempt is that the handler has ended during it.
    pub(crate) fn is_unexplained(&self) -> bool {
        self.ended_handler && self.last.is_none() && self.ending.panic().is_none()
    }

    /// Adds this failure to `before`, if both have the same claim and offset.
    pub(crate) fn after(self, before: Option<&Self>) -> Self {
        match before {
            Some(it) if it.offset == self.offset && it.is_of(&self.partition) => Self {
                next: self.next.min(it.next),
                epoch: if it.next < self.next { it.epoch } else { self.epoch },
                records: self.records.min(it.records),
                failures: it.failures.saturating_add(1),
                marks: it.marks,
                ..self
            },
            _ => self,
        }
    }
}

impl fmt::Display for FailedWith {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { partition, offset, failures, .. } = self;
        write!(f, "{}@{offset}, which has failed {}", partition.topic_partition, times(*failures))
    }
}

/// Failures that survive handler restarts, so that the policy also applies to a record that always ends its handler.
/// The key includes the offset: otherwise, records in flight together would erase each other's counts forever.
#[derive(Clone, Default)]
pub(crate) struct KnownFailures(BTreeMap<(TopicPartition, i64), FailedWith>);

impl KnownFailures {
    pub(crate) fn note(&mut self, failed: FailedWith) {
        self.0.insert((failed.partition.topic_partition.clone(), failed.offset), failed);
    }

    /// Removes the failures of acknowledged records, closed claims and positions that were reset.
    pub(crate) fn clean(&mut self) {
        self.0.retain(|_, failed| {
            let claim = &failed.partition;
            !claim.gate.is_closed() && claim.positions.acked() <= failed.offset && failed.is_of(claim)
        });
    }

    /// The next record of this claim that is known to fail.
    pub(crate) fn of(&self, partition: &Arc<OwnedPartition>) -> Option<&FailedWith> {
        self.0.values().find(|failed| failed.is_of(partition) && failed.offset >= partition.positions.acked())
    }

    /// Whether a record of this partition that is still to be delivered may have failed.
    pub(crate) fn has_undelivered(&self, partition: &OwnedPartition) -> bool {
        let at = |offset| (partition.topic_partition.clone(), offset);
        !self.0.is_empty()
            && self.0.range(at(partition.positions.delivered())..=at(i64::MAX)).next().is_some()
    }

    /// Moves the failures of `old` to `new`, at which a partition's actor starts, and returns them.
    pub(crate) fn carry_over(&mut self, old: &Arc<OwnedPartition>, new: &Arc<OwnedPartition>) -> Self {
        let kept = self.0.iter().filter(|(_, it)| it.is_of(old) && it.offset >= new.positions.acked());
        let resets = new.positions.resets();
        let moved = |it: &FailedWith| FailedWith { partition: Arc::clone(new), resets, ..it.clone() };
        let kept: BTreeMap<_, _> = kept.map(|(key, it)| (key.clone(), moved(it))).collect_tree();
        self.forget(old);
        self.0.extend(kept.clone());
        Self(kept)
    }

    /// The failure that ended a handler. A record that was only waiting for a retry is not at fault; blaming it would
    /// bypass the restart backoff.
    pub(crate) fn blames<'a>(&self, failed: &'a [FailedWith]) -> Option<&'a FailedWith> {
        failed.iter().find(|it| it.ended_handler && !self.has(it))
    }

    /// Whether at least this many failures of the record are already known, in a batch that was no larger.
    fn has(&self, failed: &FailedWith) -> bool {
        let known = self.0.get(&(failed.partition.topic_partition.clone(), failed.offset));
        known.is_some_and(|it| {
            it.is_of(&failed.partition) && it.failures >= failed.failures && it.records <= failed.records
        })
    }

    /// Removes and returns the first failure of a claim.
    pub(crate) fn take(&mut self, partition: &Arc<OwnedPartition>) -> Option<FailedWith> {
        self.take_at(partition, self.of(partition)?.offset)
    }

    /// Removes and returns the failure of one record.
    #[inline]
    pub(crate) fn take_at(&mut self, partition: &Arc<OwnedPartition>, offset: i64) -> Option<FailedWith> {
        if self.0.is_empty() {
            return None;
        }
        let known = self.0.remove(&(partition.topic_partition.clone(), offset))?;
        known.is_of(partition).then_some(known)
    }

    /// Removes the failures of a partition for which no record need be at fault, such as that of a call whose actor the
    /// application has stopped.
    pub(crate) fn forget_unexplained(&mut self, partition: &OwnedPartition) {
        self.0.retain(|(of, _), failed| *of != partition.topic_partition || !failed.is_unexplained());
    }

    /// Removes all failures of a partition.
    pub(crate) fn forget(&mut self, partition: &OwnedPartition) {
        self.0.retain(|(of, _), _| *of != partition.topic_partition);
    }
}
