//! The topics that Troupe writes for a member: its dead-letter topics and its changelogs.
//!
//! A subscription must not read what its own failures write. The filter `orders.*` would otherwise read
//! `orders.dead`, fail on each letter, and write another that wraps it, without end.

use std::collections::BTreeSet;

use kafka_troupe_proto::config::ConsumerConfig;

use super::subscribed::{Subscribed, Topics, dead_letter_topics};

/// Returns the topics that the member's filter leaves out, and refuses subscriptions that would read their
/// own records all the same.
pub(crate) fn prepare(all: &[Subscribed], config: &ConsumerConfig) -> Result<BTreeSet<String>, String> {
    let handlers = all.iter().filter_map(|subscribed| subscribed.handler.as_ref());
    let changelogs = handlers.filter_map(|handler| handler.handling().changelog.as_deref());

    let mut topics = BTreeSet::from_iter(dead_letter_topics(all));
    topics.extend(config.actions_dead_letter_topic.clone());
    topics.extend(changelogs.map(str::to_owned));

    for subscribed in all {
        check_cycle(subscribed, all)?;
        if config.zookeeper().is_some() {
            check_registered_filter(&subscribed.topics, &topics)?;
        }
    }
    Ok(topics)
}

/// In ZooKeeper, each member applies the filters of all others, so none can leave out a topic by itself.
fn check_registered_filter(topics: &Topics, written: &BTreeSet<String>) -> Result<(), String> {
    let Topics::Matching(filter) = topics else { return Ok(()) };
    let Some(matched) = written.iter().find(|topic| filter.allows(topic, &[])) else { return Ok(()) };

    Err(format!(
        "{topics}: it matches the dead-letter topic {matched}, so the member would read its own letters; \
             in a ZooKeeper group, change the filter or give that topic a name that it does not match"
    ))
}

/// Refuses a subscription whose dead letters return to it, directly or as those of other subscriptions.
fn check_cycle(subscribed: &Subscribed, all: &[Subscribed]) -> Result<(), String> {
    let reads = |reader: &Subscribed, topic: &String| reader.topics.names().contains(topic);
    let letter_topics_of = |writer: &Subscribed| dead_letter_topics(std::slice::from_ref(writer));

    let mut reached = BTreeSet::new();
    let mut pending = letter_topics_of(subscribed);

    while let Some(topic) = pending.pop() {
        if reads(subscribed, &topic) {
            return Err(format!(
                "{}: its dead letters would return to it through topic {topic}; give them a topic of \
                 their own",
                subscribed.topics
            ));
        }

        let is_new = reached.insert(topic.clone());
        if is_new && let Some(reader) = all.iter().find(|reader| reads(reader, &topic)) {
            pending.extend(letter_topics_of(reader));
        }
    }
    Ok(())
}
