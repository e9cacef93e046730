//! Asks a new leader how much of what a claim has fetched is still in the log.
//!
//! The fetcher manager does the same before the claim's next fetch. A claim that is paused or has a backlog
//! may not fetch for a long time, and its position meanwhile refers to the former leader's log.

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::kafka::offset_for_leader_epoch::EpochEnd;

use crate::actors::fetcher_manager::truncation::{self, TruncationCheck};
use crate::data::registry::{OwnedPartition, TopicRegistry};
use crate::services::log_ends::Logs;

/// A leader with which a claim has not validated its position yet.
pub(super) struct NewLeader {
    epoch: i32,
    /// Where the epoch of the claim's last fetched record ends in the leader's log, if that epoch is known
    /// and the leader can tell, or why it could not be asked.
    end: Result<Option<EpochEnd>, String>,
}

impl NewLeader {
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

/// Finds the claims among `keys` that follow an earlier leader, and asks where their last fetched epochs end.
pub(super) async fn find_new_leaders(
    registry: &TopicRegistry,
    logs: &Logs<'_>,
    keys: &[TopicPartition],
) -> OrderedMap<TopicPartition, NewLeader> {
    let mut new_leaders = OrderedMap::new();
    let mut questions = OrderedMap::new();

    for key in keys {
        let (Some(claim), Some(epoch)) = (registry.get(key), logs.leader_epoch(key)) else { continue };
        let lineage = claim.log.lineage();

        if lineage.is_behind(Some(epoch)) {
            new_leaders.insert(key.clone(), NewLeader { epoch, end: Ok(None) });
            questions.extend(lineage.question(key.partition, Some(epoch)).map(|asked| (key.clone(), asked)));
        }
    }

    for (key, end) in logs.epoch_ends(&questions).await {
        if let Some(new_leader) = new_leaders.get_mut(&key) {
            new_leader.end = end.map_err(|failure| failure.why);
        }
    }
    new_leaders
}
