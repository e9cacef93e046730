//! How far `commit_record` may commit where calls overtake each other.
//!
//! A record is *declared* once its call has asked for its commit. It then counts as done, although that call
//! is still running. A commit passes only declared and finished records.
//!
//! The calls for 5, 6 and 7 are running. That for 7 declares its record, and commits offset 5. Then 6
//! finishes, and the call for 5 declares its record. It commits 8, because no other call will ask for that.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::{Overtakers, OwnedPartition};
use crate::base::sync::lock;

/// The declared records of one claim.
#[derive(Default)]
pub(super) struct Declared {
    records: Overtakers,
    /// The offset after the last declared record.
    end: i64,
    /// The records of the running calls that have several.
    batches: Vec<BatchPart>,
}

/// Consecutive records of one call.
struct BatchPart {
    call: CallId,
    offsets: Range<i64>,
}

/// Tells one call of a batch handler from all others.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct CallId(u64);

impl CallId {
    pub(crate) fn unique() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Relaxed))
    }
}

impl Declared {
    /// Declares the record at `offset`, and the earlier records of its call.
    fn add(&mut self, offset: i64, acked: i64) {
        let next = offset + 1;
        self.end = self.end.max(next);
        self.records.add(offset..next, acked);

        let Some(own) = self.batches.iter().find(|part| part.offsets.contains(&offset)) else { return };
        for BatchPart { call, offsets } in &self.batches {
            if *call == own.call && offsets.start < offset {
                self.records.add(offsets.start..offsets.end.min(next), acked);
            }
        }
    }
}

impl OwnedPartition {
    /// Notes that `call` has these records, until [`leave_batch`](Self::leave_batch).
    pub(crate) fn enter_batch(&self, call: CallId, offsets: Range<i64>) {
        lock(&self.declared).get_or_insert_default().batches.push(BatchPart { call, offsets });
    }

    /// Notes that the call with these records has ended.
    pub(crate) fn leave_batch(&self, offsets: Range<i64>) {
        if self.settings.has_overtaking_calls
            && let Some(declared) = &mut *lock(&self.declared)
        {
            declared.batches.retain(|part| part.offsets != offsets);
        }
    }

    /// Declares the record at `offset`, and returns the offset to commit.
    pub(crate) fn declare_record(&self, offset: i64) -> i64 {
        // The record is from before a reset or a rewind. Its offset must not stand for one that is yet to
        // come.
        if offset >= self.positions.delivered() {
            return offset + 1;
        }

        let mut declared = lock(&self.declared);
        let declared = declared.get_or_insert_default();
        let mut position = self.positions.acked();
        declared.add(offset, position);

        let overtakers = self.overtakers.get_or_init(Box::default);
        loop {
            let after_finished = overtakers.first_missing_from(position);
            let after_declared = declared.records.first_missing_from(after_finished);
            if after_declared == position {
                return position.min(declared.end);
            }
            position = after_declared;
        }
    }

    /// Forgets which records have finished early or are declared, because they are delivered again.
    pub(super) fn forget_overtakers(&self) {
        if let Some(overtakers) = self.overtakers.get() {
            overtakers.clear();
        }
        *lock(&self.declared) = None;
    }
}
