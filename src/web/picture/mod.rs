//! The JSON of the `picture` event, which is everything that the page shows.
//!
//! Each group is built in three layers:
//!
//! 1. The *group view* lists all members and partitions, as ZooKeeper and the brokers know them.
//! 2. The *status* of each member in this process adds its faults, actors and positions. It consists of a
//!    snapshot and the *details* that a snapshot lacks. A *system* is one source of the dashboard, which may
//!    have several members.
//! 3. The *reports* of the *peers*, which are the dashboards of other processes, add the same for their
//!    members.

mod actor;
mod durable;
mod fault;
mod log_ends;
mod member;
mod other_processes;
mod partition;
mod problems;
mod report;
mod share;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use kafka_troupe_proto::letters::shortened;
use kafka_troupe_proto::schemas::group::total_lag;
use kafka_troupe_proto::schemas::group::v1::GroupView;
use serde::{Deserialize, Serialize};

use super::source::Observation;
use crate::metrics::share::is_share_member;
use crate::status::{Fault, Status, StatusSnapshot, TableStatus};
pub(super) use actor::{Actor, Load, Mark, OwnLoad};
pub(super) use member::{Counts, Member};
pub(super) use other_processes::{PeerAnswer, PeerState, with_other_processes};
#[cfg(test)]
pub(super) use partition::Delivery;
pub(super) use partition::{LagCause, Partition, State};
pub(super) use problems::{Problems, Reported, problems};
pub(super) use report::{GroupReport, MAX_REPORT_BYTES, Report};

/// The maximum number of partitions shown per group. The rest are only counted.
pub(super) const MOST_PARTITIONS: usize = 5_000;

const MAX_ERROR_BYTES: usize = 2_000;

/// The health states of a group, from the best to the worst. A group without a system has the first.
const HEALTH_ORDER: [&str; 8] =
    ["", "ended", "healthy", "rebalancing", "leaving", "suspended", "silent", "failing"];

/// A system and its latest observation.
pub(super) struct Observed<'a> {
    pub(super) cluster: &'a str,
    pub(super) observation: &'a Observation,
    /// When the system shut down, in epoch milliseconds.
    pub(super) ended: Option<i64>,
    /// Whether the last sample timed out.
    pub(super) silent: bool,
    /// Whether the group can no longer be read, so that the observation's view is an old one.
    pub(super) is_view_outdated: bool,
}

/// What tells groups apart on the page.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupName {
    cluster: String,
    group: String,
}

impl Observed<'_> {
    /// The name under which the system is shown. A member without a group shares no partitions, so it is
    /// shown by itself.
    fn group(&self) -> &str {
        let status = &self.observation.status;
        if status.has_group() { &status.group } else { &status.consumer_id }
    }

    fn group_name(&self) -> GroupName {
        GroupName { cluster: self.cluster.to_owned(), group: self.group().to_owned() }
    }

    pub(super) fn is_in(&self, group: &Group) -> bool {
        self.cluster == group.cluster && self.group() == group.group
    }
}

/// Groups by key.
pub(super) type Picture = BTreeMap<String, Group>;
/// The stable key of each group: the index of the first system that reported it.
pub(super) type Keys = BTreeMap<GroupName, String>;

/// The consumer ids of this process's members, by their ids at the group coordinator.
type LocalIds<'a> = BTreeMap<&'a str, &'a str>;

/// A consumer group: systems of one group and cluster are shown together.
#[derive(Serialize, Default, Clone, PartialEq, Debug)]
pub(super) struct Group {
    /// The time of the sample. All times are in epoch milliseconds.
    pub(super) at: i64,
    pub(super) group: String,
    pub(super) cluster: String,
    /// The id of the process that has sampled the group. Empty if only a peer has a member of it.
    pub(super) process: String,
    /// The peers' dashboards by name; absent without `with_peers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) peers: Option<BTreeMap<String, other_processes::Peer>>,
    /// The delay of each retry topic and delayed topic in milliseconds.
    #[serde(skip)]
    pub(super) retry_delays: BTreeMap<String, i64>,
    /// Whether this is a member without a group. The field `group` is then its consumer id.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) groupless: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) table: Option<Table>,
    /// Present in a share group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) share: Option<share::Settings>,
    /// When the group's last system shut down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ended: Option<i64>,
    /// The worst state among the group's systems: a `Health` state, or `silent`.
    pub(super) health: &'static str,
    pub(super) why: Vec<String>,
    /// The systems of this process that have never responded. Any of them may belong to this group.
    pub(super) unheard: usize,
    /// When the group was read; absent if members in other processes are unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) read: Option<i64>,
    /// When the group was last read, if that no longer succeeds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) last_read: Option<i64>,
    /// The errors of the group view.
    pub(super) unread: Vec<String>,
    /// The topics that members of this process name and do not find.
    pub(super) missing: Vec<String>,
    /// The dead-letter topics among `missing`. Their absence is no fault until a dead letter waits.
    pub(super) missing_for_letters: Vec<String>,
    /// The last record that a member of this process has skipped or dead-lettered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) given_up: Option<GivenUp>,
    /// The ids under which the group view lists the members.
    #[serde(skip)]
    pub(super) listed: BTreeSet<String>,
    pub(super) members: BTreeMap<String, Member>,
    pub(super) topics: BTreeMap<String, BTreeMap<i32, Partition>>,
    /// Partitions that are not shown.
    pub(super) left_out: usize,
    pub(super) rebalances: BTreeMap<String, Rebalance>,
    /// Joins and departures of members.
    pub(super) changes: BTreeMap<String, Change>,
    pub(super) errors: BTreeMap<String, Problem>,
    pub(super) totals: Totals,
}

