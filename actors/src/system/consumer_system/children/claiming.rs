//! Starts and restarts the children of a member that claims partitions.

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::config::Coordination;
use kafka_troupe_proto::group::bridge;
use kafka_troupe_proto::zk::paths::GroupPaths;
use kafka_troupe_proto::zk::registration::Subscription;

use crate::actors::broker_fetcher::FetchSettings;
use crate::actors::coordinator::{ActorRestarted, CoordinatorParts, RebalanceCoordinator};
use crate::actors::fetcher_manager::{FetcherManager, ResetStore};
use crate::actors::group_session::{GroupSession, GroupSessionParts};
use crate::actors::offset_committer::{
    ChannelSettings, CommitterSetup, GroupMember, OffsetCommitter, TransactorSetup,
};
use crate::actors::stream_queue::{StreamHandle, StreamParts, StreamQueue};
use crate::actors::zk_session::ZkSession;
use crate::base::mailbox::Address;
use crate::clients::zookeeper::SessionConfig;
use crate::data::record::ReadOptions;
use crate::services::topic_metadata::{Changes, TopicMetadata, TopicMetadataParts};
use crate::system::consumer_system::ConsumerSystem;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::parts::co_partitioned::CoPartitioned;
use crate::system::consumer_system::parts::names::{
    COMMITTER, COORDINATOR, FETCHERS, GROUP_SESSION, METADATA, SESSION, STREAM,
};
use crate::system::consumer_system::recovery::{Reason, Recovery};

impl ConsumerSystem {
    pub(super) fn start_claiming(&mut self, claiming: &Arc<Claiming>, ctx: &mut Context<Self>) {
        self.start_session(claiming, ctx);
        self.start_group_session(claiming, ctx);
        self.start_committer(claiming, ctx);
        self.start_fetchers(claiming, ctx);
        self.start_common(ctx);

        for stream in claiming.streams.all() {
            self.start_stream(claiming, stream, ctx);
        }

        self.start_metadata(claiming, ctx);
        self.start_coordinator(claiming, ctx);
        Self::watch_for_rejections(claiming, ctx);
    }

    pub(super) fn restart_claiming(
        &mut self,
        claiming: &Arc<Claiming>,
        child: &str,
        ctx: &mut Context<Self>,
    ) {
        match child {
            SESSION => {
                self.start_session(claiming, ctx);
                claiming.coordinator.do_send(ActorRestarted);
            }
            GROUP_SESSION => {
                self.start_group_session(claiming, ctx);
                claiming.coordinator.do_send(ActorRestarted);
            }
            METADATA => self.start_metadata(claiming, ctx),
            COORDINATOR => self.start_coordinator(claiming, ctx),
            FETCHERS => {
                self.start_fetchers(claiming, ctx);
                claiming.fetch_again(claiming.registry.all());
                claiming.coordinator.do_send(ActorRestarted);
            }
            COMMITTER => self.start_committer(claiming, ctx),
            stream => self.restart_stream(claiming, stream, ctx),
        }
    }

    fn start_session(&mut self, claiming: &Claiming, ctx: &mut Context<Self>) {
        let Some(servers) = claiming.config.zookeeper().cloned() else { return };

        let guard = self.guard(SESSION, ctx);
        let config = &claiming.config;

        let session = SessionConfig {
            servers,
            session_timeout: config.zookeeper_session_timeout,
            connection_timeout: config.zookeeper_connection_timeout,
            operation_timeout: config.zookeeper_session_timeout,
            security: config.security.zookeeper.clone(),
        };
        let connector = Arc::clone(&claiming.connector);
        let holder = Arc::clone(&claiming.holder);

        let start = move |_: &mut Context<ZkSession>| ZkSession::new(session, connector, holder, Some(guard));
        claiming.session.put(self.start_child(SESSION, start));
    }

