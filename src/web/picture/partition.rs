//! A partition on the page.

use std::collections::BTreeMap;

use kafka_troupe_proto::health::PAUSED_BY_OPERATOR;
use kafka_troupe_proto::schemas::group::PartitionProblem::{
    Missing, PersistentOwner, Unowned, UnregisteredOwner,
};
use kafka_troupe_proto::schemas::group::v1::{GroupPartition, GroupView};
use kafka_troupe_proto::schemas::status::v1::{HaltedPartition, OwnedPartition, StatusSnapshot};
use serde::{Deserialize, Serialize};

use super::durable::Durable;
use super::share::{Sharing, take_report};
use super::{LocalIds, fault};
use crate::TopicPartition;
use crate::status::{Fault, FaultKind, Status};

pub(super) type Topics = BTreeMap<String, BTreeMap<i32, Partition>>;

/// A partition's owner, progress and state.
#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
pub(in crate::web) struct Partition {
    /// The owner's id; empty if the partition is unowned.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(in crate::web) member: String,
    /// The owner's consumer thread.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(in crate::web) thread: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) since: Option<i64>,
    /// The acknowledged position, known only for owners in this process or a peer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) acked: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) committed: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) end: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) lag: Option<i64>,
    /// How many seconds old the figure in `lag` is: the age of the end offset for an owner in this process,
    /// and of the last commit for one in another.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) age: Option<i64>,
    /// The age of the first unacknowledged record in seconds, known only for owners in this process or a
    /// peer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) behind: Option<u64>,
    /// The offsets that are acknowledged each second or, by an owner in another process, committed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) rate: Option<f64>,
    /// By how much the lag grows each second, over the last seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) trend: Option<f64>,
    /// Present while the lag lasts, if the partition is read in this process or by a peer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) lag_cause: Option<LagCause>,
    /// Known only for an owner in this process.
    #[serde(skip)]
    pub(in crate::web) delivery: Option<Delivery>,
    /// Whether a peer has reported the partition.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::web) peer: bool,
    #[serde(skip_serializing_if = "State::is_active")]
    pub(in crate::web) state: State,
    /// The kind of the fault that explains the state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) fault: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) advice: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) attempts: Option<u32>,
    /// Whether an operator can act on the record at `stands_at`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::web) held: bool,
    /// Since when a partition of another process has had lag and the same commit, once that is suspicious.
    #[serde(skip)]
    pub(in crate::web) still_since: Option<i64>,
    /// Whether the partition itself is paused, whatever its state.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::web) paused: bool,
    /// Whether that pause is an operator's.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::web) paused_by_operator: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(in crate::web) why: String,
    /// The offset at which progress has stopped, if it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) stands_at: Option<i64>,
    /// Since when progress has stopped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) stands_since: Option<i64>,
    /// When the next record of a delayed partition is due.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) due: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) share: Option<Sharing>,
    /// Known only for owners in this process or a peer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) durable: Option<Durable>,
}

/// How far a partition's records have come on their way to the application.
#[derive(Clone, PartialEq, Debug)]
pub(in crate::web) struct Delivery {
    pub(in crate::web) stream: String,
    /// The next offset to fetch.
    pub(in crate::web) fetched: i64,
    /// The next offset to deliver.
    pub(in crate::web) delivered: i64,
}

/// Why a partition's lag lasts.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "snake_case")]
pub(in crate::web) enum LagCause {
    /// The partition is not active: it is paused or stopped, for example.
    State,
    /// Its handler or a fetcher has just been restarted.
    Restarting,
    SaturatedHandler,
    /// Its handler is an actor of the application, which all its streams share.
    SaturatedActor,
    /// The application has the records, and has not acknowledged them.
    Unacknowledged,
    /// Fetched records wait for the application's loop.
    SlowPulling,
    Throttled,
    SaturatedFetcher,
    SlowServer,
    /// None is known, or a later release has reported a new cause.
    #[serde(other)]
    Unknown,
}

/// What a partition is doing.
#[derive(Serialize, Deserialize, Default, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase")]
pub(in crate::web) enum State {
    #[default]
    Active,
    /// Its next record is not due.
    Delayed,
    Rebalancing,
    Unowned,
    /// Its owner's lease has expired.
    Suspended,
    Waiting,
    Paused,
    Retrying,
    Stuck,
    /// It waits for a write.
    Blocked,
    /// It makes no progress for any other reason.
    Stalled,
    Unreadable,
    Failed,
    /// Its state is unknown, but its commit stands still although it has lag.
    Standstill,
    /// A member that this process cannot see reads it, or a later release has reported a new state.
    #[serde(other)]
    Unknown,
}

