//! Detects that an unclean leader election has truncated a log below the fetch position (KIP-320).
//!
//! A truncated log that has grown again looks valid by its offsets, so a new leader is first asked where the
//! epoch of the last fetched record ends. A new claim takes that epoch from its offset in Kafka; ZooKeeper
//! stores none. Without an epoch, or before Kafka 2.4, a truncation is noticed only while the position is
//! beyond the log end.

use std::collections::BTreeSet;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::kafka::error_code::Disposition;
use kafka_troupe_proto::kafka::offset_for_leader_epoch::{EpochEnd, EpochPartition};

use super::placements::{Doubt, InDoubt};
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::Acl;
use crate::clients::brokers::log_ends::LeaderConnection;
use crate::data::registry::{NO_EPOCH, OwnedPartition};

pub(super) type EpochEnds = OrderedMap<TopicPartition, EpochEnd>;

/// The result of comparing a position with the end offset of its epoch.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TruncationCheck {
    /// No truncation was detected.
    Good,
    /// The leader's log diverges at `end`. `epoch` is the leader epoch of the last record before `end`.
    Truncated { end: i64, epoch: i32 },
    /// The check must be retried.
    Failed(Disposition, String),
}

/// Requests the end offset of each partition's last fetched epoch. The result is empty if the broker lacks
/// the API.
pub(super) async fn epoch_ends(
    leader: &mut LeaderConnection,
    in_doubt: impl Iterator<Item = &InDoubt>,
) -> Result<EpochEnds, ConnectionError> {
    let asked: Vec<_> = in_doubt.filter(|in_doubt| may_be_truncated(in_doubt)).collect();
    let last_epochs = asked.iter().map(|in_doubt| epoch_request(in_doubt, in_doubt.claim.log.last_epoch()));
    let request: Vec<_> = last_epochs.collect();
    let ends = leader.epoch_ends(&request).await?;

    for in_doubt in asked {
        note_if_recreated(in_doubt, ends.get(&in_doubt.claim.topic_partition));
    }

    Ok(ends)
}

/// Returns the partitions whose leader epoch in the metadata is still current. No record that the leader has
/// reported until now has a later one.
pub(super) async fn current_epochs(
    leader: &mut LeaderConnection,
    in_doubt: impl Iterator<Item = &InDoubt>,
) -> Result<BTreeSet<TopicPartition>, ConnectionError> {
    let request: Vec<_> =
        in_doubt.filter_map(|in_doubt| Some(epoch_request(in_doubt, in_doubt.epoch?))).collect();
    let ends = leader.epoch_ends(&request).await?;

    // A broker refuses a request whose current leader epoch differs from its own.
    Ok(ends.into_iter().filter(|(_, end)| end.error.is_ok()).map(|(key, _)| key).collect_tree())
}

/// The entry of an OffsetForLeaderEpoch request that asks where `leader_epoch` ends in a claim's partition.
fn epoch_request(in_doubt: &InDoubt, leader_epoch: i32) -> (TopicPartition, EpochPartition) {
    let key = &in_doubt.claim.topic_partition;
    let current_leader_epoch = in_doubt.epoch.unwrap_or(NO_EPOCH);
    (key.clone(), EpochPartition { partition: key.partition, current_leader_epoch, leader_epoch })
}

