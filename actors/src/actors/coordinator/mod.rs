//! # RebalanceCoordinator: tracks which partitions this member owns
//!
//! Translates group events into inputs of [`group::Machine`](Machine), and the machine's effects into
//! messages. The machine makes all decisions. This actor never blocks, and no record passes through it.
//!
//! The actor consists of a `Core`, which is the same in every group, and the `Backend` that
//! `troupe.coordination` selects at construction. The back end steps the machine, runs the effects that
//! depend on the kind of group, and passes the others to the core.
//!
//! | Part | State | Effects |
//! |---|---|---|
//! | `Core` | The machine, the topics, starting partitions, traces | Start, stop and drop partitions; timers; reports |
//! | `zookeeper/` | A lock per owner node, the check of other members | Register; read the group; write owner nodes |
//! | `brokers.rs` | The subscription, claims from before a restart | Join; read the topics; report a revocation |
//! | `bridge/` | Both back ends above, the stage of the move | Those of ZooKeeper, and the actions of `Bridge` |
//! | `groupless.rs` | A chosen partition that is missing | Read the topics, and grant their partitions |
//!
//! Before the member first registers, `security.rs` checks that the brokers suit its settings, and
//! `requirements.rs` warns if they lack what a subscription may need. `topic_ids.rs` holds back a topic
//! whose id is disputed. `events.rs` counts the machine's inputs by cause.
//!
//! A further kind of group is one more module that implements `Backend`, and one more arm in
//! `backend::choose`.
//!
//! - *Mailbox*: requests [`DescribeGroup`], `DescribeAssignment`, [`WaitRegistered`], [`Shutdown`]; events
//!   [`SessionEvent`](crate::zk_session::SessionEvent) (session state and watches), `MembershipEvent` (grants
//!   and losses), [`Changes`](crate::topic_metadata::Changes) of topics and brokers,
//!   [`PartitionsLost`](crate::offset_committer::PartitionsLost), [`ActorRestarted`]. Internal:
//!   `AskListener`, `OperationDone`, `PositionRead`.
//! - *Supervision*: restarted by the `ConsumerSystem` after a panic. The new instance stops all delivery,
//!   reads which owner nodes or which grant the session has, and continues from there ([`Machine::adopt`]).
//! - *The core talks to*: `TopicMetadata` (topics and brokers, with `bootstrap.servers`), `OffsetCommitter`
//!   (positions, final commit), `FetcherManager` (start, stop, brokers, recreated topics), `StreamQueue`
//!   (discard chunks), brokers (the group's offsets, the check of a topic id), the application's
//!   [listener](crate::rebalance_listener). With a listener or closures, a partition starts halted. The
//!   `ConsumerSystem` ends that halt when the partition is at its start offset.
//! - *The back ends talk to*: `ZkSession` (all znodes), `GroupSession` (subscription, completed revocations),
//!   `OffsetCommitter` (a bridge's tags, commits for the lease), `TopicMetadata` (which topics to poll);
//!   brokers (log ends, to verify the cluster of a group that has recorded none; for a bridge, the members of
//!   the broker group).

mod backend;
mod bridge;
mod brokers;
mod effects;
mod error;
mod events;
mod groupless;
mod rebalance_span;
mod recreated;
mod report;
mod requirements;
mod security;
mod snapshot;
mod starting;
mod survey;
mod topic_ids;
mod topics;
mod zookeeper;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::group::peers::PeerFault;
use kafka_troupe_proto::group::{
    Generation, Input, Machine, Phase, Reason, SessionNumber, Settings, Strategy,
};
use kafka_troupe_proto::schemas::rebalance::v1::RebalanceTrace;
use kafka_troupe_proto::zk::ConsumerId;
use kafka_troupe_proto::zk::registration::Subscription;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::actors::fetcher_manager::FetcherManager;
use crate::actors::group_session::{GroupSession, MembershipEvent};
use crate::actors::offset_committer::OffsetCommitter;
use crate::actors::stream_queue::Streams;
use crate::actors::zk_session::ZkSession;
use crate::base::actor_meter::ActorMeter;
use crate::base::deadline::Deadline;
use crate::base::mailbox::metered;
use crate::base::pacing::{self, PacedTasks};
use crate::base::supervise::{ExitGuard, Inbox, Slot};
use crate::clients::brokers::ClusterClient;
use crate::data::lease::{Lease, SessionEpoch};
use crate::data::membership::Membership;
use crate::data::registry::TopicRegistry;
use crate::services::rebalance_listener::RebalanceListener;
use crate::services::topic_metadata::TopicMetadata;

use backend::{Backend, BackendSetup};
pub(crate) use brokers::MemberRefused;
pub(crate) use error::GroupError;
pub(crate) use events::EventCounter;
pub use events::RebalanceEvents;
pub(crate) use groupless::Selection;
use report::Traces;
pub(crate) use requirements::Requirements;
use starting::ReadyStart;
use survey::{GroupOffsets, SharedReads};
use topics::{Incarnation, TopicSource, Topics};

