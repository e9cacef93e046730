//! Lag stays fresh whether or not a partition is fetched, and lag without progress is reported.

use kafka_troupe_proto::kafka::records::NewRecord;

use crate::harness::*;

const MAX_AGE: Duration = secs(10);
/// Long enough for the lag to be refreshed and a stall to be reported.
const UNTIL_REPORTED: Duration = secs(25);

/// The end offset of each partition, as the status shows it.
async fn ends(handle: &ConsumerHandle) -> Vec<i64> {
    let partitions = handle.status().await.unwrap().snapshot.partitions;
    partitions.iter().map(|it| it.acked + it.lag.expect("a lag")).collect()
}

/// Makes the brokers withhold their responses to the requests that `is_ignored` selects.
fn ignore(cluster: &TestCluster, is_ignored: impl Fn(RequestSeen) -> bool + Send + Sync + 'static) {
    let seen = Arc::new(AtomicBool::new(false));
    let ignores = Arc::clone(&seen);
    cluster.brokers().set_watch(Arc::new(move |request| seen.store(is_ignored(request), SeqCst)));
    cluster.brokers().set_pace(Arc::new(move || secs(3600) * ignores.swap(false, SeqCst).into()));
}

#[test]
fn lag_stays_fresh_for_backlogged_paused_and_stopped_partitions() {
    for generation in [Generation::Kafka0_8_2, Generation::Kafka0_9, Generation::Kafka1_1, Generation::Kafka4]
    {
        run_timed(async |cluster| {
            cluster.brokers().set_generation(0, generation);
            cluster.create_topic("orders", 3);
            (0..50).for_each(|_| produce(cluster, &["backlog"]));
            produce_to(cluster, 2, &["bad"]);
            let small = [("fetch.message.max.bytes", "100")];
            let script = Script::always(Action::Sleep(secs(20)));
            script.set("bad", Action::Fail);
            let slow = topic().streams(3).on_failure(retry(0)).handle(script.factory());
            let handle = start(cluster, &small, slow).await;
            sleep(MAX_AGE).await;
            handle.pause([orders(1)]).await.unwrap();
            for _ in 0..6 {
                let appended =
                    [0, 1, 2].map(|partition| cluster.brokers().append(&orders(partition), &["more"]));
                sleep(MAX_AGE).await;
                assert_eq!(ends(&handle).await, appended, "{generation:?}");
                let partitions = handle.status().await.unwrap().snapshot.partitions;
                assert!(partitions.iter().all(|it| it.unfetched.is_empty()), "{partitions:?}");
            }
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_silent_leader_ages_only_its_own_lag_and_a_new_leader_is_found() {
    run_timed(async |cluster| {
        cluster.brokers().start(1);
        cluster.create_topic("orders", 2);
        let (handle, _stream) = pull(cluster, &[]).await;
        sleep(MAX_AGE).await;
        handle.pause_topic("orders").await.unwrap();
        sleep(secs(1)).await;
        ignore(cluster, |request| request.broker == 0);
        for end in 1..=6 {
            (0..2).for_each(|partition| produce_to(cluster, partition, &["more"]));
            sleep(MAX_AGE).await;
            assert_eq!(ends(&handle).await, [0, end]);
            let ages = handle.status().await.unwrap().lag_ages;
            assert!(ages[&orders(0)] > MAX_AGE && ages[&orders(1)] <= MAX_AGE, "{ages:?}");
        }
        cluster.brokers().set_leader(&orders(0), Some(1));
        sleep(MAX_AGE).await;
        assert_eq!(ends(&handle).await, [6, 6]);
        handle.shutdown().await;
    });
}

#[test]
fn only_partitions_that_are_not_fetched_cost_requests_and_they_share_them() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 20);
        let (handle, _stream) = pull(cluster, &[]).await;
        sleep(MAX_AGE).await;
        let listed = requests(cluster, ApiKey::ListOffsets);
        sleep(secs(60)).await;
        assert_eq!(listed.count(), 0);
        for partition in 0..20 {
            handle.pause([orders(partition)]).await.unwrap();
            sleep(secs(3)).await;
        }
        // each refresh asks for the last stable offsets and for the high watermarks
        assert!((12..=40).contains(&listed.count()), "{} requests in a minute", listed.count());
        handle.shutdown().await;
    });
}

