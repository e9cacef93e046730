//! Shorthands over the public testkit. Unless a test says otherwise, member `a` of group `g` consumes partition 0 of
//! the topic `orders` from its beginning.

mod group_view;
mod groups;
mod handlers;
mod health;
mod listener;
mod log;
mod recorder;
mod repeats;
mod running;
mod waiting;
mod ways;

pub use std::sync::Arc;
pub use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
pub use std::time::Duration;

pub use actix::prelude::*;
pub use futures_util::StreamExt as _;
pub use kafka_troupe::error::CommitError;
pub use kafka_troupe::pull::KafkaStream;
pub use kafka_troupe::status::{FaultKind, Health, StatusSnapshot};
pub use kafka_troupe::testkit::{ErrorCode, Generation, TestCluster, TestGroup};
pub use kafka_troupe::{
    Attach, Builder, ConsumerHandle, FailurePolicy, HandlerError, HandlerResult, InFlight, Record,
    RecordBatch, Subscribed, Subscription, Then, TopicFilter, TopicPartition,
};
use kafka_troupe_actors::chaos::CrashChild;
pub use kafka_troupe_actors::testkit::{Fate, RequestSeen};
pub use kafka_troupe_proto::kafka::frame::ApiKey;
use kafka_troupe_proto::kafka::records::NewRecord;
use kafka_troupe_proto::schemas::status::v1::{ActorStatus, HaltedPartition};
pub use tokio::time::{Instant, sleep, timeout};
pub use troupe_ways::{Concurrency, Consumer, Group, Method, Way, ZooKeeperSetup};

pub use self::{
    group_view::group, groups::*, handlers::*, health::*, listener::Notice, listener::listener, log::Log,
    log::set_subscriber, recorder::Recorder, repeats::*, running::*, waiting::*, ways::*,
};

pub type Property<'a> = (&'a str, &'a str);

pub const PATIENCE: Duration = secs(60);
pub const OFFSET: &str = "/consumers/g/offsets/orders/0";
pub const DEAD: &str = "dead";
pub const OUT: &str = "invoices";
pub const EXACTLY_ONCE: Property = ("troupe.exactly.once", "true");
pub const QUICK_COMMIT: Property = ("auto.commit.interval.ms", "100");
/// Unlike the default, this also resets an offset beyond the log's end.
pub const EARLIEST: Property = ("auto.offset.reset", "earliest");
pub const LARGEST: Property = ("auto.offset.reset", "largest");
pub const NO_AUTO_COMMIT: Property = ("auto.commit.enable", "false");
/// An interval that no test reaches.
pub const DAILY_COMMIT: Property = ("auto.commit.interval.ms", "86400000");
/// The fetch wait of [`run`]. With the default of 100 ms, empty fetches take most of a test's CPU time.
pub const LONG_POLL: Property = ("fetch.wait.max.ms", "1000");

pub const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

pub const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

pub fn orders(partition: i32) -> TopicPartition {
    TopicPartition::new("orders", partition)
}

/// Appends each value as a batch of its own.
pub fn produce(cluster: &TestCluster, values: &[&str]) {
    produce_to(cluster, 0, values);
}

pub fn produce_to(cluster: &TestCluster, partition: i32, values: &[&str]) {
    for value in values {
        cluster.brokers().append(&orders(partition), &[value]);
    }
}

/// Appends the values as one batch, which is fetched in one chunk.
pub fn produce_batch(cluster: &TestCluster, values: &[&str]) {
    cluster.brokers().append(&orders(0), values);
}

/// Appends a record to an open transaction in partition 0.
pub fn transact(cluster: &TestCluster, key: &str, value: &str) {
    let record =
        NewRecord { key: Some(key.as_bytes()), value: Some(value.as_bytes()), ..NewRecord::default() };
    cluster.brokers().append_in_transaction(&orders(0), &record);
}

/// The offsets of the records that have a dead letter.
pub fn letters(cluster: &TestCluster) -> Vec<i64> {
    cluster.records(DEAD).iter().map(|letter| letter.dead_letter().unwrap().offset).collect()
}

pub fn owner(cluster: &TestCluster, partition: i32) -> Option<String> {
    group(cluster).owner("orders", partition)
}

pub fn committed(cluster: &TestCluster, partition: i32) -> Option<i64> {
    group(cluster).committed("orders", partition)
}

/// Shuts a member down and returns the offset that is committed afterwards.
pub async fn shut_down(cluster: &TestCluster, handle: &ConsumerHandle) -> Option<i64> {
    handle.shutdown().await;
    committed(cluster, 0)
}

