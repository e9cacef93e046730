//! Lag stays fresh whether or not a partition is fetched, and lag without progress is reported.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use kafka_troupe_actors::Subscription;
use kafka_troupe_actors::testkit::{Generation, RequestSeen};
use kafka_troupe_proto::health::Health;
use kafka_troupe_proto::kafka::frame::ApiKey;
use tokio::time::sleep;

use super::log::Log;
use super::*;

const MAX_AGE: Duration = Duration::from_secs(10);
/// Long enough for the lag to be refreshed and a stall to be reported.
const UNTIL_REPORTED: Duration = Duration::from_secs(25);

fn orders(partition: i32) -> TopicPartition {
    TopicPartition::new("orders", partition)
}

/// The end offset of each partition, as the status shows it.
async fn ends(handle: &ConsumerHandle) -> Vec<i64> {
    let partitions = handle.metrics().await.unwrap().partitions;
    partitions.iter().map(|it| it.acked + it.lag.expect("a lag")).collect()
}

/// Makes the brokers withhold their responses to the requests that `is_ignored` selects.
fn ignore(world: &World, is_ignored: impl Fn(RequestSeen) -> bool + Send + Sync + 'static) {
    let seen = Arc::new(AtomicBool::new(false));
    let ignores = Arc::clone(&seen);
    world.brokers.set_watch(Arc::new(move |request| seen.store(is_ignored(request), SeqCst)));
    world.brokers.set_pace(Arc::new(move || Duration::from_secs(3600) * ignores.swap(false, SeqCst).into()));
}

/// Takes 20 s for a record, and fails on `bad`.
struct Slow;

impl Actor for Slow {
    type Context = Context<Self>;
}

impl Handler<Record> for Slow {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Self::Context) -> Self::Result {
        Box::pin(async move {
            if record.text() == "bad" {
                return Err("invalid order".into());
            }
            sleep(Duration::from_secs(20)).await;
            Ok(())
        })
    }
}

