//! Configures and starts a member.

mod checks;

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fmt, io};

use actix::dev::ToEnvelope;
use actix::prelude::*;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::zk::ConsumerId;

#[cfg(feature = "state")]
use super::durable_state;
use super::first_join::StartGuard;
use super::layout::{StreamLayout, StreamPlan};
use super::stored_offsets::with_partition_actors;
use crate::actors::coordinator::{Requirements, Selection};
use crate::actors::offset_committer::{Inherited, MemoryStore};
use crate::actors::stream_queue::CommitAfter;
use crate::actors::zk_session::ClientHolder;
use crate::base::actor_meter::ActorMeter;
use crate::base::mailbox::Address;
use crate::base::platform;
use crate::base::random;
use crate::base::supervise::Slot;
use crate::clients::broker_connection::ConnectOptions;
use crate::clients::brokers::ClusterClient;
use crate::clients::zookeeper::port::ZkConnector;
use crate::data::lease::Lease;
use crate::data::registry::TopicRegistry;
use crate::data::start_offset::Declaration;
use crate::services::admin::cluster_of;
use crate::services::log_ends::LogEnds;
use crate::services::rebalance_listener::{
    BeforeReleasingPartitions, BeforeStartingPartitions, ListenerMailboxes, ListeningMember, OwnershipLost,
    RebalanceClosures, RebalanceListener,
};
use crate::services::writer::Output;
use crate::system::application::Application;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::control::members::AddedMembers;
use crate::system::consumer_system::kind::MemberKind;
use crate::system::consumer_system::life::{Life, RuntimeGuard, StopGuard};
use crate::system::consumer_system::parts::Parts;
use crate::system::consumer_system::parts::co_partitioned::CoPartitioned;
use crate::system::consumer_system::parts::ports::{Arbiters, Ports};
use crate::system::consumer_system::parts::writing::Writing;
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem, Offsets, PendingHandle, StartError};
use crate::system::stream_runtime::StreamRuntime;
use crate::system::subscription::subscribed::{self, Subscribed};
use crate::system::subscription::written_topics;

/// Configures and starts a [`ConsumerSystem`].
///
/// As in the Scala consumer, a registration in ZooKeeper holds either named topics or one filter, so a filter
/// must be the builder's only subscription there. Use [`ConsumerHandle::subscribe`] to add more. Without
/// ZooKeeper, one filter can stand beside named topics, and leaves those to their own subscriptions.
pub struct Builder {
    config: ConsumerConfig,
    subscribed: Vec<Subscribed>,
    co_partitioned: Vec<CoPartitioned>,
    pub(crate) selection: Selection,
    /// Set even if the list was empty, as it is at the first run of an application that stores offsets.
    pub(super) has_start_offsets: bool,
    ports: Ports,
    listener: Option<ListenerMailboxes>,
    pub(super) closures: RebalanceClosures,
    listener_start_limit: Duration,
    offsets: Offsets,
    /// Set once the application has asked for an [`Output`].
    output: OnceLock<Output>,
    pending: PendingHandle,
    /// The number of records that triggers a commit; 0 disables the trigger.
    commit_after: u32,
    /// See [`Builder::stores_offsets`] and the calls that it names.
    declaration: Declaration,
    /// The member that the new one is added to stores offsets.
    parent_stores_offsets: bool,
    /// The running system that the new member is added to.
    parent: Option<Address<ConsumerSystem>>,
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("subscribed", &self.subscribed).finish_non_exhaustive()
    }
}

/// What the start does if no broker responds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnOutage {
    Fail,
    KeepTrying,
}

impl Builder {
    pub(crate) fn new(config: ConsumerConfig) -> Self {
        Self {
            config,
            subscribed: Vec::new(),
            co_partitioned: Vec::new(),
            selection: Selection::default(),
            has_start_offsets: false,
            ports: Ports::default(),
            listener: None,
            closures: RebalanceClosures::default(),
            listener_start_limit: RebalanceListener::START_LIMIT,
            offsets: Offsets::default(),
            output: OnceLock::new(),
            pending: PendingHandle(Arc::default()),
            commit_after: 0,
            declaration: Declaration::None,
            parent_stores_offsets: false,
            parent: None,
        }
    }

