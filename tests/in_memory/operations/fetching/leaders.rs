//! Partitions recover from brokers that refuse them, have stale metadata or were deposed.

use super::*;

#[test]
fn a_partition_recovers_from_every_broker_error_after_a_backoff() {
    run_timed(async |cluster| {
        let (handle, mut stream) = committed_at_5(cluster, false, &[]).await;
        for error in ErrorCode::ALL.iter().rev().filter(|it| !it.is_ok()).chain(&[ErrorCode::Unknown(999)]) {
            let began = Instant::now();
            cluster.brokers().refuse_fetches(&orders(0), *error, 2);
            produce(cluster, &[&error.to_string()]);
            assert_eq!(next(&mut stream).await, error.to_string());
            assert!((400..10_000).contains(&began.elapsed().as_millis()), "{error}: {:?}", began.elapsed());
        }
        handle.shutdown().await;
    });
}

#[test]
fn a_missing_acl_is_reported_once_per_outage_and_retried_every_few_seconds() {
    run_timed(async |cluster| {
        let (log, _logged) = Log::begin();
        let (handle, mut stream) = committed_at_5(cluster, false, &[]).await;
        for outage in 1..=2 {
            cluster.brokers().refuse_fetches(&orders(0), ErrorCode::TopicAuthorizationFailed, 10);
            sleep(secs(20)).await;
            let waiting = handle.status().await.unwrap().snapshot.waiting;
            assert!(waiting[0].failed && waiting[0].why.contains("an ACL is missing"), "{waiting:?}");
            assert_delivered(cluster, &mut stream, "allowed").await;
            let reports = log.lines().filter(|it| it.contains("ERROR") && it.contains("partition failed"));
            assert_eq!(reports.count(), outage);
        }
        handle.shutdown().await;
    });
}

/// Runs a test with three brokers, with and without leader epochs and `bootstrap.servers`. Broker 0 leads at first.
fn on_three_brokers(test: impl AsyncFn(&TestCluster, bool)) {
    for generation in [Generation::Kafka1_1, Generation::Kafka2_4] {
        for bootstrap in [false, true] {
            println!("{generation:?}, bootstrap.servers: {bootstrap}");
            run_timed(async |cluster| {
                for broker in 0..3 {
                    cluster.brokers().start(broker);
                    cluster.brokers().set_generation(broker, generation);
                }
                elect(cluster, 0, 1);
                test(cluster, bootstrap).await;
            });
        }
    }
}

fn elect(cluster: &TestCluster, leader: i32, epoch: i32) {
    cluster.brokers().set_leader(&orders(0), Some(leader));
    cluster.brokers().set_leader_epoch(&orders(0), epoch);
}

/// Elects broker 1 without the knowledge of broker 0.
async fn depose(cluster: &TestCluster) {
    cluster.brokers().isolate(0);
    sleep(secs(1)).await;
    elect(cluster, 1, 2);
}

/// Produces one record, which must be the next to arrive.
async fn delivers(cluster: &TestCluster, stream: &mut KafkaStream, offset: i64, within_secs: u64) {
    let began = Instant::now();
    produce(cluster, &[&offset.to_string()]);
    assert_eq!(next(stream).await, offset.to_string());
    assert!(began.elapsed().as_secs() < within_secs, "offset {offset}: {:?}", began.elapsed());
    stream.ack();
}

const NO_REFRESH: [(&str, &str); 1] = [("metadata.max.age.ms", "3600000")];

#[test]
fn a_deposed_but_registered_leader_is_abandoned_without_a_reset() {
    on_three_brokers(async |cluster, bootstrap| {
        let (handle, mut stream) = committed_at_5(cluster, bootstrap, &[]).await;
        depose(cluster).await;
        delivers(cluster, &mut stream, 5, 15).await;
        // each broker gets its turn to be asked, by refreshes and after errors
        for offset in 6..12 {
            sleep(secs(11)).await;
            cluster.brokers().refuse_fetches(&orders(0), ErrorCode::NotLeaderOrFollower, 1);
            delivers(cluster, &mut stream, offset, 2).await;
        }
        handle.shutdown().await;
    });
}

