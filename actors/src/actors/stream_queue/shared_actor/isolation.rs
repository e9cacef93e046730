//! Lets each suspect of an actor's end run alone, so that the next end shows whether it is the cause.
//!
//! Suppose that an actor has the records 5, 6 and 7, and ends where Troupe cannot see. Its successor receives
//! 5, which succeeds and is cleared. It then has only 6 when it ends, so that end counts against 6. Before
//! that, the suspects of a first end may get a call as usual, and many suspects are
//! [narrowed down](Suspects::divide).
//!
//! No call waits for one that is *stuck*: one that has run for `troupe.handler.stuck.ms`. Neither does it
//! wait for a suspect that has been skipped or revoked.

use std::fmt;
use std::panic::RefUnwindSafe;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use slab::Slab;
use tokio::sync::Notify;
use tokio::task::unconstrained;
use tokio::time::{sleep, timeout};

use super::blame::{Blame, CallView};
use super::suspects::{CalledRecord, Survival, Suspects, Suspicion};
use crate::actors::stream_queue::errors::cause::Postponed;
use crate::base::clock::{self, Tick};
use crate::base::sync::lock;

/// When a call counts as stuck if `troupe.handler.stuck.ms` is 0.
const DEFAULT_STUCK: Duration = Duration::from_secs(30);
/// How often a waiting call looks for a skip, a revocation or a stuck call.
const REVIEW_INTERVAL: Duration = Duration::from_millis(250);
/// How long a call waits before the log explains that.
const NOTABLE_WAIT: Duration = Duration::from_secs(5);

/// Admits the calls of one actor and its successors, from any number of streams.
#[derive(Default)]
pub(crate) struct Isolation {
    state: Mutex<State>,
    /// There are suspects or waiting calls. This spares the drivers the lock.
    is_active: AtomicBool,
    /// Held by the call that begins next. The lock is fair, so calls begin in their order.
    first_in_line: tokio::sync::Mutex<()>,
    call_ended: Notify,
}

/// No code of the application runs under its locks.
impl RefUnwindSafe for Isolation {}

impl fmt::Debug for Isolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Isolation").finish_non_exhaustive()
    }
}

#[derive(Default)]
struct State {
    suspects: Suspects,
    /// When each running call began.
    running: Slab<Tick>,
    /// The latest call, if it is that of a suspect that must run alone, and still runs.
    running_suspect: Option<RunningSuspect>,
    waiting_calls: usize,
    /// How many of the waiting calls are those of suspects. No new call overtakes them.
    waiting_suspects: usize,
    /// How many admitted calls have ended without a reply.
    unanswered: u64,
    stuck_after: Option<Duration>,
    next_review: Tick,
    /// The log has explained the waits for the current suspects.
    has_warned: bool,
}

struct RunningSuspect {
    record: CalledRecord,
    /// The call's key in [`State::running`].
    slot: usize,
    /// No other call was running when this one began.
    is_alone: bool,
}

impl State {
    fn stuck_after(&self) -> Duration {
        self.stuck_after.unwrap_or(DEFAULT_STUCK)
    }

    fn is_stuck(&self, began: Tick) -> bool {
        clock::tick().since(began) >= self.stuck_after()
    }

    /// Whether at least this many calls are running, and are not stuck.
    fn has_running_calls(&self, count: usize) -> bool {
        let running = self.running.iter().filter(|&(_, &began)| !self.is_stuck(began));
        running.take(count).count() == count
    }

    /// Counts a record's call as running and returns its slot, unless it must wait for other calls.
    #[inline]
    fn try_begin(&mut self, record: &CalledRecord) -> Option<usize> {
        if let Some(suspect) = &self.running_suspect
            && !self.is_stuck(self.running[suspect.slot])
            && suspect.record.is_unfinished()
        {
            return None;
        }

        match self.suspects.get(record) {
            Some(&mut suspicion) => self.try_begin_suspect(record, suspicion),
            None => Some(self.begin_beside_others()),
        }
    }

    #[inline]
    fn begin_beside_others(&mut self) -> usize {
        self.running_suspect = None;
        self.running.insert(clock::tick())
    }

    #[cold]
    fn try_begin_suspect(&mut self, record: &CalledRecord, suspicion: Suspicion) -> Option<usize> {
        if self.has_running_calls(suspicion.most_calls.unwrap_or(1)) {
            return None;
        }

        let Some(most_calls) = suspicion.most_calls else {
            self.suspects.divide();
            return self.try_begin(record);
        };
        if most_calls > 1 {
            return Some(self.begin_beside_others());
        }

        // A stuck call that has survived the last end runs outside the actor, for example in another thread
        // of a pool.
        let is_alone = self.running.iter().all(|(_, &began)| began < suspicion.last_end);
        let slot = self.running.insert(clock::tick());
        self.running_suspect = Some(RunningSuspect { record: record.clone(), slot, is_alone });
        Some(slot)
    }

