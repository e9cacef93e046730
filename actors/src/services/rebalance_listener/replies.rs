//! What the application decides during a listener call: where partitions start, and whether their flush
//! failed.
//!
//! A *flush* is here the listener's write of its own state before a release, and not the message of a
//! partition's actor.

use std::sync::{Arc, Mutex, Weak};

use kafka_troupe_proto::TopicPartition;

use super::{AssignedPartitions, StartOffsets};
use crate::base::sync::lock;
use crate::data::registry::OwnedPartition;

/// The seeks of a listener's actor during one call.
#[derive(Debug)]
pub(crate) struct Seeks {
    assigned: AssignedPartitions,
    /// `None` once the call has ended.
    offsets: Mutex<Option<StartOffsets>>,
}

impl Seeks {
    pub(super) fn new(assigned: AssignedPartitions) -> Self {
        Self { assigned, offsets: Mutex::new(Some(StartOffsets::default())) }
    }

    /// Returns `false` unless the partition still waits for this call.
    pub(crate) fn set(&self, partition: &TopicPartition, offset: i64) -> bool {
        let is_owned = self.assigned.owns(partition);
        let mut offsets = lock(&self.offsets);
        let Some(offsets) = offsets.as_mut().filter(|_| is_owned) else { return false };

        offsets.0.insert(partition.clone(), offset);
        true
    }

    /// Refuses further seeks, and returns the earlier ones.
    pub(super) fn end(&self) -> StartOffsets {
        lock(&self.offsets).take().unwrap_or_default()
    }
}

/// Makes [`Flush::fail`] apply to every claim of the release.
pub(super) const ALL_PARTITIONS: fn(&TopicPartition) -> bool = |_| true;

/// The claims of one release, and the last failure that the listener reported for them.
#[derive(Debug, Default)]
pub(super) struct Flush {
    /// The references are weak, because the registry counts a claim as unflushed for as long as it exists,
    /// and the listener may keep its message.
    pub(super) claims: Vec<Weak<OwnedPartition>>,
    pub(super) failure: Option<String>,
}

impl Flush {
    /// Ends the commits of the claims that `has_failed` selects, including a commit that is already queued.
    pub(super) fn fail(&mut self, has_failed: impl Fn(&TopicPartition) -> bool, why: String) {
        let claims = self.claims.iter().filter_map(Weak::upgrade);
        for claim in claims.filter(|claim| has_failed(&claim.topic_partition)) {
            claim.commits.supersede();
            tracing::error!(
                partition = %claim.topic_partition,
                why,
                "the rebalance listener's flush failed; the partition is released without a commit"
            );
        }

        self.failure = Some(why);
    }

    pub(super) fn of<'a>(claims: impl Iterator<Item = &'a Arc<OwnedPartition>>) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self { claims: claims.map(Arc::downgrade).collect(), failure: None }))
    }
}
