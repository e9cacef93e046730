//! The encoded records that a partition's handler has emitted, until the writer takes them.
//!
//! If inputs finish in the order in which they emit, a release only moves a mark in the buffer.

use std::collections::{BTreeMap, VecDeque};
use std::mem::{replace, take};
use std::ops::Range;

use super::OVERHEAD;

/// The size at which a buffer is handed over instead of grown.
const BLOCK: usize = 56 << 10;
/// The place of a dead letter or a retry among the records of its input.
const LETTER: u32 = 0;

/// The input offset of a record, and its order within that input.
type Place = (i64, u32);

/// What an output record is to its input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Role {
    /// The handler has emitted the record for this input.
    Result,
    /// The input's dead letter or retry.
    Letter,
    /// The result of several inputs, which is only filed under this one.
    Total,
}

/// An output record without its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Staged {
    pub(super) input: i64,
    pub(super) size: u32,
    pub(super) role: Role,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Overtaken {
    role: Role,
    bytes: Box<[u8]>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Staging {
    full: VecDeque<Vec<u8>>,
    /// Released records, followed by those of `tail`.
    buffer: Vec<u8>,
    released: usize,
    /// The staged records in `buffer`.
    tail: Vec<Staged>,
    /// Staged records that another input has overtaken, and letters.
    overtaken: BTreeMap<Place, Overtaken>,
    overtaken_bytes: usize,
}

impl Staging {
    #[inline]
    pub(super) fn stage(&mut self, input: i64, role: Role, encode: impl FnOnce(&mut Vec<u8>)) {
        if self.released >= BLOCK && self.tail.is_empty() {
            self.next_block();
        }
        let start = self.buffer.len();
        encode(&mut self.buffer);
        self.tail.push(Staged { input, size: (self.buffer.len() - start) as u32, role });
    }

    fn next_block(&mut self) {
        self.full.push_back(replace(&mut self.buffer, Vec::with_capacity(BLOCK.next_power_of_two())));
        self.released = 0;
    }

    pub(super) fn stage_letter(&mut self, input: i64, letter: &[u8]) {
        self.overtaken_bytes += letter.len();

        let letter = Overtaken { role: Role::Letter, bytes: letter.into() };
        if let Some(replaced) = self.overtaken.insert((input, LETTER), letter) {
            self.overtaken_bytes -= replaced.bytes.len();
        }
    }

    /// Releases the records of these inputs, and passes each to `released`.
    #[inline]
    pub(super) fn release(&mut self, inputs: Range<i64>, mut released: impl FnMut(Staged)) {
        if self.overtaken.is_empty() && self.tail.iter().all(|staged| inputs.contains(&staged.input)) {
            self.tail.drain(..).for_each(released);
        } else {
            for ((input, _), Overtaken { role, bytes }) in self.remove(inputs, &|_| false) {
                released(Staged { input, size: bytes.len() as u32, role });
                if self.buffer.len() >= BLOCK {
                    self.next_block();
                }
                self.buffer.extend_from_slice(&bytes);
            }
        }
        self.released = self.buffer.len();
    }

    /// Drops the staged records of these inputs, except those of an input that `is_kept`.
    pub(super) fn discard(&mut self, inputs: Range<i64>, is_kept: impl Fn(i64) -> bool) {
        self.remove(inputs, &is_kept);
    }

    /// Empties the tail, so that the staged records are released in the order of their inputs.
    pub(super) fn sort(&mut self) {
        let mut at = self.released;
        for Staged { input, size, role } in self.tail.drain(..) {
            let last = self.overtaken.range((input, 0)..(input + 1, 0)).next_back();
            let index = last.map_or(LETTER, |((_, index), _)| *index) + 1;
            let end = at + size as usize;
            self.overtaken.insert((input, index), Overtaken { role, bytes: self.buffer[at..end].into() });
            at = end;
        }
        self.overtaken_bytes += at - self.released;
        self.buffer.truncate(self.released);
    }

    fn remove(&mut self, inputs: Range<i64>, is_kept: &dyn Fn(i64) -> bool) -> Vec<(Place, Overtaken)> {
        self.sort();
        let (mut removed, mut from) = (Vec::new(), (inputs.start, 0));
        while let Some((&key, _)) = self.overtaken.range(from..(inputs.end, 0)).find(|(it, _)| !is_kept(it.0))
        {
            removed.extend(self.overtaken.remove(&key).map(|record| (key, record)));
            from = key;
        }
        self.overtaken_bytes -= removed.iter().map(|(_, record)| record.bytes.len()).sum::<usize>();
        removed
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.tail.is_empty() && self.overtaken.is_empty()
    }

    /// The memory of the records that are not released.
    #[inline]
    pub(super) fn memory(&self) -> usize {
        let records = self.tail.len() + self.overtaken.len();
        self.overtaken_bytes + self.buffer.len() - self.released + records * OVERHEAD
    }

    /// The first input whose records another input has overtaken.
    pub(super) fn first_overtaken(&self) -> Option<i64> {
        self.overtaken.keys().next().map(|(input, _)| *input)
    }

    /// The last input that `counts` and has staged a record.
    pub(super) fn last_input(&self, counts: impl Fn(i64) -> bool) -> Option<i64> {
        let overtaken = self.overtaken.keys().map(|(input, _)| *input).rfind(|input| counts(*input));
        self.tail.iter().map(|staged| staged.input).filter(|input| counts(*input)).chain(overtaken).max()
    }

    /// Removes the first `bytes` of the released records.
    pub(super) fn take(&mut self, mut bytes: usize) -> Vec<Vec<u8>> {
        let mut taken = Vec::new();
        while bytes > 0 {
            let mut block = self.full.pop_front().unwrap_or_else(|| {
                assert!(bytes <= self.released, "only released records are taken");
                let staged = self.buffer.split_off(take(&mut self.released));
                replace(&mut self.buffer, staged)
            });
            if bytes < block.len() {
                self.full.push_front(block.split_off(bytes));
            }
            bytes -= block.len();
            taken.push(block);
        }
        taken
    }
}
