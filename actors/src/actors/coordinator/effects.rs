//! Executes the effects that are the same in every kind of group.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::{Effect, Generation, Input, Phase, Progress};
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
                let delay = Duration::from_millis(at.saturating_sub(self.now()));
                ctx.run_later(delay, move |this, ctx| this.step(Input::TimerRang { generation }, ctx));
            }
            Effect::Report(progress) => {
                self.traces.note(&progress);
                if matches!(progress, Progress::Settled { .. }) {
                    self.forget_unstarted();
                }
            }
            Effect::Leave => {
                self.guard.dismiss();
                ctx.stop();
                self.leaving.clear();
            }
            unknown => tracing::error!(?unknown, "ignored an unknown effect of the rebalance machine"),
        }
    }

    pub(super) fn set_brokers(&self, brokers: Vec<BrokerAddress>) {
        self.parts.client.cluster.set(&brokers);
        self.parts.fetchers.do_send(SetBrokers(brokers));
    }

    /// Stops delivery immediately and cancels pending starts. The claims leave the registry, but remain committable
    /// until their final commit, so that a rebalance listener can commit them.
    fn close(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
        end: fn(&DeliveryGate),
    ) -> Vec<Arc<OwnedPartition>> {
        self.starting.retain(|tp, _| !partitions.contains(tp));
        let owned: Vec<_> = partitions.iter().filter_map(|tp| self.parts.registry.retire(tp)).collect();
        for partition in &owned {
            end(&partition.gate);
        }
        let names = || partitions.iter().cloned().collect::<Vec<_>>();
        self.parts.fetchers.do_send(StopFetching(names()));
        for stream in self.parts.streams.all() {
            stream.queue.do_send(Clear(names()));
        }
        owned
    }

    /// Drops lost partitions without a final commit, even those that were already being revoked (INV-7).
    fn lose(&mut self, partitions: &BTreeSet<TopicPartition>, why: &str) {
        self.close(partitions, DeliveryGate::close);
        partitions.iter().for_each(|tp| self.parts.registry.forget(tp));
        partitions.iter().for_each(|tp| self.parts.registry.history.lost(tp));
        if let Some(listener) = &self.parts.listener {
            listener.lost(self.parts.call_context(self.machine.generation()), partitions, why);
        }
    }

    /// Revokes partitions, whose handlers are cut off `at` this time. The machine releases them afterwards (INV-2).
    fn stop(&mut self, generation: Generation, partitions: BTreeSet<TopicPartition>, at: u64, ctx: &mut Ctx) {
        let (parts, stopped_by) = (Arc::clone(&self.parts), self.stopped_by.clone());
        let end = Instant::now() + Duration::from_millis(at.saturating_sub(self.now()));
        let call = ReleaseCall::about(parts.listener.clone(), parts.call_context(generation), &partitions);
        let owned = self.close(&partitions, DeliveryGate::begin_drain);
        owned.iter().for_each(|partition| self.keep_unflushed_if_gone(partition));
        let is_leaving = self.machine.phase() == Phase::Leaving;
        let why = if is_leaving { ReleaseReason::Shutdown } else { ReleaseReason::Rebalance };
        let io = async move { parts.hand_over(owned, call, why, end, stopped_by).await };
        spawn(io, ctx, move |(), this, ctx| this.step(Input::Stopped { generation, partitions }, ctx));
    }
}

impl CoordinatorParts {
    pub(super) fn call_context(&self, generation: Generation) -> CallContext {
        CallContext { consumer_id: self.consumer_id.as_str().to_owned(), generation }
    }

    /// Stops and commits the partitions of the actor's previous instance. Returns the last rebalance that claimed one.
    pub(super) async fn stop_inherited(self: Arc<Self>) -> Generation {
        let (left, end) = (self.registry.committable(), Instant::now() + self.config.drain_timeout);
        let generation = left.iter().map(|partition| partition.generation).max().unwrap_or_default();
        let call = ReleaseCall::about_all(self.listener.clone(), self.call_context(generation));
        for partition in &left {
            partition.gate.begin_drain();
            self.registry.retire(&partition.topic_partition);
        }
        if !left.is_empty() {
            self.fetchers.do_send(StopFetching(left.iter().map(|it| it.topic_partition.clone()).collect()));
        }
        // Flush even with no partitions: the previous instance's final commit may still be queued, and must finish
        // before any position is read or any partition released.
        self.hand_over(left, call, ReleaseReason::Restarted, end, Deadline::new()).await;
        generation
    }

    /// Waits for the handlers of closed partitions, then for the listener, and makes the final commit (INV-3). All of it
    /// ends by `end`, or by `stopped_by` if that comes first.
    async fn hand_over(
        &self,
        owned: Vec<Arc<OwnedPartition>>,
        call: ReleaseCall,
        why: ReleaseReason,
        end: Instant,
        stopped_by: Deadline,
    ) {
        let end = || stopped_by.get().map_or(end, |by| by.min(end));
        let share = call.share_of_handlers(end().saturating_duration_since(Instant::now()));
        if stopped_by
            .bound(tasks::join_all(owned.iter().map(|partition| drain(partition, share))))
            .await
            .is_none()
        {
            tracing::warn!(why = "the shutdown deadline passed", "stopped waiting for handlers");
        }
        owned.iter().for_each(|partition| partition.gate.close());
        let until = end();
        call.ask(&owned, why, until.saturating_duration_since(Instant::now())).await;
        // if the committer is restarting, nothing is committed and the records are redelivered
        let partitions = self.registry.settle(owned);
        let _ = self.committer.send(FlushGeneration { partitions: partitions.clone(), until }).await;
        partitions.iter().for_each(|it| it.leave_transactions());
    }
}

/// Waits up to `limit` for the handler to finish its current record (rule 6), and for its output.
async fn drain(partition: &OwnedPartition, limit: Duration) {
    let tp = &partition.topic_partition;
    if !partition.wound_up(limit).await {
        tracing::warn!(partition = %tp, offset = partition.positions.handled(), ?limit, why = "troupe.drain.timeout.ms", "handler did not finish in time; the record at this offset will be redelivered to the next owner");
    }
    if let Some(offset) = partition.positions.held_by_output() {
        tracing::warn!(partition = %tp, offset, "output was not stored before the release; the records from this offset will be redelivered to the next owner");
    }
}
