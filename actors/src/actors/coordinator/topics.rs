//! Reads topics and brokers, either from the nodes below `/brokers` or from Metadata responses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use futures_util::future::{join_all, try_join_all};
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::group::start::TopicIdentity;
use kafka_troupe_proto::group::{Input, Phase, Reason};
use kafka_troupe_proto::kafka::metadata::TopicId;
use kafka_troupe_proto::zk::broker::{BrokerError, BrokerRegistration, SecurityProtocol};
use kafka_troupe_proto::zk::registration::Subscription;
use kafka_troupe_proto::zk::topic_filter::INTERNAL_TOPICS;
use kafka_troupe_proto::zk::{paths, topic};

use super::recreated::{TopicIdError, TopicIdStore};
use super::{RebalanceCoordinator, Znodes};
use crate::actors::offset_committer::TopicNodes;
use crate::base::supervise::Slot;
use crate::clients::brokers::{BrokerAddress, topic_denial};
use crate::clients::zookeeper::ZkError;
use crate::data::lease::SessionEpoch;
use crate::services::topic_metadata::{Changes, Outdated, Picture, ReadTopics, TopicMetadata, Watch};

/// Distinguishes topics of the same name by the ZooKeeper transaction that recorded them, or by a counter without
/// ZooKeeper. A recreated topic has a higher value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Incarnation(pub(super) i64);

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

/// How much later other members may learn of a topic change. ZooKeeper notifies all at once, but members that poll can
/// plan differently for `metadata.max.age.ms`. They are waited for like any owner, and not reported as faulty.
pub(super) fn metadata_delay(config: &ConsumerConfig) -> Duration {
    if config.bootstrap_servers.is_empty() { Duration::ZERO } else { config.metadata_max_age }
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
    Metadata(TopicIdStore, SessionEpoch, Arc<Picture>, Slot<TopicMetadata>),
}

