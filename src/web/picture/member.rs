//! A member on the page, with its session, actors, streams and brokers.

use std::borrow::Cow;
use std::collections::BTreeMap;

use kafka_troupe_proto::schemas::group::v1::GroupView;
use kafka_troupe_proto::schemas::rebalance::v1::RebalanceTrace;
use kafka_troupe_proto::schemas::status::v1::{self as status, StatusSnapshot};
use serde::{Deserialize, Serialize};

use super::actor::{self, Actor};
use super::fault::ShownFault;
use super::{GivenUp, LocalIds, Observed, Rebalance, member_ids};
use crate::status::{Fault, GroupMembership, HandlerStatus, OutputStatus, Status};
use crate::web::redaction::hide;

/// The most faults of one kind that are listed for a member.
const MAX_FAULTS_OF_KIND: usize = 5;

/// A member. For one in another process, only its entry in the group view is known, unless a peer reports it.
#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
pub(in crate::web) struct Member {
    /// Whether the member runs in this process.
    pub(in crate::web) here: bool,
    /// The dashboard that has reported the member, if that is a peer's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) peer: Option<String>,
    /// What that peer calls the cluster. An action must use this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) cluster: Option<String>,
    /// The member's ids at the group coordinator.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(in crate::web) ids: Vec<String>,
    /// A `Health` state or `silent`; empty if it is unknown.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(in crate::web) health: Cow<'static, str>,
    /// The first faults of each kind.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(in crate::web) faults: Vec<ShownFault>,
    pub(in crate::web) fault_count: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) given_up: Option<GivenUp>,
    /// An index, unique among current members, that selects the member's letter and colour.
    pub(in crate::web) mark: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) since: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) host: Option<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(in crate::web) subscription: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(in crate::web) error: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(in crate::web) phase: String,
    pub(in crate::web) generation: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) session: Option<Session>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) membership: Option<Membership>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) writer: Option<Writer>,
    pub(in crate::web) records: u64,
    pub(in crate::web) bytes: u64,
    /// Records delivered each second.
    pub(in crate::web) rate: f64,
    /// Records committed each second by a member in another process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) committed_rate: Option<f64>,
    pub(in crate::web) commits: u64,
    pub(in crate::web) failed_commits: u64,
    pub(in crate::web) actors: BTreeMap<String, Actor>,
    pub(in crate::web) streams: BTreeMap<String, Stream>,
    pub(in crate::web) brokers: BTreeMap<String, Broker>,
}

#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
pub(in crate::web) struct Session {
    state: Cow<'static, str>,
    /// In hexadecimal, as ZooKeeper's tools write it.
    id: String,
    timeout: u32,
    /// The remaining lease at the time of the sample, in milliseconds; absent if the member needs none.
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<u64>,
}

/// The figures of an [`OutputStatus`].
#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
pub(in crate::web) struct Writer {
    records: u64,
    bytes: u64,
    retry_records: u64,
    failures: u64,
    unstored_records: u64,
    unstored_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    idempotent: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    transactions: Option<Transactions>,
}

/// The figures of a [`TransactionStatus`](crate::status::TransactionStatus).
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
struct Transactions {
    id: String,
    committed: u64,
    aborted: u64,
    last_abort: String,
}

impl From<OutputStatus> for Writer {
    fn from(output: OutputStatus) -> Self {
        let transactions = output.transactions.map(|status| Transactions {
            id: status.id,
            committed: status.committed,
            aborted: status.aborted,
            last_abort: status.last_abort.unwrap_or_default(),
        });

        Self {
            records: output.records,
            bytes: output.bytes,
            retry_records: output.retry_records,
            failures: output.failures,
            unstored_records: output.unstored_records,
            unstored_bytes: output.unstored_bytes,
            idempotent: output.is_idempotent,
            error: output.last_error,
            transactions,
        }
    }
}

/// A member's place in the broker group. Unknown values are empty.
#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
pub(in crate::web) struct Membership {
    coordination: String,
    protocol: String,
    state: Cow<'static, str>,
    id: String,
    instance: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    generation: Option<i32>,
    assignor: String,
    coordinator: String,
    leader: bool,
}

