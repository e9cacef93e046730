//! Topics that grow or are recreated, as ZooKeeper reports them.

use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    a_restarted_group_reads_only_the_added_partition_from_its_beginning,
);
on_versions!([V1_1_1], long [V0_8_2_2, V3_9_1]:
    a_restarted_group_applies_the_policy_for_new_partitions_to_a_recreated_topic,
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

/// Produces `word 0`, `word 1` and so on, and returns the values.
fn produce(group: &Group<'_>, word: &str, count: usize) -> Vec<Vec<u8>> {
    let values: Vec<Vec<u8>> = (0..count).map(|number| format!("{word} {number}").into()).collect();
    group.cluster.produce(&group.topic, values.iter().cloned().map(ProduceRecord::value)).unwrap();
    values
}

fn recreate(group: &Group<'_>, word: &str, count: usize) -> Vec<Vec<u8>> {
    group.cluster.delete_topic(&group.topic).unwrap();
    group.wait_for_owners(&[]);
    group.cluster.create_topic(&group.topic, 1, 1).unwrap();
    produce(group, word, count)
}

#[track_caller]
fn wait_for_values(group: &Group<'_>, expected: &[Vec<u8>]) {
    until_value("the values", || group.history().values(), |now| now == expected);
    group.wait_for_ends(Group::in_zookeeper);
}

/// With 20 records the old offset is in range, so the log itself shows nothing.
fn a_restarted_group_applies_the_policy_for_new_partitions_to_a_recreated_topic(version: KafkaVersion) {
    for count in [5, 20] {
        let group = Group::shared(version, &format!("recreated-{count}"), 1);
        let mut expected = produce(&group, "old", 10);
        group.finish([group.spawn("m1", 1, &[])]);

        expected.extend(recreate(&group, "new", count));
        let two = group.spawn("m2", 1, &["auto.offset.reset=largest"]);
        wait_for_values(&group, &expected);
        two.wait_for_log(&["WARN", "position reset", "old=10", "new=0"]);
        two.leave();

        recreate(&group, "newer", count);
        let three = group.spawn("m3", 1, &["troupe.new.partitions.reset=largest"]);
        three.wait_for_log(&["WARN", "position reset", &format!("old={count}"), &format!("new={count}")]);
        expected.extend(produce(&group, "later", 3));
        wait_for_values(&group, &expected);
        three.leave();
    }
}
