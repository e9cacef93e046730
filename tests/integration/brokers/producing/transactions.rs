//! Transactions on real brokers. `cargo chaos` adds crashes.

use super::*;

on_versions!([], long [V2_8_2, V3_9_1, V4_4_0]: output_is_committed_once_through_hand_overs_aborts_and_split_batches);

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
    let read =
        cluster.java_consume_all(&[&group.topic, target], &[("isolation.level", "read_committed")]).unwrap();
    let [originals, copies] = [&*group.topic, target].map(|topic| {
        let mut values = Vec::from_iter(read[topic].iter().map(|it| &it.value));
        values.sort();
        values
    });
    assert!(originals == copies, "{} records, {} copies", originals.len(), copies.len());
}
