//! The back end of a member with `troupe.coordination=bridge`. It takes owner nodes through the ZooKeeper
//! back end, and while the marker exists it also follows the group coordinator's grants. The [`Bridge`]
//! decides which plan applies.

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
use super::snapshot::GroupRead;
use super::starting::{BridgeGrant, PartitionStart};
use super::zookeeper::{MarkerPolicy, ZooKeeperGroup, ZooKeeperRead};
use super::{Backend, CoordinatorParts, Core, Ctx, replace_task};
use crate::actors::group_session::{Holding, Join, Leave, MembershipEvent, Revoked};
use crate::actors::offset_committer::{ProveMembership, TagOffsets};
use crate::data::lease::SessionEpoch;

/// A member of both kinds of group, and its stage in the move between them.
pub(super) struct BridgeGroup {
    zookeeper: ZooKeeperGroup,
    brokers: BrokerGroup,
    bridge: Bridge,
    /// The path of this member's node under `bridges`.
    node_path: String,
    /// Whether the last read of the group found [`Mode::Blocked`]: an outsider is, or may be, in the broker
    /// group.
    is_blocked: bool,
    /// Why the ZooKeeper plan is not safe: an [outsider](outsiders) may read the same partitions.
    failing: Option<String>,
    /// The task of the latest [`Action::Commit`].
    committing: Option<SpawnHandle>,
    /// The task of the latest [`Action::Acknowledge`].
    acknowledging: Option<SpawnHandle>,
}

