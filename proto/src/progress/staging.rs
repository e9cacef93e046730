//! The encoded records that a partition's handler has emitted, until the writer takes them.
//!
//! If inputs finish in the order in which they emit, a release only moves a mark in the buffer. If 5 and 6
//! have emitted and 6 finishes first, 5 is *overtaken*: the staged records are copied to a map, from which
//! any input can be released.

use std::collections::{BTreeMap, VecDeque};
use std::mem::replace;
use std::ops::Range;

use super::RECORD_OVERHEAD;

/// The size at which a buffer is handed over instead of grown.
const BLOCK_SIZE: usize = 56 << 10;

/// The key of a staged record, which sorts by input, and then in the order in which that input has emitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Key {
    input: i64,
    index: u32,
}

impl Key {
    /// The lowest key of an input, which is reserved for its dead letter or retry.
    fn first_of(input: i64) -> Self {
        Self { input, index: 0 }
    }
}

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
    /// Earlier buffers, which hold only released records.
    full_blocks: VecDeque<Vec<u8>>,
    /// Released records, followed by those of `tail`.
    buffer: Vec<u8>,
    /// The size of the released records at the start of `buffer`.
    released_bytes: usize,
    /// The records at the end of `buffer` that are not released yet, in the order of their bytes.
    tail: Vec<Staged>,
    /// Staged records that another input has overtaken, and letters.
    overtaken: BTreeMap<Key, Overtaken>,
    overtaken_bytes: usize,
}

impl Staging {
    #[inline]
    pub(super) fn stage(&mut self, input: i64, role: Role, encode: impl FnOnce(&mut Vec<u8>)) {
        if self.released_bytes >= BLOCK_SIZE && self.tail.is_empty() {
            self.next_block();
        }

        let start = self.buffer.len();
        encode(&mut self.buffer);

        let size = (self.buffer.len() - start) as u32;
        self.tail.push(Staged { input, size, role });
    }

    fn next_block(&mut self) {
        let empty = Vec::with_capacity(BLOCK_SIZE.next_power_of_two());
        let full = replace(&mut self.buffer, empty);

        self.full_blocks.push_back(full);
        self.released_bytes = 0;
    }

    /// Stages the dead letter or retry of `input`, in place of an earlier one, which it returns.
    pub(super) fn stage_letter(&mut self, input: i64, letter: &[u8]) -> Option<Vec<u8>> {
        self.overtaken_bytes += letter.len();

        let letter = Overtaken { role: Role::Letter, bytes: letter.into() };
        let replaced = self.overtaken.insert(Key::first_of(input), letter)?;

        self.overtaken_bytes -= replaced.bytes.len();
        Some(replaced.bytes.into())
    }

    /// Releases the records of these inputs, and passes each to `on_released`.
    #[inline]
    pub(super) fn release(&mut self, inputs: Range<i64>, mut on_released: impl FnMut(Staged)) {
        let releases_all =
            self.overtaken.is_empty() && self.tail.iter().all(|staged| inputs.contains(&staged.input));

        if releases_all {
            self.tail.drain(..).for_each(on_released);
        } else {
            let keep_none = |_| false;
            for (key, Overtaken { role, bytes }) in self.remove(inputs, &keep_none) {
                on_released(Staged { input: key.input, size: bytes.len() as u32, role });

                if self.buffer.len() >= BLOCK_SIZE {
                    self.next_block();
                }
                self.buffer.extend_from_slice(&bytes);
            }
        }

        self.released_bytes = self.buffer.len();
    }

    /// Removes and returns the staged records of these inputs, except those of an input that `is_kept`.
    pub(super) fn discard(&mut self, inputs: Range<i64>, is_kept: impl Fn(i64) -> bool) -> Vec<Vec<u8>> {
        let removed = self.remove(inputs, &is_kept);
        removed.into_iter().map(|(_, record)| record.bytes.into()).collect()
    }

    /// Moves the tail to the map, so that the staged records are released in the order of their inputs.
    pub(super) fn sort(&mut self) {
        let mut start = self.released_bytes;
        for Staged { input, size, role } in self.tail.drain(..) {
            let letter_key = Key::first_of(input);
            let mut of_same_input = self.overtaken.range(letter_key..Key::first_of(input + 1));
            let previous = of_same_input.next_back().map_or(letter_key, |(key, _)| *key);

            let end = start + size as usize;
            let record = Overtaken { role, bytes: self.buffer[start..end].into() };
            self.overtaken.insert(Key { input, index: previous.index + 1 }, record);
            start = end;
        }

        self.overtaken_bytes += start - self.released_bytes;
        self.buffer.truncate(self.released_bytes);
    }

    /// Removes the staged records of these inputs in their order, except those of an input that `is_kept`.
    fn remove(&mut self, inputs: Range<i64>, is_kept: &dyn Fn(i64) -> bool) -> Vec<(Key, Overtaken)> {
        self.sort();

        let mut removed = Vec::new();
        let mut from = Key::first_of(inputs.start);
        let end = Key::first_of(inputs.end);
        while let Some((&key, _)) = self.overtaken.range(from..end).find(|(key, _)| !is_kept(key.input)) {
            if let Some(record) = self.overtaken.remove(&key) {
                self.overtaken_bytes -= record.bytes.len();
                removed.push((key, record));
            }
            from = key;
        }

        removed
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.tail.is_empty() && self.overtaken.is_empty()
    }

    /// The memory of the records that are not released.
    #[inline]
    pub(super) fn memory(&self) -> usize {
        let tail_bytes = self.buffer.len() - self.released_bytes;
        let records = self.tail.len() + self.overtaken.len();

        self.overtaken_bytes + tail_bytes + records * RECORD_OVERHEAD
    }

    /// The first input whose records another input has overtaken.
    pub(super) fn first_overtaken(&self) -> Option<i64> {
        self.overtaken.keys().next().map(|key| key.input)
    }

    /// The last input that `counts` and has staged a record.
    pub(super) fn last_input(&self, counts: impl Fn(i64) -> bool) -> Option<i64> {
        let in_map = self.overtaken.keys().map(|key| key.input).rfind(|input| counts(*input));
        let in_tail = self.tail.iter().map(|staged| staged.input).filter(|input| counts(*input));

        in_tail.chain(in_map).max()
    }

    /// Removes the first `bytes` of the released records.
    pub(super) fn take(&mut self, mut bytes: usize) -> Vec<Vec<u8>> {
        let mut taken = Vec::new();
        while bytes > 0 {
            let mut block = match self.full_blocks.pop_front() {
                Some(block) => block,
                None => {
                    assert!(bytes <= self.released_bytes, "only released records are taken");
                    self.split_off_released()
                }
            };

            if bytes < block.len() {
                let rest = block.split_off(bytes);
                self.full_blocks.push_front(rest);
            }

            bytes -= block.len();
            taken.push(block);
        }

        taken
    }

    /// Removes the released records from the buffer, without copying them.
    fn split_off_released(&mut self) -> Vec<u8> {
        let staged = self.buffer.split_off(self.released_bytes);
        self.released_bytes = 0;

        replace(&mut self.buffer, staged)
    }
}
