//! Translates the events of the ZooKeeper session into inputs of the machine.

use actix::prelude::*;
use kafka_troupe_proto::group::{Effect, Input, Reason};
use kafka_troupe_proto::zk::paths;

use super::RebalanceCoordinator;
use crate::actors::offset_committer::PartitionsLost;
use crate::actors::zk_session::SessionEvent;

impl RebalanceCoordinator {
    fn session_event(&mut self, event: SessionEvent, ctx: &mut Context<Self>) {
        match event {
            SessionEvent::Connected { session } if self.seen == Some(session) => {
                self.step(Input::Reconnected, ctx);
            }
            SessionEvent::Connected { session } => {
                self.seen = Some(session);
                self.step(Input::SessionStarted, ctx);
            }
            SessionEvent::Expired { .. } => self.step(Input::SessionExpired, ctx),
            SessionEvent::ChildrenChanged { path } | SessionEvent::DataChanged { path } => {
                self.changed(&path, ctx);
            }
            SessionEvent::Deleted { path } => self.deleted(&path, ctx),
            SessionEvent::RegistrationMissing => self.step(Input::RegistrationMissing, ctx),
            SessionEvent::Failed { why } => self.answer_registered(&Err(why.to_string())),
            // the lease stops delivery by itself
            SessionEvent::Suspended => {
                tracing::warn!("zookeeper connection lost; delivery continues until the lease expires");
            }
        }
    }

    /// Rereads a changed owner node. A change of any other watched node triggers a rebalance.
    fn changed(&mut self, path: &str, ctx: &mut Context<Self>) {
        if let Some(partition) = self.znodes.owner_partition(path) {
            if let Some(session) = self.machine.session() {
                self.run(Effect::ReadOwner { session, partition }, ctx);
            }
            return;
        }
        let reason = match path {
            path if path == self.znodes.paths.ids() => Reason::ConsumersChanged,
            paths::BROKER_IDS => Reason::BrokersChanged,
            paths::BROKER_TOPICS => Reason::TopicsChanged,
            _ => Reason::PartitionsChanged,
        };
        self.step(Input::Trigger(reason), ctx);
    }

    /// Handles a deleted node. An owner node that we wait for is not reread: the claim that follows reveals its state.
    fn deleted(&mut self, path: &str, ctx: &mut Context<Self>) {
        let partition = self.znodes.owner_partition(path).filter(|tp| self.machine.waits_for(tp));
        match partition.zip(self.machine.session()) {
            Some((partition, session)) => {
                self.step(Input::OwnerRead { session, partition, outcome: Ok(None) }, ctx);
            }
            None => self.changed(path, ctx),
        }
    }
}

impl Handler<SessionEvent> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, event: SessionEvent, ctx: &mut Self::Context) {
        self.messages += 1;
        self.session_event(event, ctx);
    }
}

impl Handler<PartitionsLost> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, lost: PartitionsLost, ctx: &mut Self::Context) {
        self.messages += 1;
        tracing::warn!(partition = %lost.partition, why = lost.why, "partition lost");
        if let Some(session) = self.machine.session() {
            self.run(Effect::ReadOwner { session, partition: lost.partition }, ctx);
        }
    }
}
