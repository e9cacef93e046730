//! Asks a new leader whether a claim's position is in its log (KIP-320), and applies the [`Verdict`].
//!
//! A new claim takes the epoch of its position from its offset in Kafka; ZooKeeper stores none.

use std::collections::BTreeSet;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::kafka::error_code::Disposition;
use kafka_troupe_proto::kafka::offset_for_leader_epoch::{EpochEnd, EpochPartition};
use kafka_troupe_proto::lineage::Verdict;

use super::placements::{Doubt, InDoubt};
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::Acl;
use crate::clients::brokers::log_ends::LeaderConnection;
use crate::data::registry::{NO_EPOCH, OwnedPartition};

pub(super) type EpochEnds = OrderedMap<TopicPartition, EpochEnd>;

/// What a [`Verdict`] means for a claim.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TruncationCheck {
    /// No truncation was detected.
    Good,
    /// The leader's log diverges at `end`. `epoch` is the leader epoch of the last record before `end`.
    Truncated { end: i64, epoch: i32 },
    /// The check must be retried.
    Failed(Disposition, String),
}

/// What a new leader must answer about the position. This includes out-of-range offsets, because the
/// truncation point is more exact than any policy. Under an already validated leader, out of range means
/// deleted records or a recreated topic instead.
pub(super) fn question(InDoubt { claim, doubt, epoch }: &InDoubt) -> Option<EpochPartition> {
    match doubt {
        Doubt::NewLeader | Doubt::OutOfRange => {
            claim.log.lineage().question(claim.topic_partition.partition, *epoch)
        }
        Doubt::Missing | Doubt::TopicRecreated => None,
    }
}

/// Sends each claim's [`question`], and marks the claims whose answers show a recreated topic. The result is
/// empty if the broker lacks the API.
pub(super) async fn epoch_ends(
    leader: &mut LeaderConnection,
    in_doubt: impl Iterator<Item = &InDoubt> + Clone,
) -> Result<EpochEnds, ConnectionError> {
    let entry = |in_doubt: &InDoubt| Some((in_doubt.claim.topic_partition.clone(), question(in_doubt)?));
    let request: Vec<_> = in_doubt.clone().filter_map(entry).collect();
    let ends = leader.epoch_ends(&request).await?;

    for InDoubt { claim, epoch, .. } in in_doubt {
        if judge(claim, *epoch, ends.get(&claim.topic_partition)) == Verdict::Recreated {
            note_recreation(claim);
        }
    }

    Ok(ends)
}

/// Returns the partitions whose leader epoch in the metadata is still current. No record that the leader has
/// reported until now has a later one.
pub(super) async fn current_epochs(
    leader: &mut LeaderConnection,
    in_doubt: impl Iterator<Item = &InDoubt>,
) -> Result<BTreeSet<TopicPartition>, ConnectionError> {
    let entry = |in_doubt: &InDoubt| {
        let key = in_doubt.claim.topic_partition.clone();
        let epoch = in_doubt.epoch?;
        let query =
            EpochPartition { partition: key.partition, current_leader_epoch: epoch, leader_epoch: epoch };
        Some((key, query))
    };
    let request: Vec<_> = in_doubt.filter_map(entry).collect();
    let ends = leader.epoch_ends(&request).await?;

    // A broker refuses a request whose current leader epoch differs from its own.
    Ok(ends.into_iter().filter(|(_, end)| end.error.is_ok()).map(|(key, _)| key).collect_tree())
}

fn judge(claim: &OwnedPartition, epoch: Option<i32>, end: Option<&EpochEnd>) -> Verdict {
    // With dual commit, a claim may start beyond the offset that its epoch was stored with.
    let until = claim.evidence.epoch_start().unwrap_or(claim.positions.fetched());
    claim.log.lineage().judge(epoch, end, until)
}

/// Marks the topic as recreated. But the epoch of an offset that may have been copied between clusters proves
/// nothing, and is dropped instead.
fn note_recreation(claim: &OwnedPartition) {
    let partition = &claim.topic_partition;
    let epoch = claim.log.lineage().last_epoch();

    if claim.log.last_fetch().is_none() {
        let was_copied = claim.evidence.forget_copied_epoch();
        if was_copied {
            let offset = claim.positions.fetched();
            tracing::warn!(
                %partition,
                offset,
                epoch,
                "the committed offset has a later leader epoch than the log, as after a copy between \
                 clusters, and is used as it is; if the topic was recreated instead, reset the offset"
            );
            claim.log.update_lineage(|lineage| lineage.moved(None));
            return;
        }
    }

    tracing::warn!(
        %partition,
        epoch,
        "the leader does not know the last fetched epoch; the topic was deleted and recreated"
    );
    claim.topic_recreated();
}

/// Judges a claim's position by the answer of the leader of `epoch`.
pub(crate) fn check(claim: &OwnedPartition, epoch: Option<i32>, end: Option<&EpochEnd>) -> TruncationCheck {
    // The answer is not about the log of a position that is known to be outdated.
    let is_outdated = end.is_some() && claim.commits.incarnation.is_outdated();
    let verdict = if is_outdated { Verdict::Recreated } else { judge(claim, epoch, end) };

    match verdict {
        Verdict::Same => TruncationCheck::Good,
        Verdict::CutAt { offset, epoch } => {
            TruncationCheck::Truncated { end: offset, epoch: epoch.unwrap_or(NO_EPOCH) }
        }
        Verdict::Recreated => {
            TruncationCheck::Failed(Disposition::Retry, "the topic was deleted and recreated".to_owned())
        }
        Verdict::Unknown(error) => {
            let why = Acl::Describe.explain(error, &claim.topic_partition.topic);
            TruncationCheck::Failed(error.disposition(), format!("OffsetForLeaderEpoch: {why}"))
        }
    }
}
