//! `--state`: each member counts its records and timers in durable state, and the changelog must end with the exact counts.

use std::collections::BTreeMap;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::decoder::Json;
use kafka_troupe::proto::state::format::{Change, Kind};
use kafka_troupe::state::{Changelog, Map, State, StateError, Timer};
use kafka_troupe::{HandlerError, HandlerResult, Record, Subscribed, Subscription};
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
/// The key of the count of timers.
const FIRED: &str = "fired";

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

pub fn subscribe(worker: Worker, changelog: &str) -> Subscribed {
    Subscription::topic(TOPIC).handle_state(Changelog::topic(changelog), async move |state: State| {
        worker.journal.started(state.partition())?;

        let counts = state.map("counts", Json::new())?;
        Ok::<_, HandlerError>(Counting { worker: worker.clone(), state, counts })
    })
}

struct Counting {
    worker: Worker,
    state: State,
    counts: Map<String, i64>,
}

impl Counting {
    fn add_one(&self, key: &str) -> std::result::Result<(), StateError> {
        let count = self.counts.get(key)?.unwrap_or(0);
        self.counts.put(key, &(count + 1))
    }
}

impl Actor for Counting {
    type Context = Context<Self>;
}

impl Handler<Record> for Counting {
    type Result = HandlerResult;

    /// The writes come first, so that an injected panic must undo them.
    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.add_one(&(record.offset() % KEYS).to_string())?;
        if record.offset() % RECORDS_PER_TIMER == 0 {
            self.state.wake_after("count", &record.offset(), TIMER_DELAY)?;
        }

        self.worker.call(&[record])
    }
}

impl Handler<Timer> for Counting {
    type Result = HandlerResult;

    fn handle(&mut self, _: Timer, _: &mut Context<Self>) -> HandlerResult {
        Ok(self.add_one(FIRED)?)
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
pub fn check(cluster: &Cluster, group: &str, ends: &[i64]) -> Result<String> {
    let mut partitions = read(cluster, group)?;
    let mut fired_in_all = 0;

    for (partition, &end) in (0..).zip(ends) {
        let Stored { counts, timers, .. } = partitions.entry(partition).or_default();
        let fired = counts.remove(FIRED).unwrap_or(0);
        fired_in_all += fired;

        let mut expected = BTreeMap::new();
        for offset in 0..end {
            *expected.entry((offset % KEYS).to_string()).or_insert(0) += 1;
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
