//! The argument and the result of the closure of `Builder::on_assigned`.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;

use crate::data::registry::{ClaimStart, OwnedPartition, TopicRegistry};

/// The partitions that wait for the closure of
/// [`Builder::on_assigned`](crate::consumer_system::Builder::on_assigned).
#[derive(Clone)]
#[non_exhaustive]
pub struct AssignedPartitions {
    /// The member's id.
    pub consumer_id: String,
    /// The partitions, including those of retry topics. Each has the group's committed offset, if there is
    /// one.
    pub partitions: BTreeMap<TopicPartition, Option<i64>>,
    /// Identifies each partition's claim, so that the claim of a later assignment is not mistaken for it.
    pub(super) starts: OrderedMap<TopicPartition, Arc<ClaimStart>>,
    registry: Arc<TopicRegistry>,
}

impl AssignedPartitions {
    /// Describes those of `committed` that are claimed now.
    pub(crate) fn new(
        consumer_id: String,
        mut committed: BTreeMap<TopicPartition, Option<i64>>,
        registry: Arc<TopicRegistry>,
    ) -> Self {
        let mut starts = OrderedMap::new();
        for claim in committed.keys().filter_map(|partition| registry.get(partition)) {
            starts.insert(claim.topic_partition.clone(), Arc::clone(&claim.start));
        }
        committed.retain(|partition, _| starts.contains_key(partition));

        Self { consumer_id, partitions: committed, starts, registry }
    }

    /// Whether another member may own one of the partitions by now, for example because this process was
    /// suspended.
    ///
    /// If the closure records this member as the owner in a database, check this after it has locked the
    /// rows, and before it commits. A former owner can then never overwrite the entry of its successor.
    pub fn is_fenced(&self) -> bool {
        self.claims().any(|claim| claim.is_none_or(|claim| !claim.gate.is_leased()))
    }

    /// The claim of each partition; `None` if it was revoked or lost.
    fn claims(&self) -> impl Iterator<Item = Option<Arc<OwnedPartition>>> {
        self.starts.iter().map(|(partition, start)| self.registry.claim_of(partition, start))
    }

    /// Whether this is one of the partitions, and was neither revoked nor lost.
    pub(super) fn owns(&self, partition: &TopicPartition) -> bool {
        self.starts.get(partition).is_some_and(|start| self.registry.claim_of(partition, start).is_some())
    }

    /// Keeps the partitions that `is_kept` selects.
    pub(super) fn retain(&mut self, is_kept: impl Fn(&TopicPartition) -> bool) {
        self.partitions.retain(|partition, _| is_kept(partition));
        self.starts.retain(|partition, _| is_kept(partition));
    }

    /// Drops the partitions that were revoked or lost.
    pub(super) fn retain_owned(&mut self) {
        self.starts.retain(|partition, start| self.registry.claim_of(partition, start).is_some());
        self.partitions.retain(|partition, _| self.starts.contains_key(partition));
    }

    /// Whether the member has read the metadata of this partition's topic.
    pub(super) fn is_of_known_topic(&self, partition: &TopicPartition) -> bool {
        self.registry.partition_count(&partition.topic).is_some()
    }

    /// An owned partition whose lease has ended or has not begun.
    pub(super) fn unleased(&self) -> Option<Arc<OwnedPartition>> {
        self.claims().flatten().find(|claim| !claim.gate.is_leased())
    }
}

impl fmt::Debug for AssignedPartitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AssignedPartitions")
            .field("consumer_id", &self.consumer_id)
            .field("partitions", &self.partitions)
            .finish_non_exhaustive()
    }
}

/// What the closure of [`Builder::on_assigned`](crate::consumer_system::Builder::on_assigned) returns: the
/// next offset to deliver in some of its partitions. The closure can also return `()`, or a map or `Vec` of
/// partitions and offsets.
///
/// An omitted partition starts at its committed offset, or else by `auto.offset.reset`. An entry for a
/// partition that the call did not name is ignored, so the closure may return all offsets of its store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartOffsets(pub(super) BTreeMap<TopicPartition, i64>);

impl FromIterator<(TopicPartition, i64)> for StartOffsets {
    fn from_iter<I: IntoIterator<Item = (TopicPartition, i64)>>(offsets: I) -> Self {
        Self(offsets.into_iter().collect())
    }
}

impl From<()> for StartOffsets {
    fn from((): ()) -> Self {
        Self::default()
    }
}

impl From<BTreeMap<TopicPartition, i64>> for StartOffsets {
    fn from(offsets: BTreeMap<TopicPartition, i64>) -> Self {
        Self(offsets)
    }
}

impl<S> From<HashMap<TopicPartition, i64, S>> for StartOffsets {
    fn from(offsets: HashMap<TopicPartition, i64, S>) -> Self {
        offsets.into_iter().collect()
    }
}

impl From<Vec<(TopicPartition, i64)>> for StartOffsets {
    fn from(offsets: Vec<(TopicPartition, i64)>) -> Self {
        offsets.into_iter().collect()
    }
}
