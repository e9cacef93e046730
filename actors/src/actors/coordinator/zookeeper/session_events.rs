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
            SessionEvent::Connected { session } => match self.seen.replace(session) == Some(session) {
                true => Some(Input::Reconnected),
                false => Some(Input::SessionStarted),
            },
            SessionEvent::Expired { .. } => Some(Input::SessionExpired),
            SessionEvent::ChildrenChanged { path } | SessionEvent::DataChanged { path } => {
                self.changed(core, &path, ctx)
            }
            // an owner node that we wait for is not reread: the claim that follows reveals its state
            SessionEvent::Deleted { path } => match self.znodes.owner_partition(&path) {
                Some(partition) if core.machine.waits_for(&partition) => {
                    Some(Input::OwnerRead { session: core.machine.session()?, partition, outcome: Ok(None) })
                }
                _ => self.changed(core, &path, ctx),
            },
            SessionEvent::RegistrationMissing => Some(Input::RegistrationMissing),
            SessionEvent::Failed { why } => {
                core.answer_registered(&Err(why.to_string()));
                None
            }
            // the lease stops delivery by itself
            SessionEvent::Suspended => {
                tracing::warn!("zookeeper connection lost; delivery continues until the lease expires");
                None
            }
        }
    }

    /// Rereads a changed owner node. A change of any other watched node triggers a rebalance.
    fn changed(&mut self, core: &mut Core, path: &str, ctx: &mut Ctx) -> Option<Input> {
        if let Some(partition) = self.znodes.owner_partition(path) {
            self.read_owner(core, partition, ctx);
            return None;
        }
        Some(Input::Trigger(match path {
            path if path == self.znodes.paths.ids() => Reason::ConsumersChanged,
            paths::BROKER_IDS => Reason::BrokersChanged,
            paths::BROKER_TOPICS => Reason::TopicsChanged,
            _ => Reason::PartitionsChanged,
        }))
    }
}

impl Handler<SessionEvent> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, event: SessionEvent, ctx: &mut Self::Context) {
        // the group's own notes of its cluster and its topics also make it rebalance, but change no partition
        let is_own_note = matches!(
            &event,
            SessionEvent::DataChanged { path } | SessionEvent::Deleted { path } if path.starts_with(paths::CONSUMERS)
        );

        let zookeeper = find::<ZooKeeperGroup>(&mut *self.backend);
        match zookeeper.and_then(|group| group.session_event(&mut self.core, event, ctx)) {
            Some(input) if is_own_note => self.step_uncounted(input, ctx),
            Some(input) => self.step(input, ctx),
            None => {}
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
