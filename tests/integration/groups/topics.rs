//! Topics that grow, as ZooKeeper reports them.

use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    a_restarted_group_reads_only_the_added_partition_from_its_beginning,
);

/// Partition 1 has no offset either, but is older than the group.
fn a_restarted_group_reads_only_the_added_partition_from_its_beginning(version: KafkaVersion) {
    let group = Group::shared(version, "grown-while-stopped", 2).with_records(20);
    Znodes::of(group.home).commit(&group.name, &group.topic, 0, 10);
    group.cluster.add_partitions(&group.topic, 3).unwrap();
    group.produce_to(2, 5);
    let member = group.spawn("m", 1, &["auto.offset.reset=largest"]);
    member.wait_for_log(&["WARN", "position reset", "partition=grown-while-stopped-1 ", "skipped=10"]);
    group.wait_for_ends(Group::in_zookeeper);
    member.leave();
    assert_eq!([0, 1, 2].map(|it| group.history().offsets(it).len()), [0, 0, 5]);
}
