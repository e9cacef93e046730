//! The offsets that a group has in ZooKeeper.

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::zk::offset::{format_offset, parse_offset};

use super::{AdminError, ZooKeeperAdmin, check_name, group_paths};
use crate::clients::zookeeper::ZkError;
use crate::data::registry::NO_OFFSET;
use crate::services::admin::group::reading::{Listing, partitions_below};

/// An offset node of a group in ZooKeeper.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetNode {
    /// The partition.
    pub key: TopicPartition,
    /// The next offset to consume (negative if a client wrote that), or an error that quotes the invalid
    /// content.
    pub offset: Result<i64, String>,
    /// The node's version, for [`ZooKeeperAdmin::set_offset`].
    pub version: i32,
}

impl ZooKeeperAdmin {
    /// Reads the group's offsets in ZooKeeper, sorted by partition. Nodes that belong to no partition are
    /// listed by [`unrecognized_offset_nodes`](Self::unrecognized_offset_nodes).
    ///
    /// # Errors
    /// ZooKeeper does not respond, or the name is invalid.
    pub async fn offsets(&self, group: &str) -> Result<Vec<OffsetNode>, AdminError> {
        let paths = group_paths(group)?;
        let nodes = self.group_nodes(group);
        let mut keys = self.list_partitions(&paths.offsets()).await?.keys;
        keys.shared_sort();

        let reads = nodes.each(keys, async |key: TopicPartition| {
            let path = paths.offset(&key);
            let Some((data, stat)) = nodes.data(&path).await? else { return Ok(None) };
            let offset = read_offset(&path, &data);
            Ok::<_, ZkError>(Some(OffsetNode { key, offset, version: stat.version }))
        });

        let mut offsets = Vec::new();
        for node in self.client.abort_if_unreachable(paths.root(), reads).await? {
            // A node that was deleted since the listing is left out.
            if let Some(node) = node? {
                offsets.push(node);
            }
        }
        Ok(offsets)
    }

    /// The paths of the group's offset nodes whose names are not partition numbers, such as
    /// `offsets/orders/14578-0`. Troupe never reads or writes such nodes.
    ///
    /// # Errors
    /// ZooKeeper does not respond, or the group's name is invalid.
    pub async fn unrecognized_offset_nodes(&self, group: &str) -> Result<Vec<String>, AdminError> {
        let root = group_paths(group)?.offsets();
        Ok(self.list_partitions(&root).await?.unrecognized)
    }

    /// Lists the nodes `<topic>/<partition>` below `root`. Fails if any topic cannot be listed.
    pub(super) async fn list_partitions(&self, root: &str) -> Result<Listing, AdminError> {
        let nodes = self.nodes_without_group();
        let listing = self.client.abort_if_unreachable(root, partitions_below(&nodes, root)).await?;

        match listing.errors.first() {
            Some(error) => Err(error.clone().into()),
            None => Ok(listing),
        }
    }

    /// Writes an offset if its node is still at the `version` that [`offsets`](Self::offsets) returned. With
    /// `None`, the node must not exist, and is created with its parents.
    ///
    /// # Errors
    /// [`AdminError::Changed`] if the node has changed; ZooKeeper does not respond, or a name is invalid.
    pub async fn set_offset(
        &self,
        group: &str,
        key: &TopicPartition,
        offset: i64,
        version: Option<i32>,
    ) -> Result<(), AdminError> {
        let path = group_paths(group)?.offset(key);
        check_name("topic", &key.topic)?;
        let text = format_offset(offset);

        let written = match version {
            Some(_) => self.client.set(&path, text.as_bytes(), version).await.map(drop),
            None => self.client.create(&path, text.as_bytes()).await,
        };
        let Err(error) = written else { return Ok(()) };

        if self.was_written(&error, &path, &text, version).await? {
            return Ok(());
        }
        match error {
            ZkError::BadVersion(_) | ZkError::NodeExists(_) | ZkError::NoNode(_) => {
                Err(AdminError::Changed { group: group.to_owned(), key: key.clone() })
            }
            error => Err(error.into()),
        }
    }

    /// Whether a write whose response was lost took effect: the node has the next version and the written
    /// value.
    async fn was_written(
        &self,
        error: &ZkError,
        path: &str,
        text: &str,
        version: Option<i32>,
    ) -> Result<bool, AdminError> {
        // The client repeats a creation whose response was lost, and the repetition then finds the node.
        let may_have_run = error.is_in_doubt() || matches!(error, ZkError::NodeExists(_));
        if !may_have_run {
            return Ok(false);
        }

        let node = self.nodes_without_group().data(path).await?;
        let next_version = version.map_or(0, |version| version.wrapping_add(1));
        Ok(node.is_some_and(|(data, stat)| data == text.as_bytes() && stat.version == next_version))
    }

    /// Writes an offset unconditionally, creating the node and its parents if needed.
    ///
    /// # Errors
    /// ZooKeeper does not respond, or a name is invalid.
    pub async fn put_offset(&self, group: &str, key: &TopicPartition, offset: i64) -> Result<(), AdminError> {
        let path = group_paths(group)?.offset(key);
        check_name("topic", &key.topic)?;
        let text = format_offset(offset);

        match self.client.set(&path, text.as_bytes(), None).await {
            Err(ZkError::NoNode(_)) => Ok(self.client.create_or_set(&path, text.as_bytes()).await?),
            set => Ok(set.map(drop)?),
        }
    }
}

/// Like [`parse_offset`], but keeps the value of a negative offset.
fn read_offset(path: &str, data: &[u8]) -> Result<i64, String> {
    match parse_offset(path, data) {
        Ok(Some(offset)) => Ok(offset),
        // `None` means a valid negative number.
        Ok(None) => {
            let negative = str::from_utf8(data).ok().and_then(|text| text.parse().ok());
            Ok(negative.unwrap_or(NO_OFFSET))
        }
        Err(error) => Err(error.to_string()),
    }
}
