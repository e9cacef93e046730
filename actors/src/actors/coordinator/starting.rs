//! Starts claimed partitions: reads the position, registers the claim, starts fetching and calls the
//! listener.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix::prelude::*;
use futures_util::FutureExt;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::start::{self, Notes, Origin, Stamp, Survey, TopicIdentity};
use kafka_troupe_proto::group::{Generation, Input, SessionNumber};
use kafka_troupe_proto::zk::ConsumerThreadId;
use tokio::time::Instant;

use super::recreated::PositionTopic;
use super::{CoordinatorParts, Core, Ctx, Incarnation, RebalanceCoordinator, spawn, topic_ids};
use crate::actors::broker_fetcher::Assigned;
use crate::actors::fetcher_manager::StartFetching;
use crate::actors::offset_committer::{Found, ReadPosition, ReadStores};
use crate::actors::stream_queue::Claimed;
use crate::base::mailbox::Address;
use crate::data::registry::{Claim, Halt, HaltReason, OwnedPartition, Position};
use crate::services::rebalance_listener::{AssignedPartitions, RebalanceListener};
use crate::services::topic_metadata::PollNow;

/// Whether a bridge claims a partition under a grant of the broker group. A member that is no bridge never
/// has one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BridgeGrant {
    Held,
    Absent,
}

/// A partition, and the rebalance and claim under which it starts.
pub(super) struct PartitionStart {
    pub(super) generation: Generation,
    pub(super) session: SessionNumber,
    pub(super) partition: TopicPartition,
    pub(super) thread: ConsumerThreadId,
    /// Whether the partition was added while the member was running.
    pub(super) appeared: bool,
}

/// What the stores, which are ZooKeeper and Kafka, hold for a starting partition.
struct StoredOffsets {
    found: Found,
    /// The topic incarnation against which the offsets were validated.
    incarnation: Option<Incarnation>,
}

/// A partition whose position has been read.
pub(super) struct ReadyStart {
    start: PartitionStart,
    position: Position,
    /// Where the position comes from, with the stamp and the leader epoch that the claim takes over.
    decided: start::Start,
    /// What the previous owner has added to the stored offset's stamp.
    notes: Notes,
    /// The topic incarnation against which the position was validated.
    incarnation: Option<Incarnation>,
}

/// The result of reading a starting partition's position.
#[derive(Message)]
#[rtype(result = "()")]
struct PositionRead {
    start: PartitionStart,
    stored: Result<StoredOffsets, String>,
}

/// Calls the listener for all partitions that are ready.
#[derive(Message)]
#[rtype(result = "()")]
struct AskListener;

impl Core {
    /// Starts a claimed partition by reading its position. Only a read after the claim is sure to see the
    /// previous owner's final commit (rule 7).
    ///
    /// If the partition's own offsets do not decide where it starts, the group's other offsets are read too.
    /// The back end adds its evidence to those in `complete_survey`, which also receives the ZooKeeper
    /// transaction that recorded the topic.
    pub(super) fn start(
        &mut self,
        start: PartitionStart,
        grant: BridgeGrant,
        complete_survey: impl AsyncFnOnce(Survey, Option<i64>) -> Result<Survey, String> + Send + 'static,
        ctx: &mut Ctx,
    ) {
        self.starting.insert(start.partition.clone(), start.generation);

        let topic_nodes = self.source.topic_nodes();
        let known_incarnation = self.incarnation(&start.partition.topic);
        let survey = self.survey(&start);
        let stamp = self.current_stamp(&start.partition.topic);
        let parts = Arc::clone(&self.parts);
        let actor = Address::of(ctx);

        self.position_reads.spawn(move || {
            let read = ReadPosition { partition: start.partition.clone(), topics: topic_nodes };
            let reply = parts.committer.send(ReadStores { read, is_granted: grant == BridgeGrant::Held });

            let partition = start.partition.clone();
            let read_stores = async move {
                let found = reply.await.map_err(|_| "the offset committer is not running".to_owned())?;
                let mut found = found.map_err(|error| error.to_string())?;

                let stored_stamp = Stamp::parse(&found.evidence.in_kafka.metadata);
                topic_ids::confirm_against_stamp(&parts, &partition, stamp, stored_stamp).await?;

                // Without a survey, a partition whose own offsets decide nothing looks like one of a new
                // group.
                if start::decide(&found.evidence).origin == Origin::NewGroup {
                    let survey = survey.await?;
                    found.evidence.survey = complete_survey(survey, found.since).await?;
                }

                // `since` is the ZooKeeper transaction that recorded the topic, if znodes record topics.
                let incarnation = match topic_nodes {
                    Some(_) => found.since.map(Incarnation),
                    None => known_incarnation,
                };
                Ok(StoredOffsets { found, incarnation })
            };

            read_stores.map(move |stored| actor.do_send(PositionRead { start, stored }))
        });
    }

