//! # RebalanceCoordinator: tracks which partitions this member owns
//!
//! Translates group events into inputs of [`group::Machine`](Machine), and the machine's effects into messages. The
//! machine makes all decisions. This actor never blocks, and no record passes through it.
//!
//! - *Mailbox*: requests [`DescribeGroup`], [`WaitRegistered`], [`Shutdown`]; events
//!   [`SessionEvent`](zk_session::SessionEvent) (session state and watches), `MembershipEvent` (grants and losses),
//!   [`Changes`](crate::topic_metadata::Changes) of topics and brokers,
//!   [`PartitionsLost`](crate::offset_committer::PartitionsLost), [`ActorRestarted`]. Internal: `AskListener`,
//!   `OperationDone`, `PositionRead`.
//! - *State*: the machine; partitions that are starting or waiting for the listener; a lock per owner node; traces of
//!   past rebalances; other members that do not follow the assignment; a bridge's stage in a move.
//! - *Supervision*: restarted by the `ConsumerSystem` after a panic. The new instance stops all delivery, reads which
//!   owner nodes or which grant the session has, and continues from there ([`Machine::adopt`]).
//! - *Talks to*: `ZkSession` (all znodes), `GroupSession` (subscription, completed revocations),
//!   `TopicMetadata` (topics and brokers, with `bootstrap.servers`),
//!   `OffsetCommitter` (positions, final commit, brokers), `FetcherManager` (start, stop, brokers, recreated topics),
//!   `StreamQueue` (discard chunks), the application's [listener](crate::rebalance_listener); brokers (log ends, to
//!   verify the cluster of a group that has recorded none; for a bridge, the members of the broker group).

mod bridge;
mod broker_group;
mod cluster;
mod effects;
mod leaving;
mod node_locks;
mod peers;
mod rebalance_span;
mod recovery;
mod recreated;
mod report;
mod security;
mod session_events;
mod snapshot;
mod starting;
mod survey;
mod topics;
mod znodes;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::group::bridge::Event;
use kafka_troupe_proto::group::peers::PeerFault;
use kafka_troupe_proto::group::{
    Generation, Input, Machine, Phase, Reason, SessionNumber, Settings, Strategy,
};
use kafka_troupe_proto::schemas::rebalance::v1::RebalanceTrace;
use kafka_troupe_proto::zk::registration::Subscription;
use kafka_troupe_proto::zk::{ConsumerId, paths::GroupPaths};
use tokio::sync::{Mutex, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::actors::fetcher_manager::FetcherManager;
use crate::actors::group_session::{GroupSession, Leave};
use crate::actors::offset_committer::OffsetCommitter;
use crate::actors::stream_queue::Streams;
use crate::actors::zk_session::{self, ZkSession};
use crate::base::deadline::Deadline;
use crate::base::supervise::{ExitGuard, Inbox, Slot};
use crate::clients::broker_connection::ConnectOptions;
use crate::clients::brokers::KnownBrokers;
use crate::data::lease::{Lease, SessionEpoch};
use crate::data::membership::Membership;
use crate::data::registry::{OwnedPartition, TopicRegistry};
use crate::services::rebalance_listener::RebalanceListener;
use crate::services::topic_metadata::TopicMetadata;

use bridge::Bridging;
use broker_group::BrokerGroup;
pub(crate) use broker_group::MemberRefused;
use peers::Peers;
use report::Traces;
use starting::Ready;
use survey::Surveys;
use topics::{Incarnation, Source, Topic};
use znodes::Znodes;

/// Requests this member's view of the group.
#[derive(Message)]
#[rtype(result = "GroupStatus")]
pub struct DescribeGroup;

/// Waits until this member is registered. Returns the session id, or the reason why registration failed.
#[derive(Message)]
#[rtype(result = "Result<SessionNumber, String>")]
pub struct WaitRegistered;

/// Stops, commits and releases all partitions, then replies. A second request can shorten the deadline.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Shutdown {
    /// The time limit for handlers to finish and for the final commit.
    pub drain: Duration,
}

/// Another actor of this member was restarted, so its state must be sent or read again.
#[derive(Message)]
#[rtype(result = "()")]
pub struct ActorRestarted;

/// The reply to [`DescribeGroup`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupStatus {
    /// The phase of the rebalance machine.
    pub phase: Phase,
    /// The current rebalance.
    pub generation: Generation,
    /// The number of completed rebalances.
    pub rebalances: u64,
    /// The total duration of all rebalances, including failed ones.
    pub took: Duration,
    /// The most recent rebalances, oldest first.
    pub traces: Vec<RebalanceTrace>,
    /// The reason, while assigned partitions have remained unclaimed or unable to start for too long.
    pub failing: Option<String>,
    /// Other members that stopped rebalancing or compute a different assignment. This member may still be healthy.
    pub peers: Vec<PeerFault>,
    /// Messages that this actor has handled.
    pub messages: u64,
}

