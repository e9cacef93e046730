//! Decides which offset Kafka must hold after a commit, a reset, a seek or a proof of the membership.
//!
//! The rules are the same whether plain commits or transactions take the offset there.

use std::sync::Arc;

use super::error::CommitError;
use super::offsets_channel::Commit;
use super::sink::{CommitReset, Purpose, Sink, Write, WriteOutcome};
use crate::data::registry::{NO_OFFSET, OwnedPartition, Unanswered};

/// Takes an offset to the group coordinator, or to the memory that stands in for it.
pub(super) trait CommitTransport: Send + Sync {
    /// Stores the offset. If it is an ordinary commit, also records on the claim that Kafka holds it.
    ///
    /// The commit may be queued before the first poll. That keeps the future small, and a commit has one for
    /// each partition.
    fn send(&self, commit: Commit) -> impl Future<Output = Result<WriteOutcome, CommitError>>;
}

/// The sink for offsets in Kafka.
pub(super) struct KafkaSink<T> {
    pub(super) transport: T,
    /// Whether no other store shows that a topic was recreated.
    pub(super) is_only_store: bool,
}

impl<T: CommitTransport> KafkaSink<T> {
    /// Stores a stamp without an offset, until the claim has a position in the recreated topic.
    ///
    /// The brokers have deleted the offsets of the old topic. Without this evidence, the next owner would
    /// find nothing stored, and would start as if the group were new.
    async fn note_recreation(&self, claim: &Arc<OwnedPartition>) {
        let commits = &claim.commits;
        let incarnation = commits.incarnation.number();

        // A topic that is merely absent proves no recreation, so the evidence must name its successor.
        let is_due = commits.incarnation.is_outdated()
            && commits.unanswered().is_none()
            && claim.evidence.is_granted()
            && claim.evidence.names_successor();
        if !is_due {
            return;
        }

        if let Err(error) = self.write(claim, incarnation, NO_OFFSET, Purpose::Recreation).await {
            tracing::debug!(%error, "the recreation of the topic was not recorded");
        }
    }

    /// Writes an offset that was chosen for this `incarnation` of the topic.
    fn write(
        &self,
        claim: &Arc<OwnedPartition>,
        incarnation: u64,
        offset: i64,
        purpose: Purpose,
    ) -> impl Future<Output = Result<WriteOutcome, CommitError>> + use<'_, T> {
        self.transport.send(Commit::new(claim, incarnation, offset, purpose))
    }
}

impl<T: CommitTransport> Sink for KafkaSink<T> {
    /// All offsets of a commit go together, so that they share one timeout, or one transaction.
    fn commits_at_once(&self) -> usize {
        usize::MAX
    }

    /// Passes no offset, because the channel chooses one before each attempt.
    fn prove<'a>(&'a self, claim: &'a Arc<OwnedPartition>) -> Write<'a, WriteOutcome> {
        let incarnation = claim.commits.incarnation.number();
        Box::pin(async move { self.write(claim, incarnation, NO_OFFSET, Purpose::Proof).await })
    }

    fn commit<'a>(&'a self, claim: &'a Arc<OwnedPartition>, offset: i64) -> Write<'a, WriteOutcome> {
        Box::pin(async move {
            if self.is_only_store {
                self.note_recreation(claim).await;
            }

            // A reset from 40 to 100 got no response, so the claim is still at 40. Kafka may hold 100, and a
            // commit of 40 would undo that reset.
            let commits = &claim.commits;
            let would_undo_reset = commits.unanswered_reset(offset).is_some_and(|target| target > offset);

            // An explicit commit of 50 may be stored while the claim has settled only 45. Kafka has no
            // conditional write, so this commit repeats 50.
            let offset = commits.raised_for_kafka(offset);
            if offset < 0 || would_undo_reset || commits.is_above_reset(offset) || !commits.may_commit() {
                return Ok(WriteOutcome::Skipped);
            }

            self.write(claim, commits.incarnation.number(), offset, Purpose::Commit).await
        })
    }

    fn reset<'a>(&'a self, reset: &'a CommitReset, offset: i64) -> Write<'a, i64> {
        let &CommitReset { partition: ref claim, instead_of, topic: incarnation, .. } = reset;

        Box::pin(async move {
            // Recorded first, because a write that fails may still have been stored.
            let unanswered = Unanswered::Reset { instead_of, made: offset };
            claim.commits.set_unanswered(incarnation, Some(unanswered));

            self.write(claim, incarnation, offset, Purpose::Reset { instead_of }).await?;
            claim.commits.set_in_kafka(offset);
            Ok(offset)
        })
    }

    fn seek<'a>(
        &'a self,
        claim: &'a Arc<OwnedPartition>,
        sought: &'a OwnedPartition,
        offset: i64,
    ) -> Write<'a, ()> {
        Box::pin(async move {
            let incarnation = sought.commits.incarnation.number();
            self.write(claim, incarnation, offset, Purpose::Seek).await?;
            sought.commits.set_in_kafka(offset);
            Ok(())
        })
    }
}
