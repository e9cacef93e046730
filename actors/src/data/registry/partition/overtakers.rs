//! The records that have finished while an earlier one has not.
//!
//! Record 6 succeeds while 5 is being retried. The acknowledged position stays at 5, so by the positions
//! alone 6 still holds up the partition. A skip of 6 would then drop the output that waits for 5.

use std::ops::Range;
use std::sync::Mutex;

use kafka_troupe_proto::collections::SharedSort;

use crate::base::sync::lock;

/// The least number of ranges that are added between two compactions.
const MIN_ROOM: usize = 64;

/// The finished offsets beyond a claim's acknowledged position.
#[derive(Default)]
pub(super) struct Overtakers {
    /// In no order, and with overlaps, so that a record costs only a push.
    ranges: Mutex<Vec<Range<i64>>>,
}

impl Overtakers {
    /// Adds finished offsets. Those before `acked` may be forgotten.
    pub(super) fn add(&self, offsets: Range<i64>, acked: i64) {
        let mut ranges = lock(&self.ranges);

        if ranges.len() == ranges.capacity() {
            compact(&mut ranges, acked);

            // Otherwise, the next compaction could follow after a single record.
            let kept = ranges.len();
            ranges.reserve(kept.max(MIN_ROOM));
        }
        ranges.push(offsets);
    }

    pub(super) fn contains(&self, offset: i64) -> bool {
        lock(&self.ranges).iter().any(|range| range.contains(&offset))
    }

    /// The first offset at or after `offset` that is not among these.
    pub(super) fn first_missing_from(&self, offset: i64) -> i64 {
        let mut ranges = lock(&self.ranges);

        let nothing_acked = i64::MIN;
        compact(&mut ranges, nothing_acked);
        ranges.iter().find(|range| range.contains(&offset)).map_or(offset, |range| range.end)
    }

    /// Forgets all offsets, because their records are delivered again.
    pub(super) fn clear(&self) {
        lock(&self.ranges).clear();
    }
}

/// Drops the ranges before `acked` and joins the others, which leaves at most one for each unfinished record.
#[cold]
fn compact(ranges: &mut Vec<Range<i64>>, acked: i64) {
    ranges.retain(|range| range.end > acked);
    ranges.shared_sort_by_key(|range| range.start);

    ranges.dedup_by(|later, earlier| {
        let adjoins = later.start <= earlier.end;
        if adjoins {
            earlier.end = earlier.end.max(later.end);
        }
        adjoins
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_do_not_pile_up_behind_unfinished_ones() {
        let overtakers = Overtakers::default();
        let unfinished = [0, 500];

        // Each pair of records finishes in reverse.
        for offset in (0..10_000).map(|offset| offset ^ 1).filter(|offset| !unfinished.contains(offset)) {
            overtakers.add(offset..offset + 1, 0);
        }

        assert!((0..10_000).filter(|offset| !overtakers.contains(*offset)).eq(unfinished));
        assert!(lock(&overtakers.ranges).capacity() <= 2 * MIN_ROOM);
    }
}
