//! Applies the delivery checker to a journal, and checks stored offsets and memory.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use troupe_cluster::audit::{self, Readers};

use crate::jobs::Jobs;
use crate::journal::Entry;
use crate::outputs::Inputs;
use crate::repeats::Repeats;
use crate::storage::Commit;

/// How much a warmed-up member's anonymous resident memory may grow.
pub const MEMORY_GROWTH_KIB: u64 = 8 * 1024;

/// Why a group need not handle some records that replace destroyed ones.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Excuse {
    /// A member has reported them as skipped.
    Report,
    /// The partition has changed hands, and its stored offset has no leader epoch.
    HandOver,
}

/// The running audit of one group's journal. Each record's key must be its offset. After a [cut](Self::cut), a slash
/// and the number of the partition's cuts follow.
pub struct Audit {
    pub records: audit::Audit,
    pub readers: Readers,
    /// Present once the journal shows a share group, which handles records in any order.
    pub jobs: Option<Jobs>,
    /// Present in a run that only kills.
    pub repeats: Option<Repeats>,
    /// The handled records that no cut has destroyed.
    pub inputs: Inputs,
    /// The line of each member's last handled record.
    last_handled: BTreeMap<String, u64>,
    /// The destroyed offsets of the partitions that were cut and have not settled.
    unsettled: BTreeMap<i32, (Range<i64>, Option<Excuse>)>,
    /// The partitions whose new owner has received no record yet, and so knows no leader epoch.
    unread: BTreeSet<i32>,
    pub lines: u64,
    /// Records that were reported as skipped.
    pub skipped: u64,
    /// Deliveries that were in flight when their partition moved.
    pub late: u64,
    pub panics: u64,
}

impl Default for Audit {
    fn default() -> Self {
        let (records, inputs, last_handled, unsettled, unread, lines, skipped, late, panics) =
            Default::default();
        let readers = Readers::with_reported_claims();
        Self {
            records,
            readers,
            jobs: None,
            repeats: None,
            inputs,
            last_handled,
            unsettled,
            unread,
            lines,
            skipped,
            late,
            panics,
        }
    }
}

impl Audit {
    /// Adds the next line. Fails for a skipped or wrong record, an early commit, and two readers.
    pub fn add(&mut self, member: &str, entry: &Entry) -> Result<(), String> {
        self.lines += 1;
        if let Some(repeats) = &mut self.repeats {
            repeats.add(member, entry)?;
        }

        let by_member = |why| format!("{why}, at {member}");
        match *entry {
            Entry::Started { partition } => {
                self.readers.claimed(member, partition);
                self.unread.insert(partition);
                if let Some((lost, Some(Excuse::HandOver))) = self.unsettled.get(&partition) {
                    self.records.exempt(&partition, lost.clone());
                }
            }
            Entry::Skipped { partition, ref offsets } => {
                self.skipped += offsets.end.abs_diff(offsets.start);
                if let Some((_, Some(Excuse::Report))) = self.unsettled.get(&partition) {
                    self.records.exempt(&partition, offsets.clone());
                }
            }
            Entry::Delivered { partition, offset } => {
                self.unread.remove(&partition);
                self.late += u64::from(self.readers.delivered(member, partition, offset)?);
            }
            Entry::Attempted { partition, offset, delivery } => {
                self.jobs.get_or_insert_default().attempted((partition, offset), delivery);
            }
            Entry::Handled { partition, offset, ref key } => {
                let (number, cuts) = key.split_once('/').unwrap_or((key, "0"));
                if number.parse() != Ok(offset) {
                    return Err(format!("wrong record: {member} got number {key} at {partition}@{offset}"));
                }
                if self.records.is_destroyed(&partition, offset, cuts.parse().unwrap_or_default()) {
                    return Ok(());
                } else if self.jobs.is_some() || self.unsettled.contains_key(&partition) {
                    self.records.handled(&partition, offset);
                } else {
                    self.records.handled_in_order(&partition, offset).map_err(by_member)?;
                }
                self.last_handled.insert(member.to_owned(), self.lines);
                self.inputs.insert((partition, offset), key.clone());
            }
            Entry::Committed { partition, offset } => {
                self.records.committed(&partition, offset).map_err(by_member)?;
            }
            Entry::HandledOther => _ = self.last_handled.insert(member.to_owned(), self.lines),
            Entry::Panicked => self.panics += 1,
            Entry::Committing | Entry::Failed(_) => {}
        }
        Ok(())
    }

    /// Forgets destroyed records. Until [`settle`](Self::settle), a member may pass records and return to them, so only
    /// [`check_reached`](Self::check_reached) shows a loss.
    pub fn cut(&mut self, partition: i32, lost: Range<i64>, excuse: Option<Excuse>) {
        self.records.cut(&partition, lost.start);
        self.inputs.retain(|&(of, offset), _| of != partition || offset < lost.start);
        if excuse == Some(Excuse::HandOver) && self.unread.contains(&partition) {
            self.records.exempt(&partition, lost.clone());
        }
        self.unsettled.insert(partition, (lost, excuse));
    }

    /// Requires all partitions to be handled in order again.
    pub fn settle(&mut self) {
        self.unsettled.clear();
    }

    /// Checks that each partition is handled up to its entry in `ends`. A share group may have left gaps.
    pub fn check_reached(&self, ends: &[i64]) -> Result<(), String> {
        match &self.jobs {
            Some(jobs) => jobs.check_reached(ends),
            None => self.records.check_reached((0..).zip(ends.iter().copied())),
        }
    }

    /// Checks that a member whose name starts with `prefix` has handled a record after `line`.
    pub fn check_reads(&self, prefix: &str, line: u64) -> Result<(), String> {
        let reads = self.last_handled.iter().any(|(member, last)| member.starts_with(prefix) && *last > line);
        if reads { Ok(()) } else { Err(format!("{prefix} handles nothing")) }
    }

    /// Checks that the journal has a hand-over, without which the other checks prove nothing.
    pub fn check_exercised(&self) -> Result<(), String> {
        if self.readers.hand_overs() == 0 {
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
