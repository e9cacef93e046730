//! Reads topics and brokers, either from the nodes below `/brokers` or from Metadata responses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use actix::prelude::*;
use futures_util::future::try_join_all;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::group::start::TopicIdentity;
use kafka_troupe_proto::group::{Input, Phase, Reason};
use kafka_troupe_proto::kafka::metadata::TopicId;
use kafka_troupe_proto::zk::broker::SecurityProtocol;
use kafka_troupe_proto::zk::paths;
use kafka_troupe_proto::zk::topic_filter::INTERNAL_TOPICS;
use kafka_troupe_proto::zk::topic_ids::TopicIds;

use super::zookeeper::{IdRecord, Znodes};
use super::{Core, RebalanceCoordinator};
use crate::actors::offset_committer::TopicNodes;
use crate::actors::zk_session::WATCH;
use crate::base::supervise::Slot;
use crate::clients::brokers::{BrokerAddress, ClusterClient, Dispute, ReportedId, topic_denial};
use crate::data::lease::SessionEpoch;
use crate::services::topic_metadata::{
    Changes, Confirmed, Follow, MetadataError, MetadataSnapshot, Outdated, ReportAgain, Scope, TopicMetadata,
    Watch, read,
};

/// Distinguishes topics of the same name by the ZooKeeper transaction that recorded them, or by a counter
/// without ZooKeeper. A recreated topic has a higher value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Incarnation(pub(super) i64);

/// A topic id, and the incarnation that it was recorded with.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordedId {
    pub(super) id: TopicId,
    pub(super) incarnation: Incarnation,
}

pub(super) type Topics = OrderedMap<Arc<str>, Topic>;

/// A topic as it was read.
#[derive(Clone, Debug, Default)]
pub(super) struct Topic {
    pub(super) exists: bool,
    /// In ascending order; empty if the topic does not exist.
    pub(super) partitions: Vec<i32>,
    /// The data of the topic's node, from which `partitions` was parsed. Empty if metadata comes from
    /// brokers.
    pub(super) node: Arc<[u8]>,
    /// `None` if the topic does not exist, or if metadata comes from brokers before 2.8.
    pub(super) incarnation: Option<Incarnation>,
    /// The topic's id, or the transaction that created its node in Kafka's ZooKeeper. Stamps name the topic
    /// by this. It is known whenever the incarnation is, but independent of the group's own nodes.
    pub(super) identity: Option<TopicIdentity>,
    /// The last current id that the brokers have reported. Unlike `identity`, it outlasts reads in which they
    /// report none.
    pub(super) last_id: Option<RecordedId>,
    /// Without ZooKeeper: the ids that have counted so far, also while the topic does not exist.
    pub(super) known_ids: TopicIds,
    /// The brokers report an id that does not count yet. The other fields keep their previous values.
    pub(super) dispute: Option<Dispute>,
    /// An ACL hides the topic. It has no partitions, so that members that never saw it compute the same
    /// assignment, but it still `exists`, so that its offsets are committed and remain valid.
    pub(super) is_denied: bool,
}

/// Where a member records the topic ids that brokers report.
#[derive(Clone)]
pub(super) enum TopicIdStore {
    Znodes(Znodes),
    /// Without ZooKeeper. Counts the ids that the member has seen, and that count is the next id's
    /// [`Incarnation`].
    Memory(Arc<AtomicI64>),
}

/// The source of topics and brokers.
#[derive(Clone)]
pub(super) enum TopicSource {
    /// Kafka's own nodes. `protocol` selects one listener of each broker.
    ZooKeeper { znodes: Znodes, protocol: SecurityProtocol },
    /// `bootstrap.servers` is set.
    Metadata { ids: TopicIdStore, metadata: Slot<TopicMetadata>, client: Arc<ClusterClient> },
}

/// One read of a [`TopicSource`]. Reads from ZooKeeper set watches.
pub(super) enum TopicReader {
    ZooKeeper {
        znodes: Znodes,
        protocol: SecurityProtocol,
    },
    Metadata {
        ids: TopicIdStore,
        /// The only session in which this read may record a topic id.
        session: SessionEpoch,
        snapshot: Arc<MetadataSnapshot>,
        metadata: Slot<TopicMetadata>,
        client: Arc<ClusterClient>,
    },
}

impl TopicSource {
    /// Stops watching all other topics, including those that only a failed or outdated read has seen.
    pub(super) fn retain_watches(&self, topics: &Topics) {
        if let Self::ZooKeeper { znodes, .. } | Self::Metadata { ids: TopicIdStore::Znodes(znodes), .. } =
            self
        {
            let names = Vec::from_iter(topics.keys().map(|name| &**name));
            znodes.retain_topic_watches(&names);
        }
    }

