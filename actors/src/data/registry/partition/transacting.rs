//! What a claim does only with `troupe.exactly.once`.

use super::{NO_EPOCH, OwnedPartition};

impl OwnedPartition {
    /// Copies a transactional claim to deliver from `offset`. What the committed records emit again is dropped.
    pub(crate) fn replaying(&self, offset: i64) -> Self {
        let replaying = self.renewed();
        let offset = offset.min(replaying.positions.acked());
        replaying.positions.set(offset);
        replaying.log.set_last_epoch(replaying.evidence.reset(offset).unwrap_or(NO_EPOCH));
        replaying
    }

    /// Makes a new claim's output and offsets part of the transactions of this writer.
    pub(in crate::data::registry) fn transact(&self, writer: usize) {
        self.commits.set_anchor(self.positions.acked());
        self.outbox().transact(writer, self.positions.acked());
    }

    /// Whether the claim's last cut is not the committed position. Unless the open transaction holds that cut, the claim
    /// can never commit again.
    pub(crate) fn is_void(&self) -> bool {
        self.outbox().last_cut() != self.commits.anchor()
    }

    /// Whether finished records of a transactional claim wait for a commit.
    #[doc(hidden)]
    pub fn is_uncommitted(&self) -> bool {
        self.outbox().is_transactional() && self.positions.finished() > self.commits.anchor()
    }

    /// The position to which an abort rewinds; `None` without transactions, and while the claim has no position.
    pub(crate) fn anchor(&self) -> Option<i64> {
        Some(self.commits.anchor()).filter(|position| *position >= 0)
    }

    /// Keeps a transaction that still holds a cut of this released claim from sending its offset.
    pub(crate) fn leave_transactions(&self) {
        if self.outbox().is_transactional() {
            self.commits.supersede();
        }
    }

    /// Whether the claim is lost, released or replaced, so that no transaction may commit its output.
    pub(crate) fn has_left_transactions(&self) -> bool {
        self.commits.is_superseded()
    }
}
