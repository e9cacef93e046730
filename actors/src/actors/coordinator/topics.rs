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
use kafka_troupe_proto::zk::broker::SecurityProtocol;
use kafka_troupe_proto::zk::paths;
use kafka_troupe_proto::zk::topic_filter::INTERNAL_TOPICS;

use super::zookeeper::Znodes;
use super::{Core, RebalanceCoordinator};
use crate::actors::offset_committer::TopicNodes;
use crate::base::supervise::Slot;
use crate::clients::brokers::{BrokerAddress, topic_denial};
use crate::data::lease::SessionEpoch;
use crate::services::topic_metadata::{
    Changes, Follow, MetadataSnapshot, Outdated, Scope, TopicMetadata, Watch, read,
};

/// Distinguishes topics of the same name by the ZooKeeper transaction that recorded them, or by a counter without
/// ZooKeeper. A recreated topic has a higher value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Incarnation(pub(super) i64);

pub(super) type Topics = OrderedMap<Arc<str>, Topic>;

/// A topic as it was read.
#[derive(Clone, Debug, Default)]
pub(super) struct Topic {
    pub(super) exists: bool,
    /// In ascending order; empty if the topic does not exist.
    pub(super) partitions: Vec<i32>,
    /// The data of the topic's node, from which `partitions` was parsed. Empty if metadata comes from brokers.
    pub(super) node: Arc<[u8]>,
    /// `None` if the topic does not exist, or if metadata comes from brokers before 2.8.
    pub(super) incarnation: Option<Incarnation>,
    /// Known whenever the incarnation is, but independent of the group's own nodes.
    pub(super) identity: Option<TopicIdentity>,
    /// Another member has recorded a newer topic id. The other fields keep their previous values.
    pub(super) is_outdated: bool,
    /// An ACL hides the topic. It has no partitions, so that members that never saw it compute the same assignment, but
    /// it still `exists`, so that its offsets are committed and remain valid.
    pub(super) is_denied: bool,
}

/// Where a member records the topic ids that brokers report.
#[derive(Clone)]
pub(super) enum TopicIdStore {
    Znodes(Znodes),
    /// Counts the ids that the member has seen.
    Memory(Arc<AtomicI64>),
}

/// The source of topics and brokers.
#[derive(Clone)]
pub(super) enum Source {
    ZooKeeper(Znodes, SecurityProtocol),
    /// `bootstrap.servers` is set.
    Metadata(TopicIdStore, Slot<TopicMetadata>),
}

/// One read of a [`Source`]. Reads from ZooKeeper set watches.
pub(super) enum Reading {
    ZooKeeper(Znodes, SecurityProtocol),
    Metadata(TopicIdStore, SessionEpoch, Arc<MetadataSnapshot>, Slot<TopicMetadata>),
}

impl Source {
    /// Stops watching a topic that no longer matters.
    pub(super) fn unwatch(&self, topic: &str) {
        if let Self::ZooKeeper(znodes, _) | Self::Metadata(TopicIdStore::Znodes(znodes), _) = self {
            znodes.unwatch(paths::topic(topic));
            znodes.unwatch(znodes.paths.topic(topic));
        }
    }

    /// The nodes that reveal whether an offset predates the recreation of its topic.
    pub(super) fn topic_nodes(&self) -> Option<TopicNodes> {
        match self {
            Self::ZooKeeper(..) => Some(TopicNodes::Kafka),
            Self::Metadata(TopicIdStore::Znodes(_), _) => Some(TopicNodes::Group),
            Self::Metadata(TopicIdStore::Memory(_), _) => None,
        }
    }

    /// Begins a read, with the topics that the polls have covered so far. Any write that it causes runs only in
    /// `session`.
    pub(super) async fn open(&self, session: SessionEpoch) -> Result<Reading, String> {
        match self {
            Self::ZooKeeper(znodes, protocol) => Ok(Reading::ZooKeeper(znodes.clone(), *protocol)),
            Self::Metadata(ids, metadata) => Ok(Reading::Metadata(
                ids.clone(),
                session,
                read(metadata, Some(BTreeSet::new())).await?,
                metadata.clone(),
            )),
        }
    }
}

impl Reading {
    /// Makes this read and the member's polls of metadata cover `scope`.
    pub(super) async fn follow(&mut self, scope: Scope) -> Result<(), String> {
        if let Self::Metadata(_, _, picture, metadata) = self {
            metadata.do_send(Follow(scope.clone()));
            if !picture.covers(&scope) {
                *picture = read(metadata, scope).await?;
            }
        }
        Ok(())
    }

    /// Returns the brokers with a usable address. Others are logged and skipped.
    pub(super) async fn brokers(&self) -> Result<Vec<BrokerAddress>, String> {
        match self {
            Self::ZooKeeper(znodes, protocol) => {
                let (usable, unusable) = znodes.brokers(*protocol, true).await?;
                unusable.iter().for_each(|error| tracing::warn!(%error, "broker cannot be used"));
                Ok(usable)
            }
            Self::Metadata(_, _, picture, _) => Ok(picture.brokers.clone()),
        }
    }

