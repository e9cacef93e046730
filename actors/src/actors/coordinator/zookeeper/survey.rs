//! Adds the evidence in the group's znodes to the [survey](crate::actors::coordinator::survey) of a starting
//! partition.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, TryFutureExt};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::OffsetsStorage;
use kafka_troupe_proto::group::start::{Stamp, Survey};
use kafka_troupe_proto::zk::paths;
use tokio::time::timeout;

use super::{PartitionStart, Znodes, ZooKeeperGroup};
use crate::actors::coordinator::starting::BridgeGrant;
use crate::actors::coordinator::{CoordinatorParts, Core, Ctx, SharedReads};
use crate::actors::zk_session::NO_WATCH;
use crate::clients::zookeeper::ZkError;
use crate::data::registry::TopicRegistry;
use crate::services::admin::KafkaAdmin;

/// How long a member that stores offsets in ZooKeeper waits to learn whether Kafka has some, so that it can
/// report what it skips. A later answer still causes its warning.
const KAFKA_CHECK_TIMEOUT: Duration = Duration::from_millis(500);

/// The reads of the group's znodes that starting partitions share.
#[derive(Default)]
pub(super) struct Surveys {
    /// Whether the group has offsets for any topic.
    has_offsets: SharedReads<(), bool>,
    topics: SharedReads<Arc<str>, GroupTopicNodes>,
    /// The topics whose node this member has checked for a stamp.
    stamp_checked: BTreeSet<Arc<str>>,
}

impl Surveys {
    pub(super) fn forget_old_topics(&mut self, registry: &TopicRegistry) {
        if let Some(remembered) = registry.remembered_topics() {
            self.stamp_checked.retain(|topic| remembered.contains(topic));
        }
    }
}

/// The group's nodes for one topic.
#[derive(Default)]
struct GroupTopicNodes {
    /// The ZooKeeper transaction of the group's first claim, which created `owners/<topic>`.
    first_claim: Option<i64>,
    /// The ZooKeeper transaction of the group's first offset, which created `offsets/<topic>`. `None` without
    /// offsets.
    first_offset: Option<i64>,
    /// The stamp in the data of `owners/<topic>`. `None` without offsets.
    stamp: Option<Stamp>,
}

impl ZooKeeperGroup {
    /// Starts a claimed partition. The survey reads znodes only if the partition has no offset, except that a
    /// topic's node gets its stamp at the first claim.
    pub fn start(&mut self, core: &mut Core, start: PartitionStart, grant: BridgeGrant, ctx: &mut Ctx) {
        let parts = Arc::clone(&core.parts);
        let config = Arc::clone(&parts.config);
        let znodes = self.znodes.in_session(core.session);
        let partition = start.partition.clone();
        let topic = &partition.topic;
        let surveys = &mut self.surveys;

        let stores_in_zookeeper =
            config.offsets_storage == OffsetsStorage::Zookeeper || config.dual_commit_enabled;
        let stamps_topics = stores_in_zookeeper && !config.bootstrap_servers.is_empty();

        let has_offsets =
            surveys.has_offsets.get(start.generation, (), || has_offsets(parts, znodes.clone()));
        let nodes = surveys.topics.get(start.generation, Arc::clone(topic), || {
            let stamp = if stamps_topics { Some(core.current_stamp(topic)) } else { None };
            read_topic_nodes(znodes.clone(), Arc::clone(topic), stamp).map_err(|error| error.to_string())
        });

        // The read also writes the stamp, so it must run once for each topic even if no start awaits it.
        if stamps_topics {
            let is_first_claim = surveys.stamp_checked.insert(Arc::clone(topic));
            if is_first_claim {
                core.spawn_operation(nodes.clone().map(drop));
            }
        }

        let complete_survey = async move |mut survey: Survey, topic_since: Option<i64>| {
            survey.has_history |= *has_offsets.await?;

            let nodes = nodes.await?;
            survey.stamps.extend(nodes.stamp);

            // A claim from before the topic was recorded shows that the group has read a deleted topic of
            // this name.
            let has_read_deleted_topic = nodes.first_claim.is_some_and(|claimed| Some(claimed) < topic_since);
            survey.has_history |= config.auto_commit_enable && has_read_deleted_topic;

            if config.bootstrap_servers.is_empty()
                && let Some(first_offset) = nodes.first_offset
            {
                let created = creation_zxid(&znodes, &partition).await?;
                survey.is_younger_than_offsets = created > first_offset;
            }
            Ok(survey)
        };
        core.start(start, grant, complete_survey, ctx);
    }
}

