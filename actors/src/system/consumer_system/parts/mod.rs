//! What every member has, whether it claims partitions or belongs to a share group.

pub(super) mod co_partitioned;
pub(crate) mod names;
pub(super) mod ports;
pub(super) mod writing;

use std::sync::Arc;
use std::time::Duration;

use actix::ArbiterHandle;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::config::{ConsumerConfig, IsolationLevel};
use kafka_troupe_proto::zk::ConsumerId;

use super::ConsumerSystem;
use crate::actors::stream_queue::{HandlerFactory, Handling, StreamHandle, Streams};
use crate::base::actor_meter::ActorMeter;
use crate::base::supervise::Slot;
use crate::clients::broker_connection::ConnectOptions;
use crate::clients::brokers::{Cluster, ClusterClient};
use crate::data::registry::{OwnedPartition, TopicRegistry};
use crate::services::dead_letters::DeadLetters;
use crate::system::group_view::GroupReader;
use writing::Writing;

/// The configuration and state that the children of any member share. It survives their restarts.
pub(crate) struct Parts {
    pub(super) config: Arc<ConsumerConfig>,
    pub(super) consumer_id: ConsumerId,
    /// The claims, the paused topics and the signal of the shutdown. It has no claim in a share group.
    pub(crate) registry: Arc<TopicRegistry>,
    pub(crate) streams: Arc<Streams>,
    /// Handler factories by stream name; streams without one are pulled.
    pub(super) handlers: OrderedMap<String, HandlerFactory>,
    /// The arbiter of each stream, by stream name.
    pub(super) stream_arbiters: OrderedMap<String, ArbiterHandle>,
    /// Empty until the actor starts. The application's `Offsets` send through this slot too.
    pub(super) system: Slot<ConsumerSystem>,
    /// The meter of the `ConsumerSystem`, which holds those of its children.
    pub(super) meter: ActorMeter,
    /// The arbiter of the control thread.
    pub(super) control: ArbiterHandle,
    /// The arbiter of the fetch thread.
    pub(super) fetching: ArbiterHandle,
    /// Empty without a group.
    pub(crate) group_reader: Slot<GroupReader>,
    pub(crate) writing: Writing,
    /// The state of the cluster client.
    pub(super) brokers: Arc<Cluster>,
    /// All actors clone these options, and so share certificates and tokens.
    pub(super) connect: ConnectOptions,
}

impl Parts {
    pub(super) fn is_stopping(&self) -> bool {
        self.registry.shutdown.is_raised()
    }

    /// Notes that a shutdown begins. Returns `false` if one has already begun.
    pub(super) fn begin_stopping(&self) -> bool {
        self.registry.shutdown.raise()
    }

    /// The stream that delivers the claim's records.
    pub(super) fn stream_of(&self, claim: &OwnedPartition) -> Option<&StreamHandle> {
        self.streams.of(&claim.topic_partition.topic, claim.thread.index())
    }

    /// The delay of each retry topic and delayed topic. The topics of a filter count while the member has
    /// partitions of them.
    pub(super) fn delays(&self) -> OrderedMap<Arc<str>, Duration> {
        let mut delays = OrderedMap::new();

        for (topic, _) in self.streams.named() {
            let delay = self.streams.of(&topic, 0).and_then(|stream| stream.settings.delay);
            delays.extend(delay.map(|delay| (topic, delay)));
        }
        for claim in self.registry.matching(|claim| claim.settings.delay.is_some()) {
            let topic = Arc::clone(&claim.topic_partition.topic);
            delays.extend(claim.settings.delay.map(|delay| (topic, delay)));
        }
        delays
    }

    /// A new handle to the member's cluster client.
    pub(crate) fn client(&self) -> ClusterClient {
        ClusterClient::new(&self.brokers, self.connect.clone())
    }

    /// Whether the member reads `topic` with `read_committed`, which it always does for a retry topic.
    pub(super) fn reads_committed(&self, topic: &str) -> bool {
        self.config.isolation_level == IsolationLevel::ReadCommitted
            || self.writing.delays.contains_key(topic)
    }

    /// The settings of the claim's subscription, unless that is pulled.
    pub(super) fn handling_of(&self, claim: &OwnedPartition) -> Option<&Handling> {
        let stream = self.stream_of(claim)?;
        self.handlers.get(&stream.name).map(HandlerFactory::handling)
    }

    /// A stream's handle for dead letters, if a failure policy needs one.
    pub(super) fn dead_letters(&self) -> Option<DeadLetters> {
        if !self.writing.has_letters {
            return None;
        }

        let group = &self.config.group_id;
        Some(DeadLetters::new(&self.writing.output, group, self.consumer_id.as_str()))
    }
}