    /// Fails while the topic's id is disputed, or if the topic was recreated after the last group read. The
    /// stored offset cannot be checked then.
    fn check_topic_is_known(&self, partition: &TopicPartition, found: &Found) -> Result<(), String> {
        if let Some(dispute) = self.topics.get(&partition.topic).and_then(|topic| topic.dispute) {
            return Err(dispute.describe(&partition.topic));
        }

        let is_newer = match (self.incarnation(&partition.topic), found.since) {
            (Some(known), Some(since)) => Incarnation(since) > known,
            _ => false,
        };

        if is_newer && Stamp::parse(&found.evidence.in_kafka.metadata).is_some() {
            return Err("the topic was recreated during the rebalance".to_owned());
        }
        Ok(())
    }

    /// Decides where a partition starts from what is stored, so that any member would decide the same (rule
    /// 21). What this member remembers counts only where the stores hold less.
    fn decide(&self, start: PartitionStart, stored: StoredOffsets) -> ReadyStart {
        let StoredOffsets { mut found, incarnation } = stored;
        let partition = &start.partition;

        found.evidence.now = self.current_stamp(&partition.topic);
        if incarnation > self.incarnation(&partition.topic) {
            // The last group read found an earlier topic of this name, so the identity in the stamp is
            // outdated.
            found.evidence.now.topic = None;
        }
        let mut decided = start::decide(&found.evidence);

        if decided.origin == Origin::OnlyInZookeeper
            && let Some(offset) = decided.offset
        {
            if self.parts.registry.history.has_committed_beyond(partition, offset) {
                // ZooKeeper has 100, but this member has committed 500 to Kafka, which no longer has that
                // offset. So 100 is a leftover, and not the group's position.
                decided.origin = Origin::Missing;
                decided.offset = None;
            } else {
                tracing::warn!(
                    %partition,
                    offset,
                    why = "dual.commit.enabled=false",
                    "Kafka has no offset for the partition; starting at the offset in ZooKeeper"
                );
            }
        }

        if start.appeared && decided.offset.is_none() {
            decided.origin = Origin::Added;

            // A stamp counts the partitions that the group began with. This is not one of them, and a new
            // topic has none.
            let is_new_topic = self.machine.is_new_topic(&partition.topic);
            let most_partitions = if is_new_topic { 0 } else { partition.partition };
            decided.stamp.partitions = decided.stamp.partitions.min(most_partitions);
        }

        let notes = Notes::inherited(&found.evidence.in_kafka.metadata, &found.evidence.now);
        ReadyStart { position: found.position(&decided), start, decided, notes, incarnation }
    }

    /// Whether this start has not been cancelled.
    fn is_starting(&self, start: &PartitionStart) -> bool {
        self.starting.get(&start.partition) == Some(&start.generation)
    }

    /// Whether a failure has lasted for `rebalance.max.retries` x `rebalance.backoff.ms`. From then on it is
    /// reported, although the member keeps trying (rule 2).
    fn is_overdue(&self, since: Instant) -> bool {
        let config = &self.parts.config;
        since.elapsed() >= config.rebalance_backoff * config.rebalance_max_retries
    }

