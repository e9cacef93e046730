//! The records that one buffer of the application has taken and not stored, as a range of offsets in each
//! partition.

use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};

use kafka_troupe_proto::collections::OrderedMap;

use crate::data::registry::{ClaimStart, OwnedPartition};

/// The address of a [`ClaimStart`], which a claim shares with its copies. Any other claim of the partition
/// has begun at the committed offset, and so gets the buffer's records again.
type StartId = usize;

#[derive(Debug, Default)]
pub(super) struct Unflushed(OrderedMap<StartId, Range>);

#[derive(Debug)]
struct Range {
    /// Keeps the address from being used again.
    start: Weak<ClaimStart>,
    first: i64,
    last: i64,
    /// The lowest offset that was added since the last flush has begun. After a seek, that can precede the
    /// flushed ones.
    first_since_flush: Option<i64>,
}

fn id_of(claim: &OwnedPartition) -> StartId {
    Arc::as_ptr(&claim.start).addr()
}

impl Unflushed {
    pub(super) fn add(&mut self, claim: &OwnedPartition, offset: i64) {
        let Some(range) = self.0.get_mut(&id_of(claim)) else {
            let start = Arc::downgrade(&claim.start);
            self.0.insert(
                id_of(claim),
                Range { start, first: offset, last: offset, first_since_flush: Some(offset) },
            );
            return;
        };

        range.first = range.first.min(offset);
        range.last = range.last.max(offset);
        range.first_since_flush = Some(range.first_since_flush.unwrap_or(offset).min(offset));
    }

    pub(super) fn begin_flush(&mut self) {
        self.forget_released();
        for range in self.0.values_mut() {
            range.first_since_flush = None;
        }
    }

    /// Notes that the flush has stored all that was added before it began.
    pub(super) fn flushed(&mut self) {
        self.0.retain(|_, range| {
            let Some(first) = range.first_since_flush else { return false };
            range.first = first;
            true
        });
    }

    /// The first and the last offset of the claim's records.
    pub(super) fn offsets_in(&self, claim: &OwnedPartition) -> Option<RangeInclusive<i64>> {
        self.0.get(&id_of(claim)).map(|range| range.first..=range.last)
    }

    pub(super) fn forget(&mut self, claim: &OwnedPartition) {
        self.0.remove(&id_of(claim));
    }

    /// Whether the buffer has records of a partition that the member still owns.
    pub(super) fn has_records(&mut self) -> bool {
        self.forget_released();
        !self.0.is_empty()
    }

    fn forget_released(&mut self) {
        self.0.retain(|_, range| range.start.strong_count() > 0);
    }
}
