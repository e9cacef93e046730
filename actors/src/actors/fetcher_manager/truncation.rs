//! Detects that an unclean leader election has truncated a log below the fetch position (KIP-320).
//!
//! A truncated log that has grown again looks valid by its offsets, so a new leader is first asked where the epoch of
//! the last fetched record ends. A new claim takes that epoch from its offset in Kafka; ZooKeeper stores none. Without
//! an epoch, or before Kafka 2.4, a truncation is noticed only while the position is beyond the log end.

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
pub(super) enum Verdict {
    /// No truncation was detected.
    Good,
    /// The leader's log diverges at `end`. `epoch` is the leader epoch of the last record before `end`.
    Truncated { end: i64, epoch: i32 },
    /// The check must be retried.
    Failed(Disposition, String),
}

/// Requests the end offset of each partition's last fetched epoch. The result is empty if the broker lacks the API.
pub(super) async fn epoch_ends(
    leader: &mut LeaderConnection,
    in_doubt: impl Iterator<Item = &InDoubt>,
) -> Result<EpochEnds, ConnectionError> {
    let asked: Vec<_> = in_doubt.filter(|it| may_be_truncated(it)).collect();
    let ends = ask(leader, asked.iter().map(|it| (*it, it.partition.log.last_epoch()))).await?;
    for it in asked {
        note_if_recreated(it, ends.get(&it.partition.topic_partition));
    }
    Ok(ends)
}

/// Returns the partitions whose leader epoch in the metadata is still current. No record that the leader has reported
/// until now has a later one.
pub(super) async fn current_epochs(
    leader: &mut LeaderConnection,
    in_doubt: impl Iterator<Item = &InDoubt>,
) -> Result<BTreeSet<TopicPartition>, ConnectionError> {
    let ends = ask(leader, in_doubt.filter_map(|it| Some((it, it.epoch?)))).await?;
    Ok(ends.into_iter().filter(|(_, end)| end.error.is_ok()).map(|(key, _)| key).collect_tree())
}

async fn ask(
    leader: &mut LeaderConnection,
    epochs: impl Iterator<Item = (&InDoubt, i32)>,
) -> Result<EpochEnds, ConnectionError> {
    let asked = epochs.map(|(it, leader_epoch)| {
        let (key, current_leader_epoch) = (&it.partition.topic_partition, it.epoch.unwrap_or(NO_EPOCH));
        (key.clone(), EpochPartition { partition: key.partition, current_leader_epoch, leader_epoch })
    });
    leader.epoch_ends(&asked.collect::<Vec<_>>()).await
}

/// Marks the topic as recreated if the leader's epoch is below the last fetched one, and the leader does not know the
/// latter: a new topic restarts at epoch 0. Where topic ids are available, they reveal this earlier. The epoch of
/// an offset that may have been copied between clusters proves nothing, and is dropped instead.
fn note_if_recreated(it: &InDoubt, end: Option<&EpochEnd>) {
    let is_earlier = it.epoch.is_some_and(|epoch| epoch < it.partition.log.last_epoch());
    let is_unknown = end.is_some_and(|end| end.error.is_ok() && end.end_offset.is_none());
    if is_earlier && is_unknown {
        let (partition, epoch) = (&it.partition.topic_partition, it.partition.log.last_epoch());
        if it.partition.log.last_fetch().is_none() && it.partition.evidence.forget_copied_epoch() {
            let offset = it.partition.positions.fetched();
            tracing::warn!(%partition, offset, epoch, "the committed offset has a later leader epoch than the log, as after a copy between clusters, and is used as it is; if the topic was recreated instead, reset the offset");
            return it.partition.log.set_last_epoch(NO_EPOCH);
        }
        tracing::warn!(%partition, epoch, "the leader does not know the last fetched epoch; the topic was deleted and recreated");
        it.partition.topic_recreated();
    }
}

/// Whether to check for truncation. This includes out-of-range offsets, because the truncation point is more exact than
/// any policy. Under an already validated leader, out of range means deleted records or a recreated topic instead.
pub(super) fn may_be_truncated(it: &InDoubt) -> bool {
    matches!(it.doubt, Doubt::NewLeader | Doubt::OutOfRange) && is_new_leader(&it.partition, it.epoch)
}

/// Whether records have been fetched and a new leader has been elected since.
pub(super) fn is_new_leader(partition: &OwnedPartition, epoch: Option<i32>) -> bool {
    partition.log.last_epoch() != NO_EPOCH && epoch.is_some_and(|epoch| epoch > partition.log.leader_epoch())
}

/// Compares a partition's position with the end offset of its last fetched epoch.
pub(super) fn judge(partition: &OwnedPartition, end: Option<&EpochEnd>) -> Verdict {
    let Some(end) = end else { return Verdict::Good };
    if partition.commits.incarnation.is_outdated() {
        return Verdict::Failed(Disposition::Retry, "the topic was deleted and recreated".to_owned());
    }
    if let Err(error) = end.error.ok() {
        let why = Acl::Describe.explain(error, &partition.topic_partition.topic);
        return Verdict::Failed(error.disposition(), format!("OffsetForLeaderEpoch: {why}"));
    }
    // with dual commit, a claim may start beyond the offset that its epoch was stored with
    let until = partition.evidence.epoch_start().unwrap_or(partition.positions.fetched());
    match (end.end_offset, end.leader_epoch) {
        (Some(offset), epoch) if offset < until => {
            Verdict::Truncated { end: offset, epoch: epoch.unwrap_or(NO_EPOCH) }
        }
        _ => Verdict::Good,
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
            let it = InDoubt { partition, doubt: Doubt::NewLeader, epoch: Some(epoch) };
            let end = answered(error, end);
            note_if_recreated(&it, Some(&end));
            assert_eq!(it.partition.commits.incarnation.is_outdated(), is_recreated, "{epoch} {end:?}");
            assert_eq!(
                matches!(judge(&it.partition, Some(&end)), Verdict::Good),
                !is_recreated && error.is_ok()
            );
        }
    }
}
