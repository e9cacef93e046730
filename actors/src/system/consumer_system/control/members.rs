//! Finds the member that serves a request: this one, or one that `ConsumerHandle::subscribe` has added at
//! runtime. Added members share this member's group, [commits](super::offsets) and shutdown.

use std::sync::{Arc, Mutex};

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;

use super::handle::ConsumerHandle;
use crate::base::sync::lock;
use crate::data::registry::OwnedPartition;
use crate::system::consumer_system::ConsumerSystem;
use crate::system::consumer_system::error::{StartError, has_shut_down};
use crate::system::consumer_system::kind::Holding;

/// The members that were added directly to one member. Only its actor adds to them, and any handle reads
/// them.
#[derive(Clone, Default)]
pub(crate) struct AddedMembers(Arc<Mutex<Vec<ConsumerHandle>>>);

impl AddedMembers {
    /// Forgets the members that were shut down separately, and returns the others.
    pub(super) fn running(&self) -> Vec<ConsumerHandle> {
        let mut members = lock(&self.0);
        members.retain(|member| member.address().connected());
        members.clone()
    }

    /// Also returns the members whose actors have just ended, and whose threads may still run.
    pub(super) fn known(&self) -> Vec<ConsumerHandle> {
        lock(&self.0).clone()
    }
}

/// Attaches a second member before it registers, so before its handlers can request a commit.
#[derive(Message)]
#[rtype(result = "Result<(), StartError>")]
pub(crate) struct Added(pub(crate) ConsumerHandle);

impl Handler<Added> for ConsumerSystem {
    type Result = Result<(), StartError>;

    fn handle(&mut self, Added(member): Added, _: &mut Self::Context) -> Self::Result {
        if self.parts.is_stopping() {
            return Err(has_shut_down(&self.parts.config));
        }

        // inherit the paused topics; the member owns no partition until it has joined
        member.registry.pause_as(&self.parts.registry);

        let mut members = self.member.added.running();
        members.push(member);
        *lock(&self.member.added.0) = members;

        Ok(())
    }
}

impl ConsumerHandle {
    /// This member, followed by all that were added to it or to one of those.
    pub(crate) fn with_added(&self) -> Vec<Self> {
        let mut members = vec![self.clone()];
        for added in self.added.running() {
            members.extend(added.with_added());
        }
        members
    }

    /// What this member alone has of the partition. A member that has ended has nothing.
    pub(super) fn holding(&self, partition: &TopicPartition) -> Option<Holding> {
        self.kind.upgrade()?.holding(partition)
    }

    /// This member or an added one, if it owns the partition or reads it in a share group. No actor is asked.
    #[doc(hidden)]
    pub fn owner_of(&self, partition: &TopicPartition) -> Option<Self> {
        if self.holding(partition).is_some() {
            return Some(self.clone());
        }

        self.added.running().iter().find_map(|added| added.owner_of(partition))
    }

    /// The claim of the partition's [owner](Self::owner_of). `None` in a share group.
    pub(super) fn claim_of(&self, partition: &TopicPartition) -> Option<Arc<OwnedPartition>> {
        self.owner_of(partition)?.registry.get(partition)
    }

    /// Sends a request to the actor of the partition's [owner](Self::owner_of). If there is none, this
    /// member's actor gets it, so that the error tells a partition of another member from a shutdown.
    pub(super) async fn send_to_owner<M>(
        &self,
        partition: &TopicPartition,
        request: M,
    ) -> Result<M::Result, MailboxError>
    where
        M: Message<Result: Send> + Send + 'static,
        ConsumerSystem: Handler<M>,
    {
        let owner = self.owner_of(partition);
        owner.as_ref().unwrap_or(self).system.send(request).await
    }
}
