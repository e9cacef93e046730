//! Starting and restarting the children.

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::config::Coordination;
use kafka_troupe_proto::group::bridge;
use kafka_troupe_proto::zk::paths::GroupPaths;
use kafka_troupe_proto::zk::registration::Subscription;

use super::recovery::{Reason, Recovery};
use super::start::co_partitioned::CoPartitioned;
use super::{ConsumerSystem, Parts, Shutdown};
use crate::actors::broker_fetcher::{Assigned, FetchSettings};
use crate::actors::coordinator::{ActorRestarted, CoordinatorParts, RebalanceCoordinator};
use crate::actors::fetcher_manager::{FetcherManager, ResetStore, StartFetching};
use crate::actors::group_session::{GroupSession, GroupSessionParts};
use crate::actors::offset_committer::{
    ChannelSettings, CommitterSetup, GroupMember, OffsetCommitter, TransactorSetup,
};
use crate::actors::stream_queue::{StreamHandle, StreamParts, StreamQueue};
use crate::actors::zk_session::ZkSession;
use crate::base::mailbox::{Address, Metered};
use crate::base::supervise::ExitGuard;
use crate::clients::zookeeper::SessionConfig;
use crate::data::record::ReadOptions;
use crate::data::registry::OwnedPartition;
use crate::services::topic_metadata::{Changes, TopicMetadata, TopicMetadataParts};
use crate::system::group_view::{GroupReader, ReaderParts};

/// The name of the `ConsumerSystem` itself, in the actors' metrics.
pub(super) const SYSTEM: &str = "consumer-system";

// the children's names as the status shows them; `proto::health` lists the essential ones
pub(crate) const SESSION: &str = "zk-session";
pub(crate) const GROUP_SESSION: &str = "group-session";
pub(crate) const METADATA: &str = "topic-metadata";
pub(crate) const COORDINATOR: &str = "rebalance-coordinator";
pub(crate) const FETCHERS: &str = "fetcher-manager";
pub(crate) const COMMITTER: &str = "offset-committer";
pub(crate) const WRITER: &str = "writer";
pub(crate) const DIRECT_WRITER: &str = "direct-writer";
/// The name that replaces [`WRITER`] in a member with a dead-letter topic.
pub(crate) const LETTERS: &str = "dead-letter-writer";
pub(crate) const GROUP_READER: &str = "group-reader";
/// The prefix before a stream's name.
pub(crate) const STREAM: &str = "stream-queue/";

impl ConsumerSystem {
    pub(super) fn start_all(&mut self, ctx: &mut Context<Self>) {
        #[cfg(feature = "share")]
        if self.parts.sharing.is_some() {
            if self.parts.writing.is_needed {
                self.start_writer(ctx);
            }
            self.start_group_reader(ctx);
            let every_child = |_: &str| true;
            self.start_shares(every_child, ctx);
            return;
        }

        self.start_session(ctx);
        self.start_group_session(ctx);
        self.start_committer(ctx);
        self.start_fetchers(ctx);
        if self.parts.writing.is_needed {
            self.start_writer(ctx);
        }
        self.start_direct_writer(ctx);
        self.start_group_reader(ctx);

        let streams = Arc::clone(&self.parts.streams);
        for stream in streams.all() {
            self.start_stream(stream, ctx);
        }

        self.start_metadata(ctx);
        self.start_coordinator(ctx);
    }

    pub(super) fn restart(&mut self, child: &str, ctx: &mut Context<Self>) {
        #[cfg(feature = "share")]
        {
            let is_of_share_group = self.start_shares(|name| name == child, ctx);
            if is_of_share_group {
                return;
            }
        }

        match child {
            SESSION => {
                self.start_session(ctx);
                self.parts.coordinator.do_send(ActorRestarted);
            }
            GROUP_SESSION => {
                self.start_group_session(ctx);
                self.parts.coordinator.do_send(ActorRestarted);
            }
            METADATA => self.start_metadata(ctx),
            COORDINATOR => self.start_coordinator(ctx),
            FETCHERS => {
                self.start_fetchers(ctx);
                self.parts.fetch_again(self.parts.registry.all());
                self.parts.coordinator.do_send(ActorRestarted);
            }
            COMMITTER => self.start_committer(ctx),
            WRITER | LETTERS => self.start_writer(ctx),
            DIRECT_WRITER => self.start_direct_writer(ctx),
            GROUP_READER => self.start_group_reader(ctx),
            stream => self.restart_stream(stream, ctx),
        }
    }

