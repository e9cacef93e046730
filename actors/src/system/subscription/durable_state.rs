//! Subscriptions whose partitions have durable state.

use std::sync::Arc;

use actix::prelude::*;

use super::{Subscribed, Subscription};
use crate::actors::stream_queue::{HandlerFactory, Handling, Mode};
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerError, Record};
use crate::services::state::{Changelog, State, StateSetup, Timer};

impl<D: Decoder> Subscription<D> {
    /// Handles each partition with its own actor, whose maps and timers survive crashes and follow the
    /// partition. A call's writes, timers, output and offset take effect together or not at all.
    /// `kafka_troupe::guide::durable_state` has an example.
    ///
    /// - `load` creates the actor once the partition's [`State`] is restored from `changelog`. If it fails,
    ///   it is called again after a backoff.
    /// - The actor receives its partition's records in order, under the failure policy, and each [`Timer`]
    ///   between two of them.
    /// - An actor that panics or stops is created again. Only what it keeps in its `State` survives that, or
    ///   an aborted transaction.
    /// - [`ConsumerHandle::ask_key`](crate::ConsumerHandle::ask_key) sends it the application's messages,
    ///   which may read the state.
    ///
    /// The start refuses a member without `troupe.exactly.once` or with a rebalance listener, and a
    /// subscription with several topics, a topic filter or retry topics.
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
        let fed_topic = self.topics.name().filter(|_| handling.sources.is_some()).map(Arc::from);

        // A join cannot have record time, so there is nothing to choose.
        let changelog = if handling.sources.is_some() { changelog.wall_clock() } else { changelog };
        let setup = Arc::new(StateSetup::new(changelog, fed_topic));

        let handler = HandlerFactory::with_state(self.decoder, handling, Arc::clone(&setup), load);
        Subscribed { state: Some(setup), ..Subscribed::new(self.topics, self.streams).handled_by(handler) }
    }

    /// Declares that other subscriptions of the member forward the records of these topics, the *sources*, to
    /// this topic. That lets one actor of [`handle_state`](Self::handle_state) join them.
    /// `kafka_troupe::guide::joins` has an example.
    ///
    /// A timer or an expiry then fires only after the actor has handled what was forwarded from all records
    /// that the sources held at its time, whichever member reads them. So a payment of 11:59 still prevents a
    /// timeout at 12:00 if the group was down until 12:05. One stopped or paused partition of a source holds
    /// up every timer. So does a missing source, whatever `troupe.allow.missing.topics` says.
    ///
    /// Without a backlog, a timer fires within 2 s. A source with a steady lag delays it by up to about twice
    /// that lag. While a timer is due, the member reads the group's offsets and the ends of the sources up to
    /// four times a second, however many partitions and timers it has.
    ///
    /// This topic starts at its beginning, whatever `auto.offset.reset` says, and must not be compacted. Its
    /// partitions stop if it is, or if the member lacks the ACL DescribeConfigs to check that. A job ends
    /// only after the actor has handled what was forwarded. The waits of `ask_key` cover only this topic, and
    /// not its sources.
    ///
    /// Further members add room for the state only if they get partitions of this topic. In the classic
    /// protocol, the group's leader divides it evenly among the members. Under KIP-848, the brokers' default
    /// assignor can give one member all state and another all sources, so the member asks for
    /// `group.remote.assignor=range` unless you set that property.
    ///
    /// The start refuses any other handler than `handle_state`, [record time](Changelog::record_time) and a
    /// cycle. It also refuses a source that the member does not subscribe to by name, or that has retry
    /// topics, a delay or `handle_partitions`, which can defer records. Like any member with exactly once, a
    /// join cannot have `isolation.level=read_uncommitted`.
    ///
    /// Even `spawn` first asks the brokers for the group's offsets of the sources. Once this topic has had
    /// records, the start refuses a group that has no offset of any source. If only some partitions lack one,
    /// as when you add a source, it just warns. It also refuses a group that is behind its former group, or
    /// whose changelog belongs to another group.
    pub fn fed_by(mut self, sources: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.handling.sources = Some(sources.into_iter().map(|source| Arc::from(source.into())).collect());
        self
    }

    fn handling_with(&self, changelog: &Changelog) -> Handling {
        let mut handling = self.handling_in(Mode::PerPartition { flush_after: None });
        handling.changelog = Some(Arc::clone(&changelog.topic));

        if self.flush_after.is_some() {
            handling.refusal =
                Some("durable state is written within 20 ms, and needs no flush; remove flush_after");
        }
        if handling.delay.is_some() {
            handling.refusal = Some(
                "each timer would wait for the delayed records; remove delay, and use State::wake_after",
            );
        }
        if handling.sources.is_some() && changelog.grace().is_some() {
            handling.refusal = Some(
                "forwarded records are not in the order of their timestamps, so fed_by cannot have record \
                 time; remove record_time, forward each timestamp in a header, and pass deadlines to \
                 State::wake_at",
            );
        }
        handling
    }
}
