//! Runs a driver in the context of an actor that the application has started.

use std::fmt;
use std::sync::Arc;

use actix::prelude::*;

use super::feed::Unit;
use super::{Driver, DriverParts};
use crate::actors::stream_queue::delivery::handler::{
    Drive as _, RecordDriver, RecordHost, Records, SharedClosure, is_cancellable, spawn_in,
};
use crate::actors::stream_queue::{HandlerGone, KnownFailures};
use crate::data::record::decoder::{Decoder, Undecoded};
use crate::data::record::{Detached, HandlerResult, Record};

/// Asks an existing actor to handle the records of one stream. The actor's handler must call [`to`](Self::to); see
/// [`Subscription::attach_to`](crate::Subscription::attach_to).
#[must_use = "call `to`, or the actor receives no records"]
pub struct Attach<A: Actor<Context = Context<A>>>(SpawnDriver<A>);

type SpawnDriver<A> = Box<dyn FnOnce(&mut Context<A>) + Send>;

impl<A: Actor<Context = Context<A>>> Attach<A> {
    /// Starts delivering the stream's records in the actor's context.
    pub fn to(self, ctx: &mut Context<A>) {
        (self.0)(ctx);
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

/// Creates a driver on the thread of its actor. It is dropped without a call if the actor has ended, or ignores [`Attach`].
pub(crate) type NewDriver = Box<dyn FnOnce() -> Box<dyn RecordDriver> + Send>;

/// An actor that the application has started, with the decoder of its records.
pub(crate) trait ExistingActor: Send + Sync {
    /// Whether the actor's mailbox is still open.
    fn is_connected(&self) -> bool;

    /// Whether dropping a pending answer ends its call, as a timeout requires.
    fn is_cancellable(&self) -> bool;

    /// Sends the actor an [`Attach`].
    fn attach(&self, new_driver: NewDriver);
}

/// The [`ExistingActor`] at an address.
pub(crate) struct Addressed<A: Actor, D> {
    pub(crate) actor: Addr<A>,
    pub(crate) decoder: Arc<D>,
}

impl<A, D: Decoder> ExistingActor for Addressed<A, D>
where
    A: Actor<Context = Context<A>> + Handler<Record<D::Output>, Result: 'static> + Handler<Attach<A>>,
{
    fn is_connected(&self) -> bool {
        self.actor.connected()
    }

    fn is_cancellable(&self) -> bool {
        is_cancellable::<A, <A as Handler<Record<D::Output>>>::Result>()
    }

    fn attach(&self, new_driver: NewDriver) {
        let decoder = Arc::clone(&self.decoder);
        let spawn = move |ctx: &mut Context<A>| {
            let mut records = Records { driver: new_driver(), decoder };
            spawn_in(ctx, move |actor, task| records.poll(actor, task));
        };

        self.actor.do_send(Attach::<A>(Box::new(spawn)));
    }
}

/// Attaches a driver to `actor`, or stops the stream at its next record if the actor has ended.
pub(crate) fn attach(actor: &dyn ExistingActor, parts: DriverParts) {
    if actor.is_connected() {
        let unattached = Unattached(Some(parts));
        return actor.attach(Box::new(move || unattached.into_driver()));
    }

    // without the known failures and the decoder, no policy can skip a record
    let parts = DriverParts { known: KnownFailures::default(), ..parts };
    let stand_in = SharedClosure::new(async |_: Record| HandlerResult::Err(Detached.into()));
    RecordHost::new(Undecoded, stand_in).start(Box::new(Driver::new(parts, Unit::Record)));
}

/// The parts of a driver on their way to its actor.
struct Unattached(Option<DriverParts>);

impl Unattached {
    fn into_driver(mut self) -> Box<dyn RecordDriver> {
        let parts = self.0.take().expect("only this method and `drop` take the parts");
        Box::new(Driver::new(parts, Unit::Record))
    }
}

/// The actor has ended or has ignored the message, so the stream must report that and try again.
impl Drop for Unattached {
    fn drop(&mut self) {
        if let Some(parts) = self.0.take() {
            parts.queue.do_send(HandlerGone { life: parts.life, failed: Vec::new() });
        }
    }
}
