//! Follows each row of the tables of calls and settings in `docs/rdkafka.md`, with a stop in the middle of the work. A
//! test's doc comment is the first cell of its row.

mod administering;
mod consuming;
mod porting;
mod producing;
mod services;
mod topic_admin;

use std::collections::BTreeSet;

use kafka_troupe::Output;
use kafka_troupe::producer::Outgoing;

use crate::harness::*;

const PAGE: &str = include_str!("../../../docs/rdkafka.md");
/// The number of records in a backlog.
const ALL: usize = 150;
/// The time that the work on one record takes.
const WORK: Duration = millis(50);

#[test]
fn every_row_has_a_test() {
    let (_, tables) = PAGE.split_once("## The same service").unwrap();
    let bodies = tables.split("---|\n").skip(1);
    let rows =
        bodies.flat_map(|body| body.lines().map_while(|row| row.strip_prefix("| ")?.split(" | ").next()));
    let sources = [
        include_str!("administering.rs"),
        include_str!("consuming.rs"),
        include_str!("porting.rs"),
        include_str!("producing.rs"),
    ]
    .concat();
    let lines = Vec::from_iter(sources.lines());
    let tests =
        lines.windows(2).filter(|pair| pair[1] == "#[test]").filter_map(|pair| pair[0].strip_prefix("/// "));
    assert_eq!(BTreeSet::from_iter(rows), BTreeSet::from_iter(tests));
}

/// A cluster with the properties of the page's program and `more`, and with the topic `invoices`.
fn configured(more: &[Property]) -> TestCluster {
    let calls = PAGE.lines().filter_map(|line| line.trim().strip_prefix(".property(\"")?.strip_suffix("\")"));
    let properties = calls.map(|it| it.split_once("\", \"").unwrap()).chain(more.iter().copied());
    let cluster = TestCluster::without_zookeeper(1).topic("invoices", 1);
    properties.fold(cluster, |cluster, (key, value)| cluster.property(key, value))
}

fn follow(more: &[Property], test: impl AsyncFnOnce(&TestCluster)) {
    run_on(|| configured(more), test);
}

fn numbers() -> Vec<String> {
    (0..ALL).map(|number| number.to_string()).collect()
}

/// Fills `orders` with the numbers, and returns an empty store for the results.
fn backlog(cluster: &TestCluster) -> Recorder {
    numbers().iter().for_each(|number| produce(cluster, &[number]));
    Recorder::default()
}

async fn work(record: &Record, store: &Recorder) {
    sleep(WORK).await;
    store.push(record.text().into_owned());
}

fn storing(subscription: Subscription, store: &Recorder) -> Subscribed {
    let store = store.clone();
    subscription.handle_async(async move |record| {
        work(&record, &store).await;
        anyhow::Ok(())
    })
}

/// Starts a member that copies `orders` to `invoices`.
async fn copying(cluster: &TestCluster, id: &str, properties: &[Property<'_>]) -> ConsumerHandle {
    let builder = builder(cluster, id, properties);
    let output: Output = builder.output();
    let subscribed = topic().handle_async(async move |record| {
        sleep(WORK).await;
        output.emit(&record, Outgoing::to("invoices").value(record.value()))
    });
    builder.subscription(subscribed).start().await.unwrap()
}

/// Waits until the work on the 51st record is half done.
async fn midway(store: &Recorder) {
    store.reaches(50).await;
    sleep(WORK / 2).await;
}

/// Lets another member do the remaining work. Each record must then be stored once, in order.
async fn assert_successor_completes(cluster: &TestCluster, store: &Recorder) {
    assert!((1..ALL).contains(&store.count()), "stopped after {} records", store.count());
    let successor =
        builder(cluster, "successor", &[]).subscription(storing(topic(), store)).start().await.unwrap();
    group(cluster).until_handled("orders").await;
    successor.shutdown().await;
    assert_eq!(store.all(), numbers());
}

/// Shuts the member down [`midway`], and checks its successor.
async fn assert_hands_over(cluster: &TestCluster, member: &ConsumerHandle, store: &Recorder) {
    midway(store).await;
    assert!(member.shutdown().await.is_complete());
    assert_successor_completes(cluster, store).await;
}
