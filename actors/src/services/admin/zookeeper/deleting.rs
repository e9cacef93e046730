//! Deletes idle groups safely even if a member joins during the deletion.

use std::collections::BTreeSet;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use kafka_troupe_proto::group::bridge::marker_path;
use kafka_troupe_proto::zk::paths::GroupPaths;

use super::retrying::WINDOW;
use super::{AdminError, ZooKeeperAdmin, check_name, group_paths};
use crate::clients::zookeeper::ZkError;
use crate::services::admin::KafkaAdmin;
use crate::services::admin::group::nodes::Nodes;

/// A node to delete.
struct Node {
    path: String,
    /// The version at the time of the listing.
    version: i32,
}

/// How often to try deleting `ids` while members briefly join and leave.
const MAX_ATTEMPTS: usize = 8;

impl ZooKeeperAdmin {
    /// Deletes all of the group's nodes in ZooKeeper.
    ///
    /// The nodes are listed first. Then `ids` is deleted, which ZooKeeper rejects while a member is
    /// registered. Every other node is deleted only at its listed version, so the writes of a member that
    /// joins meanwhile are kept.
    ///
    /// # Errors
    /// [`AdminError::NoSuchGroup`]; [`AdminError::Active`] if a member is registered (nothing is deleted);
    /// [`AdminError::Used`] if a member joined during the deletion; [`AdminError::Moved`]; ZooKeeper does not
    /// respond.
    pub async fn delete_group(&self, group: &str) -> Result<(), AdminError> {
        let paths = group_paths(group)?;
        if !self.group_exists(group).await? {
            return Err(AdminError::NoSuchGroup { group: group.to_owned() });
        }

        let levels = self.list_subtree(paths.root()).await?;
        self.delete_ids(group, &paths).await?;
        self.delete_levels(group, &paths, levels).await
    }

    /// Deletes the nodes of a [moved](Self::is_moved) group that has no members in either system. Its offsets
    /// in Kafka remain; see [`KafkaAdmin::delete_group`].
    ///
    /// # Errors
    /// As [`delete_group`](Self::delete_group); [`AdminError::OtherCluster`]; the brokers do not respond.
    pub async fn delete_moved_group(&self, group: &str, kafka: &KafkaAdmin) -> Result<(), AdminError> {
        self.check_cluster(group, kafka).await?;
        self.check_idle(group).await?;
        if kafka.consumers(group).await?.is_some_and(|described| !described.members.is_empty()) {
            return Err(kafka.active_error(group.to_owned()).await);
        }

        self.client.delete(&marker_path(&group_paths(group)?), None).await?;
        self.delete_group(group).await
    }

    /// Deletes the group's nodes for one topic, or the whole group if that is its only topic and it has not
    /// moved.
    ///
    /// # Errors
    /// As [`delete_group`](Self::delete_group); [`AdminError::NothingOfTopic`], which leaves the group
    /// unchanged.
    pub async fn delete_group_topic(&self, group: &str, topic: &str) -> Result<(), AdminError> {
        let paths = group_paths(group)?;
        check_name("topic", topic)?;
        self.check_stopped(group).await?;

        // The whole group is deleted only if this is its one topic. A group without any topics must remain.
        let topics = self.topics(&paths).await?;
        let is_only_topic = topics.len() == 1 && topics.contains(topic);
        if is_only_topic && !self.is_moved(group).await? {
            return self.delete_group(group).await;
        }

        let has_nodes = topics.contains(topic) || self.client.stat(&paths.topic(topic)).await?.is_some();
        if !has_nodes {
            return Err(AdminError::NothingOfTopic { group: group.to_owned(), topic: topic.to_owned() });
        }

        for root in [paths.owner_topic(topic), paths.offsets_topic(topic), paths.topic(topic)] {
            let levels = self.list_subtree(&root).await?;
            self.check_idle(group).await?;
            self.delete_levels(group, &paths, levels).await?;
        }
        Ok(())
    }

    /// The topics for which the group has owner or offset nodes.
    async fn topics(&self, paths: &GroupPaths) -> Result<BTreeSet<String>, AdminError> {
        let nodes = self.nodes_without_group();
        let mut topics = BTreeSet::new();
        for root in [paths.owners(), paths.offsets()] {
            topics.extend(nodes.children(&root).await?);
        }
        Ok(topics)
    }

    /// Fails if the group has a registered member.
    pub(super) async fn check_idle(&self, group: &str) -> Result<(), AdminError> {
        let members = self.members(group).await?;
        if !members.is_empty() {
            return Err(AdminError::Active { group: group.to_owned(), members });
        }
        Ok(())
    }

    /// Deletes `ids`. ZooKeeper rejects this if the node has children, so unlike a check it cannot race with
    /// a join.
    async fn delete_ids(&self, group: &str, paths: &GroupPaths) -> Result<(), AdminError> {
        for _ in 0..MAX_ATTEMPTS {
            match self.client.delete(&paths.ids(), None).await {
                Err(ZkError::NotEmpty(_)) => {}
                deleted => return Ok(deleted?),
            }

            // `ids` has a child: the marker of a move, or a member. If the member has already left, try
            // again.
            if self.is_moved(group).await? {
                return Err(AdminError::Moved { group: group.to_owned() });
            }
            self.check_idle(group).await?;
        }
        Err(modified_error(group, &paths.ids()))
    }

    /// Lists a subtree by level, deepest first.
    async fn list_subtree(&self, root: &str) -> Result<Vec<Vec<Node>>, AdminError> {
        let nodes = self.nodes_without_group();
        let mut levels = Vec::new();
        let mut to_read = vec![root.to_owned()];

        while !to_read.is_empty() {
            let reads = nodes.each(to_read, async |path: String| read_with_children(&nodes, path).await);
            let results = self.client.abort_if_unreachable(root, reads).await?;

            let mut level = Vec::new();
            to_read = Vec::new();
            for result in results {
                let Some((node, children)) = result? else { continue };
                to_read.extend(children.iter().map(|child| format!("{}/{child}", node.path)));
                level.push(node);
            }
            levels.push(level);
        }

        levels.reverse();
        Ok(levels)
    }

    /// Pipelines the deletions within each level, and stops at the first failure.
    async fn delete_levels(
        &self,
        group: &str,
        paths: &GroupPaths,
        levels: Vec<Vec<Node>>,
    ) -> Result<(), AdminError> {
        for mut level in levels {
            // `delete_ids` has already deleted `ids`. If it exists now, a new member has created it.
            level.retain(|node| node.path != paths.ids());

            let delete = |node| self.delete_node(group, node);
            stream::iter(level).map(Ok).try_for_each_concurrent(WINDOW, delete).await?;
        }
        Ok(())
    }

    async fn delete_node(&self, group: &str, node: Node) -> Result<(), AdminError> {
        match self.client.delete(&node.path, Some(node.version)).await {
            Err(ZkError::NotEmpty(_) | ZkError::BadVersion(_)) => Err(modified_error(group, &node.path)),
            deleted => Ok(deleted?),
        }
    }
}

fn modified_error(group: &str, path: &str) -> AdminError {
    AdminError::Used { group: group.to_owned(), path: path.to_owned() }
}

/// Reads a node's version and the names of its children; `None` if the node does not exist.
async fn read_with_children(nodes: &Nodes, path: String) -> Result<Option<(Node, Vec<String>)>, ZkError> {
    let Some((_, stat)) = nodes.data(&path).await? else { return Ok(None) };
    let children = nodes.children(&path).await?;
    Ok(Some((Node { path, version: stat.version }, children)))
}
