//! The further positions of a claim that commits in transactions.

/// Keeps a claim's finished position at `position` until the record at `until_input` has finished.
///
/// The call of record 7 emits a record, and then acknowledges the deferred records 0 to 6. That output may be
/// the result of 7 or the total of 0 to 6. If a transaction committed offset 7 without it, a crash would lose
/// the total. So the position stays at 0 until 7 has finished, and one transaction then has the output and
/// offset 8.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct CommitBarrier {
    pub(super) position: i64,
    pub(super) until_input: i64,
}

/// How far a claim's output may go into transactions, and how far it has gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Cuts {
    /// The inputs before this position have released all their output, so a transaction may commit it.
    pub(super) released: i64,
    /// The offset that the transaction with the latest cut commits. It is never after `released`.
    pub(super) last_cut: i64,
    /// Whether a cut has taken output since the last commit. A timer's output can be cut without moving
    /// `last_cut`.
    pub(super) has_uncommitted_output: bool,
    /// The inputs before this position have released their output once, so what they emit again is dropped.
    pub(super) replayed: i64,
    pub(super) barrier: Option<CommitBarrier>,
}

impl Cuts {
    pub(super) fn at(position: i64) -> Self {
        Self {
            released: position,
            last_cut: position,
            has_uncommitted_output: false,
            replayed: position,
            barrier: None,
        }
    }
}
