//! Checks the handlers' logs for missing records, duplicates and concurrent owners.

use std::collections::BTreeMap;

use troupe_cluster::audit::{self, Readers};

use crate::handled_log::Entry;
use crate::producing::{PARTITIONS, records_in_partition, sequence_at};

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

/// The records that one member handled, in order.
pub struct MemberLog<'a> {
    pub member: &'a str,
    pub entries: Vec<Entry>,
}

impl MemberLog<'_> {
    fn of_partition(&self, partition: i32) -> Self {
        let entries = self.entries.iter().filter(|entry| entry.partition == partition);
        Self { member: self.member, entries: entries.copied().collect() }
    }
}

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
    pub fn of(logs: &[MemberLog], records: u64, kill: &Kill) -> Self {
        let partitions = vec![PartitionAudit::default(); PARTITIONS as usize];
        let mut audit = Self { partitions, ..Self::default() };

        for partition in 0..PARTITIONS {
            let partition_logs: Vec<_> = logs.iter().map(|log| log.of_partition(partition)).collect();
            let produced = records_in_partition(records, partition);

            audit.check_deliveries(partition, &partition_logs, produced, kill);
            audit.judge_kill(partition, &partition_logs, kill);
        }

        audit.measure_pace(logs.iter().flat_map(|log| &log.entries));
        audit
    }

    pub fn sum(&self, what: impl Fn(&PartitionAudit) -> u64) -> u64 {
        self.partitions.iter().map(what).sum()
    }

    /// Passes a partition's deliveries to the delivery checker, in the order of their times.
    fn check_deliveries(&mut self, partition: i32, logs: &[MemberLog], produced: i64, kill: &Kill) {
        let result = &mut self.partitions[partition as usize];
        result.by_member = logs.iter().map(|log| (log.member.to_owned(), log.entries.len() as u64)).collect();

        let mut deliveries: Vec<(&str, &Entry)> = Vec::new();
        for log in logs {
            deliveries.extend(log.entries.iter().map(|entry| (log.member, entry)));
        }
        deliveries.sort_by_key(|(_, entry)| entry.micros);

        let mut records = audit::Audit::default();
        let mut readers = Readers::default();
        let mut has_reported_kill = false;

        for (member, entry) in deliveries {
            if !has_reported_kill && entry.micros > kill.at_micros {
                readers.ended(&kill.member);
                has_reported_kill = true;
            }

            // no process is paused here, so even the first late delivery is a failure
            let is_late = readers.delivered(member, partition, entry.offset) == Ok(true);
            if is_late {
                let overlap = format!("partition {partition}: {member} handled records beside its successor");
                self.overlaps.push(overlap);
            }

            let was_produced = (0..produced).contains(&entry.offset)
                && entry.sequence == sequence_at(partition, entry.offset);
            if was_produced {
                records.handled(&partition, entry.offset);
            } else {
                result.wrong += 1;
            }
        }

        result.missing = produced as u64 - records.distinct();
        result.duplicates = records.repeated();
    }

    /// Only the records that the killed member handled after its last commit may be redelivered.
    fn judge_kill(&mut self, partition: i32, logs: &[MemberLog], kill: &Kill) {
        let Some(taken) = kill.partitions.iter().find(|taken| taken.partition == partition) else { return };

        for MemberLog { member, entries } in logs {
            if *member == kill.member {
                let mut uncommitted = 0;
                for entry in entries.iter().filter(|entry| entry.offset >= taken.committed) {
                    let age = kill.at_micros - entry.micros;
                    self.oldest_uncommitted_micros = self.oldest_uncommitted_micros.max(age);
                    uncommitted += 1;
                }

                self.partitions[partition as usize].bound = uncommitted;
            } else if *member == taken.by
                && let Some(first) = entries.iter().find(|entry| entry.micros > kill.at_micros)
            {
                // only the first successor counts, because the partition may move again later
                let pause = first.micros - kill.at_micros;
                self.resumed_micros = self.resumed_micros.max(Some(pause));
            }
        }
    }

    fn measure_pace<'a>(&mut self, entries: impl Iterator<Item = &'a Entry>) {
        let mut seconds: BTreeMap<i64, u64> = BTreeMap::new();
        let mut first = i64::MAX;
        let mut last = i64::MIN;

        for entry in entries {
            *seconds.entry(entry.micros / 1_000_000).or_default() += 1;
            first = first.min(entry.micros);
            last = last.max(entry.micros);
        }

        self.micros = last.saturating_sub(first).max(1);
        self.best_second = seconds.into_values().max().unwrap_or_default();
    }
}

#[cfg(test)]
mod tests;
