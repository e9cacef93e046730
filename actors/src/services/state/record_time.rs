//! Which time a record has, if calls follow the timestamps of the records.

use std::cell::Cell;

use crate::base::clock;

/// Judges the timestamps of one partition. All times are Unix milliseconds.
pub(super) struct RecordTime {
    grace: i64,
    /// A timestamp up to this one is known not to be in the future, so most records need no reading of the
    /// clock.
    trusted_until: Cell<i64>,
}

impl RecordTime {
    pub(super) fn new(grace: i64) -> Self {
        Self { grace, trusted_until: Cell::new(-1) }
    }

    /// The time of a record with this timestamp. `None` if it has no timestamp, or one beyond the wall clock
    /// and the grace: a record that is dated next year would otherwise fire every timer.
    #[inline]
    pub(super) fn of_record(&self, timestamp: i64) -> Option<i64> {
        if timestamp > self.trusted_until.get() {
            self.trusted_until.set(clock::millis(clock::now()).saturating_add(self.grace));
        }

        (0..=self.trusted_until.get()).contains(&timestamp).then_some(timestamp)
    }

    /// The latest time of the timers that fire before a record with this time.
    #[inline]
    pub(super) fn timers_before(&self, time: i64) -> i64 {
        time - self.grace
    }
}
