//! What a group with offsets in Kafka stores, read by an independent client.

use super::rollout::{BOTH, KAFKA};
use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]: a_recreated_topic_does_not_inherit_an_offset);
on_versions!([V4_1_1], long [V0_8_2_2, V1_1_1, V3_9_1, V4_4_0]: a_large_commit_fits_the_offsets_topic);

/// In ZooKeeper the offset's zxid shows its age. In Kafka, brokers from 0.10.2 delete it with the topic.
fn a_recreated_topic_does_not_inherit_an_offset(version: KafkaVersion) {
    for (name, storage) in [("deleted-kafka", KAFKA), ("deleted-both", BOTH)] {
        for count in [100, 200] {
            let group = Group::shared(version, name, 1).with_records(count);
            let (member, client) = (group.start("m", 1, &storage), group.cluster.client());
            group.wait_for_all();
            member.leave();
            assert_eq!(group.in_kafka(), group.ends());
            client.delete_topic(name).unwrap();
            until("the offset's deletion", || client.committed_offsets_of(name, name, 1).unwrap().is_empty());
        }
    }
}

/// Each record of the offsets topic repeats the group's name, so these 60 are as large as 20,000 ordinary ones. In one
/// request they would exceed the broker's `message.max.bytes`.
fn a_large_commit_fits_the_offsets_topic(version: KafkaVersion) {
    let (group, name) = (Group::shared(version, "large-commit", 60), "g".repeat(20_000));
    let id = format!("group.id={name}");
    let member = group.start("m", 1, &[&KAFKA[..], &[&id, "client.id=large-commit"]].concat());
    until("the first offsets", || {
        group.cluster.client().committed_offsets(&name, &group.topic).unwrap() == group.ends()
    });
    until_value("a commit of all partitions", || member.commit_all().unwrap(), |written| *written == 60);
    assert_eq!(member.status().commits.unwrap().failures, 0);
    member.leave();
}
