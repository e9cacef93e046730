//! The dead letters and retries that later records of a partition wait for.
//!
//! Record 10 is dead-lettered, and the handler then stores record 11 together with the offset 12. After a
//! crash, the application ignores record 10 as a repeat. Its letter must therefore be safe before record 11
//! is delivered.

use std::collections::BTreeSet;

/// The inputs whose letters are awaited: until they are stored or, with transactions, committed.
#[derive(Default, PartialEq, Eq)]
pub(crate) struct LetterWaits {
    /// All later records of the partition wait for these.
    of_partition: BTreeSet<i64>,
    /// These keep their place among the records in flight, so only the later records of their key wait.
    of_key: BTreeSet<i64>,
    /// All later records wait for these too. They are written outside the transactions, and need no commit.
    written_alone: BTreeSet<i64>,
}

impl LetterWaits {
    pub(super) fn begin(&mut self, input: i64) {
        self.of_partition.insert(input);
    }

    pub(crate) fn begin_alone(&mut self, input: i64) {
        self.written_alone.insert(input);
    }

    pub(crate) fn end_alone(&mut self, input: i64) {
        self.written_alone.remove(&input);
    }

    #[inline]
    pub(super) fn has_letter_written_alone(&self) -> bool {
        !self.written_alone.is_empty()
    }

    /// Lets other records pass the letter, because a driver holds back those of its key. Returns `false` if
    /// the letter is not awaited.
    pub(crate) fn narrow_to_key(&mut self, input: i64) -> bool {
        let is_awaited = self.of_partition.remove(&input);
        if is_awaited {
            self.of_key.insert(input);
        }
        is_awaited
    }

    /// Undoes [`narrow_to_key`](Self::narrow_to_key), because the driver no longer holds the key.
    pub(crate) fn widen_to_partition(&mut self, input: i64) {
        if self.of_key.remove(&input) {
            self.of_partition.insert(input);
        }
    }

    pub(super) fn end(&mut self, input: i64) {
        self.of_partition.remove(&input);
        self.of_key.remove(&input);
    }

    /// Ends the waits for all inputs before `offset`.
    pub(super) fn end_before(&mut self, offset: i64) {
        self.of_partition = self.of_partition.split_off(&offset);
        self.of_key = self.of_key.split_off(&offset);
    }

    /// Whether the later records of this input's key still wait for its letter.
    pub(crate) fn holds_key(&self, input: i64) -> bool {
        self.of_key.contains(&input)
    }

    /// The first input that all later records wait for.
    #[inline]
    pub(super) fn barrier(&self) -> Option<i64> {
        self.of_partition.first().into_iter().chain(self.written_alone.first()).min().copied()
    }

    /// The first input with a letter in the claim's output that any record may wait for.
    pub(super) fn first(&self) -> Option<i64> {
        self.of_partition.first().into_iter().chain(self.of_key.first()).min().copied()
    }
}
