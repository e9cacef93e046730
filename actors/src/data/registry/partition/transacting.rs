//! What a claim does only with `troupe.exactly.once`.

use std::sync::Arc;

use super::{NO_OFFSET, OwnedPartition};

impl OwnedPartition {
    /// Makes a new claim's output and offsets part of the transactions of this writer.
    pub(in crate::data::registry) fn transact(&self, writer: u32) {
        self.transactional_writer.get_or_init(|| writer);
        self.commits.set_rewind_position(self.positions.acked());
        self.positions.with(|outbox| outbox.progress.transact());
    }

    #[inline]
    pub(crate) fn is_transactional(&self) -> bool {
        self.transactional_writer.get().is_some()
    }

    /// Moves delivery from `from` to `offset`, but not past a record that is not finished. What finished
    /// records emit again is dropped. Returns `false` if the claim has moved meanwhile, or its stream is
    /// reading it.
    pub(crate) fn replay(&self, from: i64, offset: i64) -> bool {
        let is_idle = self.gate.end_round();
        if !is_idle {
            return false;
        }

        self.positions.replay(from, offset)
    }

    /// Whether the record at `offset` is delivered only to rebuild the state of the partition's actor.
    pub(crate) fn is_replayed(&self, offset: i64) -> bool {
        self.is_transactional() && offset < self.positions.progress(|progress| progress.replayed())
    }

    /// Whether `on_assigned` or the factory of the partition's actor may still choose the claim's first
    /// position.
    ///
    /// An offset reset must wait for that choice. Suppose that it committed 100, and the factory then
    /// chose 40. The records 40 to 99 would count as a replay, and their output would be dropped although it
    /// was never written.
    pub(crate) fn awaits_start_offset(&self) -> bool {
        let is_loading = self.settings.has_partition_actors && !self.actor.has_loaded();
        let may_choose = self.is_starting() || (is_loading && self.is_transactional());

        may_choose
            && self.positions.acked() == NO_OFFSET
            && self.commits.committed() == NO_OFFSET
            && self.commits.unanswered_reset(NO_OFFSET).is_none()
    }

    /// The offset that the open transaction commits.
    pub(crate) fn last_cut(&self) -> i64 {
        self.positions.progress(|progress| progress.last_cut()).unwrap_or(NO_OFFSET)
    }

    /// Records that the transaction with the claim's last cut has committed.
    pub(crate) fn cut_committed(self: &Arc<Self>) {
        self.commits.set_rewind_position(self.last_cut());

        let letters = self.positions.report(|outbox| {
            if let Some(spans) = outbox.spans() {
                spans.committed();
            }
            outbox.committed()
        });
        self.commits.set_committed_seal(self.positions.progress(|progress| progress.seals().committed()));

        for letter in letters {
            self.note_written_letter(&*letter);
            letter.log(self);
        }
    }

    /// Whether the claim's last cut is not committed.
    ///
    /// Unless the open transaction holds that cut, the claim can never commit again. Offset 100 is committed,
    /// and the transaction with the cut at 150 aborts. The output of 100 to 149 is gone, and a later commit
    /// of 160 would pass it.
    pub(crate) fn has_uncommitted_cut(&self) -> bool {
        let committed = self.commits.rewind_position();
        self.positions.progress(|progress| progress.is_cut_since(committed)) || self.has_missed_seal()
    }

    /// Whether finished records of a transactional claim wait for a commit.
    pub fn is_uncommitted(&self) -> bool {
        let committed = self.commits.rewind_position();
        self.positions.progress(|progress| progress.is_ahead_of(committed))
    }

    /// The position to which an abort rewinds; `None` without transactions, and while the claim has no
    /// position.
    pub(crate) fn rewind_position(&self) -> Option<i64> {
        let position = self.commits.rewind_position();
        (position >= 0).then_some(position)
    }

    /// Keeps a transaction that still holds a cut of this released claim from sending its offset.
    pub(crate) fn leave_transactions(&self) {
        if self.is_transactional() {
            self.commits.supersede();
        }
    }

    /// Whether the claim is lost, released or replaced, so that no transaction may commit its output.
    pub(crate) fn has_left_transactions(&self) -> bool {
        self.commits.is_superseded()
    }
}
