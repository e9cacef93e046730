//! Drives the [`Bridge`] of a member with `troupe.coordination=bridge`, which takes owner nodes as in a ZooKeeper group
//! but follows the group coordinator's grants while the marker exists.

mod node;
mod outsiders;

use std::collections::BTreeSet;
use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::config::Coordination;
use kafka_troupe_proto::group::bridge::{Action, Bridge, Event, Marker, Mode};
use kafka_troupe_proto::group::{Generation, Input, Phase};
use tokio::time::{sleep, timeout};

pub(super) use self::node::BridgeNode;
use self::outsiders::OutsiderCheck;
use super::RebalanceCoordinator;
use super::snapshot::Read;
use crate::actors::group_session::{Holding, Join, Leave, MembershipEvent, Revoked};
use crate::actors::offset_committer::{ProveMembership, TagOffsets};
use crate::data::lease::SessionEpoch;

/// The bridge machine and its pending work. Other members leave it in its initial state.
#[derive(Default)]
pub(super) struct Bridging {
    pub(super) machine: Bridge,
    /// The member's own topics at the last read of the group.
    topics: BTreeSet<Arc<str>>,
    /// Whether the last read of the group found [`Mode::Blocked`].
    is_blocked: bool,
    /// Why the ZooKeeper plan is not safe.
    pub(super) failing: Option<String>,
    committing: Option<SpawnHandle>,
    acknowledging: Option<SpawnHandle>,
}

/// Cancels the task in `slot`, and stores `next` there.
fn replace(
    slot: &mut Option<SpawnHandle>,
    next: Option<SpawnHandle>,
    ctx: &mut Context<RebalanceCoordinator>,
) {
    if let Some(task) = std::mem::replace(slot, next) {
        ctx.cancel_future(task);
    }
}

impl RebalanceCoordinator {
    pub(super) fn is_bridge(&self) -> bool {
        self.parts.config.coordination == Coordination::Bridge
    }

    pub(super) fn step_bridge(&mut self, event: Event, ctx: &mut Context<Self>) {
        let now = self.now();
        for action in self.bridge.machine.step(&mut self.machine, now, event) {
            let group = &self.parts.group_session;
            match action {
                Action::Machine(effect) => self.run(effect, ctx),
                Action::Holding(partitions) => group.do_send(Holding(partitions)),
                Action::Join => {
                    tracing::info!("the group is moving to the brokers; joining their group");
                    group.do_send(Join { topics: self.bridge.topics.clone() });
                    self.forget_peers(ctx);
                }
                Action::Revoked { session, grant } => {
                    group.do_send(Revoked { session: SessionEpoch(session), grant });
                }
                Action::Commit(session) => self.commit_as_member(session, ctx),
                Action::RequireLease(session) => {
                    let assigned_by = if session.is_some() { "kafka" } else { "zookeeper" };
                    tracing::info!(assigned_by, "the bridge follows the group's assignment");
                    self.parts.membership.bridge_lease.limit(&self.parts.lease, session.map(SessionEpoch));
                }
                Action::Acknowledge(marker) => self.acknowledge(marker, ctx),
                Action::Leave => {
                    group.do_send(Leave);
                    self.group.failing = None;
                    replace(&mut self.bridge.committing, None, ctx);
                }
            }
        }
    }

    /// Completes a read of the group with the mode, and passes both to the bridge.
    pub(super) fn read_mode(
        &mut self,
        generation: Generation,
        read: impl Future<Output = Result<Read, String>> + 'static,
        ctx: &mut Context<Self>,
    ) {
        let check = (!self.bridge.machine.follows_zookeeper()).then(|| OutsiderCheck::new(&self.parts));
        let io = async move {
            let read = read.await?;
            let mode = match (read.marker, check) {
                (Some(marker), _) => Mode::Marked(marker),
                (None, Some(check)) => check.mode(read.brokers.clone()).await,
                (None, None) => Mode::Unmarked,
            };
            Ok((read, mode))
        };
        ctx.spawn(io.into_actor(self).map(move |read, this, ctx| match read {
            _ if generation != this.machine.generation() => {}
            Ok((read, mode)) => this.mode_read(generation, read, mode, ctx),
            Err(why) => this.step(Input::GroupRead { generation, outcome: Err(why) }, ctx),
        }));
    }

