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
pub(crate) struct CoPartitioned {
    topics: BTreeSet<Arc<str>>,
}

impl CoPartitioned {
    pub(crate) fn new(topics: Vec<String>) -> Self {
        Self { topics: topics.into_iter().map(Arc::from).collect_tree() }
    }

    pub(crate) fn topics(&self) -> &BTreeSet<Arc<str>> {
        &self.topics
    }

    /// Checks the topics' subscriptions, adds their retry topics and selects the assignor.
    pub(crate) fn prepare(&mut self, all: &[Subscribed], config: &mut ConsumerConfig) -> Result<(), String> {
        if self.topics.len() < 2 {
            return Err(format!("{self}: name at least two topics"));
        }

        let mut subscriptions = Vec::new();
        for topic in &self.topics {
            let names_topic =
                |subscribed: &&Subscribed| subscribed.topics.names().iter().any(|name| **name == **topic);
            let Some(subscribed) = all.iter().find(names_topic) else {
                return Err(format!("{self}: subscribe to {topic} by name"));
            };
            subscriptions.push(subscribed);
        }

        config.assign_by_range().map_err(|why| format!("{self}: {why}"))?;

        let stream_counts_differ = subscriptions.windows(2).any(|pair| pair[0].streams != pair[1].streams);
        if config.zookeeper().is_some() && stream_counts_differ {
            return Err(format!(
                "{self}: a ZooKeeper group divides a topic among its streams; give each the same number of \
                 streams"
            ));
        }

        for handler in subscriptions.iter().filter_map(|subscribed| subscribed.handler.as_ref()) {
            let retry_stages = handler.handling().on_failure.stages();
            self.topics.extend(retry_stages.iter().map(|(topic, _)| Arc::clone(topic)));
        }

        Ok(())
    }

    /// Describes why records with the same key do not meet in this member, if they do not.
    pub(crate) fn separation(&self, registry: &TopicRegistry, config: &ConsumerConfig) -> Option<String> {
        // a missing or denied topic has its own report
        let counts = Vec::from_iter(
            self.topics.iter().filter_map(|topic| Some((topic, registry.partition_count(topic)?))),
        );

        let (_, first_count) = counts.first()?;
        if counts.iter().any(|(_, count)| count != first_count) {
            let counts = Vec::from_iter(counts.iter().map(|(topic, count)| format!("{topic} has {count}")));
            return Some(format!(
                "{self}: the partition counts differ ({}); add partitions until they are equal",
                counts.join(", ")
            ));
        }

        let claims = registry.matching(|claim| self.topics.contains(&claim.topic_partition.topic));
        for claim in &claims {
            let owned = &claim.topic_partition;
            let mut partners =
                counts.iter().map(|(topic, _)| TopicPartition::new(Arc::clone(topic), owned.partition));

            if let Some(absent) = partners.find(|partner| registry.get(partner).is_none()) {
                return Some(format!(
                    "{self}: this member reads {owned} but not {absent}; {}",
                    remedy(config)
                ));
            }
        }

        None
    }
}

fn remedy(config: &ConsumerConfig) -> &'static str {
    match (config.coordination, config.group_protocol) {
        (Coordination::None, _) => "list the same partitions of each topic",
        (Coordination::Kafka, GroupProtocol::Consumer) => {
            "every member must subscribe to all of them, with group.remote.assignor=range"
        }
        (Coordination::Kafka, _) => {
            "every member must subscribe to all of them, and list range first in \
             partition.assignment.strategy"
        }
        _ => "every member must subscribe to all of them, with the same number of streams for each",
    }
}

impl fmt::Display for CoPartitioned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "co-partitioned topics [{}]", Vec::from_iter(self.topics.iter().cloned()).join(", "))
    }
}
