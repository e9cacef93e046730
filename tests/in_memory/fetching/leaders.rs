//! Partitions recover from brokers that refuse them, have stale metadata or were deposed.

use kafka_troupe_proto::kafka::error_code::ErrorCode;

use super::*;
use crate::log::Log;

#[test]
fn a_partition_recovers_from_every_broker_error_after_a_backoff() {
    on_paused_clock(async |world| {
        let (handle, mut stream) = world.committed_at_5(&[]).await;
        for error in ErrorCode::ALL.iter().rev().filter(|it| !it.is_ok()).chain(&[ErrorCode::Unknown(999)]) {
            let began = Instant::now();
            world.brokers.refuse_fetches(&key(0), *error, 2);
            world.produce(&error.to_string());
            assert_eq!(next(&mut stream).await, error.to_string());
            assert!((400..10_000).contains(&began.elapsed().as_millis()), "{error}: {:?}", began.elapsed());
        }
        handle.shutdown().await;
    });
}

#[test]
fn a_missing_acl_is_reported_once_per_outage_and_retried_every_few_seconds() {
    on_paused_clock(async |world| {
        let (log, _logged) = Log::begin();
        let (handle, mut stream) = world.committed_at_5(&[]).await;
        for outage in 1..=2 {
            world.brokers.refuse_fetches(&key(0), ErrorCode::TopicAuthorizationFailed, 10);
            tokio::time::sleep(Duration::from_secs(20)).await;
            let waiting = handle.metrics().await.expect("it runs").waiting;
            assert!(waiting[0].failed && waiting[0].why.contains("an ACL is missing"), "{waiting:?}");
            world.produce("allowed");
            assert_eq!(next(&mut stream).await, "allowed");
            let reports = log.lines().filter(|it| it.contains("ERROR") && it.contains("partition failed"));
            assert_eq!(reports.count(), outage);
        }
        handle.shutdown().await;
    });
}

/// Runs a test with three brokers, with and without leader epochs and `bootstrap.servers`. Broker 0 leads at first.
fn on_three_brokers(test: impl AsyncFn(World)) {
    for generation in [Generation::Kafka1_1, Generation::Kafka2_4] {
        for bootstrap in [false, true] {
            println!("{generation:?}, bootstrap.servers: {bootstrap}");
            on_paused_clock(async |world| {
                for broker in 0..3 {
                    world.brokers.start(broker);
                    world.brokers.set_generation(broker, generation);
                }
                world.elect(0, 1);
                test(World { bootstrap, ..world }).await;
            });
        }
    }
}

impl World {
    fn elect(&self, leader: i32, epoch: i32) {
        self.brokers.set_leader(&key(0), Some(leader));
        self.brokers.set_leader_epoch(&key(0), epoch);
    }

    /// Elects broker 1 without the knowledge of broker 0.
    async fn depose(&self) {
        self.brokers.isolate(0);
        tokio::time::sleep(Duration::from_secs(1)).await;
        self.elect(1, 2);
    }

    /// Produces one record, which must be the next to arrive.
    async fn delivers(&self, stream: &mut KafkaStream, offset: i64, within_secs: u64) {
        let began = Instant::now();
        self.produce(&offset.to_string());
        assert_eq!(next(stream).await, offset.to_string());
        assert!(began.elapsed().as_secs() < within_secs, "offset {offset}: {:?}", began.elapsed());
        stream.ack();
    }
}

const NO_REFRESH: [(&str, &str); 1] = [("metadata.max.age.ms", "3600000")];

#[test]
fn a_deposed_leader_that_stays_registered_is_left_and_its_short_log_resets_nothing() {
    on_three_brokers(async |world| {
        let (handle, mut stream) = world.committed_at_5(&[]).await;
        world.depose().await;
        world.delivers(&mut stream, 5, 15).await;
        // each broker gets its turn to be asked, by refreshes and after errors
        for offset in 6..12 {
            tokio::time::sleep(Duration::from_secs(11)).await;
            world.brokers.refuse_fetches(&key(0), ErrorCode::NotLeaderOrFollower, 1);
            world.delivers(&mut stream, offset, 2).await;
        }
        handle.shutdown().await;
    });
}

#[test]
fn a_leader_that_deregisters_is_left_soon_after_the_election() {
    watched(Generation::Kafka1_1, 1, async |world| {
        world.brokers.start(1);
        let (handle, mut stream) = world.committed_at_5(&NO_REFRESH).await;
        world.zookeeper.remove("/brokers/ids/0");
        world.depose().await;
        world.delivers(&mut stream, 5, 2).await;
        handle.shutdown().await;
    });
}

#[test]
fn a_partition_whose_leader_deregisters_without_a_successor_is_reported() {
    on_paused_clock(async |world| {
        world.brokers.start(1);
        let (handle, mut stream) = world.committed_at_5(&[]).await;
        world.depose().await;
        world.brokers.set_leader(&key(0), None);
        world.zookeeper.remove("/brokers/ids/0");
        tokio::time::sleep(Duration::from_secs(5)).await;
        let waiting = handle.metrics().await.expect("it runs").waiting;
        assert!(waiting.iter().any(|it| it.why.contains("no leader")), "{waiting:?}");
        world.brokers.thaw(0);
        world.brokers.start(0);
        world.elect(0, 3);
        world.delivers(&mut stream, 5, 2).await;
        handle.shutdown().await;
    });
}

#[test]
fn a_broker_with_stale_metadata_hides_neither_a_new_leader_nor_a_new_coordinator() {
    for stale in 0..3 {
        on_three_brokers(async |world| {
            let (handle, mut stream) =
                world.committed_at_5(&[NO_REFRESH[0], ("offsets.storage", "kafka")]).await;
            world.brokers.freeze_metadata(stale);
            world.elect(1, 2);
            world.brokers.set_coordinator(Some(1), Duration::ZERO);
            world.delivers(&mut stream, 5, 2).await;
            handle.commit().await.unwrap().all().expect("it is committed");
            assert_eq!(world.brokers.stored_offset("g", &key(0)), Some(6));
            handle.shutdown().await;
        });
    }
}

/// During a reassignment these brokers raise the epoch without updating their metadata (KAFKA-9212).
#[test]
fn leader_epochs_of_brokers_before_2_4_are_not_sent_even_after_a_downgrade() {
    for first in [Generation::Kafka2_3, Generation::Kafka2_4] {
        watched(first, 1, async |world| {
            world.elect(0, 1);
            let (handle, mut stream) = world.committed_at_5(&[]).await;
            world.brokers.set_generation(0, Generation::Kafka2_3);
            world.brokers.freeze_metadata(0);
            world.elect(0, 2);
            world.delivers(&mut stream, 5, 2).await;
            handle.shutdown().await;
        });
    }
}