#[test]
fn a_partition_whose_fetch_hangs_is_reported_as_stalled_until_records_arrive() {
    run_timed(async |cluster| {
        let (log, _logging) = Log::begin();
        produce(cluster, &["waiting"]);
        ignore(cluster, |request| request.api == ApiKey::Fetch.code());
        let (handle, mut stream) = pull(cluster, &[]).await;
        sleep(UNTIL_REPORTED).await;
        let Health::Failing { why } = handle.health().await else { panic!("the stall is not reported") };
        assert!(why[0].starts_with("orders-0") && why[0].contains("no fetch completes"), "{why:?}");
        assert_kinds(&handle, &[FaultKind::FetchStalled]).await;
        ignore(cluster, |_| false);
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
fn empty_responses_below_the_end_are_a_stall_unless_the_topic_is_compacted() {
    for (policy, is_ready) in [("delete", false), ("compact,delete", true)] {
        run_timed(async |cluster| {
            let config = format!(r#"{{"version":1,"config":{{"cleanup.policy":"{policy}"}}}}"#);
            cluster.zookeeper().put("/config/topics/orders", config.as_bytes());
            produce(cluster, &["removed, or unreadable"]);
            cluster.brokers().set_read_time(&orders(0), secs(3600));
            let (handle, _stream) = pull(cluster, &[]).await;
            sleep(UNTIL_REPORTED).await;
            assert_eq!(handle.health().await.is_ready(), is_ready, "{policy}");
            produce(cluster, &["too new for the cleaner"]);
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
        run_timed(async |cluster| {
            let (log, _logging) = Log::begin();
            let handle =
                builder(cluster, "a", &properties).subscription(topic().pull()).start().await.unwrap();
            sleep(secs(1)).await;
            if properties == long_session {
                cluster.zookeeper().cut_off(cluster.zookeeper().sessions_of("a")[0]);
                until_promptly("the lease expires", || !cluster.brokers().owned("g")[0].gate.is_leased())
                    .await;
            }
            produce(cluster, &["waiting"]);
            sleep(MAX_AGE).await;
            assert_eq!(ends(&handle).await, [1]);
            sleep(UNTIL_REPORTED).await;
            assert_eq!(log.lines().find(|line| line.contains("stalled")), None);
            handle.shutdown().await;
        });
    }
}

#[test]
fn one_restart_of_a_supervised_actor_does_not_hide_a_stall() {
    run_timed(async |cluster| {
        let script = Script::default();
        let actor = troupe_ways::supervised(script.clone());
        let handle = start(cluster, &[], topic().handle_shared(&actor)).await;
        sleep(MAX_AGE).await;

        ignore(cluster, |request| request.api == ApiKey::Fetch.code());
        sleep(secs(1)).await;
        produce(cluster, &["record"]);

        actor.address().send(Restart).await.unwrap();
        fault_with(&handle, "no fetch completes").await;
        assert_eq!(script.stopped.count(), 1);
    });
}

#[derive(Message)]
#[rtype(result = "()")]
struct Restart;

impl Handler<Restart> for Script {
    type Result = ();

    fn handle(&mut self, _: Restart, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

#[test]
fn the_time_lag_is_that_of_the_waiting_record_and_not_of_an_old_one_before_it() {
    for in_flight in [None, Some(InFlight::window(4))] {
        run_timed(async |cluster| {
            let day = secs(86_400);
            sleep(day).await;

            let record = |timestamp| NewRecord { timestamp, ..NewRecord::default() };
            cluster.brokers().append_records(&orders(0), &[1_000, 86_390_000, 86_401_000].map(record));

            let subscription = in_flight.map_or_else(topic, |limit| topic().in_flight(limit));
            let subscribed = subscription.handle_async(async |record| {
                if record.offset() == 1 {
                    std::future::pending::<()>().await;
                }
                anyhow::Ok(())
            });
            let member = start(cluster, &[], subscribed).await;
            sleep(secs(1)).await;

            assert_eq!(member.status().await.unwrap().time_lags[&orders(0)].as_secs(), 12);
        });
    }
}
