//! Topics that are missing, grow or are recreated, as ZooKeeper reports them.

use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    a_missing_topic_is_awaited,
    added_partitions_are_split_by_number_and_read_from_their_beginning,
    records_skipped_under_largest_are_counted_in_the_log,
    a_restarted_group_reads_only_the_added_partition_from_its_beginning,
);
on_versions!([V1_1_1], long [V0_8_2_2, V3_9_1]:
    a_restarted_group_applies_the_policy_for_new_partitions_to_a_recreated_topic,
    a_half_created_topic_does_not_disturb_a_filter,
);

fn a_missing_topic_is_awaited(version: KafkaVersion) {
    let group = Group::without_topic(Cluster::shared(version), "late");
    let member = group.spawn("m", 1, &[]);
    member.wait_for_log(&["WARN", "topic does not exist", "/brokers/topics/late"]);
    group.create(2).with_records(100).finish([member]);
}

fn added_partitions_are_split_by_number_and_read_from_their_beginning(version: KafkaVersion) {
    let group = Group::shared(version, "grown-largest", 8);
    let members = ["m1", "m2"].map(|id| group.spawn(id, 1, &["auto.offset.reset=largest"]));
    group.wait_for_owners(&[["m1-0"; 4], ["m2-0"; 4]].concat());
    group.wait_for_ends(Group::in_zookeeper);
    group.start_load();
    group.wait_for_more(50);
    group.cluster.add_partitions(&group.topic, 12).unwrap();
    group.produce(120);
    // 10 and 11 sort after 9, not after 1
    group.wait_for_owners(&[["m1-0"; 6], ["m2-0"; 6]].concat());
    group.finish(members);
    assert_eq!(group.in_zookeeper(), group.ends());
}

/// Partition 1 has no offset either, but is older than the group.
fn a_restarted_group_reads_only_the_added_partition_from_its_beginning(version: KafkaVersion) {
    let group = Group::shared(version, "grown-while-stopped", 2).with_records(20);
    ZkClient::of(&group).put(&format!("/consumers/{}/offsets/{}/0", group.name, group.topic), "10");
    group.cluster.add_partitions(&group.topic, 3).unwrap();
    group.produce_to(2, 5);
    let member = group.spawn("m", 1, &["auto.offset.reset=largest"]);
    member.wait_for_log(&["WARN", "position reset", "partition=grown-while-stopped-1 ", "skipped=10"]);
    group.wait_for_ends(Group::in_zookeeper);
    member.leave();
    assert_eq!([0, 1, 2].map(|it| group.history().offsets(it).len()), [0, 0, 5]);
}

/// The proxy keeps the member from noticing the new partitions until they have records.
fn records_skipped_under_largest_are_counted_in_the_log(version: KafkaVersion) {
    let group = Group::shared(version, "skipped", 8).with_records(80);
    let (proxy, proxied) = group.zookeeper_proxy();
    let member =
        group.spawn("m", 1, &[&proxied, "auto.offset.reset=largest", "troupe.new.partitions.reset=largest"]);
    let skipped = |at: i32, why| {
        member.wait_for_log(&[
            "position reset",
            &format!("partition=skipped-{at} "),
            "new=10",
            "skipped=10",
            why,
        ]);
    };
    (0..8).for_each(|partition| skipped(partition, "no offset: auto.offset.reset=largest"));
    proxy.freeze();
    group.cluster.add_partitions("skipped", 12).unwrap();
    group.produce(120);
    proxy.heal();
    (8..12).for_each(|partition| skipped(partition, "troupe.new.partitions.reset=largest"));
    group.produce(120);
    group.wait_for_ends(Group::in_zookeeper);
    member.leave();
    group.zookeeper().check_commits_only_grow();
    for (partition, end) in group.ends() {
        assert_eq!(group.history().offsets(partition), Vec::from_iter(10..end));
    }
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

fn a_half_created_topic_does_not_disturb_a_filter(version: KafkaVersion) {
    let group = Group::shared(version, "half-whole", 2).with_records(100);
    let (zookeeper, nodes) =
        (ZkClient::of(&group), ["/brokers/topics/half-empty", "/brokers/topics/half-none"]);
    zookeeper.put(nodes[0], "");
    zookeeper.put(nodes[1], r#"{"version":1,"partitions":{}}"#);
    let member = group.start_matching("half-.*", "m", 1, &[]);
    group.wait_for_all();
    group.produce(100);
    member.wait_for("two partitions", |status| status.partitions.len() == 2 && status.failing.is_empty());
    group.finish([member]);
    nodes.iter().for_each(|node| zookeeper.delete(node));
}
