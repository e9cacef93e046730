//! Stores offsets in Kafka, through the group coordinator.
//!
//! Kafka has no conditional write, so only the lease or the generation fences commits
//! ([`member`](super::member)). A commit never writes less than what may be stored, such as an explicit
//! commit whose response was lost. Unchanged offsets are written too, because brokers expire them after
//! `offsets.retention.minutes` (KAFKA-1510).

use std::sync::Arc;

use futures_util::TryFutureExt as _;

use super::error::CommitError;
use super::kafka_sink::CommitTransport;
use super::offsets_channel::{Commit, OffsetsChannel};
use super::sink::{Purpose, WriteOutcome};
use super::status::Totals;
use crate::data::registry::OwnedPartition;

/// Which offsets a refresh writes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Refresh {
    /// Only what Kafka holds, so that a change by somebody else stays.
    OnlyStored,
    /// Also what the member has committed and Kafka lacks.
    AlsoMissing,
}

/// Reads the group's offsets through the channel, and writes them with plain commits.
pub(super) struct KafkaStore {
    pub(super) channel: OffsetsChannel,
    totals: Arc<Totals>,
}

impl KafkaStore {
    pub(super) fn new(channel: OffsetsChannel, totals: Arc<Totals>) -> Arc<Self> {
        Arc::new(Self { channel, totals })
    }

    /// Rewrites the stored offset with its metadata and leader epoch, if it could expire.
    ///
    /// The offset is read first, because a claim forgets it after an uncommitted seek, and because the
    /// application may commit through another client.
    pub(super) async fn refresh(
        &self,
        claim: &Arc<OwnedPartition>,
        scope: Refresh,
    ) -> Result<(), CommitError> {
        let commits = &claim.commits;
        let incarnation = commits.incarnation.number();
        if !commits.may_commit() || commits.is_zookeeper_overruled() || self.channel.keeps_offsets() {
            return Ok(());
        }

        let found = self.channel.read(&claim.topic_partition).await?;
        let stored = found.offset.unwrap_or(commits.in_kafka());

        // Kafka holds 10, and the claim remembers 50. If a reset or a seek is unanswered, it may have stored
        // 10 on purpose. Otherwise Kafka is behind, as when only ZooKeeper has accepted a dual commit, and
        // gets 50.
        let offset = match commits.unanswered() {
            Some(_) => stored,
            None => commits.raised_for_kafka(stored),
        };

        // After a restart of the committer, only the read above has shown the broker's version.
        if offset < 0 || self.channel.keeps_offsets() {
            return Ok(());
        }

        let unchanged = (found.offset == Some(offset)).then_some(found);
        if unchanged.is_none() && scope == Refresh::OnlyStored {
            return Ok(());
        }

        let commit = Commit::new(claim, incarnation, offset, Purpose::Refresh).keeping(unchanged);
        self.channel.commit(commit).await?;
        Ok(())
    }
}

impl CommitTransport for Arc<KafkaStore> {
    fn send(&self, commit: Commit) -> impl Future<Output = Result<WriteOutcome, CommitError>> {
        let claim = Arc::clone(&commit.claim);
        let offset = commit.offset;
        let is_ordinary = commit.purpose == Purpose::Commit;

        self.channel.commit(commit).inspect_ok(move |outcome| {
            if *outcome == WriteOutcome::Written && is_ordinary {
                claim.commits.set_in_kafka(offset);
                self.totals.to_kafka.add(1);
            }
        })
    }
}
