//! Calls of `KafkaAdmin` with lost responses, and with brokers that are stale or silent.

use kafka_troupe_actors::admin::KafkaAdmin;
use kafka_troupe_actors::broker_connection::ConnectOptions;
use kafka_troupe_actors::testkit::Generation;
use kafka_troupe_proto::LATEST;
use kafka_troupe_proto::config::{ConsumerConfig, ServerAddress};

use super::*;

const OFFSET_COMMIT: i16 = 8;

/// How long a broker takes to answer.
const PACE: Duration = Duration::from_millis(10);

/// Commits 5, loses the response, and stores `meanwhile`. Returns the final offset and the commit's result.
async fn after_a_lost_answer(meanwhile: Option<i64>) -> (Option<i64>, Result<(), AdminError>) {
    let brokers = brokers_with(1, "orders", 1);
    brokers.create_topic("__consumer_offsets", 1);
    brokers.store_offset("g", &key("orders", 0), 100);
    let servers = vec![ServerAddress::new("broker-0", 9092)];
    let admin = KafkaAdmin::connect(servers, brokers.options()).await.expect("it is up");
    brokers.set_pace(Arc::new(|| PACE));
    let (lossy, is_first) = (brokers.clone(), AtomicBool::new(true));
    brokers.set_watch(Arc::new(move |request| {
        if request.api == OFFSET_COMMIT && is_first.swap(false, Ordering::Relaxed) {
            let lossy = lossy.clone();
            tokio::spawn(async move {
                sleep(PACE / 2).await;
                lossy.cut("test");
                // the commit in flight is applied by then
                sleep(2 * PACE).await;
                meanwhile.into_iter().for_each(|offset| lossy.store_offset("g", &key("orders", 0), offset));
            });
        }
    }));
    let committed = admin.commit("g", &[(key("orders", 0), 5)]).await;
    let committed = committed.map(|reported| assert_eq!(reported[&key("orders", 0)], Ok(())));
    (brokers.stored_offset("g", &key("orders", 0)), committed)
}

#[actix_macros::test(system = "Paused")]
async fn a_commit_with_a_lost_response_is_retried() {
    assert!(matches!(after_a_lost_answer(None).await, (Some(5), Ok(()))));
}

#[actix_macros::test(system = "Paused")]
async fn a_retry_does_not_overwrite_a_newer_commit_of_a_member() {
    let (stored, committed) = after_a_lost_answer(Some(200)).await;
    let why = committed.expect_err("somebody else has committed").to_string();
    assert!(why.contains("orders-0 meanwhile"), "{why}");
    assert_eq!(stored, Some(200));
}

#[actix_macros::test(system = "Paused")]
async fn a_broker_that_lists_no_topics_does_not_hide_known_offsets() {
    let topic = "__consumer_offsets";
    let brokers = brokers_with(1, topic, 1);
    brokers.store_offset("g", &key(topic, 0), 100);
    let admin =
        KafkaAdmin::connect(vec![ServerAddress::new("broker-0", 9092)], brokers.options()).await.unwrap();
    let keys = [key(topic, 0)];
    assert_eq!(admin.committed("g", Some(&keys)).await.unwrap()[&keys[0]].offset, 100);
    brokers.keep_from(0, topic);
    assert_eq!(admin.committed("g", Some(&keys)).await.unwrap()[&keys[0]].offset, 100);
}

#[actix_macros::test(system = "Paused")]
async fn silent_brokers_do_not_use_up_a_short_timeout() {
    let (brokers, keys) = (brokers_with(3, "orders", 1), [key("orders", 0)]);
    let admin = KafkaAdmin::connect(vec![ServerAddress::new("broker-0", 9092)], brokers.options()).await;
    let admin = admin.unwrap().with_timeout(Duration::from_secs(1));
    (1..3).for_each(|id| brokers.set_generation(id, Generation::Silent));
    for call in 0..5 {
        assert_eq!(admin.log_offsets(&keys, LATEST).await[&keys[0]], Ok(Some(0)), "call {call}");
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_group_call_replaces_an_idle_connection_that_has_gone_silent() {
    let (brokers, keys) = (brokers_with(3, "__consumer_offsets", 1), [key("__consumer_offsets", 0)]);
    brokers.set_coordinator(Some(2), Duration::ZERO);
    brokers.store_offset("g", &keys[0], 100);
    let admin = KafkaAdmin::connect(vec![ServerAddress::new("broker-0", 9092)], brokers.options()).await;
    let admin = admin.unwrap();
    for _ in 0..4 {
        assert_eq!(admin.committed("g", Some(&keys)).await.unwrap()[&keys[0]].offset, 100);
        let opened = brokers.dials();
        brokers.set_script(move |it| match it.broker == 2 && it.connection <= opened {
            true => Fate::Ignore,
            false => Fate::Respond,
        });
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_retry_waits_for_the_configured_backoff() {
    let (brokers, partition) = (brokers_with(1, "orders", 1), [key("orders", 0)]);
    let config = ConsumerConfig::builder().bootstrap_servers("broker-0:9092").group_id("g");
    let mut options = ConnectOptions::from(&config.property("retry.backoff.ms", "7000").build().unwrap());
    options.transport = brokers.options().transport;
    let admin = KafkaAdmin::connect(vec![ServerAddress::new("broker-0", 9092)], options).await.unwrap();
    brokers.set_leader(&partition[0], None);
    let began = Instant::now();
    let elect = async {
        sleep(Duration::from_secs(1)).await;
        brokers.set_leader(&partition[0], Some(0));
    };
    assert!(tokio::join!(admin.log_offsets(&partition, LATEST), elect).0[&partition[0]].is_ok());
    assert_eq!(began.elapsed().as_secs(), 7);
}

#[actix_macros::test(system = "Paused")]
async fn the_offset_of_a_newer_commit_is_named_as_a_plain_number() {
    let (_, committed) = after_a_lost_answer(Some(200)).await;

    let why = committed.unwrap_err().to_string();
    assert!(why.contains("has committed 200 for orders-0"), "{why}");
}
