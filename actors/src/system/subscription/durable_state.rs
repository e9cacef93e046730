//! Subscriptions whose partitions have durable state.

use std::sync::Arc;

use actix::prelude::*;

use super::{Subscribed, Subscription};
use crate::actors::stream_queue::{HandlerFactory, Handling, Mode};
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerError, Record};
use crate::services::state::{Changelog, State, StateSetup, Timer};

impl<D: Decoder> Subscription<D> {
    /// Handles each partition with its own actor, whose maps and timers survive crashes and follow the partition. A call's
    /// writes, timers, output and offset take effect together or not at all. `kafka_troupe::guide::durable_state` has an
    /// example.
    ///
    /// - `load` creates the actor once the partition's [`State`] is restored from `changelog`. If it fails, it is called again
    ///   after a backoff.
    /// - The actor receives its partition's records in order, under the failure policy, and each [`Timer`] between two of them.
    /// - An actor that panics or stops is created again. Only what it keeps in its `State` survives that, or an aborted
    ///   transaction.
    /// - [`ConsumerHandle::ask_key`](crate::ConsumerHandle::ask_key) sends it the application's messages, which may read the
    ///   state.
    ///
    /// The start refuses a member without `troupe.exactly.once` or with a rebalance listener, and a subscription of several
    /// topics or with retry topics.
    pub fn handle_state<H, E: Into<HandlerError>>(
        self,
        changelog: Changelog,
        load: impl AsyncFn(State) -> Result<H, E> + Send + Sync + 'static,
    ) -> Subscribed
    where
        H: Actor<Context = Context<H>> + Handler<Record<D::Output>> + Handler<Timer>,
        <H as Handler<Record<D::Output>>>::Result: 'static,
        <H as Handler<Timer>>::Result: 'static,
    {
        let handling = self.handling_with(&changelog);
        let setup = Arc::new(StateSetup::new(changelog));

        let handler = HandlerFactory::with_state(self.decoder, handling, Arc::clone(&setup), load);
        Subscribed { state: Some(setup), ..Subscribed::new(self.topics, self.streams).handled_by(handler) }
    }

    fn handling_with(&self, changelog: &Changelog) -> Handling {
        let mut handling = self.handling_in(Mode::PerPartition { flush_after: None });
        handling.changelog = Some(Arc::clone(&changelog.topic));

        if self.flush_after.is_some() {
            handling.refusal =
                Some("durable state is written within 20 ms, and needs no flush; remove flush_after");
        }
        handling
    }
}
