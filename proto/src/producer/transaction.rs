//! The order of a transactional producer's requests, as a pure machine (the original protocol of KIP-98 and
//! KIP-447).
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
//! * A transaction is aborted by InitProducerId, and never by EndTxn. That request also completes a commit
//!   that the coordinator has begun, and its new epoch fences every request that is still on its way.
//! * No transaction begins in an epoch that has a request without a response. Suppose that the EndTxn for
//!   offset 50 is delayed, and its retry succeeds. The next transaction has stored the output of records 50
//!   to 54 when the delayed request arrives. That output would be committed without its offset, and be
//!   produced again.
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
    /// A new epoch is needed. The last transaction `is_in_doubt` if its EndTxn may have been executed.
    Fencing { is_in_doubt: bool },
    /// The stable offsets are read, to learn whether the last transaction has committed.
    Resolving,
    /// Output may be added.
    Open,
    /// The contents are final, and the offsets have yet to be accepted.
    Sealed,
    /// The offsets are accepted, and the commit waits until all output is stored.
    Offered,
    /// An EndTxn may have been sent.
    Ending,
}

/// The successive transactions of one transactional id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Transaction {
    phase: Phase,
    /// AddOffsetsToTxn has succeeded in this transaction.
    has_group: bool,
    /// A request of this epoch got no response, or the caller wants to [end the epoch](Self::end_epoch).
    is_last_of_epoch: bool,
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
        Self { phase, has_group: false, is_last_of_epoch: false }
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
    pub(crate) fn is_recovering(&self) -> bool {
        matches!(self.phase, Phase::Fencing { .. } | Phase::Resolving)
    }

    /// Begins to commit an open transaction.
    pub fn seal(&mut self) {
        if self.is_open() {
            self.phase = Phase::Sealed;
        }
    }

    /// Makes a new epoch follow the commit of the current transaction.
    pub fn end_epoch(&mut self) {
        self.is_last_of_epoch = true;
    }

    /// Ends the current transaction without a confirmed commit. No step may be in progress.
    pub fn abort(&mut self) {
        if !self.is_recovering() {
            let is_in_doubt = self.phase == Phase::Ending;
            *self = Self::at(Phase::Fencing { is_in_doubt });
        }
    }

    /// The request to send now. Report its result before the next call.
    pub fn step(&mut self, contents: Contents) -> Option<Step> {
        match self.phase {
            Phase::Fencing { .. } => Some(Step::Fence),
            Phase::Resolving => Some(Step::Resolve),
            _ if contents.lacks_partitions => Some(Step::AddPartitions),
            _ if contents.has_begun && !self.has_group => Some(Step::AddGroup),
            Phase::Sealed => Some(Step::SendOffsets),
            Phase::Offered | Phase::Ending if contents.is_stored => {
                self.phase = Phase::Ending;
                Some(Step::End)
            }
            Phase::Open | Phase::Offered | Phase::Ending => None,
        }
    }

    /// Takes the result of a step. Returns `false` if the caller must [`abort`](Self::abort).
    #[must_use]
    pub fn answered(&mut self, step: Step, result: Result<(), Setback>) -> bool {
        let Err(setback) = result else {
            self.succeeded(step);
            return true;
        };

        match (step, setback) {
            // These steps lie between transactions, so there is nothing to abort.
            (Step::Fence | Step::Resolve, _) | (_, Setback::Retriable) => true,
            // Only an abort fences the offsets topic, where a delayed request would become part of the next
            // transaction.
            (Step::SendOffsets, Setback::Silent) | (_, Setback::Abortable) => false,
            (_, Setback::Silent) => {
                self.is_last_of_epoch = true;
                true
            }
        }
    }

    fn succeeded(&mut self, step: Step) {
        match step {
            Step::Fence if self.is_in_doubt() => self.phase = Phase::Resolving,
            // The next transaction needs a new epoch, which fences any unanswered request.
            Step::End if self.is_last_of_epoch => *self = Self::default(),
            Step::Fence | Step::Resolve | Step::End => *self = Self::at(Phase::Open),
            Step::AddGroup => self.has_group = true,
            Step::SendOffsets => self.phase = Phase::Offered,
            Step::AddPartitions => {}
        }
    }
}
