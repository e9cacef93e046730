//! The result of a handler's call, which may still be pending.

use std::future::{Future, pending};
use std::pin::Pin;
use std::task::{Context as Task, Poll, Waker, ready};
use std::time::Duration;

use actix::ResponseFuture;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Sleep, sleep};
use tracing::Span;

use super::isolated::IsolatedCall;
use super::spawned::SpawnedCall;
use super::{Callee, OwnCall};
use crate::actors::stream_queue::delivery::cancelling::cancel;
use crate::actors::stream_queue::delivery::outbound::StartTime;
use crate::actors::stream_queue::errors::cause::{CancelledBySkip, TimedOut};
use crate::actors::stream_queue::shared_actor::blame::CallView;
use crate::actors::stream_queue::telemetry::handler_span::note;
use crate::actors::stream_queue::telemetry::running_calls::RunningCall;
use crate::data::observed::ObservedCall;
use crate::data::record::{HandlerError, HandlerResult};

/// A handler's result, ready or pending.
pub(crate) enum Answer {
    /// The handler has returned its result directly, as an actor with `type Result = HandlerResult` does.
    Now(HandlerResult),
    /// The handler is still running.
    Later(Later),
}

/// A pending result. The driver polls the futures itself, which saves a task and a channel.
pub(crate) enum Later {
    Future(ResponseFuture<HandlerResult>),
    /// A call that only its handler can poll: a `ResponseActFuture`, or a closure's call that reuses the last
    /// one's memory.
    Own(OwnCall),
    /// Any other response, such as `AtomicResponse`.
    Channel(oneshot::Receiver<HandlerResult>, Option<SpawnedCall>),
    /// A pending result with its span. The span is entered for each poll, because other records run between
    /// polls.
    InSpan(Box<Traced>),
    /// A pending result with its time limit and the timer for it.
    Limited(Box<TimeLimited>),
    /// A call of an actor that has suspects, which may have to wait for them.
    Isolated(Box<IsolatedCall>),
    /// What remains of a call that was dropped. It ends with an error.
    Dropped(ResponseFuture<HandlerResult>),
}

/// A pending result, and the span of its call.
pub(crate) struct Traced {
    pub(crate) span: Span,
    pub(crate) call: ObservedCall,
    /// Set if the record leads to the span, through `process_span`.
    pub(crate) running: Option<RunningCall>,
    pub(crate) later: Later,
}

/// A pending result that fails when its timer fires.
pub(crate) struct TimeLimited {
    limit: Duration,
    timer: Pin<Box<Sleep>>,
    later: Later,
    has_been_polled: bool,
    /// Set if the call may have waited for others, to start with them on another thread.
    batch_start: Option<StartTime>,
}

impl TimeLimited {
    /// Ready when the time is up. Call it after each poll of the call.
    fn poll_timer(&mut self, task: &mut Task<'_>) -> Poll<()> {
        if !self.has_been_polled {
            self.has_been_polled = true;
            self.batch_start = StartTime::of_open_batch();
        }

        loop {
            // The timer ignores tokio's budget. Otherwise a call that keeps using that up would never time
            // out.
            ready!(Pin::new(&mut tokio::task::unconstrained(self.timer.as_mut())).poll(task));

            let Some(batch_start) = self.batch_start.take() else { return Poll::Ready(()) };
            self.timer.as_mut().reset(batch_start.get() + self.limit);
        }
    }
}

