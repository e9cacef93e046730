//! The offsets that a group has in ZooKeeper.

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::zk::offset::{format_offset, parse_offset};

use super::{AdminError, ZooKeeperAdmin, named};
use crate::clients::zookeeper::ZkError;
use crate::services::admin::group::reading::{Listing, partitions_below};

/// An offset node of a group in ZooKeeper.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetNode {
    /// The partition.
    pub key: TopicPartition,
    /// The next offset to consume (negative if a client wrote that), or an error that quotes the invalid content.
    pub offset: Result<i64, String>,
    /// The node's version, for [`ZooKeeperAdmin::set_offset`].
    pub version: i32,
}

impl ZooKeeperAdmin {
    /// Reads the group's offsets in ZooKeeper, sorted by partition. Nodes that belong to no partition are listed by
    /// [`unrecognized_offset_nodes`](Self::unrecognized_offset_nodes).
    ///
    /// # Errors
    /// ZooKeeper does not respond, or the name is invalid.
    pub async fn offsets(&self, group: &str) -> Result<Vec<OffsetNode>, AdminError> {
        let paths = self.group(group)?;
        let nodes = self.nodes(group);
        let mut keys = self.list_partitions(&paths.offsets()).await?.keys;
        keys.shared_sort();
        let read = nodes.each(keys, async |key: TopicPartition| {
            let path = paths.offset(&key);
            let Some((data, stat)) = nodes.data(&path).await? else { return Ok(None) };
            let offset = read_offset(&path, &data);
            Ok::<_, ZkError>(Some(OffsetNode { key, offset, version: stat.version }))
        });
        let read = self.client.unless_silent(paths.root(), read).await?;
        let read: Result<Vec<_>, ZkError> = read.into_iter().collect();
        Ok(read?.into_iter().flatten().collect())
    }

    /// The paths of the group's offset nodes whose names are not partition numbers, such as `offsets/orders/14578-0`.
    /// Troupe never reads or writes such nodes.
    ///
    /// # Errors
    /// ZooKeeper does not respond, or the group's name is invalid.
    pub async fn unrecognized_offset_nodes(&self, group: &str) -> Result<Vec<String>, AdminError> {
        Ok(self.list_partitions(&self.group(group)?.offsets()).await?.unrecognized)
    }

    /// Lists the nodes `<topic>/<partition>` below `root`. Fails if any topic cannot be listed.
    pub(super) async fn list_partitions(&self, root: &str) -> Result<Listing, AdminError> {
        let listing = self.client.unless_silent(root, partitions_below(&self.nodes(""), root)).await?;
        match listing.errors.first() {
            Some(error) => Err(error.clone().into()),
            None => Ok(listing),
        }
    }

    /// Writes an offset if its node is still at the `version` that [`offsets`](Self::offsets) returned. With `None`,
    /// the node must not exist, and is created with its parents.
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
        let path = self.group(group)?.offset(key);
        named("topic", &key.topic)?;
        let text = format_offset(offset);
        let wrote = match version {
            Some(_) => self.client.set(&path, text.as_bytes(), version).await.map(drop),
            None => self.client.create(&path, text.as_bytes()).await,
        };
        match wrote {
            Ok(()) => Ok(()),
            Err(error) if self.was_written(&error, &path, &text, version).await? => Ok(()),
            Err(ZkError::BadVersion(_) | ZkError::NodeExists(_) | ZkError::NoNode(_)) => {
                Err(AdminError::Changed { group: group.to_owned(), key: key.clone() })
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Whether a write whose response was lost took effect: the node has the next version and the written value.
    async fn was_written(
        &self,
        error: &ZkError,
        path: &str,
        text: &str,
        version: Option<i32>,
    ) -> Result<bool, AdminError> {
        let may_have_run = error.is_in_doubt() || matches!(error, ZkError::NodeExists(_));
        if !may_have_run {
            return Ok(false);
        }
        let now = self.nodes("").data(path).await?;
        let next = version.map_or(0, |version| version.wrapping_add(1));
        Ok(now.is_some_and(|(data, stat)| data == text.as_bytes() && stat.version == next))
    }

    /// Writes an offset unconditionally, creating the node and its parents if needed.
    ///
    /// # Errors
    /// ZooKeeper does not respond, or a name is invalid.
    pub async fn put_offset(&self, group: &str, key: &TopicPartition, offset: i64) -> Result<(), AdminError> {
        let path = self.group(group)?.offset(key);
        named("topic", &key.topic)?;
        let text = format_offset(offset);
        match self.client.set(&path, text.as_bytes(), None).await {
            Err(ZkError::NoNode(_)) => Ok(self.client.create_or_set(&path, text.as_bytes()).await?),
            set => Ok(set.map(drop)?),
        }
    }
}

fn read_offset(path: &str, data: &[u8]) -> Result<i64, String> {
    match parse_offset(path, data) {
        Ok(Some(offset)) => Ok(offset),
        // `None` means a valid negative number
        Ok(None) => Ok(str::from_utf8(data).ok().and_then(|text| text.parse().ok()).unwrap_or(-1)),
        Err(error) => Err(error.to_string()),
    }
}