/// The dependencies of a rebalance coordinator.
pub(crate) struct CoordinatorParts {
    pub(crate) config: Arc<ConsumerConfig>,
    /// The name of this member's node under `ids`.
    pub(crate) consumer_id: ConsumerId,
    pub(crate) subscription: Subscription,
    pub(crate) registry: Arc<TopicRegistry>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) streams: Arc<Streams>,
    /// Empty without ZooKeeper.
    pub(crate) session: Slot<ZkSession>,
    /// Empty if only ZooKeeper coordinates the group.
    pub(crate) group_session: Slot<GroupSession>,
    pub(crate) membership: Arc<Membership>,
    pub(crate) refused: Inbox<MemberRefused>,
    /// The source of topics and brokers; empty without `bootstrap.servers`.
    pub(crate) metadata: Slot<TopicMetadata>,
    pub(crate) fetchers: Slot<FetcherManager>,
    pub(crate) committer: Slot<OffsetCommitter>,
    /// Updated here for components that contact brokers occasionally.
    pub(crate) brokers: Arc<KnownBrokers>,
    /// How the member connects to brokers.
    pub(crate) connect: ConnectOptions,
    /// The outcome of the security check, which runs once per member.
    pub(crate) security_check: Arc<OnceLock<Result<(), String>>>,
    pub(crate) listener: Option<Arc<RebalanceListener>>,
    /// Reports a panic to the parent.
    pub(crate) guard: ExitGuard,
}

/// The actor that runs this member's rebalances. See the [module documentation](self).
pub struct RebalanceCoordinator {
    parts: CoordinatorParts,
    machine: Machine,
    /// Set while the previous instance's owner nodes are being recovered. No rebalance starts until then.
    recovering: bool,
    znodes: Znodes,
    group: BrokerGroup,
    bridge: Bridging,
    /// Where topics and brokers are read from.
    source: Source,
    /// The machine's clock counts milliseconds from here.
    began: Instant,
    /// The session in which this member registered.
    session: SessionEpoch,
    /// The last session that was reported as connected.
    seen: Option<SessionEpoch>,
    /// Claimed partitions that wait for their position or the listener, with the rebalance that claimed them.
    starting: BTreeMap<TopicPartition, Generation>,
    /// Claimed partitions that fail to start, and since when. The machine counts them as owned and reports nothing.
    unstarted: BTreeMap<TopicPartition, Instant>,
    /// Partitions to include in the next call to the listener.
    asked_next: Vec<Ready>,
    surveys: Surveys,
    /// Without ZooKeeper, copies of the previous instance's claims, until each is started again or released.
    adopted: BTreeMap<TopicPartition, OwnedPartition>,
    /// The relevant topics as of the last group read. Their nodes are watched.
    topics: BTreeMap<Arc<str>, Topic>,
    /// The topic incarnation to which each running partition's position refers; `None` if brokers do not report it.
    incarnations: BTreeMap<TopicPartition, Option<Incarnation>>,
    /// Whether any member subscribed with a filter at the last group read.
    filtered: bool,
    /// Serializes the operations on each owner node.
    node_locks: BTreeMap<TopicPartition, Arc<Mutex<()>>>,
    /// Operations on owner nodes and reads of positions. As futures of the context, all would be polled at every wake-up.
    operations: JoinSet<()>,
    /// Set while the machine handles a conflicting claim for this partition. That claim has read and watched the node,
    /// so the resulting `ReadOwner` is skipped.
    watched: Option<TopicPartition>,
    traces: Traces,
    /// Checks that other members follow the assignment.
    peers: Peers,
    waiting: Vec<oneshot::Sender<Result<SessionNumber, String>>>,
    leaving: Vec<oneshot::Sender<()>>,
    /// The drain deadline of a requested shutdown.
    stopped_by: Deadline,
    messages: u64,
}