    /// Lists the topics that a filter may match. With `exclude.internal.topics`, this omits topics that brokers mark as
    /// internal but that the old consumer does not know as such.
    pub(super) async fn names(&self, config: &ConsumerConfig) -> Result<Vec<String>, String> {
        match self {
            Self::ZooKeeper(znodes, _) => {
                znodes.children(paths::BROKER_TOPICS, true).await.map_err(|error| error.to_string())
            }
            Self::Metadata(_, _, picture, _) => {
                let is_left_out = |name: &str, is_internal| {
                    is_internal && config.exclude_internal_topics && !INTERNAL_TOPICS.contains(&name)
                };
                let topics = picture.topics.iter();
                let topics = topics.filter(|(name, topic)| !is_left_out(name, topic.is_internal));
                Ok(topics.map(|(name, _)| name).chain(&picture.denied).map(ToString::to_string).collect())
            }
        }
    }

    /// Reads the `wanted` topics. `before` is the result of the previous read.
    pub(super) async fn topics(&self, wanted: BTreeSet<Arc<str>>, before: &Topics) -> Result<Topics, String> {
        if let Self::Metadata(.., metadata) = self {
            metadata.do_send(Watch(wanted.clone()));
        }
        let topics = try_join_all(wanted.iter().map(|name| self.topic(name, before.get(name)))).await?;
        Ok(wanted.into_iter().zip(topics).collect_tree())
    }

    async fn topic(&self, name: &Arc<str>, before: Option<&Topic>) -> Result<Topic, String> {
        let (ids, session, picture, metadata) = match self {
            Self::ZooKeeper(znodes, _) => return znodes.topic(name, before).await,
            Self::Metadata(ids, session, picture, metadata) => (ids, *session, picture, metadata),
        };
        let is_denied = picture.denied.contains(name);
        let (id, partitions) = match picture.topics.get(name) {
            Some(topic) => (topic.id, topic.partitions.clone()),
            None if is_denied => {
                tracing::warn!(topic = %name, why = topic_denial(name), "topic cannot be read; waiting for access");
                match before.and_then(|topic| topic.identity) {
                    Some(TopicIdentity::Id(id)) => (Some(id), Vec::new()),
                    _ => (None, Vec::new()),
                }
            }
            None => {
                tracing::warn!(topic = %name, "topic does not exist, or an ACL denies DESCRIBE on it; waiting for it to be created");
                return Ok(Topic::default());
            }
        };
        let identity = id.map(TopicIdentity::Id);
        let topic = Topic { exists: true, partitions, is_denied, identity, ..Topic::default() };
        let Some(id) = id else { return Ok(topic) };
        let incarnation = match ids {
            TopicIdStore::Znodes(znodes) => znodes.in_session(session).record_topic_id(name, id).await?,
            TopicIdStore::Memory(seen) => {
                let same = before.filter(|it| it.identity == identity).and_then(|it| it.incarnation);
                Some(same.unwrap_or_else(|| Incarnation(seen.fetch_add(1, Relaxed))))
            }
        };
        if incarnation.is_some() {
            return Ok(Topic { incarnation, ..topic });
        }
        // The id is superseded, so the topic keeps its previous state, or has no partitions if it is new to us. A
        // change of its node or of the brokers' metadata triggers another read.
        metadata.do_send(Outdated { topic: Arc::clone(name), id });
        let topic = before.cloned().unwrap_or(Topic { exists: true, ..Topic::default() });
        Ok(Topic { is_outdated: true, ..topic })
    }
}

impl Core {
    /// Describes the denied topics that this member subscribes to by name. A filter is meant to skip such topics.
    pub(super) fn denials(&self) -> Option<String> {
        let named = self.parts.streams.named();
        let denied = named.filter(|(name, _)| self.topics.get(name).is_some_and(|it| it.is_denied));
        denied.map(|(name, _)| topic_denial(&name)).reduce(|all, next| all + "; " + &next)
    }
}

/// Triggers a rebalance as ZooKeeper's watches would. Irrelevant topics are ignored, except during a group read, when
/// it is not yet known which topics are relevant.
impl Handler<Changes> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, changes: Changes, ctx: &mut Self::Context) {
        if !changes.partitions.is_empty() {
            self.backend.partitions_changed(&mut self.core, ctx);
        }
        let reads = self.core.machine.phase() == Phase::Reading;
        let concerned = reads || changes.partitions.iter().any(|topic| self.core.topics.contains_key(topic));
        let reasons = [
            (changes.brokers, Reason::BrokersChanged),
            (changes.topics && (reads || self.core.filtered), Reason::TopicsChanged),
            (concerned && !changes.partitions.is_empty(), Reason::PartitionsChanged),
        ];
        for (_, reason) in reasons.into_iter().filter(|(is_it, _)| *is_it) {
            self.step(Input::Trigger(reason), ctx);
        }
    }
}
