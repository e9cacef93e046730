//! Watches the topics that a member names: those that it subscribes to, and its retry and dead-letter topics.
//!
//! A member without the partitions of a subscribed topic would look healthy. A missing dead-letter topic, or one that deletes
//! its records early, would show only with the first bad record. Co-partitioned topics that are separated would
//! only make a join find no partners.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::health::GRACE;
use tokio::time::Instant;

use super::{ConsumerSystem, Parts};
use crate::base::sync::lock;
use crate::services::admin::KafkaAdmin;

/// The interval between checks of the subscribed topics, which need no request.
const CHECK: Duration = Duration::from_secs(1);
/// The interval between lookups of the retry and dead-letter topics.
const LOOKUP: Duration = Duration::from_secs(15);
/// The interval between reads of their settings.
const SETTINGS: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct NamedTopics {
    /// Since when each subscribed topic has had no partitions.
    missing: OrderedMap<String, Instant>,
    /// Why co-partitioned topics are separated, once that has outlasted a rebalance.
    separation: Option<String>,
    /// The dead-letter topics that the last lookup has not found.
    missing_for_letters: BTreeSet<String>,
    /// When the settings of each existing retry and dead-letter topic were read.
    settings_read: OrderedMap<Arc<str>, Instant>,
}

impl NamedTopics {
    fn overdue(&self) -> impl Iterator<Item = &String> {
        self.missing.iter().filter(|(_, since)| since.elapsed() >= GRACE).map(|(name, _)| name)
    }

    /// The fault, if any subscribed topic has been missing or separated from its partners for too long.
    pub(super) fn fault(&self) -> Option<String> {
        let names = Vec::from_iter(self.overdue().map(String::as_str));
        let missing = (!names.is_empty()).then(|| {
            format!(
                "a subscribed topic does not exist, or an ACL hides it: {}; correct the name, create the topic, grant \
                 Describe and Read on it, or set troupe.allow.missing.topics=true",
                names.join(", ")
)});
        missing.or_else(|| self.separation.clone())
    }

    /// The missing topics of every kind.
    pub(super) fn missing(&self) -> Vec<String> {
        self.overdue().chain(&self.missing_for_letters).cloned().collect()
    }
}

impl ConsumerSystem {
    pub(super) fn watch_subscribed_topics(&self, ctx: &mut Context<Self>) {
        // a filter may match nothing
        let topics = Vec::from_iter(self.parts.streams.named().map(|(topic, _)| topic.to_string()));
        if self.parts.config.allow_missing_topics || topics.is_empty() {
            return;
        }
        ctx.run_interval(CHECK, move |this, _| {
            for topic in &topics {
                // a topic that the member has not looked up yet has no count
                if this.parts.registry.partition_counts.get(topic.as_str()).is_some_and(|count| *count == 0) {
                    this.topics.missing.entry(topic.clone()).or_insert_with(Instant::now);
                } else {
                    this.topics.missing.remove(topic);
                }
            }
        });
    }

    pub(super) fn watch_co_partitioned_topics(&self, ctx: &mut Context<Self>) {
        if self.parts.co_partitioned.is_empty() {
            return;
        }
        let mut last_together = Instant::now();
        ctx.run_interval(CHECK, move |this, _| {
            let Parts { co_partitioned, registry, config, .. } = &*this.parts;
            let separation = co_partitioned.iter().find_map(|set| set.separation(registry, config));
            if separation.is_none() {
                last_together = Instant::now();
            }
            let separation = separation.filter(|_| last_together.elapsed() >= GRACE);
            match (&this.topics.separation, &separation) {
                (None, Some(why)) => tracing::error!(why, "records with the same key do not meet"),
                (Some(_), None) => tracing::info!("the co-partitioned topics are no longer separated"),
                _ => {}
            }
            this.topics.separation = separation;
        });
    }

    /// Looks up the retry and dead-letter topics, now and from then on.
    pub(super) fn watch_letter_topics(&self, ctx: &mut Context<Self>) {
        let for_letters = lock(&self.parts.writing.setup.ledger).letters.topics.clone();
        let for_retries = self.parts.writing.delays.keys().cloned();
        let topics: BTreeSet<Arc<str>> =
            for_letters.iter().map(|it| it.as_str().into()).chain(for_retries).collect_tree();
        if topics.is_empty() || self.parts.is_stopping() {
            return;
        }
        // a member of a ZooKeeper group can join before it has read the brokers
        if self.parts.brokers.brokers().iter().all(Vec::is_empty) {
            ctx.run_later(CHECK / 5, |this, ctx| this.watch_letter_topics(ctx));
            return;
        }
        // cached leaders would start the retry topics first, and the other partitions would wait for their empty fetch
        let (client, named) = (self.parts.client().routine(), topics.clone());
        let lookup = async move { client.metadata(Some(&named)).await };
        ctx.spawn(lookup.into_actor(self).map(move |found, this, ctx| {
            // other checks report brokers that do not respond
            if let Ok(response) = found {
                for topic in topics {
                    let exists =
                        response.topics.iter().any(|it| it.name == topic && !it.partitions.is_empty());
                    this.note_topic(exists, topic, ctx);
                }
            }
            ctx.run_later(LOOKUP, |this, ctx| this.watch_letter_topics(ctx));
        }));
    }

    fn note_topic(&mut self, exists: bool, topic: Arc<str>, ctx: &mut Context<Self>) {
        let (topics, delay) = (&mut self.topics, self.parts.writing.delays.get(&topic).copied());
        if !exists {
            topics.settings_read.remove(&topic);
            // a retry topic is a subscribed one
            if delay.is_none() && topics.missing_for_letters.insert(topic.to_string()) {
                tracing::error!(%topic, "the dead-letter topic does not exist, or an ACL hides it, so its first letter would block a partition; correct the name, create the topic, or grant Write on it");
            }
            return;
        }
        if topics.missing_for_letters.remove(&*topic) {
            tracing::info!(%topic, "the dead-letter topic exists now");
        }
        if topics.settings_read.get(&topic).is_none_or(|at| at.elapsed() >= SETTINGS) {
            topics.settings_read.insert(Arc::clone(&topic), Instant::now());
            ctx.spawn(fut::wrap_future(check_settings(Arc::clone(&self.parts), topic, delay)));
        }
    }
}

/// Reports a topic that could delete a record before it is used. `delay` is set for a retry topic.
async fn check_settings(parts: Arc<Parts>, topic: Arc<str>, delay: Option<Duration>) {
    let brokers = KafkaAdmin::with(parts.client());
    let is_compacted = brokers.is_compacted(&topic).await == Ok(true);
    let Some(delay) = delay else {
        if is_compacted {
            tracing::error!(%topic, "the dead-letter topic is compacted, so it keeps only the last letter of each key; set cleanup.policy=delete");
        }
        return;
    };
    let retention = brokers.topic_setting(&topic, "retention.ms").await.ok().flatten();
    match retention.and_then(|it| it.parse::<i64>().ok()) {
        Some(retention_ms) if (0..=delay.as_millis() as i64).contains(&retention_ms) => {
            tracing::error!(%topic, retention_ms, ?delay, "the retry topic can delete records before they are due; raise its retention.ms well above the delay");
        }
        Some(_) => {}
        None => {
            tracing::info!(%topic, "the retention of the retry topic was not checked, which needs Kafka 1.1 and the ACL DescribeConfigs");
        }
    }
    if is_compacted {
        tracing::error!(%topic, "the retry topic is compacted, so a record can replace an earlier one that waits; set cleanup.policy=delete");
    }
}
