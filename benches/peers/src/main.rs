//! Reads a topic with librdkafka's default settings, without joining a group, and prints records, bytes and nanoseconds.

use std::error::Error;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, topic, partitions, records, properties @ ..] = &arguments[..] else {
        return Err("usage: troupe-peers TOPIC PARTITIONS RECORDS KEY=VALUE...".into());
    };
    eprintln!("librdkafka {}", rdkafka::util::get_rdkafka_version().1);
    let mut config = ClientConfig::new();
    for property in properties {
        let (key, value) = property.split_once('=').ok_or("expected KEY=VALUE")?;
        config.set(key, value);
    }
    let consumer: BaseConsumer = config.create()?;
    let mut assignment = TopicPartitionList::new();
    for partition in 0..partitions.parse()? {
        assignment.add_partition_offset(topic, partition, Offset::Beginning)?;
    }
    consumer.assign(&assignment)?;
    let (mut bytes, mut first) = (0, None);
    for _ in 0..records.parse::<u64>()? {
        let record = consumer.poll(Duration::from_secs(30)).ok_or("no record within 30 s")??;
        first.get_or_insert_with(Instant::now);
        bytes += record.payload().map_or(0, <[u8]>::len);
    }
    println!("{records} {bytes} {}", first.map_or(0, |first| first.elapsed().as_nanos()));
    Ok(())
}
