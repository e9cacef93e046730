//! The handler actor that stands for an async function or closure.

use std::sync::Arc;

use actix::prelude::*;

use crate::data::record::{HandlerError, HandlerResult};

pub(super) struct Function<F>(pub(super) Arc<F>);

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
        let function = Arc::clone(&self.0);
        Box::pin(async move { function(message).await.map_err(Into::into) })
    }
}
