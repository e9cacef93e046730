//! Tells the records of a failed attempt from those of its retry.
//!
//! A handler times out on record 5 and gets it again, while a task of the first call still holds its copy. If
//! that task could emit, record 5 would have its output twice. So each copy carries the number of its
//! attempt.

use std::collections::BTreeMap;
use std::ops::Range;

/// Together with an offset, identifies one delivery of a record under a claim. Each failure raises the
/// number, so that a success costs nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Attempt(pub u64);

/// The attempts that have failed or were cancelled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct EndedAttempts {
    /// The number that a delivery gets now.
    next: Attempt,
    /// From each offset up to the next one in the map, the first attempt that has not ended.
    ///
    /// After a failure of `5..7` this is `{5: 1, 7: 0}`: attempt 0 has ended for records 5 and 6, but not
    /// for 7.
    steps: BTreeMap<i64, Attempt>,
}

impl EndedAttempts {
    #[inline]
    pub(super) fn next(&self) -> Attempt {
        self.next
    }

    #[inline]
    pub(super) fn contains(&self, offset: i64, attempt: Attempt) -> bool {
        attempt < self.next && attempt < self.first_live(offset)
    }

    fn first_live(&self, offset: i64) -> Attempt {
        match self.steps.range(..=offset).next_back() {
            Some((_, attempt)) => *attempt,
            None => Attempt(0),
        }
    }

    /// Ends every attempt so far at these offsets.
    pub(super) fn insert(&mut self, offsets: Range<i64>) {
        self.next.0 += 1;

        let first_live_after = self.first_live(offsets.end);
        self.steps.insert(offsets.end, first_live_after);

        self.remove(offsets.clone());
        self.steps.insert(offsets.start, self.next);
    }

    /// Frees the memory for finished offsets, at which no attempt can add anything.
    pub(super) fn forget_before(&mut self, offset: i64) {
        let first_live = self.first_live(offset);

        self.remove(i64::MIN..offset);
        self.steps.insert(i64::MIN, first_live);
    }

    fn remove(&mut self, offsets: Range<i64>) {
        while let Some((&offset, _)) = self.steps.range(offsets.clone()).next() {
            self.steps.remove(&offset);
        }
    }
}
