//! A broker's view of the cluster.

use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{BrokerId, MetadataResponse};

/// One partition as a broker sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionMetadata {
    /// Its number.
    pub partition: i32,
    /// The broker id of its leader, -1 without one.
    pub leader: i32,
    /// Broker ids of its replicas.
    pub replicas: Vec<i32>,
    /// Broker ids of the replicas in sync.
    pub isr: Vec<i32>,
}

/// What a broker tells of brokers and topics.
#[derive(Debug)]
pub(crate) struct Metadata {
    pub(crate) brokers: Vec<(i32, String)>,
    /// -1 from brokers before 0.10.
    pub(crate) controller: i32,
    /// Error code, name and partitions of each topic.
    pub(crate) topics: Vec<(i16, String, Vec<PartitionMetadata>)>,
}

impl Metadata {
    pub(crate) fn of(response: MetadataResponse) -> Self {
        let brokers = response.brokers.iter().map(|it| (it.node_id.0, format!("{}:{}", it.host, it.port)));
        let topics = response.topics.into_iter().map(|topic| {
            let mut partitions = Vec::from_iter(topic.partitions.iter().map(PartitionMetadata::of));
            partitions.sort_by_key(|partition| partition.partition);
            (topic.error_code, topic.name.unwrap_or_default().to_string(), partitions)
        });

        Self { brokers: brokers.collect(), controller: response.controller_id.0, topics: topics.collect() }
    }

    pub(crate) fn partitions_of(&self, topic: &str) -> Vec<PartitionMetadata> {
        let found = self.topics.iter().find(|(_, name, _)| name == topic);
        found.map(|(_, _, partitions)| partitions.clone()).unwrap_or_default()
    }

    pub(crate) fn address_of(&self, broker: i32) -> Option<&str> {
        self.brokers.iter().find(|(id, _)| *id == broker).map(|(_, address)| address.as_str())
    }
}

impl PartitionMetadata {
    /// An error of the partition shows as a leader of -1.
    fn of(seen: &MetadataResponsePartition) -> Self {
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
        let (replicas, isr) = (ids(&seen.replica_nodes), ids(&seen.isr_nodes));
        Self { partition: seen.partition_index, leader: seen.leader_id.0, replicas, isr }
    }
}
