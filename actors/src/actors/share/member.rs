//! The state that the actors of one subscription share. It survives their restarts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use actix::ArbiterHandle;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::health::{Fault, FaultKind, GRACE};
use kafka_troupe_proto::kafka::share_fetch::PartitionId;
use kafka_troupe_proto::schemas::status::v1::Broker;
use kafka_troupe_proto::share::GroupSettings;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::backlog::Backlog;
use super::{ProbePermit, ShareFetcher};
use crate::actors::group_session::new_member_id;
use crate::base::actor_meter::ActorMeter;
use crate::base::failure_log::FailureLog;
use crate::base::mailbox::Address;
use crate::base::sync::lock;
use crate::clients::brokers::{BrokerAddress, ClusterClient, RETRY_QUIET_PERIOD, Topics};
use crate::data::registry::TopicRegistry;
use crate::data::share_status::SharePartitionStatus;

/// How far a member's shutdown has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Running,
    /// The handlers stop, and the fetchers send their last acknowledgements.
    Closing,
    /// All actors stop.
    Ended,
}

/// Why a member cannot start.
#[derive(Clone, Debug)]
pub(crate) enum Refused {
    Group(String),
    Security(String),
}

/// The arguments of [`Member::new`].
pub(crate) struct MemberParts {
    pub(crate) config: Arc<ConsumerConfig>,
    pub(crate) topics: Topics,
    pub(crate) client: ClusterClient,
    /// Has the paused topics, the partition counts and the counts of given-up records, but no claim.
    pub(crate) registry: Arc<TopicRegistry>,
    /// The thread on which the fetchers run.
    pub(crate) fetching: ArbiterHandle,
    /// The subscription's first topic.
    pub(crate) name: String,
    /// The meter of the session, which starts the fetchers.
    pub(crate) session_meter: ActorMeter,
    pub(crate) probe_permit: ProbePermit,
    /// The subscription's time limit of one call.
    pub(crate) call_timeout: Option<Duration>,
}

/// One subscription, as a member of its share group.
pub(crate) struct Member {
    pub(crate) id: Arc<str>,
    pub(crate) parts: MemberParts,
    /// The most calls that one stream has at once.
    pub(crate) window: usize,
    pub(crate) backlog: Backlog,
    /// The result of the first join.
    pub(crate) joined: watch::Sender<Option<Result<(), Refused>>>,
    /// Asks the session to look up the leaders, and to assign the partitions to fetchers again.
    pub(super) placement_due: Notify,
    pub(super) log: FailureLog,
    phase: Arc<SharedPhase>,
    state: Mutex<MemberState>,
}

/// A [`Phase`] that tasks can wait for. It is not a `watch`, which wakes its waiters in random order.
struct SharedPhase {
    current: Mutex<Phase>,
    changed: Notify,
}

/// What the brokers have told a member.
#[derive(Default)]
pub(crate) struct MemberState {
    /// 0 while the member is not in the group.
    pub(crate) epoch: i32,
    /// How often the member has joined the group.
    pub(crate) joins: u64,
    pub(crate) coordinator: Option<BrokerAddress>,
    pub(crate) assignment: Vec<PartitionId>,
    /// The leaders have been looked up, and the partitions given to their fetchers, at least once.
    pub(super) is_placed: bool,
    pub(crate) settings: GroupSettings,
    pub(crate) lock_duration: Option<Duration>,
    pub(crate) partitions: BTreeMap<TopicPartition, SharePartitionStatus>,
    pub(crate) fetchers: BTreeMap<i32, Fetcher>,
    /// The log has named `troupe.share.max.records`.
    pub(super) has_suggested_limit: bool,
    failing: BTreeMap<Subject, Problem>,
}

/// The failures in a row of one [`Subject`].
struct Problem {
    /// The time of the first failure.
    since: Instant,
    /// The cause of the latest failure.
    why: String,
}

/// The fetcher of one broker, and the counts of all its instances.
#[derive(Default)]
pub(crate) struct Fetcher {
    pub(crate) actor: Option<Address<ShareFetcher>>,
    pub(crate) status: Broker,
}

/// A part of a member's work that can fail by itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(super) enum Subject {
    #[error("the member cannot reach its share group")]
    Membership,
    #[error("the share group contradicts the member's settings")]
    Settings,
    #[error("the member has no partitions")]
    Assignment,
    #[error("the leaders of assigned partitions are unknown")]
    Leaders,
    #[error("broker {0} cannot be reached")]
    Connection(i32),
    #[error("broker {0} does not serve the share session")]
    Broker(i32),
    #[error("{1} is not fetched from broker {0}")]
    Fetch(i32, TopicPartition),
    #[error("broker {0} does not store acknowledgements")]
    Acknowledgements(i32),
    #[error("{0} has lag, but delivers nothing")]
    Progress(TopicPartition),
    #[error("stream {0} delivers nothing")]
    Stream(String),
}

impl Subject {
    fn fault_kind(&self) -> FaultKind {
        match self {
            Self::Membership | Self::Settings => FaultKind::Membership,
            Self::Assignment => FaultKind::Assignment,
            Self::Leaders | Self::Connection(_) | Self::Broker(_) | Self::Fetch(..) => FaultKind::FetchFailed,
            Self::Acknowledgements(_) => FaultKind::CommitFailed,
            Self::Progress(_) => FaultKind::FetchStalled,
            Self::Stream(_) => FaultKind::NoProgress,
        }
    }

