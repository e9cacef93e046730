//! Dead letters on real brokers of every message format, read back by Kafka's Java consumer.

use std::collections::BTreeSet;

use kafka_troupe::{DeadLetter, FailurePolicy, HandlerResult, Subscription, Then};
use kafka_troupe_proto::schemas::status::v1::DeadLetters;
use prost::Message as _;
use troupe_cluster::JavaRecord;

use super::*;

on_versions!(a_dead_letter_preserves_its_record: V3_9_1; V0_8_2_2 V0_9_0_1 V0_10_2_2 V1_1_1 V4_1_1);
on_versions!(dead_letters_survive_a_killed_broker: V1_1_1; V3_9_1);
on_versions!(a_missing_topic_is_reported_and_not_auto_created: V0_8_2_2 V3_9_1;);
on_versions!(a_large_letter_is_shrunk_or_reports_a_sufficient_limit: V3_9_1; V0_8_2_2);

/// Starts a member of the group `topic` that gives up each record of that topic to `letters`, at its second attempt.
async fn give_up_all(cluster: &Cluster, topic: &str, letters: &str) -> ConsumerHandle {
    let config = ConsumerConfig::builder()
        .zookeeper_connect(cluster.zookeeper_connect())
        .group_id(topic)
        .property("zookeeper.session.timeout.ms", "20000")
        .property("socket.timeout.ms", "10000");
    let config = match cluster.broker(0).version().is_kraft() {
        true => config.property("bootstrap.servers", &cluster.bootstrap()),
        false => config,
    };

    let policy = FailurePolicy::retry(1).then(Then::DeadLetter(letters.into())).give_up_at_once();
    let subscription = Subscription::topic(topic).on_failure(policy).handle_async(async |record| {
        HandlerResult::Err(format!("cannot handle number {}", record.offset()).into())
    });
    ConsumerSystem::builder(config.build().unwrap()).subscription(subscription).start().await.unwrap()
}

async fn status(member: &ConsumerHandle) -> DeadLetters {
    member.status().await.unwrap().snapshot.dead_letters.unwrap_or_default()
}

async fn until_written(member: &ConsumerHandle, count: u64) {
    until_async("the letters are written", async || status(member).await.written >= count).await;
}

/// Waits until the writer's last error contains `text`, and returns that error.
async fn error_with(member: &ConsumerHandle, text: &str) -> String {
    until_async(text, async || status(member).await.last_error.contains(text)).await;
    status(member).await.last_error
}

/// Records with all the fields that `version` supports.
fn records(version: KafkaVersion) -> Vec<JavaRecord> {
    let bytes = |bytes: &[u8]| Some(bytes.to_vec());
    let headers =
        vec![("h".to_owned(), bytes(b"\x00\xff")), ("h".to_owned(), None), ("é".to_owned(), bytes(b""))];
    let record = |offset: i64, key, value| JavaRecord {
        partition: 1,
        offset,
        timestamp: (version >= KafkaVersion::V0_10_2_2).then_some(1_600_000_000_000 + offset),
        key,
        value,
        headers: if version >= KafkaVersion::V0_11_0_3 { headers.clone() } else { Vec::new() },
        ..JavaRecord::default()
    };
    vec![
        record(0, None, bytes(b"\x00binary\xff")),
        record(1, bytes(b"key"), None),
        record(2, bytes(b""), bytes(b"")),
        record(3, bytes(b"key"), bytes(&[b'x'; 10_000])),
    ]
}

async fn a_dead_letter_preserves_its_record(version: KafkaVersion) {
    let (cluster, topic) = (Cluster::shared(version), "preserved.dead");
    cluster.create_topic("preserved", 2, 1).unwrap();
    cluster.create_topic(topic, 3, 1).unwrap();
    let producer_version = if version.is_kraft() { KafkaVersion::V3_9_1 } else { version };
    let mut producer = cluster.java_producer(producer_version, &[]).expect("a producer");
    let sent = records(version);
    sent.iter().for_each(|record| producer.send("preserved", record).expect("it is sent"));
    producer.flush().unwrap();

    let member = give_up_all(cluster, "preserved", topic).await;
    until_written(&member, 4).await;
    member.shutdown().await;

    let read = cluster.java_consume(topic, &[]).unwrap();
    assert_eq!(read.len(), 4);
    for (kept, record) in read.iter().zip(&sent) {
        check(kept, record, version);
    }
}

fn check(kept: &JavaRecord, record: &JavaRecord, version: KafkaVersion) {
    let letter = DeadLetter::decode(kept.value.as_deref().expect("an envelope")).expect("a dead letter");
    assert_eq!((kept.partition, &kept.key, kept.headers.len()), (1, &record.key, 0), "{version}");
    assert_eq!((letter.topic.as_str(), letter.partition, letter.offset), ("preserved", 1, record.offset));
    assert_eq!(letter.timestamp, record.timestamp, "{version}");
    assert_eq!(letter.key.as_deref(), record.key.as_deref(), "null and empty stay apart");
    assert_eq!(letter.value.as_deref(), record.value.as_deref(), "null and empty stay apart");
    let headers: Vec<_> =
        letter.headers.into_iter().map(|it| (it.key, it.value.map(|value| value.to_vec()))).collect();
    assert_eq!(headers, record.headers, "{version}");
    assert_eq!((letter.reason, letter.attempts), (format!("cannot handle number {}", record.offset), 2));
    assert!(letter.group == "preserved" && letter.consumer_id.starts_with("preserved_"));
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
    assert!((0..600_000).contains(&(now.as_millis() as i64 - letter.given_up_ms)), "{}", letter.given_up_ms);
    if version >= KafkaVersion::V0_10_2_2 {
        assert_eq!(kept.timestamp, Some(letter.given_up_ms), "its own time, not the record's: {version}");
    }
}

