//! A handler's output on real brokers. Members copy a topic, and Java's consumer compares the copy with the original.

mod clients;
mod faults;
mod intent;
mod producer;
mod progress;
mod refusals;
mod transactions;

use kafka_troupe::Subscription;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::status::OutputStatus;

use crate::support::*;

/// The copy of a record with this key, or without a key, is sent explicitly to the partition number of the original.
const PINNED: &[u8] = b"pinned";

/// Starts a member that copies the group's topic to `target`.
fn copy(group: &Group<'_>, target: &str, more: &[&str]) -> Local {
    copy_as(group, "m", target, more)
}

fn copy_as(group: &Group<'_>, name: &str, target: &str, more: &[&str]) -> Local {
    let builder = group.builder(name, more);
    let (output, target) = (builder.output(), target.to_owned());
    let handler = group.handler(name, move |it: &Record| {
        let mut copy = Outgoing::to(target.as_str()).key(it.key()).value(it.value()).headers(it.headers());
        if let Some(timestamp) = it.timestamp() {
            copy = copy.timestamp(timestamp);
        }
        if it.key().is_none_or(|key| key == PINNED) {
            copy = copy.partition(it.partition());
        }
        Ok(output.emit(it, copy)?)
    });
    builder.subscription(Subscription::topic(&*group.topic).handle(handler)).started()
}

fn output_of(member: &Local) -> OutputStatus {
    until("the writer's status", || member.0.status().wait().unwrap().output)
}

/// Waits until all input is committed, stops the member, and returns the last status of its output.
#[track_caller]
fn finish(group: &Group<'_>, member: Local) -> OutputStatus {
    group.wait_for_ends(Group::in_zookeeper);
    let status = output_of(&member);
    group.finish([member]);
    status
}

/// Asserts that Java's consumer reads the same records, at the same partitions and offsets, from all these topics.
fn assert_same(cluster: &Cluster, topics: &[&str]) {
    let read = if cluster.oldest() < Some(V0_10_2_2) {
        topics.iter().map(|&topic| (topic.to_owned(), cluster.java_consume(topic, &[]).unwrap())).collect()
    } else {
        cluster.java_consume_all(topics, &[]).unwrap()
    };
    let originals = &read[topics[0]];
    assert_eq!(originals.len() as i64, cluster.log_end_offsets(topics[0]).unwrap().iter().sum::<i64>());
    for &topic in &topics[1..] {
        assert_eq!(originals.iter().zip(&read[topic]).find(|(one, other)| one != other), None, "{topic}");
        assert_eq!(originals.len(), read[topic].len(), "{topic}");
    }
}

/// The magic and the codec of each batch in the log of partition 0.
fn batches(topic: &Group<'_>) -> Vec<(u8, u8)> {
    troupe_cluster::entries(&std::fs::read(topic.segment(0)).unwrap())
}
