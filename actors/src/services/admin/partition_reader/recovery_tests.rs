//! Brokers that are lost, deposed, behind the controller, or deny access.

use std::time::Duration;

use kafka_troupe_proto::config::ServerAddress;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::list_offsets::LATEST;
use tokio::time::{Instant, sleep, timeout};

use super::tests::{brokers, connect, next, orders};
use super::*;
use crate::testkit::{Generation, MemoryBrokers};

pub(super) async fn admin(brokers: &MemoryBrokers, bootstrap: &str) -> KafkaAdmin {
    KafkaAdmin::connect(vec![ServerAddress::new(bootstrap, 9092)], connect(brokers)).await.unwrap()
}

async fn read(admin: &KafkaAdmin) -> PartitionReader {
    let options = PartitionReadOptions { retry_in_background: true, ..PartitionReadOptions::default() };
    admin.read_partitions([0, 1].map(|it| (orders(it), StartAt::BeforeEnd(1))), options).await
}

/// Collects records and errors for `seconds`.
pub(super) async fn during(seconds: u64, reader: &mut PartitionReader) -> Vec<String> {
    let mut all = Vec::new();
    let reading = async {
        while let Some(read) = next(reader).await {
            all.push(read);
        }
    };
    let ended = timeout(Duration::from_secs(seconds), reading).await;
    assert!(ended.is_err(), "the reader has stopped: {all:?}");
    all
}

#[tokio::test(start_paused = true)]
async fn a_partition_on_a_lost_broker_is_named_at_once_delays_no_other_and_is_read_later() {
    for is_silent in [false, true] {
        let (brokers, began) = (brokers(), Instant::now());
        brokers.append(&orders(1), &["other"]);
        match is_silent {
            true => brokers.set_generation(0, Generation::Silent),
            false => brokers.stop(0),
        }
        let mut reader = read(&admin(&brokers, "broker-1").await).await;
        assert!(began.elapsed().as_secs() < 3, "{:?}", began.elapsed());
        let first = during(1, &mut reader).await;
        assert!(first[0].starts_with("orders-0 is unavailable and will be retried"), "{first:?}");
        assert_eq!(first[1..], ["other@0"]);

        let reminders = during(150, &mut reader).await;
        assert!((2..=5).contains(&reminders.len()), "{reminders:?}");
        assert!(brokers.dials() < 100, "no backoff: {} connections", brokers.dials());

        brokers.set_generation(0, Generation::Latest);
        brokers.start(0);
        brokers.set_leader(&orders(0), Some(0));
        assert_eq!(during(10, &mut reader).await, ["e@4"]);
        assert_eq!(reader.unavailable().count(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_acl_is_reported_once_and_retried() {
    let brokers = brokers();
    brokers.refuse_fetches(&orders(0), ErrorCode::TopicAuthorizationFailed, 6);
    let all = during(30, &mut read(&admin(&brokers, "broker-0").await).await).await;
    assert!(all[0].contains("an ACL is missing"), "{all:?}");
    assert_eq!(all[1..], ["e@4"]);
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_that_still_answers_is_left() {
    for generation in [Generation::Kafka0_8_2, Generation::Latest] {
        let brokers = brokers();
        (0..2).for_each(|broker| brokers.set_generation(broker, generation));
        let mut reader = read(&admin(&brokers, "broker-0").await).await;
        assert_eq!(during(1, &mut reader).await, ["e@4"]);
        brokers.isolate(0);
        sleep(Duration::from_secs(1)).await;
        brokers.set_leader(&orders(0), Some(1));
        // later lookups reach the deposed leader too, which still names itself
        for offset in 5..9 {
            brokers.append(&orders(0), &["new"]);
            assert_eq!(during(70, &mut reader).await, [format!("new@{offset}")], "{generation:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_broker_that_has_just_started_does_not_stop_the_reader() {
    let brokers = brokers();
    brokers.set_generation(0, Generation::Kafka0_8_2);
    brokers.stop(1);
    brokers.keep_brokers_from(Some(0));
    let mut reader = read(&admin(&brokers, "broker-0").await).await;
    during(5, &mut reader).await;
    brokers.keep_brokers_from(None);
    assert!(during(10, &mut reader).await.contains(&"e@4".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn another_broker_is_asked_when_metadata_is_stale() {
    let brokers = brokers();
    let admin = admin(&brokers, "broker-0").await;
    brokers.set_leader_epoch(&orders(0), 1);
    brokers.freeze_metadata(0);
    brokers.set_leader(&orders(0), Some(1));
    brokers.set_leader_epoch(&orders(0), 2);
    assert_eq!(during(1, &mut read(&admin).await).await, ["e@4"]);
    assert_eq!(admin.log_offsets(&[orders(0)], LATEST).await[&orders(0)], Ok(Some(5)));
}
