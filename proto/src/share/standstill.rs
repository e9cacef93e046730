//! Finds a partition that has lag, and delivers nothing although the member keeps asking.
//!
//! The lag includes the records that other members are handling, so a little lag without progress is just a
//! long job. A partition can be blocked only if its lag is at least its limit of locks.

use std::time::Duration;

/// The state of one partition at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Observation {
    pub at: Duration,
    /// The group's start offset, once the partition's leader has stored one.
    pub start_offset: Option<i64>,
    pub lag: u64,
    /// The records that the member has acquired from the partition since its start.
    pub acquired: u64,
    /// How often the member has fetched all its partitions since its start.
    pub rounds: u64,
}

/// Compares the successive observations of one partition.
#[derive(Clone, Copy, Debug, Default)]
pub struct Standstill {
    /// The first of the observations that have shown no progress.
    first: Option<Observation>,
}

impl Standstill {
    /// Returns for how long the partition has stood still with at least `lock_limit` of lag, if it has.
    pub fn observe(&mut self, now: Observation, lock_limit: u64) -> Option<Duration> {
        let has_not_moved = |first: &Observation| {
            first.start_offset == now.start_offset && first.acquired == now.acquired && first.lag <= now.lag
        };

        let first = self.first.filter(has_not_moved).unwrap_or(now);
        self.first = (now.lag >= lock_limit).then_some(first);

        // Handlers that are busy with other partitions cause no fetch, and that is no standstill.
        let has_asked = now.rounds > first.rounds + 1;
        if self.first.is_none() || !has_asked {
            return None;
        }

        Some(now.at.saturating_sub(first.at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_lag_that_the_member_asks_for_in_vain_is_a_standstill() {
        let first =
            Observation { at: Duration::ZERO, start_offset: None, lag: 2_500, acquired: 7, rounds: 0 };
        let later = Observation { at: Duration::from_secs(10), rounds: 100, ..first };

        for (observed, lock_limit, expected) in [
            (later, 2_000, Some(later.at)),
            (Observation { lag: 3_000, ..later }, 2_000, Some(later.at)),
            (later, 4_000, None),
            (Observation { lag: 2_499, ..later }, 2_000, None),
            (Observation { start_offset: Some(1), ..later }, 2_000, None),
            (Observation { acquired: 8, ..later }, 2_000, None),
            (Observation { rounds: 1, ..later }, 2_000, None),
        ] {
            let mut standstill = Standstill::default();
            assert_eq!(standstill.observe(first, lock_limit), None);
            assert_eq!(standstill.observe(observed, lock_limit), expected, "{observed:?}");
        }
    }
}
