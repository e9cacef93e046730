//! Dead letters on real brokers of every message format, read back by Kafka's Java consumer.

use futures_util::StreamExt as _;
use kafka_troupe_actors::dead_letters::{DeadLetterProblem, DeadLetters, Write, Written};
use kafka_troupe_actors::supervise::Slot;
use prost::Message as _;
use troupe_cluster::JavaRecord;

use super::support::dead_letters::*;
use super::*;

on_versions!(a_dead_letter_preserves_its_record: V3_9_1; V0_8_2_2 V0_9_0_1 V0_10_2_2 V1_1_1 V4_1_1);
on_versions!(dead_letters_survive_a_killed_broker: V1_1_1; V3_9_1);
on_versions!(a_missing_topic_is_reported_and_not_auto_created: V0_8_2_2 V3_9_1;);
on_versions!(a_large_letter_is_shrunk_or_reports_a_sufficient_limit: V3_9_1; V0_8_2_2);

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

    let member = member(cluster).await;
    let slot = Slot::default();
    slot.set(writer_of(cluster, topic, PATIENCE));
    let letters = DeadLetters::new(slot, "preserved", "preserved_m");
    let mut stream = member.streams("preserved").remove(0);
    for attempts in 1..=4 {
        let record = stream.next().await.unwrap().expect("it can be read");
        let reason = format!("cannot handle number {attempts}");
        let written = letters.write(&topic.into(), &record, &reason, attempts).await;
        let Written { partition, offset, .. } = written.unwrap();
        assert_eq!((partition, offset), (1, Some(i64::from(attempts) - 1)), "{version}");
    }
    member.shutdown().await;
    let read = cluster.java_consume(topic, &[]).unwrap();
    assert_eq!(read.len(), 4);
    for ((kept, record), attempts) in read.iter().zip(&sent).zip(1..) {
        check(kept, record, attempts, version);
    }
}

async fn member(cluster: &Cluster) -> ConsumerHandle {
    let config = ConsumerConfig::builder()
        .zookeeper_connect(cluster.zookeeper_connect())
        .group_id("preserved")
        .property("auto.offset.reset", "smallest");
    let config = match cluster.broker(0).version().is_kraft() {
        true => config.property("bootstrap.servers", &cluster.bootstrap()),
        false => config,
    };
    let system = ConsumerSystem::builder(config.build().expect("a configuration"));
    system.pull("preserved", 1).start().await.unwrap()
}

fn check(kept: &JavaRecord, record: &JavaRecord, attempts: u32, version: KafkaVersion) {
    let letter = DeadLetter::decode(kept.value.as_deref().expect("an envelope")).expect("a dead letter");
    assert_eq!((kept.partition, &kept.key, kept.headers.len()), (1, &record.key, 0), "{version}");
    assert_eq!((letter.topic.as_str(), letter.partition, letter.offset), ("preserved", 1, record.offset));
    assert_eq!(letter.timestamp, record.timestamp, "{version}");
    assert_eq!(letter.key.as_deref(), record.key.as_deref(), "null and empty stay apart");
    assert_eq!(letter.value.as_deref(), record.value.as_deref(), "null and empty stay apart");
    let headers: Vec<_> =
        letter.headers.into_iter().map(|it| (it.key, it.value.map(|value| value.to_vec()))).collect();
    assert_eq!(headers, record.headers, "{version}");
    assert_eq!((letter.reason, letter.attempts), (format!("cannot handle number {attempts}"), attempts));
    assert_eq!((letter.group.as_str(), letter.consumer_id.as_str()), ("preserved", "preserved_m"));
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
    assert!((0..600_000).contains(&(now.as_millis() as i64 - letter.given_up_ms)), "{}", letter.given_up_ms);
    if version >= KafkaVersion::V0_10_2_2 {
        assert_eq!(kept.timestamp, Some(letter.given_up_ms), "its own time, not the record's: {version}");
    }
}

/// The original offsets of the letters in `topic`.
fn kept(cluster: &Cluster, topic: &str) -> Vec<i64> {
    let read = cluster.java_consume(topic, &[]).unwrap();
    let letter =
        |it: &JavaRecord| DeadLetter::decode(it.value.as_deref().expect("an envelope")).expect("a letter");
    read.iter().map(|it| letter(it).offset).collect()
}

/// Retries until the letter is written, as a stream does.
async fn insist(writer: &Addr<DeadLetterWriter>, topic: &str, letter: &DeadLetter) {
    let write = async || writer.send(Write { topic: topic.into(), letter: letter.clone() }).await.unwrap();
    until_async("the letter is written", write).await;
}

