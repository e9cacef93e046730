//! Reads a [`GroupView`] without joining the group.

use std::collections::BTreeMap;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};
use kafka_troupe_proto::kafka::offsets_topic::OFFSETS_TOPIC;
use kafka_troupe_proto::schemas::group::v1::GroupView;
use kafka_troupe_proto::zk::paths;
use kafka_troupe_proto::zk::topic_filter::INTERNAL_TOPICS;

use super::{AdminError, ZooKeeperAdmin};
use crate::services::admin::group::assembled::{Found, Taking};
use crate::services::admin::group::brokers::reported;
use crate::services::admin::group::reading::{Known, Reading, TopicsFrom};
use crate::services::admin::{Committed, KafkaAdmin};

impl ZooKeeperAdmin {
    /// Reads the group's members, owners and offsets. With `brokers`, the view also has log end offsets and offsets
    /// committed to Kafka. It includes partitions that only have an offset, even if their topic is no longer subscribed
    /// to or has been deleted (see `exists`). A [moved](Self::is_moved) group includes the members that only the
    /// brokers know.
    ///
    /// The view of an unknown group is empty. Members' topic filters are assumed to exclude internal topics
    /// (`exclude.internal.topics`). Partial failures are listed in `errors`. The reads are not atomic.
    ///
    /// # Errors
    /// ZooKeeper does not respond, or the name is invalid.
    pub async fn view(&self, group: &str, brokers: Option<&KafkaAdmin>) -> Result<GroupView, AdminError> {
        let taking = Taking::begun();
        self.group(group)?;
        let mut errors = Vec::new();
        let topics_from = self.topics_from(brokers, &mut errors).await?;
        // brokers that failed the metadata request would fail the other requests too
        let brokers = brokers.filter(|_| errors.is_empty());
        let reading = self.reading(group, topics_from);
        let in_kafka = match brokers {
            Some(brokers) if self.may_keep_offsets(&reading.topics_from).await? => {
                committed(brokers, group, &mut errors).await
            }
            _ => BTreeMap::new(),
        };
        let root = reading.nodes.paths.root().to_owned();
        let read = self.client.unless_silent(&root, reading.read(in_kafka, brokers)).await?;
        let (mut found, mut known) = read.map_err(|why| AdminError::Unreadable { why })?;
        found.errors.splice(0..0, errors);
        if let Some(brokers) = brokers {
            if let Err(error) = brokers.check_access(known.omitted(&found.partitions)).await {
                found.errors.push(error.to_string());
                known.are_all = false;
            }
            ask_logs(brokers, &known, &mut found).await;
        } else if found.is_moved {
            let why = "the group has moved to the brokers: without them, members may be missing and offsets out of date";
            found.errors.push(why.to_owned());
        }
        // fail if ZooKeeper has become unreachable: nodes that could not be read would look absent
        self.client.stat(paths::CONSUMERS).await?;
        Ok(taking.ended(group, found, &known))
    }

    pub(super) fn reading(&self, group: &str, topics_from: TopicsFrom) -> Reading {
        let (group, nodes) = (group.to_owned(), self.nodes(group));
        Reading { group, nodes, kept_out: INTERNAL_TOPICS, topics_from, shows_left_offsets: true }
    }

    /// The consumer thread id in each of the group's owner nodes. Unlike [`view`](Self::view), this reads no offsets.
    ///
    /// # Errors
    /// ZooKeeper does not respond or denies access, or the group's name is invalid.
    pub async fn owners(&self, group: &str) -> Result<BTreeMap<TopicPartition, String>, AdminError> {
        let (nodes, root) = (self.nodes(group), self.group(group)?.owners());
        let listing = self.list_partitions(&root).await?;
        let read = nodes.each(listing.keys, async |key: TopicPartition| {
            (nodes.data(&nodes.paths.owner(&key)).await, key)
        });
        let mut owners = BTreeMap::new();
        for (node, key) in self.client.unless_silent(&root, read).await? {
            owners.extend(node?.map(|(data, _)| (key, String::from_utf8_lossy(&data).into_owned())));
        }
        Ok(owners)
    }

    /// Whether the offsets topic may exist. A coordinator lookup would create it, so ZooKeeper is checked first.
    async fn may_keep_offsets(&self, topics: &TopicsFrom) -> Result<bool, AdminError> {
        match topics {
            TopicsFrom::ZooKeeper => Ok(self.client.stat(&paths::topic(OFFSETS_TOPIC)).await?.is_some()),
            _ => Ok(true),
        }
    }

    /// Takes topics from the brokers if none is registered in ZooKeeper. A cluster that has migrated to KRaft may have
    /// left stale topic nodes there.
    async fn topics_from(
        &self,
        brokers: Option<&KafkaAdmin>,
        errors: &mut Vec<String>,
    ) -> Result<TopicsFrom, AdminError> {
        let Some(brokers) = brokers else { return Ok(TopicsFrom::ZooKeeper) };
        if !self.nodes("").children(paths::BROKER_IDS).await?.is_empty() {
            return Ok(TopicsFrom::ZooKeeper);
        }
        let topics = brokers.topics().await.map_err(|error| errors.push(error.to_string()));
        Ok(topics.as_ref().map_or(TopicsFrom::ZooKeeper, TopicsFrom::from))
    }
}

async fn committed(
    brokers: &KafkaAdmin,
    group: &str,
    errors: &mut Vec<String>,
) -> BTreeMap<TopicPartition, Committed> {
    match brokers.committed(group, None).await {
        Ok(committed) => committed,
        // brokers this old cannot store offsets
        Err(AdminError::Unsupported { .. }) => BTreeMap::new(),
        Err(error) => {
            errors.push(error.to_string());
            BTreeMap::new()
        }
    }
}

/// Adds the log end offsets, and the log start offsets of partitions without a committed offset.
async fn ask_logs(brokers: &KafkaAdmin, known: &Known, found: &mut Found) {
    let keys = known.existing(&found.partitions);
    if keys.is_empty() {
        return;
    }
    let (ends, missing) = reported(brokers.log_offsets(&keys, LATEST).await);
    found.log_ends = ends;
    found.errors.extend(missing);
    let has_none = |key: &&TopicPartition| {
        !found.committed_kafka.contains_key(key) && !found.committed.get(key).is_some_and(Result::is_ok)
    };
    let bare: Vec<_> = found.log_ends.keys().filter(has_none).cloned().collect();
    if !bare.is_empty() {
        // the lookup of the log ends has already reported any errors
        found.log_starts = reported(brokers.log_offsets(&bare, EARLIEST).await).0;
    }
}
