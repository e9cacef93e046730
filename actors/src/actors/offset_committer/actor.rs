//! The actor, which builds the stores, runs the background tasks and serves the requests to commit.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use futures_util::future::{FutureExt, LocalBoxFuture};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::start::Stores;
use kafka_troupe_proto::zk::paths::GroupPaths;
use tokio::time::Instant;

use super::commit_lock::Inherited;
use super::commit_queue::{CommitQueue, PartitionsLost};
use super::error::CommitError;
use super::kafka_store::Refresh;
use super::member::GroupMember;
use super::offsets_channel::{ChannelSettings, OffsetsChannel};
use super::outcome::{CommitOutcome, ToCommit};
use super::refreshing::{REFRESH_INTERVAL, Refresher};
use super::rewriting::Rewriter;
use super::status::CommitterStatus;
use super::stores::OffsetStores;
use super::transactor::{Transactor, TransactorHandle, TransactorSetup};
use super::zookeeper_store::ZookeeperStore;
use crate::actors::zk_session::ZkSession;
use crate::base::mailbox::metered;
use crate::base::supervise::{ExitGuard, Inbox, Slot};
use crate::base::tasks;
use crate::clients::brokers::SetBrokers;
use crate::data::registry::{OwnedPartition, TopicRegistry};

/// How long a requested commit waits for output.
const OUTPUT_WAIT: Duration = Duration::from_secs(30);

/// How long a final transaction may take if the handlers have used up the drain time.
const FINAL_TRANSACTION_WAIT: Duration = Duration::from_secs(3);

/// Commits offsets without waiting for the commit interval.
#[derive(Message)]
#[rtype(result = "CommitOutcome")]
pub struct CommitNow {
    /// The offsets to commit.
    pub what: ToCommit,
    /// The reason for the commit, which is logged.
    pub why: &'static str,
}

/// Makes the final commit of revoked partitions, if automatic commit is enabled (INV-3). In either case,
/// replies only when no commit for them is in flight, so that they can be released.
#[derive(Message)]
#[rtype(result = "()")]
pub struct FlushGeneration {
    /// The revoked claims.
    pub partitions: Vec<Arc<OwnedPartition>>,
    /// The deadline for retries, because other members are waiting for the partitions.
    pub until: Instant,
}

/// Reports a new claim. The committer proves the membership if the lease needs that, and a bridge tags the
/// offset.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct ProveMembership;

/// Makes a bridge rewrite the stored positions that Kafka lacks, or holds without the tag. Succeeds if none
/// is left.
#[derive(Message)]
#[rtype(result = "Result<(), CommitError>")]
pub(crate) struct TagOffsets;

/// Reports that a partition has started under KIP-848, so that its offset is rewritten at once.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct RefreshOffsets;

/// Stops the offset committer.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Stop;

/// Requests a [`CommitterStatus`].
#[derive(Message)]
#[rtype(result = "CommitterStatus")]
pub struct Describe;

/// The dependencies and settings of an [`OffsetCommitter`].
pub struct CommitterSetup {
    /// The group's znodes.
    pub paths: GroupPaths,
    /// The claims, which hold offsets and node versions.
    pub registry: Arc<TopicRegistry>,
    /// The ZooKeeper session actor.
    pub session: Slot<ZkSession>,
    /// The settings for storing offsets in Kafka; `None` with `offsets.storage=zookeeper`, and without a
    /// group.
    pub kafka: Option<ChannelSettings>,
    /// The membership in a broker group; `None` with ZooKeeper coordination.
    pub member: Option<GroupMember>,
    /// Set with `troupe.exactly.once`.
    pub transactions: Option<TransactorSetup>,
    /// The recipient of [`PartitionsLost`].
    pub lost: Inbox<PartitionsLost>,
    /// `auto.commit.interval.ms`; `None` disables periodic commits.
    pub interval: Option<Duration>,
    /// Whether offsets are committed automatically, by time or by record count. If so, resets, seeks and
    /// revoked partitions are committed too.
    pub automatic: bool,
    /// The state that survives restarts of the committer.
    pub inherited: Arc<Inherited>,
    /// Reports a panic to the parent.
    pub guard: ExitGuard,
}

/// The actor that reads and commits offsets.
pub struct OffsetCommitter {
    pub(super) setup: CommitterSetup,
    pub(super) queue: Arc<CommitQueue>,
    rewriter: Arc<Rewriter>,
    refresher: Arc<Refresher>,
    /// The background tasks, until they are spawned.
    tasks: Vec<LocalBoxFuture<'static, ()>>,
    /// With transactions, a final commit is abandoned at the drain deadline, but not before it has had this
    /// much time. `None` for the other sinks, which end their retries by themselves.
    final_commit_limit: Option<Duration>,
    /// Whether a periodic commit is queued or running.
    is_committing: bool,
}

