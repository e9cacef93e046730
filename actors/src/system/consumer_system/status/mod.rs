//! The status that a member reports to the application.
//!
//! `control::reporting` collects it from the actors' replies, the registry and the `Monitor`. Health, the
//! advice, the snapshot's reports and the dashboard's states follow from each fault's `FaultKind`, and not
//! from its text.

pub(super) mod asking;
pub(super) mod sessions;
pub(super) mod states;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::{Fault, Health, snapshot};
use kafka_troupe_proto::schemas::status::v1::StatusSnapshot;

use crate::actors::coordinator::RebalanceEvents;
use crate::actors::stream_queue::HandlerStatus;
use crate::base::actor_meter::ActorMetrics;
use crate::data::share_status::ShareStatus;
use crate::services::writer::OutputStatus;
use sessions::GroupMembership;
pub use states::{DiskStatus, DueTimer, StateStatus, TimerWait};

/// The status of a member, as [`ConsumerHandle::status`](super::ConsumerHandle::status) returns it. Later
/// releases add fields.
///
/// A status dereferences to its [`StatusSnapshot`], so `status.partitions`, `status.streams` and the
/// snapshot's other fields read like the fields below.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Status {
    /// The consumer group.
    pub group: String,
    /// The member's id.
    pub consumer_id: String,
    /// The part of the status that has a Protobuf and a JSON form: session, partitions, streams, actors and
    /// rebalances. It has the sentences of the faults without their kinds, and its `health` says what a
    /// suspended member lacks.
    pub snapshot: StatusSnapshot,
    /// Why this member is failing; empty if it is not. An added member has its own: see
    /// [`members`](Self::members).
    ///
    /// ```
    /// use kafka_troupe::ConsumerHandle;
    /// use kafka_troupe::status::FaultKind;
    /// # async fn check(member: ConsumerHandle) -> anyhow::Result<()> {
    /// for fault in &member.status().await?.faults {
    ///     if let (FaultKind::RecordFailed, Some(partition)) = (fault.kind, &fault.partition) {
    ///         eprintln!("{partition} needs an operator: {}", fault.cause);
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub faults: Vec<Fault>,
    /// The faults that do not make the member fail, mostly because they have not lasted long enough.
    #[doc(hidden)]
    pub minor_faults: Vec<Fault>,
    /// Offset resets that skipped records, since the member started. The log names each partition and range.
    pub skipping_resets: u64,
    /// Records that offset resets skipped, since the member started.
    pub records_skipped_by_reset: u64,
    /// For each owned partition whose lag is known, the age of the end offset that the lag is computed from.
    /// At most 10 s while the partition's leader responds.
    pub lag_ages: BTreeMap<TopicPartition, Duration>,
    /// For each owned partition, the age of its first unacknowledged record by that record's timestamp, or
    /// zero without lag. Absent while the lag is unknown, and for records without timestamps. The delay of a
    /// retry topic or a subscription does not count.
    pub time_lags: BTreeMap<TopicPartition, Duration>,
    /// The duration, errors and retries of each stream's handler calls. They stay 0 for a pulled stream.
    pub handlers: Vec<HandlerStatus>,
    /// The messages, waiting time, busy time, restarts and panics of each of Troupe's actors, and of each
    /// stream's handlers.
    pub actor_metrics: Vec<ActorMetrics>,
    /// The ids of the brokers whose quota throttles the member's fetches, or has in the last 10 s.
    pub throttling_brokers: BTreeSet<i32>,
    /// The name of the stream that receives each owned partition.
    #[doc(hidden)]
    pub partition_streams: BTreeMap<TopicPartition, String>,
    /// The events that have made the member rebalance, by cause. `None` in a share group.
    pub rebalance_events: Option<RebalanceEvents>,
    /// How many of the member's ZooKeeper sessions have expired, or were given up because they may have.
    /// `None` if the member does not use ZooKeeper.
    pub lost_zookeeper_sessions: Option<u64>,
    /// What the member has written. `None` if it writes nothing, or while its writer is not responding.
    pub output: Option<OutputStatus>,
    /// The owned partitions of retry topics and delayed topics whose next record is not due, with the time
    /// that is left.
    pub delayed: BTreeMap<TopicPartition, Duration>,
    /// The delay of each retry topic and delayed topic that the member reads.
    #[doc(hidden)]
    pub retry_delays: BTreeMap<String, Duration>,
    /// The owned partitions whose records the application has not pulled for over `troupe.handler.stuck.ms` +
    /// 15 s, with the time since their last progress. These do not affect health.
    pub unpulled: BTreeMap<TopicPartition, Duration>,
    /// The owned partitions that have waited for 15 s or more behind another producer's open transaction,
    /// with that time. These do not affect health.
    pub open_transactions: BTreeMap<TopicPartition, Duration>,
    /// With `enable.auto.commit=false`, for how long the member has acknowledged records without a single
    /// commit. `None` for the first five minutes, in a job, and if the application stores its own offsets.
    /// This does not affect health.
    pub never_committed: Option<Duration>,
    /// The dead-letter topics that do not exist, and the subscribed topics whose absence makes the member
    /// fail.
    pub missing_topics: Vec<String>,
    /// The number of operators' actions, by action and outcome.
    #[doc(hidden)]
    pub actions: BTreeMap<(&'static str, &'static str), u64>,
    /// The partitions whose last pause by an operator has ended without a resume, each with a warning.
    #[doc(hidden)]
    pub ended_pauses: BTreeMap<TopicPartition, String>,
    /// The member's place in the broker group. `None` with `troupe.coordination=zookeeper` or `none`, or
    /// while the actor that keeps the membership is not responding.
    pub membership: Option<GroupMembership>,
    /// The state of the [`Table`](crate::Table) that this member loads, if it has one.
    pub table: Option<TableStatus>,
    /// The durable state of each owned partition that has any.
    pub states: BTreeMap<TopicPartition, StateStatus>,
    /// The member's locks and acknowledgements with `troupe.coordination=share`. Such a member owns no
    /// `partitions`.
    pub share: Option<ShareStatus>,
    /// The status of each member that was [added](super::ConsumerHandle::subscribe) to this one and responded
    /// in time.
    pub added: Vec<Status>,
}

