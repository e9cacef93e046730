//! Drives a handler that has several records in flight. `windows.rs` decides which record starts next.
//!
//! A partition's *window* is its records in flight. A *lane* is those of them that must stay in order because
//! of their key. Until the result of a call arrives, its record occupies its window and lane, even if its
//! claim has ended.

mod taken;
mod windows;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};
use std::time::Duration;

use kafka_troupe_proto::group::InFlight;
use tokio::task::coop::has_budget_remaining;
use tokio::time::{Sleep, sleep};

use super::in_flight::{
    Attempts, Awaited, Cancelled, Intake, Memory, OVERHEAD, OnDrain, Pending, PendingOutcome, RecordRun, Size,
};
use super::outbound;
use super::parts::DriverParts;
use super::sequential::records::{RecordCallee, RecordDriver};
use crate::actors::stream_queue::doubt::CallStart;
use crate::actors::stream_queue::failure::known_failures::FailedWith;
use crate::actors::stream_queue::shared_actor::blame::{Blame, INTERRUPTED};
use crate::actors::stream_queue::shared_actor::suspects::Called as _;
use crate::actors::stream_queue::turns::gate_guard::FENCED_RETRY;
use crate::actors::stream_queue::turns::output_room::{lacks_room, room_for_output};
use crate::actors::stream_queue::turns::turn::{OwnTurns, TURN};
use crate::data::record::{Detached, HandlerError, HandlerResult};
use crate::data::registry::Gate;
use taken::Taken;
use windows::Windows;

/// How many steps run before the handler's mailbox is served.
const STEPS_PER_POLL: u32 = 256;
/// How long the only partition with queued records keeps its turn once its window is full.
const WINDOW_WAIT: Duration = Duration::from_millis(10);

/// Delivers a stream's records to one instance of its handler, which has up to `limit` of them at a time.
///
/// A *place* is room for one more call. It goes either to a *new* record, which comes from the turn's chunk,
/// or to a *ready* one, whose wait for its key, a retry or the lease is over.
pub(super) struct ConcurrentDriver {
    limit: InFlight,
    intake: Intake,
    run: Option<CurrentRun>,
    /// The most that is copied out of a chunk at once.
    run_size: Size,
    /// Ends the turn if the partition's window stays full.
    window_timeout: Option<Pin<Box<Sleep>>>,
    windows: Windows,
    /// The timer for the next [`Windows::review`], while the windows have records.
    review: Option<Pin<Box<Sleep>>>,
    /// How many free places go to new records, if there are any, before the next ready one.
    ///
    /// Each ready record that starts adds one. Otherwise, each time a record finished, the next one of its
    /// key would take the place, and the keys of one partition could shut out all others for as long as they
    /// have records.
    owed_to_new: usize,
    /// Lets the thread's other tasks run between ready records, which start without a turn from the stream.
    ready_turns: OwnTurns,
    /// The last step may have freed a place, which is filled before the next answer is read. The new call
    /// then reuses memory that is still in the processor's cache, and does not wait for thousands of other
    /// answers.
    should_refill: bool,
    /// The records that are with the handler, or wait for something other than their key or a place.
    pending: Pending<Box<Taken>>,
}

/// The records that were last copied out of the turn's chunk.
struct CurrentRun {
    run: RecordRun,
    /// The index of the first record that is not taken yet.
    next_index: usize,
}

impl CurrentRun {
    #[inline]
    fn is_exhausted(&self) -> bool {
        self.next_index == self.run.size().records
    }
}

impl ConcurrentDriver {
    pub(super) fn new(parts: DriverParts, limit: InFlight) -> Self {
        let mut memory = Memory::new(Arc::clone(&parts.credit), Arc::clone(&parts.registry));
        Self {
            limit,
            pending: Pending::new(&parts.handling),
            intake: Intake::new(parts),
            run: None,
            run_size: memory.reserve_for_runs(limit.most()),
            window_timeout: None,
            windows: Windows::new(limit, memory),
            review: None,
            owed_to_new: 0,
            ready_turns: OwnTurns::default(),
            should_refill: false,
        }
    }

