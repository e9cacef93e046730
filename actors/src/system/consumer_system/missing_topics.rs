//! Reports subscribed topics that do not exist. A member without their partitions would otherwise look healthy.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::health::GRACE;
use kafka_troupe_proto::zk::registration::Subscription;
use tokio::time::Instant;

use super::ConsumerSystem;
use crate::data::registry::TopicRegistry;

/// The interval between checks.
const CHECK: Duration = Duration::from_secs(1);

/// Since when each topic has had no partitions.
#[derive(Default)]
pub(super) struct MissingTopics(OrderedMap<String, Instant>);

impl MissingTopics {
    fn check(&mut self, topic: &str, registry: &TopicRegistry) {
        // a topic that the member has not looked up yet has no count
        if registry.partition_counts.get(topic).is_some_and(|count| *count == 0) {
            self.0.entry(topic.to_owned()).or_insert_with(Instant::now);
        } else {
            self.0.remove(topic);
        }
    }

    /// The fault, if any topic has been missing for too long.
    pub(super) fn describe(&self) -> Option<String> {
        let overdue = self.0.iter().filter(|(_, since)| since.elapsed() >= GRACE);
        let names: Vec<_> = overdue.map(|(name, _)| name.as_str()).collect();
        (!names.is_empty()).then(|| {
            format!(
                "a subscribed topic does not exist, or an ACL hides it: {}; correct the name, create the topic, grant \
                 Describe and Read on it, or set troupe.allow.missing.topics=true",
                names.join(", ")
            )
        })
    }
}

impl ConsumerSystem {
    pub(super) fn watch_for_missing_topics(&self, ctx: &mut Context<Self>) {
        // a filter may match nothing
        if let Subscription::Static(topics) = self.parts.subscription.clone()
            && !self.parts.config.allow_missing_topics
        {
            ctx.run_interval(CHECK, move |this, _| {
                topics.iter().for_each(|(topic, _)| this.missing.check(topic, &this.parts.registry));
            });
        }
    }
}