    /// Counts a new instance of the child, and returns the guard that reports the end of that instance.
    pub(super) fn guard(&mut self, child: &str, ctx: &mut Context<Self>) -> ExitGuard {
        let instance = self.instance_counts.entry(child.to_owned()).or_default();
        *instance += 1;

        ExitGuard::reporting_to(Address::of(ctx).outlet(), child, *instance)
    }

    fn start_session(&mut self, ctx: &mut Context<Self>) {
        let Some(servers) = self.parts.config.zookeeper().cloned() else { return };

        let guard = self.guard(SESSION, ctx);
        let parts = &self.parts;
        let config = &parts.config;

        let session = SessionConfig {
            servers,
            session_timeout: config.zookeeper_session_timeout,
            connection_timeout: config.zookeeper_connection_timeout,
            operation_timeout: config.zookeeper_session_timeout,
            security: config.security.zookeeper.clone(),
        };
        let connector = Arc::clone(&parts.ports.connector);
        let holder = Arc::clone(&parts.holder);

        let start = move |_: &mut Context<ZkSession>| ZkSession::new(session, connector, holder, Some(guard));
        parts.session.put(parts.start_child(SESSION, start));
    }

    fn start_group_session(&mut self, ctx: &mut Context<Self>) {
        if !self.parts.config.coordination.uses_group_coordinator() {
            return;
        }

        let guard = self.guard(GROUP_SESSION, ctx);
        let parts = &self.parts;

        let mut client = parts.client();
        let mut lease = &parts.lease;
        if parts.config.coordination == Coordination::Bridge {
            client.options.client_id = bridge::client_id(parts.consumer_id.as_str());
            lease = &parts.membership.bridge_lease;
        }

        let session = GroupSessionParts {
            config: Arc::clone(&parts.config),
            client,
            lease: Arc::clone(lease),
            membership: Arc::clone(&parts.membership),
            needs_commits: parts.commits_automatically(),
            fed_topics: parts.fed_topics.topics(),
            events: parts.coordinator.inbox(),
            guard,
        };

        let start = move |_: &mut Context<GroupSession>| GroupSession::new(session);
        parts.group_session.put(parts.start_child(GROUP_SESSION, start));
    }

    /// Starts the topic metadata actor, unless the member reads its topics from ZooKeeper.
    fn start_metadata(&mut self, ctx: &mut Context<Self>) {
        if self.parts.config.bootstrap_servers.is_empty() && self.parts.config.has_group() {
            return;
        }

        let guard = self.guard(METADATA, ctx);
        let parts = &self.parts;

        let coordinator = parts.coordinator.clone();
        let notify_coordinator = move |changes| coordinator.do_send::<Changes>(changes);
        let metadata =
            TopicMetadataParts::new(&parts.config, parts.connect.clone(), notify_coordinator, guard);

        // `None` for a filter, which can match any topic
        let named_topics = match &parts.subscription {
            Subscription::Static(topics) => {
                Some(topics.iter().map(|(name, _)| name.as_str().into()).collect_tree())
            }
            _ => None,
        };

        let cluster = Arc::clone(&parts.brokers);
        let max_age = parts.config.filter_max_age;
        let start = move |_: &mut Context<TopicMetadata>| {
            TopicMetadata::new(metadata, &cluster, named_topics).listing_within(max_age)
        };
        parts.metadata.put(parts.start_child(METADATA, start));
    }

    fn start_coordinator(&mut self, ctx: &mut Context<Self>) {
        let guard = self.guard(COORDINATOR, ctx);
        let parts = &self.parts;

        let co_partitioned = parts.co_partitioned.iter().flat_map(CoPartitioned::topics);
        let coordinator = CoordinatorParts {
            config: Arc::clone(&parts.config),
            consumer_id: parts.consumer_id.clone(),
            subscription: parts.subscription.clone(),
            written_topics: parts.written_topics.clone(),
            co_partitioned: co_partitioned.cloned().collect_tree(),
            selection: Arc::clone(&parts.selection),
            registry: Arc::clone(&parts.registry),
            lease: Arc::clone(&parts.lease),
            streams: Arc::clone(&parts.streams),
            session: parts.session.clone(),
            group_session: parts.group_session.clone(),
            membership: Arc::clone(&parts.membership),
            refused: parts.offsets.system().inbox(),
            metadata: parts.metadata.clone(),
            fetchers: parts.fetchers.clone(),
            committer: parts.committer.clone(),
            client: parts.client(),
            security_check: Arc::clone(&parts.security_check),
            requirements: Arc::clone(&parts.requirements),
            listener: parts.listener.clone(),
        };

        let start =
            move |_: &mut Context<RebalanceCoordinator>| RebalanceCoordinator::new(coordinator, guard);
        parts.coordinator.put(parts.start_child(COORDINATOR, start));
    }

