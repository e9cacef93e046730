//! The checks of `cargo chaos`. Those of deliveries use only the order of a journal's lines, so that neither load nor a
//! paused process can distort them.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::journal::Entry;
use crate::storage::Commit;

/// How much a warmed-up member's anonymous resident memory may grow.
pub const MEMORY_GROWTH_KIB: u64 = 8 * 1024;

/// The running audit of one group's journal. Each record's key must be its offset.
#[derive(Default)]
pub struct Audit {
    partitions: BTreeMap<i32, Partition>,
    /// The line of each member's last handled record.
    last_handled: BTreeMap<String, u64>,
    pub lines: u64,
    pub records: u64,
    pub repeated: u64,
    pub hand_overs: u64,
    /// Deliveries that were in flight when their partition moved.
    pub late: u64,
    pub panics: u64,
}

#[derive(Default)]
struct Partition {
    /// The first offset that nobody has handled.
    next: i64,
    /// The latest claim of each member.
    claims: BTreeMap<String, Claim>,
    /// The start and the member of the newest claim that has delivered.
    reader: Option<(u64, String)>,
}

/// Claims are ordered by their `started` lines. A claim that delivers has a live lease after that line, so the line
/// precedes its successor's.
struct Claim {
    started: u64,
    was_late: bool,
}

impl Audit {
    /// Adds the next line. Fails for a skipped or wrong record, and for two readers.
    pub fn add(&mut self, member: &str, entry: &Entry) -> Result<(), String> {
        self.lines += 1;
        match *entry {
            Entry::Started { partition } => {
                let claim = Claim { started: self.lines, was_late: false };
                self.partitions.entry(partition).or_default().claims.insert(member.to_owned(), claim);
            }
            Entry::Delivered { partition, offset } => self.delivered(member, partition, offset)?,
            Entry::Handled { partition, offset, ref key } => {
                let next = &mut self.partitions.entry(partition).or_default().next;
                if key.parse() != Ok(offset) {
                    return Err(format!("wrong record: {member} got number {key} at {partition}@{offset}"));
                } else if offset > *next {
                    return Err(format!(
                        "loss: {member} handled {partition}@{offset}, but nobody handled {next}"
                    ));
                } else if offset == *next {
                    *next += 1;
                    self.records += 1;
                } else {
                    self.repeated += 1;
                }
                self.last_handled.insert(member.to_owned(), self.lines);
            }
            Entry::Panicked => self.panics += 1,
            Entry::Committing | Entry::Committed { .. } | Entry::Failed(_) => {}
        }
        Ok(())
    }

    /// A process can stop between the lease check and its handler's first instruction, so one delivery of a replaced
    /// claim may be journaled late. A second one was checked after the first was written, which proves two readers.
    fn delivered(&mut self, member: &str, partition: i32, offset: i64) -> Result<(), String> {
        let Partition { claims, reader, .. } = self.partitions.entry(partition).or_default();
        let Some(claim) = claims.get_mut(member) else {
            return Err(format!("{member} got {partition}@{offset} without starting the partition"));
        };
        match reader {
            Some((started, successor)) if *started > claim.started => {
                if std::mem::replace(&mut claim.was_late, true) {
                    return Err(format!(
                        "two readers: {member} got {partition}@{offset} after {successor} took over"
                    ));
                }
                self.late += 1;
            }
            _ => {
                let before = reader.replace((claim.started, member.to_owned()));
                self.hand_overs += u64::from(before.is_some_and(|(_, before)| before != member));
            }
        }
        Ok(())
    }

    /// Checks that each partition is handled up to its entry in `ends`.
    pub fn check_reached(&self, ends: &[i64]) -> Result<(), String> {
        (0..).zip(ends).try_for_each(|(partition, end)| {
            let next = self.partitions.get(&partition).map_or(0, |it| it.next);
            if next < *end { Err(format!("partition {partition} is at {next} of {end}")) } else { Ok(()) }
        })
    }

    /// Checks that a member whose name starts with `prefix` has handled a record after `line`.
    pub fn check_reads(&self, prefix: &str, line: u64) -> Result<(), String> {
        let reads = self.last_handled.iter().any(|(member, last)| member.starts_with(prefix) && *last > line);
        if reads { Ok(()) } else { Err(format!("{prefix} handles nothing")) }
    }

    /// Checks that the journal has a hand-over, without which the other checks prove nothing.
    pub fn check_exercised(&self) -> Result<(), String> {
        if self.hand_overs == 0 {
            Err("nothing was exercised: no partition moved".to_owned())
        } else {
            Ok(())
        }
    }
}

/// Which commits of a store must not lower the offset. Periods are in milliseconds since the Unix epoch.
#[derive(Clone, Copy)]
pub enum Fenced<'a> {
    Always,
    /// Kafka fences commits only while the brokers coordinate the group.
    During(&'a [Range<i64>]),
    /// In these periods, a bridge may copy an earlier one of these Kafka commits to ZooKeeper even if it is lower.
    ExceptCopies(&'a [Range<i64>], &'a [Commit]),
}

/// Checks that no fenced commit of a partition goes backwards. Returns how many others do.
pub fn check_commits(commits: &[Commit], fenced: Fenced<'_>) -> Result<usize, String> {
    let mut unfenced = 0;
    for pair in commits.windows(2).filter(|pair| pair[1].offset < pair[0].offset) {
        let Commit { offset, at } = pair[1];
        let within = |periods: &[Range<i64>]| periods.iter().any(|period| period.contains(&at));
        let is_fenced = match fenced {
            Fenced::Always => true,
            Fenced::During(periods) => within(periods),
            Fenced::ExceptCopies(periods, kafka) => {
                !(within(periods) && kafka.iter().any(|it| it.offset == offset && it.at <= at))
            }
        };
        if is_fenced {
            return Err(format!("a commit went backwards from {} to {offset} at {at} ms", pair[0].offset));
        }
        unfenced += 1;
    }
    Ok(unfenced)
}

/// Checks a process's memory samples, in KiB, against the first. Returns the largest growth.
pub fn check_memory(samples: &[u64]) -> Result<u64, String> {
    match samples.iter().max().map_or(0, |most| most - samples[0]) {
        growth if growth > MEMORY_GROWTH_KIB => Err(format!("memory grew by {growth} KiB: {samples:?}")),
        growth => Ok(growth),
    }
}
