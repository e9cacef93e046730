//! Manual commits: which offsets are written, and which are left alone.

use std::sync::mpsc;

use kafka_troupe::{Subscription, TopicPartition};

use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    without_automatic_commits_rebalances_write_no_offset,
    an_explicit_offset_is_stored_and_moves_nothing_else,
    a_handler_commits_up_to_its_record,
);

/// Commits an offset for partition 0.
fn commit(group: &Group<'_>, member: &Local, offset: i64) {
    let outcome = member.commit_offsets([(TopicPartition::new(&*group.topic, 0), offset)]).wait();
    assert_eq!(outcome.unwrap().all(), Ok(1));
}

fn written(group: &Group<'_>) -> [Vec<i64>; 2] {
    [0, 1].map(|partition| group.zookeeper().written(&group.topic, partition))
}

fn without_automatic_commits_rebalances_write_no_offset(version: KafkaVersion) {
    let group = Group::shared(version, "uncommitted", 2).with_records(10);
    let (one, mut stream) = group.pull("m1", &[MANUAL_COMMITS]);
    (0..10).for_each(|_| drop(next(&mut stream)));
    stream.ack();
    for round in 1..=3 {
        let two = group.start("m2", 1, &[MANUAL_COMMITS]);
        group.wait_for_total(5 * round);
        two.leave();
        group.wait_for_owners(&["m1-0"; 2]);
    }
    commit(&group, &one, 3);
    let two = group.start("m2", 1, &[MANUAL_COMMITS]);
    group.wait_for_owners(&["m1-0", "m2-0"]);
    one.leave();
    group.wait_for_owners(&["m2-0"; 2]);
    two.leave();
    assert_eq!(written(&group), [vec![3], vec![]]);
}

fn an_explicit_offset_is_stored_and_moves_nothing_else(version: KafkaVersion) {
    let group = Group::shared(version, "explicit", 2).with_records(12);
    let member = group.start("m1", 2, &[MANUAL_COMMITS]);
    group.wait_for_all();
    commit(&group, &member, 2);
    group.produce(2);
    group.finish([member]);
    assert_eq!(written(&group), [vec![2], vec![]]);
    let member = group.start("m2", 2, &[MANUAL_COMMITS]);
    group.wait_for_total(14 + 5 + 7);
    assert_eq!(group.finish_at_least_once([member]), 5 + 7);
}

fn a_handler_commits_up_to_its_record(version: KafkaVersion) {
    let group = Group::shared(version, "by-handler", 2).with_records(12);
    let builder = group.builder("m", &[MANUAL_COMMITS]);
    let offsets = builder.offsets();
    let (handled, seen) = mpsc::channel();
    let subscribed = Subscription::topic(&*group.topic).handle_async(async move |record| {
        if (record.partition(), record.offset()) == (0, 3) {
            offsets.commit_record(&record).await?;
        }
        anyhow::Ok(handled.send(())?)
    });
    let member = builder.subscription(subscribed).started();
    (0..12).for_each(|_| seen.recv_timeout(troupe_cluster::PATIENCE).unwrap());
    member.leave();
    assert_eq!(written(&group), [vec![4], vec![]]);
}