impl Source {
    pub(super) fn new(config: &ConsumerConfig, znodes: &Znodes, metadata: &Slot<TopicMetadata>) -> Self {
        match config.bootstrap_servers.is_empty() {
            true => Self::ZooKeeper(znodes.clone(), config.security.protocol()),
            false if config.zookeeper().is_none() => {
                Self::Metadata(TopicIdStore::Memory(Arc::default()), metadata.clone())
            }
            false => Self::Metadata(TopicIdStore::Znodes(znodes.clone()), metadata.clone()),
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

    /// Begins a read. Any write that it causes runs only in `session`.
    pub(super) async fn open(&self, session: SessionEpoch) -> Result<Reading, String> {
        match self {
            Self::ZooKeeper(znodes, protocol) => Ok(Reading::ZooKeeper(znodes.clone(), *protocol)),
            Self::Metadata(ids, metadata) => {
                let picture = metadata.send(ReadTopics).await;
                let picture = picture.map_err(|_| "the topic metadata actor is not running".to_owned())?;
                Ok(Reading::Metadata(ids.clone(), session, picture?, metadata.clone()))
            }
        }
    }
}

impl Reading {
    /// Returns the brokers with a usable address. Others are logged and skipped.
    pub(super) async fn brokers(&self) -> Result<Vec<BrokerAddress>, String> {
        match self {
            Self::ZooKeeper(znodes, protocol) => {
                let (usable, unusable) = registered_brokers(znodes, *protocol, true).await?;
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
    pub(super) async fn topics(
        &self,
        wanted: BTreeSet<Arc<str>>,
        before: &BTreeMap<Arc<str>, Topic>,
    ) -> Result<BTreeMap<Arc<str>, Topic>, String> {
        match self {
            Self::ZooKeeper(znodes, _) => {
                let reads = wanted.into_iter().map(async |name| {
                    let topic = read_topic(znodes, &name, before.get(&name)).await?;
                    Ok::<_, String>((name, topic))
                });
                Ok(try_join_all(reads).await?.into_iter().collect())
            }
            Self::Metadata(ids, session, picture, metadata) => {
                metadata.do_send(Watch(wanted.clone()));
                let reads = wanted.into_iter().map(async |name| {
                    let topic = match known_topic(ids, *session, picture, &name, before.get(&name)).await {
                        Ok(topic) => topic,
                        Err((_, TopicIdError::Failed(why))) => return Err(why),
                        Err((id, TopicIdError::Outdated(why))) => {
                            metadata.do_send(Outdated { topic: Arc::clone(&name), id });
                            outdated(&name, &why, before)
                        }
                    };
                    Ok((name, topic))
                });
                Ok(try_join_all(reads).await?.into_iter().collect())
            }
        }
    }
}

/// Reads and watches a topic's node. An invalid node yields no partitions, so that other topics are not affected.
async fn read_topic(znodes: &Znodes, name: &Arc<str>, before: Option<&Topic>) -> Result<Topic, String> {
    match znodes.data(&paths::topic(name), true).await {
        Ok((data, stat)) => {
            // parsing a large topic takes longer than computing its assignment
            let same = before.filter(|it| !it.partitions.is_empty() && *it.node == *data);
            let partitions =
                same.map_or_else(|| topic::partition_ids(name, &data), |it| Ok(it.partitions.clone()));
            let unreadable = |error: &topic::TopicError| tracing::warn!(topic = %name, %error, "cannot parse the topic's partitions; waiting for its node to change");
            let partitions = partitions.inspect_err(unreadable).unwrap_or_default();
            Ok(Topic {
                exists: true,
                partitions,
                node: data.into(),
                incarnation: Some(Incarnation(stat.czxid)),
                identity: Some(TopicIdentity::Node(stat.czxid)),
                ..Topic::default()
            })
        }
        Err(ZkError::NoNode(_)) => {
            tracing::warn!(topic = %name, path = paths::topic(name), "topic does not exist; waiting for it to be created");
            Ok(Topic::default())
        }
        Err(error) => Err(error.to_string()),
    }
}

async fn known_topic(
    ids: &TopicIdStore,
    session: SessionEpoch,
    picture: &Picture,
    name: &Arc<str>,
    before: Option<&Topic>,
) -> Result<Topic, (TopicId, TopicIdError)> {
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
    let incarnation = match id {
        Some(id) => Some(ids.record(session, name, id, before).await.map_err(|why| (id, why))?),
        None => None,
    };
    let identity = id.map(TopicIdentity::Id);
    Ok(Topic { exists: true, partitions, is_denied, incarnation, identity, ..Topic::default() })
}

/// Keeps the previous state of a topic with a superseded id, or no partitions if it is new to us. A change of its node
/// or of the brokers' metadata triggers another read.
fn outdated(name: &Arc<str>, why: &str, before: &BTreeMap<Arc<str>, Topic>) -> Topic {
    tracing::warn!(topic = %name, why, "brokers report an outdated topic id; commits and new partitions of the topic are on hold");
    let waiting = || Topic { exists: true, ..Topic::default() };
    let topic = before.get(name).cloned().unwrap_or_else(waiting);
    Topic { is_outdated: true, ..topic }
}

/// Returns the addresses of the listeners for `protocol`, and an error for each broker without one.
pub(super) async fn registered_brokers(
    znodes: &Znodes,
    protocol: SecurityProtocol,
    watch: bool,
) -> Result<(Vec<BrokerAddress>, Vec<BrokerError>), String> {
    let ids = znodes.children(paths::BROKER_IDS, watch).await.map_err(|error| error.to_string())?;
    let ids = ids.iter().filter_map(|id| id.parse::<i32>().ok());
    let reads = ids.map(async |id| (id, znodes.data(&paths::broker(id), false).await));
    let (mut usable, mut unusable) = (Vec::new(), Vec::new());
    for (id, read) in join_all(reads).await {
        match read {
            Ok((data, _)) => match address(id, &data, protocol) {
                Ok(address) => usable.push(address),
                Err(error) => unusable.push(error),
            },
            Err(ZkError::NoNode(_)) => {}
            Err(error) => return Err(error.to_string()),
        }
    }
    Ok((usable, unusable))
}

fn address(id: i32, data: &[u8], protocol: SecurityProtocol) -> Result<BrokerAddress, BrokerError> {
    let broker = BrokerRegistration::parse(id, data)?;
    let (host, port) = broker.address(protocol)?;
    Ok(BrokerAddress { id, host: host.to_owned(), port })
}

impl RebalanceCoordinator {
    /// Describes the denied topics that this member subscribes to by name. A filter is meant to skip such topics.
    pub(super) fn denials(&self) -> Option<String> {
        let Subscription::Static(topics) = &self.parts.subscription else { return None };
        let denied =
            topics.iter().filter(|(name, _)| self.topics.get(name.as_str()).is_some_and(|it| it.is_denied));
        denied.map(|(name, _)| topic_denial(name)).reduce(|all, next| all + "; " + &next)
    }
}

/// Triggers a rebalance as ZooKeeper's watches would. Irrelevant topics are ignored, except during a group read, when
/// it is not yet known which topics are relevant.
impl Handler<Changes> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, changes: Changes, ctx: &mut Self::Context) {
        self.messages += 1;
        if !changes.partitions.is_empty() {
            self.resubscribe_if_idle(ctx);
        }
        let reads = self.machine.phase() == Phase::Reading;
        let concerned = reads || changes.partitions.iter().any(|topic| self.topics.contains_key(topic));
        let reasons = [
            (changes.brokers, Reason::BrokersChanged),
            (changes.topics && (reads || self.filtered), Reason::TopicsChanged),
            (concerned && !changes.partitions.is_empty(), Reason::PartitionsChanged),
        ];
        for (_, reason) in reasons.into_iter().filter(|(is_it, _)| *is_it) {
            self.step(Input::Trigger(reason), ctx);
        }
    }
}
