//! The handler that forwards records to an existing actor and returns its replies.

use actix::prelude::*;

use crate::data::record::{Detached, HandlerResult};

/// Returns a closure that sends each message to `recipient`.
pub(super) fn to<M>(recipient: Recipient<M>) -> impl AsyncFn(M) -> HandlerResult + Send + Sync + 'static
where
    M: Message<Result = HandlerResult> + Send + 'static,
{
    async move |message| {
        // a full mailbox parks each sender separately, so concurrent calls must not share one
        let recipient = recipient.clone();

        match recipient.send(message).await {
            Ok(result) => result,
            Err(_) if recipient.connected() => Err("the handler stopped while handling the record".into()),
            Err(_) => Err(Detached.into()),
        }
    }
}
