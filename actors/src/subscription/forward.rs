//! The handler actor that forwards records to an existing actor and returns its replies.

use actix::prelude::*;

use crate::handler_result::HandlerResult;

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

/// The recipient has stopped permanently. No record is at fault, so the failure policy does not apply.
#[derive(Debug, thiserror::Error)]
#[error("the actor that handles the records has ended, and its mailbox is closed")]
pub(crate) struct Detached;
