//! The topics that other subscriptions of the member feed, and the order in which records pass through them.
//!
//! A topic that nobody feeds has the *stage* 0. A fed topic has the stage after the last of its sources. If
//! `orders` and `payments` feed `checkout`, and that feeds `revenue`, their stages are 0, 0, 1 and 2.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_troupe_proto::config::{Assignor, ConsumerConfig, GroupProtocol};

use super::subscribed::Subscribed;
use crate::actors::stream_queue::{HandlerFactory, Handling};
use crate::clients::brokers::Topics;

/// Why the start refuses `fed_by` with any other handler.
pub(super) const NEEDS_STATE: &str =
    "fed_by lets the timers of durable state wait for other topics; use handle_state, or remove fed_by";

/// The sources of each fed topic of a member. They form no cycle.
#[derive(Default)]
pub(crate) struct FedTopics(BTreeMap<Arc<str>, Arc<[Arc<str>]>>);

impl FedTopics {
    /// Checks the subscriptions that have sources, and selects the assignor.
    pub(crate) fn prepare(all: &[Subscribed], config: &mut ConsumerConfig) -> Result<Self, String> {
        let mut fed = Self::default();

        for subscribed in all {
            let Some(handling) = handling_of(subscribed) else { continue };
            let Some(sources) = &handling.sources else { continue };

            let topics = &subscribed.topics;
            let Some(topic) = topics.name().filter(|_| handling.changelog.is_some()) else {
                return Err(format!("{topics}: {NEEDS_STATE}"));
            };
            if sources.is_empty() {
                return Err(format!(
                    "{topics}: fed_by has an empty list; name at least one source, or remove it"
                ));
            }

            for source in sources.iter() {
                let checked = check_source(all, source).and_then(|()| fed.check_cycle(topic, source));
                checked.map_err(|why| format!("{topics}: source {source:?}: {why}"))?;
            }
            fed.0.insert(topic.into(), Arc::clone(sources));
        }

        // The brokers' default assignor evens out only the totals. It can give one member all state, and
        // another all sources.
        if !fed.0.is_empty() && config.group_protocol == GroupProtocol::Consumer {
            config.group_remote_assignor.get_or_insert_with(|| Assignor::Range.to_string());
        }
        Ok(fed)
    }

    fn check_cycle(&self, topic: &str, source: &str) -> Result<(), &'static str> {
        if source == topic || self.upstream_of(source).contains(topic) {
            return Err("it is fed from this topic, so a timer would wait for itself; remove it from fed_by");
        }
        Ok(())
    }

    pub(crate) fn topics(&self) -> Topics {
        self.0.keys().cloned().collect()
    }

    /// The topics that feed any topic.
    pub(crate) fn sources(&self) -> Topics {
        self.0.values().flat_map(|sources| sources.iter().cloned()).collect()
    }

    fn sources_of(&self, topic: &str) -> &[Arc<str>] {
        self.0.get(topic).map_or(&[], |sources| sources)
    }

    /// The sources of a topic, their sources, and so on.
    pub(crate) fn upstream_of(&self, topic: &str) -> Topics {
        let mut upstream = Topics::new();

        for source in self.sources_of(topic) {
            upstream.insert(Arc::clone(source));
            upstream.extend(self.upstream_of(source));
        }
        upstream
    }

    pub(crate) fn stage_of(&self, topic: &str) -> usize {
        self.sources_of(topic).iter().map(|source| self.stage_of(source) + 1).max().unwrap_or(0)
    }

    /// Groups topics by their stages, the earliest first.
    pub(crate) fn in_stages(&self, topics: Topics) -> Vec<Topics> {
        let mut stages = BTreeMap::<usize, Topics>::new();

        for topic in topics {
            stages.entry(self.stage_of(&topic)).or_default().insert(topic);
        }
        stages.into_values().collect()
    }
}

fn handling_of(subscribed: &Subscribed) -> Option<&Handling> {
    subscribed.handler.as_ref().map(HandlerFactory::handling)
}

/// Checks that a committed offset of the source proves, and soon, that its records are forwarded.
fn check_source(all: &[Subscribed], source: &str) -> Result<(), &'static str> {
    let names_source = |subscribed: &&Subscribed| subscribed.topics.names().iter().any(|name| name == source);
    let Some(subscribed) = all.iter().find(names_source) else {
        return Err(
            "the member does not subscribe to it by name; add a subscription that forwards its records",
        );
    };
    let Some(handling) = handling_of(subscribed) else { return Ok(()) };

    if !handling.on_failure.stages().is_empty() {
        Err("a timer would overtake the records in its retry topics; remove retry_topics, and retry in place")
    } else if handling.delay.is_some() {
        Err("each timer would wait for its delayed records; remove delay, and use State::wake_after in the \
             actor")
    } else if handling.mode.is_per_partition() && handling.changelog.is_none() {
        Err("each timer would wait for the records that its actors defer; forward them with handle or \
             handle_async")
    } else {
        Ok(())
    }
}