    fn start_committer(&mut self, ctx: &mut Context<Self>) {
        let guard = self.guard(COMMITTER, ctx);
        let parts = &self.parts;
        let config = &parts.config;

        let mut kafka = ChannelSettings::of(config);
        if let Some(kafka) = &mut kafka {
            kafka.connect = parts.connect.clone().with_timeout(kafka.connect.socket_timeout);
        }

        let has_commit_timer = config.auto_commit_enable && !config.exactly_once;
        let transactions = parts.writing.transactions.clone().map(|shared| TransactorSetup {
            shared,
            client: parts.writing.setup.client.clone(),
            group: config.group_id.as_str().into(),
            interval: config.transaction_interval,
            timeout: config.transaction_timeout,
            is_static: config.group_instance_id.is_some(),
            rewind: parts.offsets.system().inbox(),
        });
        let member = config.coordination.uses_group_coordinator().then(|| GroupMember {
            membership: Arc::clone(&parts.membership),
            session: parts.group_session.clone(),
            bridge: config.coordination == Coordination::Bridge,
            offsets_age_from_commit: config.uses_consumer_protocol(),
        });

        let committer = CommitterSetup {
            kafka,
            paths: GroupPaths::new(&config.group_id),
            registry: Arc::clone(&parts.registry),
            session: parts.session.clone(),
            lost: parts.coordinator.inbox(),
            interval: has_commit_timer.then_some(config.auto_commit_interval),
            transactions,
            automatic: parts.commits_automatically(),
            member,
            inherited: Arc::clone(&parts.inherited),
            guard,
        };

        let start = move |_: &mut Context<OffsetCommitter>| OffsetCommitter::new(committer);
        parts.committer.put(parts.start_child(COMMITTER, start));
    }

    fn start_fetchers(&mut self, ctx: &mut Context<Self>) {
        let guard = self.guard(FETCHERS, ctx);
        let parts = &self.parts;

        let mut settings = FetchSettings::from(&*parts.config);
        settings.connect = parts.connect.clone();
        settings.cluster = Arc::clone(&parts.brokers);
        settings.metadata = parts.metadata.clone();
        settings.retry_topics = parts.writing.delays.keys().cloned().collect();
        settings.fed_topics = parts.fed_topics.topics();
        settings.sources = parts.fed_topics.sources();

        let store = ResetStore::slot(parts.committer.clone());
        let arbiter = parts.fetching.clone();
        let start =
            move |_: &mut Context<FetcherManager>| FetcherManager::with(settings, store, arbiter, guard);
        parts.fetchers.put(parts.start_child(FETCHERS, start));
    }

    pub(super) fn start_writer(&mut self, ctx: &mut Context<Self>) {
        let guard = self.guard(self.parts.writing.name, ctx);
        let meter = self.parts.meter.child(self.parts.writing.name);

        self.parts.writing.setup.start(&self.parts.fetching, meter, Some(guard));
        self.parts.writing.output.set_running(true);
    }

    fn start_direct_writer(&mut self, ctx: &mut Context<Self>) {
        let Some(setup) = self.parts.writing.direct.clone() else { return };

        let guard = self.guard(DIRECT_WRITER, ctx);
        let meter = self.parts.meter.child(DIRECT_WRITER);
        setup.start(&self.parts.fetching, meter, Some(guard));
    }

    fn start_group_reader(&mut self, ctx: &mut Context<Self>) {
        if !self.parts.config.has_group() {
            return;
        }

        let guard = self.guard(GROUP_READER, ctx);
        let parts = &self.parts;

        let reader = ReaderParts {
            config: Arc::clone(&parts.config),
            consumer_id: parts.consumer_id.to_string(),
            session: parts.session.clone(),
            metadata: parts.metadata.clone(),
            brokers: Arc::clone(&parts.brokers),
            connect: parts.connect.clone(),
            guard,
        };

        let start = move |_: &mut Context<GroupReader>| GroupReader::new(reader);
        parts.group_reader.put(parts.start_child(GROUP_READER, start));
    }

