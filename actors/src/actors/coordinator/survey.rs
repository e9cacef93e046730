//! Reads what the group has stored for other partitions, which decides where a partition without an offset starts.
//!
//! | Offsets in | Evidence that a partition was added |
//! |---|---|
//! | Kafka | The stamps of the topic's other offsets |
//! | ZooKeeper, beside Kafka's nodes | The partition's node is younger than the group's `offsets/<topic>` |
//! | ZooKeeper, with `bootstrap.servers` | A stamp in the data of `owners/<topic>`, which other clients ignore |
//!
//! Each read happens at most once per rebalance, and before any of that rebalance's first positions is stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::{ConsumerConfig, OffsetReset, OffsetsStorage};
use kafka_troupe_proto::group::Generation;
use kafka_troupe_proto::group::start::{Stamp, Survey};
use kafka_troupe_proto::zk::paths;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{RebalanceCoordinator, Znodes};
use crate::clients::zookeeper::ZkError;
use crate::data::lease::SessionEpoch;
use crate::services::admin::{Committed, KafkaAdmin};

/// How long a member that stores offsets in ZooKeeper waits to learn whether Kafka has some, so that it can report what
/// it skips. A later answer still causes its warning.
const OTHER_STORE: Duration = Duration::from_millis(500);

/// A read that starts when it is first awaited. It is not local, because the public coordinator is `Send` and `Sync`.
type Lazy<T> = Shared<BoxFuture<'static, Result<Arc<T>, String>>>;

/// The reads of the current rebalance.
#[derive(Default)]
pub(super) struct Surveys {
    group: Option<(Generation, Lazy<GroupOffsets>)>,
    topics: BTreeMap<Arc<str>, Lazy<TopicNodes>>,
    /// The topics whose node this member has checked for a stamp.
    checked: BTreeSet<Arc<str>>,
}

#[derive(Default)]
struct GroupOffsets {
    has_any: bool,
    /// The stamps in Kafka, by topic.
    stamps: BTreeMap<Arc<str>, BTreeSet<Stamp>>,
}

/// The group's nodes for one topic.
#[derive(Default)]
struct TopicNodes {
    /// The transaction of the group's first claim.
    first_claim: Option<i64>,
    /// The transaction of the group's first offset, while it has any.
    first_offset: Option<i64>,
    stamp: Option<Stamp>,
}

impl RebalanceCoordinator {
    /// Returns a function that surveys the group for `partition`, given the transaction that recorded its topic. Nothing
    /// is read unless it is called, except that a topic's node gets its stamp at the first claim.
    pub(super) fn survey(
        &mut self,
        generation: Generation,
        partition: &TopicPartition,
    ) -> impl AsyncFnOnce(Option<i64>) -> Result<Survey, String> + use<> {
        let config = Arc::clone(&self.parts.config);
        let group = match &self.surveys.group {
            Some((of, group)) if *of == generation => group.clone(),
            _ => {
                self.surveys.topics.clear();
                self.surveys.group.insert((generation, self.read_group_offsets())).1.clone()
            }
        };
        let topic = self.has_zookeeper().then(|| self.read_topic_nodes(&partition.topic));
        // Brokers delete a deleted topic's offsets, which leaves the generation as the only trace of earlier members.
        let has_rebalanced =
            config.auto_commit_enable && self.parts.membership.identity().is_some_and(|it| it.generation > 1);
        let (znodes, partition) = (self.znodes.clone(), partition.clone());
        async move |since| {
            let group = group.await?;
            let topic = match topic {
                Some(topic) => topic.await?,
                None => Arc::default(),
            };
            let is_younger_than_offsets = match topic.first_offset {
                Some(first) if config.bootstrap_servers.is_empty() => {
                    created(&znodes, &partition).await? > first
                }
                _ => false,
            };
            let in_kafka = group.stamps.get(&partition.topic).into_iter().flatten().copied();
            let has_read_predecessor =
                config.auto_commit_enable && topic.first_claim.is_some_and(|it| Some(it) < since);
            Ok(Survey {
                stamps: in_kafka.chain(topic.stamp).collect(),
                is_younger_than_offsets,
                has_history: group.has_any || has_rebalanced || has_read_predecessor,
            })
        }
    }

    fn read_group_offsets(&self) -> Lazy<GroupOffsets> {
        let (config, znodes) = (Arc::clone(&self.parts.config), self.znodes.clone());
        let kafka = KafkaAdmin::from_brokers(self.parts.brokers.rotated(), self.parts.connect.clone());
        async move { group_offsets(&config, &znodes, kafka.asking_once()).await.map(Arc::new) }
            .boxed()
            .shared()
    }

    fn read_topic_nodes(&mut self, topic: &Arc<str>) -> Lazy<TopicNodes> {
        if let Some(read) = self.surveys.topics.get(topic) {
            return read.clone();
        }
        let config = &self.parts.config;
        let in_zookeeper = config.offsets_storage == OffsetsStorage::Zookeeper || config.dual_commit_enabled;
        let stamp = (in_zookeeper && !config.bootstrap_servers.is_empty()).then(|| self.stamp_now(topic));
        let read = topic_nodes(self.znodes.clone(), self.session, Arc::clone(topic), stamp);
        let read = read.map(|read| read.map(Arc::new).map_err(|error| error.to_string())).boxed().shared();
        if stamp.is_some() && self.surveys.checked.insert(Arc::clone(topic)) {
            self.operations.spawn_local(read.clone().map(drop));
        }
        self.surveys.topics.insert(Arc::clone(topic), read.clone());
        read
    }

