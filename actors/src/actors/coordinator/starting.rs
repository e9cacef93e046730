//! Starts claimed partitions: reads the position, calls the listener, registers the claim and starts fetching.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::start::{self, Origin, Survey};
use kafka_troupe_proto::group::{Generation, Input, SessionNumber};
use kafka_troupe_proto::zk::ConsumerThreadId;
use tokio::time::Instant;

use super::{CoordinatorParts, Core, Ctx, Incarnation, RebalanceCoordinator, spawn};
use crate::actors::broker_fetcher::Assigned;
use crate::actors::fetcher_manager::StartFetching;
use crate::actors::offset_committer::{CommitSought, Found, ReadPosition, ReadStores};
use crate::actors::stream_queue::Claimed;
use crate::base::mailbox::Address;
use crate::data::registry::{Claim, Halt, HaltReason, OwnedPartition, Position};
use crate::services::rebalance_listener::{
    AssignedPartitions, RebalanceListener, ReleaseCall, ReleaseReason,
};
use crate::services::topic_metadata::PollNow;

/// A partition, and the rebalance and claim under which it starts.
pub(super) struct Start {
    pub(super) generation: Generation,
    pub(super) session: SessionNumber,
    pub(super) partition: TopicPartition,
    pub(super) thread: ConsumerThreadId,
    pub(super) appeared: bool,
}

/// A partition whose position has been read.
pub(super) struct Ready {
    start: Start,
    position: Position,
    decided: start::Start,
    /// The topic incarnation against which the position was validated.
    incarnation: Option<Incarnation>,
}

/// The result of reading a starting partition's position.
#[derive(Message)]
#[rtype(result = "()")]
struct PositionRead {
    start: Start,
    /// What the stores hold, and the topic incarnation against which they validated it.
    found: Result<(Found, Option<Incarnation>), String>,
}

/// Calls the listener for all partitions that are ready.
#[derive(Message)]
#[rtype(result = "()")]
struct AskListener;

impl Core {
    /// Starts a partition. Its position must be read after the claim (rule 7). If it has none, the back end may
    /// `complete` the survey of the group, given the transaction that recorded the topic.
    pub(super) fn start(
        &mut self,
        start: Start,
        is_granted: bool,
        complete: impl AsyncFnOnce(Survey, Option<i64>) -> Result<Survey, String> + 'static,
        ctx: &mut Ctx,
    ) {
        self.starting.insert(start.partition.clone(), start.generation);
        let (topics, known) = (self.source.topic_nodes(), self.incarnation(&start.partition.topic));
        let read = ReadPosition { partition: start.partition.clone(), topics };
        let read = self.parts.committer.send(ReadStores { read, is_granted });
        let (survey, actor) = (self.survey(&start), Address::of(ctx));
        self.spawn_operation(async move {
            let found = async {
                let found = read.await.map_err(|_| "the offset committer is not running".to_owned())?;
                let mut found = found.map_err(|error| error.to_string())?;
                if start::decide(&found.evidence).origin == Origin::NewGroup {
                    found.evidence.survey = complete(survey.await?, found.since).await?;
                }
                let incarnation = topics.map_or(known, |_| found.since.map(Incarnation));
                Ok((found, incarnation))
            };
            actor.do_send(PositionRead { start, found: found.await });
        });
    }

    /// Fails if the topic was recreated after the last group read, so that its stamp cannot be checked yet.
    fn check_topic_is_known(&self, partition: &TopicPartition, found: &Found) -> Result<(), String> {
        let is_newer =
            self.incarnation(&partition.topic).zip(found.since).is_some_and(|(last, now)| now > last.0);
        match is_newer && start::Stamp::parse(&found.evidence.in_kafka.metadata).is_some() {
            true => Err("the topic was recreated during the rebalance".to_owned()),
            false => Ok(()),
        }
    }