/// Marks the topic as recreated if the leader's epoch is below the last fetched one, and the leader does not
/// know the latter: a new topic restarts at epoch 0. Where topic ids are available, they reveal this earlier.
/// The epoch of an offset that may have been copied between clusters proves nothing, and is dropped instead.
fn note_if_recreated(in_doubt: &InDoubt, end: Option<&EpochEnd>) {
    let claim = &in_doubt.claim;
    let is_earlier = in_doubt.epoch.is_some_and(|epoch| epoch < claim.log.last_epoch());
    let is_unknown = end.is_some_and(|end| end.error.is_ok() && end.end_offset.is_none());
    if !is_earlier || !is_unknown {
        return;
    }

    let partition = &claim.topic_partition;
    let epoch = claim.log.last_epoch();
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
            claim.log.set_last_epoch(NO_EPOCH);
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

/// Whether to check for truncation. This includes out-of-range offsets, because the truncation point is more
/// exact than any policy. Under an already validated leader, out of range means deleted records or a
/// recreated topic instead.
pub(super) fn may_be_truncated(in_doubt: &InDoubt) -> bool {
    matches!(in_doubt.doubt, Doubt::NewLeader | Doubt::OutOfRange)
        && is_new_leader(&in_doubt.claim, in_doubt.epoch)
}

/// Whether records have been fetched and a new leader has been elected since.
pub(super) fn is_new_leader(claim: &OwnedPartition, epoch: Option<i32>) -> bool {
    claim.log.last_epoch() != NO_EPOCH && epoch.is_some_and(|epoch| epoch > claim.log.leader_epoch())
}

/// Compares a claim's position with the end offset of its last fetched epoch.
///
/// If the claim has fetched up to 15 in epoch 3, and that epoch ends at 10 in the new leader's log, then
/// offsets 10 to 14 hold other records there, or none.
pub(crate) fn check(claim: &OwnedPartition, end: Option<&EpochEnd>) -> TruncationCheck {
    let Some(end) = end else { return TruncationCheck::Good };

    if claim.commits.incarnation.is_outdated() {
        return TruncationCheck::Failed(Disposition::Retry, "the topic was deleted and recreated".to_owned());
    }
    if let Err(error) = end.error.ok() {
        let why = Acl::Describe.explain(error, &claim.topic_partition.topic);
        return TruncationCheck::Failed(error.disposition(), format!("OffsetForLeaderEpoch: {why}"));
    }

    // With dual commit, a claim may start beyond the offset that its epoch was stored with.
    let until = claim.evidence.epoch_start().unwrap_or(claim.positions.fetched());
    match end.end_offset {
        Some(offset) if offset < until => {
            TruncationCheck::Truncated { end: offset, epoch: end.leader_epoch.unwrap_or(NO_EPOCH) }
        }
        _ => TruncationCheck::Good,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kafka_troupe_proto::kafka::error_code::ErrorCode;
    use kafka_troupe_proto::kafka::frame::Response as _;
    use kafka_troupe_proto::kafka::offset_for_leader_epoch::OffsetForLeaderEpochResponse;

    use super::*;
    use crate::actors::broker_fetcher::test_claims::claim;
    use crate::data::registry::Credit;

    fn answered(error: ErrorCode, end: Option<i64>) -> EpochEnd {
        let mut body = [0, 0, 0, 0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1].to_vec();
        body.extend(error.code().to_be_bytes());
        body.extend([0; 4]);
        body.extend(NO_EPOCH.to_be_bytes());
        body.extend(end.unwrap_or(-1).to_be_bytes());
        let response = OffsetForLeaderEpochResponse::decode(3, body.into()).expect("an answer");
        response.topics.into_iter().flat_map(|it| it.partitions).next().expect("one partition")
    }

    /// The last record had epoch 5. The leader of `epoch` responds with or without an end offset.
    #[test]
    fn an_epoch_unknown_to_a_lower_epoch_leader_means_a_recreated_topic() {
        for (epoch, end, error, is_recreated) in [
            (0, None, ErrorCode::None, true),
            // the whole log was truncated: the policy applies if the offset is out of range
            (6, None, ErrorCode::None, false),
            (0, Some(20), ErrorCode::None, false),
            (0, None, ErrorCode::FencedLeaderEpoch, false),
        ] {
            let partition = claim(0, Some(10), &Arc::new(Credit::new(2, 1_000)));
            partition.log.set_last_epoch(5);
            let it = InDoubt { claim: partition, doubt: Doubt::NewLeader, epoch: Some(epoch) };
            let end = answered(error, end);
            note_if_recreated(&it, Some(&end));
            assert_eq!(it.claim.commits.incarnation.is_outdated(), is_recreated, "{epoch} {end:?}");
            assert_eq!(
                matches!(check(&it.claim, Some(&end)), TruncationCheck::Good),
                !is_recreated && error.is_ok()
            );
        }
    }
}
