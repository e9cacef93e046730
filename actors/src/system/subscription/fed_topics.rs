//! Checks the subscriptions with `fed_by`.

use std::sync::Arc;

use kafka_troupe_proto::config::{Assignor, ConsumerConfig, GroupProtocol};

use super::subscribed::Subscribed;
use crate::actors::stream_queue::{HandlerFactory, Handling};
use crate::services::joins::FedTopics;

/// Why the start refuses `fed_by` with any other handler.
pub(super) const NEEDS_STATE: &str =
    "fed_by lets the timers of durable state wait for other topics; use handle_state, or remove fed_by";

/// Checks the subscriptions that have sources, and selects the assignor.
pub(crate) fn prepare(all: &[Subscribed], config: &mut ConsumerConfig) -> Result<FedTopics, String> {
    let mut fed = FedTopics::default();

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
            let checked = check_source(all, source).and_then(|()| check_cycle(&fed, topic, source));
            checked.map_err(|why| format!("{topics}: source {source:?}: {why}"))?;
        }
        fed.insert(topic.into(), Arc::clone(sources));
    }

    // The brokers' default assignor evens out only the totals. It can give one member all state, and
    // another all sources.
    if !fed.topics().is_empty() && config.group_protocol == GroupProtocol::Consumer {
        config.group_remote_assignor.get_or_insert_with(|| Assignor::Range.to_string());
    }
    Ok(fed)
}

fn check_cycle(fed: &FedTopics, topic: &str, source: &str) -> Result<(), &'static str> {
    if source == topic || fed.upstream_of(source).contains(topic) {
        return Err("it is fed from this topic, so a timer would wait for itself; remove it from fed_by");
    }
    Ok(())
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
