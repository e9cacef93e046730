//! Calls a gathering handler with one batch at a time, and splits the batches that fail.
//!
//! A failed batch returns to the front of the queue, and each of its records is limited to batches of half that size. A
//! record whose limit is 1 takes the path of any record in flight, with its retries and dead letters. It fills its
//! partition's window, so the partition's later records wait in the window's only lane, and other partitions continue.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};

use actix::prelude::*;
use tokio::time::sleep;

use super::failed::failure;
use super::taken::Taken;
use super::{Call, Flow, InFlightDriver};
use crate::actors::stream_queue::Failure;
use crate::actors::stream_queue::answer::{Answer, Later};
use crate::actors::stream_queue::hold::{Delay, while_fenced};
use crate::actors::stream_queue::policy::{Action, Marks};
use crate::data::record::decoder::Decoder;
use crate::data::record::{ErrorKind, Gathered, HandlerError, HandlerResult, Record};
use crate::data::registry::Gate;

/// The batch that the handler has, or what the next one waits for.
pub(super) struct Batch<H: Actor> {
    pub(super) records: Vec<Taken>,
    pub(super) answer: Option<Later<H>>,
    /// The backoff after a transient error, or the wait for the lease.
    pub(super) delay: Option<Delay>,
    /// Consecutive transient errors.
    attempts: u32,
}

impl<H: Actor> Default for Batch<H> {
    fn default() -> Self {
        Self { records: Vec::new(), answer: None, delay: None, attempts: 0 }
    }
}

