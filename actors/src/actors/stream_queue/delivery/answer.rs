//! Extracts a handler's result from its actix response, without a channel for the common response types.

use std::any::{Any, TypeId};
use std::future::{Future, pending};
use std::pin::Pin;
use std::task::{Context as Task, Poll, Waker, ready};
use std::time::Duration;

use actix::dev::MessageResponse;
use actix::prelude::*;
use tokio::sync::oneshot;
use tokio::time::{Sleep, sleep};
use tracing::Span;

use crate::actors::stream_queue::telemetry::handler_span::note;
use crate::data::record::HandlerResult;

/// A handler's result, ready or pending.
pub(crate) enum Answer<H: Actor> {
    /// `type Result = HandlerResult`.
    Now(HandlerResult),
    /// The handler is still running.
    Later(Later<H>),
}

/// A pending result. The driver polls the futures itself, which saves a task and a channel.
pub(crate) enum Later<H: Actor> {
    Future(ResponseFuture<HandlerResult>),
    ActorFuture(ResponseActFuture<H, HandlerResult>),
    /// Any other response, such as `AtomicResponse`.
    Channel(oneshot::Receiver<HandlerResult>),
    /// A pending result with its span. The span is entered for each poll, because other records run between polls.
    InSpan(Box<(Span, Self)>),
    /// A pending result with its time limit and the timer for it.
    Limited(Box<(Duration, Pin<Box<Sleep>>, Self)>),
}

/// The error of a call that exceeded the subscription's timeout.
#[derive(Debug, thiserror::Error)]
#[error("the handler timed out after {0:?}")]
pub(crate) struct TimedOut(Duration);

/// Whether dropping the future of a response of type `R` ends the call, as a timeout requires.
pub(crate) fn is_cancellable<H: Actor, R: 'static>() -> bool {
    let futures =
        [TypeId::of::<ResponseFuture<HandlerResult>>(), TypeId::of::<ResponseActFuture<H, HandlerResult>>()];
    futures.contains(&TypeId::of::<R>())
}

impl<H: Actor<Context = Context<H>>> Answer<H> {
    #[inline]
    pub(crate) fn of<M>(response: H::Result, ctx: &mut Context<H>) -> Self
    where
        M: Message<Result = HandlerResult>,
        H: Handler<M>,
        H::Result: 'static,
    {
        let mut response = Some(response);
        if let Some(result) = taken::<HandlerResult>(&mut response) {
            return Self::Now(result);
        }
        Self::Later(match taken::<ResponseFuture<HandlerResult>>(&mut response) {
            Some(future) => Later::Future(future),
            None => match taken::<ResponseActFuture<H, HandlerResult>>(&mut response) {
                Some(future) => Later::ActorFuture(future),
                None => {
                    let (answer, result) = oneshot::channel();
                    if let Some(response) = response {
                        response.handle(ctx, Some(answer));
                    }
                    Later::Channel(result)
                }
            },
        })
    }
}

/// The response, if it is a `T`.
fn taken<T: 'static>(response: &mut dyn Any) -> Option<T> {
    response.downcast_mut::<Option<T>>().and_then(Option::take)
}

impl<H: Actor<Context = Context<H>>> Later<H> {
    /// Drops the call's future and fails if the result takes longer than `timeout`, from now.
    #[inline(always)]
    pub(crate) fn within(self, timeout: Option<Duration>) -> Self {
        match timeout {
            Some(limit) => self.limited(limit),
            None => self,
        }
    }

    fn limited(self, limit: Duration) -> Self {
        match self {
            // The span records the timeout as the call's error.
            Self::InSpan(traced) => Self::InSpan(Box::new((traced.0, traced.1.limited(limit)))),
            // The call would keep running beside its retry.
            Self::Channel(_) => self,
            _ => Self::Limited(Box::new((limit, Box::pin(sleep(limit)), self))),
        }
    }

    /// Makes the call wake `waker` as soon as it has answered. Returns `false` unless a channel waits for that answer.
    pub(crate) fn wake_on_answer(&mut self, waker: &Waker) -> bool {
        match self {
            Self::InSpan(traced) => traced.1.wake_on_answer(waker),
            Self::Channel(result) if result.is_empty() => Pin::new(&mut tokio::task::unconstrained(result))
                .poll(&mut Task::from_waker(waker))
                .is_pending(),
            _ => false,
        }
    }

    /// Like [`poll`](Self::poll), without a call for a plain future.
    #[inline(always)]
    pub(crate) fn poll_inline(
        &mut self,
        act: &mut H,
        ctx: &mut Context<H>,
        task: &mut Task<'_>,
    ) -> Poll<HandlerResult> {
        match self {
            Self::Future(future) => future.as_mut().poll(task),
            Self::ActorFuture(future) => future.as_mut().poll(act, ctx, task),
            _ => self.poll(act, ctx, task),
        }
    }

    pub(crate) fn poll(
        &mut self,
        act: &mut H,
        ctx: &mut Context<H>,
        task: &mut Task<'_>,
    ) -> Poll<HandlerResult> {
        match self {
            Self::Future(future) => future.as_mut().poll(task),
            Self::ActorFuture(future) => future.as_mut().poll(act, ctx, task),
            Self::InSpan(traced) => {
                let (span, later) = &mut **traced;
                let result = span.in_scope(|| later.poll(act, ctx, task));
                if let Poll::Ready(result) = &result {
                    note(span, result);
                }
                result
            }
            Self::Limited(limited) => {
                let (limit, timer, later) = &mut **limited;
                if let Poll::Ready(result) = later.poll(act, ctx, task) {
                    return Poll::Ready(result);
                }
                // a call that keeps using up the task's budget would otherwise silence the timer
                ready!(Pin::new(&mut tokio::task::unconstrained(timer.as_mut())).poll(task));
                *later = Self::Future(Box::pin(pending()));
                Poll::Ready(Err(TimedOut(*limit).into()))
            }
            Self::Channel(result) => Pin::new(result).poll(task).map(|answer| {
                answer.unwrap_or_else(|_| Err("the handler dropped its response without a result".into()))
            }),
        }
    }
}
