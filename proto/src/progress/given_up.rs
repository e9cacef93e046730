//! The records that were skipped, dead-lettered or moved to a retry topic, which a redelivery omits.

use std::collections::BTreeMap;

/// How many records are remembered after they have finished, for actors that start at an earlier offset.
const MOST_FINISHED: usize = 1 << 10;
/// The limit for delivered records. One that is forgotten is delivered again, and meets the failure policy again.
const MOST: usize = 1 << 16;

/// A record that is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Omission {
    /// The offset after the record, or after its batch if that is unreadable.
    pub next: i64,
    /// The record's leader epoch. After a truncation, another record can have the same offset.
    pub epoch: Option<i32>,
    /// The record's dead letter is output of the claim, which loses it unless it is stored or its transaction commits.
    pub has_staged_letter: bool,
}

/// The records that a claim has given up, by offset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct GivenUp(BTreeMap<i64, Omission>);

impl GivenUp {
    /// The first such record at or after `offset`.
    pub fn first_from(&self, offset: i64) -> Option<i64> {
        self.0.range(offset..).next().map(|(offset, _)| *offset)
    }

    /// Whether the record at `offset` is given up.
    pub fn contains(&self, offset: i64) -> bool {
        self.0.contains_key(&offset)
    }

    pub(super) fn insert(&mut self, offset: i64, omission: Omission, finished: i64, is_delivered: bool) {
        while self.0.len() >= MOST_FINISHED && self.first_from(i64::MIN) < Some(finished) {
            self.0.pop_first();
        }
        if !is_delivered || self.0.len() < MOST || self.first_from(i64::MIN) > Some(offset) {
            self.0.entry(offset).or_insert(omission);
        }
    }

    pub(super) fn letter_stored(&mut self, offset: i64) {
        self.0.entry(offset).and_modify(|it| it.has_staged_letter = false);
    }

    pub(super) fn confirm(&mut self, offset: i64, epoch: Option<i32>) -> Option<i64> {
        let omission = *self.0.get(&offset)?;
        if omission.epoch.zip(epoch).is_some_and(|(then, now)| then != now) {
            self.0.remove(&offset);
            return None;
        }
        Some(omission.next)
    }

    pub(super) fn without_letters_from(&self, position: i64) -> Self {
        let mut kept = self.clone();
        kept.0.retain(|offset, it| *offset < position || !it.has_staged_letter);
        kept
    }
}
