//! Manual commits: which offsets are written, and which are left alone.

use kafka_troupe::{HandlerResult, Subscription, TopicPartition};
use tokio::sync::Semaphore;

use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    without_automatic_commits_rebalances_write_no_offset,
    an_explicit_offset_is_stored_and_moves_nothing_else,
    a_commit_covers_only_acknowledged_records,
    commits_by_handlers_survive_rebalances,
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

fn a_commit_covers_only_acknowledged_records(version: KafkaVersion) {
    let (group, permits) =
        (Group::shared(version, "demanded", 1).with_records(20), Arc::new(Semaphore::new(7)));
    let (note, gate) = (group.recorder("m")().0, Arc::clone(&permits));
    let subscribed = Subscription::topic("demanded").handle_async(async move |record| -> HandlerResult {
        note(&record)?;
        gate.acquire().await?.forget();
        Ok(())
    });
    let member = group.builder("m", &[MANUAL_COMMITS]).subscription(subscribed).started();
    group.wait_for_total(8);
    assert_eq!([member.commit_all(), member.commit_all()], [Ok(1), Ok(0)]);
    permits.add_permits(5);
    group.wait_for_total(13);
    member.commit_all().unwrap();
    permits.add_permits(100);
    group.finish([member]);
    assert_eq!(written(&group)[0], [7, 12]);
}

/// Each record is committed by its handler, and by nothing else.
fn commits_by_handlers_survive_rebalances(version: KafkaVersion) {
    let group = Group::shared(version, "stands", 4);
    let start = |member| {
        let builder = group.builder(member, &[MANUAL_COMMITS]);
        let (note, offsets) = (group.recorder(member)().0, builder.offsets());
        let handler = async move |record: Record| -> HandlerResult {
            note(&record)?;
            tokio::time::sleep(Duration::from_millis(20)).await;
            offsets.commit_record(&record).await?;
            Ok(())
        };
        builder.subscription(Subscription::topic("stands").streams(2).handle_async(handler)).started()
    };
    // leaves a backlog for the next rebalance
    let flow = |owners: [&str; 4]| {
        group.wait_for_owners(&owners);
        let before = group.history();
        group.produce(80);
        (0..4).for_each(|at| group.wait_for_partition(at, before.of(at).count() + 1));
    };
    let (one, alone) = (start("m1"), ["m1-0", "m1-0", "m1-1", "m1-1"]);
    for _ in 0..2 {
        flow(alone);
        let two = start("m2");
        flow(["m1-0", "m1-1", "m2-0", "m2-1"]);
        two.leave();
    }
    flow(alone);
    group.finish([one]);
    assert_eq!(group.in_zookeeper(), group.ends());
}
