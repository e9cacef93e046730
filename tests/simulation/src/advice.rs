//! Reads the lines of a member's health, as an operator does.

use kafka_troupe_proto::TopicPartition;

/// Parses `topic-partition`.
pub fn partition_named(text: &str) -> Option<TopicPartition> {
    let (topic, number) = text.rsplit_once('-')?;
    Some(TopicPartition::new(topic, number.parse().ok()?))
}

/// The arguments of the `skip(..)` with which a line ends.
pub fn advised_skip(line: &str) -> Option<(TopicPartition, i64)> {
    let mut arguments = line.split_once("skip(")?.1.strip_suffix(')')?.split(", ");
    let key = TopicPartition::new(arguments.next()?.trim_matches('"'), arguments.next()?.parse().ok()?);
    Some((key, arguments.next()?.parse().ok()?))
}
