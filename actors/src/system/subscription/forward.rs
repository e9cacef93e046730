//! The handler actor that forwards records to an existing actor and returns its replies.

use actix::prelude::*;

use crate::data::record::{Detached, HandlerResult};

pub(super) struct Forward<M>(pub(super) Recipient<M>)
where
    M: Message<Result = HandlerResult> + Send + 'static;

impl<M: Message<Result = HandlerResult> + Send + 'static> Actor for Forward<M> {
    type Context = Context<Self>;
}

impl<M: Message<Result = HandlerResult> + Send + 'static> Handler<M> for Forward<M> {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, message: M, _: &mut Context<Self>) -> Self::Result {
        let recipient = self.0.clone();
        Box::pin(async move {
            match recipient.send(message).await {
                Ok(result) => result,
                Err(_) if recipient.connected() => {
                    Err("the handler stopped while handling the record".into())
                }
                Err(_) => Err(Detached.into()),
            }
        })
    }
}
