//! Asks a new leader how much of what a claim has fetched is still in the log.
//!
//! The fetcher manager does the same before the claim's next fetch. A claim that is paused or has a backlog
//! may not fetch for a long time, and its position meanwhile refers to the former leader's log.

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::offset_for_leader_epoch::{EpochEnd, EpochPartition};

use crate::actors::fetcher_manager::truncation::{self, TruncationCheck};
use crate::clients::brokers::{BrokerAddress, ClusterClient, LeaderConnection};
use crate::data::registry::OwnedPartition;

/// A leader with which a claim has not validated its position yet.
pub(super) struct NewLeader {
    epoch: i32,
    /// Asks where the epoch of the claim's last fetched record ends, if that epoch is known.
    question: Option<EpochPartition>,
    /// Where that epoch ends in the leader's log, if the leader can tell, or why it could not be asked.
    end: Result<Option<EpochEnd>, String>,
}

impl NewLeader {
    /// Returns `None` unless the claim follows a leader from before `epoch`.
    pub(super) fn of(claim: &OwnedPartition, epoch: i32) -> Option<Self> {
        let lineage = claim.log.lineage();
        let question = lineage.question(claim.topic_partition.partition, Some(epoch));

        lineage.is_behind(Some(epoch)).then_some(Self { epoch, question, end: Ok(None) })
    }

    /// Whether the claim still follows an earlier leader.
    pub(super) fn is_new_to(&self, claim: &OwnedPartition) -> bool {
        claim.log.lineage().is_behind(Some(self.epoch))
    }

    /// The offset from which the claim has fetched records that this leader lacks, if it has.
    pub(super) fn truncation_point(&self, claim: &OwnedPartition) -> Result<Option<i64>, String> {
        let end = self.end.clone()?;

        match truncation::check(claim, Some(self.epoch), end.as_ref()) {
            TruncationCheck::Good => Ok(None),
            TruncationCheck::Truncated { end, .. } => Ok(Some(end)),
            TruncationCheck::Failed(_, why) => Err(why),
        }
    }
}

/// Asks `broker`, the new leader of these partitions, where their last fetched epochs end.
pub(super) async fn ask_for_epoch_ends(
    client: &ClusterClient,
    broker: &BrokerAddress,
    partitions: &mut [(TopicPartition, NewLeader)],
) {
    let questions = partitions.iter().filter_map(|(key, leader)| Some((key.clone(), leader.question?)));
    let request = Vec::from_iter(questions);
    if request.is_empty() {
        return;
    }

    let ask = |connection| async {
        LeaderConnection { connection, read_committed: false }.epoch_ends(&request).await
    };
    let response = client.ask(broker, ask).await;

    for (key, leader) in partitions.iter_mut().filter(|(_, leader)| leader.question.is_some()) {
        leader.end = match &response {
            Ok(ends) => Ok(ends.get(key).copied()),
            Err(error) => Err(error.to_string()),
        };
    }
}