    fn start_stream(&mut self, stream: &StreamHandle, ctx: &mut Context<Self>) {
        let guard = self.guard(&format!("{STREAM}{}", stream.name), ctx);
        let report = self.parts.streams.report_of(&stream.name);
        let handler = self.parts.handlers.get(&stream.name);

        let mut options = ReadOptions::from(&*self.parts.config);
        // an earlier member may have written retries in a transaction that was aborted
        let reads_retry_topic = handler.is_some_and(|handler| handler.handling().stage > 0);
        options.read_committed |= reads_retry_topic;

        let parts = StreamParts {
            name: stream.name.clone(),
            credit: Arc::clone(&stream.credit),
            options,
            handler: handler.map(|handler| {
                handler.for_stream(&stream.settings, &self.parts.registry.shutdown, &report.meter)
            }),
            commit_after: self.parts.commit_after.clone(),
            letters: handler.and_then(|_| self.parts.dead_letters()),
            registry: Arc::clone(&self.parts.registry),
            fetchers: self.parts.fetchers.clone(),
            other_groups: reads_retry_topic.then(|| ctx.address().downgrade().recipient()),
            guard,
        };

        let own_arbiter = self.parts.stream_arbiters.get(&stream.name).filter(|arbiter| arbiter.alive());
        let arbiter = own_arbiter.unwrap_or(&self.parts.control);

        let committer = self.parts.committer.clone();
        let start = move |_: &mut Context<StreamQueue>| StreamQueue::new(parts, report, committer);
        stream.queue.put(Address::start(arbiter, stream.credit.queue_meter.clone(), start));
    }

    /// Restarts a stream and renews its claims, so that records held by the old instance have no effect.
    /// Renewal also recomputes the halts, because the old instance may have missed a resume or the retry of
    /// an unreadable batch.
    fn restart_stream(&mut self, child: &str, ctx: &mut Context<Self>) {
        let streams = Arc::clone(&self.parts.streams);
        let name = child.strip_prefix(STREAM).unwrap_or(child);
        let Some(stream) = streams.all().find(|stream| stream.name == name) else { return };

        let is_leaving = self.leaves_with_arbiter(name, ctx);
        if is_leaving {
            return;
        }
        self.start_stream(stream, ctx);

        let claims = self.parts.registry.matching(|claim| Arc::ptr_eq(&claim.credit, &stream.credit));
        let parts = Arc::clone(&self.parts);
        ctx.wait(fut::wrap_future(async move {
            for claim in claims {
                Recovery::new(&parts, claim, Reason::StreamRestart).run().await;
            }
        }));
    }

    /// Shuts the member down if the arbiter of the stream's handler has stopped, and returns whether it has.
    /// An actor started there would end at once, and be restarted forever. A pulled stream can move to
    /// another arbiter.
    pub(super) fn leaves_with_arbiter(&self, stream: &str, ctx: &mut Context<Self>) -> bool {
        let has_ended = self.parts.handlers.contains_key(stream)
            && self.parts.stream_arbiters.get(stream).is_some_and(|arbiter| !arbiter.alive());

        if has_ended {
            tracing::error!(stream, "the handler's arbiter has stopped; shutting down the member");
            self.stop_guard
                .life()
                .set_fault(format!("the arbiter of the handler of stream {stream} has stopped"));
            ctx.notify(Shutdown { within: None, why: "the arbiter of a handler has ended" });
        }

        has_ended
    }
}

impl Parts {
    /// Starts the next instance of a child on the control thread.
    fn start_child<A: Metered>(
        &self,
        name: &str,
        create: impl FnOnce(&mut Context<A>) -> A + Send + 'static,
    ) -> Address<A> {
        Address::start(&self.control, self.meter.child(name), create)
    }

    /// Restarts fetching for these claims.
    pub(super) fn fetch_again(&self, claims: Vec<Arc<OwnedPartition>>) {
        let assigned = claims.into_iter().filter_map(|claim| {
            let stream = self.stream_of(&claim)?.queue.get()?.recipient();
            Some(Assigned { partition: claim, stream })
        });
        self.fetchers.do_send(StartFetching(assigned.collect()));
    }
}
