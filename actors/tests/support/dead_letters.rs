//! A dead-letter writer and sample letters.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use kafka_troupe_actors::dead_letters::{Describe, WriteSettings, WriterParts};
use kafka_troupe_actors::fetcher_manager::KnownBrokers;
use kafka_troupe_proto::schemas::dead_letter::v1::Header;
use kafka_troupe_proto::schemas::status::v1::DeadLetters;

use super::*;

pub fn writer_of(brokers: &impl Reachable, topic: &str, timeout: Duration) -> Addr<DeadLetterWriter> {
    let config = ConsumerConfig::builder().zookeeper_connect("none").group_id("g");
    let mut settings = WriteSettings::from(&config.build().expect("a configuration"));
    settings.connect.socket_timeout = timeout;
    settings.connect.transport = brokers.options().transport;
    let known = KnownBrokers::default();
    known.set(&brokers.addresses());
    let (topics, guard) = (vec![topic.to_owned()], guard());
    DeadLetterWriter::new(WriterParts { topics, settings, brokers: Arc::new(known), guard }).start()
}

pub async fn status(writer: &Addr<DeadLetterWriter>) -> DeadLetters {
    writer.send(Describe).await.unwrap().letters
}

/// A letter with a timestamp, a binary value and headers.
pub fn letter(partition: i32, offset: i64) -> DeadLetter {
    let header = |key: &str, value: Option<&'static [u8]>| Header {
        key: key.to_owned(),
        value: value.map(Into::into),
        ..Header::default()
    };
    DeadLetter {
        topic: "orders".to_owned(),
        partition,
        offset,
        timestamp: Some(1_600_000_000_123),
        key: None,
        value: Some(vec![0, 159, 255].into()),
        headers: vec![header("h", Some(b"1")), header("h", None)],
        reason: "no such customer".to_owned(),
        attempts: 11,
        group: "g".to_owned(),
        consumer_id: "g_m".to_owned(),
        given_up_ms: 1_700_000_000_456,
        ..DeadLetter::default()
    }
}

/// Bytes that do not compress.
pub fn noise(length: usize) -> bytes::Bytes {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    (0..).flat_map(|at: usize| hasher.hash_one((length, at)).to_le_bytes()).take(length).collect()
}