impl State {
    pub(super) fn is_active(&self) -> bool {
        *self == Self::Active
    }
}

impl Partition {
    /// Shows `state`, and forgets the explanation of the previous one.
    pub(super) fn set_state(&mut self, state: State, why: String) {
        self.state = state;
        self.why = why;
        self.fault = None;
        self.advice = None;
        self.attempts = None;
        self.held = false;
        self.stands_at = None;
        self.stands_since = None;
    }

    fn explain_by(&mut self, fault: &Fault) {
        self.fault = Some(fault.kind.as_str().to_owned());
        self.advice = fault.advice();
        self.attempts = Some(fault.attempts);
        self.held = fault::offers_actions(fault);
        self.stands_at = fault.offset;
        self.stands_since = fault.since.map(|_| fault.since_ms());
    }

    /// The owner or, in a share group, the member whose state the partition shows.
    pub(in crate::web) fn reader(&self) -> Option<&String> {
        match &self.share {
            Some(sharing) => sharing.reporter.as_ref(),
            None => self.acked.map(|_| &self.member),
        }
    }

    /// Whether a member in another process owns the partition, and only its commits are visible.
    pub(in crate::web) fn is_elsewhere(&self) -> bool {
        self.acked.is_none() && !self.member.is_empty()
    }
}

/// Finds a partition that the page shows.
pub(super) fn find<'a>(topics: &'a mut Topics, key: &TopicPartition) -> Option<&'a mut Partition> {
    topics.get_mut(&*key.topic)?.get_mut(&key.partition)
}

/// Finds a partition, or adds it.
pub(super) fn entry<'a>(topics: &'a mut Topics, topic: &str, number: i32) -> &'a mut Partition {
    topics.entry(topic.to_owned()).or_default().entry(number).or_default()
}

/// Adds the age of each lag and of its first record, from statuses that were taken `elapsed_ms` ago.
pub(super) fn add_ages(topics: &mut Topics, members: &[&Status], elapsed_ms: i64) {
    for (key, age) in members.iter().flat_map(|member| &member.lag_ages) {
        if let Some(partition) = find(topics, key) {
            let age_ms = i64::try_from(age.as_millis()).ok();
            partition.age = age_ms.map(|age_ms| (age_ms + elapsed_ms.max(0)) / 1000);
        }
    }

    for (key, lag) in members.iter().flat_map(|member| &member.time_lags) {
        if let Some(partition) = find(topics, key) {
            partition.behind = Some(lag.as_secs());
        }
    }
}

/// Adds the stream and the positions of each partition that the member owns.
pub(super) fn add_deliveries(topics: &mut Topics, status: &Status) {
    for owned in &status.partitions {
        let key = TopicPartition::new(&*owned.topic, owned.partition);
        let Some(stream) = status.partition_streams.get(&key).cloned() else { continue };

        if let Some(partition) = find(topics, &key) {
            partition.delivery =
                Some(Delivery { stream, fetched: owned.fetched, delivered: owned.delivered });
        }
    }
}

/// Marks the partitions whose next record is not due, unless they have another state.
pub(super) fn add_delays(topics: &mut Topics, members: &[&Status], taken_ms: i64) {
    for (key, remaining) in members.iter().flat_map(|member| &member.delayed) {
        if let Some(partition) = find(topics, key)
            && partition.state.is_active()
        {
            let remaining_ms = i64::try_from(remaining.as_millis()).ok();
            partition.state = State::Delayed;
            partition.due = remaining_ms.and_then(|remaining_ms| taken_ms.checked_add(remaining_ms));
        }
    }
}

