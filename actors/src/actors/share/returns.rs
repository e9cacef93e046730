//! Paces a subscription's returns, and remembers which records it has returned.
//!
//! A redelivered record cannot be returned again, so whoever fetches it must keep it. Suppose that a member returns 37 slow jobs
//! at once. Another member that is still quick takes them all, and needs 37 s. If 8 are returned at a time, each of the other
//! members takes a portion, which is a setback for it, so that the rest is then divided at the first limit.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;

use super::runs::RecordRun;

/// How many small portions are returned before all the rest.
const SMALL_PORTIONS: u32 = 8;
/// The time in which a portion reaches another member. It is a little less than a tick of a fetcher.
const PORTION_INTERVAL: Duration = Duration::from_millis(90);

#[derive(Default)]
pub(super) struct Returns {
    /// The portions since records began to wait for too long.
    portions: u32,
    next_portion_at: Duration,
    /// For each partition, from the first to the last offset of its latest returns.
    offsets: BTreeMap<TopicPartition, Range<i64>>,
}

impl Returns {
    /// Notes that no record waits for too long.
    pub(super) fn end(&mut self) {
        self.portions = 0;
    }

    /// How many records may be returned now. `small` is the size of a small portion.
    pub(super) fn next_portion(&mut self, small: usize, now: Duration) -> usize {
        if now < self.next_portion_at {
            return 0;
        }

        self.next_portion_at = now + PORTION_INTERVAL;
        self.portions = self.portions.saturating_add(1);
        if self.portions == 1 {
            self.offsets.clear();
        }

        if self.portions <= SMALL_PORTIONS { small } else { usize::MAX }
    }

    /// Remembers a run that is returned.
    pub(super) fn add(&mut self, run: &RecordRun) {
        let Range { start, end } = run.offsets();
        let offsets = self.offsets.entry(run.lock.partition.clone()).or_insert(start..end);

        *offsets = offsets.start.min(start)..offsets.end.max(end);
    }

    /// Whether a fetched run is one that this member has returned. That is no sign of trouble in another member: this one may
    /// be the only reader of the partition, and would otherwise handle thousands of quick jobs at its first limit.
    pub(super) fn has_come_back(&self, run: &RecordRun) -> bool {
        let is_among = |returned: &Range<i64>| returned.contains(&run.offsets().start);
        run.lock.delivery == 2 && self.offsets.get(&run.lock.partition).is_some_and(is_among)
    }
}
