//! Paces a subscription's returns.
//!
//! A redelivered record cannot be returned again, so whoever fetches it must keep it. Suppose that a member
//! returns 37 slow jobs at once. Another member that is still quick takes them all, and needs 37 s. If 8 are
//! returned at a time, each of the other members takes a portion, which is a setback for it, so that the rest
//! is then divided at the first limit.

use std::time::Duration;

/// How many small portions are returned before all the rest.
const SMALL_PORTIONS: u32 = 8;
/// The time in which a portion reaches another member. It is a little less than a tick of a fetcher.
const PORTION_INTERVAL: Duration = Duration::from_millis(90);

#[derive(Default)]
pub(super) struct Returns {
    /// The portions since records began to wait for too long.
    portions: u32,
    next_portion_at: Duration,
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
        if self.portions <= SMALL_PORTIONS { small } else { usize::MAX }
    }
}
