//! Deletes idle groups safely even if a member joins during the deletion.

use std::collections::BTreeSet;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use kafka_troupe_proto::group::bridge::marker_path;
use kafka_troupe_proto::zk::paths::GroupPaths;

use super::retrying::WINDOW;
use super::{AdminError, ZooKeeperAdmin, named};
use crate::clients::zookeeper::ZkError;
use crate::services::admin::KafkaAdmin;
use crate::services::admin::group::nodes::Nodes;

/// A node to delete.
struct Node {
    path: String,
    version: i32,
}

/// How often to try deleting `ids` while members briefly join and leave.
const ATTEMPTS: usize = 8;

impl ZooKeeperAdmin {
    /// Deletes all of the group's nodes in ZooKeeper.
    ///
    /// The nodes are listed first. Then `ids` is deleted, which ZooKeeper rejects while a member is registered. Every
    /// other node is deleted only at its listed version, so the writes of a member that joins meanwhile are kept.
    ///
    /// # Errors
    /// [`AdminError::NoSuchGroup`]; [`AdminError::Active`] if a member is registered (nothing is deleted);
    /// [`AdminError::Used`] if a member joined during the deletion; [`AdminError::Moved`]; ZooKeeper does not respond.
    pub async fn delete_group(&self, group: &str) -> Result<(), AdminError> {
        let paths = self.group(group)?;
        if !self.group_exists(group).await? {
            return Err(AdminError::NoSuchGroup { group: group.to_owned() });
        }
        let seen = self.below(paths.root()).await?;
        self.delete_ids(group, &paths).await?;
        self.delete_seen(group, &paths, seen).await
    }

    /// Deletes the nodes of a [moved](Self::is_moved) group that has no members in either system. Its offsets in Kafka
    /// remain; see [`KafkaAdmin::delete_group`].
    ///
    /// # Errors
    /// As [`delete_group`](Self::delete_group); [`AdminError::OtherCluster`]; the brokers do not respond.
    pub async fn delete_moved_group(&self, group: &str, kafka: &KafkaAdmin) -> Result<(), AdminError> {
        self.check_cluster(group, kafka).await?;
        self.check_idle(group).await?;
        if kafka.consumers(group).await?.is_some_and(|it| !it.members.is_empty()) {
            return Err(kafka.active(group.to_owned()).await);
        }
        self.client.delete(&marker_path(&self.group(group)?), None).await?;
        self.delete_group(group).await
    }

    /// Deletes the group's nodes for one topic, or the whole group if that is its only topic and it has not moved.
    ///
    /// # Errors
    /// As [`delete_group`](Self::delete_group); [`AdminError::NothingOfTopic`], which leaves the group unchanged.
    pub async fn delete_group_topic(&self, group: &str, topic: &str) -> Result<(), AdminError> {
        let paths = self.group(group)?;
        let topic = named("topic", topic)?;
        self.check_stopped(group).await?;
        let topics = self.topics(&paths).await?;
        // a group without topics is unrelated to this topic, and must remain
        if !topics.is_empty() && topics.iter().all(|it| it == topic) && !self.is_moved(group).await? {
            return self.delete_group(group).await;
        }
        if !topics.contains(topic) && self.client.stat(&paths.topic(topic)).await?.is_none() {
            return Err(AdminError::NothingOfTopic { group: group.to_owned(), topic: topic.to_owned() });
        }
        for root in [paths.owner_topic(topic), paths.offsets_topic(topic), paths.topic(topic)] {
            let seen = self.below(&root).await?;
            self.check_idle(group).await?;
            self.delete_seen(group, &paths, seen).await?;
        }
        Ok(())
    }

    /// The topics for which the group has owner or offset nodes.
    async fn topics(&self, paths: &GroupPaths) -> Result<BTreeSet<String>, AdminError> {
        let nodes = self.nodes("");
        let mut topics = BTreeSet::new();
        for root in [paths.owners(), paths.offsets()] {
            topics.extend(nodes.children(&root).await?);
        }
        Ok(topics)
    }

    pub(super) async fn check_idle(&self, group: &str) -> Result<(), AdminError> {
        match self.members(group).await? {
            members if members.is_empty() => Ok(()),
            members => Err(AdminError::Active { group: group.to_owned(), members }),
        }
    }

    /// Deletes `ids`. ZooKeeper rejects this if the node has children, so unlike a check it cannot race with a join.
    async fn delete_ids(&self, group: &str, paths: &GroupPaths) -> Result<(), AdminError> {
        for _ in 0..ATTEMPTS {
            match self.client.delete(&paths.ids(), None).await {
                Err(ZkError::NotEmpty(_)) if self.is_moved(group).await? => {
                    return Err(AdminError::Moved { group: group.to_owned() });
                }
                // retry if the member has already left
                Err(ZkError::NotEmpty(_)) => self.check_idle(group).await?,
                deleted => return Ok(deleted?),
            }
        }
        Err(self.used(group, &paths.ids()))
    }

    /// Lists a subtree by level, deepest first.
    async fn below(&self, root: &str) -> Result<Vec<Vec<Node>>, AdminError> {
        let nodes = self.nodes("");
        let mut found = Vec::new();
        let mut level = vec![root.to_owned()];
        while !level.is_empty() {
            let read = nodes.each(level, async |path: String| look(&nodes, path).await);
            let read = self.client.unless_silent(root, read).await?;
            level = Vec::new();
            let mut seen = Vec::new();
            for node in read {
                let Some((node, children)) = node? else { continue };
                level.extend(children.iter().map(|child| format!("{}/{child}", node.path)));
                seen.push(node);
            }
            found.push(seen);
        }
        found.reverse();
        Ok(found)
    }

    /// Pipelines the deletions within each level, and stops at the first failure.
    async fn delete_seen(
        &self,
        group: &str,
        paths: &GroupPaths,
        seen: Vec<Vec<Node>>,
    ) -> Result<(), AdminError> {
        for mut level in seen {
            // `delete_ids` has deleted that node; one that exists now belongs to a new member
            level.retain(|node| node.path != paths.ids());
            let delete = |node| self.delete_node(group, node);
            stream::iter(level).map(Ok).try_for_each_concurrent(WINDOW, delete).await?;
        }
        Ok(())
    }

    async fn delete_node(&self, group: &str, node: Node) -> Result<(), AdminError> {
        match self.client.delete(&node.path, Some(node.version)).await {
            Err(ZkError::NotEmpty(_) | ZkError::BadVersion(_)) => Err(self.used(group, &node.path)),
            deleted => Ok(deleted?),
        }
    }

    fn used(&self, group: &str, path: &str) -> AdminError {
        AdminError::Used { group: group.to_owned(), path: path.to_owned() }
    }
}

async fn look(nodes: &Nodes, path: String) -> Result<Option<(Node, Vec<String>)>, ZkError> {
    let Some((_, stat)) = nodes.data(&path).await? else { return Ok(None) };
    let children = nodes.children(&path).await?;
    Ok(Some((Node { path, version: stat.version }, children)))
}
