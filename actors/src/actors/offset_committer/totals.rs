//! The counts of a member's commits.

use crate::base::actor_meter::Counter;

/// What all instances of a member's committer have counted.
#[derive(Debug, Default)]
pub(super) struct Totals {
    /// The offsets that were committed, in any store.
    pub(super) commits: Counter,
    pub(super) failures: Counter,
    pub(super) to_zookeeper: Counter,
    pub(super) to_kafka: Counter,
}
