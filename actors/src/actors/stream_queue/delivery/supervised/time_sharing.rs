//! Divides the time of a busy actor equally between its records and the application's messages. Reads no
//! clock.
//!
//! A *step* is one poll of a driver, or some messages in a row. It lasts until the actor is free again, and
//! so includes a `ctx.wait` and the futures that the step has started. After a query of 150 ms, the records
//! are *owed* 150 ms, and have the next steps until they have used that up. A side without work loses what it
//! is owed.

use std::time::Duration;

use crate::base::clock::Tick;

/// The most that a side can be owed. After a call of a minute, its side would otherwise wait for a minute.
const MOST_OWED: Duration = Duration::from_secs(1);
/// What a step counts if the coarse clock has not moved, so that quick steps alternate.
const SHORTEST_STEP: Duration = Duration::from_micros(1);
/// Records lose little by giving way to shorter messages.
const SLOW_MESSAGES: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Side {
    #[default]
    Messages,
    Records,
}

impl Side {
    pub(super) fn other(self) -> Self {
        match self {
            Self::Messages => Self::Records,
            Self::Records => Self::Messages,
        }
    }
}

/// What the actor does between two decisions.
#[derive(Clone, Copy)]
pub(super) enum Activity {
    Step(Side),
    /// It stays idle for the sake of the records; see [`TimeSharing::patience`].
    AwaitingRecords,
}

#[derive(Default)]
pub(super) struct TimeSharing {
    /// The side whose step comes next.
    creditor: Side,
    owed: Duration,
    /// The current activity, and when it began.
    current: Option<(Activity, Tick)>,
    last_messages_took: Duration,
    last_records_ended: Tick,
}

impl TimeSharing {
    pub(super) fn next_side(&self) -> Side {
        self.creditor
    }

    /// Notes that the next side has no work.
    pub(super) fn forfeit(&mut self) {
        self.owed = Duration::ZERO;
    }

    pub(super) fn begin(&mut self, activity: Activity, now: Tick) {
        self.current = Some((activity, now));
    }

    /// Charges the current activity to its side.
    pub(super) fn end_activity(&mut self, now: Tick) {
        let Some((activity, began)) = self.current.take() else { return };
        let took = now.since(began).max(SHORTEST_STEP);

        match activity {
            Activity::Step(Side::Messages) => {
                self.last_messages_took = took;
                self.charge(Side::Messages, took);
            }
            Activity::Step(Side::Records) => {
                self.last_records_ended = now;
                self.charge(Side::Records, took);
            }
            Activity::AwaitingRecords => self.charge(Side::Records, took),
        }
    }

    fn charge(&mut self, side: Side, took: Duration) {
        let owed = if side == self.creditor {
            if took > self.owed {
                self.creditor = side.other();
            }
            self.owed.abs_diff(took)
        } else {
            self.owed + took
        };

        self.owed = owed.min(MOST_OWED);
    }

    /// For how much longer the records keep their turn while they await something.
    ///
    /// Suppose that each record awaits its database for 5 ms, and that queries of 150 ms are always waiting.
    /// If a query began at each such `await`, a stream would handle only seven records a second. So the actor
    /// waits for up to a quarter of a query's time. A call that hangs costs that once.
    pub(super) fn patience(&self, now: Tick) -> Duration {
        if self.last_messages_took < SLOW_MESSAGES {
            return Duration::ZERO;
        }

        let waited = now.since(self.last_records_ended);
        (self.last_messages_took / 4).saturating_sub(waited).min(self.owed)
    }
}
