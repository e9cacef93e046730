//! Drives a handler of batches, which are gathered or of one partition. `backlog.rs` queues the records, and
//! `batches` forms and settles the batches.
//!
//! Records are queued, tracked and acknowledged in [runs](QueuedRun). Only a limit or a failure divides one.

mod backlog;
mod batches;
mod decoding;
mod queued_run;

use std::task::{Context as Task, Poll, ready};

use kafka_troupe_proto::group::Gather;
use tokio::task::coop::has_budget_remaining;

use super::in_flight::{Awaited, OnDrain, Pending, PendingOutcome};
use super::parts::DriverParts;
use crate::actors::stream_queue::turns::gate_guard::FENCED_RETRY;
use crate::actors::stream_queue::turns::turn::OwnTurns;
use crate::data::record::HandlerError;
use crate::data::registry::Gate;
use batches::{Batches, Work};
use decoding::GatheredCallee;
pub(super) use decoding::{Gathering, InBatches};
use queued_run::QueuedRun;

/// How many steps and records pass before the handler's mailbox is served.
const WORK_PER_POLL: usize = 256;

/// Delivers the batches of a stream to one instance of its handler.
pub(super) struct GatheringDriver {
    batches: Batches,
    pending: Pending<Work>,
    /// A record has begun alone since the last batch. Such records and batches alternate, or the retries of a
    /// few slow records would stop every partition.
    is_batch_owed: bool,
    /// Lets the thread's other tasks run between records that are handled alone, which need no turn from the
    /// stream.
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
        if self.batches.intake.take_cancelled_calls() {
            self.pending.cancel_calls(callee.as_callee(), Work::is_cancelled);
        }

        let mut work = 0;
        while let Poll::Ready(records) = self.advance(callee, task) {
            if self.batches.intake.has_ended() {
                return Poll::Ready(());
            }

            work += 1 + records;
            let is_spent =
                work >= WORK_PER_POLL || !has_budget_remaining() || self.batches.intake.must_give_way();

            // Deliver nothing while the handler is in `ctx.wait` or is stopping.
            if self.pending.is_held_up(callee) || is_spent {
                // The handler stays busy, because work is left.
                task.waker().wake_by_ref();
                self.batches.intake.rest();
                return Poll::Pending;
            }
        }