    /// Whether a record's last call was stuck, while other suspects still need their time alone.
    ///
    /// Suppose that record 5 hangs and 6 panics. If 5 always went first, 6 would always begin beside it, and
    /// never count.
    #[inline]
    fn must_give_way(&mut self, record: &CalledRecord) -> bool {
        let Some(&mut suspicion) = self.suspects.get(record) else { return false };

        suspicion.was_stuck
            && !self.is_stuck(suspicion.last_end)
            && self.suspects.all().any(|other| !other.was_stuck)
    }
}

/// The response to a call that wants to begin.
pub(crate) enum Admission {
    Now(AdmittedCall),
    Later(WaitingCall),
}

impl Isolation {
    /// Sets `troupe.handler.stuck.ms`.
    pub(crate) fn set_stuck_after(&self, limit: Duration) {
        lock(&self.state).stuck_after = (!limit.is_zero()).then_some(limit);
    }

    /// Whether an admitted call is running, and is not stuck.
    pub(super) fn has_running_calls(&self) -> bool {
        lock(&self.state).has_running_calls(1)
    }

    /// Whether calls must be [admitted](Self::admit). A driver in an actor's context skips that otherwise,
    /// because none of its calls outlives the end that makes a suspect.
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Relaxed) && self.review()
    }

    /// Forgets the suspects that are finished, and returns whether this is still active.
    #[cold]
    fn review(&self) -> bool {
        let mut state = lock(&self.state);
        let now = clock::tick();
        if now >= state.next_review {
            state.next_review = now + REVIEW_INTERVAL;
            state.suspects.forget_finished();
        }

        let is_active = state.waiting_calls > 0 || !state.suspects.is_empty();
        self.is_active.store(is_active, Relaxed);
        state.has_warned &= is_active;
        is_active
    }

    /// Logs why calls wait, once for as long as there are suspects.
    fn explain_wait(&self) {
        let mut state = lock(&self.state);
        let has_warned = std::mem::replace(&mut state.has_warned, true);
        let limit = state.stuck_after();
        drop(state);

        if !has_warned {
            tracing::warn!(
                ?limit,
                why = "troupe.handler.stuck.ms",
                "the streams of an actor wait, because each record that may have ended it runs alone, \
                 after the calls that are still running"
            );
        }
    }

    /// Notes that an end has cancelled a record's call in the actor's context. Its driver counts a cause
    /// itself.
    ///
    /// Returns `blame`, or [`Blame::InterruptedAgain`] if that applies.
    pub(crate) fn note_cancelled(&self, record: &CalledRecord, blame: Blame) -> Blame {
        if matches!(blame, Blame::Cause | Blame::NotCause) {
            return blame;
        }

        let mut state = lock(&self.state);
        let is_known = state.suspects.contains(record);
        self.note_end(&mut state, record, blame, Survival::Restarted);

        if is_known && blame == Blame::Interrupted { Blame::InterruptedAgain } else { blame }
    }

    fn note_end<'a>(
        &self,
        state: &'a mut State,
        record: &CalledRecord,
        blame: Blame,
        survival: Survival,
    ) -> &'a mut Suspicion {
        self.is_active.store(true, Relaxed);

        let patience = state.stuck_after();
        state.suspects.note_end(record, blame, survival, patience)
    }

    /// Lets a record's call begin, or puts it in line.
    #[inline]
    pub(crate) fn admit(self: &Arc<Self>, record: CalledRecord) -> Admission {
        let isolation = Arc::clone(self);
        let mut state = lock(&self.state);

        if state.waiting_suspects == 0
            && !state.must_give_way(&record)
            && let Some(slot) = state.try_begin(&record)
        {
            return Admission::Now(AdmittedCall::new(isolation, &state, record, slot));
        }

        let is_suspect = state.suspects.get(&record).is_some();
        state.waiting_calls += 1;
        state.waiting_suspects += usize::from(is_suspect);

        self.is_active.store(true, Relaxed);
        Admission::Later(WaitingCall { isolation, record, is_suspect })
    }
}

/// A call that waits for a suspect, or the call of a suspect that waits for the others.
pub(crate) struct WaitingCall {
    isolation: Arc<Isolation>,
    record: CalledRecord,
    is_suspect: bool,
}

impl WaitingCall {
    /// Waits until the call may begin. `other_records` are the further records of its batch.
    ///
    /// # Errors
    /// A record's partition has been paused or revoked meanwhile, or the lease has ended.
    pub(crate) async fn admitted(self, other_records: Vec<CalledRecord>) -> Result<AdmittedCall, Postponed> {
        let records = || other_records.iter().chain([&self.record]);
        let mut next_in_line = pin!(self.pass_line());
        let began = clock::tick();

        loop {
            match timeout(REVIEW_INTERVAL, &mut next_in_line).await {
                Ok(call) if records().all(CalledRecord::may_begin) => return Ok(call),
                Err(_elapsed) if records().all(CalledRecord::is_deliverable) => {}
                _ => return Err(Postponed),
            }

            if clock::tick().since(began) >= NOTABLE_WAIT {
                self.isolation.explain_wait();
            }
        }
    }

