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
    leaders: OrderedMap<TopicPartition, Result<Led, ErrorCode>>,
    /// The in-sync replicas of the partitions that have a leader.
    in_sync: OrderedMap<TopicPartition, Vec<i32>>,
}

impl Leaders {
    /// The leader of a partition, or why there is none.
    pub(crate) fn of(&self, key: &TopicPartition) -> Result<Led, String> {
        match (self.leaders.get(key), self.refused.get(&key.topic)) {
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
        let broker = self.brokers.iter().find(|it| it.id == led.broker);
        Ok((led, broker.ok_or_else(|| format!("its leader, broker {}, is not up", led.broker))?))
    }

    /// Whether the response covers more than these topics.
    pub(crate) fn has_other_topics(&self, topics: &Topics) -> bool {
        self.leaders.keys().any(|key| !topics.contains(&key.topic))
    }

    /// The number of the topic's partitions in the response.
    pub(crate) fn partitions_of(&self, topic: &str) -> usize {
        self.leaders.keys().filter(|key| *key.topic == *topic).count()
    }

    /// Whether the response lists the partition, with or without a leader.
    pub(crate) fn includes(&self, key: &TopicPartition) -> bool {
        self.leaders.contains_key(key)
    }

    /// Whether the partition has a leader, and `replica` is not among its in-sync replicas.
    pub(crate) fn is_out_of_sync(&self, key: &TopicPartition, replica: i32) -> bool {
        self.in_sync.get(key).is_some_and(|replicas| !replicas.contains(&replica))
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
        let (brokers, refused, ids, leaders, in_sync) = Default::default();
        Self { source, brokers, refused, ids, leaders, in_sync }
    }

    pub(super) fn new(source: BrokerAddress, response: MetadataResponse) -> Self {
        let mut leaders = Self { brokers: BrokerAddress::listed(&response), ..Self::none(source) };
        for topic in response.topics {
            if !topic.error.is_ok() {
                leaders.refused.insert(Arc::clone(&topic.name), topic.error);
            }
            leaders.ids.extend(topic.id.map(|id| (Arc::clone(&topic.name), id)));
            for partition in topic.partitions {
                let key = TopicPartition::new(Arc::clone(&topic.name), partition.partition);
                let led = |broker| Led { broker, epoch: partition.leader_epoch };
                leaders.leaders.insert(key.clone(), partition.leader.map(led).ok_or(partition.error));
                if partition.leader.is_some() {
                    leaders.in_sync.insert(key, partition.isr);
                }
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
