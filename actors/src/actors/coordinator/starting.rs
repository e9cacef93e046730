//! Starts claimed partitions: reads the position, calls the listener, registers the claim and starts fetching.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::start::{self, Origin};
use kafka_troupe_proto::group::{Generation, Input, SessionNumber};
use kafka_troupe_proto::zk::ConsumerThreadId;
use tokio::time::Instant;

use super::RebalanceCoordinator;
use super::topics::Incarnation;
use crate::actors::broker_fetcher::Assigned;
use crate::actors::fetcher_manager::StartFetching;
use crate::actors::offset_committer::{Found, ProveMembership, ReadPosition, ReadStores};
use crate::data::registry::{Claim, OwnedPartition, Position};
use crate::services::rebalance_listener::{RebalanceListener, ReleaseReason};
use crate::services::topic_metadata::PollNow;

/// The rebalance and claim under which a partition starts.
pub(super) struct Start {
    pub(super) generation: Generation,
    pub(super) session: SessionNumber,
    pub(super) thread: ConsumerThreadId,
    pub(super) appeared: bool,
}

/// A partition whose position has been read.
pub(super) struct Ready {
    start: Start,
    partition: TopicPartition,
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
    partition: TopicPartition,
    /// The topic incarnation when the read began.
    known: Option<Incarnation>,
    found: Result<Found, String>,
}

/// Calls the listener for all partitions that are ready.
#[derive(Message)]
#[rtype(result = "()")]
struct AskListener;