/// The size and the age of a [`Table`](crate::Table).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableStatus {
    /// The topic that the table follows.
    pub topic: String,
    /// The number of keys that lookups see.
    pub keys: usize,
    /// The bytes of the live keys, which count towards the table's limit. During a load, they are those of
    /// the new map.
    pub bytes: usize,
    /// The table's limit of bytes.
    pub max_bytes: usize,
    /// The time since the table last had every record of its topic; `None` until it has loaded.
    pub staleness: Option<Duration>,
    /// How often the table has loaded its topic whole.
    pub loads: u64,
    /// What the table waits for, while it loads or has been behind for more than 5 s.
    pub waiting_for: Option<String>,
}

/// Completes a status before its health is derived.
pub(super) type Addition = Box<dyn Fn(&mut Status) + Send + Sync>;

// the snapshot has no floating-point field
impl Eq for Status {}

impl Status {
    /// The health of this member and of its added members, from their sessions and their
    /// [`faults`](Self::faults).
    pub fn health(&self) -> Health {
        let members = self.members();
        let faults_of = |snapshot: &StatusSnapshot| {
            let member = members.iter().find(|member| member.consumer_id == snapshot.consumer_id);
            member.map(|member| member.faults.clone()).unwrap_or_default()
        };

        Health::of_faults(&self.snapshot, &faults_of)
    }

    /// Ends the collection of a status, during which `faults` also holds the minor ones. Derives the
    /// snapshot's reports and its health from them.
    pub(super) fn conclude(&mut self) {
        let found = std::mem::take(&mut self.faults);
        let is_leaving = self.phase == "leaving";

        for fault in snapshot::complete(&mut self.snapshot, found) {
            if fault.is_failing() && !is_leaving {
                self.faults.push(fault);
            } else {
                self.minor_faults.push(fault);
            }
        }

        self.snapshot.health = Some(self.health().explained_by(&self.snapshot));
    }

    /// Returns this status, followed by those of all added members.
    pub fn members(&self) -> Vec<&Self> {
        std::iter::once(self).chain(self.added.iter().flat_map(Self::members)).collect()
    }
}

impl Deref for Status {
    type Target = StatusSnapshot;

    fn deref(&self) -> &StatusSnapshot {
        &self.snapshot
    }
}