    async fn pass_line(&self) -> AdmittedCall {
        let Self { isolation, record, .. } = self;
        while isolation.is_active() && lock(&isolation.state).must_give_way(record) {
            sleep(REVIEW_INTERVAL).await;
        }

        // Without tokio's budget, the call would take its place in line only at a later poll.
        let _first = unconstrained(isolation.first_in_line.lock()).await;

        loop {
            let call_ended = isolation.call_ended.notified();

            if let Some(call) = self.try_begin() {
                return call;
            }

            let _ = timeout(REVIEW_INTERVAL, call_ended).await;
        }
    }

    fn try_begin(&self) -> Option<AdmittedCall> {
        let mut state = lock(&self.isolation.state);
        let slot = state.try_begin(&self.record)?;

        Some(AdmittedCall::new(Arc::clone(&self.isolation), &state, self.record.clone(), slot))
    }
}

impl Drop for WaitingCall {
    fn drop(&mut self) {
        let mut state = lock(&self.isolation.state);
        state.waiting_calls -= 1;
        state.waiting_suspects -= usize::from(self.is_suspect);
    }
}

/// A call that counts as running until this is dropped.
pub(crate) struct AdmittedCall {
    isolation: Arc<Isolation>,
    record: CalledRecord,
    slot: usize,
    pub(crate) began: Tick,
    /// The value of [`State::unanswered`] when the call began.
    unanswered_before: u64,
    is_answered: bool,
}

impl AdmittedCall {
    #[inline]
    fn new(isolation: Arc<Isolation>, state: &State, record: CalledRecord, slot: usize) -> Self {
        let began = state.running[slot];
        Self { isolation, record, slot, began, unanswered_before: state.unanswered, is_answered: false }
    }

    /// What is known against the call's record.
    #[inline]
    pub(crate) fn suspicion(&self) -> Option<Suspicion> {
        if !self.isolation.is_active() {
            return None;
        }

        lock(&self.isolation.state).suspects.get(&self.record).copied()
    }

    /// Returns `true` once, if the end that has made the record a suspect was evidently its own: the record
    /// has since ended the actor twice alone, and no other message has gone unanswered from its first call
    /// on.
    pub(crate) fn take_first_end(&self) -> bool {
        let mut state = lock(&self.isolation.state);
        let unanswered = state.unanswered;
        let Some(suspicion) = state.suspects.get(&self.record) else { return false };
        if suspicion.ends_alone < 2 {
            return false;
        }

        let own_ends = 1 + u64::from(suspicion.ends_alone);
        suspicion.unanswered_before.take().is_some_and(|before| unanswered - before == own_ends)
    }

    /// Whether an end during this call would count against its record.
    #[inline]
    pub(crate) fn is_alone(&self) -> bool {
        self.isolation.is_active() && self.view_or(CallView::Hidden) != CallView::Hidden
    }

    /// Returns [`CallView::Alone`] if that applies, and `otherwise` if not.
    pub(crate) fn view_or(&self, otherwise: CallView) -> CallView {
        match &lock(&self.isolation.state).running_suspect {
            Some(suspect) if suspect.slot == self.slot && suspect.is_alone => {
                CallView::Alone { is_polled: otherwise == CallView::Polled }
            }
            _ => otherwise,
        }
    }

    /// Ends a call that has a result, which clears its record of any suspicion.
    #[inline]
    pub(crate) fn answered(mut self) {
        self.is_answered = true;
    }

    /// Ends a call whose message the actor of this generation has dropped without a reply.
    pub(crate) fn unanswered(self, blame: Blame, survival: Survival, generation: u64) {
        let mut state = lock(&self.isolation.state);
        let is_first_end = !state.suspects.contains(&self.record);
        state.unanswered += 1;

        let suspicion = self.isolation.note_end(&mut state, &self.record, blame, survival);
        suspicion.generation = generation;
        if is_first_end {
            suspicion.unanswered_before = Some(self.unanswered_before);
        }
    }

    /// Like [`unanswered`](Self::unanswered), for a batch of several records. Its driver halves it, and none
    /// of them becomes a suspect.
    pub(crate) fn batch_unanswered(self) {
        lock(&self.isolation.state).unanswered += 1;
    }
}

impl Drop for AdmittedCall {
    #[inline]
    fn drop(&mut self) {
        let mut state = lock(&self.isolation.state);
        let began = state.running.remove(self.slot);
        state.running_suspect.take_if(|suspect| suspect.slot == self.slot);

        if self.is_answered {
            state.suspects.clear(&self.record);
        } else {
            let was_stuck = state.is_stuck(began);
            if let Some(suspicion) = state.suspects.get(&self.record) {
                suspicion.was_stuck = was_stuck;
            }
        }

        if state.waiting_calls > 0 {
            drop(state);
            self.isolation.call_ended.notify_waiters();
        }
    }
}
