//! The series of a member of a share group.

use super::catalog;
use super::emitter::Emitter;
use super::member::{one_if, stuck_seconds};
use crate::TopicPartition;
use crate::status::{SharePartitionStatus, ShareStatus, StatusSnapshot};

/// Whether the snapshot is that of a member of a share group.
pub(crate) fn is_share_member(member: &StatusSnapshot) -> bool {
    member.actors.iter().any(|actor| actor.name.starts_with("share-session/"))
}

/// Emits the series of a share member. Its `snapshot` names the records that are stuck or being retried.
pub(super) fn emit(share: &ShareStatus, snapshot: &StatusSnapshot, to: &Emitter) {
    let topic = share.dead_letter_topic.as_deref().unwrap_or_default();
    to.gauge(catalog::SHARE_INFO, &[("dead_letter_topic", topic)], 1.0);
    to.gauge(catalog::SHARE_MEMBERS, &[], share.member_ids.len() as f64);

    if let Some(duration) = share.lock_duration {
        to.gauge(catalog::SHARE_LOCK_DURATION_SECONDS, &[], duration.as_secs_f64());
    }
    if let Some(limit) = share.delivery_limit {
        to.gauge(catalog::SHARE_DELIVERY_LIMIT, &[], limit.into());
    }

    for (key, partition) in &share.partitions {
        emit_partition(key, partition, snapshot, to);
    }
}

fn emit_partition(
    key: &TopicPartition,
    partition: &SharePartitionStatus,
    snapshot: &StatusSnapshot,
    to: &Emitter,
) {
    let number = key.partition.to_string();
    let labels = [("topic", &*key.topic), ("partition", &number)];

    if partition.is_assigned
        && let Some(lag) = partition.lag
    {
        to.gauge(catalog::PARTITION_LAG_RECORDS, &labels, lag as f64);
    }
    to.gauge(catalog::PARTITION_STUCK_SECONDS, &labels, stuck_seconds(snapshot, &key.topic, key.partition));
    to.gauge(catalog::SHARE_ASSIGNED, &labels, one_if(partition.is_assigned));
    to.gauge(catalog::SHARE_LOCKED_RECORDS, &labels, partition.locked as f64);

    let is_retrying = snapshot
        .retried
        .iter()
        .any(|record| *record.topic == *key.topic && record.partition == key.partition);
    to.gauge(catalog::SHARE_RETRYING, &labels, one_if(is_retrying));

    for (series, count) in [
        (catalog::SHARE_ACQUIRED_RECORDS_TOTAL, partition.acquired),
        (catalog::SHARE_REDELIVERED_RECORDS_TOTAL, partition.redelivered),
        (catalog::SHARE_LAST_DELIVERIES_TOTAL, partition.last_deliveries),
        (catalog::SHARE_ACCEPTED_RECORDS_TOTAL, partition.accepted),
        (catalog::SHARE_REJECTED_RECORDS_TOTAL, partition.rejected),
        (catalog::SHARE_RELEASED_RECORDS_TOTAL, partition.released),
        (catalog::SHARE_RETURNED_RECORDS_TOTAL, partition.returned),
        (catalog::SHARE_RENEWED_LOCKS_TOTAL, partition.renewed),
        (catalog::SHARE_LOST_LOCKS_TOTAL, partition.lost),
    ] {
        to.counter(series, &labels, count);
    }
}