    /// Applies rule 21. What this member remembers counts only where the stores hold less.
    fn decide(&self, start: Start, mut found: Found, incarnation: Option<Incarnation>) -> Ready {
        let partition = &start.partition;
        found.evidence.now = self.stamp_now(&partition.topic);
        if incarnation > self.incarnation(&partition.topic) {
            // the last group read found an earlier topic of this name
            found.evidence.now.topic = None;
        }
        let mut decided = start::decide(&found.evidence);
        if let (Origin::OnlyInZookeeper, Some(offset)) = (decided.origin, decided.offset) {
            if self.parts.registry.history.has_committed_beyond(partition, offset) {
                (decided.origin, decided.offset) = (Origin::Missing, None);
            } else {
                tracing::warn!(%partition, offset, why = "dual.commit.enabled=false", "Kafka has no offset for the partition; starting at the offset in ZooKeeper");
            }
        }
        if start.appeared && decided.offset.is_none() {
            decided.origin = Origin::Added;
            decided.stamp.partitions = decided.stamp.partitions.min(partition.partition);
        }
        Ready { position: found.position(&decided), start, decided, incarnation }
    }

    /// Whether this start has not been cancelled.
    fn is_starting(&self, start: &Start) -> bool {
        self.starting.get(&start.partition) == Some(&start.generation)
    }

    /// Whether a failure has lasted long enough to be reported (rule 2).
    fn is_late(&self, since: Instant) -> bool {
        let config = &self.parts.config;
        since.elapsed() >= config.rebalance_backoff * config.rebalance_max_retries
    }

    /// Forgets the failed starts of partitions that this member no longer holds.
    pub(super) fn forget_unstarted(&mut self) {
        self.unstarted.retain(|tp, _| self.machine.holds(tp));
        self.update_start_failure();
    }

    /// Clears the reported failure once no start is overdue.
    fn update_start_failure(&mut self) {
        if !self.unstarted.values().any(|since| self.is_late(*since)) {
            self.traces.clear_start_failure();
        }
    }

    fn register_and_fetch(&mut self, ready: &Ready) -> Result<(), String> {
        let Ready { start: start @ Start { partition, .. }, position, decided, incarnation } = ready;
        if self.parts.membership.grant_excludes(self.stamp_now(&partition.topic).topic) {
            self.parts.metadata.do_send(PollNow);
            return Err("the topic was recreated: the assignment and the metadata have different topic ids"
                .to_owned());
        }
        let mut position = *position;
        let mut decided = *decided;
        let chosen = self.parts.listener.as_ref().map(|listener| listener.pending.start(partition));
        let chosen = chosen.unwrap_or_default();
        let mut target = chosen.target;
        if self.begin_under(partition, *incarnation) {
            position.earlier_topic |= position.offset.is_some_and(|at| at > 0);
            let stamp = start::Stamp { partitions: 0, ..self.stamp_now(&partition.topic) };
            decided = start::Start { origin: Origin::Recreated, epoch: None, stamp, ..decided };
        }
        let stream = self.parts.streams.of(&partition.topic, start.thread.index());
        let stream = stream.ok_or_else(|| format!("there is no stream for {}", start.thread))?;
        let queue = stream.queue.get().ok_or_else(|| format!("stream {} is not running", stream.name))?;
        let claim = Claim {
            topic_partition: partition.clone(),
            generation: start.generation,
            session: start.session,
            epoch: self.session,
            thread: start.thread.clone(),
            appeared: start.appeared || matches!(decided.origin, Origin::Added | Origin::Recreated),
            position,
        };
        let owned = OwnedPartition::new(claim, Arc::clone(&stream.credit), Arc::clone(&self.parts.lease));
        let mut owned = owned.starting_as(&decided);
        owned.start = chosen.start;
        if self.parts.listener.as_ref().is_some_and(|listener| listener.halts_partitions()) {
            owned.gate.halt(HaltReason::Starting, Halt::now("the partition waits for on_assigned"));
        }
        owned.follows_recreation |= self.parts.registry.history.is_new_log(partition);
        if let Some(offset) = target.take_if(|offset| owned.may_be_of_old_log(*offset)) {
            tracing::warn!(%partition, offset, why = "the topic was recreated", "ignored the listener's seek");
        }
        tracing::info!(%partition, offset = target.or(position.offset), thread = %start.thread, "partition starts");
        let partition = Arc::new(target.map(|offset| owned.sought(offset)).unwrap_or(owned));
        self.parts.registry.insert(Arc::clone(&partition));
        if target.is_some() {
            self.parts.committer.do_send(CommitSought(Arc::clone(&partition)));
        }
        queue.do_send(Claimed(partition.topic_partition.clone()));
        let assigned = Assigned { partition, stream: queue.recipient() };
        self.parts.fetchers.do_send(StartFetching(vec![assigned]));
        Ok(())
    }

