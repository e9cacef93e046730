//! What a partition with a delay knows about the age of its records, apart from their timestamps.
//!
//! A timestamp can be missing, and a writer's clock can be ahead. But if the log had the offsets up to 99 at
//! noon, those records are due at noon plus the delay at the latest.

use std::collections::VecDeque;
use std::time::Duration;

use kafka_troupe_proto::group::start::Sighting;
use tokio::time::Instant;

/// Into how many steps a delay is divided. A record that is judged by the ends of its log can be one step
/// late.
const STEPS: u32 = 32;

/// The ends that one log has had, and the last wait of its partition.
#[derive(Default)]
pub(crate) struct Delayed {
    pub(crate) wait: Option<DueWait>,
    /// Since when the records exist that wait without a usable timestamp. Commits pass it on.
    pub(crate) sighting: Option<Sighting>,
    /// The records before this offset are due.
    due_until: i64,
    /// The later ends, in ascending order. At most two of them fall into one step.
    ends: VecDeque<KnownEnd>,
}

/// A wait for a record that is not due.
#[derive(Clone, Copy)]
pub(crate) struct DueWait {
    pub(crate) offset: i64,
    pub(crate) until: Instant,
}

/// An offset, and the time at which all records before it are due.
#[derive(Clone, Copy)]
pub(crate) struct KnownEnd {
    pub(crate) offset: i64,
    pub(crate) due_at: Instant,
}

impl Delayed {
    /// How often the end of a log with this delay should be noted.
    pub(crate) fn step(delay: Duration) -> Duration {
        delay / STEPS
    }

    /// Notes that the log ends at `offset` now.
    pub(crate) fn note_end(&mut self, offset: i64, delay: Duration, now: Instant) {
        let passed = self.ends.partition_point(|end| end.due_at <= now);
        if let Some(end) = self.ends.drain(..passed).next_back() {
            self.due_until = end.offset;
        }

        if offset <= self.ends.back().map_or(self.due_until, |last| last.offset) {
            // After a truncation, the offsets beyond the end will belong to younger records.
            self.due_until = self.due_until.min(offset);
            self.ends.iter_mut().for_each(|end| end.offset = end.offset.min(offset));
            return;
        }

        let due_at = now + delay;
        let second_last = self.ends.iter().nth_back(1);
        if second_last.is_some_and(|end| due_at < end.due_at + Self::step(delay)) {
            self.ends.pop_back();
        }
        self.ends.push_back(KnownEnd { offset, due_at });
    }

    /// The offset before which all records were due when the last end was noted.
    pub(crate) fn due_until(&self) -> i64 {
        self.due_until
    }

    /// The end that says when the record at `offset` is due at the latest. `None` if it is beyond the noted
    /// ends.
    pub(crate) fn first_end_after(&self, offset: i64) -> Option<KnownEnd> {
        self.ends.iter().copied().find(|end| end.offset > offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_secs(64);

    #[test]
    fn a_record_is_due_one_delay_after_it_was_seen_and_at_most_one_step_later() {
        let start = Instant::now();
        let at = |tenths: i64| start + Duration::from_millis(100) * tenths as u32;
        let mut delayed = Delayed::default();

        // Each tenth of a second brings one record.
        for offset in 0..3_000 {
            delayed.note_end(offset + 1, DELAY, at(offset));

            assert!(delayed.ends.len() <= 2 * STEPS as usize + 2);
            assert!(((offset - 660).max(0)..=(offset - 639).max(0)).contains(&delayed.due_until()));
            assert_eq!(delayed.first_end_after(offset).unwrap().due_at, at(offset) + DELAY);
        }
    }

    #[test]
    fn the_records_that_follow_a_truncation_wait_anew() {
        let start = Instant::now();
        let mut delayed = Delayed::default();

        delayed.note_end(100, DELAY, start);
        delayed.note_end(40, DELAY, start + DELAY / 2);
        delayed.note_end(100, DELAY, start + DELAY);

        assert_eq!(delayed.due_until(), 40);
        assert_eq!(delayed.first_end_after(40).unwrap().due_at, start + DELAY * 2);
    }
}
