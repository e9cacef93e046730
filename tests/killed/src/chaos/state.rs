//! `--state`: each member counts its records and timers in durable state, and the changelog must end with the exact counts.
//! The first member keeps that state in memory, and the others in real files below one path.
//!
//! With `--record-time`, it also counts two things that downtime would otherwise change. The input's timestamps tell what they
//! must be.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::decoder::Json;
use kafka_troupe::state::{Changelog, Map, State, StateError, Timer};
use kafka_troupe::{HandlerError, HandlerResult, Record, Subscribed, Subscription};
use kafka_troupe_proto::state::format::{Change, Kind};
use troupe_cluster::Cluster;
use troupe_killed::storage::READ_COMMITTED;

use crate::member::Worker;
use crate::servers::PARTITIONS;
use crate::{Result, TOPIC};

/// The records of a partition count under so many keys, in turn.
const KEYS: i64 = 50;
/// One in so many records sets a timer.
const RECORDS_PER_TIMER: i64 = 10;
const TIMER_DELAY: Duration = Duration::from_secs(2);
/// With a disk, memory holds only a part of the keys.
const CACHE_BYTES: usize = 24_000;
/// The key of the count of timers.
const FIRED: &str = "fired";
/// With record time: the key of the count of records whose key had not passed within [`LIFETIME`].
const PASSED: &str = "passed";
const LIFETIME: Duration = Duration::from_secs(3);
/// With record time: the key of the sum, over all records, of the timers that had fired before each.
const FIRED_BEFORE: &str = "fired-before";
/// The map of the keys that have passed.
const SEEN: &str = "seen";

pub fn changelog(group: &str) -> String {
    format!("state-{group}")
}

/// Creates a changelog whose segments are compacted after a few seconds.
pub fn create_changelog(cluster: &Cluster, group: &str) -> Result {
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "10000"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("delete.retention.ms", "60000"),
    ];
    Ok(cluster.create_topic_with(&changelog(group), PARTITIONS.try_into()?, 3, &configs)?)
}

/// `grace` is that of record time.
pub fn subscribe(
    worker: Worker,
    changelog: &str,
    grace: Option<Duration>,
    disk: Option<PathBuf>,
) -> Subscribed {
    let changelog = match grace {
        Some(grace) => Changelog::topic(changelog).record_time(grace),
        None => Changelog::topic(changelog).wall_clock(),
    };
    let changelog = match disk {
        Some(path) => changelog.on_disk(path).max_bytes(CACHE_BYTES),
        None => changelog,
    };

    Subscription::topic(TOPIC).handle_state(changelog, async move |state: State| {
        worker.journal.started(state.partition())?;

        let counts = state.map("counts", Json::new())?;
        let seen = grace.map(|_| state.map(SEEN, Json::new())).transpose()?;
        Ok::<_, HandlerError>(Counting { worker: worker.clone(), state, counts, seen })
    })
}

struct Counting {
    worker: Worker,
    state: State,
    counts: Map<String, i64>,
    /// `None` without record time.
    seen: Option<Map<i64, bool>>,
}

impl Counting {
    fn add(&self, key: &str, amount: i64) -> std::result::Result<(), StateError> {
        let count = self.counts.get(key)?.unwrap_or(0);
        self.counts.put(key, &(count + amount))
    }

    fn count_in_record_time(&self, key: i64) -> std::result::Result<(), StateError> {
        let Some(seen) = &self.seen else { return Ok(()) };

        if seen.get(&key)?.is_none() {
            seen.put_for(&key, &true, LIFETIME)?;
            self.add(PASSED, 1)?;
        }
        self.add(FIRED_BEFORE, self.counts.get(FIRED)?.unwrap_or(0))
    }
}

impl Actor for Counting {
    type Context = Context<Self>;
}

impl Handler<Record> for Counting {
    type Result = HandlerResult;

    /// The writes come first, so that an injected panic must undo them.
    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let key = record.offset() % KEYS;
        self.add(&key.to_string(), 1)?;
        self.count_in_record_time(key)?;

        if record.offset() % RECORDS_PER_TIMER == 0 {
            self.state.wake_after("count", &record.offset(), TIMER_DELAY)?;
        }

        self.worker.call(&[record])
    }
}

impl Handler<Timer> for Counting {
    type Result = HandlerResult;

    fn handle(&mut self, _: Timer, _: &mut Context<Self>) -> HandlerResult {
        Ok(self.add(FIRED, 1)?)
    }
}

