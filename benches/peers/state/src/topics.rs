//! Writes the input, and checks a changelog.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, UNIX_EPOCH};

use kafka_troupe::admin::{KafkaAdmin, PartitionReadOptions, ReadUntil, StartAt};
use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::{ConsumerConfig, Record, TopicPartition};

use crate::jobs::QUEUE_LENGTH;
use crate::{PARTITIONS, Result};

const KEY_BYTES: usize = 16;
const VALUE: [u8; 100] = [b'v'; 100];
/// Turns consecutive numbers into keys that look random.
const SCATTER: u64 = 0x9e37_79b9_7f4a_7c15;

/// Writes records whose keys take turns. They are dated a millisecond apart, up to the present.
pub async fn fill(bootstrap: &str, topic: &str, keys: u64, records: u64) -> Result {
    // goka hashes a key again to find its partition of the table, and Go has CRC32.
    let config =
        ConsumerConfig::builder().bootstrap_servers(bootstrap).property("partitioner", "consistent_random");
    let producer = Producer::start(config.build_producer()?).await?;

    let first_time = UNIX_EPOCH.elapsed()?.as_millis() as u64 - records;
    for number in 0..records {
        let key = format!("{:0KEY_BYTES$x}", (number % keys).wrapping_mul(SCATTER));
        let record = Outgoing::to(topic).key(key).value(VALUE).timestamp((first_time + number) as i64);
        drop(producer.enqueue(record).await?);
    }
    Ok(producer.close(Duration::from_secs(60)).await?)
}

/// Passes each committed record of a changelog to `visit`, except for Troupe's marks.
async fn read(bootstrap: &str, changelog: &str, mut visit: impl FnMut(Record) -> Result) -> Result {
    let admin = KafkaAdmin::from_config(ConsumerConfig::builder().bootstrap_servers(bootstrap)).await?;
    let mut options = PartitionReadOptions::default();
    options.until = ReadUntil::LogEnd;
    options.read.read_committed = true;

    let starts =
        (0..PARTITIONS).map(|partition| (TopicPartition::new(changelog, partition), StartAt::Earliest));
    let mut reader = admin.read_partitions(starts, options).await;

    while let Some(record) = reader.next().await {
        let record = record?;
        if record.key() != Some(&[0]) {
            visit(record)?;
        }
    }
    Ok(())
}

/// Checks that each record has written one entry.
pub async fn verify_writes(bootstrap: &str, changelog: &str, records: u64) -> Result {
    let mut writes = 0;
    read(bootstrap, changelog, |record| {
        writes += u64::from(record.value().is_some());
        Ok(())
    })
    .await?;

    if writes == records {
        Ok(())
    } else {
        Err(format!("{changelog} has {writes} of {records} writes").into())
    }
}

/// Checks that a topic has each key of the input exactly once.
pub async fn verify_unique(bootstrap: &str, topic: &str, keys: u64) -> Result {
    let mut found = Vec::new();
    read(bootstrap, topic, |record| {
        found.push(u64::from_str_radix(str::from_utf8(record.key().unwrap_or_default())?, 16)?);
        Ok(())
    })
    .await?;

    let mut expected = Vec::from_iter((0..keys).map(|number| number.wrapping_mul(SCATTER)));
    found.sort_unstable();
    expected.sort_unstable();

    if found == expected {
        Ok(())
    } else {
        Err(format!("the {} records of {topic} are not the {keys} keys", found.len()).into())
    }
}

/// Checks that each partition ends with a full queue.
pub async fn verify_queues(bootstrap: &str, changelog: &str) -> Result {
    let mut entries = HashSet::new();
    read(bootstrap, changelog, |record| {
        let entry = (record.partition(), record.key().map(<[u8]>::to_vec));
        match record.value() {
            Some(_) => entries.insert(entry),
            None => entries.remove(&entry),
        };
        Ok(())
    })
    .await?;

    let is_full = entries.len() as i64 == QUEUE_LENGTH * i64::from(PARTITIONS);
    if is_full { Ok(()) } else { Err(format!("{changelog} has {} entries", entries.len()).into()) }
}

/// Checks that the last value of each key is the number of its records, which must be the same for all keys.
pub async fn verify_counts(bootstrap: &str, changelog: &str, keys: u64, records: u64) -> Result {
    let mut counts = HashMap::new();
    read(bootstrap, changelog, |record| {
        // Troupe's keys have a prefix.
        let key = record.key().and_then(<[u8]>::last_chunk::<KEY_BYTES>).ok_or("a key is too short")?;
        counts.insert(*key, u64::from_be_bytes(record.value().unwrap_or_default().try_into()?));
        Ok(())
    })
    .await?;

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
