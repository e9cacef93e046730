//! Drives a handler of gathered batches. `backlog.rs` queues the records, and `batches.rs` forms and settles the batches.
//!
//! All books are kept for a [piece](Piece), which is a run of records, and only a limit or a failure divides one.

mod backlog;
mod batches;
mod decoding;
mod piece;

use std::task::{Context as Task, Poll, ready};

use kafka_troupe_proto::group::Gather;
use tokio::task::coop::has_budget_remaining;

use super::factory::DriverParts;
use super::gate_guard::FENCED_RETRY;
use super::in_flight::{Awaited, Outcome, Pending};
use crate::actors::stream_queue::queue::turn::OwnTurns;
use crate::data::record::HandlerError;
use crate::data::registry::Gate;
use batches::{Batches, Work};
use decoding::GatheredCallee;
pub(super) use decoding::Gathering;
use piece::Piece;

/// How many steps and records pass before the handler's mailbox is served.
const WORK_PER_POLL: usize = 256;

pub(super) struct GatheringDriver {
    batches: Batches,
    pending: Pending<Work>,
    /// Lone records and batches take turns, or the retries of a few slow records would stop every partition.
    is_batch_owed: bool,
    ready_turns: OwnTurns,
}

impl GatheringDriver {
    pub(super) fn new(parts: DriverParts, limits: Gather) -> Self {
        let pending = Pending::new(&parts.handling);
        let batches = Batches::new(parts, limits);
        Self { batches, pending, is_batch_owed: false, ready_turns: OwnTurns::default() }
    }

    /// Delivers batches until the driver has to wait. Ready when the stream has ended.
    fn poll(&mut self, callee: &mut dyn GatheredCallee, task: &mut Task<'_>) -> Poll<()> {
        self.pending.register(task.waker());

        let mut work = 0;
        while let Poll::Ready(records) = self.advance(callee, task) {
            if self.batches.intake.has_ended() {
                return Poll::Ready(());
            }
            work += 1 + records;
            let is_spent = work >= WORK_PER_POLL || !has_budget_remaining();
            // deliver nothing while the handler is in `ctx.wait` or is stopping
            if is_spent || callee.is_waiting() {
                // the handler stays busy, because work is left
                task.waker().wake_by_ref();
                self.batches.intake.rest();
                return Poll::Pending;
            }
        }

        self.pending.rest();
        self.batches.intake.rest();
        Poll::Pending
    }

    /// One step, which returns the records of the batch that it has begun. Reading comes before a batch, so that the batch
    /// takes every record that has arrived.
    fn advance(&mut self, callee: &mut dyn GatheredCallee, task: &mut Task<'_>) -> Poll<usize> {
        let has_place = self.pending.calls() < self.batches.limits.most_in_flight();
        if !self.batches.ready.is_empty() && !self.pending.has_new() {
            ready!(self.ready_turns.poll(task));
            if has_place
                && !(self.is_batch_owed && self.batches.poll_due(task).is_ready())
                && let Some(piece) = self.batches.ready.pop_front()
            {
                self.is_batch_owed = true;
                self.begin_alone(piece, callee);
                return Poll::Ready(0);
            }
        }
        let polled = self.pending.poll_next(callee);
        if let Some(Poll::Ready((work, outcome))) = polled {
            self.ended(work, outcome);
            return Poll::Ready(0);
        }
        // a call that keeps waking itself must not keep other batches from being read and begun
        if self.batches.poll_read(task).is_ready() {
            Poll::Ready(0)
        } else if has_place && self.batches.poll_due(task).is_ready() {
            Poll::Ready(self.begin_batch(callee))
        } else if polled.is_some() {
            Poll::Ready(0)
        } else {
            Poll::Pending
        }
    }

    fn begin_batch(&mut self, callee: &mut dyn GatheredCallee) -> usize {
        self.is_batch_owed = false;
        let decoded = callee.new_batch(self.batches.next_length());
        let batch = self.batches.form(decoded);

        let length = decoded.len();
        if length > 0 {
            self.call(Work::Batch(batch), callee);
        }
        length
    }

    fn begin_alone(&mut self, mut piece: Box<Piece>, callee: &mut dyn GatheredCallee) {
        let is_behind_letter = self.batches.is_behind_letter(&piece);
        let (claims, extent) = (&mut self.batches.intake.claims, piece.run.extent());
        match claims.open(extent, piece.attempts.failures == 0) {
            Gate::Halted | Gate::Closed => self.batches.retire(&piece),
            Gate::Fenced => {
                let lease = Awaited::after(FENCED_RETRY, &piece.run.claim, extent.origin.round);
                self.pending.wait(Work::Alone(piece), lease);
            }
            Gate::Open if is_behind_letter => {
                claims.answered(extent);
                let letters = Awaited::earlier_letters(&piece.run.claim, piece.run.range().start);
                self.pending.wait(Work::Alone(piece), letters);
            }
            Gate::Open if piece.attempts.ended_handler => {
                claims.answered(extent);
                self.failed(piece, None);
            }
            Gate::Open => {
                let decoded = match piece.error.take() {
                    Some(error) => Err(error),
                    None => callee.new_batch(1).extend(&piece.run),
                };
                match decoded {
                    Ok(()) => self.call(Work::Alone(piece), callee),
                    Err(error) => self.ended(Work::Alone(piece), Outcome::Answer(Err(error))),
                }
            }
        }
    }

    /// Calls the handler with the records that it has just decoded.
    fn call(&mut self, work: Work, callee: &mut dyn GatheredCallee) {
        self.pending.timer.interrupt();
        let answer = self.pending.call(work, callee, |callee, _, traced| Ok(callee.call_with_batch(traced)));
        if let Some((work, result)) = answer {
            self.ended(work, Outcome::Answer(result));
        }
    }

    fn ended(&mut self, work: Work, outcome: Outcome) {
        match (work, outcome) {
            (Work::Batch(batch), Outcome::Answer(result)) => self.batches.answered(batch, result),
            (Work::Batch(_), Outcome::Time | Outcome::Letter) => {
                unreachable!("a batch waits only for its call")
            }
            (Work::Alone(piece), Outcome::Time) => self.batches.ready.push_back(piece),
            (Work::Alone(piece), Outcome::Letter) => self.batches.retire(&piece),
            (Work::Alone(mut piece), Outcome::Answer(result)) => {
                self.batches.end_attempt(std::slice::from_mut(&mut piece), result.is_ok());
                match result {
                    Ok(()) => self.batches.retire(&piece),
                    Err(error) => self.failed(piece, Some(&error)),
                }
            }
        }
    }

    fn failed(&mut self, mut piece: Box<Piece>, error: Option<&HandlerError>) {
        match self.batches.record_failed(&mut piece, error) {
            Some(awaited) => self.pending.wait(Work::Alone(piece), awaited),
            None => self.batches.retire(&piece),
        }
    }
}

impl Drop for GatheringDriver {
    fn drop(&mut self) {
        self.batches.close(&self.pending.cancel());
    }
}
