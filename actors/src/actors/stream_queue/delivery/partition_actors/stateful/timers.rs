//! Decides when the timers of a partition may fire.
//!
//! A due timer first waits for the input that existed at its time. Suppose that an order times out at 12:00,
//! and its payment of 11:59 is still in the backlog at 12:05. Without that wait, the payment would lose
//! against the timeout.
//!
//! With record time and a grace of 5 s, that timer fires before the first record of 12:00:05 or later. If
//! none comes, it waits for the input that existed at 12:00:10, which includes every record that is dated
//! before 12:00:05.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::time::{Instant, Sleep, sleep};

use super::troubles::Troubles;
use crate::base::clock;
use crate::data::registry::OwnedPartition;
use crate::services::state::{Session, Timer};

/// The least time between two waits for the end of the input. It limits the requests, and the timers'
/// precision.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(500);
/// How soon a closed gate, a full outbox or an offset reset is checked again.
const GATE_RETRY: Duration = Duration::from_millis(100);
/// The longest sleep, after which the wall clock is read again, because it can jump.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);

/// The schedule of one actor's timers. Its times are Unix milliseconds.
pub(super) struct Timers {
    claim: Arc<OwnedPartition>,
    session: Session,
    /// The timers up to this time need no further input.
    caught_up_until: i64,
    /// The next record is held back for the timers up to this time.
    before_record: Option<i64>,
    catching_up: Option<CatchingUp>,
    next_catch_up: Instant,
    pub(super) troubles: Troubles,
    alarm: Pin<Box<Sleep>>,
}

/// A wait for the input that exists at its beginning.
struct CatchingUp {
    /// The timers up to this time may fire afterwards.
    until: i64,
    /// Yields `false` if the partition is stopped or revoked.
    is_reached: LocalBoxFuture<'static, bool>,
}

impl Timers {
    pub(super) fn new(claim: &Arc<OwnedPartition>, session: &Session) -> Self {
        claim.state_report().end_wait_for_input();

        Self {
            claim: Arc::clone(claim),
            session: session.clone(),
            caught_up_until: i64::MIN,
            before_record: None,
            catching_up: None,
            next_catch_up: Instant::now(),
            troubles: Troubles::new(claim, session.changelog().grace().is_some()),
            alarm: Box::pin(sleep(Duration::ZERO)),
        }
    }

    /// The timers up to this time may fire.
    fn horizon(&self) -> i64 {
        self.caught_up_until.max(self.before_record.unwrap_or(i64::MIN))
    }

    /// Lets the timers up to `time` fire, because the next record is held back for them. `None` ends that.
    pub(super) fn fire_before_record(&mut self, time: Option<i64>) {
        self.before_record = time;
    }

    /// Whether a record is held back, and one of its timers has yet to fire.
    pub(super) fn hold_up_record(&self) -> bool {
        self.before_record.is_some_and(|time| self.session.first_due().is_some_and(|due| due <= time))
    }

    /// Whether a timer may fire now. Otherwise this makes `task` wake when that may have changed.
    pub(super) fn poll_due(&mut self, task: &mut Task<'_>) -> bool {
        self.troubles.forget_ended(&self.session, self.horizon());
        self.poll_catching_up(task);
        let Some(due) = self.session.first_due() else { return false };

        if due <= self.horizon() {
            let Some(retry_at) = self.troubles.retry_time() else { return true };
            // An operator's skip ends the backoff.
            self.wake_at(retry_at.min(Instant::now() + LONGEST_SLEEP), task);
            return false;
        }
        if self.catching_up.is_some() {
            return false;
        }

        let until = clock::millis(clock::now()).saturating_sub(self.session.changelog().timer_delay());
        let until_due = Duration::from_millis(due.saturating_sub(until).max(0).unsigned_abs());
        let may_ask_at = self.next_catch_up.max(Instant::now() + until_due.min(LONGEST_SLEEP));
        if may_ask_at > Instant::now() {
            self.wake_at(may_ask_at, task);
            return false;
        }

        self.next_catch_up = Instant::now() + CATCH_UP_INTERVAL;
        self.catching_up = Some(CatchingUp { until, is_reached: self.session.catch_up() });
        self.claim.state_report().is_awaiting_input = true;
        task.waker().wake_by_ref();
        false
    }

    fn poll_catching_up(&mut self, task: &mut Task<'_>) {
        let Some(catching_up) = &mut self.catching_up else { return };
        let Poll::Ready(is_reached) = catching_up.is_reached.as_mut().poll(task) else { return };

        if is_reached {
            self.caught_up_until = self.caught_up_until.max(catching_up.until);
        }
        self.catching_up = None;
        self.claim.state_report().end_wait_for_input();
    }

    /// The first timer or expiry, if it may fire now.
    pub(super) fn next(&self) -> Option<Timer> {
        if self.troubles.retry_time().is_some() {
            return None;
        }
        self.session.first_timer().filter(|timer| timer.due_millis() <= self.horizon())
    }

    pub(super) fn succeeded(&mut self, timer: &Timer) {
        let follower =
            self.session.take_follower().filter(|follower| follower.due_millis() <= self.horizon());
        self.troubles.succeeded(timer, follower);
    }

    /// Makes `task` wake soon, because timers are due but must not fire now.
    pub(super) fn wait_for_gate(&mut self, task: &mut Task<'_>) {
        self.wake_at(Instant::now() + GATE_RETRY, task);
    }

    fn wake_at(&mut self, time: Instant, task: &mut Task<'_>) {
        // A busy driver asks at each poll, and moving the alarm takes a lock of the runtime.
        if self.alarm.deadline() <= Instant::now() || time < self.alarm.deadline() {
            self.alarm.as_mut().reset(time);
        }

        if self.alarm.as_mut().poll(task).is_ready() {
            task.waker().wake_by_ref();
        }
    }
}
