//! A `Producer` whose partitions lose their leader, or whose broker refuses requests or records.

use kafka_troupe::ConsumerConfig;
use kafka_troupe::producer::{Delivery, Producer};

use super::*;

on_versions!([V3_9_1], long [V4_4_0]: confirmed_records_are_stored_once_and_in_order_when_a_leader_is_killed);

const TOPIC: &str = "numbers";
/// Broker 0 is the only controller in KRaft mode.
const VICTIM: usize = 1;

/// Enqueues more records. The value of each is its index in `deliveries`.
fn enqueue(producer: &Producer, deliveries: &mut Vec<Delivery>) {
    for number in (deliveries.len()..).take(100) {
        let record = Outgoing::to(TOPIC).key((number % 100).to_string()).value(number.to_string());
        deliveries.push(producer.enqueue(record).wait().unwrap());
    }
}

fn confirmed_records_are_stored_once_and_in_order_when_a_leader_is_killed(version: KafkaVersion) {
    let builder = Cluster::like_shared(version).brokers(3).listeners(["PLAINTEXT", "PRODUCER"]);
    let cluster = builder.proxied_listeners().start().unwrap();
    cluster.create_topic(TOPIC, 6, 3).unwrap();
    let link = cluster.broker(VICTIM).listener_proxy("PRODUCER").unwrap();
    let producer =
        Producer::start(ConsumerConfig::builder().bootstrap_servers(link.address())).wait().unwrap();
    let led_by_victim = || {
        let partitions = cluster.client().partitions(TOPIC).unwrap();
        partitions.iter().find(|it| it.leader == VICTIM as i32).map(|it| it.partition as usize)
    };
    let partition = led_by_victim().unwrap();
    let replicated = || cluster.log_end_offsets(TOPIC).unwrap()[partition];
    let mut deliveries = Vec::new();
    enqueue(&producer, &mut deliveries);
    producer.flush().wait().unwrap();

    // the next leader has records that this one has not acknowledged
    let acknowledged = replicated();
    link.delay(Duration::from_secs(5));
    until("replicated records", || {
        enqueue(&producer, &mut deliveries);
        replicated() > acknowledged
    });
    link.cut();
    cluster.broker(VICTIM).kill().unwrap();
    until("new leaders", || {
        enqueue(&producer, &mut deliveries);
        led_by_victim().is_none()
    });
    enqueue(&producer, &mut deliveries);
    producer.close(troupe_cluster::PATIENCE).wait().unwrap();
    assert!(producer.status().output.failures > 0);
    assert_stored_as_confirmed(&cluster, deliveries);
}

/// Asserts that Java's consumer reads only these records, each at its confirmed offset, and in the order of sending.
fn assert_stored_as_confirmed(cluster: &Cluster, deliveries: Vec<Delivery>) {
    let confirmed = Vec::from_iter(deliveries.into_iter().map(|it| it.wait().unwrap()));
    let read = cluster.java_consume(TOPIC, &[]).unwrap();
    assert_eq!(read.len(), confirmed.len());
    let mut latest = BTreeMap::new();
    for JavaRecord { partition, offset, value, .. } in read {
        let number: usize = String::from_utf8(value.unwrap()).unwrap().parse().unwrap();
        let written = &confirmed[number];
        assert_eq!((written.partition, written.offset), (partition, Some(offset)), "record {number}");
        assert!(latest.insert(partition, number) < Some(number), "record {number} is out of order");
    }
}

#[test]
fn close_returns_the_rejections_whose_deliveries_are_held() {
    let (cluster, topic) = (Cluster::shared(V4_1_1), "held-deliveries");
    cluster.create_topic_with(topic, 1, 1, &[("max.message.bytes", "1000")]).unwrap();
    let producer =
        Producer::start(ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap())).wait().unwrap();

    let size_of = |number: usize| if number % 5 == 2 { 2_000 } else { 10 };
    let enqueue =
        |number| producer.enqueue(Outgoing::to(topic).value("x".repeat(size_of(number)))).wait().unwrap();
    let _held = Vec::from_iter((0..10).map(enqueue));

    producer.flush().wait().unwrap();
    assert_eq!(producer.close(Duration::from_secs(10)).wait().unwrap_err().not_stored, 2);
    assert_eq!(cluster.log_end_offsets(topic).unwrap(), [8]);
}

#[test]
fn a_backlog_is_stored_by_a_broker_that_closes_the_connection_above_the_request_size_of_event_hubs() {
    let builder = Cluster::like_shared(V4_4_0).broker_property("socket.request.max.bytes", "1046528");
    let cluster = builder.start().unwrap();
    cluster.create_topic(TOPIC, 8, 1).unwrap();

    let producer =
        Producer::start(ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap())).wait().unwrap();

    // A new cluster refuses the first requests for a producer id.
    producer.send(Outgoing::to(TOPIC).partition(0).value("first")).wait().unwrap();
    let failures_at_start = producer.status().output.failures;

    let enqueue_all = async {
        for number in 1..8_000 {
            let record = Outgoing::to(TOPIC).partition(number % 8).value([b'v'; 1_000]);
            drop(producer.enqueue(record).await.unwrap());
        }
    };
    enqueue_all.wait();

    producer.close(troupe_cluster::PATIENCE).wait().unwrap();
    assert_eq!(cluster.log_end_offsets(TOPIC).unwrap(), [1_000; 8]);
    assert_eq!(producer.status().output.failures, failures_at_start);
}

#[test]
fn records_that_a_compacted_topic_rejects_fail_none_of_their_neighbours() {
    let (cluster, topic) = (Cluster::shared(V4_4_0), "rejected-neighbours");
    cluster.create_topic_with(topic, 1, 1, &[("cleanup.policy", "compact")]).unwrap();
    let producer =
        Producer::start(ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap())).wait().unwrap();

    let has_key = |number: usize| !number.is_multiple_of(10);
    let failed = async {
        let mut deliveries = Vec::new();
        for number in 0..5_000 {
            let key = has_key(number).then(|| number.to_string().into_bytes());
            deliveries.push(producer.enqueue(Outgoing::to(topic).key(key).value("v")).await.unwrap());
        }

        let results = futures_util::future::join_all(deliveries).await;
        Vec::from_iter((0..5_000).filter(|number| results[*number].is_err()))
    };

    assert_eq!(failed.wait(), Vec::from_iter((0..5_000).step_by(10)));
    assert_eq!(cluster.log_end_offsets(topic).unwrap(), [4_500]);
}
