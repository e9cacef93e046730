//! A running group moves its offsets to Kafka, is handed to the Java consumer, and comes back.

use troupe_cluster::ClusterError;

use super::accounts;
use super::rollout::{BOTH, KAFKA, Rollout, ZOOKEEPER, scala_member};
use crate::support::*;

on_versions!([V1_1_1], long [V3_9_1]: a_group_with_scala_members_moves_its_offsets_to_kafka_and_back);
on_versions!([V1_1_1], long [V3_9_1, V4_1_1]: the_java_consumer_takes_over_and_hands_back_at_the_exact_offset);

const UNKNOWN_MEMBER_ID: i16 = 25;
const ACTIVE: &str = "are active under this group.id";

#[test]
fn a_group_with_a_scala_member_moves_its_offsets_to_kafka() {
    let group = Group::shared(V1_1_1, "rolled", 4);
    group.start_light_load();
    let mut rollout = Rollout::begin(&group, ZOOKEEPER, &["a", "scala"]);
    [BOTH, KAFKA].into_iter().for_each(|storage| rollout.switch_to(storage));
    group.stop_load();
    group.wait_for_ends(Group::in_kafka);
    rollout.leave();
    assert_eq!(accounts::check(&group), 0);
}

fn a_group_with_scala_members_moves_its_offsets_to_kafka_and_back(version: KafkaVersion) {
    for round in 0..rounds().unwrap_or(1) {
        let group = Group::shared(version, &format!("rolled-{round}"), 8).with_load();
        let mut rollout = Rollout::begin(&group, ZOOKEEPER, &["a", "scala", "scala8", "z"]);
        assert_eq!(group.in_kafka(), Offsets::new());
        [BOTH, KAFKA, BOTH, ZOOKEEPER].into_iter().for_each(|storage| rollout.switch_to(storage));
        group.stop_load();
        group.wait_for_ends(Group::in_zookeeper);
        rollout.leave();
        assert_eq!(accounts::check(&group), 0);
    }
}

fn the_java_consumer_takes_over_and_hands_back_at_the_exact_offset(version: KafkaVersion) {
    let group = Group::shared(version, "handed", 4).with_load();
    let mut rollout = Rollout::begin(&group, BOTH, &["a", "b"]);
    rollout.switch_to(KAFKA);
    let mut java = group.java(&[]);
    rollout.leave();
    java.join().unwrap();
    group.wait_for_growth(Group::in_kafka);
    let refused = group.cluster.client().commit_offset("handed", "handed", 0, 0);
    assert!(matches!(refused, Err(ClusterError::Kafka { code: UNKNOWN_MEMBER_ID, .. })), "{refused:?}");
    java.leave().unwrap();

    let znodes = Znodes::of(group.home);
    (0..4).for_each(|partition| znodes.delete(&format!("/consumers/handed/offsets/handed/{partition}")));
    let mut rollout = Rollout::begin(&group, BOTH, &["a", "b"]);
    // the brokers forget that the group was Java's; ZooKeeper holds the offsets until the next commit
    group.cluster.client().delete_group("handed").unwrap();
    group.wait_for_growth(Group::in_kafka);
    rollout.switch_to(ZOOKEEPER);
    group.stop_load();
    group.wait_for_ends(Group::in_zookeeper);
    rollout.leave();
    let mut by_java: Vec<bool> = group.history().deliveries.iter().map(|it| it.member == "java").collect();
    by_java.dedup();
    assert_eq!(by_java, [false, true, false]);
    assert_eq!((accounts::check(&group), group.history().duplicates()), (4, 0));
}

/// A Scala member assumes that ZooKeeper holds the offset that it read, which is the larger one.
#[test]
fn dual_commit_raises_an_idle_offset_that_a_scala_member_leaves_behind() {
    let group = Group::shared(V1_1_1, "behind", 1).with_records(10);
    group.cluster.client().commit_offset("behind", "behind", 0, 10).unwrap();
    Znodes::of(group.home).commit("behind", "behind", 0, 5);
    let mut scala = scala_member(&group, V1_1_1, "scala", BOTH);
    scala.join().unwrap();
    group.wait_for_owners(&["scala-0"]);
    scala.leave().unwrap();
    assert_eq!(group.in_zookeeper()[&0], 5);

    let ours = group.spawn("ours", 1, &BOTH);
    group.wait_for_ends(Group::in_zookeeper);
    ours.leave();
    assert_eq!((group.in_kafka()[&0], group.delivered()), (10, 0));
}

/// Neither member sees the other, so both read everything.
#[test]
fn a_member_that_joins_a_java_consumer_logs_why_it_cannot_commit() {
    let group = Group::shared(V3_9_1, "beside", 1).with_records(10);
    let mut java = group.java(&["auto.offset.reset=earliest"]);
    java.join().unwrap();
    group.wait_for_ends(Group::in_kafka);
    let ours = group.spawn("ours", 1, &BOTH);
    ours.wait_for_log(&["of Kafka's own group protocol", ACTIVE]);
    group.produce(10);
    until("both to read the records", || group.history().duplicates() == 10);
    java.leave().unwrap();
    group.produce(10);
    group.wait_for_ends(Group::in_kafka);
    ours.leave();
    assert_eq!(group.delivered(), 30 + 10);
}
