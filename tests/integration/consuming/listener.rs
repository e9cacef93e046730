//! The rebalance listener: when it is called, and what waits for its reply.

use kafka_troupe::ReleaseReason::{Rebalance, Restarted, Shutdown};

use crate::support::listener::Kind::{Lost, Releasing};
use crate::support::listener::{Event, Listener, Reply};
use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    a_release_and_a_start_wait_for_the_listener,
    delivery_of_a_backlog_stops_before_the_listener_is_called,
    revoked_partitions_can_be_committed_before_the_listener_replies,
    a_partition_whose_owner_node_is_deleted_is_lost,
    a_restarted_coordinator_releases_the_partitions_that_it_started,
);

/// Gives the test time to look while a reply is held.
const PATIENT: [&str; 2] = ["rebalance.backoff.ms=5000", "troupe.drain.timeout.ms=14000"];

fn start(group: &Group<'_>, member: &str, more: &[&str], reply: Reply) -> (Local, Listener) {
    Listener::attach(group.builder(member, more).handle(&*group.topic, 1, group.recorder(member)), reply)
}

/// Starts `m1` and waits until all four partitions flow.
fn start_first(group: &Group<'_>, more: &[&str]) -> (Local, Listener) {
    let (member, listener) = start(group, "m1", more, Reply::Now);
    group.wait_for_flow(0..4);
    listener.wait_for_starts(&[0, 1, 2, 3]);
    (member, listener)
}

/// Asserts that the event names these partitions at their next offsets, and that nobody has delivered them since.
#[track_caller]
fn check_stopped_at(group: &Group<'_>, event: &Event, partitions: &[i32]) {
    assert!(event.positions.keys().eq(partitions), "{event:?}");
    let history = group.history();
    for (partition, position) in &event.positions {
        let last = history.of(*partition).next_back().unwrap();
        assert!(last.at <= Some(event.at) && *position == Some(last.offset + 1), "{last:?}, {event:?}");
    }
}

fn a_release_and_a_start_wait_for_the_listener(version: KafkaVersion) {
    let group = Group::shared(version, "listened", 4).with_load();
    let (one, first) = start_first(&group, &PATIENT);
    let kept_since = |status: StatusSnapshot| [0, 1].map(|at| status.partitions[at].owned_since_ms);
    let since = kept_since(one.wait_for("all partitions", |status| status.partitions.len() == 4));
    for event in first.events() {
        assert!(event.member == "listened_m1" && event.positions.values().all(Option::is_none), "{event:?}");
        assert_eq!(event.assignment, ["listened_m1-0"; 4]);
    }

    first.reply(Reply::Hold);
    let (two, second) = start(&group, "m2", &PATIENT, Reply::Hold);
    let released = first.wait_for(&Releasing(Rebalance));
    group.wait_for_flow(0..2);
    assert_eq!(group.owners(), ["m1-0"; 4]);
    first.reply(Reply::Now);

    assert_eq!(second.wait_for_starts(&[2, 3]), released.positions);
    group.wait_for_flow(0..2);
    check_stopped_at(&group, &released, &[2, 3]);
    for event in second.events() {
        assert_eq!(event.assignment, HALVES.map(|thread| format!("listened_{thread}")));
        assert!(event.positions.keys().all(|at| group.tenures(*at)[1].from.0 <= event.at), "not yet claimed");
    }
    second.reply(Reply::Now);
    group.wait_for_flow(2..4);

    // kept partitions flow while the start of others is held
    first.reply(Reply::Hold);
    two.leave();
    first.wait_for_starts(&[0, 1, 2, 2, 3, 3]);
    group.wait_for_flow(0..2);
    check_stopped_at(&group, &second.wait_for(&Releasing(Shutdown)), &[2, 3]);
    first.reply(Reply::Now);
    group.wait_for_flow(0..4);
    let status = one.status().listener.unwrap();
    assert!(status.name.ends_with("Listener") && status.late == 0, "{status:?}");
    assert_eq!(kept_since(one.status()), since);
    group.finish([one]);
    assert_eq!([0, 1].map(|partition| group.tenures(partition).len()), [1, 1]);
}

fn delivery_of_a_backlog_stops_before_the_listener_is_called(version: KafkaVersion) {
    let group = Group::shared(version, "backlogged", 2).with_records(10_000);
    let builder = |id| group.builder(id, &PATIENT).handle("backlogged", 1, group.slow_handler(id, 5));
    let (one, listener) = Listener::attach(builder("m1"), Reply::Now);
    group.wait_for_flow(0..2);
    listener.reply(Reply::Hold);
    let two = builder("m2").started();
    let released = listener.wait_for(&Releasing(Rebalance));
    group.wait_for_more(100);
    check_stopped_at(&group, &released, &[1]);
    assert!(released.positions[&1] < Some(5000), "the backlog was exhausted");
    listener.reply(Reply::Now);
    group.wait_for_flow(0..2);
    one.leave();
    two.leave();
    assert_eq!(group.check(), 0);
}

/// Nothing else commits, so without these commits the next owner would deliver duplicates.
fn revoked_partitions_can_be_committed_before_the_listener_replies(version: KafkaVersion) {
    let group = Group::shared(version, "committing", 4).with_load();
    let (one, first) = start_first(&group, &[MANUAL_COMMITS, PATIENT[0], PATIENT[1]]);
    let commit_at = |reason| {
        let event = first.wait_for(&Releasing(reason));
        one.commit_all().unwrap();
        first.reply(Reply::Now);
        event.positions
    };
    assert!(group.zookeeper().commits.is_empty());
    first.reply(Reply::Hold);
    let (two, second) = start(&group, "m2", &[MANUAL_COMMITS], Reply::Now);
    assert_eq!(commit_at(Rebalance), second.wait_for_starts(&[2, 3]));
    group.wait_for_flow(0..4);
    first.reply(Reply::Hold);
    std::thread::scope(|scope| {
        scope.spawn(|| commit_at(Shutdown));
        one.shutdown().wait();
    });
    group.wait_for_flow(0..4);
    group.finish([two]);
}

fn a_partition_whose_owner_node_is_deleted_is_lost(version: KafkaVersion) {
    let group = Group::shared(version, "robbed", 4).with_load();
    let (member, listener) = start_first(&group, &[]);
    ZkClient::of(&group).delete("owners/robbed/1");
    let lost = listener.wait_for(&Lost("owner node of robbed-1 was deleted".into()));
    assert!(lost.positions.into_keys().eq([1]));
    listener.wait_for_starts(&[0, 1, 1, 2, 3]);
    group.wait_for_flow(0..4);
    group.stop_load();
    group.wait_for_all();
    member.leave();
    let kinds = listener.events().into_iter().map(|event| event.kind);
    assert_eq!(Vec::from_iter(kinds.skip_while(|kind| !matches!(kind, Releasing(_)))), [Releasing(Shutdown)]);
}

fn a_restarted_coordinator_releases_the_partitions_that_it_started(version: KafkaVersion) {
    let group = Group::shared(version, "relistened", 4).with_load();
    let (member, listener) = start_first(&group, &[]);
    member.crash("rebalance-coordinator");
    let released = listener.wait_for(&Releasing(Restarted));
    assert_eq!(listener.wait_for_starts(&[0, 0, 1, 1, 2, 2, 3, 3]), released.positions);
    group.wait_for_flow(0..4);
    group.finish([member]);
}
