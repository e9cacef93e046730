//! The durable state of a partition on the page.

use serde::{Deserialize, Serialize};

use super::partition::{Topics, find};
use super::shown;
use crate::status::{DueTimer, StateStatus, Status};

/// The size of a partition's durable state, its restore and its oldest due timer.
#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
pub(in crate::web) struct Durable {
    entries: u64,
    bytes: usize,
    /// The bytes of all the owner's partitions of this topic, and their limit.
    member_bytes: usize,
    max_bytes: usize,
    /// The size of the copy on disk. With one, the limit is that of a cache, which may be full.
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_bytes: Option<u64>,
    /// The percentage of the lookups that have not needed the copy, since it was opened.
    #[serde(skip_serializing_if = "Option::is_none")]
    hit_percent: Option<u64>,
    /// Delivery waits for a checkpoint.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    disk_behind: bool,
    /// The offsets that a restore has yet to read.
    #[serde(skip_serializing_if = "Option::is_none")]
    remaining: Option<u64>,
    /// The oldest due timer or expiry, such as `timer remind`.
    #[serde(skip_serializing_if = "Option::is_none")]
    timer: Option<String>,
    /// For how many seconds it has been due.
    #[serde(skip_serializing_if = "Option::is_none")]
    overdue: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    waits_for: Option<String>,
    /// The partition of a source for which it waits.
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<String>,
    /// The records that got the wall clock instead of record time.
    untimed: u64,
    /// The state exists only in memory.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    changelog_lost: bool,
}

impl Durable {
    fn of(state: &StateStatus, member_bytes: usize) -> Self {
        // Each timer is due for a moment before it fires, so only one that is clearly overdue is shown.
        let timer = state.due_timer.as_ref().filter(|timer| timer.overdue.as_secs() >= 2);
        let disk = state.disk.as_ref();

        Self {
            entries: state.entries,
            bytes: state.bytes,
            member_bytes,
            max_bytes: state.max_bytes,
            disk_bytes: disk.map(|disk| disk.bytes),
            hit_percent: disk.and_then(|disk| (100 * disk.hits).checked_div(disk.hits + disk.misses)),
            disk_behind: disk.is_some_and(|disk| disk.is_behind),
            remaining: state.remaining_offsets,
            timer: timer.map(title_of),
            overdue: timer.map(|timer| timer.overdue.as_secs()),
            waits_for: timer.map(|timer| timer.waits_for.as_str().to_owned()),
            source: timer.and_then(|timer| timer.source.as_deref()).map(shown),
            untimed: state.untimed_records,
            changelog_lost: state.is_changelog_lost,
        }
    }
}

fn title_of(timer: &DueTimer) -> String {
    let kind = if timer.is_expiry { "an expiry in map" } else { "timer" };
    shown(&format!("{kind} {}", timer.name))
}

/// Adds the durable state of the partitions that these members own.
pub(super) fn add_states(topics: &mut Topics, members: &[&Status]) {
    for member in members {
        let states = Vec::from_iter(&member.states);

        for of_topic in states.chunk_by(|(one, _), (other, _)| one.topic == other.topic) {
            let member_bytes = of_topic.iter().map(|(_, state)| state.bytes).sum();

            for (key, state) in of_topic {
                if let Some(partition) = find(topics, key) {
                    partition.durable = Some(Durable::of(state, member_bytes));
                }
            }
        }
    }
}