    fn start_group_session(&mut self, claiming: &Claiming, ctx: &mut Context<Self>) {
        if !claiming.config.coordination.uses_group_coordinator() {
            return;
        }

        let guard = self.guard(GROUP_SESSION, ctx);

        let mut client = claiming.client();
        let mut lease = &claiming.lease;
        if claiming.config.coordination == Coordination::Bridge {
            client.options.client_id = bridge::client_id(claiming.consumer_id.as_str());
            lease = &claiming.membership.bridge_lease;
        }

        let session = GroupSessionParts {
            config: Arc::clone(&claiming.config),
            client,
            lease: Arc::clone(lease),
            membership: Arc::clone(&claiming.membership),
            needs_commits: claiming.commits_automatically(),
            fed_topics: claiming.fed_topics.topics(),
            events: claiming.coordinator.inbox(),
            guard,
        };

        let start = move |_: &mut Context<GroupSession>| GroupSession::new(session);
        claiming.group_session.put(self.start_child(GROUP_SESSION, start));
    }

    /// Starts the topic metadata actor, unless the member reads its topics from ZooKeeper.
    fn start_metadata(&mut self, claiming: &Claiming, ctx: &mut Context<Self>) {
        if claiming.config.bootstrap_servers.is_empty() && claiming.config.has_group() {
            return;
        }

        let guard = self.guard(METADATA, ctx);

        let coordinator = claiming.coordinator.clone();
        let notify_coordinator = move |changes| coordinator.do_send::<Changes>(changes);
        let metadata =
            TopicMetadataParts::new(&claiming.config, claiming.connect.clone(), notify_coordinator, guard);

        // `None` for a filter, which can match any topic
        let named_topics = match &claiming.subscription {
            Subscription::Static(topics) => {
                Some(topics.iter().map(|(name, _)| name.as_str().into()).collect_tree())
            }
            _ => None,
        };

        let cluster = Arc::clone(&claiming.brokers);
        let max_age = claiming.config.filter_max_age;
        let start = move |_: &mut Context<TopicMetadata>| {
            TopicMetadata::new(metadata, &cluster, named_topics).listing_within(max_age)
        };
        claiming.metadata.put(self.start_child(METADATA, start));
    }

    fn start_coordinator(&mut self, claiming: &Claiming, ctx: &mut Context<Self>) {
        let guard = self.guard(COORDINATOR, ctx);

        let co_partitioned = claiming.co_partitioned.iter().flat_map(CoPartitioned::topics);
        let coordinator = CoordinatorParts {
            config: Arc::clone(&claiming.config),
            consumer_id: claiming.consumer_id.clone(),
            subscription: claiming.subscription.clone(),
            written_topics: claiming.written_topics.clone(),
            co_partitioned: co_partitioned.cloned().collect_tree(),
            selection: Arc::clone(&claiming.selection),
            registry: Arc::clone(&claiming.registry),
            lease: Arc::clone(&claiming.lease),
            streams: Arc::clone(&claiming.streams),
            session: claiming.session.clone(),
            group_session: claiming.group_session.clone(),
            membership: Arc::clone(&claiming.membership),
            refused: claiming.system.inbox(),
            metadata: claiming.metadata.clone(),
            fetchers: claiming.fetchers.clone(),
            committer: claiming.committer.clone(),
            client: claiming.client(),
            security_check: Arc::clone(&claiming.security_check),
            requirements: Arc::clone(&claiming.requirements),
            listener: claiming.listener.clone(),
        };

        let start =
            move |_: &mut Context<RebalanceCoordinator>| RebalanceCoordinator::new(coordinator, guard);
        claiming.coordinator.put(self.start_child(COORDINATOR, start));
    }

    fn start_committer(&mut self, claiming: &Claiming, ctx: &mut Context<Self>) {
        let guard = self.guard(COMMITTER, ctx);
        let config = &claiming.config;

        let mut kafka = ChannelSettings::of(config);
        if let Some(kafka) = &mut kafka {
            kafka.connect = claiming.connect.clone().with_timeout(kafka.connect.socket_timeout);
        }

        let has_commit_timer = config.auto_commit_enable && !config.exactly_once;
        let transactions = claiming.writing.transactions.clone().map(|shared| TransactorSetup {
            shared,
            client: claiming.writing.setup.client.clone(),
            group: config.group_id.as_str().into(),
            interval: config.transaction_interval,
            timeout: config.transaction_timeout,
            is_static: config.group_instance_id.is_some(),
            rewind: claiming.system.inbox(),
        });
        let member = config.coordination.uses_group_coordinator().then(|| GroupMember {
            membership: Arc::clone(&claiming.membership),
            session: claiming.group_session.clone(),
            bridge: config.coordination == Coordination::Bridge,
            offsets_age_from_commit: config.uses_consumer_protocol(),
        });

        let committer = CommitterSetup {
            kafka,
            paths: GroupPaths::new(&config.group_id),
            registry: Arc::clone(&claiming.registry),
            session: claiming.session.clone(),
            lost: claiming.coordinator.inbox(),
            interval: has_commit_timer.then_some(config.auto_commit_interval),
            transactions,
            automatic: claiming.commits_automatically(),
            member,
            inherited: Arc::clone(&claiming.inherited),
            guard,
        };

        let start = move |_: &mut Context<OffsetCommitter>| OffsetCommitter::new(committer);
        claiming.committer.put(self.start_child(COMMITTER, start));
    }