/// The partitions and offsets of the records that have a letter in `topic`.
fn kept(cluster: &Cluster, topic: &str) -> BTreeSet<(i32, i64)> {
    let read = cluster.java_consume(topic, &[]).unwrap();
    let letters = read.iter().map(|it| DeadLetter::decode(it.value.as_deref().unwrap()).unwrap());
    letters.map(|letter| (letter.partition, letter.offset)).collect()
}

/// `failover.dead` loses a leader. `strict.dead` loses one of two required replicas, which `acks=1` would not
/// notice.
async fn dead_letters_survive_a_killed_broker(version: KafkaVersion) {
    let cluster = two_brokers(version).start().unwrap();
    for (topic, partitions) in [("failover", 2), ("failover.dead", 2), ("strict", 1)] {
        cluster.create_topic(topic, partitions, 2).unwrap();
    }
    cluster.create_topic_with("strict.dead", 1, 2, &[("min.insync.replicas", "2")]).unwrap();
    let failover = give_up_all(&cluster, "failover", "failover.dead").await;
    let strict = give_up_all(&cluster, "strict", "strict.dead").await;

    cluster.produce("failover", numbered(2, 0..5)).unwrap();
    cluster.produce("strict", numbered(1, 0..1)).unwrap();
    until_written(&failover, 10).await;
    until_written(&strict, 1).await;

    cluster.broker(0).kill().unwrap();
    for (topic, records) in [("failover", 2), ("strict", 1)] {
        until_async("a leader takes records", async || cluster.produce(topic, numbered(records, 5..6))).await;
    }
    until_written(&failover, 12).await;
    error_with(&strict, "NotEnoughReplicas").await;
    assert_eq!(status(&strict).await.written, 1, "only one replica is in sync");

    cluster.broker(0).restart().unwrap();
    until_written(&strict, 2).await;
    for (topic, partitions, records) in [("failover.dead", 2, 6), ("strict.dead", 1, 2)] {
        cluster.wait_for_leaders(topic).unwrap();
        let expected =
            (0..partitions).flat_map(|partition| (0..records).map(move |offset| (partition, offset)));
        until_async("each record has a letter", async || {
            kept(&cluster, topic).is_superset(&expected.clone().collect())
        })
        .await;
    }
    join(failover.shutdown(), strict.shutdown()).await;
}

async fn a_missing_topic_is_reported_and_not_auto_created(version: KafkaVersion) {
    let (cluster, topic) = (auto_creating(version), "missing.dead");
    cluster.create_topic("lacking", 1, 1).unwrap();
    cluster.produce("lacking", numbered(1, 0..1)).unwrap();

    let member = give_up_all(cluster, "lacking", topic).await;
    error_with(&member, "the topic is unknown").await;
    until_async("the write is repeated", async || status(&member).await.failures >= 2).await;
    assert!(!cluster.client().topics().expect("topics").contains(&topic.to_owned()));

    cluster.create_topic(topic, 3, 1).unwrap();
    until_written(&member, 1).await;
    assert_eq!(kept(cluster, topic), [(0, 0)].into());
    member.shutdown().await;
}

/// Bytes that do not compress.
fn noise(length: usize) -> Vec<u8> {
    let mut random = fastrand::Rng::with_seed(length as u64);
    (0..length).map(|_| random.u8(..)).collect()
}

/// The limit is the default of Kafka 1.1 plus 64 KiB. The records of the first two letters fit that default if they
/// are compressed.
async fn a_large_letter_is_shrunk_or_reports_a_sufficient_limit(version: KafkaVersion) {
    let json: String =
        (0..70_000).map(|id| format!(r#"{{"id":{id},"state":"shipped","items":[1,2]}},"#)).collect();
    let compressible = ProduceRecord { key: Some("k".into()), ..ProduceRecord::value(json) };
    let long_key = ProduceRecord { key: Some(noise(120_000)), ..ProduceRecord::value(noise(850_000)) };
    let records = [compressible, long_key, ProduceRecord::value(noise(1_100_000))];

    let (cluster, source, topic) = (Cluster::shared(version), "large-records", "large.dead");
    cluster.create_topic_with(source, 1, 1, &[("max.message.bytes", "10000000")]).unwrap();
    cluster.create_topic_with(topic, 1, 1, &[("max.message.bytes", "1065548")]).unwrap();
    for record in &records {
        cluster.produce(source, [record.clone()]).unwrap();
    }

    let member = give_up_all(cluster, source, topic).await;
    until_written(&member, 2).await;
    let advice = error_with(&member, "too large").await;
    member.shutdown().await;

    let read = cluster.java_consume(topic, &[]).unwrap();
    assert_eq!(read.len(), 2, "{version}");
    for ((kept, record), key) in read.iter().zip(&records).zip(["k", "large-records-0@1"]) {
        assert_eq!(kept.key.as_deref(), Some(key.as_bytes()), "{version}");

        let letter = DeadLetter::decode(kept.value.as_deref().unwrap()).unwrap();
        let is_whole =
            letter.key.as_deref() == record.key.as_deref() && letter.value.unwrap() == record.value;
        assert!(is_whole, "{version}: the envelope of {key} differs");
    }

    let limit = advice.split_once("at least ").and_then(|(_, rest)| rest.split(' ').next());
    cluster
        .create_topic_with("large.raised", 1, 1, &[("max.message.bytes", limit.expect("a limit"))])
        .unwrap();
    let member = give_up_all(cluster, source, "large.raised").await;
    until_written(&member, 1).await;
    assert_eq!(kept(cluster, "large.raised"), [(0, 2)].into());
    member.shutdown().await;
}