    /// Makes the new member an added member of the running `parent`.
    pub(crate) fn add_to(mut self, parent: &ConsumerHandle) -> Self {
        self.parent = Some(parent.system.clone());
        self.ports = parent.ports.clone();
        self.offsets = parent.offsets.for_added_member();
        self.parent_stores_offsets = parent.stores_offsets;
        self
    }

    /// Adds a [`Subscription`](crate::Subscription): the topics to read, with their decoder, handler and
    /// failure policy.
    pub fn subscription(mut self, subscription: Subscribed) -> Self {
        self.subscribed.push(subscription);
        self
    }

    /// Declares that these subscribed topics are joined by key, so that one member must own the partitions
    /// with the same number. Within one [`Subscription::topics`](crate::Subscription::topics), those
    /// partitions also share a stream. Call this once for each set.
    ///
    /// The member then uses the range assignor, and the start refuses a setting that selects another. If the
    /// topics' partition counts differ or the group separates their partitions, the member logs an error and
    /// is failing after 15 s, but keeps delivering. The topics' retry topics belong to the set.
    ///
    /// In the classic protocol, each rebalance then revokes all partitions. A classic group selects `range`
    /// only when all members offer it, so first roll out
    /// `partition.assignment.strategy=range,cooperative-sticky`.
    ///
    /// | Group | The start refuses |
    /// |---|---|
    /// | Classic protocol | A `partition.assignment.strategy` that does not begin with `range` |
    /// | KIP-848 | A `group.remote.assignor` other than `range` |
    /// | ZooKeeper | `roundrobin`, unequal numbers of streams, and a bridge |
    pub fn co_partitioned(mut self, topics: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.co_partitioned.push(CoPartitioned::new(topics.into_iter().map(Into::into).collect()));
        self
    }

    /// Sets the actor that is notified before partitions start or are released, and after they are lost, like
    /// `setConsumerRebalanceListener`. The module `messages` has its rules. There is none by default, and an
    /// [added](ConsumerHandle::subscribe) member does not inherit it.
    ///
    /// An actor needs an actix `System`. Under `#[tokio::main]`, or to retry after an error, use
    /// [`on_assigned`](Self::on_assigned) instead.
    pub fn rebalance_listener<A>(mut self, listener: Addr<A>) -> Self
    where
        A: Handler<BeforeReleasingPartitions> + Handler<BeforeStartingPartitions> + Handler<OwnershipLost>,
        A::Context: ToEnvelope<A, BeforeReleasingPartitions>
            + ToEnvelope<A, BeforeStartingPartitions>
            + ToEnvelope<A, OwnershipLost>,
    {
        self.listener = Some(ListenerMailboxes::of_actor(&listener));
        self
    }

    /// Sets how long new partitions wait for the rebalance listener or [`on_assigned`](Self::on_assigned)
    /// before health reports that (default 30 s). They keep waiting, so give the listener's own requests
    /// timeouts. Releases use `troupe.drain.timeout.ms` instead, because other members wait for them.
    pub fn rebalance_listener_timeout(mut self, before_start: Duration) -> Self {
        self.listener_start_limit = before_start;
        self
    }

    /// Returns a handle for committing offsets. Handlers can be given it now; it works once the member has
    /// started.
    ///
    /// The handle of an [added](ConsumerHandle::subscribe) member commits only that member's partitions. The
    /// handle of the first member also commits those of all added members.
    pub fn offsets(&self) -> Offsets {
        self.offsets.clone()
    }

    /// Returns a handle for producing records with this member's brokers and security settings. Handlers can
    /// be given it now; it works from the member's start until its shutdown.
    pub fn output(&self) -> Output {
        self.output.get_or_init(|| Writing::output(&self.config)).clone()
    }

    /// Returns a handle through which handlers and listeners reach their own member, for example to pause a
    /// partition or to ask another partition's actor.
    pub fn pending_handle(&self) -> PendingHandle {
        self.pending.clone()
    }

