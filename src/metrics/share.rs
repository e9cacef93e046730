//! The series of a member of a share group.

use super::emitter::Emitter;
use super::member::{one_if, stuck_seconds};
use crate::{ShareStatus, StatusSnapshot};

/// Whether the snapshot is that of a member of a share group.
pub(crate) fn is_share_member(member: &StatusSnapshot) -> bool {
    member.actors.iter().any(|actor| actor.name.starts_with("share-session/"))
}

/// The member's `snapshot` names the records on which handlers are stuck.
pub(super) fn emit(share: &ShareStatus, snapshot: &StatusSnapshot, to: &Emitter) {
    let topic = share.dead_letter_topic.as_deref().unwrap_or_default();
    to.gauge("troupe_share_info", &[("dead_letter_topic", topic)], 1.0);
    to.gauge("troupe_share_members", &[], share.member_ids.len() as f64);
    if let Some(duration) = share.lock_duration {
        to.gauge("troupe_share_lock_duration_seconds", &[], duration.as_secs_f64());
    }
    if let Some(limit) = share.delivery_limit {
        to.gauge("troupe_share_delivery_limit", &[], limit.into());
    }
    for (key, partition) in &share.partitions {
        let number = key.partition.to_string();
        let labels = [("topic", &*key.topic), ("partition", &number)];
        if let Some(lag) = partition.lag.filter(|_| partition.is_assigned) {
            to.gauge("troupe_partition_lag_records", &labels, lag as f64);
        }
        to.gauge(
            "troupe_partition_stuck_seconds",
            &labels,
            stuck_seconds(snapshot, &key.topic, key.partition),
        );
        to.gauge("troupe_share_assigned", &labels, one_if(partition.is_assigned));
        to.gauge("troupe_share_locked_records", &labels, partition.locked as f64);
        let retried =
            snapshot.retried.iter().any(|it| *it.topic == *key.topic && it.partition == key.partition);
        to.gauge("troupe_share_retrying", &labels, one_if(retried));
        for (name, count) in [
            ("troupe_share_acquired_records_total", partition.acquired),
            ("troupe_share_redelivered_records_total", partition.redelivered),
            ("troupe_share_last_deliveries_total", partition.last_deliveries),
            ("troupe_share_accepted_records_total", partition.accepted),
            ("troupe_share_rejected_records_total", partition.rejected),
            ("troupe_share_released_records_total", partition.released),
            ("troupe_share_renewed_locks_total", partition.renewed),
            ("troupe_share_lost_locks_total", partition.lost),
        ] {
            to.counter(name, &labels, count);
        }
    }
}
