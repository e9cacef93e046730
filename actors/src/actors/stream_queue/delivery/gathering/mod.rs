//! Drives a handler of gathered batches. `backlog.rs` queues the records, and `batches.rs` forms and settles the batches.
//!
//! All books are kept for a [piece](Piece), which is a run of records, and only a limit or a failure divides one.

mod backlog;
mod batches;
mod piece;

use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};

use actix::fut::ActorFuture;
use actix::prelude::*;
use kafka_troupe_proto::group::Gather;
use tokio::task::coop::has_budget_remaining;

use super::factory::DriverParts;
use super::hold::FENCED_RETRY;
use super::in_flight::{Awaited, Outcome, Pending, Run, decode};
use crate::actors::stream_queue::queue::turn::OwnTurns;
use crate::data::record::decoder::Decoder;
use crate::data::record::{Gathered, HandlerError, HandlerResult, Record};
use crate::data::registry::Gate;
use batches::{Batches, Decoded, Work};
use piece::Piece;

/// How many steps and records pass before the handler's mailbox is served.
const WORK_PER_POLL: usize = 256;

pub(super) struct GatheringDriver<H: Actor<Context = Context<H>>, D> {
    decoder: Arc<D>,
    batches: Batches,
    pending: Pending<H, Work>,
    /// Lone records and batches take turns, or the retries of a few slow records would stop every partition.
    is_batch_owed: bool,
    ready_turns: OwnTurns,
}

impl<H, D: Decoder> GatheringDriver<H, D>
where
    H: Actor<Context = Context<H>> + Handler<Gathered<D::Output>, Result: 'static>,
{
    pub(super) fn new(parts: DriverParts, decoder: Arc<D>, limits: Gather) -> Self {
        let (pending, batches) = (Pending::new(&parts.handling), Batches::new(parts, limits));
        Self { decoder, batches, pending, is_batch_owed: false, ready_turns: OwnTurns::default() }
    }

    /// One step, which returns the records of the batch that it has begun. Reading comes before a batch, so that the batch
    /// takes every record that has arrived.
    fn advance(&mut self, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<usize> {
        let has_place = self.pending.calls() < self.batches.limits.most_in_flight();
        if !self.batches.ready.is_empty() && !self.pending.has_new() {
            ready!(self.ready_turns.poll(task));
            if has_place
                && !(self.is_batch_owed && self.batches.poll_due(task).is_ready())
                && let Some(piece) = self.batches.ready.pop_front()
            {
                self.is_batch_owed = true;
                self.begin_alone(piece, act, ctx);
                return Poll::Ready(0);
            }
        }
        let polled = self.pending.poll_next(act, ctx);
        if let Some(Poll::Ready((work, outcome))) = polled {
            self.ended(work, outcome);
            return Poll::Ready(0);
        }
        // a call that keeps waking itself must not keep other batches from being read and begun
        if self.batches.poll_read(task).is_ready() {
            Poll::Ready(0)
        } else if has_place && self.batches.poll_due(task).is_ready() {
            Poll::Ready(self.begin_batch(act, ctx))
        } else if polled.is_some() {
            Poll::Ready(0)
        } else {
            Poll::Pending
        }
    }

    fn begin_batch(&mut self, act: &mut H, ctx: &mut Context<H>) -> usize {
        self.is_batch_owed = false;
        let mut decoded =
            Records { decoder: &*self.decoder, records: Vec::with_capacity(self.batches.next_length()) };
        let (batch, length) = (self.batches.form(&mut decoded), decoded.len());
        if length > 0 {
            self.call(Work::Batch(batch), decoded.records, act, ctx);
        }
        length
    }

    fn begin_alone(&mut self, mut piece: Box<Piece>, act: &mut H, ctx: &mut Context<H>) {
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
                let error = piece.error.take();
                match error.map_or_else(|| decode(|| piece.run.record(0).decode_with(&*self.decoder)), Err) {
                    Ok(record) => self.call(Work::Alone(piece), vec![record], act, ctx),
                    Err(error) => self.ended(Work::Alone(piece), Outcome::Answer(Err(error))),
                }
            }
        }
    }

    fn call(&mut self, work: Work, records: Vec<Record<D::Output>>, act: &mut H, ctx: &mut Context<H>) {
        self.pending.timer.interrupt();
        if let Some((work, result)) = self.pending.call(work, Gathered::new(records), act, ctx) {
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

impl<H, D: Decoder> ActorFuture<H> for GatheringDriver<H, D>
where
    H: Actor<Context = Context<H>> + Handler<Gathered<D::Output>, Result: 'static>,
{
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<()> {
        let (this, mut work) = (&mut *self, 0);
        this.pending.register(task.waker());
        while let Poll::Ready(records) = this.advance(act, ctx, task) {
            if this.batches.intake.has_ended() {
                return Poll::Ready(());
            }
            work += 1 + records;
            let is_spent = work >= WORK_PER_POLL || !has_budget_remaining();
            // deliver nothing while the handler is in `ctx.wait` or is stopping
            if is_spent || ctx.waiting() {
                task.waker().wake_by_ref();
                break;
            }
        }
        this.batches.intake.rest();
        Poll::Pending
    }
}

impl<H: Actor<Context = Context<H>>, D> Drop for GatheringDriver<H, D> {
    fn drop(&mut self) {
        self.batches.close(&self.pending.cancel());
    }
}

struct Records<'d, D: Decoder> {
    decoder: &'d D,
    records: Vec<Record<D::Output>>,
}

impl<D: Decoder> Decoded for Records<'_, D> {
    fn len(&self) -> usize {
        self.records.len()
    }

    fn extend(&mut self, run: &Run) -> HandlerResult {
        decode(|| {
            run.records()
                .try_for_each(|record| record.decode_with(self.decoder).map(|it| self.records.push(it)))
        })
    }

    fn remove(&mut self, records: Range<usize>) {
        self.records.drain(records);
    }
}
