//! Topics whose configuration refuses some batches or records.

use kafka_troupe::status::Health;

use super::*;

on_versions!([V3_9_1], long [V0_10_2_2, V1_1_1]: batches_are_split_and_a_large_record_waits_for_a_higher_limit);
on_versions!([V1_1_1], long [V3_9_1]: a_null_key_waits_while_the_topic_is_compacted);

/// A group with its input, and the topic `NAME-copy` with one setting.
fn topics(version: KafkaVersion, name: &str, setting: (&str, &str)) -> (Group<'static>, Group<'static>) {
    let group = Group::shared(version, name, 1);
    let target = group.on(&format!("{name}-copy"));
    group.cluster.create_topic_with(&target.topic, 1, 1, &[setting]).unwrap();
    (group, target)
}

/// Checks that output and commits stop at `offset` for this cause, and that all is copied after the setting changes.
fn stops_until_changed(
    group: &Group<'_>,
    target: &Group<'_>,
    offset: i64,
    cause: &str,
    setting: (&str, &str),
) {
    let member = copy(group, &target.topic, &[]);
    let parts = [&target.topic, &format!("offset {offset}"), cause];
    let names_all = |why: &String| parts.iter().all(|part| why.contains(part));
    let is_named = |it: &Health| matches!(it, Health::Failing { why } if why.iter().any(names_all));
    until_value(&format!("{parts:?} in health"), || member.health().wait(), is_named);
    let expected = Offsets::from([(0, offset)]);
    group.wait_for_offsets(Group::in_zookeeper, &expected);
    let failures = output_of(&member).failures;
    until_value("another attempt", || output_of(&member).failures, |now| *now > failures);
    assert_eq!((&group.in_zookeeper(), &target.ends()), (&expected, &expected));

    Znodes::of(group.home).configure(&format!("topics/{}", target.topic), setting.0, setting.1);
    until_value("health", || member.health().wait(), |it| *it == Health::Healthy);
    finish(group, member);
    assert_same(group.cluster, &[&group.topic, &target.topic]);
}

fn batches_are_split_and_a_large_record_waits_for_a_higher_limit(version: KafkaVersion) {
    let (group, target) = topics(version, "low-limit", ("max.message.bytes", "4000"));
    let record = |number| format!("{number:0100}").repeat(if number == 700 { 50 } else { 1 }).into();
    group.cluster.produce(&group.topic, (0..1_000).map(record)).unwrap();
    stops_until_changed(&group, &target, 700, "max.message.bytes", ("max.message.bytes", "8000"));
}

fn a_null_key_waits_while_the_topic_is_compacted(version: KafkaVersion) {
    let (group, target) = topics(version, "null-key", ("cleanup.policy", "compact"));
    let record =
        |number| ProduceRecord { key: (number != 70).then(|| vec![number]), ..ProduceRecord::value("v") };
    group.cluster.produce(&group.topic, (0..100).map(record)).unwrap();
    stops_until_changed(&group, &target, 70, "ompacted", ("cleanup.policy", "delete"));
}

#[test]
fn an_old_message_format_stores_records_until_one_has_headers() {
    let (group, target) = topics(V1_1_1, "old-format", ("message.format.version", "0.10.2"));
    group.produce(70);
    let mut producer = group.cluster.java_producer(V1_1_1, &[]).unwrap();
    let headers = vec![("h".to_owned(), Some(vec![7]))];
    producer.send(&group.topic, &JavaRecord { headers, ..JavaRecord::default() }).unwrap();
    producer.flush().unwrap();
    group.produce(30);
    stops_until_changed(&group, &target, 70, "headers", ("message.format.version", "1.1"));
    assert_eq!(batches(&target)[0], (1, 0));
}
