//! Records that are stored.

use kafka_troupe::avro::{Avro, Registry};
use kafka_troupe::testkit::{MemoryRegistry, TestRecord};

use super::*;

#[test]
fn each_delivery_names_its_record_and_keys_keep_their_order() {
    run(async |cluster| {
        cluster.create_topic("orders", 3);
        cluster.create_topic("of-java", 3);
        let producer = producer(cluster, &[("compression.codec", "lz4")]).await;
        let (requests, mut deliveries) = (requests(cluster, ApiKey::Produce), Vec::new());
        for number in 0..100_u8 {
            let record = order(&number.to_string()).key([number % 7]).header("number", [number]);
            deliveries.push(producer.enqueue(record).await.unwrap());
        }
        producer.flush().await.unwrap();
        let records = cluster.records("orders");
        assert!(records.len() == 100 && requests.count() <= 3, "{} requests", requests.count());
        for (delivery, number) in deliveries.into_iter().zip(0_u8..) {
            let written = delivery.now_or_never().expect("flush has waited").unwrap();
            let of_java = cluster.produce("of-java", TestRecord::value("").key([number % 7]));
            assert_eq!((written.partition, written.offset.unwrap()), of_java);
            let record = records.iter().find(|it| (it.partition, it.offset) == of_java).unwrap();
            assert_eq!((record.text(), record.header("number")), (number.to_string(), Some(&[number][..])));
        }
        assert_eq!(cluster.brokers().acks_seen(), [-1].into());
    });
}

#[test]
fn a_record_lingers_unless_somebody_waits_for_it() {
    run(async |cluster| {
        let producer = producer(cluster, &[("linger.ms", "10000")]).await;
        drop(enqueue(&producer, "a").await);
        sleep(secs(9)).await;
        assert!(stored(cluster).is_empty());
        sleep(secs(2)).await;
        assert_eq!(stored(cluster), ["a"]);
        timeout(secs(1), producer.send(order("b"))).await.unwrap().unwrap();
        drop(enqueue(&producer, "c").await);
        timeout(secs(1), producer.flush()).await.unwrap().unwrap();
        assert_eq!(stored(cluster), ["a", "b", "c"]);
    });
}

#[test]
fn the_start_logs_the_warnings_of_the_configuration() {
    run(async |cluster| {
        let (log, _guard) = Log::begin();
        let _producer = cluster.clone().property("acks", "1").producer().await;
        let warnings = Vec::from_iter(log.lines().filter(|line| line.contains("WARN")));
        assert!(warnings.len() == 1 && warnings[0].contains("acks is ignored"), "{warnings:?}");
    });
}

#[test]
fn a_member_decodes_the_avro_of_a_producer() {
    let config = ProducerConfigBuilder::new().bootstrap_servers("kafka.invalid:9092");
    let config = config.property("schema.registry.url", "http://registry.invalid").build().unwrap();
    assert_mentions(
        &format!("{:?}", Registry::from_producer_config(&config).unwrap()),
        &["registry.invalid"],
    );
    run(async |cluster| {
        let registry = MemoryRegistry::new().client();
        let encoder = registry.subject("orders-value").register("\"long\"").await.unwrap();
        let producer = cluster.producer_with(config).await.unwrap();
        producer.send(Outgoing::to("orders").value(encoder.encode(&250_i64).unwrap())).await.unwrap();
        let (sink, mut seen) = tokio::sync::mpsc::unbounded_channel();
        let decoding = topic().decoder(Avro::<i64>::new(&registry));
        let _member =
            start(cluster, &[], decoding.handle_async(async move |it| sink.send(*it.decoded()))).await;
        assert_eq!(timeout(PATIENCE, seen.recv()).await, Ok(Some(250)));
    });
}

#[test]
fn a_handler_commits_only_what_a_second_cluster_has_stored() {
    run(async |source| {
        let target = TestCluster::without_zookeeper(1).topic("orders", 1);
        let producer = producer(&target, &[SHORT_TIMEOUT]).await;
        let mirror = topic().handle_async(async move |it| producer.send(order(&it.text())).await.map(drop));
        let _member = start(source, &[("auto.commit.interval.ms", "1000")], mirror).await;
        produce(source, &["a"]);
        group(source).until_committed("orders").await;
        target.stop_broker(0);
        sleep(secs(1)).await;
        produce(source, &["b", "c"]);
        sleep(secs(60)).await;
        assert_eq!(committed(source, 0), Some(1));
        target.start_broker(0);
        group(source).until_committed("orders").await;
        assert_eq!([stored(source), stored(&target)], [["a", "b", "c"]; 2]);
    });
}