impl From<GroupMembership> for Membership {
    fn from(member: GroupMembership) -> Self {
        Self {
            coordination: member.coordination.to_string(),
            protocol: member.protocol.to_string(),
            state: member.state.into(),
            id: member.member_id.unwrap_or_default(),
            instance: member.instance_id.unwrap_or_default(),
            generation: member.generation,
            assignor: member.assignor.unwrap_or_default(),
            coordinator: member.coordinator.unwrap_or_default(),
            leader: member.is_leader,
        }
    }
}

#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
pub(in crate::web) struct Stream {
    chunks: u32,
    bytes: u64,
    restarts: u64,
    /// Records skipped by the failure policy.
    skipped: u64,
    dead_letters: u64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    stopped: bool,
    /// Absent without the member's details.
    #[serde(skip_serializing_if = "Option::is_none")]
    handler: Option<Handler>,
}

#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
struct Handler {
    calls: u64,
    /// The total duration of the calls in seconds.
    took: f64,
    errors: u64,
    retries: u64,
}

#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
pub(in crate::web) struct Broker {
    address: String,
    connected: bool,
    partitions: u32,
    requests: u64,
    bytes: u64,
    /// Whether the broker's quota has lately throttled a fetch.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::web) throttles: bool,
}

/// What a member has done since it started.
#[derive(Default, Clone, Copy)]
pub(in crate::web) struct Counts {
    pub(in crate::web) records: u64,
    pub(in crate::web) bytes: u64,
    pub(in crate::web) calls: u64,
    /// The total duration of the calls in seconds.
    pub(in crate::web) took: f64,
    pub(in crate::web) errors: u64,
    pub(in crate::web) dead_letters: u64,
    pub(in crate::web) skipped: u64,
}

impl Member {
    /// Whether the member has not answered the last sample, so that its figures are old.
    pub(in crate::web) fn is_silent(&self) -> bool {
        self.health == "silent"
    }

    /// The actor that runs a stream's handler. `None` for a stream whose records the application pulls.
    pub(in crate::web) fn handler_of(&self, stream: &str) -> Option<&Actor> {
        self.actors.get(&format!("handler/{stream}"))
    }

    pub(in crate::web) fn counts(&self) -> Counts {
        let mut counts = Counts { records: self.records, bytes: self.bytes, ..Counts::default() };

        for stream in self.streams.values() {
            counts.dead_letters += stream.dead_letters;
            counts.skipped += stream.skipped;

            if let Some(handler) = &stream.handler {
                counts.calls += handler.calls;
                counts.took += handler.took;
                counts.errors += handler.errors;
            }
        }

        counts
    }

    /// Hides the texts that may quote a record.
    pub(super) fn redact(&mut self) {
        self.faults.iter_mut().for_each(ShownFault::redact);
        self.given_up.iter_mut().for_each(|last| hide(&mut last.why));
        self.actors.values_mut().flat_map(|actor| &mut actor.panic).for_each(hide);
    }

    /// Lists and counts those of the `faults` that make the member fail.
    pub(super) fn set_faults(&mut self, faults: &[Fault]) {
        let mut counts = BTreeMap::new();

        for fault in faults.iter().filter(|fault| fault.is_failing()) {
            let of_kind = counts.entry(fault.kind).or_insert(0);
            *of_kind += 1;
            self.fault_count += 1;

            if *of_kind <= MAX_FAULTS_OF_KIND {
                self.faults.push(fault.into());
            }
        }
    }