    /// Forgets the failed starts of partitions that this member no longer holds.
    pub(super) fn prune_failing_starts(&mut self) {
        self.failing_starts.retain(|partition, _| self.machine.holds(partition));
        self.update_start_failure();
    }

    /// Clears the reported failure once no start is overdue.
    fn update_start_failure(&mut self) {
        if !self.failing_starts.values().any(|since| self.is_overdue(*since)) {
            self.traces.clear_start_failure();
        }
    }

    /// Creates the claim of a ready partition, adds it to the registry, and tells its stream and the
    /// fetchers.
    fn register_and_fetch(&mut self, ready: &ReadyStart) -> Result<(), String> {
        let start = &ready.start;
        let partition = &start.partition;

        let topic_identity = self.current_stamp(&partition.topic).topic;
        if self.parts.membership.grant_excludes(topic_identity) {
            self.parts.metadata.do_send(PollNow);
            let why = "the topic was recreated: the assignment and the metadata have different topic ids";
            return Err(why.to_owned());
        }

        let mut position = ready.position;
        let mut decided = ready.decided;
        if self.record_start_incarnation(partition, ready.incarnation) == PositionTopic::Deleted {
            // Offset 0 skips nothing, so it is valid in the new topic too.
            position.earlier_topic |= position.offset.is_some_and(|offset| offset > 0);
            let stamp = Stamp { partitions: 0, ..self.current_stamp(&partition.topic) };
            decided = start::Start { origin: Origin::Recreated, epoch: None, stamp, ..decided };
        }

        let Some(stream) = self.parts.streams.of(&partition.topic, start.thread.index()) else {
            return Err(format!("there is no stream for {}", start.thread));
        };
        let Some(queue) = stream.queue.get() else {
            return Err(format!("stream {} is not running", stream.name));
        };

        let terms = Claim {
            topic_partition: partition.clone(),
            generation: start.generation,
            session: start.session,
            epoch: self.session,
            thread: start.thread.clone(),
            appeared: start.appeared || matches!(decided.origin, Origin::Added | Origin::Recreated),
            position,
        };
        let (credit, settings) = (Arc::clone(&stream.credit), Arc::clone(&stream.settings));
        let claim = OwnedPartition::new(terms, credit, settings, Arc::clone(&self.parts.lease));
        let mut claim = claim.starting_as(&decided);
        if claim.has_state() {
            claim.positions.progress(|progress| progress.continue_seals(ready.notes.seal));
        }
        // If the position is of a later topic than the last group read has found, the next read supplies the
        // id.
        if decided.stamp.topic == topic_identity
            && let Some(TopicIdentity::Id(id)) = topic_identity
        {
            claim.fetch_by_topic_id(id);
        }
        self.recall_recreation(&mut claim, &decided);
        claim.start.note_output_before(ready.notes.output_end.or(position.offset).unwrap_or(0));
        if decided.origin == Origin::Stored {
            claim.inherit_notes(&ready.notes);
        }
        if self.parts.listener.is_some() {
            claim.gate.halt(HaltReason::Starting, Halt::now("the partition waits for its start offset"));
        }

        tracing::info!(%partition, offset = position.offset, thread = %start.thread, "partition starts");
        let claim = Arc::new(claim);

        self.parts.registry.insert(Arc::clone(&claim));
        queue.do_send(Claimed(claim.topic_partition.clone()));
        let assigned = Assigned { partition: claim, stream: queue.recipient() };
        self.parts.fetchers.do_send(StartFetching(vec![assigned]));

        Ok(())
    }

    /// Tells a new claim what this member remembers of a recreation of its topic.
    fn recall_recreation(&self, claim: &mut OwnedPartition, decided: &start::Start) {
        let history = &self.parts.registry.history;
        let partition = &claim.topic_partition;

        if decided.origin == Origin::Recreated
            && let Some(topic) = decided.stamp.topic
            && let Some(position) = history.position_in(partition, topic)
        {
            claim.evidence.inherit_position(topic, position);
        }

        // Another owner has committed progress in the new topic, so the application's store has followed too.
        let has_progress =
            decided.origin == Origin::Stored && decided.offset.is_some_and(|offset| offset > 0);
        claim.follows_recreation |= !has_progress && history.is_new_log(partition);
    }

