//! Slows down giving up while no call of a subscription succeeds.
//!
//! An outage and a run of bad records look the same, unless the handler marks its errors. So a subscription
//! is *in doubt* once its policy has given up a record for an unmarked error, a timeout or a panic. The next
//! record that runs out of retries is *held*: it is retried further, until one of these happens:
//!
//! | Event | Effect |
//! |---|---|
//! | A call succeeds | The oldest held record is *freed*. If none is held, the doubt ends. |
//! | 1 s passes without a success, then 2 s more, then 4 s, and so on | One held record is given up. |
//! | An operator lifts the rule | No record is held until the next success. |
//!
//! For example, the database fails at offset 10, which is given up at 12:00:00. Offset 11 is given up from
//! 12:00:01, 12 from 12:00:03 and 13 from 12:00:07. An hour thus costs 12 records, whatever the backlog.
//!
//! A freed record gets its retries anew before it is given up, because its last attempt may have begun
//! during the outage.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use tokio::time::Instant;

use crate::base::sync::lock;

/// How long nothing must succeed before the first held record is given up.
const FIRST_WAIT: Duration = Duration::from_secs(1);

/// How many of the records that were given up are remembered. No outage costs that many.
const REMEMBERED_RECORDS: usize = 64;

/// The doubt of one member's subscription. All its streams share it, also those of its retry topics.
#[derive(Debug, Default)]
pub(crate) struct Doubt {
    /// Whether `state.pace` is set. It spares successful calls the lock.
    is_open: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// `None` unless the subscription is in doubt.
    pace: Option<Pace>,
    /// The tickets of the held records, which ascend with time. That of a record which has left, as by a
    /// revocation, stays until a success frees it.
    held: BTreeSet<u64>,
    last_ticket: u64,
    /// The latest records that were given up since the doubt began.
    given_up: VecDeque<Place>,
}

/// Where a record was read.
#[derive(Debug, PartialEq, Eq)]
struct Place {
    partition: TopicPartition,
    offset: i64,
}

/// When the next held record is given up.
#[derive(Clone, Copy, Debug)]
enum Pace {
    /// After `wait` has passed `since` the last success, or the last record that was given up.
    Slow { since: Instant, wait: Duration },
    /// An operator has lifted the rule.
    AtOnce,
}

/// One record's part in the doubt.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Standing {
    #[default]
    NeverHeld,
    Held {
        ticket: u64,
    },
    Freed,
}

/// What becomes of a record that has no retry left.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ruling {
    GiveUp,
    Hold,
    /// The record has been freed.
    RetryAnew,
}

impl Doubt {
    #[inline(always)]
    pub(crate) fn is_open(&self) -> bool {
        self.is_open.load(Relaxed)
    }

    /// Notes that a call of the handler has succeeded.
    #[inline(always)]
    pub(crate) fn call_succeeded(&self) {
        if self.is_open() {
            self.free_oldest();
        }
    }

    #[cold]
    fn free_oldest(&self) {
        let mut state = lock(&self.state);

        let has_freed = state.held.pop_first().is_some();
        if has_freed {
            state.pace = Some(Pace::from_now(FIRST_WAIT));
        } else {
            state.pace = None;
            state.given_up.clear();
        }
        self.is_open.store(has_freed, Relaxed);
    }

    /// Lets the policy give up records without a wait, until a call succeeds.
    pub(crate) fn lift(&self) {
        if let Some(pace) = &mut lock(&self.state).pace {
            *pace = Pace::AtOnce;
        }
    }

    /// Rules on a record that the policy would give up now, and updates its `standing`.
    pub(super) fn rule(&self, partition: &TopicPartition, offset: i64, standing: &mut Standing) -> Ruling {
        let place = Place { partition: partition.clone(), offset };
        let mut state = lock(&self.state);

        // Each abort of the transaction that has the letter of offset 11 delivers that record again. Giving
        // it up once more costs nothing, so it must not double the wait each time.
        if state.given_up.contains(&place) {
            return Ruling::GiveUp;
        }

        if let Standing::Held { ticket } = *standing
            && !state.held.contains(&ticket)
        {
            *standing = Standing::Freed;
            return Ruling::RetryAnew;
        }

        let next_pace = match state.pace {
            None => Pace::from_now(FIRST_WAIT),
            Some(Pace::AtOnce) => Pace::AtOnce,
            Some(Pace::Slow { wait, .. }) if *standing == Standing::Freed => Pace::from_now(wait),
            Some(Pace::Slow { since, wait }) if since.elapsed() >= wait => Pace::from_now(wait * 2),
            Some(Pace::Slow { .. }) => {
                state.hold(standing);
                return Ruling::Hold;
            }
        };

        state.give_up(place, *standing);
        state.pace = Some(next_pace);
        self.is_open.store(true, Relaxed);
        Ruling::GiveUp
    }
}

impl State {
    fn give_up(&mut self, place: Place, standing: Standing) {
        if let Standing::Held { ticket } = standing {
            self.held.remove(&ticket);
        }

        if self.given_up.len() == REMEMBERED_RECORDS {
            self.given_up.pop_front();
        }
        self.given_up.push_back(place);
    }

    fn hold(&mut self, standing: &mut Standing) {
        if *standing == Standing::NeverHeld {
            self.last_ticket += 1;
            self.held.insert(self.last_ticket);
            *standing = Standing::Held { ticket: self.last_ticket };
        }
    }
}

impl Pace {
    fn from_now(wait: Duration) -> Self {
        Self::Slow { since: Instant::now(), wait }
    }
}