    /// Commits after every `records` acknowledged records, counted over all streams of the member. The
    /// default, 0, disables this. A commit may start up to a sixteenth early, because streams report their
    /// counts in batches. One commit runs at a time; records acknowledged meanwhile count towards the next.
    ///
    /// These commits are in addition to those of `auto.commit.interval.ms`. With `enable.auto.commit=false`
    /// they replace the timer, and the other automatic commits, such as that of a revoked partition, still
    /// happen.
    ///
    /// A crash redelivers at most `records` records, plus those acknowledged during commits, plus the record
    /// that each stream was handling. Each failed commit before the crash adds another `records`.
    pub fn commit_after(mut self, records: u32) -> Self {
        self.commit_after = records;
        self
    }

    /// Declares that the handlers store each partition's offset with their results, and ignore the records
    /// before it. Offsets from [`on_assigned`](Self::on_assigned), a listener's seek and
    /// [`start_offsets`](Self::start_offsets) imply this.
    ///
    /// Such an offset stands for all earlier records, so none of those may finish later. If record 11 is
    /// stored with the offset 12 while record 10 waits in a retry topic, the handler then ignores 10 as a
    /// repeat, and it is lost.
    ///
    /// Later records therefore wait for each dead letter, also with `troupe.exactly.once`. The start refuses
    /// retry topics, `InFlight::by_key` and `window`, `Gather::allow_reordering` and a share group. An
    /// [added](ConsumerHandle::subscribe) member inherits the wait, but needs its own declaration for the
    /// refusals.
    ///
    /// With `troupe.exactly.once`, that wait commits the transaction at once, which must include the earlier
    /// records. If records 7 to 9 are deferred and 10 is dead-lettered, it therefore forces a flush, which
    /// also closes an open window. Without the wait, the partition continues, and the dead letter commits
    /// after the next flush.
    ///
    /// With `troupe.exactly.once`, an offset from `on_assigned` or a listener never moves a partition beyond
    /// its committed offset.
    ///
    /// A stored offset could also pass output that a crash has lost. A member with an
    /// [`output`](Self::output) must therefore call [`emits_for_repeats`](Self::emits_for_repeats) or
    /// [`only_sends`](Self::only_sends) instead, unless it has an actor for each partition.
    pub fn stores_offsets(mut self) -> Self {
        self.declaration = self.declaration.max(Declaration::StoresOffsets);
        self
    }

    /// Declares that the handlers [store offsets](Self::stores_offsets), and that they await
    /// [`Output::send`] before they store the offset of its input. An [`emit`](Output::emit) stops its
    /// partition.
    pub fn only_sends(mut self) -> Self {
        self.declaration = self.declaration.max(Declaration::OnlySends);
        self
    }

    /// Declares that the offsets from [`on_assigned`](Self::on_assigned), a listener or
    /// [`start_offsets`](Self::start_offsets) are not [stored ones](Self::stores_offsets). They only make a
    /// partition repeat records, for example from 0 to rebuild a cache, so the start refuses nothing.
    ///
    /// An offset beyond the committed one is ignored, with a warning. To skip records, use
    /// [`ConsumerHandle::seek`]. A partition without a committed offset starts at any offset.
    pub fn only_rewinds(mut self) -> Self {
        self.declaration = self.declaration.max(Declaration::OnlyRewinds);
        self
    }

    /// Declares that the handlers [store offsets](Self::stores_offsets) and also [emit](Output::emit), and
    /// that they emit again for a record that they have stored already.
    ///
    /// Only the committed offset shows which output is safe. Suppose that it is 100, and that
    /// [`on_assigned`](Self::on_assigned) or a listener has this offset from the store:
    ///
    /// - **130.** The partition starts at 100, because a crash may have lost the output of 100 to 129. If
    ///   retention has deleted record 100, it starts at the log's beginning, with a warning. If record 130 is
    ///   deleted too, `auto.offset.reset` applies.
    /// - **70.** The partition starts at 70. With `troupe.exactly.once`, the committed offset stays, and the
    ///   output of 70 to 99 is dropped with a warning.
    /// - **99**, because that record was given up. The partition starts at 99. If the record succeeds now, it
    ///   is stored and has its output. Otherwise it is given up again.
    ///
    /// Without a committed offset, the stored one is committed before the first record is delivered. A
    /// deliberate [`seek`](ConsumerHandle::seek) moves as usual, and overrules a stored offset that is still
    /// being loaded.
    ///
    /// The start refuses the reordering that `stores_offsets` refuses, and also manual commits, a member
    /// without a group, and `handle_partitions`, whose flush waits for its output anyway.
    pub fn emits_for_repeats(mut self) -> Self {
        self.declaration = Declaration::EmitsForRepeats;
        self
    }

