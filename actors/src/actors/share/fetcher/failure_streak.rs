//! The backoff of a connection or a partition that keeps failing.

use std::time::Duration;

use crate::actors::share::member::Subject;
use crate::actors::share::{Member, now};
use crate::base::retry::backoff;

const LONGEST_BACKOFF: Duration = Duration::from_secs(2);

/// The failures in a row of one connection or one partition.
#[derive(Default)]
pub(super) struct FailureStreak {
    count: u32,
    /// The end of the backoff.
    retry_at: Duration,
}

impl FailureStreak {
    /// Counts a failure, begins its backoff, and asks the session to look up the leaders.
    pub(super) fn add(&mut self, member: &Member, subject: Subject, why: String) {
        let first_backoff = member.parts.config.refresh_leader_backoff;
        self.count = self.count.saturating_add(1);
        self.retry_at = now() + backoff(first_backoff, self.count, LONGEST_BACKOFF);

        // A single failure is not reported. If the handlers have no room, no request would end the problem
        // for a long time.
        if self.count > 1 {
            member.set_problem(subject, Some(why));
        }
        member.placement_due.notify_one();
    }

    /// Whether the backoff of the latest failure is still running.
    pub(super) fn is_backing_off(&self, now: Duration) -> bool {
        now < self.retry_at
    }
}
