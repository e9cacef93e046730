//! A member reads and decodes `__consumer_offsets`. The Java consumer and the group coordinator confirm the result.

use std::num::NonZeroU32;

use kafka_troupe::proto::kafka::offsets_topic::{
    GroupMetadata, OFFSETS_TOPIC, OffsetsRecord, RecordValue, decode, partition_for_group,
};

use super::rollout::KAFKA;
use crate::support::*;

on_versions!([], long [V1_1_1, V3_9_1]: the_offsets_topic_is_read_on_request_and_decoded);

const PARTITIONS: NonZeroU32 = NonZeroU32::new(7).unwrap();

fn decoded(reader: &Group<'_>) -> impl Iterator<Item = (i32, OffsetsRecord)> {
    let deliveries = reader.history().deliveries.into_iter();
    deliveries.map(|it| (it.partition, decode(it.key.as_deref(), it.value.clone().map(Into::into))))
}

/// The current offsets of a group, according to the records read so far.
fn offsets_of(reader: &Group<'_>, name: &str) -> Offsets {
    let mut offsets = Offsets::new();
    for (_, record) in decoded(reader) {
        if let OffsetsRecord::Offset { group, partition, value } = record
            && *group == *name
        {
            offsets.remove(&partition.partition);
            offsets.extend(value.read().map(|committed| (partition.partition, committed.offset)));
        }
    }
    offsets
}

fn has_java_record(reader: &Group<'_>, holds: impl Fn(&RecordValue<GroupMetadata>) -> bool) -> bool {
    decoded(reader).any(
        |(_, it)| matches!(it, OffsetsRecord::Group { group, value } if *group == *"java" && holds(&value)),
    )
}

fn the_offsets_topic_is_read_on_request_and_decoded(version: KafkaVersion) {
    let cluster =
        Cluster::like_shared(version).broker_property("offsets.topic.num.partitions", "7").start().unwrap();
    let plain = Group::new(&cluster, "orders", 2);
    plain.produce_placed();
    let reader = Group::without_topic(&cluster, "reader").on(OFFSETS_TOPIC);
    let excluding = plain.start_matching(".*", "m", 1, &[]);
    let including = reader.start_matching(".*", "m", 1, &["exclude.internal.topics=false"]);
    let [old, new] = ["lcsnew", "java"].map(|name| Group::without_topic(&cluster, name).on("orders"));
    // by the absolute value of the hash; clearing its sign bit would give 5
    assert_eq!(partition_for_group("lcsnew", PARTITIONS), 4);

    let scala = old.scala(V1_1_1, "s", &["auto.offset.reset=smallest", KAFKA[0], KAFKA[1]]);
    let mut java = new.java(&["auto.offset.reset=earliest"]);
    java.join().unwrap();
    for group in [&old, &new] {
        until_value("commits", || offsets_of(&reader, &group.name), |now| *now == [(0, 10), (1, 10)].into());
        group.wait_for_ends(Group::in_kafka);
    }
    assert_eq!(scala.leave().len(), 20);
    java.leave().unwrap();
    let is_empty = |group: &GroupMetadata| group.generation > 1 && group.members.is_empty();
    until("an empty group", || has_java_record(&reader, |it| it.read().is_some_and(is_empty)));
    cluster.client().delete_group("java").unwrap();
    until("a tombstone", || has_java_record(&reader, |it| *it == RecordValue::Tombstone));

    reader.wait_for_owners(&["m-0"; 7]);
    reader.on("orders").wait_for_all();
    reader.finish([including]);
    plain.finish([excluding]);
    assert!(plain.zookeeper().tenures.iter().all(|tenure| tenure.topic == "orders"));
    let mut ours: Vec<_> = reader.history().deliveries.iter().map(|it| it.record.clone()).collect();
    ours.sort_by_key(|record| record.partition);
    assert_eq!(ours, cluster.java_consume(OFFSETS_TOPIC, &[]).unwrap());
    for (partition, record) in decoded(&reader) {
        let (OffsetsRecord::Offset { group, .. } | OffsetsRecord::Group { group, .. }) = &record else {
            panic!("{record:?}")
        };
        assert_eq!(partition, partition_for_group(group, PARTITIONS), "{group}");
    }
    assert_eq!(offsets_of(&reader, "lcsnew"), old.in_kafka());
    assert!(offsets_of(&reader, "java").is_empty() && new.in_kafka().is_empty());
}
