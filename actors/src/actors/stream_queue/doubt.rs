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
//! | An operator lifts the rule | No record is held until a success, or a pause in the failures. |
//!
//! For example, the database fails at offset 10, which is given up at 12:00:00. Offset 11 is given up from
//! 12:00:01, 12 from 12:00:03 and 13 from 12:00:07. An hour thus costs 12 records, whatever the backlog.
//!
//! A freed record gets its retries anew before it is given up, because its last attempt may have begun
//! during the outage.
//!
//! A success counts only if its call has begun after the failure. A slow call may have stored its row just
//! before an outage, and a stream can have hundreds of those.
//!
//! Good records can also overtake a bad one, and all be finished before its last retry. So a success that
//! finds no held record frees the oldest one that still has retries.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use tokio::time::Instant;

use crate::base::sync::lock;

/// How long nothing must succeed before the first held record is given up.
const FIRST_WAIT: Duration = Duration::from_secs(1);

/// A record that first fails this long after the last failure ends an operator's lift. It belongs to no run
/// that the operator has seen, and on a quiet topic it may be the first of an outage.
const LIFT_LAPSES_AFTER: Duration = Duration::from_secs(30);

/// How many of the records that were given up are remembered. No outage costs that many.
const REMEMBERED_RECORDS: usize = 64;

/// The doubt of one member's subscription. All its streams share it, also those of its retry topics.
#[derive(Debug, Default)]
pub(crate) struct Doubt {
    /// Whether `state` has a pace or a failing record. It spares successful calls the lock.
    awaits_success: AtomicBool,
    /// Tickets ascend with time. This changes only under the lock of `state`.
    last_ticket: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// `None` unless the subscription is in doubt.
    pace: Option<Pace>,
    /// The ticket that was taken when the doubt began.
    opening_ticket: u64,
    /// The tickets that the held records took at their first failures. That of a record which has left, as by
    /// a revocation, stays until a success frees it.
    held: BTreeSet<u64>,
    /// Likewise, the tickets of the records that have failed and still have retries.
    failing: BTreeSet<u64>,
    /// The latest records that were given up since the doubt began.
    given_up: VecDeque<Place>,
}

/// When a call has begun, in the order of its subscription's failures.
#[derive(Clone, Copy, Default)]
pub(crate) struct CallStart {
    last_ticket: u64,
}

impl CallStart {
    fn follows(self, ticket: u64) -> bool {
        ticket <= self.last_ticket
    }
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
    AtOnce { last_failure: Instant },
}

