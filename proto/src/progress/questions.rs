//! What the machine can be asked. No method here changes it.

use std::collections::BTreeSet;
use std::ops::Range;

use super::cuts::Cuts;
use super::postponed::Action;
use super::{Attempt, GivenUp, NO_REPLAY, Progress, Released};

impl Progress {
    /// The first offset that is not handled or pulled.
    #[inline]
    pub fn acked(&self) -> i64 {
        self.acked
    }

    /// The first offset that is not handled, or is deferred or open, or waits behind a commit barrier.
    #[inline]
    pub fn finished(&self) -> i64 {
        let first_unfinished = self.first_unfinished();

        match &self.cuts {
            Some(Cuts { barrier: Some(barrier), .. }) if first_unfinished <= barrier.until_input => {
                barrier.position
            }
            _ => first_unfinished,
        }
    }

    /// Like [`finished`](Self::finished), but ignores a commit barrier.
    #[inline]
    fn first_unfinished(&self) -> i64 {
        let first_waiting = match self.deferred {
            Some(deferred) => Some(deferred.first),
            None => self.open.first().copied(),
        };

        first_waiting.map_or(self.acked, |first| first.min(self.acked))
    }

    /// The first offset that is not finished or whose output is not stored. Without transactions, a commit
    /// stores it.
    pub fn settled(&self) -> i64 {
        match self.released.holds() {
            Some(held_at) => held_at.min(self.finished()),
            None => self.finished(),
        }
    }

    /// With transactions, the offset that a commit stores.
    pub fn last_cut(&self) -> Option<i64> {
        self.cuts.map(|cuts| cuts.last_cut)
    }

    /// Whether a cut has gone to a transaction since the commit at `committed`. Unless that transaction
    /// commits, the claim must be [renewed](Self::renewed).
    pub fn is_cut_since(&self, committed: i64) -> bool {
        self.cuts.is_some_and(|cuts| cuts.last_cut != committed || cuts.has_uncommitted_output)
    }

    /// Whether finished records or their output wait for a transaction.
    pub fn is_ahead_of(&self, committed: i64) -> bool {
        let Some(cuts) = self.cuts else { return false };

        cuts.released > committed || cuts.has_uncommitted_output || self.released.holds().is_some()
    }

    /// Whether a transaction may already have the offset after `input`, so that further output would miss it.
    #[inline]
    pub(crate) fn is_cut_after(&self, input: i64) -> bool {
        self.cuts.as_ref().is_some_and(|cuts| (cuts.replayed..cuts.released).contains(&input))
    }

    /// The position before which delivered records are replayed.
    #[inline]
    pub fn replayed(&self) -> i64 {
        self.cuts.as_ref().map_or(NO_REPLAY, |cuts| cuts.replayed)
    }

    /// Whether a commit of the offset after these would pass no other unsettled record, and take no later
    /// one's output.
    pub fn is_next(&self, offsets: &Range<i64>) -> bool {
        let settled = self.settled();
        if !offsets.contains(&settled) {
            return false;
        }

        self.cuts.is_none_or(|cuts| cuts.released == settled && self.released.holds().is_none())
    }

    /// Whether records wait for a receipt or a flush.
    #[inline]
    pub fn is_deferring(&self) -> bool {
        self.deferred.is_some() || self.deferring.is_some() || self.is_tied()
    }

    /// Whether a commit barrier is in force: receipts have no effect until a later record has finished,
    /// because its output may be their total.
    #[inline]
    pub fn is_tied(&self) -> bool {
        self.finished() < self.first_unfinished()
    }

    /// Whether the next acknowledgement should be reported at once, because output or a receipt may wait for
    /// it.
    #[inline]
    pub fn awaits_ack(&self) -> bool {
        self.staged_memory() > 0 || self.postponed.has_actions()
    }

    /// Whether the running call has acknowledged a receipt, or has emitted the result of deferred records.
    ///
    /// The call of record 9 emits the sum of 0 to 8, clears the sum in its actor, and then fails. The machine
    /// drops the output, but cannot restore the actor's sum, so a retry of record 9 alone would lose it.
    pub fn call_has_closed_window(&self) -> bool {
        self.postponed.actions().iter().any(|action| match action {
            Action::Receipt(_) => true,
            Action::Emit { .. } => self.deferred.is_some() && self.is_for_deferred_records(action),
        })
    }

    /// Whether the released record with this number may be the result of several inputs. With records 0 to 8
    /// deferred, that holds for:
    ///
    /// - output without an input, and that of [`emit_total`](Self::emit_total);
    /// - output that a timer or a later call emits for one of them, such as record 8;
    /// - output that the call of record 9 emits for 9, if it also acknowledges any of them and emits no other
    ///   total.
    pub fn is_total(&self, number: u64) -> bool {
        let is_letter = self.released.letters().contains_key(&number);
        let input_has_totals =
            self.released.input_of(number).is_some_and(|input| self.inputs_with_totals.contains(&input));

        self.released.was_emitted_as_total(number) || (input_has_totals && !is_letter)
    }

    /// The first input whose staged output another input has overtaken.
    pub fn first_overtaken(&self) -> Option<i64> {
        self.staging.first_overtaken()
    }

    /// The attempt to which a record belongs that is delivered now.
    #[inline]
    pub fn attempt(&self) -> Attempt {
        self.ended.next()
    }

    /// The pulled records that wait for their acknowledgement.
    #[inline]
    pub fn open_records(&self) -> &BTreeSet<i64> {
        &self.open
    }

    /// The records that are not delivered again.
    pub fn given_up(&self) -> &GivenUp {
        &self.given_up
    }

    /// The released output that is not stored yet.
    #[inline]
    pub fn released(&self) -> &Released {
        &self.released
    }

    /// The memory of the output that is not released.
    #[inline]
    pub fn staged_memory(&self) -> usize {
        self.staging.memory() + self.postponed.memory()
    }

    #[inline]
    pub(super) fn is_transactional(&self) -> bool {
        self.cuts.is_some()
    }
}