impl Backend for BridgeGroup {
    fn recover(&mut self, core: &mut Core, ctx: &mut Ctx) {
        Self::watch_outsiders(core, ctx);

        Self::after(self.zookeeper.find_nodes(core), ctx, |this, core, found, ctx| {
            if found.is_none() {
                // The ZooKeeper session may have ended unnoticed. Until the next one begins, this member
                // cannot read the partitions of a grant, and would only keep them from the others.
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
                self.step_bridge(core, Event::Lost("the group session was restarted".to_owned()), ctx);
            }
            self.brokers.failing = None;
            self.subscribe(core);
        }
    }

    fn step(&mut self, core: &mut Core, input: Input, ctx: &mut Ctx) {
        self.step_bridge(core, Event::Machine(input), ctx);
    }

    fn membership_event(&mut self, core: &mut Core, event: MembershipEvent, ctx: &mut Ctx) {
        match event {
            _ if !self.bridge.is_in_group() => {}
            MembershipEvent::Joined { .. } => {}
            MembershipEvent::Granted { session, grant } => {
                self.step_bridge(core, Event::Granted(session.0, grant), ctx);
            }
            MembershipEvent::Lost { why, .. } => self.step_bridge(core, Event::Lost(why), ctx),
            MembershipEvent::Failing(why) => self.brokers.failing = why,
            // All bridges join at once, so shutting down would let one invalid setting stop the whole group.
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
        let zookeeper = ZooKeeperGroup::new(parts, MarkerPolicy::Accept);
        Self {
            node_path: bridge_path(&zookeeper.znodes.paths, parts.consumer_id.as_str()),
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
    fn step_bridge(&mut self, core: &mut Core, event: Event, ctx: &mut Ctx) {
        let now = core.now();
        for action in self.bridge.step(&mut core.machine, now, event) {
            let group_session = &core.parts.group_session;
            match action {
                Action::Machine(Effect::Register { generation }) => {
                    let path = self.node_path.clone();
                    let create_node = async move |znodes, session| {
                        node::create(&znodes, &path, session).await?;
                        Ok(())
                    };
                    self.zookeeper.register(core, generation, create_node, ctx);
                }
                Action::Machine(Effect::ReadGroup { generation }) => self.read_mode(core, generation, ctx),
                Action::Machine(Effect::Start { generation, session, partition, thread, appeared }) => {
                    let start = PartitionStart { generation, session, partition, thread, appeared };
                    let grant =
                        if self.bridge.is_granted() { BridgeGrant::Held } else { BridgeGrant::Absent };
                    self.zookeeper.start(core, start, grant, ctx);
                }
                Action::Machine(effect) => self.zookeeper.run(core, effect, ctx),
                Action::Holding(partitions) => group_session.do_send(Holding(partitions)),
                Action::Join => {
                    tracing::info!("the group is moving to the brokers; joining their group");
                    self.subscribe(core);
                    self.zookeeper.stop_checking_peers(core, ctx);
                }
                Action::Revoked { session, grant } => {
                    group_session.do_send(Revoked { session: SessionEpoch(session), grant });
                }
                Action::Commit(session) => self.commit_as_member(core, session, ctx),
                Action::RequireLease(session) => {
                    let assigned_by = if session.is_some() { "kafka" } else { "zookeeper" };
                    tracing::info!(assigned_by, "the bridge follows the group's assignment");
                    // With a session, the ZooKeeper lease is live only while the brokers' lease is. `None`
                    // lifts that.
                    core.parts.membership.bridge_lease.limit(&core.parts.lease, session.map(SessionEpoch));
                }
                Action::Acknowledge(marker) => self.acknowledge(core, marker, ctx),
                Action::Leave => {
                    group_session.do_send(Leave);
                    self.brokers.failing = None;
                    replace_task(&mut self.committing, None, ctx);
                }
            }
        }
    }

    /// Reads the group and its [`Mode`], which tells whether the marker exists, and passes both to the
    /// bridge.
    fn read_mode(&mut self, core: &Core, generation: Generation, ctx: &mut Ctx) {
        let read_group = self.zookeeper.read(core);
        let parts = Arc::clone(&core.parts);
        let follows_zookeeper = self.bridge.follows_zookeeper();

        let io = async move {
            let ZooKeeperRead { group, marker } = read_group.await?;
            let mode = match marker {
                Some(marker) => Mode::Marked(marker),
                None if follows_zookeeper => Mode::Unmarked,
                // Owner nodes do not exclude a member of the broker group that is not a bridge. So the bridge
                // looks for one before it begins to follow ZooKeeper's plan (rule 19).
                None => outsiders::mode(parts, group.brokers.clone()).await,
            };
            Ok((group, mode))
        };

        Self::after(io, ctx, move |this, core, read, ctx| {
            if generation != core.machine.generation() {
                return;
            }

            match read {
                Ok((group, mode)) => this.apply_read(core, group, mode, ctx),
                Err(why) => this.step(core, Input::GroupRead { generation, outcome: Err(why) }, ctx),
            }
        });
    }

    fn apply_read(&mut self, core: &mut Core, read: GroupRead, mode: Mode, ctx: &mut Ctx) {
        let snapshot = core.apply(read);
        if mode == Mode::Unmarked {
            self.zookeeper.check_peers_against(core, &snapshot, ctx);
        }

        if let Some(own) = snapshot.member(core.parts.consumer_id.as_str())
            && !own.topics.keys().eq(self.brokers.topics.iter().flatten())
        {
            self.brokers.topics = Some(own.topics.keys().cloned().collect_tree());
            self.subscribe(core);
        }

        if let Mode::Blocked(why) = &mode {
            self.is_blocked = true;
            self.report_outsiders(Some(why.clone()));
        } else if self.is_blocked {
            self.is_blocked = false;
            self.report_outsiders(None);
        }

        self.step_bridge(core, Event::GroupRead(core.machine.generation(), snapshot, mode), ctx);
        self.brokers.poll_missing_partitions(core, ctx);
    }

    /// Sends the subscription to the group session, if the member belongs in the broker group.
    fn subscribe(&self, core: &Core) {
        if self.bridge.is_in_group() && core.machine.phase() != Phase::Leaving {
            let topics = self.brokers.topics.clone().unwrap_or_default();
            core.parts.group_session.do_send(Join { topics });
        }
    }

    /// Commits all claims as a member of the broker group, until that succeeds. This opens the brokers' lease
    /// before delivery needs it.
    fn commit_as_member(&mut self, core: &Core, session: u64, ctx: &mut Ctx) {
        let parts = Arc::clone(&core.parts);
        let io = async move {
            let lease = &parts.membership.bridge_lease;
            let backoff = parts.config.rebalance_backoff;

            parts.committer.do_send(ProveMembership);
            // This rewrites the positions that Kafka lacks, or holds without the bridge's tag. The committer
            // reports its own failures.
            while !matches!(parts.committer.send(TagOffsets).await, Ok(Ok(()))) {
                sleep(backoff).await;
            }

            // This is created before the check, so that a renewal right after the check is not missed.
            let renewed = lease.renewed();
            if !lease.is_live_in(SessionEpoch(session)) {
                // Claims without a stored offset cannot open the lease, so the wait is bounded. It is safe to
                // require the lease before it is open.
                let _ = timeout(backoff, renewed).await;
            }
        };

        let task = Self::after(io, ctx, move |this, core, (), ctx| {
            this.step_bridge(core, Event::Committed(session), ctx);
        });
        replace_task(&mut self.committing, Some(task), ctx);
    }

    /// Writes the acknowledgement of `marker` to this bridge's node, instead of any that is still being
    /// written.
    fn acknowledge(&mut self, core: &Core, marker: Option<Marker>, ctx: &mut Ctx) {
        let Some(session) = core.machine.session() else { return };

        let znodes = self.zookeeper.znodes.in_session(core.session);
        let backoff = core.parts.config.rebalance_backoff;
        let io = node::write(znodes, self.node_path.clone(), session, acknowledgement(marker), backoff);

        let task = ctx.spawn(fut::wrap_future(io));
        replace_task(&mut self.acknowledging, Some(task), ctx);
    }
}
