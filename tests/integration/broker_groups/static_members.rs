//! Members with a `group.instance.id`.

use super::*;

on_versions!([V3_9_1], long [V2_8_2, V4_1_1, V4_4_0]: a_restarted_static_member_gets_its_partitions_back);

const INSTANCE: &str = "group.instance.id=one";

fn a_restarted_static_member_gets_its_partitions_back(version: KafkaVersion) {
    let group = Group::shared(version, "static", 4).on_brokers(&[newest_protocol(version)]);
    group.start_light_load();
    let leader = group.start_blocking("one", &[INSTANCE, FINAL_COMMIT_ONLY]);
    group.wait_for_readers(&["one"]);
    let other = group.spawn("two", 1, &["group.instance.id=two"]);
    let (readers, before) = (group.wait_for_readers(&["one", "two"]), group.delivered());
    leader.leave();
    // three seconds of the other member's load
    group.wait_for_more(240);
    let restarted = group.spawn("one", 1, &[INSTANCE]);
    group.wait_for_readers(&["one", "two"]);
    for delivery in &group.history().deliveries[before..] {
        assert_eq!(delivery.member, readers[&delivery.partition]);
    }
    // the restarted leader has computed no assignment, but must watch the topic
    group.cluster.add_partitions(&group.topic, 6).unwrap();
    group.start_light_load();
    group.wait_for_readers(&["one", "two"]);
    group.stop_load();
    assert_eq!(group.wait_for_all().duplicates(), 0);
    restarted.leave();
    other.leave();
}