/// Requests this member's view of the group.
#[derive(Message)]
#[rtype(result = "GroupStatus")]
pub(crate) struct DescribeGroup;

/// Requests what this member reads. The reply is `None` until the member has read its topics.
#[derive(Message)]
#[rtype(result = "Option<Assignment>")]
pub(crate) struct DescribeAssignment;

/// The reply to [`DescribeAssignment`].
pub(crate) struct Assignment {
    /// The subscribed topics, with those that a filter matches.
    pub(crate) topics: BTreeSet<Arc<str>>,
    /// The assigned partitions; `None` during a rebalance.
    pub(crate) partitions: Option<BTreeSet<TopicPartition>>,
}

/// Waits until this member is registered. Returns the session id, or the reason why registration failed.
#[derive(Message)]
#[rtype(result = "Result<SessionNumber, GroupError>")]
pub(crate) struct WaitRegistered;

/// Stops, commits and releases all partitions, then replies. A second request can shorten the deadline.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Shutdown {
    /// The time limit for handlers to finish and for the final commit.
    pub(crate) drain: Duration,
}

/// Another actor of this member was restarted, so its state must be sent or read again.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct ActorRestarted;

/// The reply to [`DescribeGroup`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub(crate) struct GroupStatus {
    /// The phase of the rebalance machine.
    pub(crate) phase: Phase,
    /// The current rebalance.
    pub(crate) generation: Generation,
    /// The number of completed rebalances.
    pub(crate) rebalances: u64,
    /// The total duration of all rebalances, including failed ones.
    pub(crate) took: Duration,
    /// The most recent rebalances, oldest first.
    pub(crate) traces: Vec<RebalanceTrace>,
    /// The reason, while assigned partitions have remained unclaimed or unable to start for too long.
    pub(crate) failing: Option<String>,
    /// Other members that stopped rebalancing or compute a different assignment. This member may still be
    /// healthy.
    pub(crate) peers: Vec<PeerFault>,
}

/// The dependencies of a rebalance coordinator.
pub(crate) struct CoordinatorParts {
    pub(crate) config: Arc<ConsumerConfig>,
    /// The name of this member's node under `ids`.
    pub(crate) consumer_id: ConsumerId,
    pub(crate) subscription: Subscription,
    /// The dead-letter topics and changelogs of the member, which its filter leaves out.
    pub(crate) written_topics: BTreeSet<String>,
    /// The topics whose granted partitions share a stream if they have the same number.
    pub(crate) co_partitioned: BTreeSet<Arc<str>>,
    /// The partitions and offsets that the application has chosen for a member without a group. Empty in a
    /// group.
    pub(crate) selection: Arc<Selection>,
    pub(crate) registry: Arc<TopicRegistry>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) streams: Arc<Streams>,
    /// The actor of the ZooKeeper session. Empty without ZooKeeper.
    pub(crate) session: Slot<ZkSession>,
    /// Empty if only ZooKeeper coordinates the group.
    pub(crate) group_session: Slot<GroupSession>,
    /// The member's identity in a broker group, as the group session publishes it.
    pub(crate) membership: Arc<Membership>,
    /// Receives a refusal by the group coordinator that comes after the member has started.
    pub(crate) refused: Inbox<MemberRefused>,
    /// The source of topics and brokers; empty without `bootstrap.servers`.
    pub(crate) metadata: Slot<TopicMetadata>,
    pub(crate) fetchers: Slot<FetcherManager>,
    pub(crate) committer: Slot<OffsetCommitter>,
    /// The member's cluster client, whose list of brokers is updated here.
    pub(crate) client: ClusterClient,
    /// The outcome of the security check, which runs once per member.
    pub(crate) security_check: Arc<OnceLock<Result<(), String>>>,
    pub(crate) requirements: Arc<Requirements>,
    pub(crate) listener: Option<Arc<RebalanceListener>>,
}

/// The actor that runs this member's rebalances. See the [module documentation](self).
pub(crate) struct RebalanceCoordinator {
    core: Core,
    backend: Box<dyn Backend>,
    events: Arc<EventCounter>,
}

type Ctx = Context<RebalanceCoordinator>;

