//! The counts of a member's commits.

use std::sync::Arc;

use crate::base::actor_meter::{ActorMeter, Counter};

/// What all instances of a member's committer have counted.
#[derive(Default)]
pub(super) struct Totals {
    /// The offsets that were committed, in any store.
    pub(super) commits: Counter,
    pub(super) failures: Counter,
    pub(super) to_zookeeper: Counter,
    pub(super) to_kafka: Counter,
}

impl Totals {
    /// The totals of the committer that is being created.
    pub(super) fn of_this_actor() -> Arc<Self> {
        ActorMeter::current().kept()
    }
}
