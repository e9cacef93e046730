//! # ConsumerSystem: starts, supervises and monitors one member, with or without a group
//!
//! - *Mailbox*: requests `GetStatus`, [`Group`], [`Commit`], [`Seek`], `Skip`, [`Pause`], [`Resume`],
//!   [`PauseTopic`], [`ResumeTopic`], [`Shutdown`], `Act`, `Inspect`, `WatchJoin`, `ListAdded`, `ListLogs`,
//!   `ReadTopicSetting`, `GetOutput`, `LogEnd`, `OffsetAt`, `FindTarget`, `MarkPositions`, `ReachOfGroup`;
//!   events `ChildExited`, `TargetReplaced`, `CommitDue`, `MemberRefused`, `Rewind`, `StartChosen`,
//!   `ListenerEnded`, `StreamSeek`, `Added` (a second member, for subscriptions added at runtime).
//! - *State*: the children's shared parts (`Parts`), a meter and a restart budget per child, the added
//!   members, the `Monitor`, operators' running actions, and a guard that stops the threads when this actor
//!   is dropped (`life.rs`).
//! - *Supervision*: restarts any child that panics. The `ZkSession` takes over the live client, the rebalance
//!   coordinator adopts its session's owner nodes, the committer reads positions from the registry, the
//!   fetcher manager receives all partitions again, and a stream resumes at the acknowledged position. The
//!   writer resends its batches. The group reader starts from scratch. So does the `GroupSession`, which
//!   loses all partitions.
//! - *Talks to*: its children, the added members, and brokers (end offsets of partitions that are not being
//!   fetched or that must catch up, the metadata and settings of retry and dead-letter topics, and a record
//!   that is read again for rejected output, an operator's preview or a dead letter).
//!
//! | Folder | Job |
//! |---|---|
//! | `start` | Builds the member, and waits for its first join. |
//! | `control` | Serves the application and operators: commits, pauses, seeks, skips, new actors and the shutdown. |
//! | `recovery` | Replaces a claim, which each seek, skip, rejected output, abort and restart of a stream needs. |
//! | `monitor` | Finds stuck handlers, stalled fetches, partitions without progress and missing topics. |
//! | `status` | Collects the figures and the typed faults, from which health and the snapshot's reports are derived. |
//! | `catching_up` | Waits for the end of the logs, for jobs and tables. |
//!
//! A member of a share group has the actors of `sharing` instead of those that claim, fetch, queue and commit
//! partitions.
//!
//! The control thread runs this actor, the session, topic metadata, rebalance coordinator, committer, fetcher
//! manager and group reader. The fetch thread runs the fetchers and the writer. Each has its own actix
//! `System`, so the member can still leave its group after the application's runtime ends. Each handler has
//! its own arbiter, so a blocking handler delays no other stream. These arbiters stop last; if one stops
//! early, the member leaves its group.

pub(crate) mod catching_up;
pub(crate) mod children;
mod control;
mod life;
mod monitor;
mod recovery;
#[cfg(feature = "share")]
mod sharing;
mod start;
mod status;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::zk::ConsumerId;
use kafka_troupe_proto::zk::registration::Subscription;

pub use crate::actors::coordinator::RebalanceEvents;
pub use crate::actors::offset_committer::SeekError;
pub use crate::actors::stream_queue::HandlerStatus;
pub use crate::base::actor_meter::{ActorMetrics, ActorPanic, OwnMessages, SharedActorMetrics};
pub use crate::data::share_status::{SharePartitionStatus, ShareStatus};
pub use crate::system::subscription::Subscribed;
pub use catching_up::{CatchUpError, Job};
#[doc(hidden)]
pub use control::actions;
pub use control::asking::{Ask, AskError};
pub use control::buffering::BufferOffsets;
pub use control::discarding::DiscardError;
pub use control::group::Group;
pub use control::handle::{ConsumerHandle, PendingHandle};
pub use control::offsets::Offsets;
pub use control::pausing::{Pause, PauseError, PauseTopic, Resume, ResumeTopic};
pub use control::replacing::ReplaceError;
pub use control::seeking::Seek;
pub use control::shutdown::Shutdown;
pub use control::skipping::SkipError;
pub use life::{ShutdownError, ShutdownOutcome};
pub use start::builder::{Builder, StartError};
pub use status::sessions::GroupMembership;
pub use status::{DueTimer, StateStatus, Status, TableStatus, TimerWait};

