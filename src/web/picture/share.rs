//! A share group on the page. Its partitions have several readers, and neither an owner nor a committed
//! offset.

use std::collections::BTreeSet;

use kafka_troupe_proto::schemas::group::v1::GroupView;
use serde::{Deserialize, Serialize};

use super::partition::{State, Topics, entry};
use super::{LocalIds, Partition};
use crate::status::{SharePartitionStatus, ShareStatus, StatusSnapshot};

/// The settings of a share group, as far as the brokers have reported them.
#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
pub(in crate::web) struct Settings {
    /// The duration of a lock in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    lock: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delivery_limit: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letter_topic: Option<String>,
}

impl Settings {
    pub(super) fn add(&mut self, share: &ShareStatus) {
        self.lock = share.lock_duration.map(|lock| lock.as_millis() as u64).or(self.lock);
        self.delivery_limit = share.delivery_limit.or(self.delivery_limit);
        self.dead_letter_topic = share.dead_letter_topic.clone().or(self.dead_letter_topic.take());
    }
}

/// What only a partition of a share group has.
#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
pub(in crate::web) struct Sharing {
    /// The members to which the partition is assigned.
    pub(super) members: BTreeSet<String>,
    /// The group's start offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) start: Option<i64>,
    /// The member that has reported the partition's state, and that receives actions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) reporter: Option<String>,
    /// Absent if no member of this process or of a peer has read the partition.
    #[serde(flatten)]
    records: Option<Records>,
}

/// The sums of the [`SharePartitionStatus`] of the members that this process can see.
#[derive(Serialize, Deserialize, Default, Clone, Copy, PartialEq, Debug)]
struct Records {
    locked: u64,
    accepted: u64,
    rejected: u64,
    released: u64,
    redelivered: u64,
    lost: u64,
    last_deliveries: u64,
    /// A peer of an earlier release does not report this.
    #[serde(default)]
    returned: u64,
}

impl Records {
    fn add(&mut self, other: Self) {
        self.locked = self.locked.saturating_add(other.locked);
        self.accepted = self.accepted.saturating_add(other.accepted);
        self.rejected = self.rejected.saturating_add(other.rejected);
        self.released = self.released.saturating_add(other.released);
        self.redelivered = self.redelivered.saturating_add(other.redelivered);
        self.lost = self.lost.saturating_add(other.lost);
        self.last_deliveries = self.last_deliveries.saturating_add(other.last_deliveries);
        self.returned = self.returned.saturating_add(other.returned);
    }
}

impl From<&SharePartitionStatus> for Records {
    fn from(status: &SharePartitionStatus) -> Self {
        let SharePartitionStatus {
            locked,
            accepted,
            rejected,
            released,
            redelivered,
            lost,
            last_deliveries,
            returned,
            ..
        } = *status;
        Self { locked, accepted, rejected, released, redelivered, lost, last_deliveries, returned }
    }
}

/// Adds the partitions of the group view. While a page is open, their lag is newer than that of a member's
/// status.
pub(super) fn add_view(topics: &mut Topics, view: &GroupView, local: &LocalIds<'_>) {
    for seen in &view.partitions {
        let partition = entry(topics, &seen.topic, seen.partition);
        partition.lag = seen.lag.or(partition.lag);
        partition.end = seen.log_end.max(partition.end);

        let sharing = partition.share.get_or_insert_default();
        sharing.start = seen.committed_kafka.max(sharing.start);
        sharing.members.extend(seen.shared_by().map(|id| local.get(id).copied().unwrap_or(id).to_owned()));
    }
}

/// Adds the figures of a member of this process.
pub(super) fn add_own(topics: &mut Topics, member: &StatusSnapshot, share: &ShareStatus) {
    for (key, status) in &share.partitions {
        let partition = entry(topics, &key.topic, key.partition);
        let sharing = partition.share.get_or_insert_default();
        sharing.records.get_or_insert_default().add(status.into());

        if status.is_assigned {
            partition.lag = partition.lag.or(status.lag.and_then(|lag| lag.try_into().ok()));
            sharing.members.insert(member.consumer_id.clone());
            sharing.reporter.get_or_insert_with(|| member.consumer_id.clone());
        }
    }
}

/// Adds what a peer's members have done with a partition. The partition shows the worst state of all its
/// readers.
pub(super) fn add_reported(partition: &mut Partition, reported: &Partition) {
    let Some(of_peer) = &reported.share else { return };
    let mut sharing = partition.share.take().unwrap_or_default();

    if let Some(records) = of_peer.records {
        sharing.records.get_or_insert_default().add(records);
    }
    sharing.members.extend(of_peer.reporter.clone());

    if sharing.reporter.is_none() || rank(reported.state) > rank(partition.state) {
        sharing.reporter.clone_from(&of_peer.reporter);
        *partition = Partition {
            lag: partition.lag.or(reported.lag),
            end: partition.end.max(reported.end),
            trend: partition.trend,
            rate: partition.rate,
            still_since: partition.still_since,
            ..reported.clone()
        };
    }
    partition.share = Some(sharing);
}

/// How bad a state is; the higher, the worse.
fn rank(state: State) -> u8 {
    match state {
        State::Active => 0,
        State::Paused => 1,
        State::Retrying | State::Waiting => 2,
        _ => 3,
    }
}

/// Returns whether the partition should show the `state` that `member` reports, and if so makes that member
/// its reporter.
///
/// Outside a share group it always should. In one, the state of another member stays unless `state` is worse.
pub(super) fn take_report(partition: &mut Partition, member: &str, state: State) -> bool {
    let Some(sharing) = &mut partition.share else { return true };
    if sharing.reporter.as_deref() != Some(member) && rank(state) <= rank(partition.state) {
        return false;
    }

    sharing.reporter = Some(member.to_owned());
    true
}
