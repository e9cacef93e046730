//! Executes the effects that are the same in every kind of group.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::{Effect, Generation, Input, Phase, Progress as RebalanceProgress};
use tokio::time::Instant;

use super::{CoordinatorParts, Core, Ctx, spawn};
use crate::actors::fetcher_manager::StopFetching;
use crate::actors::offset_committer::FlushGeneration;
use crate::actors::stream_queue::Clear;
use crate::base::deadline::Deadline;
use crate::base::tasks;
use crate::clients::brokers::{BrokerAddress, SetBrokers};
use crate::data::registry::{DeliveryGate, OwnedPartition};
use crate::services::rebalance_listener::{CallContext, ReleaseCall, ReleaseReason};

impl Core {
    /// Runs an effect that the back end has no part in.
    pub(super) fn run(&mut self, effect: Effect, ctx: &mut Ctx) {
        match effect {
            Effect::Stop { generation, partitions, deadline } => {
                self.stop(generation, partitions, deadline, ctx);
            }
            Effect::Drop { partitions, why } => self.lose(&partitions, &why),
            Effect::SetTimer { generation, at } => {
                let delay = self.time_until(at);
                ctx.run_later(delay, move |this, ctx| this.step(Input::TimerRang { generation }, ctx));
            }
            Effect::Report(progress) => {
                self.traces.record(&progress);
                if matches!(progress, RebalanceProgress::Settled { .. }) {
                    self.prune_failing_starts();
                }
            }
            Effect::Leave => {
                self.guard.dismiss();
                ctx.stop();
                self.shutdown_waiters.clear();
            }
            unknown => tracing::error!(?unknown, "ignored an unknown effect of the rebalance machine"),
        }
    }

    pub(super) fn set_brokers(&self, brokers: Vec<BrokerAddress>) {
        self.parts.client.cluster.set(&brokers);
        self.parts.fetchers.do_send(SetBrokers(brokers));
    }

    /// Stops delivery immediately and cancels pending starts. The claims leave the registry, but remain
    /// committable until their final commit, so that a rebalance listener can commit them.
    fn close(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
        stop_delivery: fn(&DeliveryGate),
    ) -> Vec<Arc<OwnedPartition>> {
        self.starting.retain(|partition, _| !partitions.contains(partition));

        let mut claims = Vec::new();
        for partition in partitions {
            if let Some(claim) = self.parts.registry.retire(partition) {
                claims.push(claim);
            }
        }
        for claim in &claims {
            stop_delivery(&claim.gate);
        }

        let listed = || partitions.iter().cloned().collect::<Vec<_>>();
        self.parts.fetchers.do_send(StopFetching(listed()));
        for stream in self.parts.streams.all() {
            stream.queue.do_send(Clear(listed()));
        }

        claims
    }

    /// Drops lost partitions without a final commit, even those that were already being revoked. Another
    /// member may own them by now, so nothing more may be delivered or committed under their claims (INV-7).
    fn lose(&mut self, partitions: &BTreeSet<TopicPartition>, why: &str) {
        self.close(partitions, DeliveryGate::close);

        for partition in partitions {
            // This also ends a final commit that has already begun.
            self.parts.registry.forget(partition);
        }
        for partition in partitions {
            self.parts.registry.history.lost(partition);
        }

        if let Some(listener) = &self.parts.listener {
            let context = self.parts.call_context(self.machine.generation());
            listener.lost(context, partitions, why);
        }
    }

    /// Revokes partitions, and cuts their handlers off at `deadline` on the machine's clock.
    ///
    /// The machine releases the partitions only when it receives [`Input::Stopped`], so delivery has ended
    /// before another member can claim them (INV-2).
    fn stop(
        &mut self,
        generation: Generation,
        partitions: BTreeSet<TopicPartition>,
        deadline: u64,
        ctx: &mut Ctx,
    ) {
        let parts = Arc::clone(&self.parts);
        let shutdown_deadline = self.shutdown_deadline.clone();
        let drain_deadline = Instant::now() + self.time_until(deadline);
        let call = ReleaseCall::about(parts.listener.clone(), parts.call_context(generation), &partitions);

        let claims = self.close(&partitions, DeliveryGate::begin_drain);
        for claim in &claims {
            self.suppress_final_commit_if_deleted(claim);
        }

        let is_leaving = self.machine.phase() == Phase::Leaving;
        let why = if is_leaving { ReleaseReason::Shutdown } else { ReleaseReason::Rebalance };
        let io = async move { parts.hand_over(claims, call, why, drain_deadline, shutdown_deadline).await };
        spawn(io, ctx, move |(), this, ctx| this.step(Input::Stopped { generation, partitions }, ctx));
    }
}

