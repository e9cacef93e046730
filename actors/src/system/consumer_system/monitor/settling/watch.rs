//! Decides from one partition's positions whether it has had work for too long without settling any. Reads no
//! clock.

use std::time::Duration;

/// After this many restarts without progress, a partition's waits no longer count as intended.
const MAX_RESTARTS: u32 = 3;

/// A partition at one check.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    /// The position before which a restart would repeat nothing or, in a replay, the position of the replay.
    pub(super) settled: i64,
    pub(super) acked: i64,
    /// The end of the log, or a negative number if that is unknown.
    pub(super) end: i64,
    /// Finished records wait for their output or their transaction.
    pub(super) is_writing: bool,
    /// The application keeps handled records unfinished.
    pub(super) is_deferring: bool,
    /// The partition is paused, has no lease or has no record that is due.
    pub(super) is_resting: bool,
    /// The partition has nothing to handle, and its fetches are known to work.
    pub(super) is_fetching: bool,
    /// The claim was renewed, or its actor recreated, since the last sample.
    pub(super) has_restarted: bool,
    /// A rebalance has returned the partition since the last sample.
    pub(super) has_returned: bool,
    /// The position was set since the last sample, or belongs to another claim.
    pub(super) has_jumped: bool,
    /// The time since any partition of the stream last moved.
    pub(super) stream_still_for: Duration,
}

impl Sample {
    pub(super) fn has_work(&self) -> bool {
        let end = self.end.max(self.acked);
        self.settled < end && end > 0
    }
}

/// The time for which a partition has had work and has settled none.
pub(super) struct Watch {
    last: Sample,
    /// The position that the partition must pass to make progress.
    to_pass: i64,
    /// The highest position so far.
    furthest: i64,
    /// The partition has gone back since it last passed `furthest`.
    is_repeating: bool,
    restarts: u32,
    /// The time without progress, apart from intended waits.
    waited: Duration,
    /// The time for which a partition that defers has handled none of its further records.
    unhandled: Duration,
    /// The time that was put down to the turns of other partitions since the stream last moved. It is added
    /// to `waited` if the whole stream stands still for the limit.
    excused: Duration,
}

impl Watch {
    pub(super) fn new(sample: Sample) -> Self {
        Self {
            last: sample,
            to_pass: sample.settled,
            furthest: sample.settled,
            is_repeating: false,
            restarts: 0,
            waited: Duration::ZERO,
            unhandled: Duration::ZERO,
            excused: Duration::ZERO,
        }
    }

    pub(super) fn last(&self) -> &Sample {
        &self.last
    }

    pub(super) fn restarts(&self) -> u32 {
        self.restarts
    }

    /// Whether the partition has made progress if it is at `settled`.
    pub(super) fn is_passed_by(&self, settled: i64) -> bool {
        settled > self.to_pass
    }

    pub(super) fn is_overdue(&self, limit: Duration) -> bool {
        self.waited.max(self.unhandled) >= limit
    }

    /// Adds a sample that was taken `elapsed` after the last. `turns` is the number of partitions with which
    /// this one shares a stream that makes progress, or else 1. Returns whether the partition has made
    /// progress.
    pub(super) fn note(
        &mut self,
        mut sample: Sample,
        elapsed: Duration,
        turns: u32,
        limit: Duration,
    ) -> bool {
        if sample.end < 0 {
            sample.end = self.last.end;
        }
        let last = std::mem::replace(&mut self.last, sample);

        // One repetition is work, as when an actor rebuilds its state. A second one must get further. If the
        // partition goes back from 5,000 to 0, then 1 is progress. If it goes back again at 20, it must
        // pass 20.
        let has_gone_back = sample.settled < last.settled;
        if has_gone_back && !self.is_repeating && !self.is_overdue(limit) {
            self.to_pass = sample.settled;
            self.is_repeating = true;
        }

        // a restart that chooses a later position of the repetition has handled nothing
        if sample.has_jumped && sample.settled <= self.furthest {
            self.to_pass = self.to_pass.max(sample.settled);
        }

        if self.is_passed_by(sample.settled) {
            let is_repeating = self.is_repeating && sample.settled <= self.furthest;
            let furthest = self.furthest.max(sample.settled);
            *self = Self { furthest, is_repeating, ..Self::new(sample) };
            return true;
        }

        // a rebalance does not end a window that the application keeps open
        if sample.has_restarted || (sample.has_returned && !last.is_deferring) {
            self.restarts += 1;
        }

        if sample.acked != last.acked || sample.acked >= sample.end {
            self.unhandled = Duration::ZERO;
        }

        // If the stream has not moved, its still time has grown by `elapsed`. Half of that allows for an
        // inexact timer.
        let has_stream_moved = sample.stream_still_for < last.stream_still_for.saturating_add(elapsed / 2);
        if has_stream_moved {
            self.excused = Duration::ZERO;
        } else if sample.stream_still_for >= limit {
            // no other partition has had a turn
            self.waited += std::mem::take(&mut self.excused);
        }

        self.count_wait(&sample, elapsed, turns);
        false
    }

