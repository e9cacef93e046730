//! Decides when the timers of a partition may fire.
//!
//! A due timer first waits for the input that existed at its time. Suppose that an order times out at 12:00, and its payment
//! of 11:59 is still in the backlog at 12:05. Without that wait, the payment would lose against the timeout.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::time::{Instant, Sleep, sleep};

use crate::base::clock;
use crate::base::log_target;
use crate::base::retry::backoff;
use crate::data::registry::{FailingTimer, OwnedPartition};
use crate::services::state::{Session, Timer};

/// The least time between two requests for the end of the input. It limits the requests, and the timers' precision.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(500);
/// How soon a closed gate, a full outbox or an offset reset is checked again.
const GATE_RETRY: Duration = Duration::from_millis(100);
/// The longest sleep, after which the wall clock is read again, because it can jump.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const LONGEST_BACKOFF: Duration = Duration::from_secs(10);

/// The schedule of one actor's timers.
pub(super) struct Timers {
    claim: Arc<OwnedPartition>,
    /// All input that existed at this time is handled, in Unix milliseconds.
    horizon: i64,
    catching_up: Option<CatchingUp>,
    next_catch_up: Instant,
    /// The claim's report may name a failing timer.
    has_failure: bool,
    alarm: Pin<Box<Sleep>>,
}

/// A wait for the input that existed at some time.
struct CatchingUp {
    since: i64,
    /// Yields `false` if the partition is stopped or revoked.
    is_reached: LocalBoxFuture<'static, bool>,
}

impl Timers {
    pub(super) fn new(claim: &Arc<OwnedPartition>) -> Self {
        Self {
            claim: Arc::clone(claim),
            horizon: i64::MIN,
            catching_up: None,
            next_catch_up: Instant::now(),
            has_failure: claim.state_report().failing_timer.is_some(),
            alarm: Box::pin(sleep(Duration::ZERO)),
        }
    }

    /// Whether a timer may fire now. Otherwise this makes `task` wake when that may have changed.
    pub(super) fn poll_due(&mut self, session: &Session, task: &mut Task<'_>) -> bool {
        self.forget_cancelled_failure(session);
        self.poll_catching_up(task);
        let Some(due) = session.first_due() else { return false };

        if due <= self.horizon {
            let Some(retry_at) = self.retry_time() else { return true };
            // An operator's skip ends the backoff.
            self.wake_at(retry_at.min(Instant::now() + LONGEST_SLEEP), task);
            return false;
        }
        if self.catching_up.is_some() {
            return false;
        }

        let now = clock::millis(clock::now());
        let until_due = Duration::from_millis(due.saturating_sub(now).max(0).unsigned_abs());
        let may_ask_at = self.next_catch_up.max(Instant::now() + until_due.min(LONGEST_SLEEP));
        if may_ask_at > Instant::now() {
            self.wake_at(may_ask_at, task);
            return false;
        }

        self.next_catch_up = Instant::now() + CATCH_UP_INTERVAL;
        self.catching_up = Some(CatchingUp { since: now, is_reached: session.catch_up() });
        task.waker().wake_by_ref();
        false
    }

    fn poll_catching_up(&mut self, task: &mut Task<'_>) {
        let Some(catching_up) = &mut self.catching_up else { return };
        let Poll::Ready(is_reached) = catching_up.is_reached.as_mut().poll(task) else { return };

        if is_reached {
            self.horizon = self.horizon.max(catching_up.since);
        }
        self.catching_up = None;
    }

    /// The first timer or expiry, if it may fire now.
    pub(super) fn next(&self, session: &Session) -> Option<Timer> {
        if self.retry_time().is_some() {
            return None;
        }
        session.first_timer().filter(|timer| timer.due_millis() <= self.horizon)
    }

    /// The end of the backoff, while a failed timer waits for it.
    fn retry_time(&self) -> Option<Instant> {
        let failing = self.has_failure.then(|| self.claim.failing_timer())??;
        (failing.retry_at > Instant::now()).then_some(failing.retry_at)
    }

    /// Ends the report on a failing timer that a record has cancelled or replaced.
    fn forget_cancelled_failure(&mut self, session: &Session) {
        // A running call hides its own timer, and may still fail.
        if !self.has_failure || session.is_in_call() {
            return;
        }

        let first = session.first_timer().map(|timer| timer.number());
        let mut report = self.claim.state_report();
        report.failing_timer.take_if(|failing| Some(failing.number) != first);
        self.has_failure = report.failing_timer.is_some();
    }

    /// Whether an operator has given up this timer. That ends its report.
    pub(super) fn take_skip(&mut self, timer: &Timer) -> bool {
        if !self.has_failure {
            return false;
        }

        let is_skipped = |failing: &mut FailingTimer| failing.is_skipped && failing.number == timer.number();
        let skipped = self.claim.state_report().failing_timer.take_if(is_skipped);
        if let Some(skipped) = &skipped {
            let partition = &self.claim.topic_partition;
            tracing::warn!(
                target: log_target::STATEFUL_TIMERS,
                %partition,
                why = skipped.report.why,
                "the timer is skipped by the application or an operator"
            );
        }
        skipped.is_some()
    }

    pub(super) fn succeeded(&mut self) {
        if std::mem::take(&mut self.has_failure) {
            self.claim.state_report().failing_timer = None;
        }
    }

    pub(super) fn failed(&mut self, timer: &Timer, why: String) {
        let offset = self.claim.positions.acked();
        let mut report = self.claim.state_report();

        let mut failing = FailingTimer::after(report.failing_timer.take(), timer.number(), offset, why);
        failing.retry_at += backoff(FIRST_BACKOFF, failing.report.attempts, LONGEST_BACKOFF);
        report.failing_timer = Some(failing);
        self.has_failure = true;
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