impl OffsetCommitter {
    /// Creates the actor without starting it.
    pub fn new(setup: CommitterSetup) -> Self {
        let inherited = &setup.inherited;
        let totals = &inherited.totals;

        let has_zookeeper = setup.member.as_ref().is_none_or(|member| member.bridge);
        let zookeeper = has_zookeeper.then(|| {
            ZookeeperStore::new(
                setup.paths.clone(),
                setup.session.clone(),
                Arc::clone(totals),
                Arc::clone(&inherited.cluster),
            )
        });

        let commits_to = match &setup.kafka {
            None => Stores::Zookeeper,
            Some(settings) if settings.dual => Stores::Both,
            Some(_) => Stores::Kafka,
        };
        let new_channel = |settings| OffsetsChannel::new(settings, &inherited.cluster, setup.member.clone());
        let (channel, channel_task) = setup.kafka.clone().map(new_channel).unzip();
        let (transactor_handle, transactor_inbox) =
            setup.transactions.as_ref().map(TransactorHandle::new).unzip();

        let stores = match &inherited.memory {
            Some(memory) => OffsetStores::in_memory(memory),
            None => OffsetStores::new(commits_to, zookeeper, channel.clone(), transactor_handle, totals),
        };
        let queue = Arc::new(CommitQueue::new(
            stores,
            Arc::clone(&setup.registry),
            Arc::clone(&setup.lost),
            Arc::clone(inherited),
        ));
        let transactions = setup.transactions.as_ref().map(|transactions| Arc::clone(&transactions.shared));
        let rewriter = Arc::new(Rewriter::new(Arc::clone(&queue), Arc::clone(&setup.registry), transactions));
        let refresher = Arc::new(Refresher::new(Arc::clone(&queue), Arc::clone(&setup.registry)));

        let mut tasks = Vec::from_iter(channel_task.map(FutureExt::boxed_local));
        let mut final_commit_limit = None;
        let commits_rarely = setup.interval.is_none_or(|interval| interval > REFRESH_INTERVAL * 2);
        let offsets_age_from_commit =
            setup.member.as_ref().is_some_and(|member| member.offsets_age_from_commit);

        if let Some(transactor_setup) = setup.transactions.clone()
            && let Some(inbox) = transactor_inbox
            && let Some(channel) = channel
            && let Some(member) = setup.member.clone()
        {
            let registry = Arc::clone(&setup.registry);
            let transactor = Transactor::new(transactor_setup, Arc::clone(&queue), channel, registry, member);
            tasks.push(transactor.run(inbox).boxed_local());
            final_commit_limit = Some(FINAL_TRANSACTION_WAIT);

            if offsets_age_from_commit {
                tasks.push(Arc::clone(&refresher).keep_proving().boxed_local());
            }
        } else if setup.kafka.is_some() && commits_rarely {
            let scope = if offsets_age_from_commit { Refresh::OnlyStored } else { Refresh::AlsoMissing };
            tasks.push(Arc::clone(&refresher).keep_committing(scope).boxed_local());
        }

        Self { setup, queue, rewriter, refresher, tasks, final_commit_limit, is_committing: false }
    }

    fn commit(&mut self, what: ToCommit, why: &'static str) -> ResponseFuture<CommitOutcome> {
        let queue = Arc::clone(&self.queue);
        let registry = Arc::clone(&self.setup.registry);

        Box::pin(async move {
            match what {
                ToCommit::Acknowledged => queue.run(|| registry.committable(), why).await,
                ToCommit::Offsets(offsets) => queue.run_explicit(|| offsets, &registry, why).await,
                ToCommit::Flushed(marks) => {
                    let valid_offsets = || {
                        let valid = marks.valid_in(&registry);
                        valid.map(|mark| (mark.claim.topic_partition.clone(), mark.offset)).collect_tree()
                    };
                    queue.run_explicit(valid_offsets, &registry, why).await
                }
            }
        })
    }

    /// Queues the periodic commit, unless the previous one has not finished.
    ///
    /// It waits for the commit lock like any other commit. If it gave up whenever the lock is busy, an
    /// application that commits after each record would starve it.
    fn commit_periodically(&mut self, ctx: &mut Context<Self>) {
        if self.is_committing {
            return;
        }
        self.is_committing = true;

        let commit = self.commit(ToCommit::Acknowledged, "auto.commit.interval.ms");
        ctx.spawn(commit.into_actor(self).map(|_, this, _| this.is_committing = false));
    }
}

metered!(OffsetCommitter);

impl Actor for OffsetCommitter {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        // The tasks run in this context, so that a panic in one of them restarts the committer.
        for task in std::mem::take(&mut self.tasks) {
            ctx.spawn(task.into_actor(self));
        }