    /// Lets the member's handlers and rebalance closures create their sockets, timers and tasks on a runtime
    /// with worker threads. Use this if they block, and share a connection pool with other code.
    ///
    /// [Added](ConsumerHandle::subscribe) members inherit the runtime. A member of the testkit ignores it,
    /// and uses the test's.
    pub fn stream_runtime(mut self, runtime: &StreamRuntime) -> Self {
        self.ports.stream_runtime = Some(runtime.clone());
        self
    }

    /// Replaces the default ZooKeeper client.
    #[doc(hidden)]
    pub fn connector(mut self, connector: Arc<dyn ZkConnector>) -> Self {
        self.ports.connector = connector;
        self
    }

    /// Uses in-memory brokers, which identify the member by its `client.id`. All actors then run on the
    /// thread that starts the member, so that a test can pause the clock.
    #[cfg(feature = "testkit")]
    pub fn in_memory(mut self, brokers: crate::clients::broker_connection::memory::MemoryBrokers) -> Self {
        let client = self.config.client_id.clone();
        self.ports.transport = crate::clients::broker_connection::Transport::Memory { brokers, client };
        self.ports.threads = crate::system::consumer_system::parts::ports::Threads::Here;
        self
    }

    /// Replaces the file system for `Changelog::on_disk`.
    #[cfg(all(feature = "testkit", feature = "state-disk"))]
    #[doc(hidden)]
    pub fn with_disk(mut self, disk: crate::services::state::MemoryDisk) -> Self {
        self.ports.disk = Some(Arc::new(disk));
        self
    }

    /// Makes the actors and handlers of an [in-memory](Self::in_memory) member tasks of `process`.
    #[cfg(feature = "testkit")]
    #[doc(hidden)]
    pub fn in_process(mut self, process: crate::base::process::MemoryProcess) -> Self {
        self.ports.process = Some(process);
        self
    }

    /// Starts the member and waits until it is registered in its group. Call it under `#[actix::main]` or
    /// `#[tokio::main]`; either way, each handler runs on a thread of its own.
    ///
    /// If that runtime ends first (`System::stop`, or its main future returns), the member leaves its group
    /// as in [`ConsumerHandle::shutdown`], and the runtime waits up to `troupe.shutdown.timeout.ms` for it.
    /// `std::process::exit` and unhandled signals bypass this; see [`ConsumerHandle::run_until_terminated`].
    /// If handlers depend on that runtime, await `shutdown()` before it ends. Otherwise they hang until the
    /// drain timeout, and their records are redelivered.
    ///
    /// If the start fails or its future is dropped, for example by a timeout, the member leaves its group and
    /// nothing is left running. In a broker group the start waits for a rebalance in progress, which can take
    /// a minute after a crash. To serve probes or handle signals meanwhile, use [`spawn`](Self::spawn).
    ///
    /// # Errors
    /// Returns [`StartError`] if there is no runtime, ZooKeeper is unreachable, the chroot is missing, the
    /// consumer id is in use, a subscription is invalid, or a security setting is wrong. A missing topic or
    /// an unreachable broker only logs a warning, since it may appear later.
    ///
    /// Without ZooKeeper, the start also fails if no bootstrap server responds within `socket.timeout.ms` (at
    /// most 30 s), or if the broker or the group refuses a setting.
    pub async fn start(self) -> Result<ConsumerHandle, StartError> {
        let starting = Box::pin(self.begin(OnOutage::Fail)).await?;
        starting.joined().await
    }

