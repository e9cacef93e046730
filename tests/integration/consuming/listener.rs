//! The rebalance listener beside handlers on other threads: when it is called, and what waits for its reply.

use kafka_troupe::Subscription;
use kafka_troupe::messages::ReleaseReason::{Rebalance, Shutdown};

use crate::support::listener::Kind::Releasing;
use crate::support::listener::{Event, Listener, Reply};
use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    delivery_of_a_backlog_stops_before_the_listener_is_called,
    revoked_partitions_can_be_committed_before_the_listener_replies,
);

/// Gives the test time to look while a reply is held.
const PATIENT: [&str; 2] = ["rebalance.backoff.ms=5000", "troupe.drain.timeout.ms=14000"];

fn start(group: &Group<'_>, member: &str, more: &[&str]) -> (Local, Listener) {
    Listener::attach(
        group
            .builder(member, more)
            .subscription(Subscription::topic(&*group.topic).handle(group.recorder(member))),
    )
}

/// Starts `m1` and waits until all four partitions flow.
fn start_first(group: &Group<'_>, more: &[&str]) -> (Local, Listener) {
    let (member, listener) = start(group, "m1", more);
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

fn delivery_of_a_backlog_stops_before_the_listener_is_called(version: KafkaVersion) {
    let group = Group::shared(version, "backlogged", 2).with_records(10_000);
    let builder = |id| {
        group
            .builder(id, &PATIENT)
            .subscription(Subscription::topic("backlogged").handle(group.slow_handler(id, 5)))
    };
    let (one, listener) = Listener::attach(builder("m1"));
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
    let (two, second) = start(&group, "m2", &[MANUAL_COMMITS]);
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
