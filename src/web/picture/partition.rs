//! A partition on the page.

use std::collections::BTreeMap;

use kafka_troupe_proto::schemas::group::PartitionProblem::{
    Missing, PersistentOwner, Unowned, UnregisteredOwner,
};
use kafka_troupe_proto::schemas::group::v1::{GroupPartition, GroupView};
use kafka_troupe_proto::schemas::status::v1::{OwnedPartition, StatusSnapshot};
use serde::Serialize;

use super::LocalIds;
use super::share::{Sharing, take_report};
use crate::Status;

pub(super) type Topics = BTreeMap<String, BTreeMap<i32, Partition>>;

/// A partition's owner, progress and state.
#[derive(Serialize, Default, Clone, PartialEq, Debug)]
pub(in crate::web) struct Partition {
    /// The owner's id; empty if the partition is unowned.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(in crate::web) member: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(in crate::web) thread: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) since: Option<i64>,
    /// The acknowledged position, known only for owners in this process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) acked: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) committed: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) end: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) lag: Option<i64>,
    /// The age of the lag in seconds: of the end offset in this process, of the last commit in another.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) age: Option<i64>,
    /// The age of the first unacknowledged record in seconds, known only for owners in this process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) behind: Option<u64>,
    /// Records committed each second by an owner in another process.
    #[serde(skip)]
    pub(in crate::web) rate: Option<f64>,
    /// By how much the lag grows each second, over the last minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) trend: Option<f64>,
    /// `unowned`, `waiting`, `paused`, `unreadable`, `failed`, `stuck`, `retrying`, `blocked` (by a write),
    /// `stalled` (for any other reason), `rebalancing`, `suspended` or `delayed` (until a retry is due); empty if the partition is active.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(in crate::web) state: &'static str,
    /// Whether the partition itself is paused, whatever its state.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::web) paused: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(in crate::web) why: String,
    /// The offset at which progress has stopped, if it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) stands_at: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) stands_since: Option<i64>,
    /// When the next record of a delayed partition is due.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) due: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) share: Option<Sharing>,
}

impl Partition {
    /// Whether a member in another process owns the partition.
    pub(in crate::web) fn is_elsewhere(&self) -> bool {
        self.acked.is_none() && !self.member.is_empty()
    }
}

/// Adds the age of each lag and of its first record, from details that were taken `elapsed_ms` ago.
pub(super) fn add_ages(topics: &mut Topics, details: &[Status], elapsed_ms: i64) {
    for (key, age) in details.iter().flat_map(|member| &member.lag_ages) {
        if let Some(partition) = topics.get_mut(&*key.topic).and_then(|all| all.get_mut(&key.partition)) {
            partition.age = i64::try_from(age.as_millis()).ok().map(|ms| (ms + elapsed_ms.max(0)) / 1000);
        }
    }
    for (key, lag) in details.iter().flat_map(|member| &member.time_lags) {
        if let Some(partition) = topics.get_mut(&*key.topic).and_then(|all| all.get_mut(&key.partition)) {
            partition.behind = Some(lag.as_secs());
        }
    }
}

/// Marks the partitions whose next retry is not due, unless they have another state.
pub(super) fn add_delays(topics: &mut Topics, details: &[Status], taken_ms: i64) {
    for (key, left) in details.iter().flat_map(|member| &member.delayed) {
        let partition = topics.get_mut(&*key.topic).and_then(|all| all.get_mut(&key.partition));
        if let Some(partition) = partition.filter(|it| it.state.is_empty()) {
            partition.state = "delayed";
            partition.due = i64::try_from(left.as_millis()).ok().and_then(|ms| taken_ms.checked_add(ms));
        }
    }
}

/// Adds the partitions of the group view, unless a local member has already reported them.
pub(super) fn add_foreign(topics: &mut Topics, view: &GroupView, local: &LocalIds<'_>) {
    for partition in &view.partitions {
        let known = topics.entry(partition.topic.clone()).or_default().entry(partition.partition);
        known.or_insert_with(|| foreign(partition, local));
    }
}

