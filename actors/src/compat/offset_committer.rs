//! The actor that reads and commits offsets in ZooKeeper, in Kafka or in both, and its messages.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::zk::paths::GroupPaths;

use crate::actors::coordinator::RebalanceCoordinator;
pub use crate::actors::offset_committer::*;
use crate::actors::zk_session::ZkSession;
use crate::base::supervise::{ExitGuard, Slot};
use crate::data::registry::TopicRegistry;

/// The released form of `CommitterSetup`, which names the actor above the committer.
#[cfg_attr(not(semver_checks), doc(hidden))]
pub struct CommitterParts {
    pub paths: GroupPaths,
    pub registry: Arc<TopicRegistry>,
    pub session: Slot<ZkSession>,
    pub kafka: Option<ChannelSettings>,
    pub coordinator: Slot<RebalanceCoordinator>,
    pub interval: Option<Duration>,
    pub automatic: bool,
    pub inherited: Arc<Inherited>,
    pub guard: ExitGuard,
}

impl OffsetCommitter {
    #[cfg_attr(not(semver_checks), doc(hidden))]
    pub fn new(parts: CommitterParts) -> Self {
        let CommitterParts { paths, registry, session, kafka, interval, automatic, inherited, guard, .. } =
            parts;
        let lost = parts.coordinator.inbox();
        Self::with(CommitterSetup {
            paths,
            registry,
            session,
            kafka,
            member: None,
            transactions: None,
            lost,
            interval,
            automatic,
            inherited,
            guard,
        })
    }
}
