//! The seam between the core and the kinds of group.

use std::any::Any;

use actix::SpawnHandle;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::Coordination;
use kafka_troupe_proto::group::start::Evidence;
use kafka_troupe_proto::group::{Input, Machine, PeerCheck};

use super::bridge::BridgeGroup;
use super::brokers::{self, BrokerGroup};
use super::groupless::NoGroup;
use super::starting::PartitionStart;
use super::zookeeper::{self, MarkerPolicy, ZooKeeperGroup};
use super::{CoordinatorParts, Core, Ctx, TopicSource, machine_settings, spawn};
use crate::actors::group_session::MembershipEvent;
use crate::base::pacing;

/// The parts of a rebalance coordinator that depend on the kind of group.
pub(super) struct BackendSetup {
    pub(super) backend: Box<dyn Backend>,
    pub(super) machine: Machine,
    pub(super) source: TopicSource,
}

impl BackendSetup {
    /// For a member that locks its partitions with owner nodes.
    fn with_owner_nodes(backend: Box<dyn Backend>, parts: &CoordinatorParts) -> Self {
        Self { backend, machine: Machine::new(machine_settings(parts)), source: zookeeper::source(parts) }
    }

    /// For a member that is granted its partitions.
    fn with_grants(backend: Box<dyn Backend>, parts: &CoordinatorParts) -> Self {
        Self {
            backend,
            machine: Machine::for_grants(machine_settings(parts)),
            source: brokers::source(parts),
        }
    }
}

/// Creates the back end, the machine and the source of topics for the member's kind of group.
pub(super) fn choose(parts: &CoordinatorParts) -> BackendSetup {
    match parts.config.coordination {
        Coordination::Bridge => BackendSetup::with_owner_nodes(Box::new(BridgeGroup::new(parts)), parts),
        Coordination::Kafka => BackendSetup::with_grants(Box::<BrokerGroup>::default(), parts),
        Coordination::None => BackendSetup::with_grants(Box::<NoGroup>::default(), parts),
        _ => {
            let group = ZooKeeperGroup::new(parts, MarkerPolicy::Refuse);
            BackendSetup::with_owner_nodes(Box::new(group), parts)
        }
    }
}

/// How many starting partitions read their positions at once.
pub(super) fn position_reads_at_once(parts: &CoordinatorParts) -> usize {
    if parts.config.zookeeper().is_some() { pacing::OWN_REQUESTS } else { pacing::SHARED_REQUESTS }
}

/// How a member joins one kind of group, learns its assignment, and excludes other readers from its
/// partitions.
pub(super) trait Backend: Any + Send + Sync {
    /// Takes over what a previous instance of the actor held, clears [`Core::recovering`], and joins the
    /// group.
    fn recover(&mut self, core: &mut Core, ctx: &mut Ctx);

    /// Catches up with a session actor that may have been restarted.
    fn rejoin(&mut self, core: &mut Core, ctx: &mut Ctx);

    /// Feeds one input to the machine and runs its effects in order, the common ones through [`Core::run`].
    fn step(&mut self, core: &mut Core, input: Input, ctx: &mut Ctx);

    /// Handles an event of the group session.
    fn membership_event(&mut self, _: &mut Core, _: MembershipEvent, _: &mut Ctx) {}

    /// Called when brokers report that the partitions of any topic have changed.
    fn partitions_changed(&mut self, _: &mut Core, _: &mut Ctx) {}

    /// Corrects the offsets that ZooKeeper and Kafka have returned for a starting partition, before its
    /// position is chosen.
    fn correct_evidence(&self, _: &Core, _: &PartitionStart, _: &mut Evidence) {}

    /// Called when a partition has entered the registry.
    fn partition_started(&mut self, _: &Core, _: &TopicPartition) {}

    /// Why the member cannot take part in the group.
    fn failing(&self) -> Option<&str> {
        None
    }

    /// The check of the other members, in a group whose members compute the assignment.
    fn peers(&self) -> Option<&PeerCheck> {
        None
    }

    /// The back ends that this one contains. [`find`] delivers their messages and the results of their tasks.
    fn inner(&mut self) -> Vec<&mut dyn Backend> {
        Vec::new()
    }

    /// Runs `io` without blocking the mailbox, and returns to this back end with its result.
    fn after<T: 'static>(
        io: impl Future<Output = T> + 'static,
        ctx: &mut Ctx,
        then: impl FnOnce(&mut Self, &mut Core, T, &mut Ctx) + 'static,
    ) -> SpawnHandle
    where
        Self: Sized,
    {
        spawn(io, ctx, |result, actor, ctx| {
            let this = find(&mut *actor.backend).expect("a back end lists those that it contains");
            then(this, &mut actor.core, result, ctx);
        })
    }
}

/// Returns `backend` if it is a `B`, or else the `B` that it contains.
pub(super) fn find<B: Backend>(backend: &mut dyn Backend) -> Option<&mut B> {
    if (backend as &dyn Any).is::<B>() {
        (backend as &mut dyn Any).downcast_mut()
    } else {
        backend.inner().into_iter().find_map(find)
    }
}
