//! Keeps a record from getting a second letter, when an offset that the application has stored makes a
//! transactional claim deliver it again. The commits pass the list on to the next owner.

use std::sync::Mutex;

use kafka_troupe_proto::group::start::LetterRuns;

use super::{LetterNote, OwnedPartition};
use crate::base::sync::lock;

/// The last records whose letters are stored and committed.
#[derive(Debug, Default)]
pub(crate) struct WrittenLetters(Mutex<LetterRuns>);

impl WrittenLetters {
    pub(crate) fn inherit(&self, letters: LetterRuns) {
        *lock(&self.0) = letters;
    }

    pub(crate) fn all(&self) -> LetterRuns {
        lock(&self.0).clone()
    }

    /// Lets the records from `offset` on get letters again, because the application has sought there, or the
    /// topic is a new one.
    pub(super) fn forget_from(&self, offset: i64) {
        lock(&self.0).forget_from(offset);
    }
}

impl OwnedPartition {
    /// Without transactions letters repeat anyway, and durable state commits together with its letters.
    fn lists_letters(&self) -> bool {
        self.is_transactional() && self.waits_for_letters() && !self.has_state()
    }

    /// Whether an earlier delivery of the letter's record is known to have had a letter.
    pub(crate) fn has_earlier_letter(&self, letter: &dyn LetterNote) -> bool {
        let input = letter.input();
        self.is_transactional() && lock(&self.start.letters.0).contains(input.offset, input.epoch)
    }

    /// Notes a letter that was written outside the transactions, and so has no commit that lists it.
    pub(crate) fn note_letter_written_alone(&self, letter: &dyn LetterNote) {
        if self.lists_letters() {
            self.note_written_letter(letter);
            self.start.new_notes.announce();
        }
    }

    /// Notes a letter that is stored and, if it belongs to a transaction, committed.
    pub(super) fn note_written_letter(&self, letter: &dyn LetterNote) {
        let input = letter.input();
        let is_of_this_topic = input.incarnation == self.commits.incarnation.number();

        if self.lists_letters() && is_of_this_topic && !self.commits.incarnation.is_outdated() {
            lock(&self.start.letters.0).insert(input.offset, input.epoch);
        }
    }

    /// The letters that exist once the transaction with the cut at `offset` has committed.
    pub(crate) fn letters_with_cut(&self, offset: i64) -> LetterRuns {
        let mut letters = self.start.letters.all();
        if !self.lists_letters() {
            return letters;
        }

        let incarnation = self.commits.incarnation.number();
        for input in self.positions.with(|outbox| outbox.inputs_of_uncommitted_letters()) {
            if input.offset < offset && input.incarnation == incarnation {
                letters.insert(input.offset, input.epoch);
            }
        }
        letters
    }

    /// Identifies the fetched record at `offset` for its letter.
    pub(crate) fn letter_input(&self, offset: i64) -> LetterInput {
        let epoch = self.evidence.epoch_before(offset + 1);
        LetterInput { offset, epoch, incarnation: self.commits.incarnation.number() }
    }
}

/// The record that a letter stands for. After a truncation or a recreation, its offset holds another.
#[derive(Clone, Copy)]
pub(crate) struct LetterInput {
    pub(crate) offset: i64,
    epoch: Option<i32>,
    incarnation: u64,
}
