//! Transactions on real brokers. `cargo chaos` adds crashes.

use super::*;

on_versions!([V3_9_1], long [V2_8_2, V4_4_0]: output_is_committed_once_through_hand_overs_aborts_and_split_batches);
on_versions!([V3_9_1], long [V4_4_0]: a_backlog_is_committed_under_a_produce_quota);
on_versions!([V3_9_1], long [V4_4_0]: offsets_that_overlap_output_do_not_wait_for_the_backoff);

fn output_is_committed_once_through_hand_overs_aborts_and_split_batches(version: KafkaVersion) {
    let protocol = if version.is_kraft() { KIP_848 } else { STICKY };
    let group = Group::shared(version, "transacted", 4).on_brokers(&[protocol, "troupe.exactly.once=true"]);
    let (cluster, target) = (group.cluster, "transacted-copy");
    let transactions = |member: &Local| output_of(member).transactions.unwrap();
    group.produce(4_000);
    let first = copy_as(&group, "a", target, &[]);
    until_value(
        "an abort",
        || transactions(&first).last_abort,
        |it| it.as_ref().is_some_and(|it| it.contains(target)),
    );
    cluster.create_topic_with(target, 4, 1, &[("max.message.bytes", "4000")]).unwrap();
    group.start_load();
    group.wait_for_growth(Group::in_kafka);
    let second = copy_as(&group, "b", target, &[]);
    until_value("commits of the second member", || transactions(&second).committed, |it| *it > 10);
    assert!(first.0.shutdown().wait().is_complete());
    group.wait_for_growth(Group::in_kafka);
    group.stop_load();
    group.wait_for_ends(Group::in_kafka);
    assert_eq!(transactions(&second).last_abort, None);
    assert!(second.0.shutdown().wait().is_complete());
    assert_copied_once(&group, target);
}

/// The backlog takes six times `transaction.timeout.ms` to write, and exceeds `troupe.output.max.bytes`.
fn a_backlog_is_committed_under_a_produce_quota(version: KafkaVersion) {
    let group = Group::shared(version, "slow-writes", 4).on_brokers(&["troupe.exactly.once=true"]);
    let target = group.on("slow-writes-copy").create(4).topic;
    group.cluster.client().set_produce_quota("slow-writer", Some(1_000_000)).unwrap();
    let record = |number| format!("{number:010}").repeat(1_000).into();
    group.cluster.produce(&group.topic, (0..6_000).map(record)).unwrap();
    let member = copy_as(&group, "slow-writer", &target, &[]);
    let progress = || (group.in_kafka().values().sum::<i64>(), output_of(&member).transactions);
    for count in [2_000, 4_000, 6_000] {
        until_value(&format!("{count} committed records"), progress, |(committed, _)| *committed >= count);
    }
    assert!(member.0.shutdown().wait().is_complete());
    assert_copied_once(&group, &target);
}

/// A broker verifies one request of a transaction at a time, and fails the earlier of two that overlap. With
/// this backoff, a transaction whose offsets waited for it would time out.
fn offsets_that_overlap_output_do_not_wait_for_the_backoff(version: KafkaVersion) {
    let properties =
        ["troupe.exactly.once=true", "troupe.transaction.interval.ms=1", "offsets.channel.backoff.ms=60000"];
    let group = Group::shared(version, "overlaps", 4).on_brokers(&properties);
    let target = group.on("overlaps-copy").create(4).topic;
    let member = copy_as(&group, "overlapping", &target, &[]);
    let transactions = || output_of(&member).transactions.unwrap();

    group.start_load_every(Duration::from_millis(5), 1);
    // in steps, because a busy machine commits only a few transactions per second
    for count in (50..=300).step_by(50) {
        until_value(&format!("{count} commits"), transactions, |it| it.committed >= count || it.aborted > 0);
    }
    group.stop_load();

    assert_eq!(transactions().last_abort, None);
    group.wait_for_ends(Group::in_kafka);
    assert!(member.0.shutdown().wait().is_complete());
    assert_copied_once(&group, &target);
}

/// Asserts that Java's consumer with `read_committed` finds the same values in the group's topic and in `target`.
fn assert_copied_once(group: &Group<'_>, target: &str) {
    let read = group
        .cluster
        .java_consume_all(&[&group.topic, target], &[("isolation.level", "read_committed")])
        .unwrap();
    let [originals, copies] = [&*group.topic, target].map(|topic| {
        let mut values = Vec::from_iter(read[topic].iter().map(|it| &it.value));
        values.sort();
        values
    });
    assert!(originals == copies, "{} records, {} copies", originals.len(), copies.len());
}