    /// Counts the part of `elapsed` that is no intended wait.
    fn count_wait(&mut self, sample: &Sample, elapsed: Duration, turns: u32) {
        if sample.is_resting {
            return;
        }

        // neither fetches, deferrals nor other partitions excuse a wait for output, or one with many restarts
        if sample.is_writing || self.restarts >= MAX_RESTARTS {
            self.waited += elapsed;
            return;
        }

        if sample.is_fetching {
            return;
        }

        // With 10 partitions on the stream, a second counts as 100 ms, and the rest as the turns of the other
        // nine.
        let own_share = elapsed / turns;
        if !sample.is_deferring {
            self.waited += own_share;
            self.excused += elapsed - own_share;
        } else if sample.acked < sample.end {
            self.unhandled += own_share;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(45);

    fn at(settled: i64) -> Sample {
        Sample { settled, acked: settled, end: 10_000, ..Sample::default() }
    }

    /// The first of 1,000 seconds at which the partition is overdue, and whether it has stayed so.
    fn overdue(turns: u32, sample: impl Fn(i64) -> Sample) -> Option<(i64, bool)> {
        let (mut watch, mut found) = (Watch::new(sample(0)), None);
        for second in 1..1_000 {
            watch.note(sample(second), Duration::from_secs(1), turns, LIMIT);
            match (&mut found, watch.is_overdue(LIMIT)) {
                (None, true) => found = Some((second, true)),
                (Some((_, has_stayed)), false) => *has_stayed = false,
                _ => {}
            }
        }
        found
    }

    #[test]
    fn slow_progress_is_progress() {
        assert_eq!(overdue(1, |second| at(second / 40)), None);
        assert_eq!(overdue(1, |_| at(7)), Some((45, true)));
    }

    #[test]
    fn one_replay_is_progress_and_a_loop_of_replays_is_not() {
        assert_eq!(overdue(1, |second| at(if second == 0 { 5_000 } else { second })), None);
        assert_eq!(overdue(1, |second| at(second % 20)), Some((84, true)));
        let replays_when_overdue = |second| at(if second < 60 { 5_000 } else { second });
        assert_eq!(overdue(1, replays_when_overdue), Some((45, true)));
    }

    #[test]
    fn restarts_at_later_and_later_positions_of_a_replay_are_no_progress() {
        let restarting = |second| match second {
            0 => at(5_000),
            _ => Sample { has_jumped: second % 20 == 0, ..at(second / 20) },
        };
        assert_eq!(overdue(1, restarting), Some((45, true)));
    }

    #[test]
    fn a_deferral_is_intended_until_it_keeps_being_lost_or_handling_stops() {
        let deferring = |acked| Sample { acked, is_deferring: true, ..at(0) };
        assert_eq!(overdue(1, deferring), None);
        assert_eq!(overdue(1, |second| Sample { has_returned: second % 20 == 0, ..deferring(10_000) }), None);
        assert_eq!(
            overdue(1, |second| Sample { has_restarted: second % 20 == 0, ..deferring(second) }),
            Some((104, true))
        );
        assert_eq!(overdue(1, |_| deferring(5)), Some((45, true)));
    }

    #[test]
    fn a_pause_stops_the_clock_and_does_not_reset_it() {
        assert_eq!(overdue(1, |second| Sample { is_resting: second % 2 == 1, ..at(0) }), Some((90, true)));
    }

    #[test]
    fn a_partition_may_wait_for_the_turns_of_others_but_not_for_ever() {
        assert_eq!(overdue(10, |second| at(second / 400)), None);
        assert_eq!(overdue(10, |_| at(0)), Some((450, true)));
        let still = |second| Sample { stream_still_for: Duration::from_secs(second as u64), ..at(0) };
        assert_eq!(overdue(10, still), Some((46, true)));
        assert_eq!(overdue(10, |second| still(second % 40)), Some((450, true)));
        assert_eq!(overdue(10, |_| Sample { is_writing: true, ..at(0) }), Some((45, true)));
    }
}
