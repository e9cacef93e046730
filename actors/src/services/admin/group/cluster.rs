//! Decides whether brokers belong to the Kafka cluster that a group's offsets refer to. Members and tools
//! use the same rules.
//!
//! Where both the group and the brokers have a cluster id, the ids decide. Otherwise the group's history
//! does, so that a misdirected member cannot take over a group just by being the first to record an id:
//!
//! 1. A topic id that the group has recorded and the brokers report proves the same cluster.
//! 2. A differing topic id is refused, unless the brokers' own ZooKeeper shows that the topic was recreated.
//! 3. If the group is stored in the ZooKeeper of another cluster that has its topic, brokers that report
//!    topic ids are refused: had the group read from them, it would have recorded those ids.
//! 4. Brokers are refused if the group has read a partition beyond the end of their log.

use std::sync::Arc;

use futures_util::future::try_join;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::list_offsets::LATEST;
use kafka_troupe_proto::zk::offset::parse_offset;
use kafka_troupe_proto::zk::topic_ids::{Standing, TopicIds};
use kafka_troupe_proto::zk::{cluster_id, paths};

use crate::clients::zookeeper::ZkError;
use crate::clients::zookeeper::port::Stat;
use crate::services::admin::KafkaAdmin;
use crate::services::admin::group::nodes::Nodes;
use crate::services::topic_metadata::MetadataSnapshot;

/// What ZooKeeper holds about the cluster of one group.
pub(crate) struct GroupCluster<'a> {
    nodes: &'a Nodes,
    /// The id that is recorded with the group.
    pub(crate) recorded: Option<Arc<str>>,
    /// The id of the cluster that uses the group's ZooKeeper.
    pub(crate) local: Option<Arc<str>>,
}

/// A topic whose id the group has recorded.
pub(crate) struct RecordedTopic {
    pub(crate) name: String,
    /// The stat of the group's node that records the id.
    pub(crate) stat: Stat,
    /// Whether the brokers report the same id.
    pub(crate) matches: bool,
}

impl<'a> GroupCluster<'a> {
    pub(crate) async fn read(nodes: &'a Nodes) -> Result<Self, ZkError> {
        let path = nodes.paths.cluster();
        let (recorded, local) =
            try_join(nodes.data(&path), read_kafka_node(nodes, paths::CLUSTER_ID)).await?;

        Ok(Self {
            nodes,
            recorded: recorded.map(|(data, _)| cluster_id::of_group(&data)),
            local: local.and_then(|(data, _)| cluster_id::of_kafka(&data)),
        })
    }

    /// Returns an error message if the group has recorded a cluster id, and the brokers report another as
    /// `found`.
    pub(crate) fn refusal_by_id(&self, found: Option<&str>) -> Option<String> {
        let recorded = self.recorded.as_deref()?;
        if recorded == found? {
            return None;
        }

        Some(self.message(found, &format!("the group belongs to cluster {recorded:?}")))
    }

    /// Returns an error message if the brokers belong to another cluster. Only `topics` count as evidence
    /// against them.
    pub(crate) async fn refusal(
        &self,
        snapshot: &MetadataSnapshot,
        topics: &[Arc<str>],
        kafka: &KafkaAdmin,
    ) -> Result<Option<String>, ZkError> {
        let found = snapshot.cluster_id.as_deref();
        if self.recorded.is_some() && found.is_some() {
            return Ok(self.refusal_by_id(found));
        }

        let evidence = self.evidence(snapshot, topics, kafka).await?;
        Ok(evidence.map(|evidence| self.message(found, &evidence)))
    }

    fn message(&self, found: Option<&str>, evidence: &str) -> String {
        let found = found.map_or("without a cluster id".to_owned(), |id| format!("of Kafka cluster {id:?}"));
        format!(
            "brokers {found} are refused for {}: {evidence}. Check bootstrap.servers and zookeeper.connect. \
             If the brokers are the intended ones, stop the group and run `troupe groups set-cluster`",
            self.nodes.paths.root()
        )
    }

    /// Describes what the group's history shows against the brokers, by the numbered rules of this module.
    async fn evidence(
        &self,
        snapshot: &MetadataSnapshot,
        topics: &[Arc<str>],
        kafka: &KafkaAdmin,
    ) -> Result<Option<String>, ZkError> {
        let recorded_topics = self.recorded_topics(snapshot).await?;
        if recorded_topics.iter().any(|topic| topic.matches) {
            return Ok(None);
        }

        for topic in &recorded_topics {
            let RecordedTopic { name, .. } = topic;
            if includes(topics, name) && self.is_other_topic(snapshot, topic).await? {
                return Ok(Some(format!(
                    "the group read {name:?} under another topic id, so this is another cluster or the topic \
                     was recreated"
                )));
            }
        }

        // Rules 3 and 4 are only for brokers outside the cluster of the group's ZooKeeper. They are also
        // skipped if neither the group nor the brokers have a cluster id, because an operator would then have
        // no way to confirm the brokers.
        if self.is_local(snapshot) || self.has_no_cluster_ids(snapshot) {
            return Ok(None);
        }

        // Only topics with owner nodes count as consumed. Imported offsets have none, and need not fit any
        // log.
        let mut consumed = self.nodes.children(&self.nodes.paths.owners()).await?;
        consumed.retain(|name| includes(topics, name));

        if let Some(evidence) = self.topic_in_local_cluster(snapshot, topics, &consumed).await? {
            return Ok(Some(evidence));
        }
        self.offset_beyond_log(snapshot, &consumed, kafka).await
    }

