//! The Metadata request that follows a fetch fails, or lacks the topic.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kafka_troupe_proto::kafka::frame::ApiKey;
use tokio::time::timeout;

use super::recovery_tests::{admin, during};
use super::tests::{brokers, next, orders, rest};
use super::*;
use crate::testkit::{Fate, Generation, MemoryBrokers};

/// A read that has returned its first record, and whose brokers answer no Metadata request since.
struct Read {
    brokers: MemoryBrokers,
    reader: PartitionReader,
    has_metadata: Arc<AtomicBool>,
}

impl Read {
    async fn start(generation: Generation) -> Self {
        let brokers = brokers();
        for broker in 0..2 {
            brokers.set_generation(broker, generation);
        }

        // Each fetch returns one batch.
        let options = PartitionReadOptions { until: ReadUntil::LogEnd, fetch_bytes: 1, ..Default::default() };
        let admin = admin(&brokers, "broker-0").await;
        let mut reader = admin.read_partitions([(orders(0), StartAt::Earliest)], options).await;
        assert_eq!(next(&mut reader).await.unwrap(), "a@0");

        let has_metadata = Arc::new(AtomicBool::new(false));
        let is_answered = Arc::clone(&has_metadata);
        brokers.set_script(move |request| {
            let is_lost = request.api == ApiKey::Metadata as i16 && !is_answered.load(Ordering::Relaxed);
            if is_lost { Fate::Close } else { Fate::Respond }
        });

        Self { brokers, reader, has_metadata }
    }

    fn restore_metadata(&self) {
        self.has_metadata.store(true, Ordering::Relaxed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_by_name_does_not_mix_two_topics_although_a_lookup_has_failed() {
    let mut read = Read::start(Generation::Kafka3_0).await;
    read.brokers.delete_topic("orders");
    read.brokers.create_topic("orders", 2);
    read.brokers.append(&orders(0), &["new"; 7]);
    assert_eq!(during(20, &mut read.reader).await, ["b@1", "c@2"]);

    read.restore_metadata();
    let recreated = PartitionReadError::Recreated { partition: orders(0) };
    assert_eq!(rest(&mut read.reader).await, [recreated.to_string()]);
}

#[tokio::test(start_paused = true)]
async fn a_read_by_name_is_reported_as_unavailable_until_a_lookup_succeeds() {
    let mut read = Read::start(Generation::Kafka3_0).await;

    let results = during(70, &mut read.reader).await;
    assert_eq!(results.len(), 3, "{results:?}");
    assert!(results[2].starts_with("orders-0 is still unavailable at offset 3"), "{results:?}");
    assert!(read.brokers.dials() < 200, "no backoff: {} connections", read.brokers.dials());

    let unavailable = Vec::from_iter(read.reader.unavailable().map(|(partition, _)| partition.clone()));
    assert_eq!(unavailable, [orders(0)]);

    read.restore_metadata();
    assert_eq!(rest(&mut read.reader).await, ["d@3", "e@4"]);
    assert_eq!(read.reader.unavailable().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_read_by_name_ends_without_a_lookup_once_its_partition_is_left() {
    let mut read = Read::start(Generation::Kafka3_0).await;
    assert_eq!(during(20, &mut read.reader).await.len(), 2);

    read.reader.leave(&orders(0));
    assert_eq!(timeout(Duration::from_secs(10), next(&mut read.reader)).await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn a_read_by_id_ends_although_a_lookup_has_failed() {
    let mut read = Read::start(Generation::Kafka4).await;

    let results = timeout(Duration::from_secs(10), rest(&mut read.reader)).await.unwrap();
    assert_eq!(results, ["b@1", "c@2", "d@3", "e@4"]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_metadata_lacks_the_topic_confirms_no_fetch_by_name() {
    let mut read = Read::start(Generation::Kafka3_0).await;
    read.restore_metadata();

    // The brokers' metadata has the deletion, but not yet the creation.
    read.brokers.delete_topic("orders");
    (0..2).for_each(|broker| read.brokers.freeze_metadata(broker));
    read.brokers.create_topic("orders", 2);
    read.brokers.append(&orders(0), &["new"; 7]);
    assert_eq!(during(20, &mut read.reader).await, ["b@1", "c@2"]);

    (0..2).for_each(|broker| read.brokers.thaw(broker));
    let recreated = PartitionReadError::Recreated { partition: orders(0) };
    assert_eq!(rest(&mut read.reader).await, [recreated.to_string()]);
}
