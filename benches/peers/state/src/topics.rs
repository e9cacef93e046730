//! Writes the input, and checks a changelog.

use std::collections::HashMap;
use std::time::Duration;

use kafka_troupe::admin::{KafkaAdmin, PartitionReadOptions, ReadUntil, StartAt};
use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::{ConsumerConfig, TopicPartition};

use crate::{PARTITIONS, Result};

const KEY_BYTES: usize = 16;
const VALUE: [u8; 100] = [b'v'; 100];
/// Turns consecutive numbers into keys that look random.
const SCATTER: u64 = 0x9e37_79b9_7f4a_7c15;

/// Writes records whose keys take turns.
pub async fn fill(bootstrap: &str, topic: &str, keys: u64, records: u64) -> Result {
    // goka hashes a key again to find its partition of the table, and Go has CRC32.
    let config =
        ConsumerConfig::builder().bootstrap_servers(bootstrap).property("partitioner", "consistent_random");
    let producer = Producer::start(config.build_producer()?).await?;

    for number in 0..records {
        let key = format!("{:0KEY_BYTES$x}", (number % keys).wrapping_mul(SCATTER));
        drop(producer.enqueue(Outgoing::to(topic).key(key).value(VALUE)).await?);
    }
    Ok(producer.close(Duration::from_secs(60)).await?)
}

/// Checks that the last value of each key is the number of its records, which must be the same for all keys.
pub async fn verify(bootstrap: &str, changelog: &str, keys: u64, records: u64) -> Result {
    let admin = KafkaAdmin::from_config(ConsumerConfig::builder().bootstrap_servers(bootstrap)).await?;
    let mut options = PartitionReadOptions::default();
    options.until = ReadUntil::LogEnd;
    options.read.read_committed = true;

    let starts =
        (0..PARTITIONS).map(|partition| (TopicPartition::new(changelog, partition), StartAt::Earliest));
    let mut reader = admin.read_partitions(starts, options).await;

    let mut counts = HashMap::new();
    while let Some(record) = reader.next().await {
        let record = record?;

        // Troupe's keys have a prefix, and its marks have a short key.
        let Some(key) = record.key().and_then(<[u8]>::last_chunk::<KEY_BYTES>) else { continue };
        counts.insert(*key, u64::from_be_bytes(record.value().unwrap_or_default().try_into()?));
    }

    let right = counts.values().filter(|count| **count == records / keys).count();
    if right != counts.len() || right as u64 != keys {
        return Err(format!(
            "{changelog} has {} of {keys} keys, and {right} have the right count",
            counts.len()
        )
        .into());
    }
    Ok(())
}
