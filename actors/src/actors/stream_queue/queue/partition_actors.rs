//! Keeps one actor for each claim of a stream whose partitions have their own. `delivery::partition_actors`
//! loads and drives them.

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;

use super::stops_and_restarts::restart_delay;
use crate::actors::offset_committer::{CommitError, CommitSeek, CommitStart};
use crate::actors::stream_queue::delivery::partition_actors::{Admission, Loaded, report_failed_start};
use crate::actors::stream_queue::turns::messages::Request;
use crate::actors::stream_queue::turns::turn::Wait;
use crate::actors::stream_queue::{Ending, FailedWith, KnownFailures, StreamQueue};
use crate::base::mailbox::Address;
use crate::base::supervise::RestartBudget;
use crate::data::registry::{HaltReason, OwnedPartition};
use crate::data::start_offset::{Source, Start};

/// The stream's record of one partition's actor.
pub(crate) struct PartitionActorEntry {
    pub(crate) claim: Arc<OwnedPartition>,
    /// The number of the actor's current instance, which no other actor of the stream has.
    pub(crate) instance: u64,
    /// The actor's request for its next turn, while no chunk is ready.
    pub(crate) waiting: Option<Request>,
    /// The claim is being replaced by one at the offset that the actor has chosen.
    is_seeking: bool,
    /// Keeps the partition from being fetched while it has no actor.
    loading: Option<Wait>,
    /// The actor's recent restarts, from which the backoff before the next one follows.
    budget: RestartBudget,
}

/// The stream has a new claim, or that claim no longer waits for its start offset.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Claimed(pub(crate) TopicPartition);

impl PartitionActorEntry {
    /// Whether this instance of the actor is the current one, and its claim has not ended.
    fn is_current(&self, instance: u64) -> bool {
        self.instance == instance && !self.claim.gate.is_closed()
    }
}

impl StreamQueue {
    pub(crate) fn has_partition_actors(&self) -> bool {
        self.parts.handler.as_ref().is_some_and(|factory| factory.handling().mode.is_per_partition())
    }

    /// Starts an actor if the partition's current claim is this stream's and has none.
    pub(crate) fn ensure_partition_actor(&mut self, partition: &TopicPartition, ctx: &mut Context<Self>) {
        if !self.has_partition_actors() {
            return;
        }

        if let Some(entry) = self.partition_actors.get(partition) {
            if entry.is_seeking || !entry.claim.gate.is_closed() {
                return;
            }
            self.known.forget(&entry.claim);
        }
        self.partition_actors.remove(partition);

        if let Some(claim) = self.parts.registry.get(partition)
            // Each stream has its own credit, so this tells whether the claim is this stream's.
            && Arc::ptr_eq(&claim.credit, &self.parts.credit)
            && !claim.gate.is_closed()
            && !claim.is_starting()
        {
            let budget = RestartBudget::default();
            let loading = Some(Wait::begin(&claim, &Address::of(ctx)));
            let entry =
                PartitionActorEntry { claim, instance: 0, waiting: None, is_seeking: false, loading, budget };
            self.partition_actors.insert(partition.clone(), entry);
            self.launch_actor(partition, ctx);
        }

        // Each partition gets only its share of the credit, because an actor that hangs keeps its chunks,
        // which cannot be evicted.
        self.parts.credit.divide_among(self.partition_actors.len());
    }

    /// Begins to load a new instance of the partition's actor.
    fn launch_actor(&mut self, partition: &TopicPartition, ctx: &mut Context<Self>) {
        let Some(entry) = self.partition_actors.get_mut(partition) else { return };
        let Some(factory) = &self.parts.handler else { return };

        self.instance += 1;
        entry.instance = self.instance;

        let mut parts =
            self.parts.for_driver(Address::of(ctx), factory, self.instance, KnownFailures::default());
        parts.claim = Some(Arc::clone(&entry.claim));
        parts.decompressor = Arc::clone(&self.decompressor);
        factory.launch(parts);
    }

    /// Replaces the claim with one at `offset`, as a seek does. No record has been delivered under it since
    /// the load.
    fn seek_to_start(
        &mut self,
        claim: Arc<OwnedPartition>,
        offset: i64,
    ) -> ResponseActFuture<Self, Option<Admission>> {
        claim.gate.close();
        self.drop_stale();

        let commit = self.committer.send(CommitStart(CommitSeek { claim: Arc::clone(&claim), offset }));
        Box::pin(commit.into_actor(self).map(move |reply, this, ctx| {
            let committed = reply.unwrap_or(Err(CommitError::NotRunning));
            this.finish_seek_to_start(&claim, offset, committed, ctx)
        }))
    }

