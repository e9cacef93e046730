//! The handler actor that stands for an async function or closure.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context as Task, Poll};

use actix::prelude::*;
use pin_project_lite::pin_project;

use super::{Subscribed, Subscription};
use crate::actors::stream_queue::{HandlerFactory, Mode, panic_error};
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerError, HandlerResult, Record};

/// Each call keeps the function alive.
#[expect(clippy::redundant_allocation, reason = "a call would otherwise count in an atomic of all streams")]
pub(super) struct Function<F>(Rc<Arc<F>>);

impl<F: Send + Sync> Function<F> {
    pub(super) fn factory(function: F) -> impl Fn() -> Self + Send + Sync {
        let function = Arc::new(function);
        move || Self(Rc::new(Arc::clone(&function)))
    }
}

impl<F: 'static> Actor for Function<F> {
    type Context = Context<Self>;
}

impl<M, F, E> Handler<M> for Function<F>
where
    M: Message<Result = HandlerResult> + 'static,
    F: AsyncFn(M) -> Result<(), E> + 'static,
    E: Into<HandlerError>,
{
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, message: M, _: &mut Context<Self>) -> Self::Result {
        let function = Rc::clone(&self.0);
        Box::pin(Caught { call: async move { function(message).await.map_err(Into::into) } })
    }
}

/// The handler for a function whose calls neither overlap nor are cancelled, so that all use the same memory.
pub(super) fn in_place<D: Decoder, E: Into<HandlerError>>(
    subscription: Subscription<D>,
    function: impl AsyncFn(Record<D::Output>) -> Result<(), E> + Send + Sync + 'static,
) -> Subscribed {
    let make = Function::factory(function);
    let make = move || {
        let Function(function) = make();
        let begin = move |record| {
            let function = Rc::clone(&function);
            Caught { call: async move { function(record).await.map_err(Into::<HandlerError>::into) } }
        };
        InPlace { begin, call: Box::pin(None) }
    };
    subscription.with_actors(Mode::Sequential, make, |decoder, handling, make| {
        HandlerFactory::sequential(decoder, handling, move || make())
    })
}

struct InPlace<B, C> {
    begin: B,
    call: Pin<Box<Option<C>>>,
}

impl<B: Unpin + 'static, C: 'static> Actor for InPlace<B, C> {
    type Context = Context<Self>;
}

impl<T: 'static, B, C> Handler<Record<T>> for InPlace<B, C>
where
    B: Fn(Record<T>) -> C + Unpin + 'static,
    C: Future<Output = HandlerResult> + 'static,
{
    type Result = ResponseActFuture<Self, HandlerResult>;

    #[inline(always)]
    fn handle(&mut self, record: Record<T>, _: &mut Context<Self>) -> Self::Result {
        self.call.set(Some((self.begin)(record)));
        Box::pin(CurrentCall)
    }
}

/// Polls the call that its actor holds. It has no size, so its box allocates nothing.
struct CurrentCall;

impl<B: Unpin + 'static, C: Future<Output = HandlerResult> + 'static> ActorFuture<InPlace<B, C>>
    for CurrentCall
{
    type Output = HandlerResult;

    #[inline(always)]
    fn poll(
        self: Pin<&mut Self>,
        act: &mut InPlace<B, C>,
        _: &mut Context<InPlace<B, C>>,
        task: &mut Task<'_>,
    ) -> Poll<HandlerResult> {
        act.call.as_mut().as_pin_mut().expect("the handler has begun the call").poll(task)
    }
}

pin_project! {
    /// A call whose panic is its error. A new actor would have the same closure, and the end of this one would cancel the
    /// other calls.
    struct Caught<F> {
        #[pin]
        call: F,
    }
}

impl<F: Future<Output = HandlerResult>> Future for Caught<F> {
    type Output = HandlerResult;

    #[inline(always)]
    fn poll(self: Pin<&mut Self>, task: &mut Task<'_>) -> Poll<HandlerResult> {
        catch_unwind(AssertUnwindSafe(|| self.project().call.poll(task)))
            .unwrap_or_else(|panic| Poll::Ready(Err(panic_error("handler", &*panic))))
    }
}
