//! `Subscription::handle_state`. Each input is a list of commands for the [`Keeper`](keeper::Keeper), such as `add a; emit x`.

mod changelogs;
mod clocks;
mod combinations;
mod disk;
mod jobs;
mod joins;
mod keeper;
mod maps;
mod memory;
mod record_time;
mod refusals;
mod renaming;
mod restored_brokers;
mod restores;
mod storage;
mod timers;

use std::collections::BTreeMap;

use kafka_troupe::state::Changelog;
use kafka_troupe::status::StateStatus;
use kafka_troupe::testkit::StoredRecord;
use kafka_troupe_proto::kafka::records::NewRecord;

use crate::harness::*;
use keeper::{Counts, Keeper, Style, Switch};
use storage::{in_each, run_in};

const CHANGELOG: &str = "orders-state";
const OUT: &str = "out";
const ON: Property = ("troupe.exactly.once", "true");
/// Only a revocation or a shutdown commits.
const HOURLY: [Property; 3] =
    [ON, ("troupe.transaction.interval.ms", "3600000"), ("transaction.timeout.ms", "7200000")];

fn create_topics(cluster: &TestCluster, partitions: usize) {
    cluster.clone().topic("orders", partitions).topic(OUT, 1).compacted_topic(CHANGELOG, partitions);
}

/// Runs a test in memory, and then with a disk for each [`Keeper`].
fn run_with_state(test: impl AsyncFn(&TestCluster)) {
    run_in(Group::Cooperative, async |cluster| {
        create_topics(cluster, 1);
        test(cluster).await;
    });
}

/// For a test of the limit of memory, or one that chooses its disks itself.
fn run_once(test: impl AsyncFnOnce(&TestCluster)) {
    crate::harness::run_in(Group::Cooperative, async |cluster| {
        create_topics(cluster, 1);
        test(cluster).await;
    });
}

fn changelog(partition: i32) -> TopicPartition {
    TopicPartition::new(CHANGELOG, partition)
}

fn on_wall_clock() -> Changelog {
    Changelog::topic(CHANGELOG).wall_clock()
}

fn keeping() -> Subscribed {
    Style::Sync.subscribe(topic(), on_wall_clock(), &Switch::default())
}

async fn keeper(cluster: &TestCluster, id: &str) -> ConsumerHandle {
    builder(cluster, id, &[ON]).subscription(keeping()).start().await.unwrap()
}

/// Lets a member handle and commit these inputs of partition 0, and shuts it down.
async fn prepare(cluster: &TestCluster, inputs: &[&str]) {
    let member = keeper(cluster, "earlier").await;
    commit(cluster, inputs).await;
    assert!(member.shutdown().await.is_complete());
}

/// Produces inputs to partition 0, and waits until all partitions are committed.
async fn commit(cluster: &TestCluster, inputs: &[&str]) {
    produce(cluster, inputs);
    group(cluster).until_committed("orders").await;
}

/// Opens the transaction of a crashed member in a partition of the changelog.
fn open_transaction(cluster: &TestCluster, partition: i32) {
    let write = NewRecord { key: Some(b"\x01\x06countsaborted"), value: Some(b"1"), ..NewRecord::default() };
    cluster.brokers().append_in_transaction(&changelog(partition), &write);
}

/// The counts that a partition's actor has, as `a=1 b=2`.
async fn counts(member: &ConsumerHandle, partition: i32) -> String {
    let mut answer = None;

    until_async("the actor answers", async || {
        answer = member
            .ask_partition::<Keeper>("orders", partition)
            .caught_up_with_leader()
            .send(Counts)
            .await
            .ok();
        answer.is_some()
    })
    .await;
    answer.unwrap()
}

/// The committed counts, read as the manual specifies the changelog's format.
fn stored(cluster: &TestCluster, partition: i32) -> String {
    let mut counts = BTreeMap::new();

    for record in cluster.brokers().records(&changelog(partition)).unwrap() {
        let Some(key) = record.key.as_deref().unwrap().strip_prefix(b"\x01\x06counts") else { continue };
        let key = String::from_utf8_lossy(key).into_owned();

        match record.value {
            Some(_) => counts.insert(key, record.text()),
            None => counts.remove(&key),
        };
    }
    keeper::listed(counts)
}

fn output(cluster: &TestCluster) -> Vec<String> {
    cluster.records(OUT).iter().map(StoredRecord::text).collect()
}

async fn state_status(member: &ConsumerHandle, partition: i32) -> Option<StateStatus> {
    member.status().await.unwrap().states.remove(&orders(partition))
}

/// Waits until the member fails with a fault of this kind, and returns the sentence of its health.
async fn failure(member: &ConsumerHandle, kind: FaultKind) -> String {
    until_async(kind.as_str(), async || {
        let faults = member.status().await.unwrap().faults;
        faults.iter().any(|fault| fault.kind == kind && fault.is_failing())
    })
    .await;

    assert_kinds(member, &[kind]).await;
    let Health::Failing { why } = member.health().await else { panic!("the member is healthy") };
    why.join("\n")
}

async fn until_healthy(member: &ConsumerHandle) {
    until_async("the member is ready", async || member.health().await.is_ready()).await;
}
