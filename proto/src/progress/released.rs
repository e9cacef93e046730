//! The output that is released and not stored yet.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::replace;
use std::ops::Range;

use super::RECORD_OVERHEAD;
use super::seals::Seals;
use super::staging::{Role, Staged};

/// The capacity that an idle claim keeps, in records.
const IDLE_CAPACITY: usize = 64;

/// The value in [`Released::sizes`] that marks a record as stored. It is no real size, because no encoded
/// record is empty.
const STORED: u32 = 0;

/// The released records of a claim, numbered in the order of their release, from the first that is not
/// stored.
///
/// Records that were released together form a *group*, and hold commits at the same position. A cut never
/// divides a group, because no offset lies between its records. Each seal is a group of its own, even if it
/// moves no position.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Released {
    records: VecDeque<Entry>,
    /// The size of each record, or [`STORED`] once it is stored. Every stored batch scans these, so they are
    /// kept dense.
    sizes: VecDeque<u32>,
    /// The inputs of the unstored dead letters and retries, by their numbers.
    letters: BTreeMap<u64, i64>,
    /// The numbers of the unstored records that were emitted as totals.
    totals: BTreeSet<u64>,
    /// The number of the front of `records` and `sizes`. That record is not stored yet, but later ones may
    /// be.
    first: u64,
    /// The number of the first record that the writer has not taken.
    taken: u64,
    untaken_bytes: usize,
    memory: usize,
    pub(super) seals: Seals,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Entry {
    input: i64,
    /// The position that no commit may pass until the record is stored.
    held_at: i64,
}

/// Consecutive records that the writer takes.
pub(super) struct TakenRecords {
    pub(super) numbers: Range<u64>,
    /// Their encoded size.
    pub(super) bytes: usize,
}

impl Released {
    /// The numbers from the first record that is not stored to the last that is released.
    #[inline]
    pub fn numbers(&self) -> Range<u64> {
        self.first..self.first + self.records.len() as u64
    }

    /// Whether the writer has taken the record with this number.
    pub fn is_taken(&self, number: u64) -> bool {
        number < self.taken
    }

    /// The input of the record with this number.
    pub fn input_of(&self, number: u64) -> Option<i64> {
        self.entry(number).map(|entry| entry.input)
    }

    /// The position that no commit may pass, if any record is not stored.
    pub fn holds(&self) -> Option<i64> {
        self.records.front().map(|entry| entry.held_at)
    }

    /// An input before `offset` whose output is not stored.
    pub fn unstored_before(&self, offset: i64) -> Option<i64> {
        for (entry, size) in self.records.iter().zip(&self.sizes) {
            if entry.held_at >= offset {
                break;
            }
            if *size != STORED && entry.input < offset {
                return Some(entry.input);
            }
        }

        None
    }

    /// The inputs of the unstored dead letters and retries, by their numbers.
    #[inline]
    pub fn letters(&self) -> &BTreeMap<u64, i64> {
        &self.letters
    }

    /// Whether every unstored record is a dead letter or a retry.
    pub fn has_only_letters(&self) -> bool {
        let unstored = self.sizes.iter().filter(|size| **size != STORED).count();
        unstored == self.letters.len()
    }

    /// The number of the first untaken letter if `is_letter`, and otherwise of the first other untaken
    /// record.
    pub fn next_untaken(&self, is_letter: bool) -> Option<u64> {
        (self.taken..self.numbers().end).find(|number| self.letters.contains_key(number) == is_letter)
    }

    /// The memory of the records, here or in the writer.
    #[inline]
    pub fn memory(&self) -> usize {
        self.memory
    }

    /// The memory of the records that the writer has not taken.
    #[inline]
    pub fn untaken_memory(&self) -> usize {
        let untaken_records = (self.numbers().end - self.taken) as usize;
        self.untaken_bytes + untaken_records * RECORD_OVERHEAD
    }

