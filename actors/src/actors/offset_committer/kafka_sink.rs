//! What Kafka must hold for a commit, a reset, a seek or a proof, whether plain commits or transactions carry it there.

use std::sync::Arc;

use super::offsets_channel::Commit;
use super::sink::{Sink, Write};
use super::stores::Purpose;
use super::{CommitError, CommitReset};
use crate::data::registry::{NO_OFFSET, OwnedPartition, Unanswered};

/// Brings an offset to the group coordinator, and records the progress that it has stored.
pub(super) trait Carrier: Send + Sync {
    /// Returns whether anything was written.
    async fn carry(&self, commit: Commit) -> Result<bool, CommitError>;
}

pub(super) struct KafkaSink<C> {
    pub(super) carrier: C,
    /// Whether no other store shows that a topic was recreated.
    pub(super) is_only_store: bool,
}

impl<C: Carrier> KafkaSink<C> {
    /// Leaves evidence of a recreation until the claim has a position in the new topic. Brokers have deleted the
    /// offsets of the old one, so a new member would take the group for a new group.
    async fn note_recreation(&self, claim: &Arc<OwnedPartition>) {
        let (topic, commits) = (claim.commits.incarnation.number(), &claim.commits);
        let is_due = commits.incarnation.is_outdated() && commits.unanswered().is_none();
        if is_due
            && claim.evidence.is_granted()
            && claim.evidence.names_successor()
            && let Err(error) = self.write(claim, topic, NO_OFFSET, Purpose::Recreation).await
        {
            tracing::debug!(%error, "the recreation of the topic was not recorded");
        }
    }

    async fn write(
        &self,
        claim: &Arc<OwnedPartition>,
        topic: u64,
        offset: i64,
        purpose: Purpose,
    ) -> Result<bool, CommitError> {
        self.carrier.carry(Commit::new(claim, topic, offset, purpose)).await
    }
}

impl<C: Carrier> Sink for KafkaSink<C> {
    /// The channel chooses the offset when it sends.
    fn prove<'a>(&'a self, claim: &'a Arc<OwnedPartition>) -> Write<'a, bool> {
        Box::pin(self.write(claim, claim.commits.incarnation.number(), NO_OFFSET, Purpose::Proof))
    }

    fn commit<'a>(&'a self, claim: &'a Arc<OwnedPartition>, offset: i64) -> Write<'a, bool> {
        Box::pin(async move {
            if self.is_only_store {
                self.note_recreation(claim).await;
            }
            // an unconfirmed reset from this offset may have been stored, and this commit would undo it
            let may_stand = claim.commits.unanswered_reset(offset).is_some_and(|made| made > offset);
            let offset = claim.commits.raised_for_kafka(offset);
            if offset < 0 || may_stand || claim.commits.is_above_reset(offset) || !claim.commits.may_commit()
            {
                return Ok(false);
            }
            self.write(claim, claim.commits.incarnation.number(), offset, Purpose::Commit).await
        })
    }

    fn reset<'a>(&'a self, asked: &'a CommitReset, offset: i64) -> Write<'a, i64> {
        let &CommitReset { partition: ref claim, instead_of, topic, .. } = asked;
        Box::pin(async move {
            claim.commits.set_unanswered(topic, Some(Unanswered::Reset { instead_of, made: offset }));
            self.write(claim, topic, offset, Purpose::Reset { instead_of }).await?;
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
            self.write(claim, sought.commits.incarnation.number(), offset, Purpose::Seek).await?;
            sought.commits.set_in_kafka(offset);
            Ok(())
        })
    }
}