        if let Some(member) = &self.setup.member
            && let Some(kafka) = &self.setup.kafka
        {
            if self.setup.automatic {
                let membership = Arc::clone(&member.membership);
                let proving = Arc::clone(&self.rewriter).keep_proving(membership, kafka.backoff);
                ctx.spawn(fut::wrap_future(proving));
            }
            if member.bridge {
                let tagging = Arc::clone(&self.rewriter).keep_tagging(kafka.backoff);
                ctx.spawn(fut::wrap_future(tagging));
            }
        }

        ctx.spawn(fut::wrap_future(Arc::clone(&self.rewriter).keep_storing_notes()));

        if let Some(interval) = self.setup.interval {
            ctx.run_interval(interval, Self::commit_periodically);
        }
    }
}

impl Handler<CommitNow> for OffsetCommitter {
    type Result = ResponseFuture<CommitOutcome>;

    fn handle(&mut self, CommitNow { what, why }: CommitNow, _: &mut Self::Context) -> Self::Result {
        self.setup.inherited.note_requested_commit();

        let output_stored = wait_for_output(&what, &self.setup.registry);
        let commit = self.commit(what, why);
        Box::pin(output_stored.then(|()| commit))
    }
}

/// Waits for the output that a requested commit would cover.
fn wait_for_output(what: &ToCommit, registry: &TopicRegistry) -> impl Future<Output = ()> + use<> {
    let mut claims = Vec::new();
    match what {
        ToCommit::Acknowledged => claims = registry.committable(),
        // A mark lies before any unstored output.
        ToCommit::Flushed(_) => {}
        ToCommit::Offsets(offsets) => {
            for (partition, offset) in offsets {
                if let Some(claim) = release_output_before(registry, partition, *offset) {
                    claims.push(claim);
                }
            }
        }
    }
    claims.retain(|claim| claim.has_unstored_output());

    async move {
        let flushes = claims.iter().map(|claim| claim.output_flushed(OUTPUT_WAIT));
        tasks::join_all(flushes).await;
    }
}

/// Declares the records before `offset` finished, and returns the claim if some of their output is not
/// stored.
///
/// The handler of record 7 emits, and then waits for a commit of offset 8. Its output would normally be
/// released only when it returns. Naming the offset releases that output, so that the commit can wait for it
/// to be stored.
fn release_output_before(
    registry: &TopicRegistry,
    partition: &TopicPartition,
    offset: i64,
) -> Option<Arc<OwnedPartition>> {
    let claim = registry.committable_one(partition)?;
    if offset > claim.positions.delivered() || claim.has_state() {
        return None;
    }

    claim.declare_finished(offset);

    let unstored_input = claim.positions.progress(|progress| progress.released().unstored_before(offset));
    unstored_input.is_some().then_some(claim)
}

impl Handler<FlushGeneration> for OffsetCommitter {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, flush: FlushGeneration, _: &mut Self::Context) -> Self::Result {
        let queue = Arc::clone(&self.queue);
        let automatic = self.setup.automatic;
        let limit = self.final_commit_limit;

        Box::pin(async move {
            // A final commit of no claims still waits for the commits in flight.
            let claims = if automatic { flush.partitions } else { Vec::new() };

            match limit {
                None => queue.final_commit(claims, flush.until).await,
                Some(limit) => {
                    let deadline = flush.until.max(Instant::now() + limit);
                    let _ = tokio::time::timeout_at(deadline, queue.final_commit(claims, flush.until)).await;
                }
            }
        })
    }
}

impl Handler<ProveMembership> for OffsetCommitter {
    type Result = ();

    fn handle(&mut self, _: ProveMembership, _: &mut Self::Context) {
        self.rewriter.wake();
    }
}

impl Handler<TagOffsets> for OffsetCommitter {
    type Result = ResponseFuture<Result<(), CommitError>>;

    fn handle(&mut self, _: TagOffsets, _: &mut Self::Context) -> Self::Result {
        let rewriter = Arc::clone(&self.rewriter);
        Box::pin(async move { rewriter.tag().await })
    }
}

impl Handler<RefreshOffsets> for OffsetCommitter {
    type Result = ();

    fn handle(&mut self, _: RefreshOffsets, _: &mut Self::Context) {
        self.refresher.refresh_now();
    }
}

impl Handler<Describe> for OffsetCommitter {
    type Result = MessageResult<Describe>;

    fn handle(&mut self, _: Describe, _: &mut Self::Context) -> Self::Result {
        MessageResult(self.queue.describe())
    }
}

impl Handler<SetBrokers> for OffsetCommitter {
    type Result = ();

    fn handle(&mut self, SetBrokers(brokers): SetBrokers, _: &mut Self::Context) {
        self.setup.inherited.cluster.set(&brokers);
    }
}

impl Handler<Stop> for OffsetCommitter {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        self.setup.guard.dismiss();
        ctx.stop();
    }
}
