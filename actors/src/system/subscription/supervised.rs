//! Subscriptions whose records go to a [`SharedActor`].

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::group::Gather;

use super::{Subscribed, Subscription};
use crate::actors::stream_queue::{HandlerFactory, Mode, SupervisedRecords};
use crate::data::record::decoder::Decoder;
use crate::data::record::{Gathered, Record};
use crate::system::shared_actor::SharedActor;

// The compiler quotes the comments on the lines of bounds, as in the parent module.
impl<D: Decoder> Subscription<D> {
    /// Handles each record with a [`SharedActor`], which all streams share with the application's own
    /// messages. Other subscriptions and members can use the same actor, also with other types of record.
    ///
    /// Records bypass the mailbox and cost as little as with [`handle`](Self::handle), under the same
    /// ordering, [in-flight](Self::in_flight) limit and failure policy. The streams only add calls that
    /// overlap while they await, because all run on the actor's thread.
    ///
    /// A panic or a stop inside a call is a failed attempt at that record alone. The other running calls are
    /// repeated, as they are after a panic in one of the application's messages. If such panics repeat, the
    /// cancelled records get a backoff, but use up no retry. With an `AtomicResponse` or an `ActorResponse`,
    /// Troupe searches for the record as for [`send_to`](Self::send_to).
    ///
    /// An end outside all calls, as in `ctx.spawn`, counts against no record. So keep a record's work inside
    /// its response, where a panic reaches the failure policy. A `ctx.stop()` in the future of an
    /// `ActorResponse` looks like such an end, so return an error with it.
    ///
    /// The start refuses an actor that has been [stopped](SharedActor::stop).
    pub fn handle_shared<A>(mut self, actor: &SharedActor<A>) -> Subscribed
    where
        A: Actor<Context = Context<A>>,
        A: Handler<Record<D::Output>>, // if the actor takes decoded records, call `.decoder(..)` first
        <A as Handler<Record<D::Output>>>::Result: 'static,
    {
        self.handling.supervision = Some(Arc::clone(&actor.0.supervision));
        let handling = self.handling_in(Mode::of_records(self.in_flight));

        let actor = SupervisedRecords { actor: Arc::clone(&actor.0), decoder: Arc::new(self.decoder) };
        Subscribed::new(self.topics, self.streams).attached(Arc::new(actor), handling)
    }

    /// Like [`handle_shared`](Self::handle_shared), for the batches that
    /// [`handle_gathered`](Self::handle_gathered) describes. Each stream gathers its own.
    pub fn handle_gathered_shared<A>(mut self, gather: Gather, actor: &SharedActor<A>) -> Subscribed
    where
        A: Actor<Context = Context<A>>,
        A: Handler<Gathered<D::Output>>, // if the actor takes decoded records, call `.decoder(..)` first
        <A as Handler<Gathered<D::Output>>>::Result: 'static,
    {
        self.handling.supervision = Some(Arc::clone(&actor.0.supervision));
        let handling = self.handling_in(Mode::Gathered(gather));

        let handler = HandlerFactory::gathered_in(Arc::clone(&actor.0), self.decoder, gather, handling);
        Subscribed::new(self.topics, self.streams).handled_by(handler)
    }
}
