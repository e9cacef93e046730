//! Decides when a supervised actor is started again, and when health reports it. Reads no clock.
//!
//! | What has happened | The next start | Health fails |
//! |---|---|---|
//! | The instance has ended in a message or a record, or after [`STABLE`] | At once | No |
//! | The factory has failed, or the instance has ended before it received anything | After a backoff | At once |
//! | Any other end | After [`FIRST_DELAY`] | If that goes on for [`GRACE`] |
//!
//! The last row has no growing backoff, because its cause may be a call that Troupe cannot see into. A
//! request that panics in its `ResponseActFuture` would otherwise keep all others waiting for seconds.

use std::time::Duration;

use kafka_troupe_proto::health::{FaultKind, GRACE, times};
use tokio::time::Instant;

use crate::base::retry::backoff;

const FIRST_DELAY: Duration = Duration::from_millis(100);
const LONGEST_DELAY: Duration = Duration::from_secs(5);
/// An instance that has run for this long has started well.
const STABLE: Duration = Duration::from_secs(5);

/// Where an instance has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum End {
    /// It has taken no message, and has no call of a record. A failed factory counts as such an end.
    #[default]
    AtStart,
    /// In one of the application's messages, or in a record.
    InCall,
    OutsideCalls,
}

/// Why an actor does not serve its messages and records.
pub(crate) struct Outage {
    pub(crate) kind: FaultKind,
    pub(crate) lasted: Duration,
    /// Completes a sentence that begins with the actor's name.
    pub(crate) predicate: String,
}

enum Stage {
    /// The factory has run since then.
    Creating(Instant),
    /// An instance has run since then.
    Running(Instant),
    BackingOff,
}

/// Ends in a row, each soon after its start.
struct Streak {
    first: Instant,
    last: Instant,
    count: u32,
    last_end: End,
    why: String,
}

/// The starts and ends of one actor's instances.
pub(super) struct Restarts {
    stage: Stage,
    streak: Option<Streak>,
}

impl Restarts {
    pub(super) fn new() -> Self {
        Self { stage: Stage::BackingOff, streak: None }
    }

    pub(super) fn note_factory_call(&mut self, now: Instant) {
        self.stage = Stage::Creating(now);
    }

    pub(super) fn note_start(&mut self, now: Instant) {
        self.stage = Stage::Running(now);
    }

    #[cfg(feature = "share")]
    pub(super) fn has_instance(&self) -> bool {
        matches!(self.stage, Stage::Running(_))
    }

    fn is_stable(&self, now: Instant) -> bool {
        matches!(self.stage, Stage::Running(started) if now - started >= STABLE)
    }

    /// Notes the end of an instance or the failure of the factory. Returns the delay of the next start.
    pub(super) fn note_end(&mut self, end: End, why: String, now: Instant) -> Duration {
        let has_started_well = end == End::InCall || self.is_stable(now);
        self.stage = Stage::BackingOff;

        let earlier = self.streak.take();
        if has_started_well {
            return Duration::ZERO;
        }

        let (first, count) =
            earlier.map_or((now, 1), |streak| (streak.first, streak.count.saturating_add(1)));
        self.streak = Some(Streak { first, last: now, count, last_end: end, why });

        if end == End::AtStart { backoff(FIRST_DELAY, count, LONGEST_DELAY) } else { FIRST_DELAY }
    }

    /// What health must report. A factory may run for `stuck_after`, or for any time if that is zero.
    pub(super) fn outage(&self, stuck_after: Duration, now: Instant) -> Option<Outage> {
        if let Stage::Creating(called) = self.stage
            && !stuck_after.is_zero()
            && now - called >= stuck_after
        {
            let lasted = now - called;
            let predicate = format!("has waited for its factory for {} s", lasted.as_secs());
            return Some(Outage { kind: FaultKind::FactoryStuck, lasted, predicate });
        }

        let Streak { first, last, count, last_end, why } = self.streak.as_ref()?;
        let what = match last_end {
            End::AtStart if !matches!(self.stage, Stage::Running(_)) => "failed to start",
            End::OutsideCalls if *last - *first >= GRACE && !self.is_stable(now) => "ended outside its calls",
            _ => return None,
        };

        let lasted = now - *first;
        let predicate = format!("has {what} {} in {} s: {why}", times(*count), lasted.as_secs());
        Some(Outage { kind: FaultKind::HandlerNotStarted, lasted, predicate })
    }
}
