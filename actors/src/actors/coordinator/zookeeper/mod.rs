//! The back end of a group that ZooKeeper coordinates. The member registers under `ids`, computes the
//! assignment from all registrations, and locks each of its partitions with an owner node.

mod cluster;
mod id_nodes;
mod members;
mod owners;
mod peers;
mod recovery;
mod session_events;
mod survey;
mod topics;
mod znodes;

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::group::{ClaimAnswer, Effect, Generation, Input, PeerCheck, Progress};
use tokio::sync::Mutex;

pub(super) use self::members::ZooKeeperRead;
pub(super) use self::topics::IdRecord;
pub(super) use self::znodes::Znodes;
use super::starting::{BridgeGrant, PartitionStart};
use super::topics::TopicIdStore;
use super::{Backend, CoordinatorParts, Core, Ctx, TopicSource};
use crate::actors::zk_session::SubscribeOutlet;
use crate::base::mailbox::Address;
use crate::data::lease::SessionEpoch;

/// How a member treats the marker, the node which shows that its group has moved to the brokers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MarkerPolicy {
    /// The member is a bridge, and follows the move.
    Accept,
    /// The marker is an error.
    Refuse,
}

/// What a member knows of its group's znodes.
pub(super) struct ZooKeeperGroup {
    pub(super) znodes: Znodes,
    marker_policy: MarkerPolicy,
    /// The last session that was reported as connected.
    last_connected: Option<SessionEpoch>,
    /// Serializes the operations on each owner node.
    node_locks: OrderedMap<TopicPartition, Arc<Mutex<()>>>,
    /// Set while the machine handles a conflicting claim for this partition. That claim has read and watched
    /// the node, so the resulting `ReadOwner` is skipped.
    just_watched: Option<TopicPartition>,
    ids: id_nodes::IdReader,
    surveys: survey::Surveys,
    /// Checks that other members follow the assignment.
    peers: PeerCheck,
    /// The timer of the next check of the other members.
    peer_timer: Option<SpawnHandle>,
}

/// Topics and brokers come from Kafka's znodes, unless `bootstrap.servers` is set.
pub(super) fn source(parts: &CoordinatorParts) -> TopicSource {
    let znodes = Znodes::new(parts);
    if parts.config.bootstrap_servers.is_empty() {
        TopicSource::ZooKeeper { znodes, protocol: parts.config.security.protocol() }
    } else {
        TopicSource::Metadata {
            ids: TopicIdStore::Znodes(znodes),
            metadata: parts.metadata.clone(),
            client: Arc::new(parts.client.clone()),
        }
    }
}

impl ZooKeeperGroup {
    pub fn new(parts: &CoordinatorParts, marker_policy: MarkerPolicy) -> Self {
        Self {
            znodes: Znodes::new(parts),
            marker_policy,
            last_connected: None,
            node_locks: OrderedMap::new(),
            just_watched: None,
            ids: id_nodes::IdReader::default(),
            surveys: survey::Surveys::default(),
            peers: peers::new_check(parts),
            peer_timer: None,
        }
    }

    /// Runs an effect of the machine.
    pub fn run(&mut self, core: &mut Core, effect: Effect, ctx: &mut Ctx) {
        match effect {
            Effect::Register { generation } => {
                let no_further_step = async |_, _| Ok(());
                self.register(core, generation, no_further_step, ctx);
            }
            Effect::ReadGroup { generation } => self.read_group(core, generation, ctx),
            Effect::Claim { session, partition, thread } => {
                self.on_owner_node(core, partition, ctx, async move |znodes, partition| {
                    let answer = znodes.claim(&partition, &thread).await;
                    Input::Claimed { session, partition, answer }
                });
            }
            Effect::Rethread { session, partition, thread } => {
                self.on_owner_node(core, partition, ctx, async move |znodes, partition| {
                    let answer = znodes.rethread(session, &partition, &thread).await;
                    let answer = answer.unwrap_or_else(|error| ClaimAnswer::Unknown(error.to_string()));
                    Input::Claimed { session, partition, answer }
                });
            }
            Effect::Release { session, partition } => {
                // The application's pause ends with the ownership.
                core.parts.registry.released(&partition);
                self.on_owner_node(core, partition, ctx, async move |znodes, partition| {
                    let outcome =
                        znodes.release(session, &partition).await.map_err(|error| error.to_string());
                    Input::Released { session, partition, outcome }
                });
            }
            Effect::ReadOwner { partition, .. } => self.read_owner(core, partition, ctx),
            Effect::Start { generation, session, partition, thread, appeared } => {
                let start = PartitionStart { generation, session, partition, thread, appeared };
                self.start(core, start, BridgeGrant::Absent, ctx);
            }
            Effect::Report(Progress::Planned { .. }) => {
                // A release removes its node's watch. Those of nodes that were lost, or only waited for, end
                // here.
                let machine = &core.machine;
                let partitions = Vec::from_iter(machine.held().chain(machine.plan().keys()));
                self.znodes.retain_owner_watches(&partitions);
                self.surveys.forget_old_topics(&core.parts.registry);

                core.run(effect, ctx);
            }
            effect => core.run(effect, ctx),
        }
    }

    fn read_group(&mut self, core: &Core, generation: Generation, ctx: &mut Ctx) {
        Self::after(self.read(core), ctx, move |this, core, read, ctx| match read {
            // The read is outdated by a later rebalance, so only its brokers are used.
            Ok(read) if generation != core.machine.generation() => core.set_brokers(read.group.brokers),
            Ok(read) => {
                let snapshot = core.apply(read.group);
                this.check_peers_against(core, &snapshot, ctx);
                this.step(core, Input::GroupRead { generation, outcome: Ok(snapshot) }, ctx);
            }
            Err(why) => this.step(core, Input::GroupRead { generation, outcome: Err(why) }, ctx),
        });
    }
}

impl Backend for ZooKeeperGroup {
    fn recover(&mut self, core: &mut Core, ctx: &mut Ctx) {
        Self::after(self.find_nodes(core), ctx, Self::adopt);
    }

    fn rejoin(&mut self, core: &mut Core, ctx: &mut Ctx) {
        core.parts.session.do_send(SubscribeOutlet(Address::of(ctx).outlet()));
    }

    fn step(&mut self, core: &mut Core, input: Input, ctx: &mut Ctx) {
        for effect in core.machine.step(core.now(), input) {
            self.run(core, effect, ctx);
        }
    }

    fn peers(&self) -> Option<&PeerCheck> {
        Some(&self.peers)
    }
}
