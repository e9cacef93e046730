//! Watches the topics that a member names: those that it subscribes to or delays, and its retry and
//! dead-letter topics.
//!
//! A member without the partitions of a subscribed topic would look healthy. A missing dead-letter topic, or
//! one that deletes its records early, would show only with the first bad record. Co-partitioned topics that
//! are separated would only make a join find no partners.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::health::{Fault, FaultKind, GRACE};
use tokio::time::Instant;

use super::Ctx;
use crate::base::sync::lock;
use crate::services::admin::KafkaAdmin;
use crate::system::consumer_system::{ConsumerSystem, Parts};

/// The interval between checks of the subscribed topics, which need no request.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between lookups of the retry and dead-letter topics.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(15);
/// The interval between reads of their settings.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(600);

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
    /// The subscribed topics that have been missing for too long.
    fn overdue(&self) -> impl Iterator<Item = &String> {
        self.missing.iter().filter(|(_, since)| since.elapsed() >= GRACE).map(|(name, _)| name)
    }

    /// The fault, if any subscribed topic has been missing or separated from its partners for too long.
    pub(super) fn fault(&self) -> Option<Fault> {
        let names = Vec::from_iter(self.overdue().map(String::as_str)).join(", ");
        if names.is_empty() {
            return self.separation.as_ref().map(|why| Fault::of_member(FaultKind::SeparatedTopics, why));
        }

        let why = format!(
            "a subscribed topic does not exist, or an ACL hides it: {names}; correct the name, create the \
             topic, grant Describe and Read on it, or set troupe.allow.missing.topics=true"
        );
        Some(Fault::of_member(FaultKind::MissingTopic, why))
    }

    /// The missing topics of every kind.
    pub(super) fn missing(&self) -> Vec<String> {
        self.overdue().chain(&self.missing_for_letters).cloned().collect()
    }

    pub(super) fn watch_subscribed(parts: &Parts, ctx: &mut Ctx) {
        // a filter may match nothing
        let topics = Vec::from_iter(parts.streams.named().map(|(topic, _)| topic.to_string()));
        if parts.config.allow_missing_topics || topics.is_empty() {
            return;
        }

        ctx.run_interval(CHECK_INTERVAL, move |system, _| {
            let counts = &system.parts.registry.partition_counts;

            for topic in &topics {
                // a topic that the member has not looked up yet has no count
                let is_missing = counts.get(topic.as_str()).is_some_and(|count| *count == 0);
                if is_missing {
                    system.monitor.topics.missing.entry(topic.clone()).or_insert_with(Instant::now);
                } else {
                    system.monitor.topics.missing.remove(topic);
                }
            }
        });
    }

    pub(super) fn watch_co_partitioned(parts: &Parts, ctx: &mut Ctx) {
        if parts.co_partitioned.is_empty() {
            return;
        }

        let mut last_together = Instant::now();
        ctx.run_interval(CHECK_INTERVAL, move |system, _| {
            let Parts { co_partitioned, registry, config, .. } = &*system.parts;
            let mut separation = co_partitioned.iter().find_map(|set| set.separation(registry, config));
            if separation.is_none() {
                last_together = Instant::now();
            } else if last_together.elapsed() < GRACE {
                // a rebalance may separate the partitions for a moment
                separation = None;
            }

            match (&system.monitor.topics.separation, &separation) {
                (None, Some(why)) => tracing::error!(why, "records with the same key do not meet"),
                (Some(_), None) => tracing::info!("the co-partitioned topics are no longer separated"),
                _ => {}
            }
            system.monitor.topics.separation = separation;
        });
    }

    /// Looks up the delayed, retry and dead-letter topics, now and from then on.
    pub(super) fn watch_letter_topics(parts: &Parts, ctx: &mut Ctx) {
        let for_letters = lock(&parts.writing.setup.state).letters.topics.clone();
        let mut topics: BTreeSet<Arc<str>> =
            for_letters.iter().map(|topic| topic.as_str().into()).collect_tree();
        topics.extend(parts.delays().keys().cloned());

        let has_delay = parts.handlers.values().any(|handler| handler.handling().delay.is_some());
        if (topics.is_empty() && !has_delay) || parts.is_stopping() {
            return;
        }

        // A delayed filter may not have matched a topic yet, and a member of a ZooKeeper group can join
        // before it has read the brokers.
        if topics.is_empty() || parts.brokers.brokers().iter().all(Vec::is_empty) {
            ctx.run_later(CHECK_INTERVAL / 5, |system, ctx| Self::watch_letter_topics(&system.parts, ctx));
            return;
        }

        // This asks for metadata instead of leaders, which would be cached. The retry topics would then be
        // fetched first, and the other partitions would wait for that empty fetch.
        let client = parts.client().routine();
        let named = topics.clone();
        let lookup = async move { client.metadata(Some(&named)).await };

        ctx.spawn(fut::wrap_future(lookup).map(move |found, system: &mut ConsumerSystem, ctx: &mut Ctx| {
            // other checks report brokers that do not respond
            if let Ok(response) = found {
                for topic in topics {
                    let exists = response
                        .topics
                        .iter()
                        .any(|listed| listed.name == topic && !listed.partitions.is_empty());
                    system.monitor.topics.note_topic(&system.parts, exists, topic, ctx);
                }
            }

            ctx.run_later(LOOKUP_INTERVAL, |system, ctx| Self::watch_letter_topics(&system.parts, ctx));
        }));
    }

    /// Reports a change in the existence of a dead-letter topic, and checks the settings of any topic when
    /// that is due.
    fn note_topic(&mut self, parts: &Arc<Parts>, exists: bool, topic: Arc<str>, ctx: &mut Ctx) {
        let is_for_letters =
            lock(&parts.writing.setup.state).letters.topics.iter().any(|name| **name == *topic);

        if !exists {
            self.settings_read.remove(&topic);
            // any other topic is a subscribed one, and is reported as that
            if !is_for_letters {
                return;
            }

            let is_newly_missing = self.missing_for_letters.insert(topic.to_string());
            if is_newly_missing {
                tracing::error!(
                    %topic,
                    "the dead-letter topic does not exist, or an ACL hides it, so its first letter would \
                     block a partition; correct the name, create the topic, or grant Write on it"
                );
            }
            return;
        }

        let was_missing = self.missing_for_letters.remove(&*topic);
        if was_missing {
            tracing::info!(%topic, "the dead-letter topic exists now");
        }

        if self.settings_read.get(&topic).is_none_or(|at| at.elapsed() >= SETTINGS_INTERVAL) {
            self.settings_read.insert(Arc::clone(&topic), Instant::now());
            ctx.spawn(fut::wrap_future(check_settings(Arc::clone(parts), topic, is_for_letters)));
        }
    }
}

