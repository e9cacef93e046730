//! Drives a handler that has several records in flight. `windows.rs` decides which record starts next.
//!
//! Until the result of a call arrives, its record occupies its window and lane, even if its claim has ended.

mod taken;
mod windows;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};
use std::time::Duration;

use kafka_troupe_proto::group::InFlight;
use tokio::task::coop::has_budget_remaining;
use tokio::time::{Sleep, sleep};

use super::factory::DriverParts;
use super::gate_guard::FENCED_RETRY;
use super::handler::{RecordCallee, RecordDriver};
use super::in_flight::{Attempts, Awaited, Intake, Memory, OVERHEAD, Outcome, Part, Pending, Run, Size};
use crate::actors::stream_queue::queue::holding_back::{lacks_room, room_for_output};
use crate::actors::stream_queue::queue::turn::{OwnTurns, TURN};
use crate::data::record::{HandlerError, HandlerResult};
use crate::data::registry::Gate;
use taken::Taken;
use windows::Windows;

/// How many steps run before the handler's mailbox is served.
const STEPS_PER_POLL: u32 = 256;
/// How long the only partition with queued records keeps its turn once its window is full.
const WINDOW_WAIT: Duration = Duration::from_millis(10);

pub(super) struct ConcurrentDriver {
    limit: InFlight,
    intake: Intake,
    /// The records that are copied out of the turn's chunk, and how many of them are taken.
    run: Option<(Run, usize)>,
    run_size: Size,
    /// Ends the turn if the partition's window stays full.
    window_timeout: Option<Pin<Box<Sleep>>>,
    windows: Windows,
    /// The next review of the windows, while they have records.
    review: Option<Pin<Box<Sleep>>>,
    /// How many free places go to new records, if there are any, before the next ready one. Each ready record that starts
    /// adds one, or the lanes of one partition could keep the whole window for as long as they last.
    owed_to_new: usize,
    ready_turns: OwnTurns,
    /// The last step may have freed a place, which is filled before the next answer is read. The new call then reuses
    /// memory that is still in the processor's cache, and does not wait for thousands of other answers.
    refills: bool,
    pending: Pending<Box<Taken>>,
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
            refills: false,
        }
    }

    /// One step; pending when there is something to wait for.
    fn advance(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()> {
        let is_new = self.pending.has_new();
        if self.windows.has_ready() && !is_new {
            ready!(self.ready_turns.poll(task));
        }
        let has_place = self.pending.calls() < self.limit.most();
        let refills = std::mem::take(&mut self.refills) && has_place;
        if has_place && self.owed_to_new == 0 && self.begin_ready(callee) {
            return Poll::Ready(());
        }
        if refills && self.proceed(callee, task).is_ready() {
            return Poll::Ready(());
        }
        if let Some(polled) = self.pending.poll_next(callee) {
            // calls that end at once must not keep the older ones from being polled
            self.refills = !is_new;
            match polled {
                Poll::Ready((taken, Outcome::Answer(result))) => self.answered(taken, result),
                Poll::Ready((taken, Outcome::Time)) => self.windows.make_ready(taken),
                Poll::Ready((taken, Outcome::Letter)) => self.retire(&taken),
                Poll::Pending => {}
            }
            return Poll::Ready(());
        }
        let has_moved = has_place && (self.proceed(callee, task).is_ready() || self.begin_ready(callee));
        if has_moved { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Delivers the next ready record; returns `false` if there is none.
    #[inline]
    fn begin_ready(&mut self, callee: &mut dyn RecordCallee) -> bool {
        let Some(taken) = self.windows.next_ready() else { return false };
        self.owed_to_new = (self.owed_to_new + 1).min(self.limit.most());
        self.deliver(taken, callee);
        true
    }

    /// Starts the stream's next record, after waiting for a turn, the window or the lease as needed.
    fn proceed(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()> {
        if self.intake.turn().is_none() {
            return self.begin_turn(task);
        }
        if !self.windows.has_room() {
            return self.await_room(task);
        }
        if !ready!(self.intake.poll_gate(task)) {
            return Poll::Ready(());
        }
        if self.run.as_ref().is_none_or(|(run, taken)| *taken == run.size().records) {
            // reading takes time, so the next step checks the gate again
            self.run = self.intake.read(self.run_size).map(|run| (run, 0));
            self.pending.timer.interrupt();
            self.refills = self.run.is_some();
        } else if let Some(taken) = self.take() {
            self.owed_to_new = self.owed_to_new.saturating_sub(1);
            if taken.attempts.ended_handler || self.is_behind_letter(&taken) {
                self.deliver(taken, callee);
            } else {
                self.intake.claims.called(taken.extent());
                self.call(taken, callee);
            }
        } else {
            self.pending.timer.interrupt();
        }
        Poll::Ready(())
    }

    fn begin_turn(&mut self, task: &mut Task<'_>) -> Poll<()> {
        (self.run, self.window_timeout) = (None, None);
        ready!(self.intake.poll_turn(task));
        if let Some((claim, origin)) = self.intake.turn() {
            let stale = self.windows.begin_turn(claim, origin);
            stale.into_iter().for_each(|extent| self.intake.forget(extent));
        }
        Poll::Ready(())
    }

    /// Ends the turn of a partition whose window is full. The next turn decodes its first batch again, so a partition whose
    /// window may soon have room keeps the turn briefly, if no other partition wants it.
    fn await_room(&mut self, task: &mut Task<'_>) -> Poll<()> {
        let is_alone = self.intake.turn().is_some_and(|(it, _)| it.credit.used().1 <= it.queue.bytes());
        if is_alone && !self.intake.is_turn_over() {
            if self.windows.has_ready() {
                return Poll::Pending;
            }
            if self.windows.expects_room() {
                ready!(
                    self.window_timeout
                        .get_or_insert_with(|| Box::pin(sleep(WINDOW_WAIT)))
                        .as_mut()
                        .poll(task)
                );
            }
        }
        self.windows.wait_for_room(self.intake.suspend_turn());
        Poll::Ready(())
    }

    /// Takes the run's next record, and returns it if it can start now.
    #[inline]
    fn take(&mut self) -> Option<Box<Taken>> {
        let (run, index) = self.run.as_mut()?;
        let mut taken = Box::new(Taken {
            record: run.record(*index),
            origin: run.origin,
            window: self.windows.current(),
            lane: None,
            weight: run.bytes_of(*index) + OVERHEAD,
            attempts: Attempts::default(),
        });
        *index += 1;
        let offset = taken.record.offset();
        self.intake.claims.take(taken.extent(), offset + 1, false).then_some(())?;
        if let Some(known) = self.intake.known.take_at(&run.claim, offset) {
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

    fn deliver(&mut self, mut taken: Box<Taken>, callee: &mut dyn RecordCallee) {
        let (extent, round, offset) = (taken.extent(), taken.origin.round, taken.record.offset());
        let awaited = match self.intake.claims.open(extent, false) {
            Gate::Halted | Gate::Closed => return self.retire(&taken),
            Gate::Fenced => Awaited::after(FENCED_RETRY, taken.claim(), round),
            Gate::Open if taken.attempts.ended_handler => {
                self.intake.claims.answered(extent);
                return self.failed(taken, None);
            }
            Gate::Open if self.is_behind_letter(&taken) => {
                self.intake.claims.answered(extent);
                let claim = Arc::clone(taken.claim());
                let is_safe = async move { claim.positions.until(|now| !now.is_behind_letter(offset)).await };
                Awaited::event(is_safe, taken.claim(), round)
            }
            // the stream withholds a full partition's turns, but a record that has waited for its key needs none
            Gate::Open if self.limit.is_by_key() && lacks_room(taken.claim(), offset) => {
                self.intake.claims.answered(extent);
                Awaited::event(room_for_output(Arc::clone(taken.claim()), offset), taken.claim(), round)
            }
            Gate::Open => return self.call(taken, callee),
        };
        taken.renew();
        self.pending.wait(taken, awaited);
    }

    #[inline]
    fn call(&mut self, taken: Box<Taken>, callee: &mut dyn RecordCallee) {
        self.windows.delivered(&taken);
        let answer =
            self.pending.call(taken, callee, |callee, taken, traced| callee.call_with(&taken.record, traced));
        if let Some((taken, result)) = answer {
            self.answered(taken, result);
        }
    }

    /// Releases or discards what the handler has emitted for the record, and applies the result.
    #[inline]
    fn answered(&mut self, taken: Box<Taken>, result: HandlerResult) {
        let (extent, claim, offset) = (taken.extent(), taken.claim(), taken.record.offset());
        self.windows.answered(&taken);
        self.intake.claims.answered(extent);
        if let Err(error) = result {
            claim.positions.progress(|it| it.fail(offset..offset + 1));
            return self.failed(taken, Some(&error));
        }
        claim.positions.succeed(offset..offset + 1);
        if taken.attempts.failures > 0 {
            // clear the retry explicitly: earlier records in flight may hold back the acknowledged position
            claim.problems.clear_retry(offset);
        }
        self.intake.finish(extent, taken.record.size());
        self.retire(&taken);
    }

    #[cold]
    fn failed(&mut self, mut taken: Box<Taken>, error: Option<&HandlerError>) {
        taken.renew();
        self.pending.timer.interrupt();
        match self.intake.failed(&taken.record, taken.extent(), &mut taken.attempts, error) {
            Some(awaited) => self.pending.wait(taken, awaited),
            None => self.retire(&taken),
        }
    }

    /// Removes a record from its claim and its window. The next record of its key becomes ready.
    #[inline]
    fn retire(&mut self, taken: &Taken) {
        self.intake.forget(taken.extent());
        self.windows.finish(taken);
    }

    /// Ends this poll, and reviews the windows once per turn's length.
    fn rest(&mut self, task: &mut Task<'_>) -> Poll<()> {
        while !self.windows.is_empty()
            && self.review.get_or_insert_with(|| Box::pin(sleep(TURN))).as_mut().poll(task).is_ready()
        {
            self.review = None;
            self.windows.review().into_iter().for_each(|extent| self.intake.forget(extent));
        }
        self.intake.rest();
        self.pending.timer.interrupt();
        Poll::Pending
    }
}

impl RecordDriver for ConcurrentDriver {
    fn poll(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()> {
        self.pending.register(task.waker());
        for _ in 0..STEPS_PER_POLL {
            if self.advance(callee, task).is_pending() {
                self.pending.rest();
                return self.rest(task);
            }
            if self.intake.has_ended() {
                return Poll::Ready(());
            }
            // Deliver nothing while the handler is in `ctx.wait` or is stopping. Without tokio's budget, every timer and
            // socket would be pending, and its record would need another poll.
            if callee.is_waiting() || !has_budget_remaining() {
                break;
            }
        }
        task.waker().wake_by_ref();
        self.rest(task)
    }
}

impl Drop for ConcurrentDriver {
    fn drop(&mut self) {
        let pending = self.pending.cancel().into_iter().map(|(taken, part)| (taken, part == Part::Cause));
        let ready = std::iter::from_fn(|| self.windows.next_ready()).map(|taken| (taken, false));
        let failed =
            pending.chain(ready).filter(|(taken, is_cause)| *is_cause || taken.attempts.failures > 0);
        let failed =
            failed.map(|(it, is_cause)| it.attempts.bequeath(it.claim(), it.record.offset(), is_cause));
        self.intake.close(failed.collect());
    }
}