    fn start_fetchers(&mut self, claiming: &Claiming, ctx: &mut Context<Self>) {
        let guard = self.guard(FETCHERS, ctx);

        let mut settings = FetchSettings::from(&*claiming.config);
        settings.connect = claiming.connect.clone();
        settings.cluster = Arc::clone(&claiming.brokers);
        settings.metadata = claiming.metadata.clone();
        settings.retry_topics = claiming.writing.delays.keys().cloned().collect();
        settings.fed_topics = claiming.fed_topics.topics();
        settings.sources = claiming.fed_topics.sources();

        let store = ResetStore::slot(claiming.committer.clone());
        let arbiter = claiming.fetching.clone();
        let start =
            move |_: &mut Context<FetcherManager>| FetcherManager::with(settings, store, arbiter, guard);
        claiming.fetchers.put(self.start_child(FETCHERS, start));
    }

    fn start_stream(&mut self, claiming: &Claiming, stream: &StreamHandle, ctx: &mut Context<Self>) {
        let guard = self.guard(&format!("{STREAM}{}", stream.name), ctx);
        let report = claiming.streams.report_of(&stream.name);
        let handler = claiming.handlers.get(&stream.name);

        let mut options = ReadOptions::from(&*claiming.config);
        // an earlier member may have written retries in a transaction that was aborted
        let reads_retry_topic = handler.is_some_and(|handler| handler.handling().stage > 0);
        options.read_committed |= reads_retry_topic;

        let parts = StreamParts {
            name: stream.name.clone(),
            credit: Arc::clone(&stream.credit),
            options,
            handler: handler.map(|handler| {
                handler.for_stream(&stream.settings, &claiming.registry.shutdown, &report.meter)
            }),
            commit_after: claiming.commit_after.clone(),
            letters: handler.and_then(|_| claiming.dead_letters()),
            registry: Arc::clone(&claiming.registry),
            fetchers: claiming.fetchers.clone(),
            other_groups: reads_retry_topic.then(|| ctx.address().downgrade().recipient()),
            guard,
        };

        let own_arbiter = claiming.stream_arbiters.get(&stream.name).filter(|arbiter| arbiter.alive());
        let arbiter = own_arbiter.unwrap_or(&claiming.control);

        let committer = claiming.committer.clone();
        let start = move |_: &mut Context<StreamQueue>| StreamQueue::new(parts, report, committer);
        stream.queue.put(Address::start(arbiter, stream.credit.queue_meter.clone(), start));
    }

    /// Restarts a stream and renews its claims, so that records held by the old instance have no effect.
    /// Renewal also recomputes the halts, because the old instance may have missed a resume or the retry of
    /// an unreadable batch.
    fn restart_stream(&mut self, claiming: &Arc<Claiming>, child: &str, ctx: &mut Context<Self>) {
        let name = child.strip_prefix(STREAM).unwrap_or(child);
        let Some(stream) = claiming.streams.all().find(|stream| stream.name == name) else { return };

        let is_leaving = self.leaves_with_arbiter(name, ctx);
        if is_leaving {
            return;
        }
        self.start_stream(claiming, stream, ctx);

        let claims = claiming.registry.matching(|claim| Arc::ptr_eq(&claim.credit, &stream.credit));
        let claiming = Arc::clone(claiming);
        ctx.wait(fut::wrap_future(async move {
            for claim in claims {
                Recovery::new(&claiming, claim, Reason::StreamRestart).run().await;
            }
        }));
    }
}