    #[inline]
    pub(super) fn push(&mut self, Staged { input, size, role }: Staged, held_at: i64) {
        match role {
            Role::Result => {}
            Role::Letter => {
                self.letters.insert(self.numbers().end, input);
            }
            Role::Total => {
                self.totals.insert(self.numbers().end);
            }
        }

        self.records.push_back(Entry { input, held_at });
        self.sizes.push_back(size);
        self.untaken_bytes += size as usize;
        self.memory += size as usize + RECORD_OVERHEAD;
    }

    pub(super) fn was_emitted_as_total(&self, number: u64) -> bool {
        self.totals.contains(&number)
    }

    pub(super) fn hold_at(&mut self, position: i64) {
        for entry in &mut self.records {
            entry.held_at = position;
        }
    }

    /// The number of the first untaken record that was released together with the output of `input`.
    pub fn group_of(&self, input: i64) -> Option<u64> {
        let mut untaken = self.records.range(self.index(self.taken)..);

        let output = untaken.clone().find(|entry| entry.input >= input)?;
        let group_start = untaken.position(|entry| entry.held_at == output.held_at)?;

        Some(self.taken + group_start as u64)
    }

    /// The number of the first record after at least `bytes` of the untaken ones, before which a cut may end.
    pub fn group_after(&self, mut bytes: usize) -> Option<u64> {
        if self.untaken_bytes <= bytes {
            return None;
        }

        let start = self.index(self.taken);
        let untaken = self.records.range(start..).zip(self.sizes.range(start..));

        let mut previous_group = None;
        for (number, (entry, size)) in (self.taken..).zip(untaken) {
            let starts_group = previous_group != Some(entry.held_at);
            if bytes == 0 && (starts_group || self.seals.ends_before(number)) {
                return Some(number);
            }

            previous_group = Some(entry.held_at);
            bytes = bytes.saturating_sub(*size as usize);
        }

        None
    }

    /// The position before the records that were released together with this one.
    pub fn position_of(&self, number: u64) -> Option<i64> {
        self.entry(number).map(|entry| entry.held_at)
    }

    fn entry(&self, number: u64) -> Option<&Entry> {
        let index = number.checked_sub(self.first)?;
        self.records.get(index as usize)
    }

    fn index(&self, number: u64) -> usize {
        (number - self.first) as usize
    }

    /// Hands over the records before the number `end`, or all.
    pub(super) fn take(&mut self, end: Option<u64>) -> TakenRecords {
        let numbers = self.taken..end.unwrap_or(self.numbers().end);
        let bytes = match end {
            Some(end) => {
                let sizes = self.sizes.range(self.index(self.taken)..self.index(end));
                sizes.map(|size| *size as usize).sum()
            }
            None => self.untaken_bytes,
        };

        self.taken = numbers.end;
        self.untaken_bytes -= bytes;
        self.seals.taken(numbers.end);

        TakenRecords { numbers, bytes }
    }

    /// Marks these records as stored. Returns the inputs of the letters among them.
    pub(super) fn stored(&mut self, numbers: impl Iterator<Item = u64>) -> Vec<i64> {
        let mut letter_inputs = Vec::new();
        for number in numbers {
            let index = self.index(number);
            let size = replace(&mut self.sizes[index], STORED);
            self.memory -= size as usize;

            if !self.letters.is_empty()
                && let Some(input) = self.letters.remove(&number)
            {
                letter_inputs.push(input);
            }
            if !self.totals.is_empty() {
                self.totals.remove(&number);
            }
        }

        self.forget_stored_prefix();

        letter_inputs
    }

    /// Brokers answer in any order. If records 1 and 2 are stored before 0, all three stay, and commits wait
    /// for 0.
    fn forget_stored_prefix(&mut self) {
        let stored = self.sizes.iter().take_while(|size| **size == STORED).count();

        self.sizes.drain(..stored);
        self.records.drain(..stored);
        self.first += stored as u64;
        self.memory -= stored * RECORD_OVERHEAD;

        if self.records.is_empty() {
            self.records.shrink_to(IDLE_CAPACITY);
            self.sizes.shrink_to(IDLE_CAPACITY);
        }
    }
}
