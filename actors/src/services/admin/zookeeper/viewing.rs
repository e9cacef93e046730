//! Reads a [`GroupView`] without joining the group.

use std::collections::BTreeMap;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};
use kafka_troupe_proto::kafka::offsets_topic::OFFSETS_TOPIC;
use kafka_troupe_proto::schemas::group::v1::GroupView;
use kafka_troupe_proto::zk::paths;
use kafka_troupe_proto::zk::topic_filter::INTERNAL_TOPICS;

use super::{AdminError, ZooKeeperAdmin, check_name, group_paths};
use crate::services::admin::group::assembled::{Found, Taking};
use crate::services::admin::group::brokers::split_errors;
use crate::services::admin::group::reading::{Known, Reading, TopicsFrom};
use crate::services::admin::{Committed, KafkaAdmin};

impl ZooKeeperAdmin {
    /// Reads the group's members, owners and offsets. With `brokers`, the view also has log end offsets and
    /// offsets committed to Kafka. It includes partitions that only have an offset, even if their topic is no
    /// longer subscribed to or has been deleted (see `exists`). A [moved](Self::is_moved) group includes the
    /// members that only the brokers know.
    ///
    /// The view of an unknown group is empty. Members' topic filters are assumed to exclude internal topics
    /// (`exclude.internal.topics`). Partial failures are listed in `errors`. The reads are not atomic.
    ///
    /// # Errors
    /// ZooKeeper does not respond, or the name is invalid.
    pub async fn view(&self, group: &str, brokers: Option<&KafkaAdmin>) -> Result<GroupView, AdminError> {
        let taking = Taking::begun();
        check_name("group", group)?;

        let mut errors = Vec::new();
        let topics_from = self.topics_from(brokers, &mut errors).await?;
        // Brokers that failed the metadata request would fail the other requests too.
        let brokers = if errors.is_empty() { brokers } else { None };
        let reading = self.reading(group, topics_from);

        let mut in_kafka = BTreeMap::new();
        if let Some(brokers) = brokers
            && self.may_have_offsets_topic(&reading.topics_from).await?
        {
            in_kafka = committed_in_kafka(brokers, group, &mut errors).await;
        }

        let root = reading.nodes.paths.root().to_owned();
        let read = self.client.abort_if_unreachable(&root, reading.read(in_kafka, brokers)).await?;
        let (mut found, mut known) = read.map_err(|why| AdminError::Unreadable { why })?;
        found.errors.splice(0..0, errors);

        // Beside a KRaft cluster, ZooKeeper holds only the groups, so a missing topic node proves nothing.
        let has_found_no_node = matches!(reading.topics_from, TopicsFrom::ZooKeeper) && known.has_no_topic();
        if has_found_no_node && self.client.stat(paths::BROKER_TOPICS).await?.is_none() {
            known.forget_topics();
        }

        if let Some(brokers) = brokers {
            if let Err(error) = brokers.check_access(known.omitted(&found.partitions)).await {
                found.errors.push(error.to_string());
                // An ACL may hide topics, so a missing one is not known to be deleted.
                known.is_complete = false;
            }
            add_log_offsets(brokers, &known, &mut found).await;
        } else if found.is_moved {
            let why = "the group has moved to the brokers: without them, members may be missing and offsets \
                       out of date";
            found.errors.push(why.to_owned());
        }

        // Fail if ZooKeeper has become unreachable, because nodes that could not be read would look absent.
        self.client.stat(paths::CONSUMERS).await?;
        Ok(taking.ended(group, found, &known))
    }

    pub(super) fn reading(&self, group: &str, topics_from: TopicsFrom) -> Reading {
        Reading {
            group: group.to_owned(),
            nodes: self.group_nodes(group),
            kept_out: INTERNAL_TOPICS,
            topics_from,
            shows_left_offsets: true,
        }
    }

    /// The consumer thread id in each of the group's owner nodes. Unlike [`view`](Self::view), this reads no
    /// offsets.
    ///
    /// # Errors
    /// ZooKeeper does not respond or denies access, or the group's name is invalid.
    pub async fn owners(&self, group: &str) -> Result<BTreeMap<TopicPartition, String>, AdminError> {
        let root = group_paths(group)?.owners();
        let nodes = self.group_nodes(group);
        let listing = self.list_partitions(&root).await?;
        let reads = nodes.each(listing.keys, async |key: TopicPartition| {
            let node = nodes.data(&nodes.paths.owner(&key)).await;
            (key, node)
        });

        let mut owners = BTreeMap::new();
        for (key, node) in self.client.abort_if_unreachable(&root, reads).await? {
            if let Some((data, _)) = node? {
                owners.insert(key, String::from_utf8_lossy(&data).into_owned());
            }
        }
        Ok(owners)
    }

    /// Whether the offsets topic may exist. A coordinator lookup would create it, so ZooKeeper is checked
    /// first.
    async fn may_have_offsets_topic(&self, topics: &TopicsFrom) -> Result<bool, AdminError> {
        match topics {
            TopicsFrom::ZooKeeper => Ok(self.client.stat(&paths::topic(OFFSETS_TOPIC)).await?.is_some()),
            _ => Ok(true),
        }
    }

    /// Chooses the source of topic metadata: ZooKeeper if any broker is registered there, and otherwise the
    /// `brokers`. A cluster that has migrated to KRaft may have left stale topic nodes in ZooKeeper.
    async fn topics_from(
        &self,
        brokers: Option<&KafkaAdmin>,
        errors: &mut Vec<String>,
    ) -> Result<TopicsFrom, AdminError> {
        let Some(brokers) = brokers else { return Ok(TopicsFrom::ZooKeeper) };
        let has_registered_brokers =
            !self.nodes_without_group().children(paths::BROKER_IDS).await?.is_empty();
        if has_registered_brokers {
            return Ok(TopicsFrom::ZooKeeper);
        }

        match brokers.topics().await {
            Ok(topics) => Ok(TopicsFrom::from(&topics)),
            Err(error) => {
                errors.push(error.to_string());
                Ok(TopicsFrom::ZooKeeper)
            }
        }
    }
}

/// Fetches the group's offsets from the brokers. A failure is added to `errors`, and gives no offsets.
async fn committed_in_kafka(
    brokers: &KafkaAdmin,
    group: &str,
    errors: &mut Vec<String>,
) -> BTreeMap<TopicPartition, Committed> {
    match brokers.committed(group, None).await {
        Ok(committed) => committed,
        // Brokers this old cannot store offsets.
        Err(AdminError::Unsupported { .. }) => BTreeMap::new(),
        Err(error) => {
            errors.push(error.to_string());
            BTreeMap::new()
        }
    }
}

/// Adds the log end offsets, and the log start offsets of partitions without a committed offset.
async fn add_log_offsets(brokers: &KafkaAdmin, known: &Known, found: &mut Found) {
    let keys = known.existing(&found.partitions);
    if keys.is_empty() {
        return;
    }

    let (ends, errors) = split_errors(brokers.log_offsets(&keys, LATEST).await);
    found.log_ends = ends;
    found.errors.extend(errors);

    let has_offset = |key: &TopicPartition| {
        found.committed_kafka.contains_key(key) || found.committed.get(key).is_some_and(Result::is_ok)
    };
    let without_offset: Vec<_> = found.log_ends.keys().filter(|key| !has_offset(key)).cloned().collect();
    if !without_offset.is_empty() {
        // The lookup of the log ends has already reported any errors.
        let (starts, _) = split_errors(brokers.log_offsets(&without_offset, EARLIEST).await);
        found.log_starts = starts;
    }
}