    /// Continues under the claim that replaces `old`, once the commit of the start `offset` has succeeded or
    /// failed.
    fn finish_seek_to_start(
        &mut self,
        old: &Arc<OwnedPartition>,
        offset: i64,
        committed: Result<Option<Arc<OwnedPartition>>, CommitError>,
        ctx: &mut Context<Self>,
    ) -> Option<Admission> {
        let partition = &old.topic_partition;

        let (new, error) = match committed {
            Ok(new) => (new, None),
            Err(error) => {
                // The old claim is closed, so the next attempt needs a new one too.
                let renewed = Arc::new(old.renewed());
                let is_renewed = self.parts.registry.renew(old, Arc::clone(&renewed));
                (is_renewed.then_some(renewed), Some(error))
            }
        };

        let entry = self.partition_actors.get_mut(partition)?;
        entry.is_seeking = false;
        let Some(new) = new.filter(|new| !new.gate.is_closed()) else {
            self.ensure_partition_actor(partition, ctx);
            return None;
        };
        entry.claim = Arc::clone(&new);
        entry.loading = None;
        let instance = entry.instance;

        let known = self.known.carry_over(old, &new);
        new.problems.inherit_retries(&old.problems);

        // Unlike the application's seek, this one does not resume a partition that the policy has stopped.
        if let Some(halt) = old.gate.halted_for(HaltReason::Failed) {
            new.gate.halt(HaltReason::Failed, halt);
        }
        if new.gate.is_halted() {
            self.proceed(&new, ctx);
        } else {
            self.fetch_anew([Arc::clone(&new)], ctx);
        }

        if let Some(error) = error {
            let why = format!("the start offset {offset} was not stored: {error}");
            report_failed_start(&self.failure_log(), &new, why);

            self.last_ending = Ending::Unknown;
            self.actor_gone(instance, Vec::new(), ctx);
            return None;
        }

        tracing::info!(
            %partition,
            old = old.positions.settled(),
            new = offset,
            why = "start_at",
            "position set"
        );
        Some(Admission { claim: new, known })
    }

    /// Recreates an actor that has ended or has failed to load, after a backoff.
    pub(crate) fn actor_gone(&mut self, instance: u64, failed: Vec<FailedWith>, ctx: &mut Context<Self>) {
        let Some(entry) = self.partition_actors.values_mut().find(|entry| entry.is_current(instance)) else {
            return;
        };
        let loading = Wait::begin(&entry.claim, &Address::of(ctx));
        entry.waiting = None;
        entry.loading = Some(loading);
        let claim = Arc::clone(&entry.claim);

        let delay = restart_delay(&self.known, &failed, &mut entry.budget);
        let is_explained = claim.actor_failure().is_some();

        // An actor with durable state is ended on purpose when its state must be judged again.
        let is_intended =
            claim.is_restoring() && failed.is_empty() && matches!(self.last_ending, Ending::Unknown);
        if !is_intended {
            self.note_restart(failed, delay, is_explained);
        }

        let has_restarted = claim.restart_delivery();
        if has_restarted {
            self.fetch_anew([Arc::clone(&claim)], ctx);
        }
        self.drop_stale();

        ctx.run_later(delay, move |this, ctx| {
            if !claim.gate.is_closed() {
                this.launch_actor(&claim.topic_partition, ctx);
            }
        });
    }
}

impl Handler<Claimed> for StreamQueue {
    type Result = ();

    fn handle(&mut self, Claimed(partition): Claimed, ctx: &mut Self::Context) {
        self.divide_bytes_soon(ctx);
        self.ensure_partition_actor(&partition, ctx);

        // Unlike `HaltsChanged`, this does not resume a stream that the failure policy has stopped.
        if let Some(claim) = self.parts.registry.get(&partition)
            && Arc::ptr_eq(&claim.credit, &self.parts.credit)
            && claim.gate.is_halted()
            && claim.gate.may_open()
        {
            self.proceed(&claim, ctx);
        }
    }
}

impl Handler<Loaded> for StreamQueue {
    type Result = ResponseActFuture<Self, Option<Admission>>;

    fn handle(
        &mut self,
        Loaded { partition, instance, start }: Loaded,
        ctx: &mut Self::Context,
    ) -> Self::Result {
        let entry = self.partition_actors.get_mut(&partition).filter(|entry| entry.is_current(instance));
        let Some(entry) = entry else { return Box::pin(fut::ready(None)) };

        let claim = Arc::clone(&entry.claim);
        let acked = claim.positions.acked();
        let offset = start.map(|offset| first_wanted(&claim, offset, acked));
        let start = offset.map(|offset| claim.decide_start(offset, Source::Actor));
        entry.is_seeking = start == Some(Start::Move);
        entry.loading = None;

        let delivered = self.delivered();
        self.report.lock().endings.note_creation_without_panic(delivered);

        match offset.zip(start) {
            Some((offset, Start::Move)) => return self.seek_to_start(claim, offset),
            Some((offset, Start::Stay(why))) => claim.log_ignored_start(offset, why),
            Some((offset, Start::Replay)) => {
                let is_replaying = claim.replay(acked, offset);
                if !is_replaying {
                    // An offset reset has moved the claim, so the actor must load again.
                    self.last_ending = Ending::Unknown;
                    self.actor_gone(instance, Vec::new(), ctx);
                    return Box::pin(fut::ready(None));
                }

                tracing::info!(%partition, old = acked, new = offset, why = "start_at", "position set");
                self.drop_stale();
                self.fetch_anew([Arc::clone(&claim)], ctx);
            }
            None => {}
        }

        claim.actor.set_loaded();
        let known = self.known.carry_over(&claim, &claim);
        Box::pin(fut::ready(Some(Admission { claim, known })))
    }
}

/// Moves a start offset past the records before `acked` that are given up, so that it does not undo their
/// commit.
///
/// For example, an actor has stored offset 5, and record 5 was then skipped, so that 6 is committed. Its
/// successor asks for 5, and starts at 6.
fn first_wanted(claim: &OwnedPartition, mut offset: i64, acked: i64) -> i64 {
    while offset < acked
        && let Some(next) = claim.omits(offset)
    {
        offset = next;
    }
    offset
}
