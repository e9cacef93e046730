//! What the application decides during a listener call: where partitions start, and whether their flush failed.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;

use crate::base::sync::lock;
use crate::data::registry::OwnedPartition;

/// The partitions whose start waits for the listener, each with the number of its call and the target of its last seek.
#[derive(Debug, Default)]
pub(crate) struct PendingStarts {
    starts: Mutex<OrderedMap<TopicPartition, (u64, Option<i64>)>>,
    calls: AtomicU64,
}

impl PendingStarts {
    /// Registers the partitions of a call, and returns its number.
    pub(super) fn begin(&self, partitions: &[TopicPartition]) -> u64 {
        let call = self.calls.fetch_add(1, Relaxed);
        lock(&self.starts).extend(partitions.iter().map(|partition| (partition.clone(), (call, None))));
        call
    }

    /// Sets the start offset. Returns `false` unless the partition waits for `call`, or for any call if that is `None`.
    pub(crate) fn seek(&self, partition: &TopicPartition, call: Option<u64>, offset: i64) -> bool {
        let mut starts = lock(&self.starts);
        let start = starts.get_mut(partition).filter(|(its, _)| call.is_none_or(|call| call == *its));
        start.map(|(_, target)| *target = Some(offset)).is_some()
    }

    /// Ends the wait, and returns the target of its last seek.
    pub(crate) fn end(&self, partition: &TopicPartition) -> Option<i64> {
        lock(&self.starts).remove(partition)?.1
    }
}

/// The claims of one release, and the last failure that the listener reported for them.
#[derive(Debug, Default)]
pub(super) struct Flush {
    /// Weak, because the registry counts a claim as unflushed while it exists.
    pub(super) claims: Vec<Weak<OwnedPartition>>,
    pub(super) failure: Option<String>,
}

impl Flush {
    /// Ends the commits of the claims that `which` selects, including a commit that is already queued.
    pub(super) fn fail(&mut self, which: impl Fn(&TopicPartition) -> bool, why: String) {
        let claims = self.claims.iter().filter_map(Weak::upgrade);
        for claim in claims.filter(|claim| which(&claim.topic_partition)) {
            claim.commits.supersede();
            tracing::error!(partition = %claim.topic_partition, why, "the rebalance listener's flush failed; the partition is released without a commit");
        }
        self.failure = Some(why);
    }

    pub(super) fn of<'a>(claims: impl Iterator<Item = &'a Arc<OwnedPartition>>) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self { claims: claims.map(Arc::downgrade).collect(), failure: None }))
    }
}