    /// Whether the brokers belong to the cluster that uses the group's ZooKeeper.
    fn is_local(&self, snapshot: &MetadataSnapshot) -> bool {
        self.local.is_some() && self.local == snapshot.cluster_id
    }

    /// Whether neither the group nor the brokers have a cluster id.
    fn has_no_cluster_ids(&self, snapshot: &MetadataSnapshot) -> bool {
        self.recorded.is_none() && snapshot.cluster_id.is_none()
    }

    /// Whether a topic whose recorded id the brokers do not report is evidence against them (rule 2).
    async fn is_other_topic(
        &self,
        snapshot: &MetadataSnapshot,
        topic: &RecordedTopic,
    ) -> Result<bool, ZkError> {
        let kafka_node = read_kafka_node(self.nodes, &paths::topic(&topic.name)).await?;
        let is_newer_than_recorded_id = kafka_node.is_some_and(|(_, stat)| stat.czxid > topic.stat.mzxid);
        let is_recreated = self.is_local(snapshot) && is_newer_than_recorded_id;

        // Brokers that report topic ids but no cluster id could never be confirmed. So they pass if the group
        // has no cluster id either.
        let is_anonymous = self.has_no_cluster_ids(snapshot) && has_topic_id(snapshot, &topic.name);
        Ok(!is_recreated && !is_anonymous)
    }

    /// Describes a topic of the group that both the brokers and the cluster of its ZooKeeper have (rule 3).
    async fn topic_in_local_cluster(
        &self,
        snapshot: &MetadataSnapshot,
        topics: &[Arc<str>],
        consumed: &[String],
    ) -> Result<Option<String>, ZkError> {
        let Some(local) = &self.local else { return Ok(None) };
        if snapshot.cluster_id.is_none() {
            return Ok(None);
        }

        let mut committed = self.nodes.children(&self.nodes.paths.offsets()).await?;
        committed.retain(|name| includes(topics, name));

        for name in committed.iter().chain(consumed) {
            if !has_topic_id(snapshot, name) {
                continue;
            }
            if read_kafka_node(self.nodes, &paths::topic(name)).await?.is_some() {
                return Ok(Some(format!(
                    "the group is stored in the ZooKeeper of cluster {local:?}, which also has topic {name:?}"
                )));
            }
        }
        Ok(None)
    }

    /// Describes a committed offset that lies beyond the end of the brokers' log (rule 4).
    ///
    /// A partition whose leader does not answer is no evidence: it must not keep the others from being read.
    async fn offset_beyond_log(
        &self,
        snapshot: &MetadataSnapshot,
        topics: &[String],
        kafka: &KafkaAdmin,
    ) -> Result<Option<String>, ZkError> {
        let topics = topics.iter().filter_map(|name| snapshot.topics.get_key_value(name.as_str()));
        let mut keys = Vec::new();
        for (name, topic) in topics {
            keys.extend(topic.partitions.iter().map(|number| TopicPartition::new(&**name, *number)));
        }
        if keys.is_empty() {
            return Ok(None);
        }

        // The offsets are read before the log ends, because running members advance both.
        let paths: Vec<_> = keys.iter().map(|key| self.nodes.paths.offset(key)).collect();
        let stored = self.read_all(paths.clone()).await?;
        let ends = kafka.log_offsets(&keys, LATEST).await;

        for ((key, path), node) in keys.iter().zip(paths).zip(stored) {
            if let Some((data, _)) = node
                && let Ok(Some(offset)) = parse_offset(&path, &data)
                && let Some(&Ok(Some(end))) = ends.get(key)
                && offset > end
            {
                return Ok(Some(format!(
                    "the group committed offset {offset} of {key}, whose log ends at {end}, so this is \
                     another cluster or the log was truncated"
                )));
            }
        }
        Ok(None)
    }

    /// The topics whose ids the group has recorded, compared with `snapshot`.
    pub(crate) async fn recorded_topics(
        &self,
        snapshot: &MetadataSnapshot,
    ) -> Result<Vec<RecordedTopic>, ZkError> {
        let names = self.nodes.children(&self.nodes.paths.topics()).await?;
        let paths = names.iter().map(|name| self.nodes.paths.topic(name)).collect();
        let read = self.read_all(paths).await?;

        let topics = names.into_iter().zip(read).filter_map(|(name, node)| {
            let (data, stat) = node?;
            let id = snapshot.topics.get(name.as_str()).and_then(|topic| topic.id);
            let matches = id.is_some_and(|id| TopicIds::parse(&data).standing(id.0) == Standing::Present);
            Some(RecordedTopic { name, stat, matches })
        });
        Ok(topics.collect())
    }

    async fn read_all(&self, paths: Vec<String>) -> Result<Vec<Option<(Vec<u8>, Stat)>>, ZkError> {
        let read = self.nodes.each(paths, |path| async move { self.nodes.data(&path).await }).await;
        read.into_iter().collect()
    }
}

fn includes(topics: &[Arc<str>], name: &str) -> bool {
    topics.iter().any(|topic| **topic == *name)
}

fn has_topic_id(snapshot: &MetadataSnapshot, name: &str) -> bool {
    snapshot.topics.get(name).is_some_and(|topic| topic.id.is_some())
}

/// Reads one of Kafka's own nodes. A denial counts as a missing node, because consumers need not have that
/// ACL.
async fn read_kafka_node(nodes: &Nodes, path: &str) -> Result<Option<(Vec<u8>, Stat)>, ZkError> {
    match nodes.data(path).await {
        Err(ZkError::NoAuth(_)) => Ok(None),
        read => read,
    }
}
