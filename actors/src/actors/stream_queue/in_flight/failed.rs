//! Applies the failure policy when one of several records in flight fails.

use std::sync::Arc;
use std::time::Duration;

use actix::{Actor, Context};

use super::InFlightDriver;
use super::taken::{Awaited, Taken};
use crate::actors::stream_queue::failing::stopped_with;
use crate::actors::stream_queue::known_failures::FailedWith;
use crate::actors::stream_queue::not_ready::until_ready;
use crate::actors::stream_queue::policy::{Action, HANDLER_ENDED};
use crate::actors::stream_queue::{Failure, PartitionFailed, Skipped, StreamFailed};
use crate::data::record::HandlerError;
use crate::data::record::decoder::Decoder;
use crate::data::registry::{Halt, HaltReason};

impl<H: Actor<Context = Context<H>>, D: Decoder> InFlightDriver<H, D> {
    /// Applies the policy to a handler error. Returns the record that can start next, if any.
    #[cold]
    pub(super) fn failed(&mut self, mut taken: Taken, error: &HandlerError) -> Option<Taken> {
        if let Some(not_ready) = error.not_ready() {
            let (claim, round) = (&taken.claim, taken.origin.round);
            // a drain does not wait for the decoder
            if !claim.gate.is_current(round) {
                return self.retire(taken);
            }
            let ready = until_ready(not_ready, claim, round, taken.record.offset(), self.queue.clone());
            self.wait(taken, Awaited::Time(Box::pin(ready)));
            return None;
        }
        taken.failures = taken.failures.saturating_add(1);
        self.carry_out(Some(error), taken, format!("{error:#}"))
    }

    /// Applies the policy to a record that ended an earlier handler instance.
    #[cold]
    pub(super) fn failed_before(&mut self, mut taken: Taken) -> Option<Taken> {
        taken.ended_handler = false;
        self.carry_out(None, taken, HANDLER_ENDED.to_owned())
    }

    fn carry_out(&mut self, error: Option<&HandlerError>, mut taken: Taken, why: String) -> Option<Taken> {
        let failure = failure(&taken, why);
        match self.handling.resolve(&failure, error, &mut taken.marks, self.letters.as_ref()) {
            Action::RetryAfter(delay) => {
                self.wait_for(delay, taken);
                return None;
            }
            // the record was rewound meanwhile, and is delivered again
            Action::DeadLetter(_) if !self.claims.is_current(taken.origin) => {}
            Action::DeadLetter(destination) => match destination.send(&taken.record, &failure, &self.queue) {
                Ok(()) => {
                    self.finish(&taken);
                    if taken.claim.positions.with(|it| it.awaits_letter()) {
                        let letter = Awaited::letter(&taken);
                        self.wait(taken, letter);
                        return None;
                    }
                }
                Err(failure) => {
                    halt(&failure);
                    self.queue.do_send(PartitionFailed(failure));
                }
            },
            Action::Skip => {
                // the skip is reported even if the claim has closed and the record may be redelivered
                if self.finish(&taken) {
                    taken.claim.give_up(failure.offset);
                    self.queue.do_send(Skipped(failure));
                }
            }
            // the record will be redelivered under a new claim, so the stream continues
            Action::StopStream if failure.partition.gate.is_closed() => {}
            Action::StopStream => {
                halt(&failure);
                self.halt_others(&failure);
                self.queue.do_send(StreamFailed(failure));
            }
            Action::StopPartition => {
                halt(&failure);
                self.queue.do_send(PartitionFailed(failure));
            }
        }
        self.retire(taken)
    }

    /// Halts the other active partitions now, so that no record starts before the queue handles `StreamFailed`.
    fn halt_others(&self, failure: &Failure) {
        let others = self.claims.partitions().filter(|it| !Arc::ptr_eq(it, &failure.partition));
        others.for_each(|it| it.gate.halt(HaltReason::Failed, Halt::now(&stopped_with(failure))));
    }

    pub(super) fn wait_for(&mut self, delay: Duration, taken: Taken) {
        let time = Awaited::after(delay, &taken);
        self.wait(taken, time);
    }

    /// The failures to pass to the next handler instance. The handler's end is blamed on the record being called or
    /// polled, on the only one in flight, or on its batch. Records that await a retry are included, or a handler that returns an
    /// error and then stops would never exhaust its retries.
    pub(super) fn failures(&self) -> Vec<FailedWith> {
        let polled = || self.pending.get(self.polled?).map(|pending| &pending.taken);
        let only = || {
            let mut all = self.pending.iter();
            let first = all.next().filter(|it| matches!(it.what, Awaited::Answer(_)))?;
            all.next().is_none().then_some(&first.taken)
        };
        let ended = self.called.as_ref().or_else(polled).or_else(only);
        let is_other = |taken: &&Taken| !ended.is_some_and(|it| std::ptr::eq(it, *taken));
        let others = self.pending.iter().map(|it| &it.taken).chain(self.windows.ready()).filter(is_other);
        let failed = others.chain(self.gathering.records()).filter_map(|taken| match taken.failures {
            0 if taken.batch_limit == usize::MAX => None,
            // the next instance halves this number, and so continues to split the batch
            0 => {
                let records = u32::try_from(taken.batch_limit).unwrap_or(u32::MAX).saturating_mul(2);
                Some(FailedWith { records, ..failed_with(taken, false) })
            }
            _ => Some(FailedWith { ended_handler: taken.ended_handler, ..failed_with(taken, false) }),
        });
        let records = u32::try_from(self.batch.records.len()).unwrap_or(u32::MAX);
        let batch = self.batch.records.iter().map(|taken| FailedWith { records, ..failed_with(taken, true) });
        failed.chain(ended.map(|taken| failed_with(taken, true))).chain(batch).collect()
    }
}

fn failed_with(taken: &Taken, ended_handler: bool) -> FailedWith {
    let (partition, offset) = (Arc::clone(&taken.claim), taken.record.offset());
    let failures = taken.failures.saturating_add(ended_handler.into());
    FailedWith {
        failures,
        marks: taken.marks,
        ended_handler,
        ..FailedWith::new(partition, offset, offset + 1, 1)
    }
}

pub(super) fn failure(taken: &Taken, why: String) -> Failure {
    let partition = Arc::clone(&taken.claim);
    Failure { partition, offset: taken.record.offset(), why, attempts: taken.failures }
}

/// Halts the partition before the queue is notified, because the next chunk may already have been requested.
fn halt(failure: &Failure) {
    let Failure { partition, offset, why, attempts } = failure;
    let halt = Halt { offset: Some(*offset), attempts: *attempts, ..Halt::now(why) };
    partition.gate.halt(HaltReason::Failed, halt);
}
