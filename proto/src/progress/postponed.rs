//! What a partition's actor has done that cannot take effect yet.

use std::mem::take;

use super::RECORD_OVERHEAD;
use super::staging::Role;

/// A step of the running call of a partition's actor, which takes effect only if the call succeeds.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Action {
    /// The call has emitted a record. `input` is the offset that it was emitted for, if any.
    Emit { input: Option<i64>, role: Role, record: Vec<u8> },
    /// The call has acknowledged the deferred records up to and including this offset.
    Receipt(i64),
}

impl Action {
    /// The encoded record, if this action has emitted one.
    pub(super) fn into_record(self) -> Option<Vec<u8>> {
        match self {
            Self::Emit { record, .. } => Some(record),
            Self::Receipt(_) => None,
        }
    }
}

/// The actions of the running call, and the output that has no input yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Postponed {
    /// What the running call has done for other records than its own, and everything after that, in order.
    ///
    /// The order matters. A call that emits a total and then acknowledges 0 to 6 has emitted the total of
    /// those records.
    actions: Vec<Action>,
    /// With transactions: output without an input. The next receipt decides which records it belongs to.
    unbound: Vec<Vec<u8>>,
    /// The memory of the records in `actions` and `unbound`.
    memory: usize,
}

impl Postponed {
    #[inline]
    pub(super) fn actions(&self) -> &[Action] {
        &self.actions
    }

    #[inline]
    pub(super) fn has_actions(&self) -> bool {
        !self.actions.is_empty()
    }

    #[inline]
    pub(super) fn has_unbound(&self) -> bool {
        !self.unbound.is_empty()
    }

    #[inline]
    pub(super) fn memory(&self) -> usize {
        self.memory
    }

    pub(super) fn push_emit(&mut self, input: Option<i64>, role: Role, encode: impl FnOnce(&mut Vec<u8>)) {
        let mut record = Vec::new();
        encode(&mut record);

        self.memory += record.len() + RECORD_OVERHEAD;
        self.actions.push(Action::Emit { input, role, record });
    }

    pub(super) fn push_receipt(&mut self, offset: i64) {
        self.actions.push(Action::Receipt(offset));
    }

    pub(super) fn push_unbound(&mut self, record: Vec<u8>) {
        self.memory += record.len() + RECORD_OVERHEAD;
        self.unbound.push(record);
    }

    pub(super) fn take_actions(&mut self) -> Vec<Action> {
        for action in &self.actions {
            if let Action::Emit { record, .. } = action {
                self.memory -= record.len() + RECORD_OVERHEAD;
            }
        }

        take(&mut self.actions)
    }

    pub(super) fn take_unbound(&mut self) -> Vec<Vec<u8>> {
        for record in &self.unbound {
            self.memory -= record.len() + RECORD_OVERHEAD;
        }

        take(&mut self.unbound)
    }
}
