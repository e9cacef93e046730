//! Decides when a supervised actor is started again, and when health reports it. Reads no clock.
//!
//! An end is *early* if the instance has not reached its [`End::good_life`]. After any other end, the next
//! start follows at once. Early ends in a row are a *streak*, which any progress breaks.
//!
//! | The early end | The next start | Health fails |
//! |---|---|---|
//! | The factory has failed, or the instance has received nothing | After a backoff | At once |
//! | In a message or a record | At once, and beyond [`FREE_ENDS`] after [`FIRST_DELAY`] | After [`GRACE`] |
//! | Outside any call | After [`FIRST_DELAY`] | After [`GRACE`] |
//!
//! The last two rows have no growing backoff, because one client's requests may be their cause, and would
//! keep all others waiting for seconds.

use std::time::Duration;

use kafka_troupe_proto::health::{FaultKind, GRACE, times};
use tokio::time::Instant;

use crate::base::retry::backoff;

const FIRST_DELAY: Duration = Duration::from_millis(100);
const LONGEST_DELAY: Duration = Duration::from_secs(5);
/// How many ends in calls a streak may have without a delay. An actor that sends itself a fatal message from
/// `started` would otherwise keep a core busy.
const FREE_ENDS: u32 = 100;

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

impl End {
    /// For how long an instance must have run, so that such an end is not early.
    fn good_life(self) -> Duration {
        match self {
            Self::AtStart => LONGEST_DELAY,
            Self::InCall => FIRST_DELAY,
            Self::OutsideCalls => Duration::from_secs(1),
        }
    }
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

struct Streak {
    first: Instant,
    count: u32,
}

struct LastEnd {
    end: End,
    at: Instant,
    why: String,
}

/// The starts and ends of one actor's instances.
pub(super) struct Restarts {
    stage: Stage,
    streak: Option<Streak>,
    last: Option<LastEnd>,
}

impl Restarts {
    pub(super) fn new() -> Self {
        Self { stage: Stage::BackingOff, streak: None, last: None }
    }

    pub(super) fn note_factory_call(&mut self, now: Instant) {
        self.stage = Stage::Creating(now);
    }

    pub(super) fn note_start(&mut self, now: Instant) {
        self.stage = Stage::Running(now);
    }

    pub(super) fn has_instance(&self) -> bool {
        matches!(self.stage, Stage::Running(_))
    }

    fn has_lived_for(&self, life: Duration, now: Instant) -> bool {
        matches!(self.stage, Stage::Running(started) if now - started >= life)
    }

    /// Notes that the instances get work done, although they end.
    pub(super) fn note_progress(&mut self) {
        if self.last.as_ref().is_some_and(|last| last.end != End::AtStart) {
            self.streak = None;
        }
    }

    /// Notes the end of an instance or the failure of the factory. Returns the delay of the next start.
    pub(super) fn note_end(&mut self, end: End, why: String, now: Instant) -> Duration {
        let is_early = !self.has_lived_for(end.good_life(), now);
        self.stage = Stage::BackingOff;

        // The backoff of failed starts must begin short, whatever has preceded them.
        let before = self.last.replace(LastEnd { end, at: now, why });
        let begins_to_fail = end == End::AtStart && before.is_some_and(|before| before.end == End::InCall);
        if !is_early || begins_to_fail {
            self.streak = None;
        }
        if !is_early {
            return Duration::ZERO;
        }

        let streak = self.streak.get_or_insert(Streak { first: now, count: 0 });
        streak.count = streak.count.saturating_add(1);

        match end {
            End::AtStart => backoff(FIRST_DELAY, streak.count, LONGEST_DELAY),
            End::InCall if streak.count <= FREE_ENDS => Duration::ZERO,
            End::InCall | End::OutsideCalls => FIRST_DELAY,
        }
    }

    /// Why the last instance has ended, if that was within [`LONGEST_DELAY`].
    pub(super) fn recent_end(&self, now: Instant) -> Option<&str> {
        self.last.as_ref().filter(|last| now - last.at < LONGEST_DELAY).map(|last| last.why.as_str())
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

        let Streak { first, count } = self.streak.as_ref()?;
        let LastEnd { end, at, why } = self.last.as_ref()?;
        let keeps_ending = *at - *first >= GRACE && !self.has_lived_for(end.good_life(), now);

        let what = match end {
            End::AtStart if !matches!(self.stage, Stage::Running(_)) => "failed to start",
            End::InCall | End::OutsideCalls if keeps_ending => "ended soon after its start",
            _ => return None,
        };

        let lasted = now - *first;
        let predicate = format!("has {what} {} in {} s: {why}", times(*count), lasted.as_secs());
        Some(Outage { kind: FaultKind::HandlerNotStarted, lasted, predicate })
    }
}