impl RebalanceCoordinator {
    /// Starts a partition. Its position must be read after the claim (rule 7).
    pub(super) fn start(&mut self, start: Start, partition: TopicPartition, ctx: &mut Context<Self>) {
        self.starting.insert(partition.clone(), start.generation);
        let (topics, known) = (self.source.topic_nodes(), self.incarnation(&partition.topic));
        let read = ReadPosition { partition: partition.clone(), topics };
        let read =
            self.parts.committer.send(ReadStores { read, is_granted: self.bridge.machine.is_granted() });
        let survey = self.survey(start.generation, &partition);
        while self.operations.try_join_next().is_some() {}
        let actor = ctx.address();
        self.operations.spawn_local(async move {
            let found = async {
                let found = read.await.map_err(|_| "the offset committer is not running".to_owned())?;
                let mut found = found.map_err(|error| error.to_string())?;
                if start::decide(&found.evidence).origin == Origin::NewGroup {
                    found.evidence.survey = survey(found.since).await?;
                }
                Ok(found)
            };
            actor.do_send(PositionRead { start, partition, known, found: found.await });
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
    fn decide(
        &self,
        start: Start,
        partition: TopicPartition,
        mut found: Found,
        known: Option<Incarnation>,
    ) -> Ready {
        let incarnation = if self.has_zookeeper() { found.since.map(Incarnation) } else { known };
        found.evidence.now = self.stamp_now(&partition.topic);
        if incarnation > self.incarnation(&partition.topic) {
            // the last group read found an earlier topic of this name
            found.evidence.now.topic = None;
        }
        if let Some(own) = self.adopted.get(&partition).filter(|it| it.session == start.session) {
            own.correct_stale(&mut found.evidence.in_kafka);
        }
        let mut decided = start::decide(&found.evidence);
        if let (Origin::OnlyInZookeeper, Some(offset)) = (decided.origin, decided.offset) {
            if self.parts.registry.history.has_committed_beyond(&partition, offset) {
                (decided.origin, decided.offset) = (Origin::Missing, None);
            } else {
                tracing::warn!(%partition, offset, why = "dual.commit.enabled=false", "Kafka has no offset for the partition; starting at the offset in ZooKeeper");
            }
        }
        if start.appeared && decided.offset.is_none() {
            decided.origin = Origin::Added;
            decided.stamp.partitions = decided.stamp.partitions.min(partition.partition);
        }
        Ready { position: found.position(&decided), start, partition, decided, incarnation }
    }

    /// Whether this start has not been cancelled.
    fn is_starting(&self, start: &Start, partition: &TopicPartition) -> bool {
        self.starting.get(partition) == Some(&start.generation)
    }

    fn ready(&mut self, ready: Ready, ctx: &mut Context<Self>) {
        if self.parts.listener.is_none() {
            return self.finish_start(ready, ctx);
        }
        self.asked_next.push(ready);
        if self.asked_next.len() == 1 {
            ctx.notify(AskListener);
        }
    }

    /// Calls the listener for the ready partitions of one rebalance, then starts them together.
    fn ask(&self, listener: &Arc<RebalanceListener>, ready: Vec<Ready>, ctx: &mut Context<Self>) {
        let Some(generation) = ready.first().map(|ready| ready.start.generation) else { return };
        let positions = ready.iter().map(|it| (it.partition.clone(), it.position.offset)).collect();
        let assignment = match self.machine.grant() {
            Some(_) => Arc::new(self.machine.plan().clone()),
            None => Arc::clone(self.peers.plan()),
        };
        let answer = listener.before_starting(self.call_context(generation), positions, assignment);
        ctx.spawn(answer.into_actor(self).map(|(), this, ctx| {
            for ready in ready {
                if this.is_starting(&ready.start, &ready.partition) {
                    this.finish_start(ready, ctx);
                }
            }
        }));
    }

    fn finish_start(&mut self, ready: Ready, ctx: &mut Context<Self>) {
        if let Err(why) = self.register_and_fetch(&ready) {
            self.start_failed(&ready.start, ready.partition, why, ctx);
        } else {
            self.starting.remove(&ready.partition);
            self.adopted.remove(&ready.partition);
            if self.unstarted.remove(&ready.partition).is_some() {
                self.update_start_failure();
            }
        }
    }

    /// Whether a failure has lasted long enough to be reported (rule 2).
    fn is_late(&self, since: Instant) -> bool {
        let config = &self.parts.config;
        since.elapsed() >= config.rebalance_backoff * config.rebalance_max_retries
    }

    fn note_unstarted(&mut self, generation: Generation, partition: &TopicPartition, why: &str) {
        let since = *self.unstarted.entry(partition.clone()).or_insert_with(Instant::now);
        if self.is_late(since) {
            self.traces.report_start_failure(generation, why);
        }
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

    fn register_and_fetch(
        &mut self,
        Ready { start, partition, position, decided, incarnation }: &Ready,
    ) -> Result<(), String> {
        if self.parts.membership.grant_excludes(self.stamp_now(&partition.topic).topic) {
            self.parts.metadata.do_send(PollNow);
            return Err("the topic was recreated: the assignment and the metadata have different topic ids"
                .to_owned());
        }
        let mut position = *position;
        let mut decided = *decided;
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
        tracing::info!(%partition, offset = ?position.offset, thread = %start.thread, "partition starts");
        let partition = OwnedPartition::new(claim, Arc::clone(&stream.credit), Arc::clone(&self.parts.lease));
        let partition = Arc::new(partition.starting_as(&decided));
        self.parts.registry.insert(Arc::clone(&partition));
        if self.is_bridge() || (!self.has_zookeeper() && !self.parts.lease.is_live_in(self.session)) {
            self.parts.committer.do_send(ProveMembership);
        }
        let assigned = Assigned { partition, stream: queue.recipient() };
        self.parts.fetchers.do_send(StartFetching(vec![assigned]));
        Ok(())
    }

    /// Reports a failed start to the machine, after notifying the listener if it has seen the start.
    fn start_failed(
        &mut self,
        start: &Start,
        partition: TopicPartition,
        why: String,
        ctx: &mut Context<Self>,
    ) {
        self.starting.remove(&partition);
        let generation = start.generation;
        self.note_unstarted(generation, &partition, &why);
        let call = self.release_call(generation, &[partition.clone()].into());
        let limit = self.parts.config.drain_timeout;
        let io = async move {
            call.ask(&[], ReleaseReason::StartFailed, limit).await;
            Input::StartFailed { generation, partition, why }
        };
        self.spawn_input(io, ctx);
    }
}

impl Handler<PositionRead> for RebalanceCoordinator {
    type Result = ();

    fn handle(
        &mut self,
        PositionRead { start, partition, known, found }: PositionRead,
        ctx: &mut Context<Self>,
    ) {
        if !self.is_starting(&start, &partition) {
            return;
        }
        match found.and_then(|found| self.check_topic_is_known(&partition, &found).map(|()| found)) {
            Ok(found) => self.ready(self.decide(start, partition, found, known), ctx),
            Err(why) => self.start_failed(&start, partition, why, ctx),
        }
    }
}

impl Handler<AskListener> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, _: AskListener, ctx: &mut Self::Context) {
        let Some(listener) = self.parts.listener.clone() else { return };
        let mut by_rebalance: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for ready in std::mem::take(&mut self.asked_next) {
            if self.is_starting(&ready.start, &ready.partition) {
                by_rebalance.entry(ready.start.generation).or_default().push(ready);
            }
        }
        for ready in by_rebalance.into_values() {
            self.ask(&listener, ready, ctx);
        }
    }
}