/// Records the time of each later request of this kind. Replaces any earlier watch.
pub fn requests(cluster: &TestCluster, api: ApiKey) -> Recorder<(Instant, RequestSeen)> {
    let (seen, sink) = Recorder::pair();
    cluster.brokers().set_watch(Arc::new(move |request| {
        if request.api == api.code() {
            sink.push((Instant::now(), request));
        }
    }));
    seen
}

/// Gives the next request of this API a fate.
pub fn once(cluster: &TestCluster, api: ApiKey, fate: Fate) {
    let is_over = AtomicBool::new(false);
    let is_next = move |its| its == api.code() && !is_over.swap(true, SeqCst);
    cluster.brokers().set_script(move |it| if is_next(it.api) { fate } else { Fate::Respond });
}

/// The properties with which a member finds brokers through `bootstrap.servers`, or else in ZooKeeper.
pub fn discovery(bootstrap: bool) -> &'static [Property<'static>] {
    if bootstrap { &[("bootstrap.servers", "broker-0:9092")] } else { &[] }
}

pub fn builder(cluster: &TestCluster, id: &str, properties: &[Property]) -> Builder {
    let config = cluster.config("g").property("consumer.id", id);
    let config = properties.iter().fold(config, |config, (key, value)| config.property(key, value));
    cluster.builder(config.build().unwrap())
}

pub fn topic() -> Subscription {
    Subscription::topic("orders")
}

/// A policy with short backoffs, after which the partition stays stopped.
pub fn retry(times: u32) -> FailurePolicy {
    FailurePolicy::retry(times).backoff(millis(100), secs(1)).then(Then::StopPartition)
}

pub async fn start(
    cluster: &TestCluster,
    properties: &[Property<'_>],
    subscribed: Subscribed,
) -> ConsumerHandle {
    builder(cluster, "a", properties).subscription(subscribed).start().await.unwrap()
}

pub async fn pull(cluster: &TestCluster, properties: &[Property<'_>]) -> (ConsumerHandle, KafkaStream) {
    pull_from(builder(cluster, "a", properties), "orders").await
}

pub async fn pull_from(builder: Builder, topic: &str) -> (ConsumerHandle, KafkaStream) {
    let handle = builder.subscription(Subscription::topic(topic).pull()).start().await.unwrap();
    let stream = handle.streams(topic).remove(0);
    (handle, stream)
}

pub async fn next_record(stream: &mut KafkaStream) -> Record {
    timeout(PATIENCE, stream.next()).await.expect("no record arrived").expect("the stream ended").unwrap()
}

pub async fn next(stream: &mut KafkaStream) -> String {
    next_record(stream).await.text().into_owned()
}

/// Produces a record, and asserts that it is the next one of the stream.
pub async fn assert_delivered(cluster: &TestCluster, stream: &mut KafkaStream, value: &str) {
    produce(cluster, &[value]);
    assert_eq!(next(stream).await, value);
}

/// The values of the next `count` records.
pub async fn take(stream: &mut KafkaStream, count: usize) -> Vec<String> {
    let mut values = Vec::new();
    for _ in 0..count {
        values.push(next(stream).await);
    }
    values
}

pub async fn status(handle: &ConsumerHandle) -> StatusSnapshot {
    handle.status().await.unwrap().snapshot
}

/// Asserts that the member and its added ones fail with exactly these kinds of fault, and that
/// the snapshot has the same health.
pub async fn assert_kinds(handle: &ConsumerHandle, kinds: &[FaultKind]) {
    let status = handle.status().await.unwrap();
    let faults = Vec::from_iter(status.members().into_iter().flat_map(|member| &member.faults));

    let mut found = Vec::from_iter(faults.iter().map(|fault| fault.kind));
    found.dedup();
    assert_eq!(found, kinds, "{faults:#?}");

    assert_eq!(status.health(), Health::of(&status.snapshot));
}

pub async fn actor(handle: &ConsumerHandle, name: &str) -> ActorStatus {
    status(handle).await.actors.into_iter().find(|actor| actor.name == name).expect(name)
}

/// The member's only halted partition.
pub async fn halted(handle: &ConsumerHandle) -> HaltedPartition {
    let [halted] = status(handle).await.halted.try_into().expect("exactly one halted partition");
    halted
}

/// How many records the first stream skipped, with the offset and the attempts of the last one.
pub async fn skipped(handle: &ConsumerHandle) -> (u64, i64, u32) {
    let stream = status(handle).await.streams.remove(0);
    let last = stream.last_skipped.expect("no record was skipped");
    (stream.skipped, last.offset, last.attempts)
}

/// Makes one of the member's actors panic.
pub fn crash(handle: &ConsumerHandle, child: &str) {
    handle.address().do_send(CrashChild(child.to_owned()));
}

#[track_caller]
pub fn assert_mentions(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{text:?} lacks one of {parts:?}");
}
