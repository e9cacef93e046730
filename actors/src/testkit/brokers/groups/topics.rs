//! Topics and partitions by topic id, as KIP-848 groups and share groups name them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;

/// What a coordinator knows about each topic, by name.
pub(super) type Topics = BTreeMap<Arc<str>, Topic>;

pub(super) type Partitions = BTreeSet<PartitionId>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Topic {
    pub(super) id: u128,
    pub(super) partition_count: i32,
}

/// A topic's id and a partition's number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionId {
    pub topic: u128,
    pub number: i32,
}

impl Topic {
    pub(super) fn partitions(self) -> impl Iterator<Item = PartitionId> {
        (0..self.partition_count).map(move |number| PartitionId { topic: self.id, number })
    }
}

/// The name of the topic with this id, or `None` if the topic was deleted.
pub(super) fn name_of(id: u128, topics: &Topics) -> Option<&Arc<str>> {
    topics.iter().find(|(_, topic)| topic.id == id).map(|(name, _)| name)
}

/// The partitions with the names of their topics. Those of deleted topics are omitted.
pub(super) fn with_names(partitions: &Partitions, topics: &Topics) -> BTreeSet<TopicPartition> {
    let with_name = |partition: &PartitionId| {
        let name = name_of(partition.topic, topics)?;
        Some(TopicPartition::new(Arc::clone(name), partition.number))
    };
    partitions.iter().filter_map(with_name).collect()
}

/// The partition numbers by topic id.
pub(super) fn by_topic(partitions: &Partitions) -> BTreeMap<u128, Vec<i32>> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for partition in partitions {
        topics.entry(partition.topic).or_default().push(partition.number);
    }
    topics
}
