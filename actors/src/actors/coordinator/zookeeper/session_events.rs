//! Translates the events of the ZooKeeper session into inputs of the machine.

use actix::prelude::*;
use kafka_troupe_proto::group::{Input, Reason};
use kafka_troupe_proto::zk::paths;

use super::ZooKeeperGroup;
use crate::actors::coordinator::backend::find;
use crate::actors::coordinator::{Core, Ctx, RebalanceCoordinator};
use crate::actors::offset_committer::PartitionsLost;
use crate::actors::zk_session::SessionEvent;

impl ZooKeeperGroup {
    fn session_event(&mut self, core: &mut Core, event: SessionEvent, ctx: &mut Ctx) -> Option<Input> {
        match event {
            SessionEvent::Connected { session } => {
                let previous = self.last_connected.replace(session);
                if previous == Some(session) { Some(Input::Reconnected) } else { Some(Input::SessionStarted) }
            }
            SessionEvent::Expired { .. } => {
                // The next session would restore these watches, and the server keeps a watch until it fires.
                // The rebalance in that session sets those that are still needed.
                self.znodes.retain_owner_watches(&[]);
                self.znodes.retain_topic_watches(&[]);

                Some(Input::SessionExpired)
            }
            SessionEvent::ChildrenChanged { path } | SessionEvent::DataChanged { path } => {
                self.node_changed(core, &path, ctx)
            }
            // An owner node that we wait for is not reread: the claim that follows reveals its state.
            SessionEvent::Deleted { path } => match self.znodes.owner_partition(&path) {
                Some(partition) if core.machine.waits_for(&partition) => {
                    let session = core.machine.session()?;
                    Some(Input::OwnerRead { session, partition, outcome: Ok(None) })
                }
                _ => self.node_changed(core, &path, ctx),
            },
            SessionEvent::RegistrationMissing => Some(Input::RegistrationMissing),
            SessionEvent::Failed { why } => {
                core.answer_registered(&Err(why.to_string().into()));
                None
            }
            // The lease stops delivery by itself.
            SessionEvent::Suspended => {
                tracing::warn!("zookeeper connection lost; delivery continues until the lease expires");
                None
            }
        }
    }

    /// Rereads a changed owner node. A change of any other watched node triggers a rebalance.
    fn node_changed(&mut self, core: &mut Core, path: &str, ctx: &mut Ctx) -> Option<Input> {
        if let Some(partition) = self.znodes.owner_partition(path) {
            self.read_owner(core, partition, ctx);
            return None;
        }

        let reason = match path {
            path if path == self.znodes.paths.ids() => Reason::ConsumersChanged,
            paths::BROKER_IDS => Reason::BrokersChanged,
            paths::BROKER_TOPICS => Reason::TopicsChanged,
            _ => Reason::PartitionsChanged,
        };
        Some(Input::Trigger(reason))
    }
}

impl Handler<SessionEvent> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, event: SessionEvent, ctx: &mut Self::Context) {
        // The nodes in which the group records its cluster and its topic ids also make it rebalance. They
        // change no partition, so their events are not counted.
        let is_group_node = match &event {
            SessionEvent::DataChanged { path } | SessionEvent::Deleted { path } => {
                path.starts_with(paths::CONSUMERS)
            }
            _ => false,
        };

        let Some(zookeeper) = find::<ZooKeeperGroup>(&mut *self.backend) else { return };
        let Some(input) = zookeeper.session_event(&mut self.core, event, ctx) else { return };

        if is_group_node {
            self.step_uncounted(input, ctx);
        } else {
            self.step(input, ctx);
        }
    }
}

impl Handler<PartitionsLost> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, lost: PartitionsLost, ctx: &mut Self::Context) {
        tracing::warn!(partition = %lost.partition, why = lost.why, "partition lost");
        if let Some(zookeeper) = find::<ZooKeeperGroup>(&mut *self.backend) {
            zookeeper.read_owner(&mut self.core, lost.partition, ctx);
        }
    }
}
