//! Wraps an actor, so that each of its calls is an attempt of its [`Session`].

use std::sync::Arc;
use std::task::{Context as Task, Poll, Waker, ready};

use crate::actors::stream_queue::StreamHandling;
use crate::actors::stream_queue::delivery::handler::answer::{Answer, Later};
use crate::actors::stream_queue::delivery::handler::{Call, Callee, Decoding, LazyCall, OwnCall, wrapping};
use crate::actors::stream_queue::delivery::partition_actors::host::EndOfCall;
use crate::actors::stream_queue::delivery::sequential::callee::{CallOrDecodeError, ChunkCallee};
use crate::actors::stream_queue::errors::cause::Postponed;
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerResult, Record};
use crate::data::registry::OwnedPartition;
use crate::services::state::{Session, Timer};

/// The running actor of a partition with durable state, with its decoder.
pub(super) trait StateCallee: ChunkCallee {
    /// Begins the call of a timer.
    fn fire(&mut self, timer: Timer) -> Answer;

    /// Decodes a record, and begins its call. `wrapped` is the result of [`wrapping::if_wanted`].
    fn deliver(&mut self, record: Record, wrapped: Option<&StreamHandling>) -> CallOrDecodeError;
}

impl<D: Decoder, H: Call<Record<D::Output>> + Call<Timer>> StateCallee for Decoding<'_, &D, H> {
    fn fire(&mut self, timer: Timer) -> Answer {
        self.handler.call(timer)
    }

    fn deliver(&mut self, record: Record, wrapped: Option<&StreamHandling>) -> CallOrDecodeError {
        let decoded = record.decode_with(self.decoder)?;
        Ok(wrapping::call(self.handler, decoded, wrapped))
    }
}

/// An actor, lent to its driver for one poll.
pub(super) struct InAttempts<'a, H> {
    pub(super) actor: &'a mut H,
    pub(super) session: &'a Session,
    pub(super) claim: &'a Arc<OwnedPartition>,
}

/// A call that has not answered yet. Dropping it, as a timeout does, fails its attempt.
struct PendingCall {
    answer: Later,
    /// `None` once the call has answered.
    session: Option<Session>,
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        if let Some(session) = &self.session {
            session.abandon_call();
        }
    }
}

impl<H: Callee> InAttempts<'_, H> {
    /// Makes a call, during which the actor may write and emit.
    #[inline(always)]
    fn attempt(&mut self, call: impl FnOnce(&mut H) -> Answer) -> Answer {
        self.claim.actor.set_calling(true);
        let answer = call(self.actor);
        self.claim.actor.set_calling(false);

        match answer {
            Answer::Now(result) => Answer::Now(end_call(self.session, result)),
            Answer::Later(later) => pending(later, self.actor.is_waiting(), self.session, self.claim),
        }
    }
}

/// A failure of the disk uses up no attempt of a record.
#[inline(always)]
fn end_call(session: &Session, result: HandlerResult) -> HandlerResult {
    session.end_call(result).map_err(|error| if session.has_disk_failed() { Postponed.into() } else { error })
}

fn pending(mut answer: Later, is_waiting: bool, session: &Session, claim: &Arc<OwnedPartition>) -> Answer {
    // Actix itself polls an `AtomicResponse`, and nothing else of the actor runs until that has answered.
    let is_atomic = is_waiting && answer.wake_on_answer(&Waker::from(Arc::new(EndOfCall(Arc::clone(claim)))));
    claim.actor.set_calling(is_atomic);

    let call = PendingCall { answer, session: Some(session.clone()) };
    Answer::Later(Later::Own(Box::new(call)))
}

impl<H: Callee> Callee for InAttempts<'_, H> {
    /// A full seal also ends the driver's poll.
    #[inline]
    fn is_waiting(&self) -> bool {
        self.actor.is_waiting() || self.session.is_seal_full()
    }

    fn is_stopping(&self) -> bool {
        self.actor.is_stopping()
    }

    fn poll_own(&mut self, call: &mut OwnCall, task: &mut Task<'_>) -> Poll<HandlerResult> {
        let call: &mut PendingCall = call.downcast_mut().expect("this wrapper has begun the call");

        // Nothing of the actor may run while it waits, and an `AtomicResponse` must keep its waker.
        if self.actor.is_waiting() {
            task.waker().wake_by_ref();
            return Poll::Pending;
        }

        self.claim.actor.set_calling(true);
        let polled = call.answer.poll(self.actor, task);
        self.claim.actor.set_calling(false);

        let result = ready!(polled);
        call.session = None;
        Poll::Ready(end_call(self.session, result))
    }
}

impl<T, H: Call<Record<T>>> Call<Record<T>> for InAttempts<'_, H> {
    #[inline(always)]
    fn call(&mut self, record: Record<T>) -> Answer {
        self.session.begin_record(record.undecoded());
        self.attempt(|actor| actor.call(record))
    }

    fn call_lazily(&mut self, _: Record<T>) -> LazyCall {
        unreachable!("a partition's actor has one call at a time, and so has no suspects")
    }
}

impl<H: Call<Timer>> Call<Timer> for InAttempts<'_, H> {
    fn call(&mut self, timer: Timer) -> Answer {
        match self.session.begin_timer(&timer) {
            Ok(()) => self.attempt(|actor| actor.call(timer)),
            failed => Answer::Now(end_call(self.session, failed)),
        }
    }

    fn call_lazily(&mut self, _: Timer) -> LazyCall {
        unreachable!("only the calls of records are isolated")
    }
}
