//! Writes the dead letter or the retry of a failed record, for both drivers.

use std::pin::Pin;
use std::task::{Context as Task, Poll, ready};
use std::time::Duration;

use actix::prelude::*;
use futures_util::future::BoxFuture;
use kafka_troupe_proto::group::FailurePolicy;

use super::failing::Postponed;
use super::turn::Wait;
use super::{DeadLettered, Failure, StreamQueue};
use crate::data::record::Record;
use crate::services::dead_letters::{DeadLetterError, DeadLetters, Route, Written};

/// A dead letter, or a record for a retry topic, that must be stored before its record is acknowledged.
#[derive(Clone)]
pub(super) struct PendingLetter {
    letters: DeadLetters,
    route: Route,
    pub(super) failure: Failure,
    /// Failed attempts to write the letter.
    tries: u32,
}

impl PendingLetter {
    pub(super) fn new(letters: DeadLetters, route: Route, failure: Failure) -> Self {
        Self { letters, route, failure, tries: 0 }
    }

    pub(super) fn write(&self, record: &Record, queue: &Addr<StreamQueue>) -> Writing {
        let write =
            Box::pin(self.letters.write_to(&self.route, record, &self.failure.why, self.failure.attempts));
        let resets = self.failure.partition.positions.resets();
        Writing(Some(Unanswered { letter: self.clone(), resets, write }), queue.clone())
    }

    /// Gives up the record, and tells the stream that its letter is stored.
    pub(super) fn report(&self, queue: &Addr<StreamQueue>) {
        self.failure.partition.give_up(self.failure.offset);
        let (failure, Route { topic, delay, .. }) = (self.failure.clone(), &self.route);
        let Some(delay) = delay else { return queue.do_send(DeadLettered(failure)) };
        tracing::warn!(%failure, %topic, ?delay, "the record could not be handled, and was moved to a retry topic");
        queue.do_send(Postponed(failure));
    }

    /// Reports a failed write, and returns the backoff before the next.
    pub(super) fn failed(&mut self, error: &DeadLetterError, policy: &FailurePolicy) -> Duration {
        self.failure.name();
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

/// A write whose result has not arrived. As a message, it has outlived its driver.
#[derive(Message)]
#[rtype(result = "()")]
struct Unanswered {
    letter: PendingLetter,
    /// The partition's count of resets when the write began.
    resets: u64,
    write: BoxFuture<'static, Result<Written, DeadLetterError>>,
}

/// One attempt to write a letter. If the handler ends meanwhile, the stream completes the attempt, because the next
/// handler would otherwise write the letter again.
pub(super) struct Writing(Option<Unanswered>, Addr<StreamQueue>);

impl Future for Writing {
    type Output = Result<Written, DeadLetterError>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Task<'_>) -> Poll<Self::Output> {
        let Some(unanswered) = &mut self.0 else { return Poll::Pending };
        let result = ready!(unanswered.write.as_mut().poll(task));
        self.0 = None;
        Poll::Ready(result)
    }
}

impl Drop for Writing {
    fn drop(&mut self) {
        if let Some(unanswered) = self.0.take().filter(|it| !it.letter.failure.partition.gate.is_closed()) {
            self.1.do_send(unanswered);
        }
    }
}

impl Handler<Unanswered> for StreamQueue {
    type Result = ();

    fn handle(&mut self, Unanswered { letter, resets, write }: Unanswered, ctx: &mut Self::Context) {
        let queue = ctx.address();
        let wait = Wait::begin(&letter.failure.partition, &queue);
        ctx.spawn(fut::wrap_future(async move {
            if write.await.is_ok() && letter.failure.partition.positions.resets() == resets {
                letter.report(&queue);
            }
            drop(wait);
        }));
    }
}
