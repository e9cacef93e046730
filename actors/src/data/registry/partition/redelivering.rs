//! What a claim does when the application has lost a buffer of acknowledged records.

use std::ops::Range;

use super::OwnedPartition;

/// The most records that a redelivery omits because a seek has passed them. Beyond that it delivers them all.
const MAX_PASSED: i64 = 1 << 16;

impl OwnedPartition {
    /// Copies the claim at `offset`. The copy omits the records that a seek has `passed`.
    pub(crate) fn redelivering(&self, offset: i64, passed: Range<i64>) -> Self {
        let mut copy = self.moved(offset);
        copy.redelivers_to = self.positions.delivered();

        if passed.end - passed.start <= MAX_PASSED {
            let epoch = None;
            copy.positions.progress(|progress| passed.for_each(|offset| progress.exclude(offset, epoch)));
        }
        copy
    }

    /// Where a seek to `offset` leads.
    ///
    /// A loop retries record 85 by a seek, while delivery has just returned to 0. That seek is meant to go
    /// back, and must not skip 0 to 84. Only a seek past a record that is failing goes forward.
    pub(crate) fn seek_target(&self, offset: i64) -> i64 {
        let is_meant_backward = self.positions.delivered() < offset && offset <= self.redelivers_to;
        let has_failing_record = self.retried().is_some() || !self.halts().is_empty();

        if is_meant_backward && !has_failing_record { self.positions.acked() } else { offset }
    }
}
