//! Turns the retry topics of failure policies into subscriptions of their own.

use std::time::Duration;

use kafka_troupe_proto::producer::{TOPIC_NAME_RULE, is_topic_name};

use super::subscribed::{LONGEST_DELAY, Subscribed, Topics, dead_letter_topics};
use crate::actors::stream_queue::{Handling, Mode};

/// Adds a subscription for each retry topic, with the streams, decoder and handler of the one that names it.
pub(crate) fn subscribe(all: &mut Vec<Subscribed>, uses_zookeeper: bool) -> Result<(), String> {
    let dead_letter_topics = dead_letter_topics(all);
    let mut added = Vec::<Subscribed>::new();

    for Subscribed { topics, streams, handler, .. } in &*all {
        let Some(handler) = handler else { continue };
        let handling = handler.handling();

        // Stage 0 is the subscription's own topics.
        for ((topic, delay), stage) in handling.on_failure.stages().iter().zip(1..) {
            let read_topics = all.iter().chain(&added).flat_map(|subscribed| subscribed.topics.names());
            let is_used = read_topics.chain(&dead_letter_topics).any(|used| *used == **topic);

            let checked = check_subscription(topics, handling, uses_zookeeper)
                .and_then(|()| check_retry_topic(topic, *delay, is_used));
            if let Err(why) = checked {
                return Err(format!("{topics}: retry topic {topic:?}: {why}"));
            }

            let subscribed = Subscribed::new(Topics::Named(vec![topic.to_string()]), *streams);
            added.push(subscribed.handled_by(handler.at_stage(stage)));
        }
    }

    all.extend(added);
    Ok(())
}

/// Checks that a subscription can have any retry topic.
fn check_subscription(
    topics: &Topics,
    handling: &Handling,
    uses_zookeeper: bool,
) -> Result<(), &'static str> {
    if uses_zookeeper && topics.name().is_none() {
        return Err(
            "a topic filter cannot be combined with it in ZooKeeper; subscribe to each topic by name",
        );
    }

    if handling.mode.is_per_partition() {
        return Err(
            "a retried record would reach another actor than that of its partition; use a dead-letter topic",
        );
    }

    let keeps_key_order = matches!(handling.mode, Mode::Concurrent(limit) if limit.is_by_key());
    if keeps_key_order && !handling.on_failure.allows_reordering() {
        return Err("it breaks the order that by_key keeps; remove it, or accept that with \
             FailurePolicy::allow_reordering");
    }

    Ok(())
}

/// Checks one retry topic. It `is_used` if the member already reads it, or writes dead letters to it.
fn check_retry_topic(topic: &str, delay: Duration, is_used: bool) -> Result<(), &'static str> {
    if !is_topic_name(topic) {
        return Err(TOPIC_NAME_RULE);
    }
    if is_used {
        return Err("the member already uses that topic; give each delay of each subscription its own");
    }
    if delay > LONGEST_DELAY {
        return Err("its delay exceeds 365 days; set a shorter one");
    }

    Ok(())
}