    /// Starts the member like [`start`](Self::start), but returns its handle without waiting for any server.
    /// Until it has joined its group, the member is live and not ready, and a shutdown interrupts the join.
    ///
    /// If the join fails, the member ends. [`ConsumerHandle::joined`] and
    /// [`ConsumerHandle::run_until_terminated`] return the error. If no server responds, the member keeps
    /// trying, unless a caller is waiting in `joined`.
    ///
    /// With `Subscription::fed_by`, this returns only once the brokers have confirmed the offsets of the
    /// sources.
    ///
    /// # Errors
    /// Returns [`StartError`] if there is no runtime, a subscription is invalid, or a security setting is
    /// unusable.
    pub async fn spawn(self) -> Result<ConsumerHandle, StartError> {
        let starting = Box::pin(self.begin(OnOutage::KeepTrying)).await?;
        Ok(starting.hand_over())
    }

    /// Checks the settings, and starts the member's threads and its `ConsumerSystem`. The first join is still
    /// to come.
    #[cfg_attr(
        not(feature = "state"),
        allow(unused_variables, reason = "only a join asks the brokers first")
    )]
    async fn begin(mut self, on_outage: OnOutage) -> Result<StartGuard, StartError> {
        for notice in self.config.unreported() {
            tracing::warn!("{notice}");
        }

        let fed_topics = Arc::new(self.prepare_subscriptions().map_err(StartError::Subscription)?);
        let written_topics =
            written_topics::prepare(&self.subscribed, &self.config).map_err(StartError::Subscription)?;
        if !self.ports.threads.are_own() && !System::is_registered() {
            return Err(StartError::OutsideTestkit);
        }

        let mut connect = ConnectOptions::from(&self.config);
        connect.transport = self.ports.transport.clone();
        let brokers = cluster_of(&self.config, Arc::clone(&self.ports.connector));
        connect.prepare().await.map_err(StartError::Security)?;

        let client = ClusterClient::new(&brokers, connect.clone());
        #[cfg(feature = "state")]
        durable_state::check_joins(&self.subscribed, &client, &self.config, on_outage).await?;

        #[cfg(feature = "state")]
        durable_state::connect(&self, &self.subscribed, &fed_topics, &self.config, &client);

        let writing = Writing::new(&self.config, self.output.get(), &self.subscribed, client)
            .map_err(StartError::Output)?;

        let life = Life::new(self.config.shutdown_timeout);
        let (application, host) =
            Application::current().map_err(StartError::Thread)?.ok_or(StartError::NoSystem)?;
        if let Some(host) = host {
            life.add_thread(host);
        }
        let meter = ActorMeter::default();
        let has_start = self.has_chosen_start();
        let stores_offsets = self.stores_or_inherits_offsets();
        let StartedThreads { listener, layout, arbiters } =
            match self.start_threads(&application.system, &life, &meter) {
                Ok(started) => started,
                Err(error) => {
                    // stops the threads that have started
                    life.end();
                    return Err(StartError::Thread(error));
                }
            };
        let StreamLayout { streams, handlers, stream_arbiters } = layout;

        let commit_after = self.commit_trigger().map(Arc::new);
        let config = Arc::new(self.config);
        let registry = Arc::new(TopicRegistry::default());
        if config.exactly_once {
            registry.transactional_writer.get_or_init(|| writing.output.collector().id());
        }

        let consumer_id = consumer_id(&config);
        #[cfg(feature = "testkit")]
        self.ports.introduce(
            crate::system::consumer_system::parts::ports::progress_name(&config, &consumer_id),
            &registry,
        );

        let parts = Arc::new(Parts {
            consumer_id: consumer_id.clone(),
            config: Arc::clone(&config),
            registry: Arc::clone(&registry),
            streams: Arc::clone(&streams),
            handlers,
            stream_arbiters,
            system: self.offsets.system(),
            meter: meter.clone(),
            control: arbiters.control.clone(),
            fetching: arbiters.fetching,
            group_reader: Slot::default(),
            writing,
            brokers,
            connect,
        });

        let kind = Arc::new(match config.coordination {
            #[cfg(feature = "share")]
            kafka_troupe_proto::config::Coordination::Share => MemberKind::Sharing(
                crate::system::consumer_system::sharing::Sharing::new(&parts, &self.subscribed),
            ),
            _ => {
                let lease = Arc::new(Lease::new());
                let metadata = Slot::default();
                let memory_store = (!config.has_group()).then(|| MemoryStore::new(&self.selection.offsets));

                MemberKind::Claiming(Arc::new(Claiming {
                    parts: Arc::clone(&parts),
                    subscription: subscribed::registered(&self.subscribed),
                    written_topics,
                    co_partitioned: self.co_partitioned,
                    fed_topics: Arc::clone(&fed_topics),
                    selection: Arc::new(self.selection),
                    holder: ClientHolder::new(Arc::clone(&lease)),
                    lease,
                    membership: Arc::default(),
                    listener: listener
                        .map(|listener| Arc::new(listener.waiting_for(self.listener_start_limit))),
                    commit_after: commit_after.clone(),
                    connector: Arc::clone(&self.ports.connector),
                    inherited: Arc::new(Inherited::new(&parts.brokers, memory_store)),
                    security_check: Arc::default(),
                    requirements: Arc::new(Requirements::new(subscribed::need_for_headers(&self.subscribed))),
                    log_ends: LogEnds::new(&parts.client(), Arc::clone(&registry), metadata.clone()),
                    session: Slot::default(),
                    group_session: Slot::default(),
                    metadata,
                    coordinator: Slot::default(),
                    fetchers: Slot::default(),
                    committer: Slot::default(),
                }))
            }
        });

        let control_system = arbiters.control_thread.as_ref().map(|thread| thread.system.clone());
        let stop_guard = StopGuard::new(Arc::clone(&life), Arc::clone(&streams), control_system);

        // the address precedes the actor, so that the pending handle is set before any handler runs
        let (system, unstarted) = Address::<ConsumerSystem>::before_start(meter.clone());
        for actor in subscribed::supervised_actors(parts.handlers.values()) {
            life.depend_on(&actor, system.uncounted().clone());
        }
        if let Some(control_thread) = arbiters.control_thread {
            let guard = RuntimeGuard {
                system: system.uncounted().clone(),
                life: Arc::clone(&life),
                application: application.id(),
                control_alive: control_thread.alive,
                host: application.tokio.is_some().then(|| application.system.clone()),
            };
            guard.watch(&application, &arbiters.control);
        }

        let pulled = self.subscribed.into_iter().filter(|subscribed| subscribed.handler.is_none()).collect();
        let handle = ConsumerHandle {
            system,
            meter,
            consumer_id,
            streams,
            pulled,
            fed_topics,
            has_start,
            stores_offsets,
            life,
            config,
            ports: self.ports,
            offsets: self.offsets,
            commit_after,
            registry,
            subscribe_calls: Arc::default(),
            kind: Arc::downgrade(&kind),
            added: AddedMembers::default(),
        };
        self.pending.0.get_or_init(|| handle.clone());

        let member = handle.clone();
        let create = |_: &mut Context<ConsumerSystem>| ConsumerSystem::new(parts, kind, member, stop_guard);
        let start = || unstarted.start(&arbiters.control, create);
        handle.ports.in_process(start);
        StartGuard::begin(handle, self.parent).await
    }

    fn stores_or_inherits_offsets(&self) -> bool {
        self.declaration.stores_offsets() || self.parent_stores_offsets
    }

    /// Starts the threads of the rebalance closures, of restores, of the handlers and of the member's own
    /// actors.
    fn start_threads(
        &mut self,
        system: &System,
        life: &Arc<Life>,
        meter: &ActorMeter,
    ) -> io::Result<StartedThreads> {
        let has_listener_actor = self.listener.is_some();
        let listener = self.start_listener(system, life)?;
        #[cfg(feature = "state")]
        durable_state::start_threads(&self.subscribed, |name| self.ports.arbiter_for(name, system, life))?;
        #[cfg(feature = "state-disk")]
        durable_state::start_disks(&self.subscribed, &self.ports, life)?;

        let plan = StreamPlan {
            subscribed: &self.subscribed,
            config: &self.config,
            ports: &self.ports,
            declaration: self.declaration,
            stores_offsets: self.stores_or_inherits_offsets(),
            has_listener_actor,
        };
        let layout = plan.lay_out(system, life, meter)?;
        let arbiters = self.ports.threads.start(life)?;

        Ok(StartedThreads { listener, layout, arbiters })
    }

    /// Whether the group's offsets or the application say where partitions start.
    fn has_chosen_start(&self) -> bool {
        self.config.has_group()
            || self.config.chosen_offset_reset().is_some()
            || !self.selection.offsets.is_empty()
            || self.listener.is_some()
            || !self.closures.is_empty()
            || with_partition_actors(&self.subscribed).is_some()
    }

    /// The member's listener, if it has an actor or closures for that. Closures get a thread of their own, so
    /// that they delay neither heartbeats nor handlers.
    fn start_listener(&mut self, system: &System, life: &Life) -> io::Result<Option<RebalanceListener>> {
        // Only its first seek shows that a listener supplies offsets.
        let refusal = match self.declaration {
            Declaration::None => self.storing_member().check_undeclared("the rebalance listener").err(),
            _ => None,
        };
        let member = ListeningMember {
            refusal,
            chosen: self.offsets.system().inbox(),
            ended: self.offsets.system().inbox(),
        };

        let closures = std::mem::take(&mut self.closures);
        if closures.is_empty() {
            return Ok(self.listener.take().map(|actor| RebalanceListener::of_actor(actor, member)));
        }

        let arbiter = self.ports.arbiter_for("rebalance closures".to_owned(), system, life)?;
        let start = || RebalanceListener::of_closures(closures, member, &arbiter, self.config.drain_timeout);
        Ok(Some(self.ports.in_process(start)))
    }

    /// The counter for [`commit_after`](Self::commit_after), unless that is disabled.
    fn commit_trigger(&self) -> Option<CommitAfter> {
        if self.commit_after == 0 {
            return None;
        }

        let streams = self.subscribed.iter().map(|subscribed| subscribed.streams).sum();
        Some(CommitAfter::new(self.commit_after, streams, self.offsets.system().inbox()))
    }
}

