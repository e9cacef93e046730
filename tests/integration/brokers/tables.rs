//! Tables, members without a group and the admin's reader, beside Java's transactions and the real log cleaner.

use kafka_troupe::admin::{
    KafkaAdmin, PartitionReadError, PartitionReadOptions, PartitionReader, ReadUntil, StartAt,
};
use kafka_troupe::config::{ConsumerConfigBuilder, Coordination};
use kafka_troupe::decoder::Utf8;
use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::{ConsumerConfig, Table, TopicPartition};

use crate::support::*;

on_versions!([V4_1_1], long [V3_9_1, V4_4_0]: readers_wait_for_a_transaction_and_notice_a_recreation);
on_versions!([V0_8_2_2, V4_1_1], long [V1_1_1]: two_members_without_a_group_each_handle_every_record);

fn config(cluster: &Cluster) -> ConsumerConfigBuilder {
    ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap()).coordination(Coordination::None)
}

/// Writes `key=value`, or a tombstone for `key`, for each word.
fn write(cluster: &Cluster, topic: &str, partition: i32, words: &str) {
    let producer =
        Producer::start(ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap())).wait().unwrap();
    for word in words.split(' ') {
        let (key, value) =
            word.split_once('=').map_or((word, None), |(key, value)| (key, Some(value.as_bytes())));
        producer.send(Outgoing::to(topic).partition(partition).key(key).value(value)).wait().unwrap();
    }
    producer.close(Duration::from_secs(10)).wait().unwrap();
}

fn current(table: &Table<String, String>) -> String {
    table.caught_up().wait().unwrap();
    let mut rows = BTreeSet::new();
    table.for_each(|key, value| _ = rows.insert(format!("{key}={value}"))).unwrap();
    Vec::from_iter(rows).join(" ")
}

fn records(mut reader: PartitionReader) -> Vec<Record> {
    std::iter::from_fn(|| reader.next().wait()).map(Result::unwrap).collect()
}

fn readers_wait_for_a_transaction_and_notice_a_recreation(version: KafkaVersion) {
    let (cluster, topic) = (Cluster::shared(version), "table");
    let (create, first) = (
        || cluster.create_topic_with(topic, 1, 1, &[("cleanup.policy", "compact")]).unwrap(),
        TopicPartition::new(topic, 0),
    );
    create();
    write(cluster, topic, 0, "a=old");
    let mut java = cluster.java_producer(version, &[("transactional.id", "table")]).unwrap();
    java.begin().unwrap();
    java.send(
        topic,
        &JavaRecord { key: Some(b"b".into()), value: Some(b"aborted".into()), ..JavaRecord::default() },
    )
    .unwrap();
    java.flush().unwrap();
    write(cluster, topic, 0, "a=new c=1");
    let table = Table::builder(config(cluster).build().unwrap(), topic, (Utf8, Utf8)).spawn().wait().unwrap();
    let admin = KafkaAdmin::from_config(config(cluster)).wait().unwrap();
    let mut to_end = PartitionReadOptions::default();
    to_end.until = ReadUntil::HighWatermark;
    let readers = [
        admin.read_topic(topic).wait().unwrap(),
        admin.read_partitions([(first.clone(), StartAt::Earliest)], to_end).wait(),
    ];
    until("the table names the transaction", || {
        table.get("a").unwrap_err().to_string().contains("open transaction at offset 1")
    });
    assert!(!table.member().health().wait().is_ready());
    java.abort().unwrap();
    assert_eq!(current(&table), "a=new c=1");
    for reader in readers {
        assert_eq!(Vec::from_iter(records(reader).iter().map(Record::text)), ["old", "new", "1"]);
    }

    cluster.add_partitions(topic, 2).unwrap();
    write(cluster, topic, 1, "a=moved c");
    assert_eq!(current(&table), "a=moved");

    let mut reader = admin.read_partitions([(first, StartAt::Latest)], Default::default()).wait();
    cluster.delete_topic(topic).unwrap();
    create();
    write(cluster, topic, 0, "x=1 y=1 y=2 y=3 y=4 y=5");
    assert_eq!(current(&table), "x=1 y=5");
    let error = std::iter::from_fn(|| reader.next().wait()).find_map(Result::err);
    assert!(matches!(error, Some(PartitionReadError::Recreated { .. })), "{error:?}");
}

