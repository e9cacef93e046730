//! The back end of a member with `troupe.coordination=bridge`. It takes owner nodes through the ZooKeeper back end, and
//! while the marker exists it also follows the group coordinator's grants. The [`Bridge`] decides which plan applies.

mod node;
mod outsiders;

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::bridge::{Action, Bridge, Event, Marker, Mode, acknowledgement, bridge_path};
use kafka_troupe_proto::group::{Effect, Generation, Input, PeerCheck, Phase};
use tokio::time::{sleep, timeout};

use super::brokers::BrokerGroup;
use super::snapshot::Read;
use super::starting::Start;
use super::zookeeper::ZooKeeperGroup;
use super::{Backend, CoordinatorParts, Core, Ctx, replace};
use crate::actors::group_session::{Holding, Join, Leave, MembershipEvent, Revoked};
use crate::actors::offset_committer::{ProveMembership, TagOffsets};
use crate::data::lease::SessionEpoch;

/// A member of both kinds of group, and its stage in the move between them.
pub(super) struct BridgeGroup {
    zookeeper: ZooKeeperGroup,
    brokers: BrokerGroup,
    bridge: Bridge,
    /// The path of this member's node under `bridges`.
    node: String,
    /// Whether the last read of the group found [`Mode::Blocked`].
    is_blocked: bool,
    /// Why the ZooKeeper plan is not safe.
    failing: Option<String>,
    committing: Option<SpawnHandle>,
    acknowledging: Option<SpawnHandle>,
}

impl Backend for BridgeGroup {
    fn recover(&mut self, core: &mut Core, ctx: &mut Ctx) {
        Self::watch_outsiders(core, ctx);
        Self::after(self.zookeeper.find_nodes(core), ctx, |this, core, found, ctx| {
            if found.is_none() {
                // the ZooKeeper session may have ended unnoticed, and a grant would block its partitions until the next
                core.parts.group_session.do_send(Leave);
            }
            this.zookeeper.adopt(core, found, ctx);
        });
    }

    /// A restart of the group session ends its membership without an event.
    fn rejoin(&mut self, core: &mut Core, ctx: &mut Ctx) {
        self.zookeeper.rejoin(core, ctx);
        if self.bridge.is_in_group() {
            if core.parts.membership.identity().is_none() {
                self.feed(core, Event::Lost("the group session was restarted".to_owned()), ctx);
            }
            self.brokers.failing = None;
            self.subscribe(core);
        }
    }

    fn step(&mut self, core: &mut Core, input: Input, ctx: &mut Ctx) {
        self.feed(core, Event::Machine(input), ctx);
    }

    fn membership_event(&mut self, core: &mut Core, event: MembershipEvent, ctx: &mut Ctx) {
        match event {
            _ if !self.bridge.is_in_group() => {}
            MembershipEvent::Joined { .. } => {}
            MembershipEvent::Granted { session, grant } => {
                self.feed(core, Event::Granted(session.0, grant), ctx);
            }
            MembershipEvent::Lost { why, .. } => self.feed(core, Event::Lost(why), ctx),
            MembershipEvent::Failing(why) => self.brokers.failing = why,
            // all bridges join at once, so shutting down would let one invalid setting stop the whole group
            MembershipEvent::Refused(why) => {
                tracing::error!(
                    why,
                    "the group coordinator refused the bridge; correct the setting or move the group back"
                );
                self.brokers.failing = Some(why);
            }
        }
    }

    fn partition_started(&mut self, core: &Core, _: &TopicPartition) {
        core.parts.committer.do_send(ProveMembership);
    }

    fn failing(&self) -> Option<&str> {
        self.failing.as_deref().or(self.brokers.failing())
    }

    fn peers(&self) -> Option<&PeerCheck> {
        self.zookeeper.peers()
    }

    fn inner(&mut self) -> Vec<&mut dyn Backend> {
        vec![&mut self.zookeeper, &mut self.brokers]
    }
}

impl BridgeGroup {
    pub(super) fn new(parts: &CoordinatorParts) -> Self {
        let zookeeper = ZooKeeperGroup::new(parts, true);
        Self {
            node: bridge_path(&zookeeper.znodes.paths, parts.consumer_id.as_str()),
            zookeeper,
            brokers: BrokerGroup::default(),
            bridge: Bridge::default(),
            is_blocked: false,
            failing: None,
            committing: None,
            acknowledging: None,
        }
    }