    /// One step; pending when there is something to wait for.
    fn advance(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()> {
        let has_unpolled = self.pending.has_new();
        if self.windows.has_ready() && !has_unpolled {
            ready!(self.ready_turns.poll(task));
        }

        let has_place = self.pending.calls() < self.limit.most();
        let should_refill = std::mem::take(&mut self.should_refill);

        if has_place
            && self.owed_to_new == 0
            && let Some(taken) = self.windows.next_ready()
        {
            self.begin_ready(taken, callee);
            return Poll::Ready(());
        }

        if should_refill && has_place {
            let polled = self.poll_new_record(callee, task);
            if polled.is_ready() {
                return Poll::Ready(());
            }
        }

        if let Some(polled) = self.pending.poll_next(callee) {
            // No refill follows a first poll, or calls that end at once would keep the older ones from being
            // polled.
            self.should_refill = !has_unpolled;

            match polled {
                Poll::Ready((taken, PendingOutcome::Answer(result))) => self.answered(taken, result),
                Poll::Ready((taken, PendingOutcome::Time)) => self.windows.make_ready(taken),
                Poll::Ready((taken, PendingOutcome::Letter)) => self.retire(&taken),
                Poll::Pending => {}
            }
            return Poll::Ready(());
        }

        if !has_place {
            return Poll::Pending;
        }

        let polled = self.poll_new_record(callee, task);
        if polled.is_ready() {
            return Poll::Ready(());
        }

        // No new record can start, so a ready one may take the place even if that is owed.
        let Some(taken) = self.windows.next_ready() else { return Poll::Pending };
        self.begin_ready(taken, callee);
        Poll::Ready(())
    }

    /// Delivers a ready record, for which a later place is owed to a new one.
    #[inline]
    fn begin_ready(&mut self, taken: Box<Taken>, callee: &mut dyn RecordCallee) {
        self.owed_to_new = (self.owed_to_new + 1).min(self.limit.most());
        self.deliver(taken, callee);
    }

    /// Takes one step towards starting the stream's next record. Waits for a turn, the window or the lease as
    /// needed.
    fn poll_new_record(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()> {
        if self.intake.turn().is_none() {
            return self.begin_turn(task);
        }
        if !self.windows.has_room() {
            return self.await_room(task);
        }

        let may_take = ready!(self.intake.poll_gate(task));
        if !may_take {
            return Poll::Ready(());
        }

        if self.run.as_ref().is_none_or(CurrentRun::is_exhausted) {
            // Reading takes time, so no record starts before the next step has checked the gate again.
            self.run = self.intake.read(self.run_size).map(|run| CurrentRun { run, next_index: 0 });
            self.pending.timer.interrupt();
            self.should_refill = self.run.is_some();
            return Poll::Ready(());
        }

        let Some(taken) = self.take() else {
            self.pending.timer.interrupt();
            return Poll::Ready(());
        };
        self.owed_to_new = self.owed_to_new.saturating_sub(1);

        if taken.attempts.failures > 0 || self.is_behind_letter(&taken) {
            self.deliver(taken, callee);
        } else {
            // The gate was found open just above.
            self.intake.claims.called(taken.extent());
            self.call(taken, callee);
        }
        Poll::Ready(())
    }

    fn begin_turn(&mut self, task: &mut Task<'_>) -> Poll<()> {
        self.run = None;
        self.window_timeout = None;
        ready!(self.intake.poll_turn(task));

        if let Some(turn) = self.intake.turn() {
            for stale in self.windows.begin_turn(turn.claim, turn.origin) {
                self.intake.forget(stale);
            }
        }
        Poll::Ready(())
    }

    /// Ends the turn of a partition whose window is full. The next turn decodes its first batch again, so a
    /// partition whose window may soon have room keeps the turn briefly, if no other partition wants it.
    fn await_room(&mut self, task: &mut Task<'_>) -> Poll<()> {
        let has_all_queued_bytes = self.intake.turn().is_some_and(|turn| {
            let (_, stream_bytes) = turn.claim.credit.used();
            stream_bytes <= turn.claim.queue.bytes()
        });

        if has_all_queued_bytes && !self.intake.is_turn_over() {
            if self.windows.has_ready() {
                return Poll::Pending;
            }
            if self.windows.expects_room() {
                let timeout = self.window_timeout.get_or_insert_with(|| Box::pin(sleep(WINDOW_WAIT)));
                ready!(timeout.as_mut().poll(task));
            }
        }

        let wait = self.intake.suspend_turn();
        self.windows.wait_for_room(wait);
        Poll::Ready(())
    }

    /// Takes the run's next record, and returns it if it can start now.
    #[inline]
    fn take(&mut self) -> Option<Box<Taken>> {
        let CurrentRun { run, next_index } = self.run.as_mut()?;
        let mut taken = Box::new(Taken {
            record: run.record(*next_index),
            origin: run.origin,
            window: self.windows.current(),
            lane: None,
            weight: run.bytes_of(*next_index) + OVERHEAD,
            attempts: Attempts::default(),
            call_start: CallStart::default(),
        });
        *next_index += 1;

        let offset = taken.record.offset();
        let is_tracked = self.intake.claims.take(taken.extent(), offset + 1, OnDrain::Drop);
        if !is_tracked {
            return None;
        }

        if let Some(known) = self.intake.known_failures.take_at(&run.claim, offset) {
            taken.attempts = Attempts::inherit(&known);
        }

        taken.lane = self.limit.lane(&run.claim.topic_partition, taken.record.key());
        self.windows.take(taken)
    }

    /// Whether the record may have the key of a letter whose own record is no longer in flight.
    #[inline]
    fn is_behind_letter(&self, taken: &Taken) -> bool {
        self.limit.is_by_key() && taken.claim().positions.is_behind_letter(taken.record.offset())
    }

    /// Checks the gate, and calls the handler unless the record must wait, meet the failure policy or be
    /// dropped.
    fn deliver(&mut self, mut taken: Box<Taken>, callee: &mut dyn RecordCallee) {
        let extent = taken.extent();
        let round = taken.origin.round;
        let offset = taken.record.offset();
        let backoff = taken.attempts.backoff_left();

        // An open gate counts the record as running, so each branch without a call reports it as answered.
        let awaited = match self.intake.claims.open(extent, OnDrain::Drop) {
            Gate::Halted => return self.retire_unfinished(&taken),
            Gate::Closed => return self.retire(&taken),
            Gate::Fenced => Awaited::after(FENCED_RETRY, taken.claim(), round),
            Gate::Open if taken.attempts.ended_handler => {
                self.intake.claims.answered(extent);
                return self.failed(taken, None);
            }
            Gate::Open if !backoff.is_zero() => {
                self.intake.claims.answered(extent);
                Awaited::after(backoff, taken.claim(), round)
            }
            Gate::Open if self.is_behind_letter(&taken) => {
                self.intake.claims.answered(extent);
                let claim = Arc::clone(taken.claim());
                let is_safe = async move {
                    claim.positions.until(|positions| !positions.is_behind_letter(offset)).await;
                };
                Awaited::event(is_safe, taken.claim(), round)
            }
            // A partition with too much output gets no turns. That does not stop a record that has waited for
            // its key, because it is delivered without a turn.
            Gate::Open if self.limit.is_by_key() && lacks_room(taken.claim(), offset) => {
                self.intake.claims.answered(extent);
                let has_room = room_for_output(Arc::clone(taken.claim()), offset);
                Awaited::event(has_room, taken.claim(), round)
            }
            Gate::Open => return self.call(taken, callee),
        };

        taken.copy_for_next_attempt();
        self.pending.wait(taken, awaited);
    }

    #[inline]
    fn call(&mut self, mut taken: Box<Taken>, callee: &mut dyn RecordCallee) {
        taken.call_start = self.intake.handling.doubt.call_start();
        self.windows.delivered(&taken);

        let answer = self
            .pending
            .call(taken, callee, |callee, taken, wrapped| callee.call_with(&taken.record, wrapped));
        if let Some((taken, result)) = answer {
            self.answered(taken, result);
        }
    }

    /// Releases or discards what the handler has emitted for the record, and applies the result.
    #[inline]
    fn answered(&mut self, taken: Box<Taken>, result: HandlerResult) {
        let extent = taken.extent();
        let claim = taken.claim();
        let offset = taken.record.offset();
        self.windows.answered(&taken);
        self.intake.claims.answered(extent);

        if let Err(error) = result {
            claim.positions.progress(|progress| progress.fail(offset..offset + 1));
            self.failed(taken, Some(&error));
            return;
        }

        claim.positions.succeed(offset..offset + 1);
        self.intake.handling.doubt.call_succeeded(taken.call_start);
        if taken.attempts.failures > 0 {
            // If the retry of record 7 succeeds while 5 is in flight, the acknowledged position does not pass
            // 7 yet. The status would go on reporting the retry.
            claim.problems.clear_retry(offset);
        }

        self.intake.finish(extent, taken.record.size());
        self.retire(&taken);
    }

    /// Applies the failure policy. `error` is absent if the record has ended an earlier handler instance.
    #[cold]
    fn failed(&mut self, mut taken: Box<Taken>, error: Option<&HandlerError>) {
        taken.copy_for_next_attempt();
        self.pending.timer.interrupt();

        match self.intake.failed(&taken.record, taken.extent(), &mut taken.attempts, error) {
            Some(awaited) => self.pending.wait(taken, awaited),
            None if error.is_some_and(HandlerError::is::<Detached>) => {
                // A call that has found no actor is no attempt.
                taken.attempts.failures = taken.attempts.failures.saturating_sub(1);
                self.retire_unfinished(&taken);
            }
            None => self.retire(&taken),
        }
    }

    /// Removes a record from its claim and its window. The next record of its key becomes ready.
    #[inline]
    fn retire(&mut self, taken: &Taken) {
        self.intake.forget(taken.extent());
        self.windows.finish(taken);
    }

    /// Drops a record that will be fetched again, and keeps its failures if the stream waits for a new actor.
    /// Otherwise a record whose call fails and stops the actor would never use up its retries.
    #[cold]
    fn retire_unfinished(&mut self, taken: &Taken) {
        let claim = taken.claim();

        if taken.attempts.failures > 0 && claim.credit.has_lost_actor() {
            let has_ended_handler = false;
            let failed = taken.attempts.for_next_instance(claim, taken.record.offset(), has_ended_handler);
            self.intake.known_failures.note(failed);
        }
        self.retire(taken);
    }

    /// Ends this poll, and reviews the windows once per turn's length.
    fn rest(&mut self, task: &mut Task<'_>) -> Poll<()> {
        while !self.windows.is_empty() {
            let timer = self.review.get_or_insert_with(|| Box::pin(sleep(TURN)));
            if timer.as_mut().poll(task).is_pending() {
                break;
            }

            self.review = None;
            for stale in self.windows.review() {
                self.intake.forget(stale);
            }
        }

        self.intake.rest();
        self.pending.timer.interrupt();
        Poll::Pending
    }
}

impl RecordDriver for ConcurrentDriver {
    fn poll(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()> {
        self.pending.register(task.waker());
        if self.intake.take_cancelled_calls() {
            self.pending.cancel_calls(callee.as_callee(), |taken| taken.claim().calls.is_cancelled());
        }

        let _calls_start_together = outbound::Batching::begin();

        for _ in 0..STEPS_PER_POLL {
            if self.advance(callee, task).is_pending() {
                self.pending.rest();
                return self.rest(task);
            }
            if self.intake.has_ended() {
                return Poll::Ready(());
            }

            // Deliver nothing while the handler is in `ctx.wait` or is stopping. Without tokio's budget,
            // every timer and socket would be pending, and its record would need another poll.
            if self.pending.is_held_up(callee) || !has_budget_remaining() || self.intake.must_give_way() {
                break;
            }
        }

        task.waker().wake_by_ref();
        self.rest(task)
    }
}

impl Drop for ConcurrentDriver {
    /// Tells the handler's next instance about the record that has ended this one, and those that have failed
    /// before.
    fn drop(&mut self) {
        for (taken, result) in self.pending.take_last_results() {
            self.answered(taken, result);
        }

        let mut failed = Vec::new();
        for Cancelled { records: taken, blame } in self.pending.cancel() {
            let blame = self.intake.handling.isolation.note_cancelled(&taken.record.first_record(), blame);
            failed.extend(failure_at_end(&taken, blame));
        }
        while let Some(taken) = self.windows.next_ready() {
            failed.extend(failure_at_end(&taken, Blame::NotCause));
        }

        self.intake.close(failed);
    }
}

/// What the handler's next instance must know of a record.
fn failure_at_end(taken: &Taken, blame: Blame) -> Option<FailedWith> {
    let history = |has_ended_handler| {
        taken.attempts.for_next_instance(taken.claim(), taken.record.offset(), has_ended_handler)
    };

    match blame {
        Blame::Cause => Some(history(true)),
        Blame::InterruptedAgain => Some(history(true).interrupted(INTERRUPTED)),
        Blame::Interrupted | Blame::Suspect | Blame::IndirectSuspect | Blame::NotCause => {
            (taken.attempts.failures > 0).then(|| history(false))
        }
    }
}
