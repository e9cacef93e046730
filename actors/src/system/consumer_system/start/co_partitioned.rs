//! Topics that the application joins by key: the checks at the start, and of each assignment.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::config::{ConsumerConfig, Coordination, GroupProtocol};

use crate::data::registry::TopicRegistry;
use crate::system::subscription::Subscribed;

/// Topics whose partitions of the same number must have one owner.
pub(crate) struct CoPartitioned(BTreeSet<Arc<str>>);

impl CoPartitioned {
    pub(crate) fn new(topics: Vec<String>) -> Self {
        Self(topics.into_iter().map(Arc::from).collect_tree())
    }

    pub(crate) fn topics(&self) -> &BTreeSet<Arc<str>> {
        &self.0
    }

    /// Checks the topics' subscriptions, adds their retry topics and selects the assignor.
    pub(super) fn prepare(&mut self, all: &[Subscribed], config: &mut ConsumerConfig) -> Result<(), String> {
        if self.0.len() < 2 {
            return Err(format!("{self}: name at least two topics"));
        }
        let mut subscriptions = Vec::new();
        for topic in &self.0 {
            let found = all.iter().find(|it| it.topics.names().iter().any(|name| **name == **topic));
            subscriptions.push(found.ok_or_else(|| format!("{self}: subscribe to {topic} by name"))?);
        }
        config.assign_by_range().map_err(|why| format!("{self}: {why}"))?;
        if config.zookeeper().is_some() && subscriptions.windows(2).any(|it| it[0].streams != it[1].streams) {
            return Err(format!(
                "{self}: a ZooKeeper group divides a topic among its streams; give each the same number of streams"
            ));
        }
        for handler in subscriptions.iter().filter_map(|it| it.handler.as_ref()) {
            self.0.extend(handler.handling().on_failure.stages().iter().map(|(topic, _)| Arc::clone(topic)));
        }
        Ok(())
    }

    /// Describes why records with the same key do not meet in this member, if they do not.
    pub(crate) fn separation(&self, registry: &TopicRegistry, config: &ConsumerConfig) -> Option<String> {
        // a missing or denied topic has its own report
        let counts = Vec::from_iter(self.0.iter().filter_map(|it| Some((it, registry.partition_count(it)?))));
        if counts.windows(2).any(|it| it[0].1 != it[1].1) {
            let counts = Vec::from_iter(counts.iter().map(|(topic, count)| format!("{topic} has {count}")));
            return Some(format!(
                "{self}: the partition counts differ ({}); add partitions until they are equal",
                counts.join(", ")
            ));
        }
        let claims = registry.matching(|claim| self.0.contains(&claim.topic_partition.topic));
        claims.iter().map(|claim| &claim.topic_partition).find_map(|owned| {
            let mut partners =
                counts.iter().map(|(topic, _)| TopicPartition::new(Arc::clone(topic), owned.partition));
            let absent = partners.find(|partner| registry.get(partner).is_none())?;
            Some(format!("{self}: this member reads {owned} but not {absent}; {}", remedy(config)))
        })
    }
}

fn remedy(config: &ConsumerConfig) -> &'static str {
    match (config.coordination, config.group_protocol) {
        (Coordination::None, _) => "list the same partitions of each topic",
        (Coordination::Kafka, GroupProtocol::Consumer) => {
            "every member must subscribe to all of them, with group.remote.assignor=range"
        }
        (Coordination::Kafka, _) => {
            "every member must subscribe to all of them, and list range first in partition.assignment.strategy"
        }
        _ => "every member must subscribe to all of them, with the same number of streams for each",
    }
}

impl fmt::Display for CoPartitioned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "co-partitioned topics [{}]", Vec::from_iter(self.0.iter().cloned()).join(", "))
    }
}
