//! The calls and the waits of a driver, each with its records.

use std::sync::Arc;
use std::task::{Context as Task, Poll, Waker};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::time::sleep;

use super::slots::Slots;
use crate::actors::stream_queue::StreamHandling;
use crate::actors::stream_queue::delivery::handler::answer::{Answer, Later};
use crate::actors::stream_queue::delivery::handler::{Callee, wrapping};
use crate::actors::stream_queue::delivery::outbound;
use crate::actors::stream_queue::shared_actor::blame::{Blame, CallView, Witness};
use crate::actors::stream_queue::telemetry::meter::CallTimer;
use crate::base::occupancy::Stay;
use crate::data::lease::BootInstant;
use crate::data::record::{HandlerError, HandlerResult};
use crate::data::registry::{OwnedPartition, Round};

/// What a record waits for while it is not with the handler.
pub(crate) enum Awaited {
    /// A backoff, the lease, the decoder or room for output. The record is delivered afterwards.
    Time(LocalBoxFuture<'static, ()>),
    /// The write of the record's letter, if later records must wait for that. The letter is *safe* once they
    /// no longer must.
    Letter(LocalBoxFuture<'static, ()>),
}

impl Awaited {
    /// Waits for `event`. A pause or a revocation ends the wait early, because the record holds up others.
    pub(crate) fn event(
        event: impl Future<Output = ()> + 'static,
        claim: &Arc<OwnedPartition>,
        round: Round,
    ) -> Self {
        let claim = Arc::clone(claim);
        Self::Time(Box::pin(async move {
            tokio::select! {
                biased;
                () = claim.gate.round_ended(round) => {}
                () = event => {}
            }
        }))
    }

    /// Waits for `delay`, or until the round ends.
    pub(crate) fn after(delay: Duration, claim: &Arc<OwnedPartition>, round: Round) -> Self {
        Self::event(sleep(delay), claim, round)
    }

    /// Keeps the record at `offset` in its window and its lane until its letter is safe, while the
    /// partition's other records continue. Returns `None` if no record has to wait for that letter.
    pub(super) fn letter_of_key(claim: &Arc<OwnedPartition>, offset: i64, round: Round) -> Option<Self> {
        let held = HeldKey::new(claim, offset)?;

        Some(Self::Letter(Box::pin(async move {
            let claim = &held.claim;
            let is_safe = || !claim.positions.with(|outbox| outbox.letter_waits.holds_key(offset));
            tokio::select! {
                biased;
                () = claim.gate.round_ended(round) => {}
                () = claim.positions.until(|_| is_safe()) => {}
            }
            drop(held);
        })))
    }

    /// Waits until the letters before the record at `offset` are safe, or its claim has ended.
    pub(crate) fn earlier_letters(claim: &Arc<OwnedPartition>, offset: i64) -> Self {
        Self::Time(Box::pin(letters_before(Arc::clone(claim), offset)))
    }

    /// Waits until the partition's letters are safe, or its claim has ended.
    pub(super) fn letter(claim: &Arc<OwnedPartition>) -> Self {
        let claim = Arc::clone(claim);

        Self::Letter(Box::pin(async move {
            tokio::select! {
                biased;
                () = claim.gate.drain_ended() => {}
                () = claim.positions.until(|positions| !positions.with(|outbox| outbox.awaits_letter())) => {}
            }
        }))
    }
}

/// The future of [`Awaited::earlier_letters`].
pub(crate) async fn letters_before(claim: Arc<OwnedPartition>, offset: i64) {
    tokio::select! {
        biased;
        () = claim.gate.drain_ended() => {}
        () = claim.positions.until(|positions| !positions.is_behind_letter(offset)) => {}
    }
}

/// Shows that a driver holds back the later records of a letter's key. If a pause or a panic ends that early,
/// the whole partition waits for the letter instead.
struct HeldKey {
    claim: Arc<OwnedPartition>,
    offset: i64,
}

impl HeldKey {
    fn new(claim: &Arc<OwnedPartition>, offset: i64) -> Option<Self> {
        let is_awaited = claim.positions.with(|outbox| outbox.letter_waits.narrow_to_key(offset));
        is_awaited.then(|| Self { claim: Arc::clone(claim), offset })
    }
}

impl Drop for HeldKey {
    fn drop(&mut self) {
        self.claim.positions.with(|outbox| outbox.letter_waits.widen_to_partition(self.offset));
    }
}

/// How a call or a wait has ended.
pub(crate) enum PendingOutcome {
    Answer(HandlerResult),
    /// An [`Awaited::Time`] is over, so the record is to be delivered.
    Time,
    /// An [`Awaited::Letter`] is over, so the record is to be retired.
    Letter,
}

/// A call or a wait, with its records.
struct Entry<T> {
    records: T,
    state: EntryState,
}

enum EntryState {
    /// The handler's method is running.
    Calling,
    /// The handler's method has returned a pending result.
    Called {
        later: Later,
        /// When the call began, by the lease's clock.
        began: u64,
    },
    Waiting(Awaited),
}

/// Calls and waits, each with a `T` that holds its records. Only those that were woken are polled.
pub(crate) struct Pending<T> {
    slots: Slots<Entry<T>>,
    handling: Arc<StreamHandling>,
    /// Measures the calls for the stream's meter. A driver interrupts it when other work may precede the next
    /// call.
    pub(crate) timer: CallTimer,
    /// How many calls the handler has not answered yet.
    calls: usize,
    witness: Witness,
    /// Calls have answered just before the handler's end, which they may have caused.
    has_last_results: bool,
    /// Counts the handler as busy while it has a call, or the driver has work.
    busy: Option<Stay>,
}

impl<T> Pending<T> {
    pub(crate) fn new(handling: &Arc<StreamHandling>) -> Self {
        let timer = CallTimer::new(&handling.meter);
        Self {
            slots: Slots::default(),
            handling: Arc::clone(handling),
            timer,
            calls: 0,
            witness: Witness::default(),
            has_last_results: false,
            busy: None,
        }
    }

    /// Begins a poll of the driver, and registers the task to wake when a call or a wait can continue.
    #[inline]
    pub(crate) fn register(&mut self, task: &Waker) {
        self.slots.register(task);
        self.witness.leave();
        if self.busy.is_none() {
            self.busy = Some(self.handling.meter.actor().begin_work());
        }
    }

    /// Ends a poll in which the driver has run out of work.
    #[inline]
    pub(crate) fn rest(&mut self) {
        if self.calls == 0 {
            self.busy = None;
        }
    }

    /// Whether the handler is in `ctx.wait` or is stopping, so that nothing more may be delivered or polled.
    /// Ask after each step, because the latest call is blamed for a stop.
    #[inline]
    pub(crate) fn is_held_up(&mut self, callee: &(impl Callee + ?Sized)) -> bool {
        let is_waiting = callee.is_waiting();
        if is_waiting && callee.is_stopping() {
            self.witness.note_stop();
        }
        is_waiting
    }

    /// How many calls the handler has not answered yet.
    pub(crate) fn calls(&self) -> usize {
        self.calls
    }

    /// The records of each unanswered call, and when it began.
    pub(crate) fn running(&self) -> impl Iterator<Item = (&T, BootInstant)> {
        self.slots.iter().filter_map(|(_, entry)| match entry.state {
            EntryState::Called { began, .. } => Some((&entry.records, BootInstant(began))),
            EntryState::Calling | EntryState::Waiting(_) => None,
        })
    }

    /// Whether a call or a wait has not been polled yet.
    pub(crate) fn has_new(&self) -> bool {
        self.slots.has_new()
    }

    /// Begins a call with `begin`, and returns the result if there is one at once. An async call starts with
    /// its first poll, so that poll follows the caller's check of the gate directly.
    ///
    /// `begin` gets the records, and the result of [`wrapping::if_wanted`]. Its error is a decoder's, and
    /// does not count as a call.
    #[inline]
    pub(crate) fn call<C: Callee + ?Sized>(
        &mut self,
        records: T,
        callee: &mut C,
        begin: impl FnOnce(&mut C, &T, Option<&StreamHandling>) -> Result<Answer, HandlerError>,
    ) -> Option<(T, HandlerResult)> {
        // The records enter their slot first, so that `cancel` finds them if the handler panics.
        let slot = self.slots.insert(Entry { records, state: EntryState::Calling });
        let began = self.timer.begin();
        let (Entry { records, state }, waker) = self.slots.get_mut(slot);

        outbound::expect_call(waker);
        self.witness.enter(Some(slot));
        let answer = match begin(callee, records, wrapping::if_wanted(&self.handling)) {
            Ok(answer) => answer,
            Err(undecodable) => {
                self.witness.leave();
                return Some((self.slots.take(slot).records, Err(undecodable)));
            }
        };

        let polled = match answer {
            Answer::Now(result) => Poll::Ready(result),
            Answer::Later(later) => {
                *state = EntryState::Called { later: later.within(self.handling.timeout), began };
                match state {
                    EntryState::Called { later, .. } if !callee.is_waiting() => {
                        later.poll_inline(callee, &mut Task::from_waker(waker))
                    }
                    // Nothing of the handler runs while it is in `ctx.wait` or is stopping.
                    _ => {
                        self.slots.poll_soon(slot);
                        Poll::Pending
                    }
                }
            }
        };
        self.witness.leave();

        let Poll::Ready(result) = polled else {
            self.calls += 1;
            return None;
        };
        self.timer.end(began);
        Some((self.slots.take(slot).records, result))
    }

    /// Continues a call that the caller has begun after [`begin_in_place`](Self::begin_in_place), and takes
    /// `records` only if the result is pending. Otherwise the caller counts the call, and knows that it is
    /// the cause of a panic.
    #[inline(always)]
    pub(crate) fn continue_in_place(
        &mut self,
        records: &mut Option<T>,
        answer: Answer,
        callee: &mut (impl Callee + ?Sized),
    ) -> Option<HandlerResult> {
        let mut later = match answer {
            Answer::Now(result) => return Some(result),
            Answer::Later(later) => later.within(self.handling.timeout),
        };

        let may_run = !callee.is_waiting();
        if may_run {
            let task = &mut Task::from_waker(self.slots.next_waker());
            if let Poll::Ready(result) = later.poll_inline(callee, task) {
                return Some(result);
            }
        }

        let records = records.take()?;
        let began = self.timer.begin();
        let slot = self.slots.insert(Entry { records, state: EntryState::Called { later, began } });
        if !may_run {
            self.slots.poll_soon(slot);
        }
        self.witness.enter(Some(slot));
        self.calls += 1;
        None
    }

    /// Notes that the caller begins a call that has no slot yet, and returns the result of
    /// [`wrapping::if_wanted`].
    #[inline(always)]
    pub(crate) fn begin_in_place(&mut self) -> Option<&StreamHandling> {
        self.witness.enter(None);
        wrapping::if_wanted(&self.handling)
    }

    /// Notes that the step of [`begin_in_place`](Self::begin_in_place) is over.
    #[inline(always)]
    pub(crate) fn end_in_place(&mut self) {
        self.witness.leave();
    }

    /// Keeps `records` until `awaited` has happened.
    pub(crate) fn wait(&mut self, records: T, awaited: Awaited) {
        let slot = self.slots.insert(Entry { records, state: EntryState::Waiting(awaited) });
        self.slots.poll_soon(slot);
    }

    /// Polls the next call or wait that is new or was woken. Returns `None` if there is none.
    #[inline]
    pub(crate) fn poll_next(
        &mut self,
        callee: &mut (impl Callee + ?Sized),
    ) -> Option<Poll<(T, PendingOutcome)>> {
        let slot = self.slots.next_woken()?;
        let (entry, waker) = self.slots.get_mut(slot);
        let task = &mut Task::from_waker(waker);
        self.timer.interrupt();

        let polled = match &mut entry.state {
            EntryState::Called { later, began } => {
                self.witness.enter(Some(slot));
                let polled = later.poll_inline(callee, task);
                self.witness.leave();

                if polled.is_ready() {
                    self.timer.end(*began);
                    self.calls -= 1;
                }
                polled.map(PendingOutcome::Answer)
            }
            EntryState::Waiting(Awaited::Time(time)) => {
                time.as_mut().poll(task).map(|()| PendingOutcome::Time)
            }
            EntryState::Waiting(Awaited::Letter(letter)) => {
                letter.as_mut().poll(task).map(|()| PendingOutcome::Letter)
            }
            EntryState::Calling => Poll::Pending,
        };

        let Poll::Ready(outcome) = polled else { return Some(Poll::Pending) };
        let records = self.slots.take(slot).records;
        Some(Poll::Ready((records, outcome)))
    }

    /// Cancels the calls whose records a skip concerns. Each then answers with an error.
    #[cold]
    pub(crate) fn cancel_calls(&mut self, callee: &mut dyn Callee, is_cancelled: impl Fn(&T) -> bool) {
        for slot in Vec::from_iter(self.slots.iter().map(|(slot, _)| slot)) {
            let (Entry { records, state }, waker) = self.slots.get_mut(slot);

            if let EntryState::Called { later, .. } = state
                && is_cancelled(records)
            {
                later.cancel(callee, waker);
            }
        }
    }

    /// Removes the calls that have answered unnoticed before their handler's end, and returns their results.
    pub(crate) fn take_last_results(&mut self) -> Vec<(T, HandlerResult)> {
        let mut results = Vec::new();

        for slot in Vec::from_iter(self.slots.iter().map(|(slot, _)| slot)) {
            if let EntryState::Called { later, began } = &mut self.slots.get_mut(slot).0.state
                && let Some(result) = later.take_last_result()
            {
                self.timer.end(*began);
                self.calls -= 1;
                self.has_last_results = true;
                results.push((self.slots.take(slot).records, result));
            }
        }
        results
    }

    /// Cancels everything when the handler has ended. Returns the records, with their blame for that end.
    pub(crate) fn cancel(&mut self) -> Vec<Cancelled<T>> {
        let slots = std::mem::take(&mut self.slots);
        let has_one_slot = slots.len() == 1 && !self.has_last_results;

        let mut cancelled = Vec::with_capacity(slots.len());
        for (slot, Entry { records, state }) in slots.into_values() {
            let view = match &state {
                EntryState::Calling => CallView::Polled,
                EntryState::Called { later, .. } => later.view(),
                EntryState::Waiting(_) => CallView::NotBegun,
            };
            if let EntryState::Called { began, .. } = state {
                self.timer.end(began);
            }

            let other_causes = self.handling.other_causes(has_one_slot && self.witness.is_latest(slot));
            let blame = Blame::of(view, self.witness.end_seen_by(slot), other_causes);
            cancelled.push(Cancelled { records, blame });
        }
        cancelled
    }
}

/// The records of a call or a wait that was pending when its handler ended.
pub(crate) struct Cancelled<T> {
    pub(crate) records: T,
    pub(crate) blame: Blame,
}
