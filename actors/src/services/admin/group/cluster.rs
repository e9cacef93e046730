//! Decides whether brokers belong to the Kafka cluster that a group's offsets refer to. Members and tools share it.
//!
//! Where both the group and the brokers have a cluster id, the ids decide. Otherwise the group's history does, so that
//! a misdirected member cannot take over a group just by being the first to record an id:
//!
//! 1. A topic id that the group has recorded and the brokers report proves the same cluster.
//! 2. A differing topic id is refused, unless the brokers' own ZooKeeper shows that the topic was recreated.
//! 3. If the group is stored in the ZooKeeper of another cluster that has its topic, brokers that report topic ids are
//!    refused: had the group read from them, it would have recorded those ids.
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
    pub(crate) stat: Stat,
    /// Whether the brokers report the same id.
    pub(crate) matches: bool,
}

impl<'a> GroupCluster<'a> {
    pub(crate) async fn read(nodes: &'a Nodes) -> Result<Self, ZkError> {
        let path = nodes.paths.cluster();
        let (recorded, local) = try_join(nodes.data(&path), of_kafka(nodes, paths::CLUSTER_ID)).await?;
        Ok(Self {
            nodes,
            recorded: recorded.map(|(data, _)| cluster_id::of_group(&data)),
            local: local.and_then(|(data, _)| cluster_id::of_kafka(&data)),
        })
    }

    /// Returns an error message if the group has recorded a cluster other than `found`.
    pub(crate) fn refusal_by_id(&self, found: Option<&str>) -> Option<String> {
        let (recorded, _) =
            self.recorded.as_deref().zip(found).filter(|(recorded, found)| recorded != found)?;
        Some(self.message(found, &format!("the group belongs to cluster {recorded:?}")))
    }

    /// Returns an error message if the brokers belong to another cluster. Only `topics` count as evidence against them.
    pub(crate) async fn refusal(
        &self,
        picture: &MetadataSnapshot,
        topics: &[Arc<str>],
        kafka: &KafkaAdmin,
    ) -> Result<Option<String>, ZkError> {
        let found = picture.cluster_id.as_deref();
        if self.recorded.is_some() && found.is_some() {
            return Ok(self.refusal_by_id(found));
        }
        let evidence = self.evidence(picture, topics, kafka).await?;
        Ok(evidence.map(|evidence| self.message(found, &evidence)))
    }

    fn message(&self, found: Option<&str>, evidence: &str) -> String {
        let found = found.map_or("without a cluster id".to_owned(), |id| format!("of Kafka cluster {id:?}"));
        format!(
            "brokers {found} are refused for {}: {evidence}. Check bootstrap.servers and zookeeper.connect. If the \
             brokers are the intended ones, stop the group and run `troupe groups set-cluster`",
            self.nodes.paths.root()
        )
    }

