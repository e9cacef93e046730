//! Reads the lines of a member's health, as an operator does.

use kafka_troupe_proto::TopicPartition;

/// Parses `topic-partition`.
pub fn partition_named(text: &str) -> Option<TopicPartition> {
    let (topic, number) = text.rsplit_once('-')?;
    Some(TopicPartition::new(topic, number.parse().ok()?))
}

/// The record that a line advises to skip.
pub fn advised_skip(line: &str) -> Option<(TopicPartition, i64)> {
    arguments_of("skip(", line)
}

/// The first input of the window whose rejected output a line advises to discard.
pub fn advised_discard(line: &str) -> Option<(TopicPartition, i64)> {
    arguments_of("discard_output(", line)
}

/// The arguments of the call with which a line ends, such as `skip("orders", 0, 17)`.
fn arguments_of(call: &str, line: &str) -> Option<(TopicPartition, i64)> {
    let (_, rest) = line.split_once(call)?;
    let mut arguments = rest.strip_suffix(')')?.split(", ");

    let topic = arguments.next()?.trim_matches('"');
    let partition = arguments.next()?.parse().ok()?;
    let offset = arguments.next()?.parse().ok()?;
    Some((TopicPartition::new(topic, partition), offset))
}
