//! The differential check: random records, written by Kafka's own producers and by a second client, are read by Kafka's
//! own consumer and by Troupe, which must deliver the same, byte for byte.
//!
//! `TROUPE_DIFFERENTIAL` is the number of records in all (5000), `TROUPE_SEED` chooses others.

mod batches;
mod compare;
mod journal;
pub mod raw;
mod records;
mod topics;
mod troupe;
mod writing;

use fastrand::Rng;

use crate::support::*;
use journal::Journal;
use topics::{PARTITIONS, Topic};
use writing::{Writing, has_transactions};

const RECORDS: usize = 5_000;
const SEED: u64 = 5;

on_versions!([V3_9_1], long [V0_10_2_2, V0_8_2_2, V1_1_1, V4_4_0]: records_match_those_of_the_java_consumer);

/// The log of 1.1.1 is read again after an upgrade to 3.9.1.
fn records_match_those_of_the_java_consumer(version: KafkaVersion) {
    let percent = match version {
        V0_8_2_2 | V0_10_2_2 => 10,
        V1_1_1 => 40,
        _ => 20,
    };
    let count = number("TROUPE_DIFFERENTIAL").map_or(RECORDS, |count| count as usize) * percent / 100;
    let seed = troupe_cluster::seed(SEED);
    println!("{version}: {count} records, TROUPE_SEED={seed}");
    // 4.x takes no timestamps of more than an hour ahead by default
    let ahead = ("log.message.timestamp.after.max.ms", i64::MAX.to_string());
    let cluster = Cluster::builder().kafka(version).broker_property(ahead.0, ahead.1).start().unwrap();
    let topics = topics::of(version);
    topics.iter().for_each(|topic| topic.create(&cluster));

    let journal = Writing::new(&cluster, topics.clone(), &mut Rng::with_seed(seed)).write(count);
    println!("{journal}");
    let compare = |read_committed| compare_readings(&cluster, &topics, &journal, read_committed);
    compare(false);
    if has_transactions(version) {
        compare(true);
    }
    if version == V1_1_1 {
        cluster.broker(0).restart_as(V3_9_1).unwrap();
        topics.iter().for_each(|topic| cluster.wait_for_leaders(topic.name).unwrap());
        compare(true);
    }
}

fn compare_readings(cluster: &Cluster, topics: &[Topic], journal: &Journal, read_committed: bool) {
    let names: Vec<&str> = topics.iter().map(|topic| topic.name).collect();
    let reading = if read_committed { "read_committed" } else { "read_uncommitted" };
    let (by_java, by_troupe) = std::thread::scope(|scope| {
        let by_java = scope.spawn(|| read_by_java(cluster, &names, reading));
        let places = || names.iter().flat_map(|topic| (0..PARTITIONS).map(move |at| (*topic, at)));
        let ends = places().map(|place| (place, journal.readable_end(place, read_committed))).collect();
        let count: usize = places().map(|place| journal.readable(place, read_committed).count()).sum();
        let by_troupe = troupe::read(cluster, &names, &ends, count / 2, reading);
        (by_partition(by_java.join().unwrap()), by_partition(by_troupe))
    });
    let mut count = 0;
    for place in journal.places() {
        let key = (place.0.to_owned(), place.1);
        let lists = (by_java.get(&key), by_troupe.get(&key));
        let (java, troupe) = (lists.0.map_or(&[][..], Vec::as_slice), lists.1.map_or(&[][..], Vec::as_slice));
        let written = as_written(journal.readable(place, read_committed), java);
        compare::same(journal, place, ("written", &written), ("the Java consumer", java), reading);
        compare::same(journal, place, ("the Java consumer", java), ("Troupe", troupe), reading);
        count += java.len();
    }
    assert_eq!(by_troupe.values().map(Vec::len).sum::<usize>(), count);
    println!("{}, {reading}: {count} records match", cluster.broker(0).version());
}

/// Reads with the consumer of 3.9.1, or with the simple consumer from brokers that are too old for it.
fn read_by_java(cluster: &Cluster, topics: &[&str], reading: &str) -> BTreeMap<String, Vec<JavaRecord>> {
    if cluster.broker(0).version() < V0_10_2_2 {
        let consume = |topic: &&str| ((*topic).to_owned(), cluster.java_consume(topic, &[]).unwrap());
        topics.iter().map(consume).collect()
    } else {
        cluster.java_consume_all(topics, &[("isolation.level", reading)]).unwrap()
    }
}

fn by_partition(lists: BTreeMap<String, Vec<JavaRecord>>) -> BTreeMap<(String, i32), Vec<JavaRecord>> {
    let mut partitions: BTreeMap<_, Vec<JavaRecord>> = BTreeMap::new();
    for (topic, records) in lists {
        for record in records {
            partitions.entry((topic.clone(), record.partition)).or_default().push(record);
        }
    }
    partitions
}

/// Completes the written records with what only a consumer can know: timestamp types and append times.
fn as_written<'a>(written: impl Iterator<Item = &'a JavaRecord>, read: &[JavaRecord]) -> Vec<JavaRecord> {
    let mut read = read.iter();
    let fill = |record: &JavaRecord| {
        let mut record = record.clone();
        if let Some(read) = read.next() {
            record.timestamp = record.timestamp.or(read.timestamp);
            record.timestamp_type.clone_from(&read.timestamp_type);
        }
        record
    };
    written.map(fill).collect()
}

fn number(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|error| panic!("{name}={value}: {error}")))
}
