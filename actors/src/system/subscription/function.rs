//! The handler actor that stands for an async function or closure.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context as Task, Poll};

use actix::prelude::*;
use pin_project_lite::pin_project;

use crate::actors::stream_queue::panic_error;
use crate::data::record::{HandlerError, HandlerResult};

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

    fn poll(self: Pin<&mut Self>, task: &mut Task<'_>) -> Poll<HandlerResult> {
        catch_unwind(AssertUnwindSafe(|| self.project().call.poll(task)))
            .unwrap_or_else(|panic| Poll::Ready(Err(panic_error("handler", &*panic))))
    }
}