#[test]
fn lag_follows_the_log_of_backlogged_paused_and_stopped_partitions_and_none_is_stalled() {
    for generation in [Generation::Kafka0_8_2, Generation::Kafka0_9, Generation::Kafka1_1, Generation::Kafka4]
    {
        on_paused_clock(async |world| {
            world.brokers.set_generation(0, generation);
            world.brokers.create_topic("orders", 3);
            (0..50).for_each(|_| world.produce("backlog"));
            world.produce_to("orders", 2, "bad");
            let small = [("auto.offset.reset", "smallest"), ("fetch.message.max.bytes", "100")];
            let slow = Subscription::topic("orders").streams(3).on_failure(soon(0)).handle(|| Slow);
            let handle = world.builder_of("a", &small).subscription(slow).start().await.unwrap();
            sleep(MAX_AGE).await;
            handle.pause([orders(1)]).await.unwrap();
            for _ in 0..6 {
                let appended = [0, 1, 2].map(|partition| world.brokers.append(&orders(partition), &["more"]));
                sleep(MAX_AGE).await;
                assert_eq!(ends(&handle).await, appended, "{generation:?}");
                let partitions = handle.metrics().await.unwrap().partitions;
                assert!(partitions.iter().all(|it| it.unfetched.is_empty()), "{partitions:?}");
            }
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_silent_leader_ages_only_its_own_lag_and_a_new_leader_is_found() {
    on_paused_clock(async |world| {
        world.brokers.start(1);
        world.brokers.create_topic("orders", 2);
        let (handle, _stream) = world.pulling().await;
        sleep(MAX_AGE).await;
        handle.pause_topic("orders").await.unwrap();
        sleep(Duration::from_secs(1)).await;
        ignore(&world, |request| request.broker == 0);
        for end in 1..=6 {
            (0..2).for_each(|partition| world.produce_to("orders", partition, "more"));
            sleep(MAX_AGE).await;
            assert_eq!(ends(&handle).await, [0, end]);
            let ages = handle.details().await.unwrap().remove(0).lag_ages;
            assert!(ages[&orders(0)] > MAX_AGE && ages[&orders(1)] <= MAX_AGE, "{ages:?}");
        }
        world.brokers.set_leader(&orders(0), Some(1));
        sleep(MAX_AGE).await;
        assert_eq!(ends(&handle).await, [6, 6]);
        handle.shutdown().await;
    });
}

#[test]
fn only_partitions_that_are_not_fetched_cost_requests_and_they_share_them() {
    on_paused_clock(async |world| {
        world.brokers.create_topic("orders", 20);
        let (handle, _stream) = world.pulling().await;
        sleep(MAX_AGE).await;
        let apis = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&apis);
        world.brokers.set_watch(Arc::new(move |request| seen.lock().unwrap().push(request.api)));
        let listed = || apis.lock().unwrap().iter().filter(|api| **api == ApiKey::ListOffsets.code()).count();
        sleep(Duration::from_secs(60)).await;
        assert_eq!(listed(), 0);
        for partition in 0..20 {
            handle.pause([orders(partition)]).await.unwrap();
            sleep(Duration::from_secs(3)).await;
        }
        assert!((6..=20).contains(&listed()), "{} requests in a minute", listed());
        handle.shutdown().await;
    });
}

#[test]
fn a_partition_whose_fetch_hangs_is_reported_as_stalled_until_records_arrive() {
    on_paused_clock(async |world| {
        let (log, _logging) = Log::begin();
        world.produce("waiting");
        ignore(&world, |request| request.api == ApiKey::Fetch.code());
        let (handle, mut stream) = world.pulling().await;
        sleep(UNTIL_REPORTED).await;
        let Health::Failing { why } = handle.health().await else { panic!("the stall is not reported") };
        assert!(why[0].starts_with("orders-0") && why[0].contains("no fetch completes"), "{why:?}");
        ignore(&world, |_| false);
        assert_eq!(next(&mut stream).await, "waiting");
        assert_eq!(handle.health().await, Health::Healthy);
        sleep(MAX_AGE).await;
        for message in ["partition is stalled", "partition is no longer stalled"] {
            assert_eq!(log.lines().filter(|it| it.contains(message) && it.contains("orders-0")).count(), 1);
        }
        handle.shutdown().await;
    });
}

#[test]
fn empty_responses_below_the_end_are_a_stall_unless_they_may_be_a_compacted_tail() {
    for (policy, is_ready) in [("delete", false), ("compact,delete", true)] {
        on_paused_clock(async |world| {
            let config = format!(r#"{{"version":1,"config":{{"cleanup.policy":"{policy}"}}}}"#);
            world.zookeeper.put("/config/topics/orders", config.as_bytes());
            world.produce("removed, or unreadable");
            world.brokers.set_read_time(&orders(0), Duration::from_secs(3600));
            let (handle, _stream) = world.pulling().await;
            sleep(UNTIL_REPORTED).await;
            assert_eq!(handle.health().await.is_ready(), is_ready, "{policy}");
            world.produce("too new for the cleaner");
            sleep(UNTIL_REPORTED).await;
            let Health::Failing { why } = handle.health().await else { panic!("{policy}: no report") };
            assert!(why[0].starts_with("orders-0") && why[0].contains("no records"), "{why:?}");
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_long_fetch_wait_and_an_expired_lease_are_not_stalls() {
    let long_wait = [("fetch.wait.max.ms", "28000"), ("fetch.min.bytes", "100000")];
    let long_session = [("zookeeper.session.timeout.ms", "40000"), ("fetch.min.bytes", "1")];
    for properties in [long_wait, long_session] {
        on_paused_clock(async |world| {
            let (log, _logging) = Log::begin();
            let handle = world.builder_of("a", &properties).pull("orders", 1).start().await.unwrap();
            sleep(Duration::from_secs(1)).await;
            if properties == long_session {
                world.zookeeper.cut_off(world.zookeeper.sessions_of("a")[0]);
                until("the lease expires", || !world.brokers.owned("g")[0].is_leased()).await;
            }
            world.produce("waiting");
            sleep(MAX_AGE).await;
            assert_eq!(ends(&handle).await, [1]);
            sleep(UNTIL_REPORTED).await;
            assert_eq!(log.lines().find(|line| line.contains("stalled")), None);
            handle.shutdown().await;
        });
    }
}