/// `failover` loses a leader. `strict` loses one of two required replicas, which `acks=1` would not notice.
async fn dead_letters_survive_a_killed_broker(version: KafkaVersion) {
    let cluster = two_brokers(version).start().unwrap();
    cluster.create_topic("failover", 2, 2).unwrap();
    cluster.create_topic_with("strict", 1, 2, &[("min.insync.replicas", "2")]).unwrap();
    let [failover, strict] =
        ["failover", "strict"].map(|topic| writer_of(&cluster, topic, Duration::from_secs(10)));
    insist(&strict, "strict", &letter(0, 0)).await;
    for offset in 0..20 {
        if offset == 10 {
            cluster.broker(0).kill().unwrap();
        }
        insist(&failover, "failover", &letter(offset as i32, offset)).await;
    }
    let refused = strict.send(Write { topic: "strict".into(), letter: letter(0, 1) }).await.unwrap();
    refused.expect_err("only one replica is in sync");
    cluster.broker(0).restart().unwrap();
    insist(&strict, "strict", &letter(0, 1)).await;
    for (topic, count) in [("failover", 20), ("strict", 2)] {
        cluster.wait_for_leaders(topic).unwrap();
        let kept = kept(&cluster, topic);
        assert!((0..count).all(|offset| kept.contains(&offset)), "{topic}: {kept:?}");
    }
}

async fn a_missing_topic_is_reported_and_not_auto_created(version: KafkaVersion) {
    let (cluster, topic) = (auto_creating(version), "missing.dead");
    let writer = writer_of(cluster, topic, PATIENCE);
    let write = || writer.send(Write { topic: topic.into(), letter: letter(4, 1) });
    for _ in 0..2 {
        let error = write().await.unwrap().expect_err("there is no such topic");
        assert!(matches!(error.problem, DeadLetterProblem::UnknownTopic { .. }), "{error}");
    }
    assert!(!cluster.client().topics().expect("topics").contains(&topic.to_owned()));
    cluster.create_topic(topic, 3, 1).unwrap();
    insist(&writer, topic, &letter(4, 1)).await;
    assert_eq!(kept(cluster, topic), [1]);
}

/// The limit is the default of Kafka 1.1 plus 64 KiB. The records of the first two letters fit that default.
async fn a_large_letter_is_shrunk_or_reports_a_sufficient_limit(version: KafkaVersion) {
    let json: String =
        (0..70_000).map(|id| format!(r#"{{"id":{id},"state":"shipped","items":[1,2]}},"#)).collect();
    let compressible = DeadLetter { key: Some("k".into()), value: Some(json.into()), ..letter(0, 1) };
    let long_key = DeadLetter { key: Some(noise(120_000)), value: Some(noise(850_000)), ..letter(0, 2) };
    let too_large = DeadLetter { value: Some(noise(1_100_000)), ..letter(0, 3) };
    let (cluster, topic) = (Cluster::shared(version), "large.dead");
    cluster.create_topic_with(topic, 1, 1, &[("max.message.bytes", "1065548")]).unwrap();
    let writer = writer_of(cluster, topic, PATIENCE);
    let write = async |topic: &str, letter: &DeadLetter| {
        writer.send(Write { topic: topic.into(), letter: letter.clone() }).await.unwrap()
    };
    insist(&writer, topic, &letter(0, 0)).await;
    let error = write(topic, &too_large).await.expect_err("it is too large");
    assert!(matches!(error.problem, DeadLetterProblem::TooLarge { .. }), "{version}: {error}");
    let written = [write(topic, &compressible).await, write(topic, &long_key).await];
    assert!(written.iter().all(Result::is_ok), "{version}: {written:?}");

    let read = cluster.java_consume(topic, &[]).unwrap();
    assert_eq!(read.len(), 3, "{version}");
    for (kept, (key, letter)) in read[1..].iter().zip([("k", &compressible), ("orders-0@2", &long_key)]) {
        assert_eq!(kept.key.as_deref(), Some(key.as_bytes()), "{version}");
        assert!(kept.value == Some(letter.encode_to_vec()), "{version}: the envelope of {key} differs");
    }

    let advice = error.to_string();
    let limit = advice.split_once("at least ").and_then(|(_, rest)| rest.split(' ').next());
    let limit = [("max.message.bytes", limit.expect("a limit"))];
    cluster.create_topic_with("large.raised", 1, 1, &limit).unwrap();
    write("large.raised", &too_large).await.expect("the advised limit is enough");
}