/// What the changelog holds for one partition.
#[derive(Default)]
struct Stored {
    counts: BTreeMap<String, i64>,
    /// Whether each timer is still set.
    timers: BTreeMap<Vec<u8>, bool>,
    marks: u64,
    last_seal: u64,
}

/// Checks that the changelog counts each input before `ends` once, and that each timer has fired once or is still set. Returns
/// a summary.
pub fn check(cluster: &Cluster, group: &str, ends: &[i64], grace: Option<Duration>) -> Result<String> {
    let mut partitions = read(cluster, group)?;
    let inputs = if grace.is_some() { cluster.java_consume(TOPIC, &[])? } else { Vec::new() };
    let mut fired_in_all = 0;

    for (partition, &end) in (0..).zip(ends) {
        let Stored { counts, timers, .. } = partitions.entry(partition).or_default();
        let fired = counts.remove(FIRED).unwrap_or(0);
        fired_in_all += fired;

        let mut expected = BTreeMap::new();
        for offset in 0..end {
            *expected.entry((offset % KEYS).to_string()).or_insert(0) += 1;
        }
        if let Some(grace) = grace {
            let own = inputs.iter().filter(|input| input.partition == partition && input.offset < end);
            let times: Option<Vec<_>> = own.map(|input| input.timestamp).collect();
            let times = times.ok_or("an input has no timestamp")?;

            expected.insert(PASSED.to_owned(), count_passed(&times));
            expected.insert(FIRED_BEFORE.to_owned(), count_fired_before(&times, grace));
        }

        if *counts != expected {
            return Err(
                format!("wrong counts: partition {partition} has {counts:?} for {end} records").into()
            );
        }

        let waiting = timers.values().filter(|is_set| **is_set).count() as i64;
        let set = (end + RECORDS_PER_TIMER - 1) / RECORDS_PER_TIMER;
        if fired == 0 || fired + waiting != set {
            return Err(format!(
                "wrong timers: of {set} in partition {partition}, {fired} have fired and {waiting} wait"
            )
            .into());
        }
    }

    let marks: u64 = partitions.values().map(|stored| stored.marks).sum();
    let seals: u64 = partitions.values().map(|stored| stored.last_seal).sum();
    if marks >= seals {
        return Err("nothing was exercised: the cleaner has removed no mark".into());
    }

    let records: i64 = ends.iter().sum();
    Ok(format!(
        "exact counts of {records} records and {fired_in_all} timers; the cleaner has left {marks} of {seals} marks"
    ))
}

/// The count of [`PASSED`] for a partition whose records have these timestamps.
fn count_passed(times: &[i64]) -> i64 {
    let mut expiries = BTreeMap::new();
    let mut passed = 0;

    for (offset, &time) in (0..).zip(times) {
        let expiry = expiries.entry(offset % KEYS).or_insert(0);
        if time >= *expiry {
            *expiry = time + LIFETIME.as_millis() as i64;
            passed += 1;
        }
    }
    passed
}

/// The count of [`FIRED_BEFORE`] for a partition whose records have these timestamps, which ascend.
fn count_fired_before(times: &[i64], grace: Duration) -> i64 {
    let setters = Vec::from_iter(times.iter().step_by(RECORDS_PER_TIMER as usize));
    let distance = (TIMER_DELAY + grace).as_millis() as i64;

    times.iter().map(|time| setters.partition_point(|set_at| **set_at + distance <= *time) as i64).sum()
}

/// Reads the changelog with Java's consumer.
fn read(cluster: &Cluster, group: &str) -> Result<BTreeMap<i32, Stored>> {
    let mut partitions = BTreeMap::<i32, Stored>::new();

    for record in cluster.java_consume(&changelog(group), READ_COMMITTED)? {
        let stored = partitions.entry(record.partition).or_default();

        match Change::parse(record.key.as_deref(), record.value.as_deref(), None)? {
            Change::Mark(mark) => {
                stored.marks += 1;
                stored.last_seal = mark.seal;
            }
            Change::Write { key, entry } if key.kind == Kind::Timer => {
                stored.timers.insert(key.key.to_vec(), entry.is_some());
            }
            Change::Write { key, .. } if key.name == SEEN.as_bytes() => {}
            Change::Write { key, entry } => {
                let entry = entry.ok_or("a count was deleted")?;
                stored
                    .counts
                    .insert(str::from_utf8(key.key)?.to_owned(), str::from_utf8(&entry.value)?.parse()?);
            }
        }
    }
    Ok(partitions)
}
