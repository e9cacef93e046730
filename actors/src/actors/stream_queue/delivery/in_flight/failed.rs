//! The failure of one record while others are in flight.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use kafka_troupe_proto::health::ACTOR_ENDED;

use super::{Awaited, Extent, Intake};
use crate::actors::stream_queue::failure::ended_actor::halt_for_ended_actor;
use crate::actors::stream_queue::failure::failing::stopped_with;
use crate::actors::stream_queue::failure::policy::{Cause, FailureOutcome, Marks};
use crate::actors::stream_queue::queue::not_ready::until_ready;
use crate::actors::stream_queue::{Ending, FailedWith, Failure, Mode, panic_error};
use crate::data::record::decoder::DecodeError;
use crate::data::record::{HandlerError, Record};
use crate::data::registry::{Halt, HaltReason, OwnedPartition};

/// The failed attempts at one record.
#[derive(Clone, Default)]
pub(crate) struct Attempts {
    pub(crate) failures: u32,
    marks: Marks,
    /// The last attempt ended the handler, so the policy must decide before the next delivery.
    pub(crate) ended_handler: bool,
    /// How it did so. Boxed, because each record in flight has this field.
    ending: Option<Box<Ending>>,
}

impl Attempts {
    /// Continues with what an earlier handler instance has left. The end of a handler during a batch of several records
    /// counts against none of them.
    pub(crate) fn inherit(known: &FailedWith) -> Self {
        if known.records != 1 {
            return Self::default();
        }

        let FailedWith { failures, marks, ended_handler, .. } = *known;
        let ending = ended_handler.then(|| Box::new(known.ending.clone()));
        Self { failures, marks, ended_handler, ending }
    }

    /// What the next handler instance must know. A record that only awaits a retry needs this too, or a handler that returns
    /// an error and then stops would never exhaust its retries.
    pub(crate) fn bequeath(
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
            ..FailedWith::new(Arc::clone(claim), offset, offset + 1, 1)
        }
    }
}

/// Runs a decoder. Its panic is the error of one record, because it must not cancel the others.
#[inline]
pub(crate) fn decode<T>(decode: impl FnOnce() -> Result<T, DecodeError>) -> Result<T, HandlerError> {
    match catch_unwind(AssertUnwindSafe(decode)) {
        Ok(decoded) => Ok(decoded?),
        Err(panic) => Err(panic_error("decoder", &*panic)),
    }
}

impl Intake {
    /// Applies the policy to a record. `error` is absent if the record has ended an earlier handler instance. Returns what
    /// the record waits for, or `None` if the caller must [forget](Self::forget) it.
    #[cold]
    pub(crate) fn failed(
        &mut self,
        record: &Record,
        extent: Extent,
        attempts: &mut Attempts,
        error: Option<&HandlerError>,
    ) -> Option<Awaited> {
        let (claim, round, offset) = (record.claim()?, extent.origin.round, record.offset());
        if let Some(not_ready) = error.and_then(HandlerError::not_ready) {
            let ready =
                || Awaited::Time(Box::pin(until_ready(not_ready, claim, round, offset, self.queue.clone())));
            // a drain does not wait for the decoder
            return claim.gate.is_current(round).then(ready);
        }
        attempts.failures = attempts.failures.saturating_add(error.is_some().into());
        attempts.ended_handler = false;
        let ending = attempts.ending.take().unwrap_or_default();
        let why = error.map_or_else(|| ending.reason(), |error| format!("{error:#}"));
        let failure = Failure { partition: Arc::clone(claim), offset, why, attempts: attempts.failures };
        // a record that was rewound meanwhile is delivered again
        let is_current = self.claims.is_current(extent.origin);
        let mut records = || is_current.then(|| record.clone()).into_iter().collect();
        match self.policy.execute(failure, Cause::of(error), &mut attempts.marks, &mut records) {
            FailureOutcome::RetryAfter(delay) => return Some(Awaited::after(delay, claim, round)),
            FailureOutcome::GivenUp => {
                self.finish(extent, record.size());
                if is_current && matches!(self.handling.mode, Mode::Concurrent(_)) {
                    return Awaited::letter_of_key(claim, offset, round);
                }
                if is_current && claim.positions.with(|outbox| outbox.awaits_letter()) {
                    return Some(Awaited::letter(claim));
                }
            }
            FailureOutcome::PartitionStopped(failure) => halt(&failure),
            // the record will be redelivered under a new claim, so the stream continues
            FailureOutcome::StreamStopped(_) | FailureOutcome::ActorEnded if claim.gate.is_closed() => {}
            FailureOutcome::ActorEnded => {
                self.claims.partitions().for_each(|partition| halt_for_ended_actor(partition, ACTOR_ENDED));
            }
            FailureOutcome::StreamStopped(failure) => {
                halt(&failure);
                let others = self.claims.partitions().filter(|it| !Arc::ptr_eq(it, claim));
                others.for_each(|it| it.gate.halt(HaltReason::Failed, Halt::now(&stopped_with(&failure))));
            }
        }
        None
    }
}

/// Halts the partition before the queue reads its mailbox, so that no other record starts meanwhile.
fn halt(failure: &Failure) {
    let Failure { partition, offset, why, attempts } = failure;
    let halt = Halt { offset: Some(*offset), attempts: *attempts, ..Halt::now(why) };
    partition.gate.halt(HaltReason::Failed, halt);
}
