//! Checks the handlers' logs for missing records, duplicates and concurrent owners.

use std::collections::BTreeMap;

use troupe_cluster::audit::{self, Readers};

use crate::handled_log::Entry;
use crate::producing::{PARTITIONS, sequence_at, share};

/// When a member was killed, and who took over its partitions according to the servers. Empty if none was killed.
#[derive(Debug, Default)]
pub struct Kill {
    pub member: String,
    pub at_micros: i64,
    pub partitions: Vec<TakenOver>,
}

/// A partition that another member took over from the killed member.
#[derive(Debug, Clone)]
pub struct TakenOver {
    pub partition: i32,
    /// The killed member's last committed offset, where the next owner started.
    pub committed: i64,
    pub by: String,
    pub at_micros: i64,
}

/// Each member's name and the records that it handled, in order.
pub type Logs<'a> = Vec<(&'a str, Vec<Entry>)>;

/// The audit's result for one partition.
#[derive(Debug, Default, Clone)]
pub struct PartitionAudit {
    /// The number of records handled, by member name.
    pub by_member: BTreeMap<String, u64>,
    pub missing: u64,
    pub duplicates: u64,
    /// The most duplicates that the kill can explain.
    pub bound: u64,
    /// Records whose value differs from the one produced at their offset.
    pub wrong: u64,
}

#[derive(Debug, Default)]
pub struct Audit {
    pub partitions: Vec<PartitionAudit>,
    /// A description of each case in which two members handled a partition at the same time.
    pub overlaps: Vec<String>,
    /// The time from the first handled record to the last.
    pub micros: i64,
    /// The most records handled within one second.
    pub best_second: u64,
    /// The age, at the kill, of the oldest record that the killed member had handled but not committed.
    pub oldest_uncommitted_micros: i64,
    /// The time from the kill until all of the killed member's partitions delivered records again.
    pub resumed_micros: Option<i64>,
}

impl Audit {
    /// Audits the logs of all members.
    pub fn of(logs: &[(&str, Vec<Entry>)], records: u64, kill: &Kill) -> Self {
        let mut audit =
            Self { partitions: vec![PartitionAudit::default(); PARTITIONS as usize], ..Self::default() };
        for partition in 0..PARTITIONS {
            let of_partition = |entry: &&Entry| entry.partition == partition;
            let logs: Logs = logs
                .iter()
                .map(|(member, log)| (*member, log.iter().filter(of_partition).copied().collect()))
                .collect();
            audit.check(partition, &logs, share(records, partition), kill);
            audit.judge_kill(partition, &logs, kill);
        }
        audit.pace(logs.iter().flat_map(|(_, log)| log));
        audit
    }

    pub fn sum(&self, what: impl Fn(&PartitionAudit) -> u64) -> u64 {
        self.partitions.iter().map(what).sum()
    }

    /// Passes a partition's deliveries to the delivery checker, in the order of their times.
    fn check(&mut self, partition: i32, logs: &[(&str, Vec<Entry>)], produced: i64, kill: &Kill) {
        let result = &mut self.partitions[partition as usize];
        result.by_member =
            logs.iter().map(|(member, log)| ((*member).to_owned(), log.len() as u64)).collect();
        let mut all: Vec<_> =
            logs.iter().flat_map(|(member, log)| log.iter().map(|it| (*member, it))).collect();
        all.sort_by_key(|(_, entry)| entry.micros);
        let (mut records, mut readers) = (audit::Audit::default(), Readers::default());
        let mut killed = Some(&kill.member);
        for (member, entry) in all {
            killed.take_if(|_| entry.micros > kill.at_micros).inspect(|killed| readers.ended(killed));
            // no process is paused here, so even the first late delivery is a failure
            if readers.delivered(member, partition, entry.offset) == Ok(true) {
                self.overlaps
                    .push(format!("partition {partition}: {member} handled records beside its successor"));
            }
            if (0..produced).contains(&entry.offset) && entry.sequence == sequence_at(partition, entry.offset)
            {
                records.handled(&partition, entry.offset);
            } else {
                result.wrong += 1;
            }
        }
        (result.missing, result.duplicates) = (produced as u64 - records.distinct(), records.repeated());
    }

    /// Only the records that the killed member handled after its last commit may be redelivered.
    fn judge_kill(&mut self, partition: i32, logs: &[(&str, Vec<Entry>)], kill: &Kill) {
        let Some(taken) = kill.partitions.iter().find(|taken| taken.partition == partition) else { return };
        for (member, log) in logs {
            if *member == kill.member {
                let uncommitted = log.iter().filter(|entry| entry.offset >= taken.committed);
                let (mut bound, mut oldest) = (0, 0);
                for entry in uncommitted {
                    bound += 1;
                    oldest = oldest.max(kill.at_micros - entry.micros);
                }
                self.partitions[partition as usize].bound = bound;
                self.oldest_uncommitted_micros = self.oldest_uncommitted_micros.max(oldest);
            } else if let Some(first) = log.iter().find(|entry| entry.micros > kill.at_micros) {
                // the partition may move again later
                let pause = first.micros - kill.at_micros;
                if *member == taken.by {
                    self.resumed_micros = self.resumed_micros.max(Some(pause));
                }
            }
        }
    }

    fn pace<'a>(&mut self, entries: impl Iterator<Item = &'a Entry>) {
        let mut seconds: BTreeMap<i64, u64> = BTreeMap::new();
        let (mut first, mut last) = (i64::MAX, i64::MIN);
        for entry in entries {
            *seconds.entry(entry.micros / 1_000_000).or_default() += 1;
            (first, last) = (first.min(entry.micros), last.max(entry.micros));
        }
        self.micros = last.saturating_sub(first).max(1);
        self.best_second = seconds.into_values().max().unwrap_or_default();
    }
}

#[cfg(test)]
mod tests;
