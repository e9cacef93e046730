//! The partitions whose offsets cannot be read or committed until an operator acts, for example by granting
//! an ACL.

use std::sync::Mutex;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};

use crate::base::sync::lock;
use crate::data::registry::RememberedTopics;

/// What was asked of an offset store. Each has its own ACL, so one's success does not end the other's
/// refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OffsetAccess {
    ReadFromKafka,
    CommitToKafka,
    ReadFromZookeeper,
    CommitToZookeeper,
}

/// The refusals of the latest attempts. A refusal stays after the member has released the partition, and is
/// also noted for a partition whose consumption could not start.
#[derive(Debug, Default)]
pub(crate) struct OffsetRefusals(Mutex<OrderedMap<(TopicPartition, OffsetAccess), String>>);

impl OffsetRefusals {
    /// Notes the outcome of an attempt. `refusal` is `None` for a success, and for a temporary failure.
    pub(crate) fn note(&self, partition: &TopicPartition, access: OffsetAccess, refusal: Option<&str>) {
        let key = (partition.clone(), access);

        match refusal {
            Some(why) => lock(&self.0).insert(key, why.to_owned()),
            None => lock(&self.0).remove(&key),
        };
    }

    pub(crate) fn retain_topics(&self, remembered: &RememberedTopics) {
        lock(&self.0).retain(|(partition, _), _| remembered.contains(&partition.topic));
    }

    pub(crate) fn by_partition(&self) -> OrderedMap<TopicPartition, String> {
        lock(&self.0).iter().map(|((partition, _), why)| (partition.clone(), why.clone())).collect_tree()
    }
}
