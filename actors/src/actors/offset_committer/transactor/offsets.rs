//! The offsets of a transaction: which they are, and what follows from its outcome.

use std::sync::Arc;

use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::producer::transaction::Setback;
use tokio::time::{Instant, timeout_at};

use super::{CommitRequest, OpenTransaction, Reply, StepError, Transactor};
use crate::actors::offset_committer::error::CommitError;
use crate::actors::offset_committer::offsets_channel::{Commit, InTransaction};
use crate::actors::offset_committer::sink::{Purpose, WriteOutcome};
use crate::base::failure_log::log_failure;
use crate::base::tasks;
use crate::data::registry::OwnedPartition;
use crate::services::writer::WriterState;

/// The limit of a cut that is made for its position, and not to take output.
const NO_OUTPUT_BYTES: usize = 0;

/// How a transaction has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TransactionOutcome {
    Committed,
    Aborted,
}

/// The offset of one partition in a sealed transaction.
pub(super) struct PendingOffset {
    pub(super) commit: Commit,
    /// The transaction has a cut of the partition, and must not commit without this offset. Otherwise the
    /// output up to the cut would be committed, and the next owner would produce it again.
    is_required: bool,
    /// Why the group coordinator has not accepted the offset.
    refusal: Option<CommitError>,
    /// A read has shown that the offset is committed.
    pub(super) is_confirmed: bool,
    replies: Vec<Reply>,
    /// One of the replies goes to an ordinary commit.
    is_requested: bool,
}

impl PendingOffset {
    /// Commits the position of the claim's last cut.
    pub(super) fn of_last_cut(claim: &Arc<OwnedPartition>) -> Self {
        let incarnation = claim.commits.incarnation.number();
        let commit = Commit::new(claim, incarnation, claim.last_cut(), Purpose::Commit);
        Self { is_required: true, ..Self::optional(commit) }
    }

    /// An offset without which the transaction can still commit.
    fn optional(commit: Commit) -> Self {
        Self {
            commit,
            is_required: false,
            refusal: None,
            is_confirmed: false,
            replies: Vec::new(),
            is_requested: false,
        }
    }
}

impl Transactor {
    /// Makes the last cuts, and begins to commit unless there is nothing to write.
    pub(super) fn seal(&mut self, writer: &mut WriterState, open: &mut OpenTransaction) {
        self.make_last_cuts(writer, open);
        let requests = self.admit_requests(writer, open);
        self.offsets = offsets_to_commit(open, requests);

        if !self.offsets.is_empty() || open.began.is_some() {
            open.began.get_or_insert_with(Instant::now);
            open.machine.seal();
            self.setup.shared.collector.wake();
        }
    }

    /// Cuts the claims that have uncommitted progress, or whose offsets a request wants to move.
    fn make_last_cuts(&self, writer: &mut WriterState, open: &mut OpenTransaction) {
        let mut claims = self.registry.matching(|claim| claim.is_uncommitted() && !claim.gate.has_ended());
        for CommitRequest { commit, .. } in &self.waiting {
            if commit.purpose != Purpose::Proof {
                claims.push(Arc::clone(&commit.claim));
            }
        }

        let no_limit = usize::MAX;
        open.fill(writer, claims.clone(), no_limit);

        // Even if the transaction has no room left, a cut can pass the inputs that have no output.
        for claim in &claims {
            open.cut(writer, claim, NO_OUTPUT_BYTES);
        }
    }

    /// Takes the requests that this transaction can serve. The others wait for the next one, or fail.
    fn admit_requests(&mut self, writer: &mut WriterState, open: &mut OpenTransaction) -> Vec<CommitRequest> {
        let mut admitted = Vec::new();

        for request in std::mem::take(&mut self.waiting) {
            let claim = &request.commit.claim;
            if request.commit.purpose == Purpose::Proof {
                admitted.push(request);
                continue;
            }

            let is_cut = open.cut(writer, claim, NO_OUTPUT_BYTES).is_some();
            if is_cut {
                admitted.push(request);
            } else if open.claims.contains_key(&claim.topic_partition) && self.is_current(claim) {
                // This transaction has the claim's predecessor, so the claim gets its turn in the next one.
                self.waiting.push(request);
            } else {
                let partition = claim.topic_partition.clone();
                let why =
                    "not committed, the partition is lost or restarted, or its last transaction was aborted"
                        .to_owned();
                let _ = request.reply.send(Err(CommitError::Store { partition, why }));
            }
        }

        admitted
    }

    /// Whether no other claim has replaced this one.
    ///
    /// The request of a replaced claim must not wait. Under steady traffic, its successor would be in every
    /// transaction.
    fn is_current(&self, claim: &Arc<OwnedPartition>) -> bool {
        let current = self.registry.committable_one(&claim.topic_partition);
        current.is_some_and(|current| Arc::ptr_eq(&current, claim))
    }

