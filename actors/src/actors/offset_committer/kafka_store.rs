//! Stores offsets in Kafka, through the group coordinator.
//!
//! Kafka has no conditional write, so only the lease or the generation fences commits ([`member`](super::member)). A
//! commit never writes less than what may be stored, such as an explicit commit whose response was lost. Unchanged
//! offsets are written too, because brokers expire them after `offsets.retention.minutes` (KAFKA-1510).

use std::sync::Arc;

use super::CommitError;
use super::kafka_sink::Carrier;
use super::offsets_channel::{Commit, OffsetsChannel};
use super::stores::Purpose;
use super::totals::Totals;
use crate::data::registry::OwnedPartition;

/// Reads the group's offsets through the channel, and writes them with plain commits.
pub(super) struct KafkaStore {
    pub(super) channel: OffsetsChannel,
    totals: Arc<Totals>,
}

impl KafkaStore {
    pub(super) fn new(channel: OffsetsChannel, totals: Arc<Totals>) -> Arc<Self> {
        Arc::new(Self { channel, totals })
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
}

impl Carrier for Arc<KafkaStore> {
    async fn carry(&self, commit: Commit) -> Result<bool, CommitError> {
        let (claim, offset, purpose) = (Arc::clone(&commit.claim), commit.offset, commit.purpose);
        let written = self.channel.commit(commit).await?;
        if written && purpose == Purpose::Commit {
            claim.commits.set_in_kafka(offset);
            self.totals.to_kafka.add(1);
        }
        Ok(written)
    }
}
