//! The Kafka cluster that a group belongs to.

use std::sync::Arc;

use super::{AdminError, ZooKeeperAdmin, check_name};
use crate::services::admin::KafkaAdmin;
use crate::services::admin::group::cluster::GroupCluster;
use crate::services::topic_metadata::MetadataSnapshot;

/// The ids of the Kafka clusters between which a group is moved.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterChange {
    /// The id that was recorded with the group, if any.
    pub from: Option<Arc<str>>,
    /// The id that the brokers report; brokers before 0.10.1 have none.
    pub to: Option<Arc<str>>,
}

impl ZooKeeperAdmin {
    /// Checks that `kafka` reaches the cluster that the group's offsets refer to. Call it before you write
    /// offsets that are derived from those brokers.
    ///
    /// Members make the same check. The group's cluster id is in `/consumers/<group>/cluster`, where members
    /// with `bootstrap.servers` record it, or else in Kafka's `/cluster/id`. A group without a recorded id
    /// gets one from the first member that finds one of its topics. Until then, the brokers are accepted if
    /// they have a topic id that the group has recorded. Otherwise they are refused in these cases, until
    /// [`set_cluster`](Self::set_cluster) confirms them:
    ///
    /// | Evidence | Other possible cause |
    /// |---|---|
    /// | The group has read the topic under another topic id (Kafka 2.8 and later). | The topic was recreated, so reset the offsets. |
    /// | The group is stored in the ZooKeeper of another cluster that has the topic, and has never read it from these brokers (Kafka 2.8 and later). | That ZooKeeper is shared. |
    /// | An offset in ZooKeeper lies beyond the end of the log. | The log was truncated. |
    ///
    /// # Errors
    /// [`AdminError::OtherCluster`]; ZooKeeper or the brokers do not respond; the group name is invalid.
    pub async fn check_cluster(&self, group: &str, kafka: &KafkaAdmin) -> Result<(), AdminError> {
        check_name("group", group)?;
        let nodes = self.group_nodes(group);
        let snapshot = fetch_snapshot(kafka).await?;
        let topics: Vec<_> = snapshot.topics.keys().cloned().collect();

        let stored = GroupCluster::read(&nodes).await?;
        match stored.refusal(&snapshot, &topics, kafka).await? {
            Some(why) => Err(AdminError::OtherCluster { why }),
            None => Ok(()),
        }
    }

    /// Returns what [`set_cluster`](Self::set_cluster) would change, without writing anything.
    ///
    /// # Errors
    /// [`AdminError::NoSuchGroup`]; [`AdminError::Active`]; ZooKeeper or the brokers do not respond.
    pub async fn plan_cluster(&self, group: &str, kafka: &KafkaAdmin) -> Result<ClusterChange, AdminError> {
        self.check_stopped(group).await?;

        let from = GroupCluster::read(&self.group_nodes(group)).await?.recorded;
        let to = fetch_snapshot(kafka).await?.cluster_id;
        Ok(ClusterChange { from, to })
    }

    /// Assigns a stopped group to the cluster that `kafka` reaches. Its offsets in ZooKeeper stay unchanged
    /// and from now on refer to that cluster's topics, so reset them unless the logs have the same offsets.
    ///
    /// # Errors
    /// As [`plan_cluster`](Self::plan_cluster). After any error it is safe to call this again.
    pub async fn set_cluster(&self, group: &str, kafka: &KafkaAdmin) -> Result<ClusterChange, AdminError> {
        let nodes = self.group_nodes(group);
        let snapshot = fetch_snapshot(kafka).await?;
        self.check_stopped(group).await?;

        let stored = GroupCluster::read(&nodes).await?;
        let change = ClusterChange { from: stored.recorded.clone(), to: snapshot.cluster_id.clone() };
        if change.to.is_some() && change.from == change.to {
            return Ok(change);
        }

        // With the old topic ids, members would take the new cluster's topics for recreated ones, and discard
        // the offsets even after a reset.
        let topics = stored.recorded_topics(&snapshot).await?;
        for topic in topics.iter().filter(|topic| !topic.matches) {
            self.client.delete(&nodes.paths.topic(&topic.name), Some(topic.stat.version)).await?;
        }

        let path = nodes.paths.cluster();
        match &change.to {
            None => self.client.delete(&path, None).await?,
            Some(id) => self.client.create_or_set(&path, id.as_bytes()).await?,
        }

        // A member that joined meanwhile may still read the former cluster.
        self.check_stopped(group).await?;
        Ok(change)
    }

    /// Like [`Self::check_idle`], but also fails if the group does not exist.
    pub(super) async fn check_stopped(&self, group: &str) -> Result<(), AdminError> {
        if !self.group_exists(group).await? {
            return Err(AdminError::NoSuchGroup { group: group.to_owned() });
        }
        self.check_idle(group).await
    }
}

async fn fetch_snapshot(kafka: &KafkaAdmin) -> Result<MetadataSnapshot, AdminError> {
    kafka.retry("the cluster id", || kafka.snapshot()).await
}
