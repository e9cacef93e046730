//! Ends a driver's poll early, so that the actor's other streams and its messages wait only briefly.
//!
//! Suppose that eight streams have a backlog, and that each record blocks for 5 ms. If each poll lasted for a
//! partition's whole turn, a retry would wait for 0.7 s at each of its steps.

use std::task::{Context as Task, Poll};
use std::time::Duration;

use crate::actors::stream_queue::delivery::handler::answer::Answer;
use crate::actors::stream_queue::delivery::handler::{Call, Callee, Drive, LazyCall, OwnCall};
use crate::base::clock::{self, Tick};
use crate::data::record::HandlerResult;

/// After this time, a poll begins no further call.
const LONGEST_STEP: Duration = Duration::from_millis(10);

/// Polls `driver` for one step.
pub(super) fn poll<D: Drive>(
    driver: &mut D,
    actor: &mut impl Call<D::Message>,
    task: &mut Task<'_>,
) -> Poll<()> {
    let mut actor = InShortStep { actor, ends: clock::tick() + LONGEST_STEP };
    let polled = driver.poll(&mut actor, task);

    // The driver may take the step's end for a `ctx.wait`, after which actix would poll it unasked.
    if actor.is_over() {
        task.waker().wake_by_ref();
    }
    polled
}

/// An actor that seems to wait once the step is over.
struct InShortStep<'a, C> {
    actor: &'a mut C,
    ends: Tick,
}

impl<C> InShortStep<'_, C> {
    #[inline]
    fn is_over(&self) -> bool {
        clock::tick() >= self.ends
    }
}

impl<C: Callee> Callee for InShortStep<'_, C> {
    #[inline]
    fn is_waiting(&self) -> bool {
        self.actor.is_waiting() || self.is_over()
    }

    fn is_stopping(&self) -> bool {
        self.actor.is_stopping()
    }

    #[inline]
    fn poll_own(&mut self, call: &mut OwnCall, task: &mut Task<'_>) -> Poll<HandlerResult> {
        self.actor.poll_own(call, task)
    }
}

impl<M, C: Call<M>> Call<M> for InShortStep<'_, C> {
    #[inline(always)]
    fn call(&mut self, message: M) -> Answer {
        self.actor.call(message)
    }

    fn call_lazily(&mut self, message: M) -> LazyCall {
        self.actor.call_lazily(message)
    }
}