impl RebalanceCoordinator {
    pub(crate) fn new(parts: CoordinatorParts) -> Self {
        let znodes = Znodes::new(GroupPaths::new(&parts.config.group_id), parts.session.clone());
        Self {
            machine: Machine::new(settings(&parts)),
            recovering: true,
            source: Source::new(&parts.config, &znodes, &parts.metadata),
            znodes,
            group: BrokerGroup::default(),
            bridge: Bridging::default(),
            began: Instant::now(),
            session: SessionEpoch::default(),
            seen: None,
            starting: BTreeMap::new(),
            unstarted: BTreeMap::new(),
            asked_next: Vec::new(),
            surveys: Surveys::default(),
            adopted: BTreeMap::new(),
            topics: BTreeMap::new(),
            incarnations: BTreeMap::new(),
            filtered: false,
            node_locks: BTreeMap::new(),
            operations: JoinSet::new(),
            watched: None,
            traces: Traces::new(&parts.config.group_id, parts.consumer_id.as_str()),
            peers: Peers::new(settings(&parts), topics::metadata_delay(&parts.config)),
            waiting: Vec::new(),
            leaving: Vec::new(),
            stopped_by: Deadline::new(),
            messages: 0,
            parts,
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Feeds one input to the machine and runs its effects in order. All inputs go through here.
    fn step(&mut self, input: Input, ctx: &mut Context<Self>) {
        if matches!(input, Input::Trigger(Reason::PartitionsChanged))
            && self.machine.phase() == Phase::Leaving
        {
            self.read_topics_while_leaving(ctx);
        }
        if self.is_bridge() {
            return self.step_bridge(Event::Machine(input), ctx);
        }
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            for effect in self.machine.step(self.now(), input) {
                match self.has_zookeeper() {
                    true => self.run(effect, ctx),
                    false => inputs.extend(self.run_without_zookeeper(effect, ctx)),
                }
            }
        }
    }

    /// Runs `io` without blocking the mailbox and feeds its result to the machine.
    fn spawn_input(&self, io: impl Future<Output = Input> + 'static, ctx: &mut Context<Self>) {
        ctx.spawn(io.into_actor(self).map(|input, this, ctx| this.step(input, ctx)));
    }

    fn answer_registered(&mut self, outcome: &Result<SessionNumber, String>) {
        for waiting in self.waiting.drain(..) {
            // the caller may have stopped waiting
            let _ = waiting.send(outcome.clone());
        }
    }
}

fn settings(parts: &CoordinatorParts) -> Settings {
    let config = &parts.config;
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    Settings {
        consumer_id: parts.consumer_id.as_str().to_owned(),
        strategy: Strategy::configured(config),
        backoff: millis(config.rebalance_backoff),
        max_retries: config.rebalance_max_retries.into(),
        drain: millis(config.drain_timeout),
    }
}

impl Actor for RebalanceCoordinator {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        if self.is_bridge() {
            self.watch_outsiders(ctx);
        }
        if !self.has_zookeeper() {
            let claims = self.parts.registry.committable();
            self.adopted = claims.iter().map(|it| (it.topic_partition.clone(), it.renewed())).collect();
        }
        // subscribe only after recovery, so that no session event starts a rebalance before all our nodes are known
        let recovery = recovery::recover(&self.parts, self.znodes.clone());
        ctx.spawn(recovery.into_actor(self).map(|found, this, ctx| {
            this.recovering = false;
            if let Some(found) = found {
                this.session = found.epoch;
                this.machine =
                    Machine::adopt(settings(&this.parts), found.session, found.generation, found.nodes);
            } else if this.is_bridge() {
                // the ZooKeeper session may have ended unnoticed, and a grant would block its partitions until the next
                this.parts.group_session.do_send(Leave);
            }
            if this.has_zookeeper() {
                this.parts.session.do_send(zk_session::Subscribe(ctx.address().recipient()));
            } else {
                this.start_without_zookeeper(ctx);
            }
        }));
    }
}

impl Handler<ActorRestarted> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, _: ActorRestarted, ctx: &mut Self::Context) {
        self.messages += 1;
        if self.recovering {
            return;
        }
        match self.has_zookeeper() {
            true => self.parts.session.do_send(zk_session::Subscribe(ctx.address().recipient())),
            false => self.rejoin(ctx),
        }
        if self.bridge.machine.is_in_group() {
            self.rejoin_as_bridge(ctx);
        }
        self.step(Input::Trigger(Reason::Restarted), ctx);
    }
}

impl Handler<WaitRegistered> for RebalanceCoordinator {
    type Result = ResponseFuture<Result<SessionNumber, String>>;

    fn handle(&mut self, _: WaitRegistered, _: &mut Self::Context) -> Self::Result {
        self.messages += 1;
        let (answer, outcome) = oneshot::channel();
        match self.machine.session() {
            // the receiver is held below
            Some(session) => drop(answer.send(Ok(session))),
            None => self.waiting.push(answer),
        }
        Box::pin(async {
            outcome.await.unwrap_or_else(|_| Err("the rebalance coordinator stopped".to_owned()))
        })
    }
}

impl Handler<DescribeGroup> for RebalanceCoordinator {
    type Result = MessageResult<DescribeGroup>;

    fn handle(&mut self, _: DescribeGroup, _: &mut Self::Context) -> Self::Result {
        self.messages += 1;
        let failing =
            self.bridge.failing.as_deref().or(self.group.failing.as_deref()).or(self.traces.failing());
        MessageResult(GroupStatus {
            phase: self.machine.phase(),
            generation: self.machine.generation(),
            rebalances: self.traces.settled(),
            took: self.traces.took(),
            traces: self.traces.last(),
            failing: failing.map(str::to_owned).or_else(|| self.denials()),
            peers: self.peers.faults().to_vec(),
            messages: self.messages,
        })
    }
}
