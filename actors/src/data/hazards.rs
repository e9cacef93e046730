//! The combinations that can lose records, and that a member can see. It warns of each once, and names the
//! safe call.
//!
//! A combination that correct programs use too belongs only in the manual.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use kafka_troupe_proto::TopicPartition;

/// A way of using a member that loses records in a crash.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Hazard {
    FlushWithTransactions,
    FlushWithAutomaticCommits,
    UnflushedRelease,
    CommitPastRunningCall,
    PresumedAcknowledgement,
    OutputWithoutInput,
}

impl Hazard {
    fn warning(self) -> &'static str {
        match self {
            Self::FlushWithTransactions => {
                "flush_and_commit protects no buffer with troupe.exactly.once, because transactions commit \
                 each acknowledged record; store a batch in one call of handle_gathered, or defer its \
                 records in handle_partitions"
            }
            Self::FlushWithAutomaticCommits => {
                "flush_and_commit protects no buffer while commits are automatic; set \
                 enable.auto.commit=false and remove commit_after, or store a batch in one call of \
                 handle_gathered"
            }
            Self::UnflushedRelease => {
                "automatic commits do not wait for on_revoked or a listener, so records that only that call \
                 stores can be lost; store a batch in one call of handle_gathered, or without \
                 troupe.exactly.once set enable.auto.commit=false and call flush_and_commit"
            }
            Self::CommitPastRunningCall => {
                "commit_record can pass an earlier record whose call is still running, which a crash would \
                 lose; with several calls in flight, use commit or commit_after"
            }
            Self::PresumedAcknowledgement => {
                "a seek or an offset reset has acknowledged pulled records, because their loop has never \
                 called ack(); if the loop finishes records later, subscribe with pull_with_acks"
            }
            Self::OutputWithoutInput => {
                "PartitionClaim::emit was called while no record was deferred, so nothing repeats that \
                 output after a crash; use close_window, which emits before it acknowledges, or Output::send"
            }
        }
    }
}

/// The hazards of which one member has warned.
#[derive(Debug, Default)]
pub(crate) struct Hazards {
    /// One bit for each [`Hazard`].
    reported: AtomicU32,
}

impl Hazards {
    /// Warns of a hazard, unless the member has done so before.
    pub(crate) fn report(&self, hazard: Hazard, partition: Option<&TopicPartition>) {
        let bit = 1 << hazard as u32;
        let is_new = self.reported.fetch_or(bit, Relaxed) & bit == 0;

        if is_new {
            let partition = partition.map(tracing::field::display);
            tracing::warn!(partition, "{}", hazard.warning());
        }
    }
}
