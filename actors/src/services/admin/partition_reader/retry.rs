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
    /// The pause after the last failure.
    pause: Option<Pause>,
    /// When the current period of patience began.
    patience_began: Option<Instant>,
    /// Why the partition cannot be read. The first failure does not set it while patience remains, because
    /// every leader change causes one failure.
    pub(super) cause: Option<String>,
    /// When a failure was last reported. It outlives a recovery, so that a slow broker is not reported at
    /// every fetch.
    reported: Option<Instant>,
}

#[derive(Clone, Copy)]
struct Pause {
    began: Instant,
    length: Duration,
}

/// Whether a partition has been failing for as long as [`PartitionReadOptions::patience`].
pub(super) enum Patience {
    Remains,
    /// The failure must be reported. A new period of patience has begun.
    Exhausted,
}

impl Retry {
    pub(super) fn reset(&mut self) {
        *self = Self { reported: self.reported, ..Self::default() };
    }

    pub(super) fn is_due(&self) -> bool {
        self.pause.is_none_or(|pause| pause.began.elapsed() >= pause.length)
    }

    /// Postpones the next attempt, without counting a failure.
    pub(super) fn delay(&mut self, length: Duration) {
        self.pause = Some(Pause { began: Instant::now(), length });
    }

    /// Counts a failure, and postpones the next attempt.
    pub(super) fn fail(&mut self, why: &str, options: &PartitionReadOptions) -> Patience {
        let patience_began = *self.patience_began.get_or_insert_with(Instant::now);
        let patience_left = options.patience.saturating_sub(patience_began.elapsed());

        self.failures = self.failures.saturating_add(1);
        let doubled = backoff(options.backoff, self.failures, MAX_BACKOFF.min(patience_left));
        self.delay(doubled.max(options.backoff));

        if self.failures > 1 || patience_left.is_zero() {
            self.cause = Some(why.to_owned());
        }
        if !patience_left.is_zero() {
            return Patience::Remains;
        }

        let now = Instant::now();
        self.patience_began = Some(now);
        self.reported = Some(now);
        Patience::Exhausted
    }

    /// The cause, unless a failure was reported within the last `period`.
    pub(super) fn report(&mut self, period: Duration) -> Option<String> {
        let cause = self.cause.as_ref()?;
        if self.reported.is_some_and(|reported| reported.elapsed() <= period) {
            return None;
        }

        self.reported = Some(Instant::now());
        Some(cause.clone())
    }
}
