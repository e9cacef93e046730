use kafka_protocol::messages as wire;
use kafka_protocol::messages::{BrokerId, TopicName};
use kafka_protocol::protocol::{Encodable as _, StrBytes};
use kafka_troupe_proto::kafka::frame::Response as _;

use super::*;

/// Name, error code, topic id and partitions.
type Reported<'a> = (&'a str, i16, u8, &'a [i32]);

const V12: i16 = 12;

/// Builds a response by encoding and decoding it, because its type has no public constructor.
fn response(brokers: &[(i32, i32)], topics: &[Reported<'_>]) -> MetadataResponse {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let brokers = brokers.iter().map(|(id, port)| {
        wire::metadata_response::MetadataResponseBroker::default()
            .with_node_id(BrokerId(*id))
            .with_host(text("h"))
            .with_port(*port)
    });
    let topics = topics.iter().map(|(name, error, id, partitions)| {
        let partitions = partitions.iter().map(|index| {
            wire::metadata_response::MetadataResponsePartition::default().with_partition_index(*index)
        });
        wire::metadata_response::MetadataResponseTopic::default()
            .with_error_code(*error)
            .with_name(Some(TopicName(text(name))))
            .with_topic_id(format!("{id:032x}").parse().expect("an id"))
            .with_is_internal(name.starts_with("__"))
            .with_partitions(partitions.collect())
    });
    let response =
        wire::MetadataResponse::default().with_brokers(brokers.collect()).with_topics(topics.collect());
    let mut out = bytes::BytesMut::from(&[0][..]);
    response.encode(&mut out, V12).expect("it can be encoded");
    MetadataResponse::decode(V12, out.freeze()).expect("it can be decoded")
}

fn snapshot(topics: &[Reported<'_>]) -> MetadataSnapshot {
    MetadataSnapshot::of(None, response(&[(1, 9092)], topics))
}

fn after(known: &MetadataSnapshot, topics: &[Reported<'_>]) -> MetadataSnapshot {
    MetadataSnapshot::of(Some(known), response(&[(1, 9092)], topics))
}

fn partitions(changes: &Changes) -> Vec<&str> {
    changes.partitions.iter().map(AsRef::as_ref).collect()
}

#[test]
fn partitions_come_in_order_and_all_is_new_at_first() {
    let snapshot = snapshot(&[("a", 0, 1, &[2, 0, 1]), ("__b", 0, 2, &[0])]);
    assert_eq!(snapshot.topics["a"].partitions, [0, 1, 2]);
    assert!(snapshot.topics["__b"].is_internal && !snapshot.topics["a"].is_internal);
    let changes = snapshot.changes(None);
    assert!(changes.topics && changes.brokers);
    assert_eq!(partitions(&changes), ["__b", "a"]);
    assert!(snapshot.changes(Some(&snapshot)).is_empty());
}

#[test]
fn only_changes_are_reported() {
    let known = snapshot(&[("a", 0, 1, &[0]), ("b", 0, 2, &[0])]);
    let grown = after(&known, &[("a", 0, 1, &[0, 1]), ("b", 0, 2, &[0])]);
    let changes = grown.changes(Some(&known));
    assert!(!changes.topics && !changes.brokers && !grown.lacks(&known));
    assert_eq!(partitions(&changes), ["a"]);
    let more = after(&known, &[("a", 0, 1, &[0]), ("b", 0, 2, &[0]), ("c", 0, 3, &[0])]);
    let changes = more.changes(Some(&known));
    assert!(changes.topics && !changes.brokers);
    assert_eq!(partitions(&changes), ["c"]);
    let moved =
        MetadataSnapshot::of(Some(&known), response(&[(1, 9093)], &[("a", 0, 1, &[0]), ("b", 0, 2, &[0])]));
    let changes = moved.changes(Some(&known));
    assert!(changes.brokers && !changes.topics && changes.partitions.is_empty());
}

#[test]
fn a_recreated_topic_is_a_change() {
    let known = snapshot(&[("a", 0, 1, &[0, 1])]);
    let remade = after(&known, &[("a", 0, 9, &[0])]);
    assert_eq!(partitions(&remade.changes(Some(&known))), ["a"]);
    assert!(!remade.lacks(&known), "it has fewer partitions because it is another");
    // an upgraded cluster gives ids to topics that had none
    let nameless = snapshot(&[("a", 0, 0, &[0, 1])]);
    assert_eq!(nameless.topics["a"].id, None);
    assert!(known.changes(Some(&nameless)).is_empty());
}

#[test]
fn missing_topics_and_partitions_are_detected() {
    let known = snapshot(&[("a", 0, 1, &[0, 1]), ("b", 0, 2, &[0])]);
    assert!(after(&known, &[("a", 0, 1, &[0, 1])]).lacks(&known));
    assert!(after(&known, &[("a", 0, 1, &[0]), ("b", 0, 2, &[0])]).lacks(&known));
    assert!(after(&known, &[("a", 3, 1, &[]), ("b", 0, 2, &[0])]).lacks(&known), "unknown is gone");
    assert!(!after(&known, &[("a", 0, 1, &[0, 1]), ("b", 0, 2, &[0])]).lacks(&known));
}

#[test]
fn an_unavailable_topic_keeps_its_partitions() {
    let known = snapshot(&[("a", 0, 1, &[0, 1])]);
    let being_made = after(&known, &[("a", 5, 1, &[]), ("new", 5, 2, &[])]);
    assert_eq!(being_made.topics, known.topics);
    // in old versions, one leaderless partition sets the topic's error code
    let leaderless = after(&known, &[("a", 5, 1, &[0, 1, 2])]);
    assert_eq!(leaderless.topics["a"].partitions, [0, 1, 2]);
}

#[test]
fn a_broker_that_cannot_be_dialled_is_left_out() {
    let snapshot = MetadataSnapshot::of(None, response(&[(1, 0), (2, 9092), (3, -1), (4, 70000)], &[]));
    assert_eq!(snapshot.brokers.iter().map(|broker| broker.id).collect::<Vec<_>>(), [2]);
}