    /// Reports a failed start to the machine, after notifying the listener if it has seen the start.
    fn start_failed(&mut self, Start { generation, partition, .. }: Start, why: String, ctx: &mut Ctx) {
        self.starting.remove(&partition);
        let since = *self.unstarted.entry(partition.clone()).or_insert_with(Instant::now);
        if self.is_late(since) {
            self.traces.report_start_failure(generation, &why);
        }
        let (parts, limit) = (&self.parts, self.parts.config.drain_timeout);
        let call = ReleaseCall::about(
            parts.listener.clone(),
            parts.call_context(generation),
            &[partition.clone()].into(),
        );
        let io = async move { call.ask(&[], ReleaseReason::StartFailed, limit).await };
        spawn(io, ctx, move |(), this, ctx| {
            this.step(Input::StartFailed { generation, partition, why }, ctx);
        });
    }
}

impl RebalanceCoordinator {
    /// Calls the listener for the ready partitions of one rebalance, and starts them together.
    fn ask(
        &mut self,
        listener: &Arc<RebalanceListener>,
        generation: Generation,
        ready: Vec<Ready>,
        ctx: &mut Ctx,
    ) {
        let positions =
            ready.iter().map(|it| (it.start.partition.clone(), it.position.offset)).collect_tree();

        // Closures may take any time, and need the lease. Only a member with claims can renew that, or show their lag.
        if listener.halts_partitions() {
            listener.begin_start(generation, &positions);
            for partition in ready {
                self.finish_start(partition, ctx);
            }

            let CoordinatorParts { consumer_id, registry, .. } = &*self.core.parts;
            return listener.assign(AssignedPartitions::new(
                consumer_id.to_string(),
                positions,
                Arc::clone(registry),
            ));
        }

        let assignment = match (self.core.machine.grant(), self.backend.peers()) {
            (None, Some(peers)) => Arc::clone(peers.plan()),
            _ => Arc::new(self.core.machine.plan().clone()),
        };
        let answer =
            listener.before_starting(self.core.parts.call_context(generation), positions, assignment);
        spawn(answer, ctx, |(), this, ctx| ready.into_iter().for_each(|it| this.finish_start(it, ctx)));
    }

    fn finish_start(&mut self, ready: Ready, ctx: &mut Ctx) {
        let (core, partition) = (&mut self.core, &ready.start.partition);
        if !core.is_starting(&ready.start) {
            return;
        }
        if let Err(why) = core.register_and_fetch(&ready) {
            return core.start_failed(ready.start, why, ctx);
        }
        self.backend.partition_started(core, partition);
        core.starting.remove(partition);
        if core.unstarted.remove(partition).is_some() {
            core.update_start_failure();
        }
    }
}

impl Handler<PositionRead> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, PositionRead { start, found }: PositionRead, ctx: &mut Ctx) {
        let core = &mut self.core;
        if !core.is_starting(&start) {
            return;
        }
        let (mut found, incarnation) =
            match found.and_then(|it| core.check_topic_is_known(&start.partition, &it.0).map(|()| it)) {
                Ok(found) => found,
                Err(why) => return core.start_failed(start, why, ctx),
            };
        self.backend.correct(core, &start, &mut found.evidence);
        let ready = core.decide(start, found, incarnation);
        if core.parts.listener.is_none() {
            return self.finish_start(ready, ctx);
        }
        core.asked_next.push(ready);
        if core.asked_next.len() == 1 {
            ctx.notify(AskListener);
        }
    }
}

impl Handler<AskListener> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, _: AskListener, ctx: &mut Self::Context) {
        let Some(listener) = self.core.parts.listener.clone() else { return };
        let mut by_rebalance: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for ready in std::mem::take(&mut self.core.asked_next) {
            if self.core.is_starting(&ready.start) {
                by_rebalance.entry(ready.start.generation).or_default().push(ready);
            }
        }
        for (generation, ready) in by_rebalance {
            self.ask(&listener, generation, ready, ctx);
        }
    }
}
