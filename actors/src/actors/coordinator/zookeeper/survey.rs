//! Adds the evidence in the group's znodes to the [survey](crate::actors::coordinator::survey) of a starting partition.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, TryFutureExt};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::OffsetsStorage;
use kafka_troupe_proto::group::start::{Stamp, Survey};
use kafka_troupe_proto::zk::paths;
use tokio::time::timeout;

use super::{Start, Znodes, ZooKeeperGroup};
use crate::actors::coordinator::{CoordinatorParts, Core, Ctx, Reads};
use crate::clients::zookeeper::ZkError;
use crate::services::admin::KafkaAdmin;

/// How long a member that stores offsets in ZooKeeper waits to learn whether Kafka has some, so that it can report what
/// it skips. A later answer still causes its warning.
const OTHER_STORE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Surveys {
    has_offsets: Reads<(), bool>,
    topics: Reads<Arc<str>, TopicNodes>,
    /// The topics whose node this member has checked for a stamp.
    checked: BTreeSet<Arc<str>>,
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

impl ZooKeeperGroup {
    /// Starts a claimed partition; `is_granted` if a bridge has claimed it under a grant. Znodes are read only if the
    /// partition has no offset, except that a topic's node gets its stamp at the first claim.
    pub fn start(&mut self, core: &mut Core, start: Start, is_granted: bool, ctx: &mut Ctx) {
        let (parts, znodes) = (Arc::clone(&core.parts), self.znodes.in_session(core.session));
        let (config, partition, surveys) =
            (Arc::clone(&parts.config), start.partition.clone(), &mut self.surveys);
        let has_offsets =
            surveys.has_offsets.get(start.generation, (), || has_offsets(parts, znodes.clone()));
        let in_zookeeper = config.offsets_storage == OffsetsStorage::Zookeeper || config.dual_commit_enabled;
        let (name, is_stamped) = (&partition.topic, in_zookeeper && !config.bootstrap_servers.is_empty());
        let topic = surveys.topics.get(start.generation, Arc::clone(name), || {
            let stamp = is_stamped.then(|| core.stamp_now(name));
            topic_nodes(znodes.clone(), Arc::clone(name), stamp).map_err(|error| error.to_string())
        });
        if is_stamped && surveys.checked.insert(Arc::clone(name)) {
            core.spawn_operation(topic.clone().map(drop));
        }
        let complete = async move |mut survey: Survey, since| {
            survey.has_history |= *has_offsets.await?;
            let topic = topic.await?;
            survey.stamps.extend(topic.stamp);
            // the group has read a deleted topic of this name
            survey.has_history |=
                config.auto_commit_enable && topic.first_claim.is_some_and(|it| Some(it) < since);
            if let Some(first) = topic.first_offset.filter(|_| config.bootstrap_servers.is_empty()) {
                survey.is_younger_than_offsets = created(&znodes, &partition).await? > first;
            }
            Ok(survey)
        };
        core.start(start, is_granted, complete, ctx);
    }
}

/// Whether the group has offsets in ZooKeeper, or in Kafka although this member does not use them.
async fn has_offsets(parts: Arc<CoordinatorParts>, znodes: Znodes) -> Result<bool, String> {
    let topics = znodes.children(&znodes.paths.offsets(), false).await.map_err(|error| error.to_string())?;
    if !topics.is_empty() || parts.config.offsets_storage != OffsetsStorage::Zookeeper {
        return Ok(!topics.is_empty());
    }
    let kafka = KafkaAdmin::with(parts.client.clone()).asking_once();
    let check = tokio::task::spawn_local(has_offsets_in_kafka(parts.config.group_id.clone(), kafka));
    Ok(matches!(timeout(OTHER_STORE, check).await, Ok(Ok(true))))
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
async fn topic_nodes(znodes: Znodes, topic: Arc<str>, now: Option<Stamp>) -> Result<TopicNodes, ZkError> {
    let offsets = znodes.stat(&znodes.paths.offsets_topic(&topic)).await?;
    let first_offset = offsets.filter(|stat| stat.num_children > 0).map(|stat| stat.czxid);
    let path = znodes.paths.owner_topic(&topic);
    let (data, stat) = znodes.data(&path, false).await?;
    let written = Stamp::parse(&String::from_utf8_lossy(&data));
    let stamp = written.filter(|_| first_offset.is_some());
    if let Some(now) = now.filter(|now| stamp.is_none() && written != Some(*now)) {
        match znodes.set(&path, now.to_string(), stat.version).await {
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