/// What runs on a new member's threads.
struct StartedThreads {
    listener: Option<RebalanceListener>,
    layout: StreamLayout,
    arbiters: Arbiters,
}

/// `<group>_<host>-<millis>-<hex8>`, or `<group>_<consumer.id>`. Without a group, the first part is `none`.
fn consumer_id(config: &ConsumerConfig) -> ConsumerId {
    let group = if config.has_group() { &config.group_id } else { "none" };
    if let Some(id) = &config.consumer_id {
        return ConsumerId::configured(group, id);
    }

    let host = platform::host_name();
    // the real clock, even in tests that pause time, so that ids stay unique
    let millis = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();

    ConsumerId::generate(group, &host, u64::try_from(millis).unwrap_or_default(), random::unique())
}

impl ConsumerHandle {
    /// Returns a builder for adding subscriptions at runtime. Add them to the builder, then start it.
    ///
    /// Other members do not watch a registration for changes, so the new subscriptions join the group as a
    /// second member. That member has its own session, fetchers, streams and consumer id (`<consumer.id>.1`
    /// and so on, if one is configured). `group.instance.id` gets the same suffix.
    /// This handle's [`status`](Self::status), [`commit`](Self::commit) and [`shutdown`](Self::shutdown)
    /// include it. Use the new handle to get its streams or to shut it down separately.
    ///
    /// If both members subscribe to a topic, they share its partitions like any two members. The new member
    /// inherits [`commit_after`](Builder::commit_after) as a default, and counts its own records.
    pub fn subscribe(&self) -> Builder {
        let number = self.subscribe_calls.fetch_add(1, Ordering::Relaxed) + 1;

        let mut config = ConsumerConfig::clone(&self.config);
        config.consumer_id = config.consumer_id.map(|id| format!("{id}.{number}"));
        config.group_instance_id = config.group_instance_id.map(|id| format!("{id}.{number}"));

        let commit_after = self.commit_after.as_ref().map_or(0, |after| after.records());
        Builder::new(config).commit_after(commit_after).add_to(self)
    }
}