fn two_members_without_a_group_each_handle_every_record(version: KafkaVersion) {
    let group = Group::shared(version, "fan-out", 3).with_records(300);
    let config = config(group.cluster).property("auto.offset.reset", "earliest").build().unwrap();
    let job = async || {
        let seen = Arc::new(Mutex::new(BTreeSet::new()));
        let sink = Arc::clone(&seen);
        let all = kafka_troupe::Subscription::topic("fan-out").streams(2).handle_async(async move |record| {
            tokio::time::sleep(Duration::from_millis(2)).await;
            sink.lock().unwrap().insert((record.partition(), record.offset()));
            anyhow::Ok(())
        });
        let member =
            kafka_troupe::ConsumerSystem::builder(config.clone()).subscription(all).spawn().await.unwrap();
        member.caught_up().await.unwrap();
        assert!(member.shutdown().await.is_complete());
        seen.lock().unwrap().len()
    };
    assert_eq!(futures_util::future::join(Box::pin(job()), Box::pin(job())).wait(), (300, 300));
}

#[test]
fn a_key_does_not_survive_a_tombstone_that_the_cleaner_removes_unread() {
    let cluster =
        Cluster::like_shared(V4_1_1).broker_property("log.cleaner.backoff.ms", "200").start().unwrap();
    let (cluster, topic) = (&cluster, "cleaned");
    let eager = [
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "4000"),
        ("segment.ms", "100"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    cluster.create_topic_with(topic, 1, 1, &eager).unwrap();
    write(cluster, topic, 0, "deleted=1 kept=1");
    let table = Table::follow(config(cluster).build().unwrap(), topic, (Utf8, Utf8)).wait().unwrap();
    table.member().pause_topic(topic).wait().unwrap();
    write(cluster, topic, 0, "deleted");
    let admin = KafkaAdmin::from_config(config(cluster)).wait().unwrap();
    until("the cleaner has removed the tombstone", || {
        write(cluster, topic, 0, "kept=2");
        records(admin.read_topic(topic).wait().unwrap()).iter().all(|it| it.key() == Some(b"kept"))
    });
    assert_eq!(table.get("deleted").unwrap().as_deref(), Some("1"));
    table.member().resume_topic(topic).wait().unwrap();
    assert_eq!((&*current(&table), table.status().loads), ("kept=2", 2));
}

#[test]
fn a_table_loads_although_its_deleted_keys_exceed_its_limit() {
    let (cluster, topic) = (Cluster::shared(V4_1_1), "short-lived-keys");
    cluster.create_topic(topic, 2, 1).unwrap();

    let producer = Producer::start(config(cluster)).wait().unwrap();
    let fill = async {
        for key in 0..12_000 {
            for value in [Some(&b"brief"[..]), None] {
                drop(
                    producer
                        .enqueue(Outgoing::to(topic).key(format!("{key:040}")).value(value))
                        .await
                        .unwrap(),
                );
            }
        }
        producer.close(Duration::from_secs(60)).await.unwrap();
    };
    fill.wait();
    write(cluster, topic, 0, "a=1 b=2");

    let table = Table::builder(config(cluster).build().unwrap(), topic, (Utf8, Utf8)).max_bytes(1_000_000);
    assert_eq!(current(&table.start().wait().unwrap()), "a=1 b=2");
}

#[test]
fn a_table_that_may_lack_its_topic_is_blocked_once_that_is_deleted() {
    let (cluster, topic) = (Cluster::shared(V4_4_0), "deleted-table");
    cluster.create_topic(topic, 1, 1).unwrap();
    write(cluster, topic, 0, "a=1");

    let lenient = config(cluster).property("troupe.allow.missing.topics", "true").build().unwrap();
    let table = Table::follow(lenient, topic, (Utf8, Utf8)).wait().unwrap();
    cluster.delete_topic(topic).unwrap();

    until("the table is blocked", || {
        let answer = table.get("a");
        assert!(!matches!(answer, Ok(None)), "the table denies its key");
        answer.is_err_and(|error| error.problem() == kafka_troupe::error::TableProblem::Blocked)
    });
}
