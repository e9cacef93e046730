//! `PartitionReader` against real brokers: codecs, transactions and large records.

use std::time::Duration;

use kafka_troupe::TopicPartition;
use kafka_troupe::admin::{PartitionReadOptions, PartitionReader, ReadUntil, StartAt};
use kafka_troupe_actors::broker_connection::ConnectOptions;
use kafka_troupe_actors::fetcher_manager::BrokerAddress;
use troupe_cluster::JavaProducer;

use crate::tools::support::*;

fn block_on<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { tokio::time::timeout(PATIENCE, work).await.expect("in time") })
}

async fn open(
    cluster: &Cluster,
    keys: &[(TopicPartition, StartAt)],
    options: PartitionReadOptions,
) -> PartitionReader {
    let brokers = cluster.brokers().iter().map(|broker| BrokerAddress {
        id: -1 - broker.id(),
        host: broker.host().to_owned(),
        port: broker.port(),
    });
    let connect = ConnectOptions::new("reader", Duration::from_secs(10));
    PartitionReader::start(brokers.collect(), connect, keys.iter().cloned(), options).await
}

/// Reads the offsets and values of all records.
async fn all(mut reader: PartitionReader) -> Vec<(i64, String)> {
    let mut read = Vec::new();
    while let Some(record) = reader.next().await {
        let record = record.expect("it can be read");
        read.push((record.offset(), record.text().into_owned()));
    }
    read
}

fn to_the_end() -> PartitionReadOptions {
    let mut options = PartitionReadOptions::default();
    options.until = ReadUntil::LogEnd;
    options
}

fn send(producer: &mut JavaProducer, topic: &str, values: &[String]) {
    for value in values {
        let record = JavaRecord { value: Some(value.as_bytes().to_vec()), ..JavaRecord::default() };
        producer.send(topic, &record).unwrap();
    }
    assert_eq!(producer.flush().unwrap(), values.len() as u64);
}

/// Each codec's records include one that exceeds the fetch size.
fn every_codec_of_the_java_producer_is_read(cluster: &Cluster) {
    let codecs = &["none", "gzip", "snappy", "lz4", "zstd"][..4 + usize::from(version_of(cluster) >= V3_9_1)];
    let topic = "codecs";
    cluster.create_topic(topic, 1, 1).unwrap();
    let mut producer = cluster.java_producer(version_of(cluster), &[]).unwrap();
    let mut written = Vec::new();
    for codec in codecs {
        producer.configure(&[("compression.type", codec), ("linger.ms", "50")]).unwrap();
        let mut values: Vec<_> = (0..200).map(|n| format!("{codec} {n}")).collect();
        values.push(format!("{codec} {}", "large ".repeat(100_000)));
        send(&mut producer, topic, &values);
        written.extend(values);
    }
    let mut options = to_the_end();
    options.fetch_bytes = 2_000;
    let key = TopicPartition::new(topic, 0);
    let read = block_on(async { all(open(cluster, &[(key, StartAt::Earliest)], options).await).await });
    let expected: Vec<_> = (0..).zip(written).collect();
    assert!(read == expected, "{} of {} records", read.len(), expected.len());
}
test_on!(every_codec_of_the_java_producer_is_read: on_3_9_1; long on_0_8_2_2 on_1_1_1 on_4_1_1);

fn read_committed_omits_aborted_and_open_transactions(cluster: &Cluster) {
    let (topic, key) = ("reader-transactions", TopicPartition::new("reader-transactions", 0));
    cluster.create_topic(topic, 1, 1).unwrap();
    let mut producer = cluster.java_producer(version_of(cluster), &[("transactional.id", "reader")]).unwrap();
    for (value, is_kept) in [("aborted", false), ("kept", true), ("aborted too", false)] {
        producer.begin().unwrap();
        send(&mut producer, topic, &[value.to_owned()]);
        match is_kept {
            true => producer.commit().map(drop).unwrap(),
            false => producer.abort().unwrap(),
        }
    }
    until_eq(vec![6], || cluster.log_end_offsets(topic).unwrap());
    producer.begin().unwrap();
    send(&mut producer, topic, &["open".to_owned()]);
    let read = |read_committed: bool, start: StartAt| {
        let mut options = to_the_end();
        options.read.read_committed = read_committed;
        let keys = [(key.clone(), start)];
        block_on(async { all(open(cluster, &keys, options).await).await })
    };
    assert_eq!(read(true, StartAt::Earliest), [(2, "kept".to_owned())]);
    // an offset after the last stable offset is not out of range
    assert_eq!(read(true, StartAt::Offset(7)), []);
    let offsets: Vec<_> = read(false, StartAt::Earliest).into_iter().map(|(offset, _)| offset).collect();
    assert_eq!(offsets, [0, 2, 4, 6]);
    producer.abort().unwrap();
}
test_on!(read_committed_omits_aborted_and_open_transactions: on_3_9_1; long on_1_1_1 on_4_1_1);