    /// Describes a topic as of the last group read.
    pub(super) fn stamp_now(&self, topic: &str) -> Stamp {
        let topic = self.topics.get(topic);
        let count = topic.and_then(|it| it.partitions.last()).map_or(i32::MAX, |last| last.saturating_add(1));
        Stamp::new(count, topic.and_then(|it| it.identity), self.parts.connect.cluster.get().as_deref())
    }
}

async fn group_offsets(
    config: &ConsumerConfig,
    znodes: &Znodes,
    kafka: KafkaAdmin,
) -> Result<GroupOffsets, String> {
    let group = config.group_id.as_str();
    let in_zookeeper = config.zookeeper().is_some()
        && !znodes
            .children(&znodes.paths.offsets(), false)
            .await
            .map_err(|error| error.to_string())?
            .is_empty();
    let mut found = GroupOffsets { has_any: in_zookeeper, ..GroupOffsets::default() };
    if config.offsets_storage == OffsetsStorage::Zookeeper {
        if !in_zookeeper {
            let check = tokio::task::spawn_local(has_offsets_in_kafka(group.to_owned(), kafka));
            found.has_any = matches!(timeout(OTHER_STORE, check).await, Ok(Ok(true)));
        }
    } else if [config.auto_offset_reset, config.new_partitions_reset] != [OffsetReset::Smallest; 2] {
        let kafka = kafka.of_groups_in_kafka().with_timeout(config.offsets_channel_socket_timeout);
        for (partition, committed) in stored_in_kafka(group.to_owned(), kafka).await? {
            found.has_any = true;
            found.stamps.entry(partition.topic).or_default().extend(Stamp::parse(&committed.metadata));
        }
    }
    Ok(found)
}

/// Reads in a local task that ends with this future, because the admin client's futures are not `Send`.
async fn stored_in_kafka(
    group: String,
    kafka: KafkaAdmin,
) -> Result<BTreeMap<TopicPartition, Committed>, String> {
    let mut task = JoinSet::new();
    task.spawn_local(async move { kafka.stored(&group).await });
    match task.join_next().await {
        Some(Ok(stored)) => stored.map_err(|error| error.to_string()),
        _ => Err("the task that reads the group's offsets has failed".to_owned()),
    }
}

/// Warns if Kafka has offsets for a group that has none in ZooKeeper. A failure is no reason to delay the start,
/// because such a group needs neither a group coordinator nor an ACL on the group.
async fn has_offsets_in_kafka(group: String, kafka: KafkaAdmin) -> bool {
    let partitions = match kafka.committed(&group, None).await {
        Ok(committed) => committed.len(),
        Err(error) => {
            tracing::debug!(%error, "cannot check whether Kafka has offsets for the group");
            0
        }
    };
    if partitions > 0 {
        tracing::warn!(
            group,
            partitions,
            "the group has offsets in Kafka and none in ZooKeeper, but this member uses ZooKeeper because \
             zookeeper.connect is set, so auto.offset.reset applies. To resume in the brokers' group, set \
             troupe.coordination=kafka or remove zookeeper.connect. To resume in ZooKeeper, stop the members and run \
             `troupe offsets copy --from kafka --to zookeeper --allow-lower`"
        );
    }
    partitions > 0
}

/// Reads a topic's nodes. With `now`, stamps the topic unless it has a stamp that belongs to existing offsets.
async fn topic_nodes(
    znodes: Znodes,
    session: SessionEpoch,
    topic: Arc<str>,
    now: Option<Stamp>,
) -> Result<TopicNodes, ZkError> {
    let offsets = znodes.stat(&znodes.paths.offsets_topic(&topic)).await?;
    let first_offset = offsets.filter(|stat| stat.num_children > 0).map(|stat| stat.czxid);
    let path = znodes.paths.owner_topic(&topic);
    let (data, stat) = znodes.data(&path, false).await?;
    let written = Stamp::parse(&String::from_utf8_lossy(&data));
    let stamp = written.filter(|_| first_offset.is_some());
    if let Some(now) = now.filter(|now| stamp.is_none() && written != Some(*now)) {
        match znodes.set(session, &path, now.to_string(), stat.version).await {
            // another member was first
            Ok(()) | Err(ZkError::BadVersion(_)) => {}
            Err(error) => tracing::warn!(%error, "the partition count of the topic was not recorded"),
        }
    }
    Ok(TopicNodes { first_claim: Some(stat.czxid), first_offset, stamp })
}

/// The transaction that created a partition. The controller creates its node soon after the topic's node has listed it.
async fn created(znodes: &Znodes, partition: &TopicPartition) -> Result<i64, String> {
    let topic = paths::topic(&partition.topic);
    let stat = async |path: &str| znodes.stat(path).await.map_err(|error| error.to_string());
    match stat(&format!("{topic}/partitions/{}", partition.partition)).await? {
        Some(node) => Ok(node.czxid),
        None => Ok(stat(&topic).await?.map_or(0, |node| node.mzxid)),
    }
}