impl CoordinatorParts {
    pub(super) fn call_context(&self, generation: Generation) -> CallContext {
        CallContext { consumer_id: self.consumer_id.as_str().to_owned(), generation }
    }

    /// Stops and commits the partitions of the actor's previous instance. Returns the last rebalance that
    /// claimed one.
    pub(super) async fn stop_inherited(self: Arc<Self>) -> Generation {
        let claims = self.registry.committable();
        let drain_deadline = Instant::now() + self.config.drain_timeout;
        let generation = claims.iter().map(|claim| claim.generation).max().unwrap_or_default();
        let call = ReleaseCall::about_all(self.listener.clone(), self.call_context(generation));

        for claim in &claims {
            claim.gate.begin_drain();
            self.registry.retire(&claim.topic_partition);
        }
        if !claims.is_empty() {
            let partitions = claims.iter().map(|claim| claim.topic_partition.clone()).collect();
            self.fetchers.do_send(StopFetching(partitions));
        }

        // Ask for a final commit even with no partitions: that of the previous instance may still be queued,
        // and must finish before any position is read or any partition released.
        self.hand_over(claims, call, ReleaseReason::Restarted, drain_deadline, Deadline::new()).await;

        generation
    }

    /// Waits for the handlers of closed claims, then for the listener, and makes the final commit.
    ///
    /// The commit comes after delivery has stopped and before the release, so the next owner resumes where
    /// this member ended (INV-3). All three steps end by `drain_deadline`, or by `shutdown_deadline` if that
    /// comes first.
    async fn hand_over(
        &self,
        claims: Vec<Arc<OwnedPartition>>,
        call: ReleaseCall,
        why: ReleaseReason,
        drain_deadline: Instant,
        shutdown_deadline: Deadline,
    ) {
        // This is evaluated twice, because a shutdown can be requested while the handlers drain.
        let earliest_deadline = || match shutdown_deadline.get() {
            Some(shutdown) => shutdown.min(drain_deadline),
            None => drain_deadline,
        };

        let time_left = earliest_deadline().saturating_duration_since(Instant::now());
        let handler_limit = call.time_for_handlers(time_left);
        let drains = tasks::join_all(claims.iter().map(|claim| drain(claim, handler_limit)));
        if shutdown_deadline.bound(drains).await.is_none() {
            tracing::warn!(why = "the shutdown deadline passed", "stopped waiting for handlers");
        }
        for claim in &claims {
            claim.gate.close();
        }

        let until = earliest_deadline();
        call.ask(&claims, why, until.saturating_duration_since(Instant::now())).await;

        // This leaves out the claims that were lost during the waits above.
        let claims = self.registry.settle(claims);
        // The final commit. If the committer is restarting, nothing is committed and the records are
        // redelivered.
        let _ = self.committer.send(FlushGeneration { partitions: claims.clone(), until }).await;
        for claim in &claims {
            claim.leave_transactions();
        }
    }
}

/// Waits up to `limit` for the handler to finish its current record, and for its output. The wait is bounded
/// because the next owner may be a Scala member, which stops trying to claim after its last attempt (rule 6).
async fn drain(claim: &OwnedPartition, limit: Duration) {
    let partition = &claim.topic_partition;

    let has_finished = claim.drained_with_output(limit).await;
    let is_all_committed = claim.holds_only_committed_records()
        || (claim.may_work_on_committed_record() && !claim.expects_acknowledgement());

    if !has_finished && is_all_committed {
        tracing::warn!(
            %partition,
            offset = claim.positions.handled(),
            ?limit,
            why = "troupe.drain.timeout.ms",
            "the loop still holds a record that it has committed, which is not delivered again; once it has \
             finished a record, the loop must pull again, call ack() or drop its stream"
        );
    } else if !has_finished {
        tracing::warn!(
            %partition,
            offset = claim.positions.handled(),
            ?limit,
            why = "troupe.drain.timeout.ms",
            "handler did not finish in time; the record at this offset will be redelivered to the next owner"
        );
    }

    if let Some(offset) = claim.positions.held_by_output() {
        tracing::warn!(
            %partition,
            offset,
            "output was not stored before the release; the records from this offset will be redelivered to \
             the next owner"
        );
    }
}
