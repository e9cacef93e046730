//! Turns the retry topics of failure policies into subscriptions of their own.

use std::time::Duration;

use kafka_troupe_proto::producer::{TOPIC_NAME_RULE, is_topic_name};

use super::subscribed::{Subscribed, Topics, dead_letter_topics};
use crate::actors::stream_queue::Mode;

const LONGEST_DELAY: Duration = Duration::from_secs(365 * 24 * 3_600);

/// Adds a subscription for each retry topic, with the streams, decoder and handler of the one that names it.
pub(crate) fn subscribe(all: &mut Vec<Subscribed>, uses_zookeeper: bool) -> Result<(), String> {
    let (mut added, dead_letter_topics) = (Vec::<Subscribed>::new(), dead_letter_topics(all));
    for Subscribed { topics, streams, handler, .. } in &*all {
        let Some(handler) = handler else { continue };
        let (handling, policy) = (handler.handling(), &handler.handling().on_failure);
        for ((topic, delay), stage) in policy.stages().iter().zip(1..) {
            let read = all.iter().chain(&added).flat_map(|it| it.topics.names());
            let is_used = read.chain(&dead_letter_topics).any(|it| *it == **topic);
            let why = match () {
                () if uses_zookeeper && topics.name().is_none() => {
                    "a topic filter cannot be combined with it in ZooKeeper; subscribe to each topic by name"
                }
                () if handling.mode.is_per_partition() => {
                    "a retried record would reach another actor than that of its partition; use a dead-letter topic"
                }
                () if matches!(handling.mode, Mode::Concurrent(limit) if limit.is_by_key())
                    && !policy.allows_reordering() =>
                {
                    "it breaks the order that by_key keeps; remove it, or accept that with FailurePolicy::allow_reordering"
                }
                () if !is_topic_name(topic) => TOPIC_NAME_RULE,
                () if is_used => {
                    "the member already uses that topic; give each delay of each subscription its own"
                }
                () if *delay > LONGEST_DELAY => "its delay exceeds 365 days; set a shorter one",
                () => {
                    let (topics, handler) =
                        (Topics::Named(vec![topic.to_string()]), Some(handler.at_stage(stage)));
                    added.push(Subscribed { handler, ..Subscribed::new(topics, *streams) });
                    continue;
                }
            };
            return Err(format!("{topics}: retry topic {topic:?}: {why}"));
        }
    }
    all.extend(added);
    Ok(())
}