    /// Reports a failed start to the machine.
    fn start_failed(&mut self, start: PartitionStart, why: String, ctx: &mut Ctx) {
        let PartitionStart { generation, partition, .. } = start;
        self.starting.remove(&partition);

        let since = *self.failing_starts.entry(partition.clone()).or_insert_with(Instant::now);
        if self.is_overdue(since) {
            self.traces.report_start_failure(generation, &why);
        }

        spawn(std::future::ready(()), ctx, move |(), this, ctx| {
            this.step(Input::StartFailed { generation, partition, why }, ctx);
        });
    }
}

impl RebalanceCoordinator {
    /// Registers the ready partitions of one rebalance, and calls the listener for them together.
    ///
    /// The call may take any time, and it needs the lease. Only a member with claims can renew the lease or
    /// show the lag of these partitions. So the claims come first, halted, and the call runs afterwards.
    fn ask_listener(
        &mut self,
        listener: &Arc<RebalanceListener>,
        generation: Generation,
        starts: Vec<ReadyStart>,
        ctx: &mut Ctx,
    ) {
        let positions =
            starts.iter().map(|ready| (ready.start.partition.clone(), ready.position.offset)).collect_tree();
        for ready in starts {
            self.finish_start(ready, ctx);
        }

        // Without a grant the listener gets the plan of the whole group, which the check of the peers has
        // computed.
        let assignment = match (self.core.machine.grant(), self.backend.peers()) {
            (None, Some(peers)) => Arc::clone(peers.plan()),
            _ => Arc::new(self.core.machine.plan().clone()),
        };

        let CoordinatorParts { consumer_id, registry, .. } = &*self.core.parts;
        let assigned = AssignedPartitions::new(consumer_id.to_string(), positions, Arc::clone(registry));
        if let Some(call) = listener.assign(assigned, generation, assignment) {
            self.core.spawn_operation(call);
        }
    }

    /// Begins to fetch a ready partition, unless its start was cancelled meanwhile.
    fn finish_start(&mut self, ready: ReadyStart, ctx: &mut Ctx) {
        let core = &mut self.core;
        if !core.is_starting(&ready.start) {
            return;
        }

        if let Err(why) = core.register_and_fetch(&ready) {
            return core.start_failed(ready.start, why, ctx);
        }

        let partition = &ready.start.partition;
        self.backend.partition_started(core, partition);
        core.starting.remove(partition);
        let had_failed = core.failing_starts.remove(partition).is_some();
        if had_failed {
            core.update_start_failure();
        }
    }
}

impl Handler<PositionRead> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, PositionRead { start, stored }: PositionRead, ctx: &mut Ctx) {
        let core = &mut self.core;
        if !core.is_starting(&start) {
            return;
        }

        let mut stored = match stored {
            Ok(stored) => stored,
            Err(why) => return core.start_failed(start, why, ctx),
        };
        if let Err(why) = core.check_topic_is_known(&start.partition, &stored.found) {
            return core.start_failed(start, why, ctx);
        }

        self.backend.correct_evidence(core, &start, &mut stored.found.evidence);
        let ready = core.decide(start, stored);
        if core.parts.listener.is_none() {
            return self.finish_start(ready, ctx);
        }

        // The partitions that become ready before `AskListener` is handled share one call.
        core.ready_for_listener.push(ready);
        if core.ready_for_listener.len() == 1 {
            ctx.notify(AskListener);
        }
    }
}

impl Handler<AskListener> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, _: AskListener, ctx: &mut Self::Context) {
        let Some(listener) = self.core.parts.listener.clone() else { return };

        let mut by_rebalance: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for ready in std::mem::take(&mut self.core.ready_for_listener) {
            if self.core.is_starting(&ready.start) {
                by_rebalance.entry(ready.start.generation).or_default().push(ready);
            }
        }

        for (generation, starts) in by_rebalance {
            self.ask_listener(&listener, generation, starts, ctx);
        }
    }
}
