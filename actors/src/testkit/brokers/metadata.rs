//! Responds to Metadata.
//!
//! Every broker is a replica of every partition, and the running broker with the lowest id is the controller.
//! A request never creates a topic.

use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::answers::uuid;
use super::{
    LEADER_NOT_AVAILABLE, NO_BROKER, NO_LEADER_EPOCH, PORT, Partition, State, TopicAccess,
    UNKNOWN_TOPIC_OR_PARTITION,
};

impl State {
    pub(super) fn metadata(&self, broker: i32, request: MetadataRequest, version: i16) -> MetadataResponse {
        // A null list means all topics, as does an empty list in version 0 (`MetadataRequest.isAllTopics`).
        let names = match request.topics {
            None => self.listed_topics(broker),
            Some(asked) if asked.is_empty() && version == 0 => self.listed_topics(broker),
            Some(asked) => asked.into_iter().filter_map(|topic| topic.name).collect(),
        };
        let topics = names.into_iter().map(|name| self.topic_metadata(name));

        let cluster_id = if version >= 2 { self.cluster_ids.get(&broker).cloned() } else { None };
        let controller = self.up().next().unwrap_or(NO_BROKER);

        MetadataResponse::default()
            .with_throttle_time_ms(if version >= 3 { self.throttle_ms } else { 0 })
            .with_brokers(self.listed_brokers(broker))
            .with_cluster_id(cluster_id.map(StrBytes::from_string))
            .with_controller_id(BrokerId(controller))
            .with_topics(topics.collect())
    }

    /// The list of all topics at `broker`. It omits those that clients may not describe, without an error
    /// (`KafkaApis.handleTopicMetadataRequest`).
    fn listed_topics(&self, broker: i32) -> Vec<TopicName> {
        let hidden = self.hidden_topic.as_ref().filter(|hidden| hidden.broker == broker);

        self.topics
            .keys()
            .filter(|name| hidden.is_none_or(|hidden| hidden.topic != **name))
            .filter(|name| self.authorize(name, TopicAccess::Describe).is_ok())
            .map(|name| TopicName(StrBytes::from_string(name.to_string())))
            .collect()
    }

    /// The running brokers, as `broker` reports them.
    fn listed_brokers(&self, broker: i32) -> Vec<MetadataResponseBroker> {
        if self.without_peers == Some(broker) {
            return Vec::new();
        }

        let listed = self.unfenced().map(|id| {
            MetadataResponseBroker::default()
                .with_node_id(BrokerId(id))
                .with_host(StrBytes::from_string(self.host(id)))
                .with_port(PORT.into())
        });
        listed.collect()
    }

    fn topic_metadata(&self, name: TopicName) -> MetadataResponseTopic {
        let topic = MetadataResponseTopic::default().with_name(Some(name.clone()));
        if let Err(code) = self.authorize(&name, TopicAccess::Describe) {
            return topic.with_error_code(code);
        }
        let Some(partitions) = self.topics.get(name.as_str()) else {
            return topic.with_error_code(UNKNOWN_TOPIC_OR_PARTITION);
        };

        let partitions =
            partitions.iter().enumerate().map(|(index, partition)| self.partition_metadata(index, partition));
        let id = if self.hides_topic_ids { None } else { self.topic_ids.get(name.as_str()).copied() };

        topic
            .with_partitions(partitions.collect())
            .with_topic_id(uuid(id.unwrap_or_default().into()))
            .with_is_internal(name.starts_with("__"))
    }

    fn partition_metadata(&self, index: usize, partition: &Partition) -> MetadataResponsePartition {
        let code = if partition.leader.is_some() { 0 } else { LEADER_NOT_AVAILABLE };
        let replicas = self.brokers.keys().copied();
        let in_sync = self.up().filter(|broker| !self.is_isolated(*broker));

        MetadataResponsePartition::default()
            .with_partition_index(index as i32)
            .with_leader_id(BrokerId(partition.leader.unwrap_or(NO_BROKER)))
            .with_leader_epoch(partition.epoch.unwrap_or(NO_LEADER_EPOCH))
            .with_error_code(code)
            .with_replica_nodes(replicas.map(BrokerId).collect())
            .with_isr_nodes(in_sync.map(BrokerId).collect())
    }
}
