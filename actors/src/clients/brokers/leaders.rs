//! The partition leaders of one Metadata response. No I/O.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::metadata::{MetadataResponse, TopicId};

use super::{Acl, BrokerAddress, Topics};

/// The partition leaders according to one broker.
#[derive(Debug)]
pub(crate) struct Leaders {
    /// The broker that responded.
    pub(crate) source: BrokerAddress,
    /// The live brokers.
    pub(crate) brokers: Vec<BrokerAddress>,
    /// Topic-level errors.
    refused: OrderedMap<Arc<str>, ErrorCode>,
    ids: OrderedMap<Arc<str>, TopicId>,
    partitions: OrderedMap<Arc<str>, OrderedMap<i32, Replicas>>,
}

/// What a response says about one partition.
#[derive(Debug)]
struct Replicas {
    leader: Result<Led, ErrorCode>,
    in_sync: Vec<i32>,
}

impl Leaders {
    fn replicas(&self, key: &TopicPartition) -> Option<&Replicas> {
        self.partitions.get(&key.topic)?.get(&key.partition)
    }

    /// The leader of a partition, or why there is none.
    pub(crate) fn of(&self, key: &TopicPartition) -> Result<Led, String> {
        let leader = self.replicas(key).map(|replicas| &replicas.leader);
        match (leader, self.refused.get(&key.topic)) {
            (Some(Ok(led)), _) => Ok(*led),
            (Some(Err(error)), _) => Err(format!("no leader: {error}")),
            (None, Some(error)) => {
                Err(format!("topic metadata: {}", Acl::Describe.explain(*error, &key.topic)))
            }
            (None, None) => Err("topic metadata: no such topic or partition".to_owned()),
        }
    }

    /// The leader of a partition with its address, or why it cannot be reached.
    pub(crate) fn broker_of(&self, key: &TopicPartition) -> Result<(Led, &BrokerAddress), String> {
        let led = self.of(key)?;

        match self.brokers.iter().find(|broker| broker.id == led.broker) {
            Some(broker) => Ok((led, broker)),
            None => Err(format!("its leader, broker {}, is not up", led.broker)),
        }
    }

    /// Whether the response covers more than these topics.
    pub(crate) fn has_other_topics(&self, topics: &Topics) -> bool {
        self.partitions.keys().any(|topic| !topics.contains(topic))
    }

    /// The number of the topic's partitions in the response.
    pub(crate) fn partitions_of(&self, topic: &str) -> usize {
        self.partitions.get(topic).map_or(0, OrderedMap::len)
    }

    /// Whether the response lists the partition, with or without a leader.
    pub(crate) fn includes(&self, key: &TopicPartition) -> bool {
        self.replicas(key).is_some()
    }

    /// Whether the partition has a leader, and `replica` is not among its in-sync replicas.
    pub(crate) fn is_out_of_sync(&self, key: &TopicPartition, replica: i32) -> bool {
        self.replicas(key)
            .is_some_and(|replicas| replicas.leader.is_ok() && !replicas.in_sync.contains(&replica))
    }

    /// The topic's id, which brokers report from Kafka 2.8.
    pub(crate) fn topic_id(&self, topic: &str) -> Option<TopicId> {
        self.ids.get(topic).copied()
    }

    /// The topic-level error, if any.
    pub(crate) fn refusal(&self, topic: &str) -> Option<ErrorCode> {
        self.refused.get(topic).copied()
    }

    /// The answer of a broker that knows no topics.
    pub(super) fn none(source: BrokerAddress) -> Self {
        Self {
            source,
            brokers: Vec::new(),
            refused: OrderedMap::new(),
            ids: OrderedMap::new(),
            partitions: OrderedMap::new(),
        }
    }

    pub(super) fn new(source: BrokerAddress, response: MetadataResponse) -> Self {
        let mut leaders = Self { brokers: BrokerAddress::listed(&response), ..Self::none(source) };
        for topic in response.topics {
            if !topic.error.is_ok() {
                leaders.refused.insert(Arc::clone(&topic.name), topic.error);
            }
            if let Some(id) = topic.id {
                leaders.ids.insert(Arc::clone(&topic.name), id);
            }

            for partition in topic.partitions {
                let led = |broker| Led { broker, epoch: partition.leader_epoch };
                let leader = partition.leader.map(led).ok_or(partition.error);

                let of_topic = leaders.partitions.entry(Arc::clone(&topic.name)).or_default();
                of_topic.insert(partition.partition, Replicas { leader, in_sync: partition.isr });
            }
        }
        leaders
    }
}

/// A partition's leader, and its epoch if metadata reported one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Led {
    pub(crate) broker: i32,
    pub(crate) epoch: Option<i32>,
}
