//! The order of a transactional producer's requests, as a pure machine (the original protocol of KIP-98 and KIP-447).
//!
//! ```text
//!  ┌──────────────────────── committed ─────────────────────────┐
//!  ▼                                                            │
//! Open ── seal ──▶ Sealed ── offsets accepted ──▶ Offered ──▶ Ending
//!  ▲ └─────────────────┴────────── abort ────────────┴──┐       │ abort: the outcome is unknown
//!  ├──────────────────────── Fencing ◀──────────────────┘       ▼
//!  └──────────────────────── Resolving ◀─────────────────── Fencing
//! ```
//!
//! # Rules
//! * A transaction is aborted by InitProducerId, and never by EndTxn. That request also completes a commit that the
//!   coordinator has begun, and its new epoch fences every request that is still on its way.
//! * A request without a response can arrive during a later transaction, and an EndTxn would commit half of that. So no
//!   transaction begins in an epoch that has such a request.
//! * After an EndTxn that was never confirmed, the group's stable offsets show whether it committed.

/// The next request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Step {
    /// InitProducerId.
    Fence,
    /// OffsetFetch, for stable offsets.
    Resolve,
    /// AddPartitionsToTxn.
    AddPartitions,
    /// AddOffsetsToTxn.
    AddGroup,
    /// TxnOffsetCommit, with the member's generation.
    SendOffsets,
    /// EndTxn, to commit.
    End,
}

/// Why a [`Step`] did not succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Setback {
    /// The request was not sent, or got a retriable error.
    Retriable,
    /// The request got no response, and may still be executed.
    Silent,
    /// The transaction cannot commit.
    Abortable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Phase {
    Fencing { is_in_doubt: bool },
    Resolving,
    Open,
    Sealed,
    Offered,
    Ending,
}

/// The successive transactions of one transactional id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Transaction {
    phase: Phase,
    has_group: bool,
    /// A request of this epoch got no response.
    has_stragglers: bool,
}

/// What the caller knows of the current transaction.
#[derive(Clone, Copy, Debug)]
pub struct Contents {
    /// The transaction has output or offsets.
    pub has_begun: bool,
    /// Output waits for a partition to be added.
    pub lacks_partitions: bool,
    /// Brokers have stored all output.
    pub is_stored: bool,
}

impl Default for Transaction {
    fn default() -> Self {
        Self::at(Phase::Fencing { is_in_doubt: false })
    }
}

impl Transaction {
    fn at(phase: Phase) -> Self {
        Self { phase, has_group: false, has_stragglers: false }
    }

    /// Whether output and offsets may be added.
    pub fn is_open(&self) -> bool {
        self.phase == Phase::Open
    }

    /// Whether the last transaction has failed in a way that leaves open if it committed.
    pub fn is_in_doubt(&self) -> bool {
        matches!(self.phase, Phase::Fencing { is_in_doubt: true } | Phase::Resolving)
    }

    /// Whether the last transaction is over, and the next cannot begin yet.
    pub fn is_recovering(&self) -> bool {
        matches!(self.phase, Phase::Fencing { .. } | Phase::Resolving)
    }

    /// Begins to commit an open transaction.
    pub fn seal(&mut self) {
        if self.is_open() {
            self.phase = Phase::Sealed;
        }
    }

    /// Ends the current transaction without a confirmed commit. No step may be in progress.
    pub fn abort(&mut self) {
        if !self.is_recovering() {
            *self = Self::at(Phase::Fencing { is_in_doubt: self.phase == Phase::Ending });
        }
    }

    /// The request to send now. Report its result before the next call.
    pub fn step(&mut self, contents: Contents) -> Option<Step> {
        Some(match self.phase {
            Phase::Fencing { .. } => Step::Fence,
            Phase::Resolving => Step::Resolve,
            _ if contents.lacks_partitions => Step::AddPartitions,
            _ if contents.has_begun && !self.has_group => Step::AddGroup,
            Phase::Sealed => Step::SendOffsets,
            Phase::Offered | Phase::Ending if contents.is_stored => {
                self.phase = Phase::Ending;
                Step::End
            }
            _ => return None,
        })
    }

    /// Takes the result of a step. Returns `false` if the caller must [`abort`](Self::abort).
    #[must_use]
    pub fn answered(&mut self, step: Step, result: Result<(), Setback>) -> bool {
        match (step, result) {
            (Step::Fence, Ok(())) if self.is_in_doubt() => self.phase = Phase::Resolving,
            (Step::End, Ok(())) if self.has_stragglers => *self = Self::default(),
            (Step::Fence | Step::Resolve | Step::End, Ok(())) => *self = Self::at(Phase::Open),
            (Step::AddGroup, Ok(())) => self.has_group = true,
            (Step::SendOffsets, Ok(())) => self.phase = Phase::Offered,
            (Step::AddPartitions, Ok(()))
            | (Step::Fence | Step::Resolve, _)
            | (_, Err(Setback::Retriable)) => {}
            // Only an abort fences the offsets topic, where a straggler would become part of the next transaction.
            (Step::SendOffsets, Err(Setback::Silent)) | (_, Err(Setback::Abortable)) => return false,
            (_, Err(Setback::Silent)) => self.has_stragglers = true,
        }
        true
    }
}