    /// The nodes that reveal whether an offset predates the recreation of its topic.
    pub(super) fn topic_nodes(&self) -> Option<TopicNodes> {
        match self {
            Self::ZooKeeper { .. } => Some(TopicNodes::Kafka),
            Self::Metadata { ids: TopicIdStore::Znodes(_), .. } => Some(TopicNodes::Group),
            Self::Metadata { ids: TopicIdStore::Memory(_), .. } => None,
        }
    }

    /// Begins a read, with the topics that the polls have covered so far. Any write that it causes runs only
    /// in `session`.
    pub(super) async fn open(&self, session: SessionEpoch) -> Result<TopicReader, MetadataError> {
        match self {
            Self::ZooKeeper { znodes, protocol } => {
                Ok(TopicReader::ZooKeeper { znodes: znodes.clone(), protocol: *protocol })
            }
            Self::Metadata { ids, metadata, client } => {
                let no_further_topics = Some(BTreeSet::new());
                let snapshot = read(metadata, no_further_topics).await?;
                Ok(TopicReader::Metadata {
                    ids: ids.clone(),
                    session,
                    snapshot,
                    metadata: metadata.clone(),
                    client: Arc::clone(client),
                })
            }
        }
    }
}

impl TopicReader {
    /// Makes this read and the member's polls of metadata cover `scope`: the named topics, or all for `None`.
    pub(super) async fn follow(&mut self, scope: Scope) -> Result<(), String> {
        if let Self::Metadata { snapshot, metadata, .. } = self {
            metadata.do_send(Follow(scope.clone()));
            if !snapshot.covers(&scope) {
                *snapshot = read(metadata, scope).await?;
            }
        }
        Ok(())
    }

    /// Returns the brokers with a usable address. Others are logged and skipped.
    pub(super) async fn brokers(&self) -> Result<Vec<BrokerAddress>, String> {
        match self {
            Self::ZooKeeper { znodes, protocol } => {
                let brokers = znodes.brokers(*protocol, WATCH).await?;
                for error in &brokers.unusable {
                    tracing::warn!(%error, "broker cannot be used");
                }
                Ok(brokers.usable)
            }
            Self::Metadata { snapshot, .. } => Ok(snapshot.brokers.clone()),
        }
    }

    /// Lists the topics that a filter may match. With `exclude.internal.topics`, this omits topics that
    /// brokers mark as internal but that the old consumer does not know as such.
    pub(super) async fn names(&self, config: &ConsumerConfig) -> Result<Vec<String>, String> {
        match self {
            Self::ZooKeeper { znodes, .. } => {
                znodes.children(paths::BROKER_TOPICS, WATCH).await.map_err(|error| error.to_string())
            }
            Self::Metadata { snapshot, .. } => {
                let is_left_out = |name: &str, is_internal| {
                    is_internal && config.exclude_internal_topics && !INTERNAL_TOPICS.contains(&name)
                };
                let topics =
                    snapshot.topics.iter().filter(|(name, topic)| !is_left_out(name, topic.is_internal));
                let names = topics.map(|(name, _)| name).chain(&snapshot.denied);
                Ok(names.map(ToString::to_string).collect())
            }
        }
    }

    /// Reads the `wanted` topics. `previous` is the result of the previous read.
    pub(super) async fn topics(
        &self,
        wanted: BTreeSet<Arc<str>>,
        previous: &Topics,
    ) -> Result<Topics, String> {
        if let Self::Metadata { metadata, .. } = self {
            // If one of these topics is absent from the metadata, the actor checks whether an ACL denies it.
            metadata.do_send(Watch(wanted.clone()));
        }

        let reads = wanted.iter().map(|name| self.topic(name, previous.get(name)));
        let topics = try_join_all(reads).await?;
        Ok(wanted.into_iter().zip(topics).collect_tree())
    }

