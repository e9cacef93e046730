//! What a process tells its peers: the part of its picture that describes its own members.
//!
//! Replicas of different releases meet during a rollout. So a reader ignores unknown fields, and a missing
//! field has a default.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::partition::Topics;
use super::{Group, Member, Picture, Problem, Rebalance, Table, share};
use crate::web::redaction::{Texts, hide};

/// The size limit of a report's JSON.
pub(in crate::web) const MAX_REPORT_BYTES: usize = 2 << 20;
/// The most rebalances and errors of a group in a report, which is as many as the page lists.
const MAX_ENTRIES: usize = 40;

#[derive(Serialize, Deserialize, Debug)]
pub(in crate::web) struct Report {
    /// The id of the reporting process.
    pub(in crate::web) process: String,
    pub(in crate::web) groups: Vec<GroupReport>,
    /// Whether the texts that may quote a record are hidden.
    #[serde(default)]
    is_redacted: bool,
}

/// The members that a process has in one group, and their partitions. The fields are those of [`Group`].
#[derive(Serialize, Deserialize, Default, Debug)]
#[serde(default)]
pub(in crate::web) struct GroupReport {
    pub(in crate::web) group: String,
    pub(in crate::web) cluster: String,
    pub(super) groupless: bool,
    pub(super) table: Option<Table>,
    pub(super) share: Option<share::Settings>,
    pub(in crate::web) members: BTreeMap<String, Member>,
    pub(in crate::web) topics: Topics,
    pub(super) missing_for_letters: Vec<String>,
    pub(super) rebalances: Vec<Rebalance>,
    pub(super) errors: BTreeMap<String, Problem>,
}

impl Report {
    pub(in crate::web) fn of(process: &str, picture: &Picture, texts: Texts) -> Self {
        let running = picture.values().filter(|group| group.ended.is_none());
        let groups = running.map(GroupReport::of).collect();
        Self { process: process.to_owned(), groups, is_redacted: texts == Texts::Redacted }
    }

    /// Hides every text that may quote a record, unless the peer has done so. One of an earlier release never
    /// has.
    pub(in crate::web) fn redact(&mut self) {
        if self.is_redacted {
            return;
        }

        for group in &mut self.groups {
            group.members.values_mut().for_each(Member::redact);
            group.errors.values_mut().for_each(|error| hide(&mut error.text));
            group.table.iter_mut().flat_map(|table| &mut table.waiting_for).for_each(hide);

            for partition in group.topics.values_mut().flat_map(BTreeMap::values_mut) {
                hide(&mut partition.why);
            }
        }
    }

    /// Serializes the report, and leaves out what exceeds the size limit. The peers show such partitions as
    /// unknown.
    pub(in crate::web) fn into_json(mut self) -> Bytes {
        let mut room = super::MOST_PARTITIONS;

        loop {
            // serializing strings and numbers cannot fail
            let json = serde_json::to_vec(&self).unwrap_or_default();
            if json.len() <= MAX_REPORT_BYTES || room == 0 {
                return json.into();
            }

            room /= 2;
            self.groups.iter_mut().for_each(|group| group.keep_partitions(room));
        }
    }
}

impl GroupReport {
    fn of(group: &Group) -> Self {
        let members = group.members.iter().filter(|(_, member)| member.here);
        let errors = group.errors.iter().rev().take(MAX_ENTRIES);

        let mut topics = group.topics.clone();
        for partitions in topics.values_mut() {
            partitions.retain(|_, partition| partition.reader().is_some());
        }

        Self {
            group: group.group.clone(),
            cluster: group.cluster.clone(),
            groupless: group.groupless,
            table: group.table.clone(),
            share: group.share.clone(),
            members: members.map(|(id, member)| (id.clone(), member.clone())).collect(),
            topics,
            missing_for_letters: group.missing_for_letters.clone(),
            rebalances: group.rebalances.values().rev().take(MAX_ENTRIES).cloned().collect(),
            errors: errors.map(|(key, error)| (key.clone(), error.clone())).collect(),
        }
    }

    /// Keeps at most `room` partitions, and prefers those that are not active.
    fn keep_partitions(&mut self, room: usize) {
        let all = self.topics.values().flat_map(BTreeMap::values);
        let troubled = all.filter(|partition| !partition.state.is_active()).count();
        let mut room_for_troubled = room;
        let mut room_for_active = room.saturating_sub(troubled);

        for partitions in self.topics.values_mut() {
            partitions.retain(|_, partition| {
                let room =
                    if partition.state.is_active() { &mut room_for_active } else { &mut room_for_troubled };
                let has_room = *room > 0;
                *room = room.saturating_sub(1);
                has_room
            });
        }
    }
}