/// Whether the group has offsets in ZooKeeper, or in Kafka although this member does not use them.
async fn has_offsets(parts: Arc<CoordinatorParts>, znodes: Znodes) -> Result<bool, String> {
    let topics =
        znodes.children(&znodes.paths.offsets(), NO_WATCH).await.map_err(|error| error.to_string())?;
    if !topics.is_empty() || parts.config.offsets_storage != OffsetsStorage::Zookeeper {
        return Ok(!topics.is_empty());
    }

    let kafka = KafkaAdmin::with(parts.client.clone()).asking_once();
    let check = tokio::task::spawn_local(has_offsets_in_kafka(parts.config.group_id.clone(), kafka));
    Ok(matches!(timeout(KAFKA_CHECK_TIMEOUT, check).await, Ok(Ok(true))))
}

/// Warns if Kafka has offsets for a group that has none in ZooKeeper. A failure is no reason to delay the
/// start, because such a group needs neither a group coordinator nor an ACL on the group.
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
             zookeeper.connect is set, so auto.offset.reset applies. To resume in the broker group, set \
             troupe.coordination=kafka or remove zookeeper.connect. To resume in ZooKeeper, stop the members \
             and run `troupe offsets copy --from kafka --to zookeeper --allow-lower`"
        );
    }

    partitions > 0
}

/// Reads the group's nodes for a topic. With a `new_stamp`, also writes that, unless the topic has a stamp
/// that belongs to existing offsets.
async fn read_topic_nodes(
    znodes: Znodes,
    topic: Arc<str>,
    new_stamp: Option<Stamp>,
) -> Result<GroupTopicNodes, ZkError> {
    let offsets = znodes.stat(&znodes.paths.offsets_topic(&topic)).await?;
    let first_offset = offsets.filter(|stat| stat.num_children > 0).map(|stat| stat.czxid);

    let path = znodes.paths.owner_topic(&topic);
    let (data, stat) = znodes.data(&path, NO_WATCH).await?;
    let written = Stamp::parse(&String::from_utf8_lossy(&data));
    let stamp = if first_offset.is_some() { written } else { None };

    if let Some(new_stamp) = new_stamp
        && stamp.is_none()
        && written != Some(new_stamp)
    {
        match znodes.set(&path, new_stamp.to_string(), stat.version).await {
            // A wrong version means that another member was first.
            Ok(()) | Err(ZkError::BadVersion(_)) => {}
            Err(error) => tracing::warn!(%error, "the partition count of the topic was not recorded"),
        }
    }

    Ok(GroupTopicNodes { first_claim: Some(stat.czxid), first_offset, stamp })
}

/// The ZooKeeper transaction that created a partition.
///
/// The controller creates the partition's node soon after the topic's node has listed it. Until then, the
/// last change of the topic's node stands in for it.
async fn creation_zxid(znodes: &Znodes, partition: &TopicPartition) -> Result<i64, String> {
    let stat = async |path: &str| znodes.stat(path).await.map_err(|error| error.to_string());
    let topic_path = paths::topic(&partition.topic);
    let partition_path = format!("{topic_path}/partitions/{}", partition.partition);

    if let Some(partition_node) = stat(&partition_path).await? {
        return Ok(partition_node.czxid);
    }

    let topic_node = stat(&topic_path).await?;
    Ok(topic_node.map_or(0, |node| node.mzxid))
}
