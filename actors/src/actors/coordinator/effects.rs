//! Executes the effects of the rebalance machine.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use futures_util::future::join_all;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::{ClaimAnswer, Effect, Generation, Input, Phase, Progress, SessionNumber};
use kafka_troupe_proto::zk::ConsumerThreadId;
use kafka_troupe_proto::zk::registration::Registration;
use tokio::time::Instant;

use super::bridge::BridgeNode;
use super::cluster::ClusterCheck;
use super::security::SecurityCheck;
use super::starting::Start;
use super::{RebalanceCoordinator, snapshot};
use crate::actors::fetcher_manager::StopFetching;
use crate::actors::offset_committer::FlushGeneration;
use crate::actors::stream_queue::Clear;
use crate::base::clock;
use crate::clients::brokers::{BrokerAddress, SetBrokers};
use crate::data::registry::OwnedPartition;
use crate::services::rebalance_listener::{CallContext, ReleaseCall, ReleaseReason};

impl RebalanceCoordinator {
    pub(super) fn run(&mut self, effect: Effect, ctx: &mut Context<Self>) {
        match effect {
            Effect::Register { generation } => self.register(generation, ctx),
            Effect::ReadGroup { generation } => self.read_group(generation, ctx),
            Effect::Stop { generation, partitions, deadline } => {
                self.stop(generation, partitions, deadline, ctx);
            }
            Effect::Drop { partitions, why } => self.lose(&partitions, &why),
            Effect::Release { session, partition } => self.release(session, partition, ctx),
            Effect::Claim { session, partition, thread } => self.claim(session, partition, thread, ctx),
            Effect::Rethread { session, partition, thread } => self.rethread(session, partition, thread, ctx),
            Effect::ReadOwner { session, partition } => self.read_owner(session, partition, ctx),
            Effect::Start { generation, session, partition, thread, appeared } => {
                self.start(Start { generation, session, thread, appeared }, partition, ctx);
            }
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
                self.parts.guard.dismiss();
                ctx.stop();
                for leaving in self.leaving.drain(..) {
                    // the caller may have stopped waiting
                    let _ = leaving.send(());
                }
            }
            unknown => tracing::error!(?unknown, "ignored an unknown effect of the rebalance machine"),
        }
    }

    fn register(&mut self, generation: Generation, ctx: &mut Context<Self>) {
        let timestamp = clock::millis(clock::now());
        let record = Registration::new(self.parts.subscription.clone(), timestamp).to_json();
        let (znodes, id) = (self.znodes.clone(), self.parts.consumer_id.clone());
        let (source, cluster, session) = (self.source.clone(), ClusterCheck::new(&self.parts), self.session);
        let (security, is_bridge) = (SecurityCheck::new(&self.parts), self.is_bridge());
        let io = async move {
            let reading = source.open(session).await;
            security.run(&source, reading.is_ok()).await?;
            // brokers that do not answer yet are verified when the group is read
            if let Ok(reading) = reading {
                cluster.verify(&reading, &[]).await?;
            }
            snapshot::check_peers(&znodes, is_bridge).await?;
            let registered = znodes.register(id.as_str(), record).await.map_err(|error| error.to_string())?;
            if is_bridge {
                let node = BridgeNode::new(znodes, &id, registered.session, SessionNumber(registered.id));
                node.create().await.map_err(|error| error.to_string())?;
            }
            Ok(registered)
        };
        ctx.spawn(io.into_actor(self).map(move |registered, this, ctx| {
            let outcome = registered.map(|registered| {
                this.session = registered.session;
                SessionNumber(registered.id)
            });
            this.answer_registered(&outcome);
            this.step(Input::Registered { generation, outcome }, ctx);
        }));
    }

    fn read_group(&mut self, generation: Generation, ctx: &mut Context<Self>) {
        self.node_locks.retain(|_, node_lock| Arc::strong_count(node_lock) > 1);
        let read = snapshot::read(
            self.znodes.clone(),
            self.source.clone(),
            ClusterCheck::new(&self.parts),
            self.session,
            Arc::clone(&self.parts.config),
            self.parts.subscription.clone(),
            self.topics.clone(),
        );
        if self.is_bridge() {
            return self.read_mode(generation, read, ctx);
        }
        ctx.spawn(read.into_actor(self).map(move |read, this, ctx| {
            let outcome = read.map(|read| {
                this.set_brokers(read.brokers);
                if generation == this.machine.generation() {
                    this.expect_of_peers(&read.snapshot, ctx);
                    this.apply_topics(read.topics, read.filtered);
                }
                read.snapshot
            });
            this.step(Input::GroupRead { generation, outcome }, ctx);
        }));
    }

    pub(super) fn set_brokers(&self, brokers: Vec<BrokerAddress>) {
        self.parts.brokers.set(&brokers);
        self.parts.committer.do_send(SetBrokers(brokers.clone()));
        self.parts.fetchers.do_send(SetBrokers(brokers));
    }

    /// Stops delivery immediately and cancels pending starts. The claims leave the registry, but remain committable
    /// until their final commit, so that a rebalance listener can commit them.
    fn close(&mut self, partitions: &BTreeSet<TopicPartition>) -> Vec<Arc<OwnedPartition>> {
        self.starting.retain(|tp, _| !partitions.contains(tp));
        let owned: Vec<_> = partitions.iter().filter_map(|tp| self.parts.registry.retire(tp)).collect();
        for partition in &owned {
            partition.gate.close();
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
        self.close(partitions);
        partitions.iter().for_each(|tp| self.parts.registry.forget(tp));
        partitions.iter().for_each(|tp| self.parts.registry.history.lost(tp));
        if let Some(listener) = &self.parts.listener {
            listener.lost(self.call_context(self.machine.generation()), partitions, why);
        }
    }

    pub(super) fn call_context(&self, generation: Generation) -> CallContext {
        CallContext { consumer_id: self.parts.consumer_id.as_str().to_owned(), generation }
    }

    pub(super) fn release_call(
        &self,
        generation: Generation,
        partitions: &BTreeSet<TopicPartition>,
    ) -> ReleaseCall {
        ReleaseCall::about(self.parts.listener.clone(), self.call_context(generation), partitions)
    }

    /// Revokes partitions in this order: stop delivery, wait for handlers, wait for the listener, make the final
    /// commit. The machine releases them only afterwards (INV-2, INV-3).
    fn stop(
        &mut self,
        generation: Generation,
        partitions: BTreeSet<TopicPartition>,
        deadline: u64,
        ctx: &mut Context<Self>,
    ) {
        let now = Instant::now();
        let stopped_by = self.stopped_by.clone();
        let end = now + Duration::from_millis(deadline.saturating_sub(self.now()));
        let end = stopped_by.get().map_or(end, |by| by.min(end));
        let limit = end.saturating_duration_since(now);
        let call = self.release_call(generation, &partitions);
        let owned = self.close(&partitions);
        owned.iter().for_each(|partition| self.keep_unflushed_if_gone(partition));
        let (committer, registry) = (self.parts.committer.clone(), Arc::clone(&self.parts.registry));
        let why = match self.machine.phase() {
            Phase::Leaving => ReleaseReason::Shutdown,
            _ => ReleaseReason::Rebalance,
        };
        let io = async move {
            let share = call.share_of_handlers(limit);
            let drained = join_all(owned.iter().map(|partition| drain(partition, share)));
            if stopped_by.bound(drained).await.is_none() {
                tracing::warn!(why = "the shutdown deadline passed", "stopped waiting for handlers");
            }
            let end = stopped_by.get().map_or(end, |by| by.min(end));
            call.ask(&owned, why, end.saturating_duration_since(Instant::now())).await;
            let flush = FlushGeneration { partitions: registry.settle(owned), until: end };
            // if the committer is restarting, nothing is committed and the records are redelivered
            let _ = committer.send(flush).await;
            Input::Stopped { generation, partitions }
        };
        self.spawn_input(io, ctx);
    }

    fn release(&mut self, session: SessionNumber, partition: TopicPartition, ctx: &mut Context<Self>) {
        self.parts.registry.released(&partition);
        let node_lock = self.node_lock(&partition);
        let (znodes, epoch) = (self.znodes.clone(), self.session);
        let io = async move {
            let outcome = znodes.release(epoch, session, &partition).await.map_err(|error| error.to_string());
            Input::Released { session, partition, outcome }
        };
        self.spawn_locked(node_lock, io, ctx);
    }

    fn claim(
        &mut self,
        session: SessionNumber,
        partition: TopicPartition,
        thread: ConsumerThreadId,
        ctx: &mut Context<Self>,
    ) {
        let node_lock = self.node_lock(&partition);
        let (znodes, epoch) = (self.znodes.clone(), self.session);
        let io = async move {
            let answer = znodes.claim(epoch, &partition, &thread).await;
            Input::Claimed { session, partition, answer }
        };
        self.spawn_locked(node_lock, io, ctx);
    }

    fn rethread(
        &mut self,
        session: SessionNumber,
        partition: TopicPartition,
        thread: ConsumerThreadId,
        ctx: &mut Context<Self>,
    ) {
        let node_lock = self.node_lock(&partition);
        let (znodes, epoch) = (self.znodes.clone(), self.session);
        let io = async move {
            let answer = znodes.rethread(epoch, session, &partition, &thread).await;
            let answer = answer.unwrap_or_else(|error| ClaimAnswer::Unknown(error.to_string()));
            Input::Claimed { session, partition, answer }
        };
        self.spawn_locked(node_lock, io, ctx);
    }

    fn read_owner(&mut self, session: SessionNumber, partition: TopicPartition, ctx: &mut Context<Self>) {
        if self.watched.as_ref() == Some(&partition) {
            // the failed claim has already read and watched the node
            return;
        }
        let node_lock = self.node_lock(&partition);
        let znodes = self.znodes.clone();
        let io = async move {
            let outcome = znodes.owner(&partition, true).await.map_err(|error| error.to_string());
            Input::OwnerRead { session, partition, outcome }
        };
        self.spawn_locked(node_lock, io, ctx);
    }
}

/// Waits up to `limit` for the handler to finish its current record (rule 6).
pub(super) async fn drain(partition: &OwnedPartition, limit: Duration) {
    if !partition.gate.drained(limit).await {
        let tp = &partition.topic_partition;
        tracing::warn!(partition = %tp, offset = partition.positions.acked(), ?limit, why = "troupe.drain.timeout.ms", "handler did not finish in time; the record at this offset will be redelivered to the next owner");
    }
}