/// Reports a topic that could delete a record before it is used.
async fn check_settings(parts: Arc<Parts>, topic: Arc<str>, is_for_letters: bool) {
    let brokers = KafkaAdmin::with(parts.client());
    let is_retry_topic = parts.writing.delays.contains_key(&topic);
    let is_compacted = brokers.is_compacted(&topic).await == Ok(true);

    let report = |message: &str| tracing::error!(%topic, "{message}");
    if is_compacted && is_for_letters {
        report(
            "the dead-letter topic is compacted, so it keeps only the last letter of each key; set \
             cleanup.policy=delete",
        );
    }

    let Some(&delay) = parts.delays().get(&topic) else { return };
    let kind = if is_retry_topic { "retry topic" } else { "delayed topic" };

    let retention = brokers.topic_setting(&topic, "retention.ms").await.ok().flatten();
    match retention.and_then(|text| text.parse::<i64>().ok()) {
        Some(retention_ms) if (0..=delay.as_millis() as i64).contains(&retention_ms) => tracing::error!(
            %topic,
            retention_ms,
            ?delay,
            "the {kind} can delete records before they are due; raise its retention.ms well above the delay"
        ),
        Some(_) => {}
        None => tracing::info!(
            %topic,
            "the retention of the {kind} was not checked, which needs Kafka 1.1 and the ACL DescribeConfigs"
        ),
    }

    if is_compacted {
        report(&format!(
            "the {kind} is compacted, so a record can replace an earlier one that waits; set \
             cleanup.policy=delete"
        ));
    }
}
