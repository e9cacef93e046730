//! Applies the failure policy when one of several records in flight fails.

use std::sync::Arc;
use std::time::Duration;

use actix::Actor;
use kafka_troupe_proto::group::Decision;

use super::InFlightDriver;
use super::taken::{Awaited, Taken};
use crate::dead_letters::{DeadLetterError, DeadLetters, Written};
use crate::decoder::Decoder;
use crate::handler_result::HandlerError;
use crate::registry::{Halt, HaltReason};
use crate::stream_queue::failing::{FailedWith, stopped_with};
use crate::stream_queue::{DeadLettered, Failure, PartitionFailed, Skipped, StreamFailed};

/// A dead letter that must be stored before its record is acknowledged.
pub(super) struct LetterJob {
    letters: DeadLetters,
    topic: Arc<str>,
    why: String,
    /// Failed attempts to write the letter.
    tries: u32,
}

impl<H: Actor, D: Decoder> InFlightDriver<H, D> {
    /// Applies the policy to a handler error. Returns the record that can start next, if any.
    #[cold]
    pub(super) fn failed(&mut self, mut taken: Taken, error: &HandlerError) -> Option<Taken> {
        taken.failures = taken.failures.saturating_add(1);
        let (place, record) = (error.place(), &taken.record);
        let is_its_own = place == Some((record.topic(), record.partition(), record.offset()));
        let decision = self.handling.decide(taken.failures, error, is_its_own);
        self.carry_out(decision, taken, format!("{error:#}"))
    }

    /// Applies the policy to a record that ended an earlier handler instance.
    #[cold]
    pub(super) fn failed_before(&mut self, mut taken: Taken) -> Option<Taken> {
        taken.ended_handler = false;
        let why = "the handler panicked or stopped without returning a result".to_owned();
        let decision = self.handling.decide_after(taken.failures, false);
        self.carry_out(decision, taken, why)
    }

    fn carry_out(&mut self, decision: Decision, mut taken: Taken, why: String) -> Option<Taken> {
        let failure = failure(&taken, why);
        failure.decided(&decision);
        self.windows.failed(&mut taken);
        match (decision, self.letters.clone()) {
            (Decision::RetryAfter(delay), _) => {
                tracing::warn!(%failure, ?delay, "the record could not be handled; retrying");
                self.wait_for(delay, taken);
                return None;
            }
            (Decision::DeadLetter(topic), Some(letters)) => {
                taken.letter_job = Some(Box::new(LetterJob { letters, topic, why: failure.why, tries: 0 }));
                return Some(taken);
            }
            (Decision::Skip, _) => {
                // the skip is reported even if the claim has closed and the record may be redelivered
                if self.finish(&taken) {
                    self.queue.do_send(Skipped(failure));
                }
            }
            // the record will be redelivered under a new claim, so the stream continues
            (Decision::StopStream, _) if failure.partition.is_closed() => {}
            (Decision::StopStream, _) => {
                halt(&failure);
                self.halt_others(&failure);
                self.queue.do_send(StreamFailed(failure));
            }
            // also for a dead letter without a writer: continuing would acknowledge a record that is stored nowhere
            _ => {
                halt(&failure);
                self.queue.do_send(PartitionFailed(failure));
            }
        }
        self.retire(taken)
    }

    /// Halts the other active partitions now, so that no record starts before the queue handles `StreamFailed`.
    fn halt_others(&self, failure: &Failure) {
        let others = self.claims.partitions().filter(|it| !Arc::ptr_eq(it, &failure.partition));
        others.for_each(|it| it.halt(HaltReason::Failed, Halt::asked_for(&stopped_with(failure))));
    }

    pub(super) fn wait_for(&mut self, delay: Duration, taken: Taken) {
        let time = Awaited::after(delay, &taken);
        self.wait(taken, time);
    }

    /// Starts writing a dead letter. The partition is held until [`letter_answered`](Self::letter_answered).
    #[cold]
    pub(super) fn write_letter(&mut self, taken: Taken) {
        let Some(LetterJob { letters, topic, why, .. }) = taken.letter_job.as_deref() else { return };
        let letter = letters.write(topic, &taken.record, why, taken.failures);
        self.wait(taken, Awaited::Letter(Box::pin(letter)));
    }

    /// Acknowledges the record if its dead letter was stored, and otherwise schedules another write.
    #[cold]
    pub(super) fn letter_answered(
        &mut self,
        mut taken: Taken,
        result: Result<Written, DeadLetterError>,
    ) -> Option<Taken> {
        self.claims.answered(taken.origin);
        let letter_job = taken.letter_job.as_mut()?;
        if let Err(error) = result {
            letter_job.tries = letter_job.tries.saturating_add(1);
            let (tries, delay) = (letter_job.tries, self.handling.on_failure.pause_after(letter_job.tries));
            tracing::error!(%error, tries, ?delay, "a dead letter could not be written; retrying");
            self.wait_for(delay, taken);
            return None;
        }
        let why = std::mem::take(&mut letter_job.why);
        let failure = failure(&taken, why);
        if self.finish(&taken) {
            self.queue.do_send(DeadLettered(failure));
        }
        self.retire(taken)
    }

    /// The failures to pass to the next handler instance. The handler's end is blamed on the record being called or
    /// polled, or on the only one in flight. Records that await a retry are included, or a handler that returns an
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
        let failed = others.filter(|taken| taken.failures > 0).map(|taken| failed_with(taken, false));
        failed.chain(ended.map(|taken| failed_with(taken, true))).collect()
    }
}

fn failed_with(taken: &Taken, ended_handler: bool) -> FailedWith {
    let (partition, offset) = (Arc::clone(&taken.claim), taken.record.offset());
    let failures = taken.failures.saturating_add(ended_handler.into());
    FailedWith { partition, offset, next: offset + 1, records: 1, failures, ended_handler, last: None }
}

fn failure(taken: &Taken, why: String) -> Failure {
    let partition = Arc::clone(&taken.claim);
    Failure { partition, offset: taken.record.offset(), why, attempts: taken.failures }
}

/// Halts the partition before the queue is notified, because the next chunk may already have been requested.
fn halt(failure: &Failure) {
    let Failure { partition, offset, why, attempts } = failure;
    let halt = Halt { offset: Some(*offset), attempts: *attempts, ..Halt::asked_for(why) };
    partition.halt(HaltReason::Failed, halt);
}