#[test]
fn a_leader_that_deregisters_is_left_soon_after_the_election() {
    run_with(Generation::Kafka1_1, 1, async |cluster| {
        cluster.brokers().start(1);
        let (handle, mut stream) = committed_at_5(cluster, false, &NO_REFRESH).await;
        cluster.zookeeper().remove("/brokers/ids/0");
        depose(cluster).await;
        delivers(cluster, &mut stream, 5, 2).await;
        handle.shutdown().await;
    });
}

#[test]
fn a_partition_whose_leader_deregisters_without_a_successor_is_reported() {
    run_timed(async |cluster| {
        cluster.brokers().start(1);
        let (handle, mut stream) = committed_at_5(cluster, false, &[]).await;
        depose(cluster).await;
        cluster.brokers().set_leader(&orders(0), None);
        cluster.zookeeper().remove("/brokers/ids/0");
        sleep(secs(5)).await;
        let waiting = handle.status().await.unwrap().snapshot.waiting;
        assert!(waiting.iter().any(|it| it.why.contains("no leader")), "{waiting:?}");
        cluster.brokers().thaw(0);
        cluster.brokers().start(0);
        elect(cluster, 0, 3);
        delivers(cluster, &mut stream, 5, 2).await;
        handle.shutdown().await;
    });
}

#[test]
fn stale_metadata_hides_neither_a_new_leader_nor_a_new_coordinator() {
    for stale in 0..3 {
        on_three_brokers(async |cluster, bootstrap| {
            let (handle, mut stream) =
                committed_at_5(cluster, bootstrap, &[NO_REFRESH[0], ("offsets.storage", "kafka")]).await;
            cluster.brokers().freeze_metadata(stale);
            elect(cluster, 1, 2);
            cluster.brokers().set_coordinator(Some(1), Duration::ZERO);
            delivers(cluster, &mut stream, 5, 2).await;
            handle.commit().await.unwrap().all().unwrap();
            assert_eq!(cluster.brokers().stored_offset("g", &orders(0)), Some(6));
            handle.shutdown().await;
        });
    }
}

/// During a reassignment these brokers raise the epoch without updating their metadata (KAFKA-9212).
#[test]
fn leader_epochs_of_brokers_before_2_4_are_not_sent_even_after_a_downgrade() {
    for first in [Generation::Kafka2_3, Generation::Kafka2_4] {
        run_with(first, 1, async |cluster| {
            elect(cluster, 0, 1);
            let (handle, mut stream) = committed_at_5(cluster, false, &[]).await;
            cluster.brokers().set_generation(0, Generation::Kafka2_3);
            cluster.brokers().freeze_metadata(0);
            elect(cluster, 0, 2);
            delivers(cluster, &mut stream, 5, 2).await;
            handle.shutdown().await;
        });
    }
}

/// The leader keeps naming the follower, as older brokers do.
#[test]
fn a_follower_that_falls_out_of_sync_is_left_for_the_leader() {
    run_with(Generation::Kafka2_4, 1, async |cluster| {
        let (log, _logged) = Log::begin();
        cluster.brokers().start(1);
        cluster.brokers().prefer_follower(&orders(0), 1);
        let (handle, mut stream) = committed_at_5(cluster, false, &[("client.rack", "b")]).await;
        let fetches = requests(cluster, ApiKey::Fetch);
        sleep(secs(20)).await;
        assert!(fetches.unread().iter().all(|(_, it)| it.broker == 1), "a follower in sync is kept");
        cluster.brokers().isolate(1);
        sleep(secs(1)).await;
        delivers(cluster, &mut stream, 5, 11).await;
        sleep(secs(20)).await;
        delivers(cluster, &mut stream, 6, 1).await;
        let lines: Vec<_> = log.lines().filter(|it| it.contains("not in sync")).collect();
        assert!(lines.len() == 1 && lines[0].contains("orders-0") && lines[0].contains("WARN"), "{lines:?}");

        cluster.brokers().thaw(1);
        sleep(secs(30)).await;
        delivers(cluster, &mut stream, 7, 1).await;
        assert_eq!(fetches.unread().last().map(|(_, it)| it.broker), Some(1), "it is used again");
        handle.shutdown().await;
    });
}