        self.pending.rest();
        self.batches.intake.rest();
        Poll::Pending
    }

    /// One step, which returns the number of records in the batch that it has begun, if any. Reading comes
    /// before a batch, so that the batch takes every record that has arrived.
    fn advance(&mut self, callee: &mut dyn GatheredCallee, task: &mut Task<'_>) -> Poll<usize> {
        let has_place = self.pending.calls() < self.batches.limits.most_in_flight();

        if !self.batches.ready.is_empty() && !self.pending.has_new() {
            ready!(self.ready_turns.poll(task));

            if has_place {
                let is_batch_first = self.is_batch_owed && self.batches.poll_due(task).is_ready();
                if !is_batch_first && let Some(alone) = self.batches.ready.pop_front() {
                    self.is_batch_owed = true;
                    self.begin_alone(alone, callee);
                    return Poll::Ready(0);
                }
            }
        }

        let polled = self.pending.poll_next(callee);
        if let Some(Poll::Ready((work, outcome))) = polled {
            self.ended(work, outcome);
            return Poll::Ready(0);
        }

        if polled.is_some() && callee.is_waiting() {
            return Poll::Ready(0);
        }

        self.batches.poll_waits(task);
        if !has_place && self.batches.poll_round_ends(task) {
            self.release_undelivered();
        }

        // This step goes on even if it has polled a call. Otherwise a call that keeps waking itself would
        // keep other batches from being read and begun.
        if self.batches.may_read(has_place) && self.batches.poll_read(task).is_ready() {
            return Poll::Ready(0);
        }

        if has_place && self.batches.poll_due(task).is_ready() {
            let records = self.begin_batch(callee);
            return Poll::Ready(records);
        }

        // Further calls may have been woken.
        if polled.is_some() { Poll::Ready(0) } else { Poll::Pending }
    }

    /// Leaves the gathered records of revoked partitions to their next owner, if they would have to wait for
    /// the batches of other partitions. Those are not released, and may wait for room for any time.
    fn release_undelivered(&mut self) {
        let mut running = self.pending.running().flat_map(|(work, _began)| work.runs());

        if !running.any(|queued| queued.run.claim.gate.is_released()) {
            self.batches.forget_ended();
        }
    }

    /// Forms the next batch and calls the handler, unless the batch is empty. Returns its number of records.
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

    /// Checks the gate, and calls the handler with one record unless that must wait, meet the failure policy
    /// or be dropped.
    fn begin_alone(&mut self, mut alone: Box<QueuedRun>, callee: &mut dyn GatheredCallee) {
        let is_behind_letter = self.batches.is_behind_letter(&alone);
        let extent = alone.run.extent();

        // A drain does not wait for a retry.
        let on_drain = if alone.attempts.failures == 0 { OnDrain::Deliver } else { OnDrain::Drop };

        let backoff = alone.attempts.backoff_left();

        // An open gate counts the record as running, so each branch must lead to its being reported as
        // answered.
        let claims = &mut self.batches.intake.claims;
        match claims.open(extent, on_drain) {
            Gate::Halted | Gate::Closed => self.batches.retire(&alone),
            Gate::Fenced => {
                let lease = Awaited::after(FENCED_RETRY, &alone.run.claim, extent.origin.round);
                self.pending.wait(Work::Alone(alone), lease);
            }
            Gate::Open if is_behind_letter => {
                claims.answered(extent);
                let letters = Awaited::earlier_letters(&alone.run.claim, alone.run.range().start);
                self.pending.wait(Work::Alone(alone), letters);
            }
            Gate::Open if alone.attempts.ended_handler => {
                claims.answered(extent);
                self.failed(alone, None);
            }
            Gate::Open if !backoff.is_zero() => {
                claims.answered(extent);
                let rest = Awaited::after(backoff, &alone.run.claim, extent.origin.round);
                self.pending.wait(Work::Alone(alone), rest);
            }
            Gate::Open => {
                // A record that a batch's error has blamed meets the policy with that error, without another
                // call.
                let decoded = match alone.error.take() {
                    Some(error) => Err(error),
                    None => callee.new_batch(1).extend(&alone.run),
                };
                match decoded {
                    Ok(()) => self.call(Work::Alone(alone), callee),
                    Err(error) => self.ended(Work::Alone(alone), PendingOutcome::Answer(Err(error))),
                }
            }
        }
    }

    /// Calls the handler with the records that it has just decoded.
    fn call(&mut self, mut work: Work, callee: &mut dyn GatheredCallee) {
        work.first_run().call_start = self.batches.intake.handling.doubt.call_start();
        work.claims_if_several().for_each(|claim| claim.calls.batch_began());
        self.pending.timer.interrupt();

        let answer = self
            .pending
            .call(work, callee, |callee, work, wrapped| Ok(callee.call_with_batch(work.runs(), wrapped)));
        if let Some((work, result)) = answer {
            self.ended(work, PendingOutcome::Answer(result));
        }
    }

    /// Continues after a call or a wait.
    fn ended(&mut self, work: Work, outcome: PendingOutcome) {
        work.claims_if_several().for_each(|claim| claim.calls.batch_ended());

        match (work, outcome) {
            (Work::Batch(batch), PendingOutcome::Answer(result)) => self.batches.answered(batch, result),
            (Work::Batch(_), PendingOutcome::Time | PendingOutcome::Letter) => {
                unreachable!("a batch waits only for its call")
            }
            (Work::Alone(alone), PendingOutcome::Time) => self.batches.ready.push_back(alone),
            (Work::Alone(alone), PendingOutcome::Letter) => self.batches.retire(&alone),
            (Work::Alone(mut alone), PendingOutcome::Answer(result)) => {
                self.batches.end_attempt(std::slice::from_mut(&mut alone), result.is_ok());
                match result {
                    Ok(()) => self.batches.retire(&alone),
                    Err(error) => self.failed(alone, Some(&error)),
                }
            }
        }
    }

    /// Applies the failure policy. `error` is absent if the record has ended an earlier handler instance.
    fn failed(&mut self, mut alone: Box<QueuedRun>, error: Option<&HandlerError>) {
        match self.batches.record_failed(&mut alone, error) {
            Some(awaited) => self.pending.wait(Work::Alone(alone), awaited),
            None => self.batches.retire(&alone),
        }
    }
}

impl Drop for GatheringDriver {
    fn drop(&mut self) {
        for (work, result) in self.pending.take_last_results() {
            self.ended(work, PendingOutcome::Answer(result));
        }

        let cancelled = self.pending.cancel();
        for call in &cancelled {
            call.records.claims_if_several().for_each(|claim| claim.calls.batch_ended());
        }
        self.batches.close(&cancelled);
    }
}
