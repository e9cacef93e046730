//! The records that were skipped, dead-lettered or moved to a retry topic, which a redelivery omits.

use std::collections::BTreeMap;

/// How many records are remembered after they have finished, for actors that start at an earlier offset.
const MAX_FINISHED: usize = 1 << 10;
/// The number of remembered records from which further failures of a handler may go unrecorded. Such a record
/// can be delivered again, and then meets the failure policy again.
const MAX_DELIVERED: usize = 1 << 16;

/// A record that is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Omission {
    /// The offset after the record, or after its batch if that is unreadable.
    pub next: i64,
    /// The record's leader epoch. After a truncation, another record can have the same offset.
    pub epoch: Option<i32>,
    /// The record's dead letter is in the claim's outbox. It is lost with the claim, unless it is stored
    /// first or, with transactions, committed.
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
    pub(crate) fn contains(&self, offset: i64) -> bool {
        self.0.contains_key(&offset)
    }

    /// Remembers a record that a handler has failed on, unless the limit is reached and earlier records are
    /// remembered.
    pub(super) fn insert_delivered(&mut self, offset: i64, omission: Omission, finished: i64) {
        self.forget_finished(finished);

        let has_room = self.0.len() < MAX_DELIVERED;
        if has_room || self.first().is_some_and(|first| offset < first) {
            self.0.entry(offset).or_insert(omission);
        }
    }

    /// Remembers a record that no handler may get. There is no limit, because forgetting it would deliver it.
    pub(super) fn insert_excluded(&mut self, offset: i64, omission: Omission, finished: i64) {
        self.forget_finished(finished);
        self.0.entry(offset).or_insert(omission);
    }

    fn forget_finished(&mut self, finished: i64) {
        while self.0.len() >= MAX_FINISHED && self.first().is_some_and(|first| first < finished) {
            self.0.pop_first();
        }
    }

    fn first(&self) -> Option<i64> {
        self.0.keys().next().copied()
    }

    pub(super) fn letter_stored(&mut self, offset: i64) {
        if let Some(omission) = self.0.get_mut(&offset) {
            omission.has_staged_letter = false;
        }
    }

    /// The offset at which delivery continues, if the record at `offset` is the one that was given up.
    pub(super) fn confirm(&mut self, offset: i64, epoch: Option<i32>) -> Option<i64> {
        let omission = *self.0.get(&offset)?;

        // Record 8 of epoch 3 was skipped, the log was truncated, and epoch 4 has written a new record 8.
        if let Some(given_up_epoch) = omission.epoch
            && let Some(fetched_epoch) = epoch
            && given_up_epoch != fetched_epoch
        {
            self.0.remove(&offset);
            return None;
        }

        Some(omission.next)
    }

    /// A copy without the records from `position` on whose letters may be lost.
    pub(super) fn without_letters_from(&self, position: i64) -> Self {
        let mut kept = self.clone();
        kept.0.retain(|offset, omission| *offset < position || !omission.has_staged_letter);

        kept
    }
}
