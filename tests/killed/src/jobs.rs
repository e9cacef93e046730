//! The jobs of a share group: what each record asks of its handler, and where it must end up.

use std::collections::{BTreeMap, BTreeSet};

use troupe_cluster::JavaRecord;

use crate::outputs::{self, Outputs};

/// A record's partition and offset.
pub type Id = (i32, i64);

/// How every member's handler treats a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    Plain,
    /// One call outlasts two locks.
    Long,
    /// The calls fail transiently for longer than two locks.
    Outage,
    /// The calls fail transiently, more often than the policy has retries.
    Flaky,
    /// Each call fails permanently.
    Invalid,
    /// Each call panics.
    Panicking,
}

impl Job {
    pub fn of((partition, offset): Id) -> Self {
        // the partitions take turns with the slow jobs
        match (offset + i64::from(partition) * 450) % 1800 {
            20 => Self::Long,
            245 => Self::Outage,
            number if number % 200 == 7 => Self::Flaky,
            number if number % 100 == 13 => Self::Invalid,
            number if number % 600 == 17 => Self::Panicking,
            _ => Self::Plain,
        }
    }

    pub fn always_fails(self) -> bool {
        matches!(self, Self::Invalid | Self::Panicking)
    }
}

/// What the journal says of the jobs.
#[derive(Default)]
pub struct Jobs {
    /// The highest delivery count with which each record has reached a handler.
    deliveries: BTreeMap<Id, u16>,
}

/// What the topics hold at the end of a run.
pub struct Stored {
    pub outputs: Outputs,
    /// The records that members have dead-lettered.
    pub letters: Vec<Id>,
    /// The records that the brokers have given up, and written to the group's dead-letter topic.
    pub broker_letters: Vec<Id>,
}

/// Each record counts once, in the first field that applies.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Outcomes {
    pub handled: usize,
    pub dead_lettered: usize,
    pub given_up_by_brokers: usize,
}

impl Jobs {
    pub fn attempted(&mut self, id: Id, delivery: u16) {
        let highest = self.deliveries.entry(id).or_default();
        *highest = delivery.max(*highest);
    }

    /// The number of records by their highest delivery count.
    pub fn delivery_counts(&self) -> BTreeMap<u16, usize> {
        let mut counts = BTreeMap::new();
        self.deliveries.values().for_each(|count| *counts.entry(*count).or_default() += 1);
        counts
    }

    /// Checks that each partition has delivered the record before its entry in `ends`, or a later one.
    pub fn check_reached(&self, ends: &[i64]) -> Result<(), String> {
        for (partition, end) in (0..).zip(ends) {
            if self.deliveries.range((partition, end - 1)..(partition + 1, 0)).next().is_none() {
                return Err(format!("partition {partition} has not reached {end}"));
            }
        }
        Ok(())
    }

    /// Returns how many jobs that outlast their lock have succeeded in one delivery, and how many there were. Fails if
    /// none has, because the brokers' dead letters would hide that locks are not renewed.
    pub fn check_renewed(&self, stored: &Stored) -> Result<(usize, usize), String> {
        let slow = self.deliveries.iter().filter(|(id, _)| matches!(Job::of(**id), Job::Long | Job::Outage));
        match slow.clone().filter(|(id, count)| **count == 1 && stored.has_output(**id)).count() {
            0 => Err("no job that outlasts its lock has succeeded in one delivery".to_owned()),
            once => Ok((once, slow.count())),
        }
    }
}

impl Stored {
    fn has_output(&self, (partition, offset): Id) -> bool {
        self.outputs.contains(&outputs::value(partition, &format!("{offset}/0")))
    }

    /// Checks that each record below `ends` has an output or a dead letter, that members have given up only jobs that
    /// always fail, and that the brokers have given up at most a tenth.
    pub fn check(&self, ends: &[i64]) -> Result<Outcomes, String> {
        if let Some((partition, offset)) = self.letters.iter().find(|id| !Job::of(**id).always_fails()) {
            return Err(format!("needless dead letter: the job {partition}@{offset} can succeed"));
        }
        let [letters, broker_letters] = [&self.letters, &self.broker_letters].map(BTreeSet::from_iter);
        let all = (0..).zip(ends).flat_map(|(partition, end)| (0..*end).map(move |it| (partition, it)));
        let (mut outcomes, mut lost) = (Outcomes::default(), Vec::new());
        for id in all.clone() {
            if self.has_output(id) {
                outcomes.handled += 1;
            } else if letters.contains(&id) {
                outcomes.dead_lettered += 1;
            } else if broker_letters.contains(&id) {
                outcomes.given_up_by_brokers += 1;
            } else {
                lost.push(id);
            }
        }
        if !lost.is_empty() {
            let (count, first) = (lost.len(), &lost[..lost.len().min(20)]);
            return Err(format!("loss: {count} records have no output and no dead letter, first {first:?}"));
        } else if outcomes.given_up_by_brokers * 10 > all.count() {
            return Err(format!("the brokers have given up more than a tenth: {outcomes:?}"));
        }
        Ok(outcomes)
    }
}

/// The record of a member's dead letter in Spring's format, whose headers are binary.
pub fn origin_of_letter(letter: &JavaRecord) -> Option<Id> {
    let partition = i32::from_be_bytes(header(letter, "kafka_dlt-original-partition")?.try_into().ok()?);
    Some((partition, i64::from_be_bytes(header(letter, "kafka_dlt-original-offset")?.try_into().ok()?)))
}

/// The record of a broker's dead letter, whose headers are text.
pub fn origin_of_broker_letter(letter: &JavaRecord) -> Option<Id> {
    let text = |name| str::from_utf8(header(letter, name)?).ok();
    Some((text("__dlq.errors.partition")?.parse().ok()?, text("__dlq.errors.offset")?.parse().ok()?))
}

fn header<'a>(record: &'a JavaRecord, name: &str) -> Option<&'a [u8]> {
    record.headers.iter().find(|(key, _)| key == name)?.1.as_deref()
}
