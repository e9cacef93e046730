//! The failure path of both drivers: consults the failure policy, records the outcome and writes dead letters. The
//! drivers only schedule the resulting [`Action`].

use std::sync::Arc;
use std::time::Duration;

use actix::System;
use kafka_troupe_proto::group::{Decision, FailurePolicy, InFlight};

use super::Failure;
use crate::data::record::{Detached, HandlerError, Record};
use crate::services::dead_letters::{DeadLetterError, DeadLetters, Written};

/// The reason of a failure that ended the handler.
pub(super) const HANDLER_ENDED: &str = "the handler panicked or stopped without returning a result";

/// The delivery settings of a subscription.
#[derive(Clone, Debug, Default)]
pub(crate) struct Handling {
    pub(crate) on_failure: FailurePolicy,
    pub(crate) in_flight: InFlight,
    pub(crate) batched: bool,
    /// The handler is an existing actor, which may run on another thread than its stream.
    pub(crate) attached: bool,
}

/// What a driver must do with a failed record.
pub(super) enum Action {
    RetryAfter(Duration),
    Skip,
    DeadLetter(PendingLetter),
    StopPartition,
    StopStream,
}

impl Handling {
    /// Resolves a failure. `error` is absent if the record ended the handler.
    pub(super) fn resolve(
        &self,
        failure: &Failure,
        error: Option<&HandlerError>,
        letters: Option<&DeadLetters>,
    ) -> Action {
        let problems = &failure.partition.problems;
        let action = match (self.decide(failure, error), letters) {
            (Decision::RetryAfter(delay), _) => {
                // Between attempts the record is neither stuck nor halted, so nothing else shows it in the status.
                problems.set_retry(failure.offset, failure.attempts, &failure.why);
                tracing::warn!(%failure, ?delay, "the record could not be handled; retrying");
                return Action::RetryAfter(delay);
            }
            (Decision::Skip, _) => Action::Skip,
            (Decision::DeadLetter(topic), Some(letters)) => Action::DeadLetter(PendingLetter {
                letters: letters.clone(),
                topic,
                failure: failure.clone(),
                tries: 0,
            }),
            (Decision::StopStream, _) => Action::StopStream,
            // Includes a dead letter without a writer: continuing would acknowledge a record that is stored nowhere.
            _ => Action::StopPartition,
        };
        problems.clear_retry(failure.offset);
        action
    }

    fn decide(&self, failure: &Failure, error: Option<&HandlerError>) -> Decision {
        if is_system_stopped() {
            // The actors that the handler needs are gone. The record stays unacknowledged for the next owner.
            return Decision::RetryAfter(Duration::from_secs(1));
        }
        if error.is_some_and(HandlerError::is::<Detached>) {
            // The record is not at fault.
            return Decision::StopStream;
        }
        // A handler may also return the decode error of an unrelated record.
        let key = &failure.partition.topic_partition;
        let is_undecodable = error.and_then(|it| it.undecodable_offset(key)) == Some(failure.offset);
        self.on_failure.decide(failure.attempts, is_undecodable)
    }
}

fn is_system_stopped() -> bool {
    System::try_current().is_some_and(|system| !system.arbiter().alive())
}

/// A dead letter that must be stored before its record is acknowledged.
pub(super) struct PendingLetter {
    letters: DeadLetters,
    topic: Arc<str>,
    pub(super) failure: Failure,
    /// Failed attempts to write the letter.
    tries: u32,
}

impl PendingLetter {
    pub(super) fn write(
        &self,
        record: &Record,
    ) -> impl Future<Output = Result<Written, DeadLetterError>> + use<> {
        self.letters.write(&self.topic, record, &self.failure.why, self.failure.attempts)
    }

    /// Reports a failed write, and returns the backoff before the next.
    pub(super) fn failed(&mut self, error: &DeadLetterError, policy: &FailurePolicy) -> Duration {
        self.tries = self.tries.saturating_add(1);
        let delay = policy.pause_after(self.tries);
        tracing::error!(%error, tries = self.tries, ?delay, "a dead letter could not be written; retrying");
        delay
    }

    /// Continues with the next record of a failed batch.
    pub(super) fn advance(&mut self, offset: i64) {
        (self.failure.offset, self.tries) = (offset, 0);
    }
}
