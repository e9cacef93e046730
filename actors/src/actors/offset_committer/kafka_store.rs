//! Stores offsets in Kafka, through the group coordinator.
//!
//! Kafka has no conditional write, so only the lease or the generation fences commits ([`member`](super::member)). A
//! commit never writes less than what may be stored, such as an explicit commit whose response was lost. Unchanged
//! offsets are written too, because brokers expire them after `offsets.retention.minutes` (KAFKA-1510).

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::start::InKafka;
use tokio::time::Instant;

use super::offsets_channel::{Commit, FlushDeadline, OffsetsChannel};
use super::stores::Purpose;
use super::{CommitError, CommitReset};
use crate::clients::brokers::BrokerAddress;
use crate::data::lease::SessionEpoch;
use crate::data::registry::{NO_OFFSET, OwnedPartition};

/// Reads and writes the group's offsets through the channel.
pub(super) struct KafkaStore {
    channel: OffsetsChannel,
}

impl KafkaStore {
    pub(super) fn new(channel: OffsetsChannel) -> Self {
        Self { channel }
    }

    /// Sets the brokers through which the group coordinator is looked up.
    pub(super) fn set_brokers(&self, brokers: Vec<BrokerAddress>) {
        self.channel.set_brokers(brokers);
    }

    /// The group coordinator's address, while connected.
    pub(super) fn coordinator(&self) -> Option<String> {
        self.channel.coordinator()
    }

    /// Limits commit retries to `until` while the guard is held.
    pub(super) fn flush_until(&self, until: Instant) -> FlushDeadline {
        self.channel.flush_until(until)
    }

    /// The stored offset.
    pub(super) async fn read(&self, partition: &TopicPartition) -> Result<InKafka, CommitError> {
        self.channel.read(partition).await
    }

    /// Writes `offset` or the stored offset, whichever is larger. Returns whether it wrote.
    pub(super) async fn commit(&self, claim: &Arc<OwnedPartition>, offset: i64) -> Result<bool, CommitError> {
        // an unconfirmed reset from this offset may have been stored, and this commit would undo it
        let may_stand = claim.commits.unanswered_reset(offset).is_some_and(|made| made > offset);
        let offset = claim.commits.raised_for_kafka(offset);
        if offset < 0 || may_stand || !claim.commits.may_commit() {
            return Ok(false);
        }
        let written = self.write(claim, claim.commits.incarnation.number(), offset, Purpose::Commit).await?;
        if written {
            claim.commits.set_in_kafka(offset);
        }
        Ok(written)
    }

    /// Leaves evidence of a recreation until the claim has a position in the new topic. Brokers have deleted the
    /// offsets of the old one, so a new member would take the group for a new group.
    pub(super) async fn note_recreation(&self, claim: &Arc<OwnedPartition>) {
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

    /// When the last accepted commit of `session` was sent.
    pub(super) fn last_accepted(&self, session: SessionEpoch) -> Option<Instant> {
        self.channel.last_accepted(session)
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
        let found = self.read(&claim.topic_partition).await?;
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

    /// Stores the result of a reset unconditionally.
    pub(super) async fn reset(&self, asked: &CommitReset, offset: i64) -> Result<(), CommitError> {
        let CommitReset { partition: claim, instead_of, topic, .. } = asked;
        self.write(claim, *topic, offset, Purpose::Reset { instead_of: *instead_of }).await?;
        claim.commits.set_in_kafka(offset);
        Ok(())
    }

    /// Stores the target of a seek. `sought` will replace `claim`.
    pub(super) async fn seek(
        &self,
        claim: &Arc<OwnedPartition>,
        sought: &OwnedPartition,
        offset: i64,
    ) -> Result<(), CommitError> {
        // only `claim` is notified if the topic is recreated
        self.write(claim, sought.commits.incarnation.number(), offset, Purpose::Seek).await?;
        sought.commits.set_in_kafka(offset);
        Ok(())
    }

    async fn write(
        &self,
        claim: &Arc<OwnedPartition>,
        topic: u64,
        offset: i64,
        purpose: Purpose,
    ) -> Result<bool, CommitError> {
        self.channel.commit(Commit::new(claim, topic, offset, purpose)).await
    }
}