impl Later {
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
            Self::InSpan(traced) => {
                let Traced { span, call, running, later } = *traced;
                let later = later.limited(limit);
                Self::InSpan(Box::new(Traced { span, call, running, later }))
            }
            // Dropping the channel would not end the call, which would keep running beside its retry.
            Self::Channel(..) => self,
            // The call sets its own limit, when its wait is over.
            Self::Isolated(_) => self,
            _ => {
                let timer = Box::pin(sleep(limit));
                let limited =
                    TimeLimited { limit, timer, later: self, has_been_polled: false, batch_start: None };
                Self::Limited(Box::new(limited))
            }
        }
    }

    /// Drops the call for a skip, and has `task` polled for its error. A second request does nothing.
    #[cold]
    pub(crate) fn cancel(&mut self, callee: &mut dyn Callee, task: &Waker) {
        if !matches!(self, Self::Dropped(_)) {
            self.drop_call(callee, CancelledBySkip.into());
            task.wake_by_ref();
        }
    }

    /// Drops the call's future, and makes `error` its result.
    fn drop_call(&mut self, callee: &mut dyn Callee, error: HandlerError) {
        let call = std::mem::replace(self, Self::Future(Box::pin(pending())));
        let remainders = cancel(|| {
            drop(call);
            callee.drop_call_in_place();
        });

        // The error waits for the rest of the call, which would otherwise run beside its retry.
        *self = Self::Dropped(Box::pin(async move {
            for remainder in remainders {
                remainder.await;
            }
            Err(error)
        }));
    }

    /// How much Troupe sees of the call.
    pub(crate) fn view(&self) -> CallView {
        match self {
            Self::Future(_) | Self::Own(_) | Self::Dropped(_) => CallView::Polled,
            Self::Channel(_, Some(spawned)) if spawned.is_cleared() => CallView::Polled,
            Self::Channel(..) => CallView::Hidden,
            Self::InSpan(traced) => traced.later.view(),
            Self::Limited(limited) => limited.later.view(),
            Self::Isolated(call) => call.view(),
        }
    }

    /// Takes a result that has arrived since the last poll. Ask only when the handler has ended.
    ///
    /// Suppose that an `AtomicResponse` has answered, and the actor's next message panics before the driver
    /// runs again. That call is not cancelled, and must not become a suspect.
    pub(crate) fn take_last_result(&mut self) -> Option<HandlerResult> {
        match self {
            Self::Future(_) | Self::Own(_) | Self::Dropped(_) => None,
            Self::Channel(result, _) => {
                // A thread that ends has no runtime left, which an error needs for its backoff.
                let has_runtime = Handle::try_current().is_ok();
                result.try_recv().ok().filter(|result| result.is_ok() || has_runtime)
            }
            Self::InSpan(traced) => {
                traced.later.take_last_result().inspect(|result| note(&traced.span, result))
            }
            Self::Limited(limited) => limited.later.take_last_result(),
            Self::Isolated(call) => call.take_last_result(),
        }
    }

    /// Makes the call wake `waker` as soon as it has answered. Returns `false` unless a channel waits for
    /// that answer.
    pub(crate) fn wake_on_answer(&mut self, waker: &Waker) -> bool {
        match self {
            Self::InSpan(traced) => traced.later.wake_on_answer(waker),
            Self::Channel(result, _) if result.is_empty() => {
                let mut result = tokio::task::unconstrained(result);
                Pin::new(&mut result).poll(&mut Task::from_waker(waker)).is_pending()
            }
            _ => false,
        }
    }

    /// Like [`poll`](Self::poll), but inlined for the two common kinds of call.
    #[inline(always)]
    pub(crate) fn poll_inline(
        &mut self,
        callee: &mut (impl Callee + ?Sized),
        task: &mut Task<'_>,
    ) -> Poll<HandlerResult> {
        match self {
            Self::Future(future) => future.as_mut().poll(task),
            Self::Own(call) => callee.poll_own(call, task),
            _ => self.poll(callee, task),
        }
    }

    pub(crate) fn poll(
        &mut self,
        callee: &mut (impl Callee + ?Sized),
        task: &mut Task<'_>,
    ) -> Poll<HandlerResult> {
        match self {
            Self::Future(future) | Self::Dropped(future) => future.as_mut().poll(task),
            Self::Own(call) => callee.poll_own(call, task),
            Self::InSpan(traced) => {
                let Traced { span, call, later, .. } = &mut **traced;
                let result = span.in_scope(|| call.in_scope(|| later.poll(callee, task)));
                if let Poll::Ready(result) = &result {
                    note(span, result);
                }
                result
            }
            Self::Limited(limited) => {
                if let Poll::Ready(result) = limited.later.poll(callee, task) {
                    return Poll::Ready(result);
                }
                ready!(limited.poll_timer(task));

                let timed_out = TimedOut(limited.limit);
                self.drop_call(callee.as_callee(), timed_out.into());
                self.poll(callee, task)
            }
            Self::Isolated(call) => call.poll(callee.as_callee(), task),
            Self::Channel(result, _) => Pin::new(result).poll(task).map(|answer| {
                answer.unwrap_or_else(|_| Err("the handler dropped its response without a result".into()))
            }),
        }
    }
}
