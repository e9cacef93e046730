//! The partition leaders of one Metadata response, or the later ones of two. No I/O.

mod epochs;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::metadata::{MetadataResponse, TopicId};

use super::{Acl, BrokerAddress, Topics};
pub(super) use epochs::SeenEpochs;

/// The partition leaders according to one broker, or to two.
#[derive(Debug)]
pub(crate) struct Leaders {
    /// The broker that responded first.
    pub(crate) source: BrokerAddress,
    /// The live brokers.
    pub(crate) brokers: Vec<BrokerAddress>,
    /// A second broker was asked, and none of the others that the first lists has responded.
    pub(crate) lacks_second_answer: bool,
    /// Topic-level errors.
    refused: OrderedMap<Arc<str>, ErrorCode>,
    ids: OrderedMap<Arc<str>, TopicId>,
    partitions: OrderedMap<Arc<str>, OrderedMap<i32, Replicas>>,
}

/// What a response says about one partition.
#[derive(Debug)]
struct Replicas {
    leader: Result<Led, ErrorCode>,
    /// Reported also while there is no leader.
    epoch: Option<i32>,
    in_sync: Vec<i32>,
    standing: Standing,
}

/// What other responses say about a partition's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// No other broker has responded, or its answer was older.
    Unconfirmed,
    /// Two brokers name it, or the only one.
    Agreed,
    /// It may be deposed, for this reason.
    Disputed(&'static str),
}

impl Replicas {
    /// Keeps the later of two brokers' answers.
    fn merge(&mut self, other: Self) {
        let broker_of = |replicas: &Self| replicas.leader.ok().map(|led| led.broker);

        match self.epoch.zip(other.epoch).map(|(own, other)| own.cmp(&other)) {
            Some(Ordering::Less) => *self = other,
            Some(Ordering::Greater) => {}
            _ if broker_of(self) == broker_of(&other) => self.standing = Standing::Agreed,
            _ => self.standing = Standing::Disputed("two brokers name different leaders"),
        }
    }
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

    /// Fails if the partition's leader may be deposed, so that its log may lack the newest records.
    pub(crate) fn check_undisputed(&self, key: &TopicPartition) -> Result<(), String> {
        match self.replicas(key).map(|replicas| replicas.standing) {
            Some(Standing::Disputed(why)) => {
                Err(format!("{why}; if that lasts, restart the broker whose metadata is stale"))
            }
            _ => Ok(()),
        }
    }

    /// The topics that have partitions.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.partitions.keys()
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
            lacks_second_answer: false,
            brokers: Vec::new(),
            refused: OrderedMap::new(),
            ids: OrderedMap::new(),
            partitions: OrderedMap::new(),
        }
    }

    pub(super) fn new(source: BrokerAddress, response: MetadataResponse) -> Self {
        let mut leaders = Self { brokers: BrokerAddress::listed(&response), ..Self::none(source) };
        let standing = if leaders.brokers.len() == 1 { Standing::Agreed } else { Standing::Unconfirmed };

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

                let epoch = partition.leader_epoch;
                let replicas = Replicas { leader, epoch, in_sync: partition.isr, standing };

                let of_topic = leaders.partitions.entry(Arc::clone(&topic.name)).or_default();
                of_topic.insert(partition.partition, replicas);
            }
        }
        leaders
    }

    /// Adds another broker's answer. The result has the brokers, topics and partitions of both, and for each
    /// partition the leader of the later epoch.
    pub(super) fn merge(&mut self, other: Self) {
        for broker in other.brokers {
            if !self.brokers.iter().any(|known| known.id == broker.id) {
                self.brokers.push(broker);
            }
        }

        for (topic, partitions) in other.partitions {
            let id = other.ids.get(&topic).copied();
            self.merge_topic(topic, id, partitions);
        }
    }

    fn merge_topic(&mut self, topic: Arc<str>, id: Option<TopicId>, partitions: OrderedMap<i32, Replicas>) {
        self.refused.remove(&topic);
        let is_other_topic = id.is_some_and(|id| *self.ids.entry(Arc::clone(&topic)).or_insert(id) != id);
        let own = self.partitions.entry(topic).or_default();

        // A recreated topic counts its epochs from 0, so they do not tell which topic is the later one.
        if is_other_topic {
            for replicas in own.values_mut() {
                replicas.standing = Standing::Disputed("two brokers report different ids for the topic");
            }
            return;
        }

        for (number, replicas) in partitions {
            if let Some(known) = own.get_mut(&number) {
                known.merge(replicas);
            } else {
                own.insert(number, replicas);
            }
        }
    }
}

/// A partition's leader, and its epoch if metadata reported one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Led {
    pub(crate) broker: i32,
    pub(crate) epoch: Option<i32>,
}