use crate::actors::coordinator::{RebalanceCoordinator, Requirements, Selection};
use crate::actors::fetcher_manager::FetcherManager;
use crate::actors::group_session::GroupSession;
use crate::actors::offset_committer::{CommitError, CommitOutcome, Inherited, OffsetCommitter, ToCommit};
use crate::actors::stream_queue::{
    CommitAfter, HandlerFactory, Handling, StreamHandle, StreamStatus, Streams,
};
use crate::actors::zk_session::{ClientHolder, ZkSession};
use crate::base::actor_meter::ActorMeter;
use crate::base::mailbox::{Address, metered};
use crate::base::supervise::{ChildExited, RestartBudget, Slot};
use crate::clients::broker_connection::ConnectOptions;
use crate::clients::brokers::{Cluster, ClusterClient};
use crate::data::lease::Lease;
use crate::data::membership::Membership;
use crate::data::registry::{OwnedPartition, TopicRegistry};
use crate::services::dead_letters::DeadLetters;
use crate::services::rebalance_listener::RebalanceListener;
use crate::services::topic_metadata::TopicMetadata;
use crate::services::writer::Writer;
use crate::system::group_view::GroupReader;
use crate::system::subscription::fed_topics::FedTopics;
use control::actions::Actions;
use control::key_sampling::KeySampling;
use life::StopGuard;
use monitor::Monitor;
use start::co_partitioned::CoPartitioned;
use start::ports::Ports;
use start::writing::Writing;

/// The delay before the restart of a child that has used up its [`RestartBudget`].
const LAST_RESTART_DELAY: Duration = Duration::from_secs(5);

/// Asks for the [`Status`], gathered from the actors by message.
#[derive(Message)]
#[rtype(result = "Status")]
struct GetStatus;

/// Commits offsets now: see [`Offsets`].
#[derive(Message)]
#[rtype(result = "Result<CommitOutcome, CommitError>")]
pub struct Commit(pub ToCommit);

/// The configuration and state that the children share. It survives their restarts.
pub(crate) struct Parts {
    config: Arc<ConsumerConfig>,
    consumer_id: ConsumerId,
    subscription: Subscription,
    /// The dead-letter topics and changelogs, which a filter leaves out.
    written_topics: BTreeSet<String>,
    co_partitioned: Vec<CoPartitioned>,
    fed_topics: Arc<FedTopics>,
    /// The partitions and start offsets that the application has chosen. Empty in a group.
    selection: Arc<Selection>,
    pub(crate) registry: Arc<TopicRegistry>,
    lease: Arc<Lease>,
    pub(crate) streams: Arc<Streams>,
    /// Handler factories by stream name; streams without one are pulled.
    handlers: OrderedMap<String, HandlerFactory>,
    /// The arbiter of each stream, by stream name.
    stream_arbiters: OrderedMap<String, ArbiterHandle>,
    listener: Option<Arc<RebalanceListener>>,
    /// The commit handle that the builder gave out; receives this actor's address at the start.
    offsets: Offsets,
    /// Counts acknowledged records for [`Builder::commit_after`]. `None` if that is disabled.
    commit_after: Option<Arc<CommitAfter>>,
    /// The meter of the `ConsumerSystem`, which holds those of its children.
    meter: ActorMeter,
    /// The arbiter of the control thread.
    control: ArbiterHandle,
    /// The arbiter of the fetch thread.
    fetching: ArbiterHandle,
    ports: Ports,
    /// Keeps the ZooKeeper client alive across restarts of its actor.
    holder: Arc<ClientHolder>,
    /// Empty without ZooKeeper.
    pub(crate) session: Slot<ZkSession>,
    /// Empty if only ZooKeeper coordinates the group.
    pub(crate) group_session: Slot<GroupSession>,
    membership: Arc<Membership>,
    /// Empty without `bootstrap.servers`.
    pub(crate) metadata: Slot<TopicMetadata>,
    pub(crate) coordinator: Slot<RebalanceCoordinator>,
    pub(crate) fetchers: Slot<FetcherManager>,
    pub(crate) committer: Slot<OffsetCommitter>,
    /// Empty without a group.
    pub(crate) group_reader: Slot<GroupReader>,
    /// Empty if the member writes nothing.
    pub(crate) writer: Slot<Writer>,
    writing: Writing,
    /// Set in a share group, whose member has no other children than these, the writer and the group reader.
    #[cfg(feature = "share")]
    pub(crate) sharing: Option<Arc<sharing::Sharing>>,
    /// The state of the cluster client.
    brokers: Arc<Cluster>,
    /// The committer state that survives its restarts.
    inherited: Arc<Inherited>,
    /// All actors clone these options, and so share certificates and tokens.
    connect: ConnectOptions,
    /// The outcome of the rebalance coordinator's security check.
    security_check: Arc<OnceLock<Result<(), String>>>,
    /// What the subscriptions need of the brokers. The first join fails if they lack it.
    requirements: Arc<Requirements>,
}

impl Parts {
    fn is_stopping(&self) -> bool {
        self.registry.shutdown.is_raised()
    }

    /// Notes that a shutdown begins. Returns `false` if one has already begun.
    fn begin_stopping(&self) -> bool {
        self.registry.shutdown.raise()
    }