impl<H: Actor<Context = Context<H>>, D: Decoder> InFlightDriver<H, D> {
    /// One step for a gathering handler. Reading comes first, so that a batch takes every record that has arrived.
    pub(super) fn advance_gathering(
        &mut self,
        call: Call<H, Gathered<D::Output>>,
        act: &mut H,
        ctx: &mut Context<H>,
        task: &mut Task<'_>,
    ) -> Poll<Flow> {
        // lone records and batches take turns, or the retries of a few slow records would stop every partition
        let is_batch_owed = |this: &mut Self, task: &mut Task<'_>| {
            this.owed_to_new > 0 && this.poll_next_batch(task).is_ready()
        };
        if self.batch.answer.is_none()
            && self.windows.has_ready()
            && !is_batch_owed(self, task)
            && self.begin_ready(act, ctx)
        {
            return Poll::Ready(Flow::GoOn);
        }
        if let Some((slot, waker)) = self.pending.next_woken() {
            self.poll_slot(slot, &waker, act, ctx);
            return Poll::Ready(Flow::GoOn);
        }
        if !self.gathering.is_full(&self.windows.memory)
            && let Poll::Ready(flow) = self.proceed(act, ctx, task)
        {
            return Poll::Ready(flow);
        }
        if self.batch.answer.is_none() {
            ready!(self.poll_next_batch(task));
            self.owed_to_new = 0;
            let records = self.cut_batch();
            if let Some(records) = self.open_batch(records) {
                match call(act, records, ctx, &self.handling) {
                    Answer::Now(result) => self.batch_answered(result),
                    Answer::Later(later) => self.batch.answer = Some(later.within(self.handling.timeout)),
                }
            }
        }
        // an async call starts with its first poll, which must not wait until the next batch is read
        match self.batch.answer.as_mut().map(|answer| answer.poll(act, ctx, task)) {
            Some(Poll::Ready(result)) => self.batch_answered(result),
            Some(Poll::Pending) if self.gathering.is_full(&self.windows.memory) => return Poll::Pending,
            Some(Poll::Pending) => return self.proceed(act, ctx, task),
            None => {}
        }
        Poll::Ready(Flow::GoOn)
    }

    /// Ready when the next batch may be delivered.
    fn poll_next_batch(&mut self, task: &mut Task<'_>) -> Poll<()> {
        if !self.gathering.poll_ends(task)
            && let Some(delay) = &mut self.batch.delay
        {
            ready!(delay.as_mut().poll(task));
        }
        self.batch.delay = None;
        if self.windows.is_handler_full() {
            return Poll::Pending;
        }
        self.gathering.poll_due(&self.windows.memory, task)
    }

    /// Takes and decodes the next batch. It ends before a record that must be alone, which starts if it is the first.
    fn cut_batch(&mut self) -> Vec<(Taken, Record<D::Output>)> {
        let limits = self.gathering.limits;
        let (mut batch, mut most, mut bytes) = (Vec::new(), limits.most_records(), 0);
        while let Some(next) = self.gathering.front() {
            let must_wait = !self.windows.has_room(next.partition());
            if !must_wait {
                most = most.min(next.batch_limit).min(next.claim.credit.unit_limit.records());
                bytes += next.bytes;
                if !batch.is_empty() && (batch.len() >= most || bytes > limits.most_bytes()) {
                    break;
                }
            }
            let Some(mut taken) = self.gathering.pop() else { break };
            if must_wait || taken.batch_limit == 1 {
                let alone = self.windows.take(taken);
                self.windows.make_ready(alone);
                if must_wait { continue } else { break }
            }
            match self.decode(taken.record.clone()) {
                Ok(record) => batch.push((taken, record)),
                Err(error) => {
                    taken.blame(error);
                    self.gathering.put_back(vec![taken]);
                }
            }
        }
        batch
    }

    /// Checks the gates just before the call (INV-1), and returns the records that may be delivered, if there are any.
    fn open_batch(&mut self, batch: Vec<(Taken, Record<D::Output>)>) -> Option<Gathered<D::Output>> {
        let (mut records, mut batch) = (Vec::with_capacity(batch.len()), batch.into_iter());
        while let Some((taken, record)) = batch.next() {
            match self.claims.open(taken.origin, true) {
                Gate::Open => {
                    self.batch.records.push(taken);
                    records.push(record);
                }
                Gate::Halted | Gate::Closed => self.forget(&taken),
                Gate::Fenced => {
                    let (claim, round) = (Arc::clone(&taken.claim), taken.origin.round);
                    self.batch.delay = Some(Box::pin(async move {
                        // each further attempt would decode the batch again
                        while claim.gate.check(round) == Gate::Fenced {
                            while_fenced(&claim).await;
                        }
                    }));
                    let rest = batch.by_ref().map(|(taken, _)| taken);
                    self.gathering.put_back([taken].into_iter().chain(rest).collect());
                }
            }
        }
        (!records.is_empty()).then(|| Gathered::new(records))
    }

    fn batch_answered(&mut self, result: HandlerResult) {
        self.batch.answer = None;
        let mut records = std::mem::take(&mut self.batch.records);
        let attempts = std::mem::take(&mut self.batch.attempts).saturating_add(1);
        records.iter().for_each(|taken| self.claims.answered(taken.origin));
        // before any acknowledgement, because the output of one record may summarise the earlier ones
        records.iter_mut().for_each(|taken| taken.end_attempt(result.is_ok()));
        match result {
            Ok(()) => {
                // the first record acknowledges all of its partition's, so that no transaction ends among them
                records.iter().rev().for_each(|taken| _ = self.finish(taken));
                records.iter().for_each(|taken| self.forget(taken));
            }
            Err(error) => self.batch_failed(records, error, attempts),
        }
    }

    /// Returns the records to the queue, with the limits of their next batches.
    #[cold]
    fn batch_failed(&mut self, mut records: Vec<Taken>, error: HandlerError, attempts: u32) {
        let count = records.len();
        let is_at_fault = |taken: &&mut Taken| {
            let (key, offset) = (taken.partition(), taken.record.offset());
            count == 1 || error.named_offset(key).or_else(|| error.undecodable_offset(key)) == Some(offset)
        };
        if let Some(taken) = records.iter_mut().find(is_at_fault) {
            taken.blame(error);
            return self.gathering.put_back(records);
        }
        let is_transient = error.kind() == Some(ErrorKind::Transient);
        let limit = if is_transient { count } else { count.div_ceil(2) };
        records.iter_mut().for_each(|taken| taken.batch_limit = limit);
        if is_transient {
            return self.retry_batch(records, &error, attempts);
        }
        let failure = failure(&records[0], format!("{error:#}"));
        tracing::warn!(records = count, why = failure.why, "a batch could not be handled; splitting it");
        self.handling.meter.failed(&failure, Some(&error), true);
        self.gathering.put_back(records);
    }

    /// Retries the whole batch after a backoff, and reports the first record of each partition as retried.
    fn retry_batch(&mut self, records: Vec<Taken>, error: &HandlerError, attempts: u32) {
        let why = format!("in a batch of {} records: {error:#}", records.len());
        let mut partitions = BTreeSet::new();
        let mut firsts = records.iter().filter(|taken| partitions.insert(taken.partition()));
        if let Some(first) = firsts.next() {
            let failure = Failure { attempts, ..failure(first, why.clone()) };
            let action = self.handling.resolve(&failure, Some(error), &mut Marks::default(), None);
            if let Action::RetryAfter(delay) = action {
                self.batch.delay = Some(Box::pin(sleep(delay)));
            }
        }
        firsts.for_each(|it| it.claim.problems.set_retry(it.record.offset(), attempts, &why));
        self.batch.attempts = attempts;
        self.gathering.put_back(records);
        // a drain does not wait for a backoff
        self.gathering.take_ended().iter().for_each(|taken| self.forget(taken));
    }
}