    async fn topic(&self, name: &Arc<str>, previous: Option<&Topic>) -> Result<Topic, String> {
        let (ids, session, snapshot, metadata, client) = match self {
            Self::ZooKeeper { znodes, .. } => return znodes.topic(name, previous).await,
            Self::Metadata { ids, session, snapshot, metadata, client } => {
                (ids, *session, snapshot, metadata, client)
            }
        };

        let known_ids = previous.map(|previous| previous.known_ids.clone()).unwrap_or_default();
        let is_denied = snapshot.denied.contains(name);
        let mut topic = Topic { exists: true, is_denied, known_ids, ..Topic::default() };
        let id = match snapshot.topics.get(name) {
            Some(reported) => {
                topic.partitions = reported.partitions.clone();
                reported.id
            }
            None if topic.is_denied => {
                tracing::warn!(
                    topic = %name,
                    why = topic_denial(name),
                    "topic cannot be read; waiting for access"
                );

                // The metadata has no id for a denied topic, so the topic keeps the one that it had.
                match previous.and_then(|previous| previous.identity) {
                    Some(TopicIdentity::Id(id)) => Some(id),
                    _ => None,
                }
            }
            None => {
                tracing::warn!(
                    topic = %name,
                    "topic does not exist, or an ACL denies DESCRIBE on it; waiting for it to be created"
                );
                return Ok(Topic { exists: false, ..topic });
            }
        };

        topic.last_id = previous.and_then(|previous| previous.last_id);
        let Some(id) = id else { return Ok(topic) };
        topic.identity = Some(TopicIdentity::Id(id));

        let earlier_dispute =
            previous.and_then(|previous| previous.dispute).filter(|dispute| dispute.id == id);
        let reported = ReportedId {
            client,
            brokers: &snapshot.brokers,
            topic: name,
            partitions: &topic.partitions,
            id,
            earlier_dispute,
        };
        let record = match ids {
            TopicIdStore::Znodes(znodes) => znodes.in_session(session).record_topic_id(&reported).await?,
            TopicIdStore::Memory(ids_seen) => record_in_memory(&topic, &reported, ids_seen).await,
        };

        match record {
            IdRecord::Current(incarnation) => {
                if earlier_dispute.is_some() {
                    tracing::info!(topic = %name, "the brokers have confirmed the topic's id");
                    metadata.do_send(Confirmed { topic: Arc::clone(name), id });
                }

                let last_id = Some(RecordedId { id, incarnation });
                let known_ids = topic.known_ids.succeeded_by(id.0);
                Ok(Topic { incarnation: Some(incarnation), last_id, known_ids, ..topic })
            }
            // The topic keeps its previous state, or has no partitions if it is new to us.
            IdRecord::Disputed(dispute) => {
                if earlier_dispute.is_none() {
                    ids.log_dispute(name, &dispute);
                }
                metadata.do_send(Outdated { topic: Arc::clone(name), id });
                metadata.do_send(ReportAgain { topic: Arc::clone(name), after: dispute.recheck_in() });

                let topic = previous.cloned().unwrap_or(Topic { exists: true, ..Topic::default() });
                Ok(Topic { dispute: Some(dispute), ..topic })
            }
        }
    }
}

/// Compares a reported id with those that a member without ZooKeeper has seen of `topic`.
async fn record_in_memory(topic: &Topic, reported: &ReportedId<'_>, ids_seen: &AtomicI64) -> IdRecord {
    if let Some(last) = topic.last_id.filter(|last| last.id == reported.id) {
        return IdRecord::Current(last.incarnation);
    }

    if let Err(dispute) = reported.confirm(&topic.known_ids).await {
        return IdRecord::Disputed(dispute);
    }

    IdRecord::Current(Incarnation(ids_seen.fetch_add(1, Relaxed)))
}

impl TopicIdStore {
    fn log_dispute(&self, topic: &str, dispute: &Dispute) {
        match self {
            // A topic that was just created may have no leader yet.
            _ if !dispute.has_returned => {
                tracing::info!(topic, "brokers report a new topic id; waiting until a leader serves it");
            }
            Self::Znodes(znodes) => {
                let why = format!(
                    "{} shows that topic {topic} was recreated, but the brokers still report its old id; if \
                     the group was moved back to another cluster, delete this node",
                    znodes.paths.topic(topic)
                );
                tracing::warn!(
                    %topic,
                    why,
                    "brokers report an outdated topic id; commits and new partitions of the topic are on hold"
                );
            }
            Self::Memory(_) => {
                tracing::warn!(
                    %topic,
                    "brokers report an outdated topic id; new partitions of the topic are on hold"
                );
            }
        }
    }
}

impl Core {
    /// Describes the denied topics that this member subscribes to by name. A filter is meant to skip such
    /// topics.
    pub(super) fn denials(&self) -> Option<String> {
        let subscribed = self.parts.streams.named();
        let denied =
            subscribed.filter(|(name, _)| self.topics.get(name).is_some_and(|topic| topic.is_denied));
        denied.map(|(name, _)| topic_denial(&name)).reduce(|all, next| all + "; " + &next)
    }
}

/// Triggers a rebalance as ZooKeeper's watches would. Irrelevant topics are ignored, except during a group
/// read, when it is not yet known which topics are relevant.
impl Handler<Changes> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, changes: Changes, ctx: &mut Self::Context) {
        let has_changed_partitions = !changes.partitions.is_empty();
        if has_changed_partitions {
            self.backend.partitions_changed(&mut self.core, ctx);
        }

        // Both are decided before the first trigger, which can change the phase.
        let core = &self.core;
        let is_reading = core.machine.phase() == Phase::Reading;
        let topic_list_matters = is_reading || core.has_topic_filter;
        let partitions_matter =
            is_reading || changes.partitions.iter().any(|topic| core.topics.contains_key(topic));

        if changes.brokers {
            self.step(Input::Trigger(Reason::BrokersChanged), ctx);
        }
        if changes.topics && topic_list_matters {
            self.step(Input::Trigger(Reason::TopicsChanged), ctx);
        }
        if has_changed_partitions && partitions_matter {
            self.step(Input::Trigger(Reason::PartitionsChanged), ctx);
        }
    }
}
