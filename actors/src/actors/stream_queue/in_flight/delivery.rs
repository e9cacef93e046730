//! Calls the handler with one record, and applies the result to the record's window and claim.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Context as Task, Poll, Waker};

use actix::prelude::*;

use super::InFlightDriver;
use super::taken::{Awaited, Outcome, Pending, Taken};
use crate::actors::stream_queue::answer::Answer;
use crate::actors::stream_queue::hold::FENCED_RETRY;
use crate::actors::stream_queue::holding_back::lacks_room;
use crate::actors::stream_queue::panic_error;
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerError, HandlerResult, Record};
use crate::data::registry::Gate;

impl<H: Actor<Context = Context<H>>, D: Decoder> InFlightDriver<H, D> {
    /// Delivers a record. If it finishes at once, the next record of its key becomes ready.
    pub(super) fn begin(&mut self, taken: Taken, act: &mut H, ctx: &mut Context<H>) {
        let next = self.deliver(taken, act, ctx);
        self.windows.make_ready(next);
    }

    fn deliver(&mut self, mut taken: Taken, act: &mut H, ctx: &mut Context<H>) -> Option<Taken> {
        match self.claims.open(taken.origin, self.gathers() && taken.failures == 0) {
            Gate::Open => {}
            Gate::Fenced => {
                self.wait_for(FENCED_RETRY, taken);
                return None;
            }
            Gate::Halted | Gate::Closed => return self.retire(taken),
        }
        if taken.ended_handler {
            self.claims.answered(taken.origin);
            return self.failed_before(taken);
        }
        if let Some(error) = taken.error.take() {
            return self.answered(taken, Err(error));
        }
        // the stream withholds a full partition's turns, but a record that has waited for its key needs none
        if self.handling.in_flight.is_by_key() && lacks_room(&taken.claim, taken.record.offset()) {
            self.claims.answered(taken.origin);
            let room = Awaited::room(&taken);
            self.wait(taken, room);
            return None;
        }
        let record = taken.record.clone();
        self.called = Some(taken);
        let record = self.decode(record);
        let answer = record.map(|record| (self.call)(act, record, ctx, &self.handling));
        let taken = self.called.take()?;
        match answer {
            Err(error) => self.answered(taken, Err(error)),
            Ok(Answer::Now(result)) => self.answered(taken, result),
            Ok(Answer::Later(later)) => {
                self.windows.delivered(&taken);
                self.wait(taken, Awaited::Answer(later.within(self.handling.timeout)));
                None
            }
        }
    }

    /// Decodes a record. A panic of the decoder is that record's error, because it must not cancel the other records.
    #[inline]
    pub(super) fn decode(&self, record: Record) -> Result<Record<D::Output>, HandlerError> {
        match catch_unwind(AssertUnwindSafe(|| record.decode_with(&*self.decoder))) {
            Ok(decoded) => Ok(decoded?),
            Err(panic) => Err(panic_error("decoder", &*panic)),
        }
    }

    /// Polls a pending record that was woken.
    pub(super) fn poll_slot(&mut self, slot: usize, waker: &Waker, act: &mut H, ctx: &mut Context<H>) {
        let mut task = Task::from_waker(waker);
        self.polled = Some(slot);
        let outcome = match self.pending.get_mut(slot) {
            Some(pending) => pending.what.poll(act, ctx, &mut task),
            None => Poll::Pending,
        };
        self.polled = None;
        let Poll::Ready(outcome) = outcome else { return };
        let Some(Pending { taken, .. }) = self.pending.take(slot) else { return };
        let next = match outcome {
            Outcome::Answer(result) => {
                self.windows.answered(&taken);
                self.answered(taken, result)
            }
            Outcome::Time => Some(taken),
            Outcome::Letter => self.retire(taken),
        };
        self.windows.make_ready(next);
    }

    /// Processes the handler's result. Returns the record that can start next, if any.
    fn answered(&mut self, mut taken: Taken, result: HandlerResult) -> Option<Taken> {
        self.claims.answered(taken.origin);
        taken.end_attempt(result.is_ok());
        match result {
            Ok(()) => {
                self.finish(&taken);
                self.retire(taken)
            }
            Err(error) => self.failed(taken, &error),
        }
    }

    /// Marks a record as finished; returns `false` if the result is stale.
    pub(super) fn finish(&mut self, taken: &Taken) -> bool {
        let acknowledged = self.claims.finish(taken.origin, taken.record.offset(), taken.size);
        if taken.failures > 0 {
            // clear the retry explicitly: earlier records in flight may hold back the acknowledged position
            taken.claim.problems.clear_retry(taken.record.offset());
        }
        self.tally.add_all(acknowledged.unwrap_or(0));
        acknowledged.is_some()
    }

    /// Removes a record from its window. Returns the next record of its key.
    pub(super) fn retire(&mut self, taken: Taken) -> Option<Taken> {
        self.forget(&taken);
        if self.gathers() {
            self.gathering.put_back(self.windows.take_waiting(taken.partition(), None));
            // a drain does not wait for the backoff of other partitions
            self.batch.delay.take_if(|_| taken.claim.gate.is_draining());
        }
        self.windows.finish(&taken)
    }

    /// Removes a record from its claim. Unless the record has finished, it is fetched again.
    pub(super) fn forget(&mut self, taken: &Taken) {
        let unreadable = self.claims.retire(taken.origin, taken.record.offset());
        self.report_unreadable(unreadable);
    }

    pub(super) fn wait(&mut self, taken: Taken, what: Awaited<H>) {
        self.pending.insert(Pending { taken, what });
    }
}