    async fn evidence(
        &self,
        picture: &MetadataSnapshot,
        topics: &[Arc<str>],
        kafka: &KafkaAdmin,
    ) -> Result<Option<String>, ZkError> {
        let nodes = self.nodes;
        let recorded = self.topics(picture).await?;
        if recorded.iter().any(|topic| topic.matches) {
            return Ok(None);
        }
        let is_local = self.local.is_some() && self.local == picture.cluster_id;
        let has_no_ids = self.recorded.is_none() && picture.cluster_id.is_none();
        let counts = |name: &str| topics.iter().any(|topic| **topic == *name);
        for RecordedTopic { name, stat, .. } in recorded.iter().filter(|topic| counts(&topic.name)) {
            let made = of_kafka(nodes, &paths::topic(name)).await?;
            let is_recreated = is_local && made.is_some_and(|(_, made)| made.czxid > stat.mzxid);
            // brokers that report topic ids but no cluster id could never be confirmed
            let is_anonymous =
                has_no_ids && picture.topics.get(name.as_str()).is_some_and(|it| it.id.is_some());
            if !is_recreated && !is_anonymous {
                return Ok(Some(format!(
                    "the group read {name:?} under another topic id, so this is another cluster or the topic was recreated"
                )));
            }
        }
        // with no id on either side, an operator would have no way to confirm the brokers
        if is_local || has_no_ids {
            return Ok(None);
        }
        // imported offsets have no owner nodes, and need not fit any log
        let mut consumed = nodes.children(&nodes.paths.owners()).await?;
        consumed.retain(|name| counts(name));
        if let (Some(local), Some(_)) = (&self.local, &picture.cluster_id) {
            let committed = nodes.children(&nodes.paths.offsets()).await?;
            for name in committed.iter().filter(|name| counts(name)).chain(&consumed) {
                let has_id = picture.topics.get(name.as_str()).is_some_and(|it| it.id.is_some());
                if has_id && of_kafka(nodes, &paths::topic(name)).await?.is_some() {
                    return Ok(Some(format!(
                        "the group is stored in the ZooKeeper of cluster {local:?}, which also has topic {name:?}"
                    )));
                }
            }
        }
        self.offset_beyond_log(picture, &consumed, kafka).await
    }

    /// A partition whose leader does not answer is no evidence: it must not keep the others from being read.
    async fn offset_beyond_log(
        &self,
        picture: &MetadataSnapshot,
        topics: &[String],
        kafka: &KafkaAdmin,
    ) -> Result<Option<String>, ZkError> {
        let topics = topics.iter().filter_map(|name| picture.topics.get_key_value(name.as_str()));
        let mut keys = Vec::new();
        for (name, topic) in topics {
            keys.extend(topic.partitions.iter().map(|number| TopicPartition::new(&**name, *number)));
        }
        if keys.is_empty() {
            return Ok(None);
        }
        // offsets before log ends, because running members advance both
        let paths: Vec<_> = keys.iter().map(|key| self.nodes.paths.offset(key)).collect();
        let stored = self.read_all(paths.clone()).await?;
        let ends = kafka.log_offsets(&keys, LATEST).await;
        Ok(keys.iter().zip(paths).zip(stored).find_map(|((key, path), node)| {
            let offset = parse_offset(&path, &node?.0).ok()??;
            let end = ends.get(key)?.clone().ok()??;
            (offset > end).then(|| {
                format!(
                    "the group committed offset {offset} of {key}, whose log ends at {end}, so this is another cluster \
                     or the log was truncated"
                )
            })
        }))
    }

    /// The topics whose ids the group has recorded, compared with `picture`.
    pub(crate) async fn topics(&self, picture: &MetadataSnapshot) -> Result<Vec<RecordedTopic>, ZkError> {
        let names = self.nodes.children(&self.nodes.paths.topics()).await?;
        let read = self.read_all(names.iter().map(|name| self.nodes.paths.topic(name)).collect()).await?;
        let topics = names.into_iter().zip(read).filter_map(|(name, node)| {
            let (data, stat) = node?;
            let id = picture.topics.get(name.as_str()).and_then(|topic| topic.id);
            let matches = id.is_some_and(|id| TopicIds::parse(&data).standing(id.0) == Standing::Present);
            Some(RecordedTopic { name, stat, matches })
        });
        Ok(topics.collect())
    }

    async fn read_all(&self, paths: Vec<String>) -> Result<Vec<Option<(Vec<u8>, Stat)>>, ZkError> {
        self.nodes.each(paths, |path| async move { self.nodes.data(&path).await }).await.into_iter().collect()
    }
}

/// Reads one of Kafka's own nodes, which consumers need not be allowed to read.
async fn of_kafka(nodes: &Nodes, path: &str) -> Result<Option<(Vec<u8>, Stat)>, ZkError> {
    match nodes.data(path).await {
        Err(ZkError::NoAuth(_)) => Ok(None),
        read => read,
    }
}