    fn mode_read(&mut self, generation: Generation, read: Read, mode: Mode, ctx: &mut Context<Self>) {
        self.set_brokers(read.brokers);
        if mode == Mode::Unmarked {
            self.expect_of_peers(&read.snapshot, ctx);
        }
        self.apply_topics(read.topics, read.filtered);
        if let Some(own) = read.snapshot.member(self.parts.consumer_id.as_str())
            && !own.topics.keys().eq(&self.bridge.topics)
        {
            self.bridge.topics = own.topics.keys().cloned().collect();
            self.repeat_subscription();
        }
        let blocked = if let Mode::Blocked(why) = &mode { Some(why.clone()) } else { None };
        if std::mem::replace(&mut self.bridge.is_blocked, blocked.is_some()) || blocked.is_some() {
            self.report_outsiders(blocked);
        }
        self.step_bridge(Event::GroupRead(generation, read.snapshot, mode), ctx);
        self.poll_unknown(ctx);
    }

    fn repeat_subscription(&self) {
        if self.bridge.machine.is_in_group() && self.machine.phase() != Phase::Leaving {
            self.parts.group_session.do_send(Join { topics: self.bridge.topics.clone() });
        }
    }

    pub(super) fn bridge_event(&mut self, event: MembershipEvent, ctx: &mut Context<Self>) {
        match event {
            _ if !self.bridge.machine.is_in_group() => {}
            MembershipEvent::Joined { .. } => {}
            MembershipEvent::Granted { session, grant } => {
                self.step_bridge(Event::Granted(session.0, grant), ctx);
            }
            MembershipEvent::Lost { why, .. } => self.step_bridge(Event::Lost(why), ctx),
            MembershipEvent::Failing(why) => self.group.failing = why,
            // all bridges join at once, so shutting down would let one invalid setting stop the whole group
            MembershipEvent::Refused(why) => {
                tracing::error!(
                    why,
                    "the group coordinator refused the bridge; correct the setting or move the group back"
                );
                self.group.failing = Some(why);
            }
        }
    }

    /// Catches up with a group session that may have been restarted, which ends its membership without an event.
    pub(super) fn rejoin_as_bridge(&mut self, ctx: &mut Context<Self>) {
        if self.parts.membership.identity().is_none() {
            self.step_bridge(Event::Lost("the group session was restarted".to_owned()), ctx);
        }
        self.group.failing = None;
        self.repeat_subscription();
    }

    fn commit_as_member(&mut self, session: u64, ctx: &mut Context<Self>) {
        let (committer, lease) =
            (self.parts.committer.clone(), Arc::clone(&self.parts.membership.bridge_lease));
        let backoff = self.parts.config.rebalance_backoff;
        let io = async move {
            committer.do_send(ProveMembership);
            // the committer reports its failures
            while !matches!(committer.send(TagOffsets).await, Ok(Ok(()))) {
                sleep(backoff).await;
            }
            let renewed = lease.renewed();
            if !lease.is_live_in(SessionEpoch(session)) {
                // claims without a stored offset cannot open the lease, and requiring it early is safe
                let _ = timeout(backoff, renewed).await;
            }
        };
        let io =
            io.into_actor(self).map(move |(), this, ctx| this.step_bridge(Event::Committed(session), ctx));
        replace(&mut self.bridge.committing, Some(ctx.spawn(io)), ctx);
    }

    fn acknowledge(&mut self, marker: Option<Marker>, ctx: &mut Context<Self>) {
        let Some(number) = self.machine.session() else { return };
        let node = BridgeNode::new(self.znodes.clone(), &self.parts.consumer_id, self.session, number);
        let io = node.acknowledge(marker, self.parts.config.rebalance_backoff).into_actor(self);
        replace(&mut self.bridge.acknowledging, Some(ctx.spawn(io)), ctx);
    }
}
