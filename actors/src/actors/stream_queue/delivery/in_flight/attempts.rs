//! The failure of one record while others are in flight.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::health::ACTOR_ENDED;
use tokio::time::Instant;

use super::{Awaited, Extent, Intake};
use crate::actors::stream_queue::errors::cause::{Cause, is_no_attempt};
use crate::actors::stream_queue::errors::failed_record::stopped_with;
use crate::actors::stream_queue::failure::known_failures::Backoff;
use crate::actors::stream_queue::failure::lost_actor::halt_for_ended_actor;
use crate::actors::stream_queue::failure::not_ready::until_ready;
use crate::actors::stream_queue::failure::policy::{FailureOutcome, Marks};
use crate::actors::stream_queue::shared_actor::blame::INTERRUPTED;
use crate::actors::stream_queue::{Ending, FailedWith, Failure, Mode};
use crate::data::record::{HandlerError, Record};
use crate::data::registry::{Halt, HaltReason, OwnedPartition};

/// The failed attempts at one record.
#[derive(Clone, Default)]
pub(crate) struct Attempts {
    pub(crate) failures: u32,
    /// What the record's errors have said about themselves, such as being transient or permanent.
    marks: Marks,
    /// The last attempt ended the handler, so the policy must decide before the next delivery.
    pub(crate) ended_handler: bool,
    /// How it did so. Boxed, because each record in flight has this field.
    ending: Option<Box<Ending>>,
    /// The wait for the next attempt, which must outlast the end of the handler. Otherwise a neighbour that
    /// keeps ending the handler would use up this record's retries within a moment.
    backoff: Option<Box<Backoff>>,
}

impl Attempts {
    /// Continues with what an earlier handler instance has left. The end of a handler during a batch of
    /// several records counts against none of them.
    pub(crate) fn inherit(known: &FailedWith) -> Self {
        let backoff = known.backoff.map(Box::new);
        if known.records != 1 {
            return Self { backoff, ..Self::default() };
        }

        let FailedWith { failures, marks, ended_handler, .. } = *known;
        let ending = ended_handler.then(|| Box::new(known.ending.clone()));
        Self { failures, marks, ended_handler, ending, backoff }
    }

    pub(crate) fn begin_backoff(&mut self, length: Duration) {
        self.backoff = Some(Box::new(Backoff { began: Instant::now(), length }));
    }

    /// What remains of the last backoff. That is zero unless the backoff has begun under an earlier handler
    /// instance.
    #[inline]
    pub(crate) fn backoff_left(&self) -> Duration {
        match self.backoff.as_deref() {
            Some(backoff) => backoff.length.saturating_sub(backoff.began.elapsed()),
            None => Duration::ZERO,
        }
    }

    /// What the next handler instance must know. A record that only awaits a retry needs this too, or a
    /// handler that returns an error and then stops would never exhaust its retries.
    pub(crate) fn for_next_instance(
        &self,
        claim: &Arc<OwnedPartition>,
        offset: i64,
        has_ended_handler: bool,
    ) -> FailedWith {
        FailedWith {
            failures: self.failures.saturating_add(has_ended_handler.into()),
            marks: self.marks,
            ended_handler: self.ended_handler || has_ended_handler,
            ending: self.ending.as_deref().cloned().unwrap_or_default(),
            backoff: self.backoff.as_deref().copied(),
            ..FailedWith::new(Arc::clone(claim), offset)
        }
    }
}

impl Intake {
    /// Applies the policy to a record. `error` is absent if the record has ended an earlier handler instance.
    /// Returns what the record waits for, or `None` if the caller must [forget](Self::forget) it.
    #[cold]
    pub(crate) fn failed(
        &mut self,
        record: &Record,
        extent: Extent,
        attempts: &mut Attempts,
        error: Option<&HandlerError>,
    ) -> Option<Awaited> {
        let claim = record.claim()?;
        let round = extent.origin.round;
        let offset = record.offset();

        // Waiting for the decoder counts as no attempt.
        if let Some(not_ready) = error.and_then(HandlerError::not_ready) {
            // A drain does not wait for the decoder.
            if !claim.gate.is_current(round) {
                return None;
            }
            let ready = until_ready(not_ready, claim, round, offset, self.queue.clone());
            return Some(Awaited::Time(Box::pin(ready)));
        }

        if error.is_some_and(|error| is_no_attempt(error, claim)) {
            return claim.gate.is_current(round).then(|| Awaited::Time(Box::pin(std::future::ready(()))));
        }

        // An attempt that has ended the handler is already counted.
        if error.is_some() {
            attempts.failures = attempts.failures.saturating_add(1);
        }
        attempts.ended_handler = false;
        let ending = attempts.ending.take().unwrap_or_default();

        let why = match error {
            Some(error) => format!("{error:#}"),
            None if attempts.marks.is_transient(attempts.failures) => INTERRUPTED.to_owned(),
            None => ending.reason(),
        };
        let failure = Failure { partition: Arc::clone(claim), offset, why, attempts: attempts.failures };

        // A record that was rewound meanwhile is delivered again, so the policy must not skip it or write its
        // letter.
        let is_current = self.claims.is_current(extent.origin);
        let mut records = || if is_current { vec![record.clone()] } else { Vec::new() };

        match self.policy.execute(failure, Cause::of(error), &mut attempts.marks, &mut records) {
            FailureOutcome::RetryAfter(delay) => {
                attempts.begin_backoff(delay);
                return Some(Awaited::after(delay, claim, round));
            }
            FailureOutcome::GivenUp => {
                self.finish_given_up(extent);

                if is_current && matches!(self.handling.mode, Mode::Concurrent(_)) {
                    return Awaited::letter_of_key(claim, offset, round);
                }
                if is_current && claim.positions.with(|outbox| outbox.awaits_letter()) {
                    return Some(Awaited::letter(claim));
                }
            }
            FailureOutcome::PartitionStopped(failure) => halt(&failure),
            // The record will be redelivered under a new claim, so the stream continues.
            FailureOutcome::StreamStopped(_) | FailureOutcome::ActorEnded if claim.gate.is_closed() => {}
            FailureOutcome::ActorEnded => {
                for claim in self.claims.iter() {
                    halt_for_ended_actor(claim, ACTOR_ENDED);
                }
            }
            FailureOutcome::StreamStopped(failure) => {
                halt(&failure);

                for other in self.claims.iter().filter(|other| !Arc::ptr_eq(other, claim)) {
                    other.gate.halt(HaltReason::Failed, Halt::now(&stopped_with(&failure)));
                }
            }
        }
        None
    }
}

/// Halts the partition before the queue reads its mailbox, so that no other record starts meanwhile.
fn halt(failure: &Failure) {
    let Failure { partition: claim, offset, why, attempts } = failure;
    let halt = Halt { offset: Some(*offset), attempts: *attempts, ..Halt::now(why) };
    claim.gate.halt(HaltReason::Failed, halt);
}