/// Marks the partitions that an open transaction holds up, unless they have another state.
pub(super) fn add_open_transactions(topics: &mut Topics, members: &[&Status], taken_ms: i64) {
    for (key, waited) in members.iter().flat_map(|member| &member.open_transactions) {
        if let Some(partition) = find(topics, key)
            && partition.state.is_active()
        {
            let waited_ms = i64::try_from(waited.as_millis()).ok();
            partition.set_state(State::Waiting, "another producer's transaction is open there".to_owned());
            partition.advice = Some("let that producer commit or abort it".to_owned());
            partition.stands_at = partition.acked;
            partition.stands_since = waited_ms.map(|waited_ms| taken_ms - waited_ms);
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

/// A partition of which only the group view is known.
fn foreign(listed: &GroupPartition, local: &LocalIds<'_>) -> Partition {
    let owner = listed.owner_member.as_str();
    let mut partition = Partition {
        member: local.get(owner).copied().unwrap_or(owner).to_owned(),
        thread: listed.owner_thread.clone().filter(|thread| thread != owner).unwrap_or_default(),
        since: listed.since_ms,
        committed: listed.committed(),
        end: listed.log_end,
        lag: listed.lag,
        why: listed.error.clone(),
        ..Partition::default()
    };

    // The first problem that stops delivery decides the state.
    for problem in listed.problems() {
        match problem {
            Missing => partition.set_state(State::Failed, problem.to_string()),
            Unowned if listed.error == GroupPartition::REBALANCING => partition.state = State::Rebalancing,
            Unowned => partition.state = State::Unowned,
            UnregisteredOwner | PersistentOwner => partition.set_state(State::Unowned, problem.to_string()),
            _ => continue,
        }
        break;
    }

    partition
}

/// Overlays the partitions that a member of this process owns. Of two states, the one that is applied later
/// stays.
pub(super) fn add_own(topics: &mut Topics, status: &StatusSnapshot, faults: &[Fault]) {
    for owned in &status.partitions {
        let known = entry(topics, &owned.topic, owned.partition);
        *known = own(status, owned, known);
    }

    let mut reporter = Reporter { topics, status };
    if status.session.as_ref().is_some_and(|session| session.lease_remaining_ms == 0) {
        for owned in &status.partitions {
            reporter.report(&owned.topic, owned.partition, State::Suspended, "");
        }
    }
    for waiting in &status.waiting {
        let state = if waiting.failed { State::Failed } else { State::Waiting };
        reporter.report(&waiting.topic, waiting.partition, state, &waiting.why);
    }

    // A pause overrides a fault that only makes the partition wait, but not a hung call or a stop.
    let is_stop = |fault: &&Fault| matches!(fault::state_of(fault), Some(State::Failed | State::Unreadable));
    let is_hung = |fault: &&Fault| fault.kind == FaultKind::HandlerStuck;
    for fault in faults.iter().filter(|fault| !is_stop(fault)) {
        reporter.report_fault(fault);
    }
    for halt in &status.halted {
        reporter.report_pause(halt);
    }
    for fault in faults.iter().filter(is_hung).chain(faults.iter().filter(is_stop)) {
        reporter.report_fault(fault);
    }
}

/// Applies the states that one member of this process reports.
struct Reporter<'a> {
    topics: &'a mut Topics,
    status: &'a StatusSnapshot,
}

impl Reporter<'_> {
    /// Returns the partition, if it now shows this state.
    fn report(&mut self, topic: &str, number: i32, state: State, why: &str) -> Option<&mut Partition> {
        let partition = self.topics.get_mut(topic)?.get_mut(&number)?;
        if !take_report(partition, &self.status.consumer_id, state) {
            return None;
        }

        partition.set_state(state, why.to_owned());
        if partition.share.is_some() {
            let mut halts = self.status.halted.iter();
            partition.paused =
                halts.any(|halt| halt.topic == topic && halt.partition == number && halt.reason == "paused");
        }
        Some(partition)
    }

    fn report_fault(&mut self, fault: &Fault) {
        let (Some(place), Some(state)) = (&fault.partition, fault::state_of(fault)) else { return };

        if let Some(partition) = self.report(&place.topic, place.partition, state, &fault::cause_of(fault)) {
            partition.explain_by(fault);
        }
    }

    fn report_pause(&mut self, halt: &HaltedPartition) {
        let state = match halt.reason.as_str() {
            // These halts are reported as faults.
            "failed" | "unreadable" => return,
            "starting" => State::Waiting,
            _ => State::Paused,
        };

        if let Some(partition) = self.report(&halt.topic, halt.partition, state, &halt.why) {
            // a paused member of a share group has no position
            partition.stands_at = Some(halt.offset).filter(|offset| *offset >= 0);
            partition.stands_since = Some(halt.since_ms);
            partition.paused_by_operator |= halt.why == PAUSED_BY_OPERATOR;
        }
    }
}

/// A partition that a member of this process owns. Figures that the member lacks come from the `known` entry.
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