fn foreign(partition: &GroupPartition, local: &LocalIds<'_>) -> Partition {
    let state = partition.problems().find_map(|problem| match problem {
        Missing => Some(("failed", problem.to_string())),
        Unowned if partition.error == GroupPartition::REBALANCING => {
            Some(("rebalancing", partition.error.clone()))
        }
        Unowned => Some(("unowned", partition.error.clone())),
        UnregisteredOwner | PersistentOwner => Some(("unowned", problem.to_string())),
        _ => None,
    });
    let (state, why) = state.unwrap_or_else(|| ("", partition.error.clone()));
    let owner = partition.owner_member.as_str();
    Partition {
        member: local.get(owner).copied().unwrap_or(owner).to_owned(),
        thread: partition.owner_thread.clone().filter(|thread| thread != owner).unwrap_or_default(),
        since: partition.since_ms,
        committed: partition.committed(),
        end: partition.log_end,
        lag: partition.lag,
        state,
        why,
        ..Partition::default()
    }
}

/// Overlays the partitions that a member of this process owns.
pub(super) fn add_own(topics: &mut Topics, status: &StatusSnapshot) {
    for owned in &status.partitions {
        let known = topics.entry(owned.topic.clone()).or_default().entry(owned.partition).or_default();
        *known = own(status, owned, known);
    }
    let mut note = |topic: &str, partition: i32, state, why: &str, stands: Option<(i64, i64)>| {
        let Some(it) = topics.get_mut(topic).and_then(|all| all.get_mut(&partition)) else { return };
        if !take_report(it, &status.consumer_id, state) {
            return;
        }
        (it.state, it.why) = (state, why.to_owned());
        (it.stands_at, it.stands_since) = stands.unzip();
        if it.share.is_some() {
            it.paused = status
                .halted
                .iter()
                .any(|it| it.topic == topic && it.partition == partition && it.reason == "paused");
            // a paused member of a share group has no position
            it.stands_at = it.stands_at.filter(|offset| *offset >= 0);
        }
    };
    // later states take precedence
    if status.session.as_ref().is_some_and(|session| session.lease_remaining_ms == 0) {
        status.partitions.iter().for_each(|it| note(&it.topic, it.partition, "suspended", "", None));
    }
    for it in &status.waiting {
        let state = if it.failed { "failed" } else { "waiting" };
        note(&it.topic, it.partition, state, &it.why, None);
    }
    for it in status.partitions.iter().filter(|it| !it.unfetched.is_empty()) {
        note(&it.topic, it.partition, "waiting", &it.unfetched, Some((it.fetched, it.unfetched_since_ms)));
    }
    for it in status.streams.iter().flat_map(|stream| &stream.unreadable) {
        note(&it.topic, it.partition, "unreadable", &it.why, Some((it.offset, it.since_ms)));
    }
    for it in &status.stuck {
        note(&it.topic, it.partition, "stuck", "", Some((it.offset, it.since_ms)));
    }
    for it in &status.retried {
        // the snapshot also reports unstored output and other waits as retries
        let state = match it.is_stuck {
            true if it.why.starts_with("its output is not stored") => "blocked",
            true if it.attempts == 0 => "stalled",
            true => "stuck",
            false => "retrying",
        };
        note(&it.topic, it.partition, state, &it.why, Some((it.offset, it.since_ms)));
    }
    for it in status.dead_letters.iter().flat_map(|it| &it.unwritten).filter(|it| !it.why.is_empty()) {
        note(&it.topic, it.partition, "blocked", &it.why, Some((it.offset, it.since_ms)));
    }
    for it in &status.halted {
        let state = match it.reason.as_str() {
            "failed" => "failed",
            "unreadable" => "unreadable",
            "starting" => "waiting",
            _ => "paused",
        };
        note(&it.topic, it.partition, state, &it.why, Some((it.offset, it.since_ms)));
    }
}

fn own(status: &StatusSnapshot, owned: &OwnedPartition, known: &Partition) -> Partition {
    Partition {
        member: status.consumer_id.clone(),
        thread: owned.thread.clone(),
        since: Some(owned.owned_since_ms),
        acked: Some(owned.acked),
        paused: owned.halted.iter().any(|reason| reason == "paused"),
        committed: owned.committed.or(known.committed),
        end: owned.high_watermark.or(known.end),
        lag: owned.lag.or(known.lag),
        ..Partition::default()
    }
}
