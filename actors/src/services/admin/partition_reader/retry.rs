//! When a failing partition is retried, and when its failure is reported.

use std::time::Duration;

use tokio::time::Instant;

use super::PartitionReadOptions;
use crate::base::retry::backoff;

/// The backoff doubles up to this limit.
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// The failures of one partition since its leader last answered.
#[derive(Default)]
pub(super) struct Retry {
    failures: u32,
    /// The time of the last failure, and the backoff after it.
    backoff: Option<(Instant, Duration)>,
    /// When the current period of patience began.
    since: Option<Instant>,
    /// Why the partition cannot be read. A single failure does not set it: every leader change causes one.
    pub(super) cause: Option<String>,
    /// Outlives a recovery, so that a slow broker is not reported at every fetch.
    reported: Option<Instant>,
}

impl Retry {
    pub(super) fn reset(&mut self) {
        *self = Self { reported: self.reported, ..Self::default() };
    }

    pub(super) fn is_due(&self) -> bool {
        self.backoff.is_none_or(|(failed, backoff)| failed.elapsed() >= backoff)
    }

    pub(super) fn delay(&mut self, backoff: Duration) {
        self.backoff = Some((Instant::now(), backoff));
    }

    /// Counts a failure. Returns whether the patience has run out, in which case it starts again.
    pub(super) fn fail(&mut self, why: &str, options: &PartitionReadOptions) -> bool {
        let left = options.patience.saturating_sub(self.since.get_or_insert_with(Instant::now).elapsed());
        self.failures = self.failures.saturating_add(1);
        self.delay(backoff(options.backoff, self.failures, MAX_BACKOFF.min(left)).max(options.backoff));
        if self.failures > 1 || left.is_zero() {
            self.cause = Some(why.to_owned());
        }
        if left.is_zero() {
            self.since = Some(Instant::now());
            self.reported = self.since;
        }
        left.is_zero()
    }

    /// The cause, unless a failure was reported within the last `period`.
    pub(super) fn report(&mut self, period: Duration) -> Option<String> {
        let cause = self.cause.as_ref().filter(|_| self.reported.is_none_or(|at| at.elapsed() > period))?;
        self.reported = Some(Instant::now());
        Some(cause.clone())
    }
}
