//! The encoded records that a partition's handler has emitted, until the writer takes them.
//!
//! A record is *staged* until its input succeeds, and then *released*. If inputs finish in the order in which they emit,
//! a release only moves a mark in the buffer.

use std::collections::BTreeMap;
use std::mem::{replace, take};
use std::ops::RangeInclusive;

/// The size at which a buffer is handed over instead of grown.
const BLOCK: usize = 56 << 10;

#[derive(Default)]
pub(super) struct Staging {
    full: Vec<Vec<u8>>,
    /// Released records, followed by those of `tail`.
    buffer: Vec<u8>,
    released: usize,
    /// The input offset and the size of each staged record in `buffer`.
    tail: Vec<(i64, usize)>,
    /// Staged records that another input has overtaken, by input offset.
    overtaken: BTreeMap<i64, Vec<Vec<u8>>>,
    overtaken_bytes: usize,
}

impl Staging {
    #[inline]
    pub(super) fn stage(&mut self, input: i64, encode: impl FnOnce(&mut Vec<u8>)) {
        if self.released >= BLOCK && self.tail.is_empty() {
            self.full.push(replace(&mut self.buffer, Vec::with_capacity(BLOCK.next_power_of_two())));
            self.released = 0;
        }
        let start = self.buffer.len();
        encode(&mut self.buffer);
        self.tail.push((input, self.buffer.len() - start));
    }

    pub(super) fn has_staged(&self) -> bool {
        !self.tail.is_empty() || !self.overtaken.is_empty()
    }

    /// Releases the records of these inputs, and calls `released` with the input and the size of each.
    #[inline]
    pub(super) fn release(&mut self, inputs: RangeInclusive<i64>, mut released: impl FnMut(i64, usize)) {
        if self.overtaken.is_empty() && self.tail.iter().all(|(input, _)| inputs.contains(input)) {
            self.tail.drain(..).for_each(|(input, size)| released(input, size));
        } else {
            while let Some((input, records)) = self.remove_first(inputs.clone()) {
                for record in records {
                    released(input, record.len());
                    self.buffer.extend(record);
                }
            }
        }
        self.released = self.buffer.len();
    }

    pub(super) fn discard(&mut self, inputs: RangeInclusive<i64>) {
        while self.remove_first(inputs.clone()).is_some() {}
    }

    /// Empties the tail, and removes the staged records of the first of these inputs that has any.
    fn remove_first(&mut self, inputs: RangeInclusive<i64>) -> Option<(i64, Vec<Vec<u8>>)> {
        let mut at = self.released;
        for (input, size) in self.tail.drain(..) {
            self.overtaken.entry(input).or_default().push(self.buffer[at..at + size].to_vec());
            at += size;
        }
        self.overtaken_bytes += at - self.released;
        self.buffer.drain(self.released..at);
        let first = *self.overtaken.range(inputs).next()?.0;
        let records = self.overtaken.remove(&first)?;
        self.overtaken_bytes -= records.iter().map(Vec::len).sum::<usize>();
        Some((first, records))
    }

    pub(super) fn staged_bytes(&self) -> usize {
        self.overtaken_bytes + self.buffer.len() - self.released
    }

    pub(super) fn last_input(&self) -> Option<i64> {
        self.tail.iter().map(|(input, _)| input).chain(self.overtaken.keys().next_back()).max().copied()
    }

    /// Removes the first `bytes` of the released records.
    pub(super) fn take_bytes(&mut self, bytes: usize) -> Vec<Vec<u8>> {
        if bytes == 0 {
            return Vec::new();
        }
        let mut taken = self.take().concat();
        self.full.push(taken.split_off(bytes));
        vec![taken]
    }

    /// Removes the released records.
    pub(super) fn take(&mut self) -> Vec<Vec<u8>> {
        let staged = self.buffer.split_off(take(&mut self.released));
        self.full.push(replace(&mut self.buffer, staged));
        take(&mut self.full)
    }
}
