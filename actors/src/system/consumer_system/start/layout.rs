//! Creates the streams of a new member, and the threads of their handlers.

use std::io;
use std::sync::Arc;

use actix::{Arbiter, ArbiterHandle, System};
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::config::{ConsumerConfig, Coordination, OffsetsStorage};

use super::stored_offsets::with_partition_actors;
use crate::actors::stream_queue::{HandlerFactory, Handling, Streams};
use crate::base::actor_meter::ActorMeter;
use crate::data::registry::{Credit, StreamSettings};
use crate::data::start_offset::Declaration;
use crate::system::consumer_system::life::Life;
use crate::system::consumer_system::parts::names::STREAM;
use crate::system::consumer_system::parts::ports::Ports;
use crate::system::subscription::subscribed::{self, Subscribed};

/// The streams, with their handler factories and arbiters by stream name.
pub(super) struct StreamLayout {
    pub(super) streams: Arc<Streams>,
    pub(super) handlers: OrderedMap<String, HandlerFactory>,
    pub(super) stream_arbiters: OrderedMap<String, ArbiterHandle>,
}

/// The settings of a member that decide about its streams.
pub(super) struct StreamPlan<'a> {
    pub(super) subscribed: &'a [Subscribed],
    pub(super) config: &'a ConsumerConfig,
    pub(super) ports: &'a Ports,
    pub(super) declaration: Declaration,
    /// This member stores offsets, or the one that it is added to does.
    pub(super) stores_offsets: bool,
    pub(super) has_listener_actor: bool,
}

impl StreamPlan<'_> {
    /// Creates one stream per consumer thread id, and an OS thread for each stream that has a handler.
    pub(super) fn lay_out(
        &self,
        system: &System,
        life: &Life,
        meter: &ActorMeter,
    ) -> io::Result<StreamLayout> {
        let mut streams = Streams::default();
        let mut handlers = OrderedMap::new();
        let mut stream_arbiters = OrderedMap::new();

        for subscribed @ Subscribed { topics, streams: count, handler, .. } in self.subscribed {
            // the topics of one subscription use the same streams
            streams.share(topics.names(), *count);
            let settings = Arc::new(self.settings_of(handler.as_ref()));

            for index in 0..*count {
                let chunks = self.config.queued_max_message_chunks as usize;
                let mut credit = Credit::new(chunks, self.config.queued_max_bytes as usize);
                credit.queue_meter = meter.child(&format!("{STREAM}{}", Streams::name(topics.name(), index)));
                if let Some(actor) = subscribed::shared_actor_of(self.subscribed, subscribed, index) {
                    credit.handler_meter.make_part_of(actor);
                }
                let name = streams.add(topics.name(), index, credit, Arc::clone(&settings));

                let arbiter = match handler {
                    Some(handler) => {
                        handlers.insert(name.clone(), handler.clone());
                        Some(self.ports.arbiter_for(format!("handler of stream {name}"), system, life)?)
                    }
                    None => Arbiter::try_current(),
                };
                if let Some(arbiter) = arbiter {
                    stream_arbiters.insert(name, arbiter);
                }
            }
        }

        Ok(StreamLayout { streams: Arc::new(streams), handlers, stream_arbiters })
    }

    /// The settings of a subscription's streams. `handler` is `None` if they are pulled.
    fn settings_of(&self, handler: Option<&HandlerFactory>) -> StreamSettings {
        let handling = handler.map(HandlerFactory::handling);
        let forbids_emit = match self.declaration {
            Declaration::StoresOffsets => with_partition_actors(self.subscribed).is_none(),
            Declaration::OnlySends => true,
            Declaration::None | Declaration::OnlyRewinds | Declaration::EmitsForRepeats => false,
        };

        StreamSettings {
            group: self.config.group_id.as_str().into(),
            former_groups: self.config.former_group_ids.clone(),
            drain_timeout: self.config.drain_timeout,
            handler_stuck: self.config.handler_stuck,
            has_stamps: self.has_stamps(),
            has_handler: handling.is_some(),
            has_partition_actors: handling.is_some_and(|handling| handling.mode.is_per_partition()),
            changelog: handling.and_then(|handling| handling.changelog.clone()),
            has_overtaking_calls: handling.is_some_and(|handling| handling.mode.lets_records_overtake()),
            delay: handling.and_then(Handling::delay),
            failure_policy: handling.map(|handling| handling.on_failure.clone()).unwrap_or_default(),
            declaration: self.declaration,
            stores_offsets: self.stores_offsets,
            may_store_offsets: self.may_store_offsets(handler),
            forbids_emit,
        }
    }

    /// Offsets in ZooKeeper have no metadata, and a bridge uses that for its tag.
    fn has_stamps(&self) -> bool {
        let config = self.config;
        let commits_to_kafka = config.has_group() && config.offsets_storage == OffsetsStorage::Kafka;
        let commits_by_itself = config.auto_commit_enable || config.exactly_once;

        commits_to_kafka && commits_by_itself && config.coordination != Coordination::Bridge
    }

    /// A listener seeks only once its store has an offset, so not in a partition's first run. Calls by key
    /// may store an offset for each key, which `stores_offsets` cannot declare.
    fn may_store_offsets(&self, handler: Option<&HandlerFactory>) -> bool {
        let is_by_key = handler.is_some_and(|handler| handler.handling().mode.is_by_key());
        let may_seek = self.has_listener_actor && self.declaration != Declaration::OnlyRewinds;
        is_by_key || may_seek
    }
}