    pub(super) fn of(status: &Status) -> Self {
        let commits = status.commits.clone().unwrap_or_default();

        let mut streams = BTreeMap::new();
        for stream in &status.streams {
            streams.insert(stream.name.clone(), Stream::of(stream, &status.handlers));
        }

        let mut brokers = BTreeMap::new();
        for connection in &status.brokers {
            let key = format!("{}-{}", connection.id, connection.fetcher);
            brokers.insert(key, Broker::of(connection, status));
        }

        Self {
            here: true,
            ids: member_ids(status).map(str::to_owned).collect(),
            given_up: GivenUp::last_of(status),
            membership: status.membership.clone().map(Into::into),
            writer: status.output.clone().map(Into::into),
            phase: status.phase.clone(),
            generation: status.generation,
            session: Session::of(status),
            records: status.records,
            bytes: status.bytes,
            commits: commits.written,
            failed_commits: commits.failures,
            actors: actor::by_name(&status.actors, &status.actor_metrics),
            streams,
            brokers,
            ..Self::default()
        }
    }
}

impl Session {
    /// `None` for a member that has a session neither with ZooKeeper nor with a group coordinator.
    fn of(member: &StatusSnapshot) -> Option<Self> {
        let session = member.session.as_ref()?;

        Some(Self {
            state: session.state().word().into(),
            id: format!("{:#x}", session.id),
            timeout: session.negotiated_timeout_ms,
            lease: member.needs_lease().then_some(session.lease_remaining_ms),
        })
    }
}

impl Stream {
    fn of(stream: &status::Stream, handlers: &[HandlerStatus]) -> Self {
        let handler = handlers.iter().find(|handler| handler.stream == stream.name);
        let handler = handler.map(|handler| Handler {
            calls: handler.calls,
            took: handler.duration.as_secs_f64(),
            errors: handler.errors,
            retries: handler.retries,
        });

        Self {
            chunks: stream.queued_chunks,
            bytes: stream.queued_bytes,
            restarts: stream.handler_restarts,
            skipped: stream.skipped,
            dead_letters: stream.dead_letters,
            stopped: !stream.stopped.is_empty(),
            handler,
        }
    }
}

impl Broker {
    fn of(connection: &status::Broker, member: &Status) -> Self {
        Self {
            address: connection.address.clone(),
            connected: connection.connected,
            partitions: connection.partitions,
            requests: connection.requests,
            bytes: connection.bytes,
            throttles: member.throttling_brokers.contains(&connection.id),
        }
    }
}

/// Adds the members of the group view, except those whose ids are known to be of this process.
pub(super) fn add_foreign(members: &mut BTreeMap<String, Member>, view: &GroupView, local: &LocalIds<'_>) {
    for member in view.members.iter().filter(|member| !local.contains_key(&*member.id)) {
        let foreign = || Member {
            since: member.is_registered().then_some(member.since_ms),
            host: member.host(&view.group).map(str::to_owned),
            subscription: member.subscription.clone(),
            error: member.error.clone(),
            ..Member::default()
        };
        members.entry(member.id.clone()).or_insert_with(foreign);
    }
}

/// The health of a member, as the page shows it.
pub(super) struct ShownHealth {
    /// A `Health` state, or `silent`.
    pub(super) word: &'static str,
    pub(super) why: Vec<String>,
}

/// The health of one of a system's members.
pub(super) fn health(system: &Observed<'_>, status: &Status) -> ShownHealth {
    if system.ended.is_some() {
        return ShownHealth { word: "ended", why: Vec::new() };
    }
    if system.silent {
        return ShownHealth {
            word: "silent",
            why: vec![format!("{} is not responding", status.consumer_id)],
        };
    }

    let health = status.health();
    ShownHealth { word: health.as_str(), why: health.explained_by(status).why }
}

/// One rebalance of a member.
pub(super) fn rebalance(member: &str, trace: &RebalanceTrace) -> Rebalance {
    let waited = trace.waited_for.iter().map(|waited| {
        let partition = waited.partition.clone().unwrap_or_default();
        format!("{} {}, held by {}", partition.topic, partition.partition, waited.holder)
    });

    Rebalance {
        at: trace.started_ms,
        member: member.to_owned(),
        generation: trace.generation,
        took: trace.duration_ms,
        reasons: trace.reasons.clone(),
        kept: trace.kept,
        released: trace.released,
        claimed: trace.claimed,
        moved: trace.moved,
        waited: waited.collect(),
        outcome: trace.outcome().word().into(),
        error: trace.error.clone(),
    }
}