    /// Steps the bridge, which steps the machine, and runs the actions in order.
    fn feed(&mut self, core: &mut Core, event: Event, ctx: &mut Ctx) {
        let now = core.now();
        for action in self.bridge.step(&mut core.machine, now, event) {
            let group = &core.parts.group_session;
            match action {
                Action::Machine(Effect::Register { generation }) => {
                    let path = self.node.clone();
                    let and = async move |znodes, id| node::create(&znodes, &path, id).await.map(drop);
                    self.zookeeper.register(core, generation, and, ctx);
                }
                Action::Machine(Effect::ReadGroup { generation }) => self.read_mode(core, generation, ctx),
                Action::Machine(Effect::Start { generation, session, partition, thread, appeared }) => {
                    let start = Start { generation, session, partition, thread, appeared };
                    self.zookeeper.start(core, start, self.bridge.is_granted(), ctx);
                }
                Action::Machine(effect) => self.zookeeper.run(core, effect, ctx),
                Action::Holding(partitions) => group.do_send(Holding(partitions)),
                Action::Join => {
                    tracing::info!("the group is moving to the brokers; joining their group");
                    self.subscribe(core);
                    self.zookeeper.forget_peers(core, ctx);
                }
                Action::Revoked { session, grant } => {
                    group.do_send(Revoked { session: SessionEpoch(session), grant });
                }
                Action::Commit(session) => self.commit_as_member(core, session, ctx),
                Action::RequireLease(session) => {
                    let assigned_by = if session.is_some() { "kafka" } else { "zookeeper" };
                    tracing::info!(assigned_by, "the bridge follows the group's assignment");
                    core.parts.membership.bridge_lease.limit(&core.parts.lease, session.map(SessionEpoch));
                }
                Action::Acknowledge(marker) => self.acknowledge(core, marker, ctx),
                Action::Leave => {
                    group.do_send(Leave);
                    self.brokers.failing = None;
                    replace(&mut self.committing, None, ctx);
                }
            }
        }
    }

    /// Reads the group and its mode, and passes both to the bridge.
    fn read_mode(&mut self, core: &Core, generation: Generation, ctx: &mut Ctx) {
        let (read, parts) = (self.zookeeper.read(core), Arc::clone(&core.parts));
        let follows_zookeeper = self.bridge.follows_zookeeper();
        let io = async move {
            let (read, marker) = read.await?;
            let mode = match marker {
                Some(marker) => Mode::Marked(marker),
                None if follows_zookeeper => Mode::Unmarked,
                None => outsiders::mode(parts, read.brokers.clone()).await,
            };
            Ok((read, mode))
        };
        Self::after(io, ctx, move |this, core, read, ctx| match read {
            _ if generation != core.machine.generation() => {}
            Ok((read, mode)) => this.mode_read(core, read, mode, ctx),
            Err(why) => this.step(core, Input::GroupRead { generation, outcome: Err(why) }, ctx),
        });
    }

    fn mode_read(&mut self, core: &mut Core, read: Read, mode: Mode, ctx: &mut Ctx) {
        let snapshot = core.apply(read);
        if mode == Mode::Unmarked {
            self.zookeeper.expect_of_peers(core, &snapshot, ctx);
        }
        if let Some(own) = snapshot.member(core.parts.consumer_id.as_str())
            && !own.topics.keys().eq(self.brokers.topics.iter().flatten())
        {
            self.brokers.topics = Some(own.topics.keys().cloned().collect_tree());
            self.subscribe(core);
        }
        let blocked = if let Mode::Blocked(why) = &mode { Some(why.clone()) } else { None };
        if std::mem::replace(&mut self.is_blocked, blocked.is_some()) || blocked.is_some() {
            self.report_outsiders(blocked);
        }
        self.feed(core, Event::GroupRead(core.machine.generation(), snapshot, mode), ctx);
        self.brokers.poll_unknown(core, ctx);
    }

    /// Sends the subscription to the group session, if the member belongs in the broker group.
    fn subscribe(&self, core: &Core) {
        if self.bridge.is_in_group() && core.machine.phase() != Phase::Leaving {
            core.parts
                .group_session
                .do_send(Join { topics: self.brokers.topics.clone().unwrap_or_default() });
        }
    }

    fn commit_as_member(&mut self, core: &Core, session: u64, ctx: &mut Ctx) {
        let parts = Arc::clone(&core.parts);
        let io = async move {
            let (lease, backoff) = (&parts.membership.bridge_lease, parts.config.rebalance_backoff);
            parts.committer.do_send(ProveMembership);
            // the committer reports its failures
            while !matches!(parts.committer.send(TagOffsets).await, Ok(Ok(()))) {
                sleep(backoff).await;
            }
            let renewed = lease.renewed();
            if !lease.is_live_in(SessionEpoch(session)) {
                // claims without a stored offset cannot open the lease, and requiring it early is safe
                let _ = timeout(backoff, renewed).await;
            }
        };
        let task =
            Self::after(io, ctx, move |this, core, (), ctx| this.feed(core, Event::Committed(session), ctx));
        replace(&mut self.committing, Some(task), ctx);
    }

    fn acknowledge(&mut self, core: &Core, marker: Option<Marker>, ctx: &mut Ctx) {
        let Some(id) = core.machine.session() else { return };
        let (znodes, backoff) =
            (self.zookeeper.znodes.in_session(core.session), core.parts.config.rebalance_backoff);
        let io = node::write(znodes, self.node.clone(), id, acknowledgement(marker), backoff);
        replace(&mut self.acknowledging, Some(ctx.spawn(fut::wrap_future(io))), ctx);
    }
}