    pub(super) fn broker(&self) -> Option<i32> {
        match self {
            Self::Connection(id) | Self::Broker(id) | Self::Fetch(id, _) | Self::Acknowledgements(id) => {
                Some(*id)
            }
            Self::Membership
            | Self::Settings
            | Self::Assignment
            | Self::Leaders
            | Self::Progress(_)
            | Self::Stream(_) => None,
        }
    }
}

impl Member {
    /// A member with one stream for each of the `handlers`, each of which has up to `window` records at once.
    pub(crate) fn new(parts: MemberParts, handlers: &[ActorMeter], window: usize) -> Arc<Self> {
        Arc::new(Self {
            id: new_member_id().into(),
            backlog: Backlog::new(&parts, handlers, window),
            parts,
            window,
            joined: watch::Sender::new(None),
            placement_due: Notify::new(),
            log: FailureLog::default(),
            phase: Arc::new(SharedPhase { current: Mutex::new(Phase::Running), changed: Notify::new() }),
            state: Mutex::default(),
        })
    }

    pub(crate) fn fetcher_name(&self, broker: i32) -> String {
        format!("share-fetcher/{}/{broker}", self.parts.name)
    }

    pub(crate) fn fetcher_meter(&self, broker: i32) -> ActorMeter {
        self.parts.session_meter.child(&self.fetcher_name(broker))
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, MemberState> {
        lock(&self.state)
    }

    /// Advances to `phase`. The member never returns to an earlier one.
    pub(crate) fn enter(&self, phase: Phase) {
        let mut current = lock(&self.phase.current);
        *current = phase.max(*current);
        self.phase.changed.notify_waiters();
    }

    /// Waits until the member is in `phase` or a later one.
    pub(super) fn reached(&self, phase: Phase) -> impl Future<Output = ()> + Send + use<> {
        let shared = Arc::clone(&self.phase);

        async move {
            loop {
                let changed = shared.changed.notified();
                if *lock(&shared.current) >= phase {
                    return;
                }
                changed.await;
            }
        }
    }

    /// Adds a partition to the status if it is new.
    pub(super) fn add_partition(&self, partition: &TopicPartition) {
        self.state().partitions.entry(partition.clone()).or_default();
    }

    /// Changes the counts and other figures of a partition, and adds it to the status if it is new.
    pub(super) fn count(&self, partition: &TopicPartition, count: impl FnOnce(&mut SharePartitionStatus)) {
        count(self.state().partitions.entry(partition.clone()).or_default());
    }

    /// Records why `subject` has failed, or ends its problem if `failure` is `None`. Logs a failure that
    /// lasts.
    pub(super) fn set_problem(&self, subject: Subject, failure: Option<String>) {
        let Some(why) = failure else {
            self.state().failing.remove(&subject);
            return;
        };
        let since = self.state().failing.get(&subject).map_or_else(Instant::now, |problem| problem.since);

        // A new cluster, a new group and a leader election each cause a short failure, which is not worth a
        // warning.
        let tolerated = if subject == Subject::Assignment { GRACE } else { GRACE / 5 };
        // The same cause is logged again once it has been absent for `RETRY_QUIET_PERIOD`.
        let deserves_warning = since.elapsed() >= tolerated
            && self.parts.client.cluster.is_new_cause(&subject, &why, RETRY_QUIET_PERIOD);
        if deserves_warning {
            tracing::warn!(group = self.parts.config.group_id, why, "{subject}; retrying");
        }

        self.state().failing.insert(subject, Problem { since, why });
    }

    pub(super) fn forget_problems(&self, is_over: impl Fn(&Subject) -> bool) {
        self.state().failing.retain(|subject, _| !is_over(subject));
    }
}

impl MemberState {
    /// The problems that have lasted for too long.
    pub(crate) fn faults(&self, taken_ms: i64) -> impl Iterator<Item = Fault> {
        let overdue = self.failing.iter().filter(|(_, problem)| problem.since.elapsed() >= GRACE);

        overdue.map(move |(subject, Problem { since, why })| {
            let lasted = since.elapsed();
            let sentence = format!("for {} s, {subject}: {why}", lasted.as_secs());
            let since_ms = taken_ms - lasted.as_millis() as i64;

            let mut fault = Fault::of_member(subject.fault_kind(), sentence).lasting(since_ms, taken_ms);
            if let Subject::Fetch(_, partition) | Subject::Progress(partition) = subject {
                fault.partition = Some(partition.clone());
            }
            fault
        })
    }

    /// Whether the member has no partitions yet, although its topics may have some.
    pub(crate) fn awaits_assignment(&self) -> bool {
        !self.is_placed || self.failing.contains_key(&Subject::Assignment)
    }

    /// Why the last attempt to join or the last heartbeat has failed.
    pub(crate) fn membership_problem(&self) -> Option<&str> {
        self.failing.get(&Subject::Membership).map(|problem| problem.why.as_str())
    }
}