/// The figures of a [`TableStatus`].
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
pub(super) struct Table {
    topic: String,
    keys: usize,
    bytes: usize,
    max_bytes: usize,
    /// In milliseconds; absent until the table has loaded.
    #[serde(skip_serializing_if = "Option::is_none")]
    staleness: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting_for: Option<String>,
}

impl From<TableStatus> for Table {
    fn from(table: TableStatus) -> Self {
        Self {
            topic: table.topic,
            keys: table.keys,
            bytes: table.bytes,
            max_bytes: table.max_bytes,
            staleness: table.staleness.map(|staleness| staleness.as_millis() as u64),
            waiting_for: table.waiting_for,
        }
    }
}

/// A record that was skipped or dead-lettered.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
pub(super) struct GivenUp {
    at: i64,
    why: String,
}

impl GivenUp {
    /// The last record that the member has skipped or dead-lettered.
    fn last_of(member: &StatusSnapshot) -> Option<Self> {
        let records = member
            .streams
            .iter()
            .flat_map(|stream| stream.last_skipped.iter().chain(&stream.last_dead_letter));
        let last = records.max_by_key(|record| record.at_ms)?;

        Some(Self { at: last.at_ms, why: shown(&last.why) })
    }
}

/// Sums over the group.
#[derive(Serialize, Default, Clone, Copy, PartialEq, Debug)]
pub(super) struct Totals {
    /// The sum of the known lags; absent if none is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lag: Option<i64>,
    /// The part of `lag` that this process's members own. The rest is reported by peers, or measured from
    /// commits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lag_here: Option<i64>,
    /// Records that members in other processes deliver each second or, if no peer reports that, commit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) records_elsewhere: Option<f64>,
    /// Records delivered by this process's members each second.
    pub(super) records: f64,
    /// Bytes delivered by this process's members each second.
    pub(super) bytes: f64,
    /// The mean duration in milliseconds of the handler calls that have ended in this process since the last
    /// sample.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) call: Option<f64>,
    /// Failed attempts in this process each second.
    pub(super) errors: f64,
    /// Dead letters of this process each second.
    pub(super) dead_letters: f64,
    /// Records that this process skips each second.
    pub(super) skipped: f64,
}

/// What one rebalance of a member of this process did.
#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
pub(super) struct Rebalance {
    pub(super) at: i64,
    pub(super) member: String,
    pub(super) generation: u64,
    pub(super) took: u64,
    pub(super) reasons: Vec<String>,
    pub(super) kept: u32,
    pub(super) released: u32,
    pub(super) claimed: u32,
    pub(super) moved: u32,
    /// The partitions that the member had to wait for, such as `orders 7, held by billing_b-0`.
    pub(super) waited: Vec<String>,
    pub(super) outcome: Cow<'static, str>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) error: String,
}

/// A member of any process joined or left.
#[derive(Serialize, Default, Clone, PartialEq, Debug)]
pub(super) struct Change {
    /// The time of the registration, or the time at which the departure was noticed.
    pub(super) at: i64,
    pub(super) member: String,
    /// The [`Member::mark`] at that time.
    pub(super) mark: usize,
    /// Whether the member joined. Otherwise it left.
    pub(super) came: bool,
}

/// An entry in the list of recent errors.
#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
pub(super) struct Problem {
    pub(super) at: i64,
    /// When the error cleared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) until: Option<i64>,
    pub(super) member: String,
    pub(super) place: String,
    pub(super) text: String,
    /// Whether the page lists the error among the current faults while it lasts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) listed: bool,
}

