use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::find_coordinator::CoordinatorKey;
use tokio::time::{Instant, sleep};

use super::*;
use crate::clients::broker_connection::{ConnectOptions, Transport};
use crate::testkit::{Fate, Generation, MemoryBrokers};

/// A client whose seeds are all the brokers that are up. The cluster gets the topics `a` and `b`.
fn client(brokers: &MemoryBrokers) -> ClusterClient {
    brokers.create_topic("a", 1);
    brokers.create_topic("b", 1);
    let mut options = ConnectOptions::new("test", Duration::from_secs(30));
    options.transport = Transport::Memory { brokers: brokers.clone(), client: "test".to_owned() };
    let address = |id| BrokerAddress { id, host: format!("broker-{id}"), port: 9092 };
    ClusterClient::new(&Cluster::with_seeds(brokers.up().into_iter().map(address).collect()), options)
}

/// Looks up topic `a`, and returns the id of the broker that answered with the elapsed milliseconds.
async fn find(client: &ClusterClient) -> (Result<i32, String>, u128) {
    let began = Instant::now();
    let found = client.clone().leaders(["a".into()].into(), BTreeSet::new()).await;
    (found.map(|leaders| leaders.source.id), began.elapsed().as_millis())
}

#[tokio::test(start_paused = true)]
async fn the_delay_grows_with_the_logarithm_of_the_number_of_silent_brokers() {
    for (silent, delay) in [(0, 0), (1, 250), (3, 500), (100, 1_750)] {
        let brokers = MemoryBrokers::new(silent + 1);
        (0..silent).for_each(|id| brokers.set_generation(id, Generation::Silent));
        assert_eq!(find(&client(&brokers)).await, (Ok(silent), delay));
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_response_is_used_after_the_next_broker_has_failed() {
    let brokers = MemoryBrokers::new(2);
    let client = client(&brokers);
    brokers.stop(1);
    brokers.set_pace(Arc::new(|| Duration::from_millis(900)));
    // three delays: connect, ApiVersions, Metadata
    assert_eq!(find(&client).await, (Ok(0), 2_700));
}

#[tokio::test(start_paused = true)]
async fn when_none_answers_each_is_named_after_socket_timeout_ms() {
    let brokers = MemoryBrokers::new(2);
    (0..2).for_each(|id| brokers.set_generation(id, Generation::Silent));
    let (found, took) = find(&client(&brokers)).await;
    let why = found.expect_err("nobody answers");
    assert!(why.contains("broker-0:9092") && why.contains("broker-1:9092") && took < 40_000, "{took}: {why}");
}

#[tokio::test(start_paused = true)]
async fn a_silent_broker_does_not_hide_the_return_of_another() {
    let brokers = MemoryBrokers::new(2);
    let client = client(&brokers);
    brokers.stop(0);
    brokers.set_generation(1, Generation::Silent);
    let restart = async {
        sleep(Duration::from_millis(2_500)).await;
        brokers.start(0);
    };
    assert_eq!(tokio::join!(find(&client), restart).0, (Ok(0), 3_000));
}

/// Old brokers auto-create the topics that a request names.
#[tokio::test(start_paused = true)]
async fn only_brokers_that_auto_create_are_asked_for_all_topics() {
    for (generation, all) in
        [(Generation::Kafka0_8_2, true), (Generation::Kafka0_9, true), (Generation::Kafka1_1, false)]
    {
        let brokers = MemoryBrokers::new(1);
        brokers.set_generation(0, generation);
        let leaders = client(&brokers).leaders(["a".into()].into(), BTreeSet::new()).await.unwrap();
        let of = |topic: &str| leaders.of(&TopicPartition::new(topic, 0)).is_ok();
        assert_eq!((of("a"), of("b")), (true, all), "{generation:?}");
    }
}

#[test]
fn an_internal_topic_is_named_only_to_brokers_that_do_not_create_it() {
    let topics = Topics::from(["a".into(), "__consumer_offsets".into()]);
    assert_eq!(
        [5, 12].map(|version| metadata_request(version, Some(&topics)).topics.is_some()),
        [false, true]
    );
}

#[tokio::test(start_paused = true)]
async fn a_broker_without_metadata_is_skipped() {
    let brokers = MemoryBrokers::new(2);
    let client = client(&brokers);
    brokers.keep_brokers_from(Some(0));
    assert_eq!(find(&client).await.0, Ok(1));
    brokers.stop(1);
    assert!(find(&client).await.0.unwrap_err().contains("broker-0:9092: its metadata lists no brokers yet"));
}

#[tokio::test(start_paused = true)]
async fn a_response_without_brokers_from_kafka_0_8_means_no_topics_unless_another_broker_has_some() {
    let brokers = MemoryBrokers::new(2);
    (0..2).for_each(|id| brokers.set_generation(id, Generation::Kafka0_8_2));
    let client = client(&brokers);
    brokers.keep_brokers_from(Some(0));
    assert_eq!(find(&client).await.0, Ok(1));
    brokers.stop(1);
    let leaders = client.leaders(["a".into()].into(), BTreeSet::new()).await.unwrap();
    assert_eq!((leaders.source.id, leaders.partitions_of("a")), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn lookups_rotate_among_distant_brokers_although_the_last_one_would_answer_sooner() {
    let brokers = MemoryBrokers::new(3);
    brokers.set_pace(Arc::new(|| Duration::from_millis(300)));
    let client = client(&brokers);
    for broker in [0, 1, 2, 0, 1] {
        assert_eq!(find(&client).await.0, Ok(broker));
    }
    assert_eq!(brokers.open_connections(), 3);
}

#[tokio::test(start_paused = true)]
async fn routine_requests_keep_to_three_brokers_of_a_large_cluster() {
    let brokers = MemoryBrokers::new(50);
    let (client, mut sources) = (client(&brokers).routine(), BTreeSet::new());
    for _ in 0..200 {
        sources.insert(find(&client).await.0.unwrap());
        sleep(Duration::from_secs(5)).await;
    }
    assert_eq!((sources.len(), brokers.dials()), (3, 3));
}

#[tokio::test(start_paused = true)]
async fn a_reused_connection_that_is_closed_or_silent_is_replaced() {
    for (fate, delay) in [(Fate::Close, 0), (Fate::Ignore, 2_000)] {
        let brokers = MemoryBrokers::new(1);
        let client = client(&brokers);
        assert_eq!(find(&client).await, (Ok(0), 0));
        brokers.set_script(move |request| if request.connection == 1 { fate } else { Fate::Respond });
        assert_eq!(find(&client).await, (Ok(0), delay));
        assert_eq!((find(&client).await, brokers.dials()), ((Ok(0), 0), 2));
    }
}

#[test]
fn a_connection_is_lent_only_within_the_runtime_that_opened_it() {
    let brokers = MemoryBrokers::new(1);
    let client = client(&brokers);
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
    let runtimes = [runtime().unwrap(), runtime().unwrap()];
    for turn in [0, 1, 0, 1] {
        assert_eq!(runtimes[turn].block_on(find(&client)), (Ok(0), 0));
    }
    assert_eq!(brokers.dials(), 2);
}

#[tokio::test(start_paused = true)]
async fn all_clients_of_a_cluster_share_a_coordinator_until_one_reports_it() {
    let (brokers, key) = (MemoryBrokers::new(3), CoordinatorKey::Group("g".into()));
    let one = client(&brokers);
    let other = ClusterClient::new(&one.cluster, one.options.clone());
    let former = one.coordinator(&key).await.unwrap();
    brokers.isolate_coordinator(2);
    assert_eq!((former.id, other.coordinator(&key).await.unwrap().id), (0, 0));
    one.cluster.forget_coordinator(&key, &former);
    assert_eq!(other.coordinator(&key).await.unwrap().id, 2, "the former one is asked last");
    // a late report of the former coordinator changes nothing
    one.cluster.forget_coordinator(&key, &former);
    brokers.set_script(|_| Fate::Close);
    assert_eq!(one.coordinator(&key).await.unwrap().id, 2);
}
