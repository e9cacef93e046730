//! The acknowledged offset of a partition whose records finish in any order.

use std::collections::VecDeque;
use std::ops::Range;

/// How many finished runs may be kept beyond one for each unfinished run, before they are removed.
const SPARE_RUNS: usize = 16;

/// Tracks the acknowledged offset of a partition whose records start in order and finish in any order.
///
/// A record is *taken* when it starts. If 5, 6 and 7 are taken and 6 finishes, the offset stays at 5. Once 5
/// finishes too, it moves to 7.
#[derive(Clone, Debug, Eq)]
pub struct OffsetTracker {
    /// The next offset to be taken.
    reached: i64,
    /// The number of records taken.
    taken: u64,
    /// The runs from the first unfinished one on, in the order of their offsets. Finished ones among them are
    /// removed once they outnumber the unfinished ones by more than [`SPARE_RUNS`].
    runs: VecDeque<RecordRun>,
    /// The number of unfinished entries in `runs`.
    unfinished: usize,
}

/// Consecutive records that finish together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RecordRun {
    /// The first offset, which identifies the run.
    first: i64,
    /// The offset after the last record.
    end: i64,
    /// How many records were taken before these.
    before: u64,
    is_finished: bool,
}

impl OffsetTracker {
    /// Creates a tracker in which all records before `position` count as handled.
    pub const fn new(position: i64) -> Self {
        Self { reached: position, taken: 0, runs: VecDeque::new(), unfinished: 0 }
    }

    /// Marks `records` at these `offsets` as unfinished, and any gap before them as needing no handling.
    /// Their first offset stands for all of them. Does nothing and returns `false` if that is below
    /// [`reached`](Self::reached).
    #[inline]
    pub fn take_run(&mut self, offsets: Range<i64>, records: u32) -> bool {
        if offsets.start < self.reached {
            return false;
        }

        let run =
            RecordRun { first: offsets.start, end: offsets.end, before: self.taken, is_finished: false };
        self.runs.push_back(run);
        self.reached = offsets.end;
        self.taken += u64::from(records);
        self.unfinished += 1;
        true
    }

    /// Ends the unfinished run at `first` after `kept` records. The others become a run that begins at
    /// `offset`.
    pub fn split(&mut self, first: i64, kept: u32, offset: i64) {
        if let Some(at) = self.index_of_unfinished(first) {
            let before = self.runs[at].before + u64::from(kept);
            let end = std::mem::replace(&mut self.runs[at].end, offset);
            self.runs.insert(at + 1, RecordRun { first: offset, end, before, is_finished: false });
            self.unfinished += 1;
        }
    }

    /// Advances to `next` over offsets that need no handling: control records, aborted records and compaction
    /// gaps.
    pub fn pass(&mut self, next: i64) {
        self.reached = self.reached.max(next);
    }

    /// Marks a record as finished. Returns `false` if it was not in flight.
    #[inline(always)]
    pub fn finish(&mut self, offset: i64) -> bool {
        if self.runs.front().is_some_and(|run| run.first == offset) {
            self.runs.pop_front();
        } else {
            let Some(at) = self.index_of_unfinished(offset) else { return false };
            self.runs[at].is_finished = true;
        }
        self.unfinished -= 1;

        while self.runs.front().is_some_and(|run| run.is_finished) {
            self.runs.pop_front();
        }

        // Behind a call that hangs, the finished records would otherwise pile up.
        if self.runs.len() > 2 * self.unfinished + SPARE_RUNS {
            self.runs.retain(|run| !run.is_finished);
        }

        true
    }

    /// The offsets that are done once the unfinished run at `first` finishes, if an earlier run is unfinished
    /// too. They include the gap before the run, so that the offsets of consecutive runs adjoin.
    ///
    /// If the records 5, 8 and 9 are in flight, this is `None` for 5, `6..9` for 8, and `9..10` for 9.
    #[inline(always)]
    pub fn overtaking(&self, first: i64) -> Option<Range<i64>> {
        if first <= self.acked() { None } else { self.offsets_up_to_end_of(first) }
    }

    /// The offsets from the end of the previous run to the end of the unfinished one at `first`, which is not
    /// the front.
    #[inline(never)]
    fn offsets_up_to_end_of(&self, first: i64) -> Option<Range<i64>> {
        let at = self.index_of_unfinished(first)?;
        Some(self.runs[at - 1].end..self.runs[at].end)
    }

    /// Whether an unfinished run begins at `offset`.
    pub fn is_unfinished(&self, offset: i64) -> bool {
        self.index_of_unfinished(offset).is_some()
    }

    /// The index in `runs` of the unfinished run that begins at `offset`.
    #[inline]
    fn index_of_unfinished(&self, offset: i64) -> Option<usize> {
        // Without gaps and longer runs, the distance from the first offset is the index.
        let distance = offset.checked_sub(self.runs.front()?.first)?;
        let index = match usize::try_from(distance) {
            Ok(guess) if self.runs.get(guess).is_some_and(|run| run.first == offset) => guess,
            _ => self.runs.binary_search_by_key(&offset, |run| run.first).ok()?,
        };

        (!self.runs[index].is_finished).then_some(index)
    }

    /// The first unfinished offset, or [`reached`](Self::reached) if there is none.
    #[inline]
    pub fn acked(&self) -> i64 {
        self.runs.front().map_or(self.reached, |run| run.first)
    }

    /// How many of the taken records lie before [`acked`](Self::acked).
    #[inline]
    pub fn acked_records(&self) -> u64 {
        self.runs.front().map_or(self.taken, |run| run.before)
    }

    /// The next offset to be taken.
    pub const fn reached(&self) -> i64 {
        self.reached
    }
}

impl PartialEq for OffsetTracker {
    fn eq(&self, other: &Self) -> bool {
        // Finished runs are removed lazily, so equal trackers may differ in them.
        let ours = self.runs.iter().filter(|run| !run.is_finished);
        let theirs = other.runs.iter().filter(|run| !run.is_finished);

        self.reached == other.reached && self.taken == other.taken && ours.eq(theirs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_run_finish_separately() {
        let mut tracker = OffsetTracker::new(0);
        assert!(tracker.take_run(0..10, 6) && tracker.take_run(12..14, 2));
        tracker.split(0, 2, 5);
        assert!(tracker.finish(12) && tracker.finish(0) && !tracker.finish(6));
        assert_eq!((tracker.acked(), tracker.acked_records()), (5, 2));
        assert!(tracker.finish(5));
        assert_eq!((tracker.acked(), tracker.acked_records()), (14, 8));
    }

    #[test]
    fn the_records_behind_a_hung_one_take_no_memory() {
        let mut tracker = OffsetTracker::new(0);
        assert!(
            tracker.take_run(0..1, 1)
                && (1..1_000).all(|offset| tracker.take_run(offset..offset + 1, 1) && tracker.finish(offset))
        );
        assert!(tracker.runs.len() < 20 && tracker.finish(0));
        assert_eq!((tracker.acked(), tracker.acked_records()), (1_000, 1_000));
    }
}