    /// Sends the offsets of the sealed transaction to the group coordinator.
    pub(super) async fn send_offsets(&mut self) -> Result<(), StepError> {
        let transaction =
            Arc::new(InTransaction { producer: self.producer.clone(), is_in_doubt: false.into() });
        let began = self.with(|_, open| open.began).unwrap_or_else(Instant::now);
        let deadline = began + self.setup.timeout;

        let commits = self.offsets.iter().map(|pending| {
            let commit = pending.commit.clone().within(&transaction);
            self.channel.commit(commit)
        });
        let Ok(results) = timeout_at(deadline, tasks::join_all(commits)).await else {
            let why = "the group coordinator has not accepted the offsets within transaction.timeout.ms";
            return Err(StepError::Setback(Setback::Silent, why.to_owned()));
        };

        for (pending, result) in self.offsets.iter_mut().zip(results) {
            pending.refusal = result.err();

            // The transaction can commit without an optional offset, unless a failed attempt may have stored
            // that.
            if let Some(error) = &pending.refusal
                && (pending.is_required || transaction.is_in_doubt())
            {
                return Err(StepError::Setback(Setback::Abortable, error.to_string()));
            }
        }
        Ok(())
    }

    /// Finds out whether a transaction in doubt has committed, by reading the offsets that it would have
    /// changed.
    ///
    /// If Kafka held 40, the transaction sent 50, and Kafka holds 50, then it has committed. The offset of a
    /// released partition proves nothing, because its next owner may have committed 50 too.
    pub(super) async fn resolve(&mut self) -> Result<(), StepError> {
        let reads = self.offsets.iter_mut().map(async |PendingOffset { commit, is_confirmed, .. }| {
            let commits = &commit.claim.commits;
            let would_change = commit.offset >= 0 && commit.offset != commits.in_kafka();

            if would_change && !commits.is_superseded() {
                let stored = self.channel.read(&commit.claim.topic_partition).await?;
                // The partition may have been released during the read.
                *is_confirmed = stored.offset == Some(commit.offset) && !commits.is_superseded();
            }
            Ok(())
        });

        let read: Result<(), CommitError> = tasks::join_all(reads).await.into_iter().collect();
        read.map_err(|error| {
            StepError::Setback(Setback::Retriable, format!("the last outcome is unknown: {error}"))
        })
    }

    /// Applies the outcome of the last transaction, if there was one, and answers its requests.
    pub(super) fn conclude(
        &mut self,
        writer: &mut WriterState,
        open: &mut OpenTransaction,
        outcome: TransactionOutcome,
    ) {
        let claims = open.end();
        let abort_cause = self.abort_cause.take();
        self.seal_at = Instant::now() + self.setup.interval;
        writer.producer.next_transaction();

        let status = writer.status.transactions.get_or_insert_default();
        if outcome == TransactionOutcome::Committed {
            for claim in claims.values() {
                claim.cut_committed();
            }
            status.committed += 1;
            self.aborts = 0;
        } else if let Some(why) = &abort_cause {
            log_failure!(
                self.log,
                warn,
                "the transaction was aborted; its inputs are delivered again",
                why,
                why
            );
            status.aborted += 1;
            status.last_abort = Some(why.clone());
            self.aborts += 1;
        }

        let why_aborted = format!("the transaction was aborted: {}", abort_cause.unwrap_or_default());
        for pending in std::mem::take(&mut self.offsets) {
            self.conclude_offset(pending, outcome, &why_aborted);
        }
    }

    /// Records what has become of one offset, and answers those who wait for it.
    fn conclude_offset(&self, pending: PendingOffset, outcome: TransactionOutcome, why_aborted: &str) {
        let PendingOffset { commit, refusal, replies, is_requested, .. } = pending;
        let claim = &commit.claim;

        let result = match (outcome, refusal) {
            (TransactionOutcome::Committed, None) => Ok(WriteOutcome::Written),
            (TransactionOutcome::Committed, Some(error)) => Err(error),
            (TransactionOutcome::Aborted, _) => Err(CommitError::Store {
                partition: claim.topic_partition.clone(),
                why: why_aborted.to_owned(),
            }),
        };

        if result.is_ok() && commit.purpose == Purpose::Commit {
            claim.commits.set_in_kafka(commit.offset);
            self.queue.record_transactional_commit(claim, is_requested);
        } else if result.is_err() && replies.is_empty() {
            // No requester will report this failure.
            self.record_failure(claim, why_aborted.to_owned());
        }

        for reply in replies {
            let _ = reply.send(result.clone());
        }
    }
}

/// Merges the transaction's cuts and the admitted requests into one offset for each partition.
fn offsets_to_commit(open: &OpenTransaction, requests: Vec<CommitRequest>) -> Vec<PendingOffset> {
    // The output of a deleted topic's records commits without an offset.
    let mut offsets: OrderedMap<_, _> = open
        .claims
        .iter()
        .filter(|(_, claim)| !claim.commits.incarnation.is_outdated())
        .map(|(partition, claim)| (partition.clone(), PendingOffset::of_last_cut(claim)))
        .collect_tree();

    for CommitRequest { mut commit, reply } in requests {
        // Only the last cut matches the output in the transaction. If a commit asks for 60 and the cut is at
        // 50, the output of records 50 to 59 is not included yet.
        if commit.purpose == Purpose::Commit {
            commit.offset = commit.claim.last_cut();
        }

        let partition = commit.claim.topic_partition.clone();
        let pending = offsets.entry(partition).or_insert_with(|| PendingOffset::optional(commit.clone()));
        pending.is_requested |= commit.purpose == Purpose::Commit;

        // A seek or a reset replaces any other offset, and any offset replaces one that merely renews the
        // lease.
        if commit.repositions() || pending.commit.purpose == Purpose::Proof {
            pending.commit = commit;
        }
        pending.replies.push(reply);
    }

    offsets.into_values().collect()
}
