//! Stores offsets in Kafka, through the group coordinator.
//!
//! Kafka has no conditional write, so only the lease or the generation fences commits ([`member`](super::member)). A
//! commit never writes less than what may be stored, such as an explicit commit whose response was lost. Unchanged
//! offsets are written too, because brokers expire them after `offsets.retention.minutes` (KAFKA-1510).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::offsets_channel::{Commit, OffsetsChannel};
use super::sink::{Sink, Write};
use super::stores::Purpose;
use super::transactor::Transactions;
use super::{CommitError, CommitReset};
use crate::data::registry::{NO_OFFSET, OwnedPartition, Unanswered};

/// Breaks exactly-once delivery, to show that a checker notices.
#[cfg(feature = "chaos")]
pub(crate) static PLAIN_PROOFS: std::sync::atomic::AtomicBool = std::sync::atomic::AtomicBool::new(false);

/// Reads and writes the group's offsets through the channel.
pub(super) struct KafkaStore {
    pub(super) channel: OffsetsChannel,
    /// With `troupe.exactly.once`, every write goes here.
    pub(super) transactions: Option<Transactions>,
    /// Whether no other store shows that a topic was recreated.
    is_only_store: bool,
    /// The number of offsets that commits have written.
    pub(super) written: AtomicU64,
}

impl KafkaStore {
    pub(super) fn new(
        channel: OffsetsChannel,
        transactions: Option<Transactions>,
        is_only_store: bool,
    ) -> Self {
        Self { channel, transactions, is_only_store, written: AtomicU64::new(0) }
    }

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

    /// Rewrites the claim's stored offset to prove the membership. The channel chooses the offset when it sends.
    pub(super) async fn prove(&self, claim: &Arc<OwnedPartition>) -> Result<(), CommitError> {
        self.write(claim, claim.commits.incarnation.number(), NO_OFFSET, Purpose::Proof).await.map(drop)
    }

    /// Rewrites the stored offset with its metadata and epoch, where it could expire. It is read first, because a claim
    /// forgets it after an uncommitted seek, and the application may commit through another client.
    pub(super) async fn refresh(&self, claim: &Arc<OwnedPartition>) -> Result<(), CommitError> {
        let topic = claim.commits.incarnation.number();
        if !claim.commits.may_commit()
            || claim.commits.is_zookeeper_overruled()
            || self.channel.keeps_offsets()
        {
            return Ok(());
        }
        let found = self.channel.read(&claim.topic_partition).await?;
        let stored = found.offset.unwrap_or(claim.commits.in_kafka());
        // An unanswered reset or seek may have lowered it on purpose. Otherwise dual commit copies ZooKeeper's.
        let offset = match claim.commits.unanswered() {
            Some(_) => stored,
            None => claim.commits.raised_for_kafka(stored),
        };
        // after a restart of the committer, only this read has shown the broker's version
        if offset < 0 || self.channel.keeps_offsets() {
            return Ok(());
        }
        let kept = (found.offset == Some(offset)).then_some(found);
        self.channel.commit(Commit::new(claim, topic, offset, Purpose::Refresh).keeping(kept)).await.map(drop)
    }

    async fn write(
        &self,
        claim: &Arc<OwnedPartition>,
        topic: u64,
        offset: i64,
        purpose: Purpose,
    ) -> Result<bool, CommitError> {
        let commit = Commit::new(claim, topic, offset, purpose);
        match &self.transactions {
            #[cfg(feature = "chaos")]
            Some(_) if purpose == Purpose::Proof && PLAIN_PROOFS.load(Relaxed) => {
                self.channel.commit(commit).await
            }
            Some(transactions) => transactions.commit(commit).await,
            None => self.channel.commit(commit).await,
        }
    }
}

impl Sink for KafkaStore {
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
            let written =
                self.write(claim, claim.commits.incarnation.number(), offset, Purpose::Commit).await?;
            // the transactor records the offset that it has chosen
            if written && self.transactions.is_none() {
                claim.commits.set_in_kafka(offset);
                self.written.fetch_add(1, Relaxed);
            }
            Ok(written)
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
