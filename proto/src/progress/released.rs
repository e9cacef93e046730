//! The output that is released and not stored yet.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use super::OVERHEAD;
use super::staging::{Role, Staged};

/// The capacity that an idle claim keeps, in records.
const IDLE_CAPACITY: usize = 64;

/// The released records of a claim, numbered in the order of their release, from the first that is not stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Released {
    records: VecDeque<Entry>,
    /// The size of each record, or 0 once it is stored. Every stored batch scans these, so they are kept dense.
    sizes: VecDeque<u32>,
    /// The inputs of the unstored dead letters and retries, by their numbers.
    letters: BTreeMap<u64, i64>,
    /// The numbers of the unstored records that were emitted as totals.
    totals: BTreeSet<u64>,
    first: u64,
    /// The number of the first record that the writer has not taken.
    taken: u64,
    untaken_bytes: usize,
    memory: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Entry {
    input: i64,
    holds: i64,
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
        Some(self.records.get(number.checked_sub(self.first)? as usize)?.input)
    }

    /// The position that no commit may pass, if any record is not stored.
    pub fn holds(&self) -> Option<i64> {
        Some(self.records.front()?.holds)
    }

    /// An input before `offset` whose output is not stored.
    pub fn unstored_before(&self, offset: i64) -> Option<i64> {
        let mut candidates = self.records.iter().take_while(|it| it.holds < offset).zip(&self.sizes);
        Some(candidates.find(|(it, size)| **size > 0 && it.input < offset)?.0.input)
    }

    /// The inputs of the unstored dead letters and retries, by their numbers.
    #[inline]
    pub fn letters(&self) -> &BTreeMap<u64, i64> {
        &self.letters
    }

    /// Whether every unstored record is a dead letter or a retry.
    pub fn has_only_letters(&self) -> bool {
        self.sizes.iter().filter(|size| **size > 0).count() == self.letters.len()
    }

    /// The number of the first untaken record that is a letter, or that is no letter.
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
        self.untaken_bytes + (self.numbers().end - self.taken) as usize * OVERHEAD
    }

    #[inline]
    pub(super) fn push(&mut self, Staged { input, size, role }: Staged, holds: i64) {
        match role {
            Role::Result => {}
            Role::Letter => _ = self.letters.insert(self.numbers().end, input),
            Role::Total => _ = self.totals.insert(self.numbers().end),
        }

        self.records.push_back(Entry { input, holds });
        self.sizes.push_back(size);
        self.untaken_bytes += size as usize;
        self.memory += size as usize + OVERHEAD;
    }

    pub(super) fn was_emitted_as_total(&self, number: u64) -> bool {
        self.totals.contains(&number)
    }

    pub(super) fn hold_at(&mut self, position: i64) {
        self.records.iter_mut().for_each(|it| it.holds = position);
    }

    /// The number of the first untaken record that was released together with the output of `input`.
    pub fn group_of(&self, input: i64) -> Option<u64> {
        let mut untaken = self.records.range(self.index(self.taken)..).zip(self.taken..);
        let holds = untaken.clone().find(|(it, _)| it.input >= input)?.0.holds;
        Some(untaken.find(|(it, _)| it.holds == holds)?.1)
    }

    /// The number of the first record after at least `bytes` of the untaken ones, before which a cut may end.
    pub fn group_after(&self, mut bytes: usize) -> Option<u64> {
        if self.untaken_bytes <= bytes {
            return None;
        }
        let (start, mut group) = (self.index(self.taken), None);
        for ((record, size), number) in
            self.records.range(start..).zip(self.sizes.range(start..)).zip(self.taken..)
        {
            if group.replace(record.holds) != Some(record.holds) && bytes == 0 {
                return Some(number);
            }
            bytes = bytes.saturating_sub(*size as usize);
        }
        None
    }

    /// The position before the records that were released together with this one.
    pub fn position_of(&self, number: u64) -> Option<i64> {
        Some(self.records.get(number.checked_sub(self.first)? as usize)?.holds)
    }

    fn index(&self, number: u64) -> usize {
        (number - self.first) as usize
    }

    /// Hands over the records before the number `end`, or all. Returns their numbers and their size.
    pub(super) fn take(&mut self, end: Option<u64>) -> (Range<u64>, usize) {
        let numbers = self.taken..end.unwrap_or(self.numbers().end);
        let sizes = self.sizes.range(self.index(numbers.start)..self.index(numbers.end));
        let bytes = end.map_or(self.untaken_bytes, |_| sizes.map(|size| *size as usize).sum());
        self.taken = numbers.end;
        self.untaken_bytes -= bytes;
        (numbers, bytes)
    }

    /// Returns the inputs of the letters among these records.
    pub(super) fn stored(&mut self, numbers: impl Iterator<Item = u64>) -> Vec<i64> {
        let mut letters = Vec::new();
        for number in numbers {
            self.memory -= std::mem::take(&mut self.sizes[(number - self.first) as usize]) as usize;
            if !self.letters.is_empty() {
                letters.extend(self.letters.remove(&number));
            }
            if !self.totals.is_empty() {
                self.totals.remove(&number);
            }
        }
        let done = self.sizes.iter().take_while(|size| **size == 0).count();
        self.sizes.drain(..done);
        self.records.drain(..done);
        if self.records.is_empty() {
            self.records.shrink_to(IDLE_CAPACITY);
            self.sizes.shrink_to(IDLE_CAPACITY);
        }
        self.first += done as u64;
        self.memory -= done * OVERHEAD;
        letters
    }
}
