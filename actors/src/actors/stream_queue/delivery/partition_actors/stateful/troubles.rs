//! Reports the timer that keeps a partition's later timers waiting, and lets an operator give it up.
//!
//! Such a timer fails, or with record time it is a *chain*: its call sets a timer that is already due, whose
//! call does the same. For example, a record of 1970 starts a timer that repeats each second, and today's
//! records wait for 1.8 billion calls.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::base::retry::backoff;
use crate::data::registry::{FailingTimer, OwnedPartition};
use crate::services::state::{Session, Timer};

const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const LONGEST_BACKOFF: Duration = Duration::from_secs(10);
/// How long a chain lasts before it is reported, and how often that report is renewed.
const CHAIN_REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// What one actor knows of its claim's [`FailingTimer`].
pub(super) struct Troubles {
    claim: Arc<OwnedPartition>,
    has_record_time: bool,
    /// The claim's report may name a timer.
    is_reported: bool,
    /// Only one chain is followed. Another is found when this one has ended.
    chain: Option<Chain>,
}

struct Chain {
    /// The number of the first timer. It stays, so that an operator can pass it to `skip_timer`.
    number: u32,
    next: Timer,
    calls: u64,
    report_at: Instant,
}

impl Troubles {
    pub(super) fn new(claim: &Arc<OwnedPartition>, has_record_time: bool) -> Self {
        let is_reported = claim.state_report().failing_timer.is_some();
        Self { claim: Arc::clone(claim), has_record_time, is_reported, chain: None }
    }

    /// The end of the backoff, while a failed timer waits for it.
    #[inline]
    pub(super) fn retry_time(&self) -> Option<Instant> {
        let failing = self.is_reported.then(|| self.claim.failing_timer())??;
        (failing.retry_at > Instant::now()).then_some(failing.retry_at)
    }

    /// Forgets a timer that a call has cancelled or replaced, and a chain that has passed `horizon`.
    #[inline]
    pub(super) fn forget_ended(&mut self, session: &Session, horizon: i64) {
        // A running call hides its own timer, and may still fail.
        if (!self.is_reported && self.chain.is_none()) || session.is_in_call() {
            return;
        }
        let is_gone = |timer| matches!(session.has_timer(timer), Ok(false));
        if self.chain.as_ref().is_some_and(|chain| chain.next.due_millis() > horizon || is_gone(&chain.next))
        {
            self.chain = None;
        }

        let first = session.first_timer().map(|timer| timer.number());
        let chain = self.chain.as_ref().map(|chain| chain.number);
        self.end_report_if(|failing| {
            Some(failing.number) != if failing.repeats_at.is_some() { chain } else { first }
        });
    }

    /// Whether an operator has given up this timer. That ends its report.
    pub(super) fn take_skip(&mut self, timer: &Timer) -> bool {
        let chain = self.chain.as_ref().filter(|chain| chain.next.is(timer)).map(|chain| chain.number);
        let names_timer = |number| number == timer.number() || Some(number) == chain;

        let Some(skipped) = self.end_report_if(|failing| failing.is_skipped && names_timer(failing.number))
        else {
            return false;
        };
        self.chain = None;

        tracing::warn!(
            partition = %self.claim.topic_partition,
            why = skipped.report.why,
            "the timer is skipped by the application or an operator"
        );
        true
    }

    /// The call of `timer` has succeeded. `follower` is a timer that it has set, and that may fire at once.
    pub(super) fn succeeded(&mut self, timer: &Timer, follower: Option<Timer>) {
        self.end_report_if(|failing| failing.repeats_at.is_none());
        let Some(next) = follower else { return };

        match &mut self.chain {
            None => {
                let report_at = Instant::now() + CHAIN_REPORT_INTERVAL;
                self.chain = Some(Chain { number: timer.number(), next, calls: 1, report_at });
            }
            Some(chain) if chain.next.is(timer) => {
                chain.next = next;
                chain.calls += 1;
                self.report_chain();
            }
            Some(_) => {}
        }
    }

    pub(super) fn failed(&mut self, timer: &Timer, why: String) {
        self.report(timer.number(), why, |failing| {
            failing.retry_at += backoff(FIRST_BACKOFF, failing.report.attempts, LONGEST_BACKOFF);
        });
    }

    fn report_chain(&mut self) {
        let Some(chain) = self.chain.as_mut().filter(|chain| chain.report_at <= Instant::now()) else {
            return;
        };
        chain.report_at = Instant::now() + CHAIN_REPORT_INTERVAL;

        let Chain { number, ref next, calls, .. } = *chain;
        let due = next.due_millis();
        let why = format!(
            "{next} keeps setting a timer that is already due, and has reached Unix time {} after {calls} \
             calls",
            due / 1000
        );

        self.report(number, why, |failing| failing.repeats_at = Some(due));
    }

    /// Begins or continues the report on the timer with this number, which `complete` may change first.
    fn report(&mut self, number: u32, why: String, complete: impl FnOnce(&mut FailingTimer)) {
        let offset = self.claim.positions.acked();
        let mut report = self.claim.state_report();

        let mut failing = FailingTimer::after(report.failing_timer.take(), number, offset, why);
        failing.holds_up_records = self.has_record_time;
        complete(&mut failing);

        report.failing_timer = Some(failing);
        self.is_reported = true;
    }

    fn end_report_if(&mut self, has_ended: impl FnOnce(&mut FailingTimer) -> bool) -> Option<FailingTimer> {
        if !self.is_reported {
            return None;
        }

        let mut report = self.claim.state_report();
        let ended = report.failing_timer.take_if(has_ended);
        self.is_reported = report.failing_timer.is_some();
        ended
    }
}
