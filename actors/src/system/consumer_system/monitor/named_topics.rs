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
use crate::clients::brokers::topic_settings::Keeping;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::{ConsumerSystem, Parts};

/// The interval between checks of the subscribed topics, which need no request.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between lookups of the retry and dead-letter topics.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(15);
/// The interval between reads of their settings, unless those are unsafe.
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
    /// The topics that could delete a record before it is used.
    unsafe_topics: OrderedMap<Arc<str>, UnsafeTopic>,
}

struct UnsafeTopic {
    /// The setting, and how to correct it.
    why: String,
    /// The topic is a delayed one or a retry topic, so the member's own records wait in it.
    has_delay: bool,
}

impl NamedTopics {
    /// The subscribed topics that have been missing for too long.
    fn overdue(&self) -> impl Iterator<Item = &String> {
        self.missing.iter().filter(|(_, since)| since.elapsed() >= GRACE).map(|(name, _)| name)
    }

    /// The fault, if any subscribed topic is unsafe, or has been missing or separated from its partners for
    /// too long.
    pub(super) fn fault(&self) -> Option<Fault> {
        let names = Vec::from_iter(self.overdue().map(String::as_str)).join(", ");
        if names.is_empty() {
            let separated =
                self.separation.as_ref().map(|why| Fault::of_member(FaultKind::SeparatedTopics, why));
            return separated.or_else(|| self.unsafe_fault());
        }

        let why = format!(
            "a subscribed topic does not exist, or an ACL hides it: {names}; correct the name, create the \
             topic, grant Describe and Read on it, or set troupe.allow.missing.topics=true"
        );
        Some(Fault::of_member(FaultKind::MissingTopic, why))
    }

    /// A dead-letter topic has no such fault, because only a letter that waits for it holds up the member.
    fn unsafe_fault(&self) -> Option<Fault> {
        let (topic, found) = self.unsafe_topics.iter().find(|(_, found)| found.has_delay)?;
        Some(Fault::of_member(FaultKind::UnsafeTopic, format!("the topic {topic} {}", found.why)))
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

    pub(super) fn watch_co_partitioned(claiming: Arc<Claiming>, ctx: &mut Ctx) {
        if claiming.co_partitioned.is_empty() {
            return;
        }

        let mut last_together = Instant::now();
        ctx.run_interval(CHECK_INTERVAL, move |system, _| {
            let Parts { registry, config, .. } = &*system.parts;
            let mut separation =
                claiming.co_partitioned.iter().find_map(|set| set.separation(registry, config));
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
            ctx.run_later(CHECK_INTERVAL / 5, Self::watch_again);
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

            ctx.run_later(LOOKUP_INTERVAL, Self::watch_again);
        }));
    }

    fn watch_again(system: &mut ConsumerSystem, ctx: &mut Ctx) {
        // the member may have lost its partitions of a topic that a delayed filter matches
        let delays = system.parts.delays();
        let unsafe_topics = &mut system.monitor.topics.unsafe_topics;
        unsafe_topics.retain(|topic, found| !found.has_delay || delays.contains_key(topic));

        Self::watch_letter_topics(&system.parts, ctx);
    }

    /// Reports a change in the existence of a dead-letter topic, and checks the settings of any topic when
    /// that is due.
    fn note_topic(&mut self, parts: &Parts, exists: bool, topic: Arc<str>, ctx: &mut Ctx) {
        let is_for_letters =
            lock(&parts.writing.setup.state).letters.topics.iter().any(|name| **name == *topic);

        if !exists {
            self.settings_read.remove(&topic);
            self.unsafe_topics.remove(&topic);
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

        let is_due = self.settings_read.get(&topic).is_none_or(|at| at.elapsed() >= SETTINGS_INTERVAL);
        if is_due || self.unsafe_topics.contains_key(&topic) {
            Self::check_settings(parts, topic, ctx);
        }
    }

    /// Finds out whether a topic could delete a record before it is used.
    fn check_settings(parts: &Parts, topic: Arc<str>, ctx: &mut Ctx) {
        let delay = parts.delays().get(&topic).copied();
        let kind = match delay {
            None => "dead-letter topic",
            Some(_) if parts.writing.delays.contains_key(&topic) => "retry topic",
            Some(_) => "delayed topic",
        };

        let client = parts.client().routine();
        let name = Arc::clone(&topic);
        let keeping = async move { client.keeping(&name, delay).await };

        ctx.spawn(fut::wrap_future(keeping).map(move |keeping, system: &mut ConsumerSystem, _| {
            // without an answer, the next lookup asks again
            if let Ok(keeping) = keeping {
                system.monitor.topics.note_settings(topic, kind, delay.is_some(), keeping);
            }
        }));
    }

    /// Logs a change in the judgement of a topic's settings.
    fn note_settings(&mut self, topic: Arc<str>, kind: &str, has_delay: bool, keeping: Keeping) {
        let is_first_read = self.settings_read.insert(Arc::clone(&topic), Instant::now()).is_none();
        let earlier = self.unsafe_topics.remove(&topic);

        match keeping {
            Keeping::Unsafe { why } => {
                if earlier.is_none_or(|earlier| earlier.why != why) {
                    tracing::error!(%topic, "the {kind} {why}");
                }
                self.unsafe_topics.insert(topic, UnsafeTopic { why, has_delay });
            }
            Keeping::Safe if earlier.is_some() => tracing::info!(%topic, "the {kind} keeps its records now"),
            Keeping::Unknown if is_first_read => tracing::info!(
                %topic,
                "the settings of the {kind} were not checked, which needs Kafka 1.1 and the ACL \
                 DescribeConfigs"
            ),
            Keeping::Safe | Keeping::Unknown => {}
        }
    }
}