/// The state that every kind of group needs.
struct Core {
    parts: Arc<CoordinatorParts>,
    /// Reports a panic to the parent.
    guard: ExitGuard,
    machine: Machine,
    /// Set until the back end has recovered the previous instance's claims. No rebalance starts until then.
    recovering: bool,
    /// Where topics and brokers are read from.
    source: TopicSource,
    /// The machine's clock counts milliseconds from here.
    clock_origin: Instant,
    /// The session in which this member registered.
    session: SessionEpoch,
    /// Claimed partitions that wait for their position, with the rebalance that claimed them.
    ///
    /// Removing an entry cancels the start: its result is ignored unless this map still has the same
    /// rebalance for it.
    starting: OrderedMap<TopicPartition, Generation>,
    /// Claimed partitions that fail to start, with the time of the first failure.
    ///
    /// The machine counts them as owned and reports nothing, so the core reports those that keep failing.
    failing_starts: OrderedMap<TopicPartition, Instant>,
    /// Partitions to include in the next call to the listener. While there are any, an `AskListener` is on
    /// its way.
    ready_for_listener: Vec<ReadyStart>,
    /// The read of the group's offsets in Kafka, which all starts of one rebalance share. It needs no key.
    offsets_in_kafka: SharedReads<(), GroupOffsets>,
    /// The topics that affect this member's assignment, as of the last group read.
    topics: Topics,
    /// Those of `topics` that this member subscribes to; `None` before the first group read.
    subscribed: Option<BTreeSet<Arc<str>>>,
    /// The topic incarnation to which each running partition's position refers; `None` if brokers do not
    /// report it.
    incarnations: OrderedMap<TopicPartition, Option<Incarnation>>,
    /// Whether any member subscribed with a filter at the last group read.
    has_topic_filter: bool,
    /// The tasks that read the positions of starting partitions. As futures of the context, they would all be
    /// polled at every wake-up.
    position_reads: PacedTasks,
    /// The tasks that work on owner nodes. They have their own limit, so that no release waits for reads of
    /// offsets.
    owner_nodes: PacedTasks,
    /// The tasks that begin without waiting for others.
    operations: JoinSet<()>,
    traces: Traces,
    /// The callers of [`WaitRegistered`] that have no reply yet.
    registration_waiters: Vec<oneshot::Sender<Result<SessionNumber, GroupError>>>,
    /// The callers of [`Shutdown`], which wait until these senders are dropped.
    shutdown_waiters: Vec<oneshot::Sender<()>>,
    /// The drain deadline of a requested shutdown.
    shutdown_deadline: Deadline,
}

impl RebalanceCoordinator {
    pub(crate) fn new(parts: CoordinatorParts, guard: ExitGuard) -> Self {
        let BackendSetup { backend, machine, source } = backend::choose(&parts);
        let core = Core {
            guard,
            machine: machine.co_partitioning(parts.co_partitioned.clone()),
            recovering: true,
            source,
            clock_origin: Instant::now(),
            session: SessionEpoch::default(),
            starting: OrderedMap::new(),
            failing_starts: OrderedMap::new(),
            ready_for_listener: Vec::new(),
            offsets_in_kafka: SharedReads::default(),
            topics: Topics::new(),
            subscribed: None,
            incarnations: OrderedMap::new(),
            has_topic_filter: false,
            position_reads: PacedTasks::new(backend::position_reads_at_once(&parts)),
            owner_nodes: PacedTasks::new(pacing::OWN_REQUESTS),
            operations: JoinSet::new(),
            traces: Traces::new(&parts.config.group_id, parts.consumer_id.as_str()),
            registration_waiters: Vec::new(),
            shutdown_waiters: Vec::new(),
            shutdown_deadline: Deadline::new(),
            parts: Arc::new(parts),
        };

        // The actor's meter outlives a restart, and gives each instance the same counter.
        let events = ActorMeter::current().kept();
        Self { core, backend, events }
    }

    /// Passes an input to the back end, which steps the machine.
    fn step(&mut self, input: Input, ctx: &mut Ctx) {
        self.events.count_input(&input);
        self.step_uncounted(input, ctx);
    }

    /// Like [`step`](Self::step), for an input that is none of the [`RebalanceEvents`].
    fn step_uncounted(&mut self, input: Input, ctx: &mut Ctx) {
        if input == Input::Trigger(Reason::PartitionsChanged) && self.core.machine.phase() == Phase::Leaving {
            self.core.read_topics_while_leaving(ctx);
        }

        self.backend.step(&mut self.core, input, ctx);
    }
}

impl Core {
    /// The time on the machine's clock, in milliseconds.
    fn now(&self) -> u64 {
        millis(self.clock_origin.elapsed())
    }

    /// How long it is until `time` on the machine's clock. Zero if that has passed.
    fn time_until(&self, time: u64) -> Duration {
        Duration::from_millis(time.saturating_sub(self.now()))
    }

    /// Runs `operation` as a task of its own, which is cancelled if this actor stops.
    fn spawn_operation(&mut self, operation: impl Future<Output = ()> + 'static) {
        // The set keeps a finished task until it is joined.
        while self.operations.try_join_next().is_some() {}

        self.operations.spawn_local(Box::pin(operation) as ResponseFuture<()>);
    }

