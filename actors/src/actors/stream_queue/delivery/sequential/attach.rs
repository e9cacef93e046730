//! Runs a driver in the context of an actor that the application has started.

use std::fmt;
use std::sync::Arc;

use actix::prelude::*;

use super::feed::OneByOne;
use super::{Driver, DriverParts};
use crate::actors::stream_queue::{HandlerGone, KnownFailures};
use crate::data::record::decoder::{Decoder, Undecoded};
use crate::data::record::{Detached, HandlerResult, Record};

/// Gets the actor's context, or `None` if the actor has ended or has ignored the message.
type Spawn<A> = Box<dyn FnOnce(Option<&mut Context<A>>) + Send>;

/// Asks an existing actor to handle the records of one stream. The actor's handler must call [`to`](Self::to); see
/// [`Subscription::attach_to`](crate::Subscription::attach_to).
#[must_use = "call `to`, or the actor receives no records"]
pub struct Attach<A: Actor<Context = Context<A>>>(Option<Spawn<A>>);

impl<A: Actor<Context = Context<A>>> Attach<A> {
    pub(crate) fn new(spawn: impl FnOnce(Option<&mut Context<A>>) + Send + 'static) -> Self {
        Self(Some(Box::new(spawn)))
    }

    /// Starts delivering the stream's records in the actor's context.
    pub fn to(mut self, ctx: &mut Context<A>) {
        if let Some(spawn) = self.0.take() {
            spawn(Some(ctx));
        }
    }
}

impl<A: Actor<Context = Context<A>>> Message for Attach<A> {
    type Result = ();
}

impl<A: Actor<Context = Context<A>>> fmt::Debug for Attach<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attach").finish_non_exhaustive()
    }
}

/// The actor has ended or has ignored the message, so the stream must report that and try again.
impl<A: Actor<Context = Context<A>>> Drop for Attach<A> {
    fn drop(&mut self) {
        if let Some(spawn) = self.0.take() {
            spawn(None);
        }
    }
}

/// Attaches a driver to `actor`, or stops the stream at its next record if the actor has ended.
pub(crate) fn attach<A, D: Decoder>(actor: &Addr<A>, feed: OneByOne<D>, parts: DriverParts)
where
    A: Actor<Context = Context<A>> + Handler<Record<D::Output>> + Handler<Attach<A>>,
    <A as Handler<Record<D::Output>>>::Result: 'static,
{
    if actor.connected() {
        return actor.do_send(Attach::<A>::new(|ctx| match ctx {
            Some(ctx) => _ = ctx.spawn(Driver::new(parts, feed)),
            None => parts.queue.do_send(HandlerGone { life: parts.life, failed: Vec::new() }),
        }));
    }
    // without the known failures and the decoder, no policy can skip a record
    let parts = DriverParts { known: KnownFailures::default(), ..parts };
    Ended::create(|ctx| {
        ctx.spawn(Driver::new(parts, OneByOne::new(Arc::new(Undecoded))));
        Ended
    });
}

/// Stands in for an actor that has ended.
struct Ended;

impl Actor for Ended {
    type Context = Context<Self>;
}

impl Handler<Record> for Ended {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
        Err(Detached.into())
    }
}
