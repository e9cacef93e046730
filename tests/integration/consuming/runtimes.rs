//! Applications that have no actix system, and some that have no runtime at all.

use std::time::SystemTime;

use futures_executor::block_on;
use futures_util::StreamExt as _;
use kafka_troupe::config::ConsumerConfigBuilder;
use kafka_troupe::decoder::Utf8;
use kafka_troupe::error::StartError;
use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::status::Health;
use kafka_troupe::{ConsumerConfig, StreamRuntime, Subscription, Table, TopicPartition, metrics};
use kafka_troupe_actors::admin::{KafkaAdmin, NewTopic, ZooKeeperAdmin};

use crate::support::*;

const LIMIT: Duration = Duration::from_secs(60);

fn config(group: &Group) -> ConsumerConfigBuilder {
    let config = ConsumerConfig::builder().bootstrap_servers(group.cluster.bootstrap()).group_id(&group.name);
    config.property("auto.offset.reset", "earliest")
}

#[test]
fn closures_wait_for_their_database_and_choose_the_start_under_tokio() {
    let group = Group::shared(V4_1_1, "tokio-closures", 1).on_brokers(&[KIP_848]).with_records(10);
    let (calls, called) = std::sync::mpsc::channel();
    let [assigning, revoking, handling] = [calls.clone(), calls.clone(), calls];
    let failures = Mutex::new(0..3);

    let runtime = StreamRuntime::new();
    let builder = group
        .builder("m1", &[])
        .stream_runtime(&runtime)
        .on_assigned(async move |assigned| {
            tokio::spawn(tokio::time::sleep(Duration::from_millis(1))).await?;
            anyhow::ensure!(failures.lock().unwrap().next().is_none(), "the database is down");

            assigning.send("assigned".to_owned())?;
            Ok(Vec::from_iter(assigned.partitions.into_keys().map(|partition| (partition, 8))))
        })
        .on_revoked(async move |_| revoking.send("revoked".to_owned()))
        .subscription(
            Subscription::topic(&*group.topic)
                .handle_async(async move |record| handling.send(record.offset().to_string())),
        );

    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let member = builder.spawn().await.unwrap();
        let job = tokio::spawn(async move { member.run_to_end().await });
        tokio::time::timeout(LIMIT, job).await.unwrap().unwrap().unwrap().into_result().unwrap();
    });
    assert_eq!(Vec::from_iter(called.try_iter()), ["assigned", "8", "9", "revoked"]);
}

#[test]
fn a_member_and_its_stream_work_without_a_runtime() {
    let group = Group::shared(V4_1_1, "no-runtime-member", 1).on_brokers(&[KIP_848]).with_records(10);
    let topic = &*group.topic;
    let builder = || {
        group.builder("m1", &["consumer.timeout.ms=60000"]).subscription(Subscription::topic(topic).pull())
    };

    // only the start needs a runtime, whose end also ends the member
    assert!(matches!(block_on(builder().spawn()), Err(StartError::NoSystem)));
    let member = builder().spawn().wait().unwrap();

    block_on(async {
        member.joined().await.unwrap();

        let mut stream = member.streams(topic).remove(0);
        assert_eq!(stream.next().await.unwrap().unwrap().offset(), 0);
        assert_eq!(stream.seek_to_time(topic, 0, SystemTime::UNIX_EPOCH).await.unwrap(), 0);
        assert_eq!(stream.seek_to_end(topic, 0).await.unwrap(), 10);
        member.caught_up().await.unwrap();

        assert_eq!(member.seek_to_beginning(topic, 0).await.unwrap(), 0);
        member.pause_topic(topic).await.unwrap();
        member.resume_topic(topic).await.unwrap();
        member.commit().await.unwrap().all().unwrap();
        assert_eq!(member.health().await, Health::Healthy);
        assert_eq!(member.group().await.unwrap().members.len(), 1);
        assert!(metrics::scrape([&member]).await.contains(topic));

        let mut blocking = stream.blocking();
        for _ in 0..2 {
            assert_eq!(blocking.next().unwrap().unwrap().offset(), 0);
            blocking.seek(topic, 0, 0).unwrap();
        }

        member.shutdown_within(LIMIT).await.into_result().unwrap();
    });
}

#[test]
fn the_admin_a_full_producer_and_a_table_work_without_a_runtime() {
    let group = Group::without_topic(Cluster::shared(V4_1_1), "no-runtime-clients");
    let topic = &*group.topic;
    let small_buffer = config(&group).property("buffer.memory", "1048576").build_producer().unwrap();
    assert!(matches!(block_on(Producer::spawn(small_buffer.clone())), Err(StartError::NoSystem)));
    let producer = Producer::spawn(small_buffer).wait().unwrap();
    let table = Table::builder(config(&group).build().unwrap(), topic, (Utf8, Utf8));

    block_on(async {
        let admin = KafkaAdmin::from_config(config(&group)).await.unwrap();
        admin.create_topic(&NewTopic::new(topic)).await.unwrap();

        let value = "x".repeat(400_000);
        for _ in 0..20 {
            drop(producer.enqueue(Outgoing::to(topic).key("key").value(&*value)).await.unwrap());
        }
        producer.flush().await.unwrap();
        producer.send(Outgoing::to(topic).key("key").value("last")).await.unwrap();
        producer.close(LIMIT).await.unwrap();

        let table = table.spawn().wait().unwrap();
        table.caught_up().await.unwrap();
        assert_eq!(table.get("key").unwrap().as_deref(), Some("last"));
        table.member().run_to_end().await.unwrap();

        let mut reader = admin.read_topic(topic).await.unwrap();
        assert_eq!(reader.next().await.unwrap().unwrap().offset(), 0);

        admin.commit(&group.name, &[(TopicPartition::new(topic, 0), 1)]).await.unwrap();
        assert_eq!(admin.committed(&group.name, None).await.unwrap().len(), 1);
        assert!(!admin.groups().await.unwrap().0.is_empty());
        assert!(admin.delete_topic(topic).await.unwrap());
    });
}

#[test]
fn the_zookeeper_admin_works_without_a_runtime() {
    let group = Group::shared(V3_9_1, "no-runtime-zookeeper", 1);
    let servers = group.cluster.zookeeper_connect().parse().unwrap();

    block_on(async {
        let kafka = KafkaAdmin::from_config(config(&group)).await.unwrap();
        let admin = ZooKeeperAdmin::connect(servers, LIMIT).await.unwrap();

        admin.put_offset(&group.name, &TopicPartition::new(&*group.topic, 0), 0).await.unwrap();
        assert_eq!(admin.offsets(&group.name).await.unwrap().len(), 1);
        assert_eq!(admin.view(&group.name, Some(&kafka)).await.unwrap().members, []);

        admin.delete_group(&group.name).await.unwrap();
        admin.close().await;
    });
}