    /// The stream that delivers the claim's records.
    fn stream_of(&self, claim: &OwnedPartition) -> Option<&StreamHandle> {
        self.streams.of(&claim.topic_partition.topic, claim.thread.index())
    }

    /// The delay of each retry topic and delayed topic. The topics of a filter count while the member has
    /// partitions of them.
    fn delays(&self) -> OrderedMap<Arc<str>, Duration> {
        let mut delays = OrderedMap::new();

        for (topic, _) in self.streams.named() {
            let delay = self.streams.of(&topic, 0).and_then(|stream| stream.settings.delay);
            delays.extend(delay.map(|delay| (topic, delay)));
        }
        for claim in self.registry.matching(|claim| claim.settings.delay.is_some()) {
            delays
                .extend(claim.settings.delay.map(|delay| (Arc::clone(&claim.topic_partition.topic), delay)));
        }
        delays
    }

    /// A new handle to the member's cluster client.
    fn client(&self) -> ClusterClient {
        ClusterClient::new(&self.brokers, self.connect.clone())
    }

    #[cfg(feature = "chaos")]
    pub(crate) fn direct_writer(&self) -> Option<&Slot<Writer>> {
        self.writing.direct.as_ref().map(|setup| &setup.slot)
    }

    fn describe_streams(&self) -> Vec<StreamStatus> {
        #[cfg(feature = "share")]
        if let Some(sharing) = &self.sharing {
            return sharing.describe_streams();
        }

        self.streams.describe(&self.registry)
    }

    /// Whether a timer, a transaction or `commit_after` commits offsets without the application's request.
    fn commits_automatically(&self) -> bool {
        self.config.auto_commit_enable || self.config.exactly_once || self.commit_after.is_some()
    }

    /// The settings of the claim's subscription, unless that is pulled.
    fn handling_of(&self, claim: &OwnedPartition) -> Option<&Handling> {
        let stream = self.stream_of(claim)?;
        self.handlers.get(&stream.name).map(HandlerFactory::handling)
    }

    /// A stream's handle for dead letters, if a failure policy needs one.
    fn dead_letters(&self) -> Option<DeadLetters> {
        if !self.writing.has_letters {
            return None;
        }

        let group = &self.config.group_id;
        Some(DeadLetters::new(&self.writing.output, group, self.consumer_id.as_str()))
    }
}

/// The actor that supervises one member of a consumer group. Start with [`ConsumerSystem::builder`].
pub struct ConsumerSystem {
    pub(crate) parts: Arc<Parts>,
    /// The restart backoff of each child that has ended, by name.
    budgets: OrderedMap<String, RestartBudget>,
    /// How often each child has been started, by name. That is also the number of its current instance, so
    /// the [`ChildExited`] of an earlier instance restarts nothing.
    instance_counts: OrderedMap<String, u64>,
    /// Members added by [`ConsumerHandle::subscribe`].
    added_members: Vec<ConsumerHandle>,
    monitor: Monitor,
    actions: Actions,
    key_sampling: KeySampling,
    stop_guard: StopGuard,
}

impl ConsumerSystem {
    /// Returns a builder for one member of a group. Add subscriptions, then call [`spawn`](Builder::spawn).
    pub fn builder(config: ConsumerConfig) -> Builder {
        Builder::new(config)
    }

    fn new(parts: Parts, stop_guard: StopGuard) -> Self {
        Self {
            monitor: Monitor::new(&parts),
            key_sampling: KeySampling::default(),
            parts: Arc::new(parts),
            budgets: OrderedMap::new(),
            instance_counts: OrderedMap::new(),
            added_members: Vec::new(),
            actions: Actions::default(),
            stop_guard,
        }
    }
}

metered!(ConsumerSystem);

impl Actor for ConsumerSystem {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        // before anything can be delivered
        self.parts.offsets.set(Address::of(ctx));

        self.start_all(ctx);
        self.watch_for_rejections(ctx);
        Monitor::start(&self.parts, ctx);
    }
}

#[doc(hidden)]
impl Handler<ChildExited> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, ChildExited { child, life: instance }: ChildExited, ctx: &mut Self::Context) {
        let is_current_instance = self.instance_counts.get(&child) == Some(&instance);
        if self.parts.is_stopping() || !is_current_instance {
            return;
        }

        self.parts.meter.child(&child).count_restart();
        let budget = self.budgets.entry(child.clone()).or_default();
        let delay = budget.next_delay().unwrap_or(LAST_RESTART_DELAY);
        tracing::error!(
            child,
            ?delay,
            restarts = budget.restarts,
            why = "it ended unexpectedly",
            "restarting actor"
        );

        ctx.run_later(delay, move |this, ctx| {
            if !this.parts.is_stopping() {
                this.restart(&child, ctx);
            }
        });
    }
}