    /// Replies to the pending [`WaitRegistered`] requests.
    fn answer_registered(&mut self, outcome: &Result<SessionNumber, GroupError>) {
        for waiter in self.registration_waiters.drain(..) {
            // The caller may have stopped waiting.
            let _ = waiter.send(outcome.clone());
        }
    }
}

/// Runs `io` without blocking the mailbox, and passes its result to `then`.
fn spawn<T: 'static>(
    io: impl Future<Output = T> + 'static,
    ctx: &mut Ctx,
    then: impl FnOnce(T, &mut RebalanceCoordinator, &mut Ctx) + 'static,
) -> SpawnHandle {
    ctx.spawn(fut::wrap_future(Box::pin(io) as ResponseFuture<T>).map(then))
}

/// Cancels the task in `slot`, and stores `next` there.
fn replace_task(slot: &mut Option<SpawnHandle>, next: Option<SpawnHandle>, ctx: &mut Ctx) {
    if let Some(task) = std::mem::replace(slot, next) {
        ctx.cancel_future(task);
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn machine_settings(parts: &CoordinatorParts) -> Settings {
    Settings {
        consumer_id: parts.consumer_id.as_str().to_owned(),
        strategy: Strategy::configured(&parts.config),
        backoff: millis(parts.config.rebalance_backoff),
        max_retries: parts.config.rebalance_max_retries.into(),
        drain: millis(parts.config.drain_timeout),
    }
}

metered!(RebalanceCoordinator);

impl Actor for RebalanceCoordinator {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.backend.recover(&mut self.core, ctx);
    }
}

impl Handler<ActorRestarted> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, _: ActorRestarted, ctx: &mut Self::Context) {
        if !self.core.recovering {
            self.backend.rejoin(&mut self.core, ctx);
            self.step(Input::Trigger(Reason::Restarted), ctx);
        }
    }
}

impl Handler<MembershipEvent> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, event: MembershipEvent, ctx: &mut Self::Context) {
        self.events.count_membership_event(&event);
        self.backend.membership_event(&mut self.core, event, ctx);
    }
}

impl Handler<WaitRegistered> for RebalanceCoordinator {
    type Result = ResponseFuture<Result<SessionNumber, GroupError>>;

    fn handle(&mut self, _: WaitRegistered, _: &mut Self::Context) -> Self::Result {
        let (reply, outcome) = oneshot::channel();
        match self.core.machine.session() {
            Some(session) => {
                // This cannot fail, because the receiver is held below.
                let _ = reply.send(Ok(session));
            }
            None => self.core.registration_waiters.push(reply),
        }

        Box::pin(async {
            outcome.await.unwrap_or_else(|_| Err("the rebalance coordinator stopped".to_owned().into()))
        })
    }
}

impl Handler<DescribeGroup> for RebalanceCoordinator {
    type Result = MessageResult<DescribeGroup>;

    fn handle(&mut self, _: DescribeGroup, _: &mut Self::Context) -> Self::Result {
        let Self { core, backend, .. } = self;
        let failure = backend.failing().or(core.traces.failure());

        MessageResult(GroupStatus {
            phase: core.machine.phase(),
            generation: core.machine.generation(),
            rebalances: core.traces.totals.completed.get(),
            took: Duration::from_micros(core.traces.totals.micros.get()),
            traces: core.traces.past.iter().cloned().collect(),
            failing: core.lasting_dispute().or_else(|| failure.map(str::to_owned)).or_else(|| core.denials()),
            peers: backend.peers().map(|peers| peers.faults().to_vec()).unwrap_or_default(),
        })
    }
}

impl Handler<DescribeAssignment> for RebalanceCoordinator {
    type Result = Option<Assignment>;

    fn handle(&mut self, _: DescribeAssignment, _: &mut Self::Context) -> Self::Result {
        let machine = &self.core.machine;
        let partitions = if machine.phase() != Phase::Stable {
            None
        } else if let Some(grant) = machine.grant() {
            // A grant can list partitions that the metadata, and therefore the plan, does not have yet.
            Some(grant.partitions.clone())
        } else {
            Some(machine.plan().keys().cloned().collect_tree())
        };

        let topics = self.core.subscribed.clone()?;
        Some(Assignment { topics, partitions })
    }
}

impl Handler<Shutdown> for RebalanceCoordinator {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, Shutdown { drain }: Shutdown, ctx: &mut Self::Context) -> Self::Result {
        self.core.shutdown_deadline.bring_forward(Instant::now() + drain);
        let (waiter, done) = oneshot::channel();
        self.core.shutdown_waiters.push(waiter);

        self.step(Input::Shutdown, ctx);

        // The sender is dropped when the member has left, or when this actor exits.
        Box::pin(async { done.await.unwrap_or(()) })
    }
}
