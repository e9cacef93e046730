//! The handler actor that stands for an async function or closure.

use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::sync::Arc;

use actix::prelude::*;
use futures_util::FutureExt as _;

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
        let call = AssertUnwindSafe(async move { function(message).await.map_err(Into::into) });
        // a new actor would have the same closure, and the end of this one would cancel the other calls
        Box::pin(
            call.catch_unwind().map(|it| it.unwrap_or_else(|panic| Err(panic_error("handler", &*panic)))),
        )
    }
}