/// One record's part in the doubt.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Standing {
    #[default]
    Unknown,
    Failing {
        ticket: u64,
    },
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
    pub(crate) fn is_open(&self) -> bool {
        lock(&self.state).pace.is_some()
    }

    /// Whether a successful call must be reported.
    #[inline(always)]
    pub(crate) fn awaits_success(&self) -> bool {
        self.awaits_success.load(Relaxed)
    }

    /// The start of a call that begins now.
    #[inline(always)]
    pub(crate) fn call_start(&self) -> CallStart {
        CallStart { last_ticket: self.last_ticket.load(Relaxed) }
    }

    /// Notes that a call of the handler has succeeded.
    #[inline(always)]
    pub(crate) fn call_succeeded(&self, start: CallStart) {
        if self.awaits_success() {
            self.free_oldest(start);
        }
    }

    #[cold]
    fn free_oldest(&self, start: CallStart) {
        let mut state = lock(&self.state);

        if let Some(oldest) = state.held.first() {
            if start.follows(*oldest) {
                state.held.pop_first();
                state.pace = Some(Pace::from_now(FIRST_WAIT));
            }
            return;
        }

        if start.follows(state.opening_ticket) {
            state.pace = None;
            state.given_up.clear();
        }
        if state.failing.first().is_some_and(|oldest| start.follows(*oldest)) {
            state.failing.pop_first();
        }
        self.awaits_success.store(state.pace.is_some() || !state.failing.is_empty(), Relaxed);
    }

    /// Notes the failure of a record that has a retry left, and updates its `standing`.
    pub(super) fn call_failed(&self, standing: &mut Standing) {
        let mut state = lock(&self.state);
        state.renew_or_end_lift(*standing);

        match *standing {
            Standing::Unknown => {
                let ticket = self.new_ticket();
                state.failing.insert(ticket);
                *standing = Standing::Failing { ticket };
                self.awaits_success.store(true, Relaxed);
            }
            Standing::Failing { ticket } if !state.failing.contains(&ticket) => *standing = Standing::Freed,
            Standing::Failing { .. } | Standing::Held { .. } | Standing::Freed => {}
        }
    }

    fn new_ticket(&self) -> u64 {
        self.last_ticket.fetch_add(1, Relaxed) + 1
    }

    /// Lets the policy give up records without a wait, until a call succeeds or the failures pause.
    pub(crate) fn lift(&self) {
        if let Some(pace) = &mut lock(&self.state).pace {
            *pace = Pace::AtOnce { last_failure: Instant::now() };
        }
    }

    /// Rules on a record that the policy would give up now, and updates its `standing`.
    pub(super) fn rule(&self, partition: &TopicPartition, offset: i64, standing: &mut Standing) -> Ruling {
        let place = Place { partition: partition.clone(), offset };
        let mut state = lock(&self.state);
        state.renew_or_end_lift(*standing);

        let unfreed_ticket = match *standing {
            Standing::Unknown => Some(self.new_ticket()),
            Standing::Failing { ticket } => state.failing.take(&ticket),
            Standing::Held { ticket } => state.held.take(&ticket),
            Standing::Freed => None,
        };

        // Each abort of the transaction that has the letter of offset 11 delivers that record again. Giving
        // it up once more costs nothing, so it must not double the wait each time.
        if state.given_up.contains(&place) {
            return Ruling::GiveUp;
        }

        let is_just_freed = unfreed_ticket.is_none() && *standing != Standing::Freed;
        let is_spared_the_doubt = state.pace.is_none() && matches!(standing, Standing::Failing { .. });
        if is_just_freed && !is_spared_the_doubt {
            *standing = Standing::Freed;
            return Ruling::RetryAnew;
        }

        let next_pace = match (state.pace, unfreed_ticket) {
            (None, _) => {
                state.opening_ticket = self.new_ticket();
                Pace::from_now(FIRST_WAIT)
            }
            (Some(lifted @ Pace::AtOnce { .. }), _) => lifted,
            (Some(Pace::Slow { wait, .. }), None) => Pace::from_now(wait),
            (Some(Pace::Slow { since, wait }), Some(_)) if since.elapsed() >= wait => {
                Pace::from_now(wait * 2)
            }
            (Some(Pace::Slow { .. }), Some(ticket)) => {
                state.held.insert(ticket);
                *standing = Standing::Held { ticket };
                return Ruling::Hold;
            }
        };

        state.remember(place);
        state.pace = Some(next_pace);
        self.awaits_success.store(true, Relaxed);
        Ruling::GiveUp
    }
}

impl State {
    /// Notes the failure of a record with this `standing`.
    fn renew_or_end_lift(&mut self, standing: Standing) {
        let Some(Pace::AtOnce { last_failure }) = &mut self.pace else { return };

        if standing == Standing::Unknown && last_failure.elapsed() >= LIFT_LAPSES_AFTER {
            self.pace = None;
        } else {
            *last_failure = Instant::now();
        }
    }

    fn remember(&mut self, place: Place) {
        if self.given_up.len() == REMEMBERED_RECORDS {
            self.given_up.pop_front();
        }
        self.given_up.push_back(place);
    }
}

impl Pace {
    fn from_now(wait: Duration) -> Self {
        Self::Slow { since: Instant::now(), wait }
    }
}