/// Builds the groups of `systems`. The history adds rates, trends and errors later.
pub(super) fn picture(at: i64, systems: &[Option<Observed<'_>>], keys: &mut Keys) -> Picture {
    let running = systems.iter().flatten().filter(|system| system.ended.is_none());
    let running_groups = BTreeSet::from_iter(running.map(Observed::group_name));
    // While other systems of the group run, the partitions of a stopped one have new owners.
    let is_shown =
        |system: &Observed<'_>| system.ended.is_none() || !running_groups.contains(&system.group_name());

    let mut local = LocalIds::new();
    for system in systems.iter().flatten().filter(|system| is_shown(system)) {
        for member in system.observation.status.members() {
            local.extend(member_ids(member).map(|id| (id, &*member.consumer_id)));
        }

        // A member that has lost its session has forgotten the id under which the last view lists it.
        let Observation { status, group } = system.observation;
        for listed in group.iter().flat_map(|view| &view.members).filter(|listed| listed.is_own) {
            let is_consumer_id = status.members().iter().any(|member| member.consumer_id == listed.id);
            if !is_consumer_id {
                local.entry(&listed.id).or_insert(&status.consumer_id);
            }
        }
    }

    let mut picture = Picture::new();
    for (number, system) in systems.iter().enumerate() {
        let Some(system) = system else { continue };

        let key = keys.entry(system.group_name()).or_insert_with(|| number.to_string());
        let group = picture.entry(key.clone()).or_default();
        if is_shown(system) {
            group.add(at, system, &local);
        }
    }

    for group in picture.values_mut() {
        group.limit_partitions();
        group.mark_members();
        group.sum_lags();
    }

    picture
}

/// A member's faults, the minor ones first.
fn all_faults(status: &Status) -> Vec<Fault> {
    [&status.minor_faults[..], &status.faults].concat()
}

/// A member's ids at the group coordinator.
fn member_ids(status: &Status) -> impl Iterator<Item = &str> {
    let own_id = status.membership.iter().flat_map(|membership| &membership.member_id);
    let ids_in_share_group = status.share.iter().flat_map(|share| &share.member_ids);

    own_id.chain(ids_in_share_group).map(String::as_str)
}

impl Group {
    /// Adds a system of this process, with its view of the group.
    fn add(&mut self, at: i64, system: &Observed<'_>, local: &LocalIds<'_>) {
        let Observation { status, group } = system.observation;
        let members = status.members();

        self.at = at;
        self.group = system.group().to_owned();
        self.cluster = system.cluster.to_owned();
        self.groupless = !status.has_group();
        self.table = members.iter().find_map(|member| member.table.clone()).map(Into::into);

        if is_share_member(status) {
            let settings = self.share.get_or_insert_default();
            for share in members.iter().flat_map(|member| &member.share) {
                settings.add(share);
            }
        }

        // A group has ended once all its systems have.
        let is_first_system = self.members.is_empty();
        self.ended = match (self.ended, system.ended) {
            _ if is_first_system => system.ended,
            (Some(others_ended), Some(ended)) => Some(others_ended.max(ended)),
            _ => None,
        };

        match group {
            Some(view) if system.is_view_outdated => self.add_outdated_view(view),
            Some(view) => self.add_view(view, local),
            None => {}
        }
        self.merge_health(system);
        for member in &members {
            self.add_member(system, member);
        }

        partition::add_delays(&mut self.topics, &members, status.taken_ms);
        partition::add_open_transactions(&mut self.topics, &members, status.taken_ms);
        durable::add_states(&mut self.topics, &members);
        partition::add_ages(&mut self.topics, &members, at - status.taken_ms);
        if let Some(view) = group.as_ref().filter(|_| !system.is_view_outdated) {
            log_ends::take_newer(&mut self.topics, view, at);
        }
        log_ends::forget_outdated(&mut self.topics);
    }

    /// Adds the members and the partitions that the group view lists.
    fn add_view(&mut self, view: &GroupView, local: &LocalIds<'_>) {
        self.read = self.read.max(Some(view.taken_ms));
        add_new(&mut self.unread, &view.errors);

        self.listed.extend(view.members.iter().map(|member| member.id.clone()));
        member::add_foreign(&mut self.members, view, local);

        match self.share {
            Some(_) => share::add_view(&mut self.topics, view, local),
            None => partition::add_foreign(&mut self.topics, view, local),
        }
    }

    /// Adds only the names of the view's partitions. Their owners and figures may have changed.
    fn add_outdated_view(&mut self, view: &GroupView) {
        self.last_read = self.last_read.max(Some(view.taken_ms));

        for listed in &view.partitions {
            let share = self.share.as_ref().map(|_| share::Sharing::default());
            let unknown = Partition { state: State::Unknown, share, ..Partition::default() };

            self.topics.entry(listed.topic.clone()).or_default().entry(listed.partition).or_insert(unknown);
        }
    }

    /// Adds a member of this process, and its partitions.
    fn add_member(&mut self, system: &Observed<'_>, status: &Status) {
        let faults = all_faults(status);

        let mut member = Member::of(status);
        member.since = self.members.get(&status.consumer_id).and_then(|member| member.since);
        member.health = member::health(system, status).word.into();
        member.set_faults(&faults);

        let given_up = self.given_up.iter().chain(&member.given_up);
        self.given_up = given_up.max_by_key(|last| last.at).cloned();
        self.members.insert(status.consumer_id.clone(), member);

        if let Some(share) = &status.share {
            share::add_own(&mut self.topics, status, share);
        }
        partition::add_own(&mut self.topics, status, &faults);
        self.note_rebalances(status);

        partition::add_deliveries(&mut self.topics, status);

        let for_letters = status.dead_letters.iter().flat_map(|letters| &letters.topics);
        let missing_for_letters =
            Vec::from_iter(for_letters.filter(|topic| status.missing_topics.contains(topic)).cloned());
        add_new(&mut self.missing, &status.missing_topics);
        add_new(&mut self.missing_for_letters, &missing_for_letters);

        for (topic, delay) in &status.retry_delays {
            self.retry_delays.insert(topic.clone(), i64::try_from(delay.as_millis()).unwrap_or(i64::MAX));
        }
    }

    /// Numbers the members in the order of their ids in the group view, which every process sees alike.
    fn mark_members(&mut self) {
        let sort_key = |id: &String, member: &Member| {
            let listed = member.ids.iter().chain([id]).filter(|id| self.listed.contains(*id)).min();
            // the view may be older than the member
            listed.or(member.ids.first()).unwrap_or(id).clone()
        };
        let keys = Vec::from_iter(self.members.iter().map(|(id, member)| sort_key(id, member)));
        let order = Vec::from_iter(BTreeSet::from_iter(self.listed.iter().chain(&keys)));

        for (member, key) in self.members.values_mut().zip(&keys) {
            member.mark = order.partition_point(|other| *other < key);
        }
    }

    /// Merges a system's health into the group's: the worst state, and all reasons.
    fn merge_health(&mut self, system: &Observed<'_>) {
        let health = member::health(system, &system.observation.status);

        let rank = |word: &str| HEALTH_ORDER.iter().position(|known| *known == word);
        if rank(health.word) > rank(self.health) {
            self.health = health.word;
        }
        add_new(&mut self.why, &health.why);
    }

    fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.topics.values().flat_map(BTreeMap::values)
    }

    fn sum_lags(&mut self) {
        let lags = self.partitions().map(|partition| partition.lag);
        self.totals.lag = total_lag(lags);

        // Only the partitions that this process owns have an acknowledged position.
        let lags_here = self.partitions().map(|partition| partition.acked.and(partition.lag));
        self.totals.lag_here = total_lag(lags_here).or(self.totals.lag.map(|_| 0));
    }

    /// Drops the partitions beyond [`MOST_PARTITIONS`].
    fn limit_partitions(&mut self) {
        let mut room = MOST_PARTITIONS;
        for partitions in self.topics.values_mut() {
            while partitions.len() > room {
                partitions.pop_last();
                self.left_out += 1;
            }
            room -= partitions.len();
        }

        self.topics.retain(|_, partitions| !partitions.is_empty());
    }

    fn note_rebalances(&mut self, status: &StatusSnapshot) {
        for trace in status.rebalances.iter().flat_map(|rebalances| &rebalances.last) {
            let rebalance = member::rebalance(&status.consumer_id, trace);
            self.rebalances.insert(rebalance.key(), rebalance);
        }
    }
}

/// Shortens an error, which may quote a whole record.
fn shown(error: &str) -> String {
    shortened(error, MAX_ERROR_BYTES)
}

/// Appends messages without duplicates.
fn add_new(known: &mut Vec<String>, reported: &[String]) {
    for text in reported {
        if !known.contains(text) {
            known.push(text.clone());
        }
    }
}

impl Rebalance {
    /// A key that sorts by start time.
    pub(super) fn key(&self) -> String {
        format!("{:013} {} {}", self.at, self.member, self.generation)
    }
}
