//! The rebalance listener: an application actor that is called before partitions start and before they are
//! released. The module `kafka_troupe::messages` has its rules, and an example.

mod assigned;
mod assigning;
mod calls;
mod closures;
mod replies;
mod reports;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::Generation;
use kafka_troupe_proto::group::assignor::Plan;

use crate::base::sync::lock;
pub use assigned::{AssignedPartitions, StartOffsets};
pub(crate) use assigning::{ListenerEnded, ListeningMember, StartChosen};
pub(crate) use calls::{CallContext, ListenerMailboxes, RebalanceListener, ReleaseCall};
pub(crate) use closures::{Closure, RebalanceClosures};
use replies::{ALL_PARTITIONS, Flush, Seeks};

/// Announces revoked partitions, after delivery has stopped and handlers have finished or timed out. Once the
/// listener replies or [`answer_within`](Self::answer_within) elapses, their offsets are committed (with
/// `enable.auto.commit`) and they are released.
#[derive(Message, Clone, Debug)]
#[rtype(result = "()")]
#[non_exhaustive]
pub struct BeforeReleasingPartitions {
    /// The member's id, which is the name of its node under `ids`.
    pub consumer_id: String,
    /// This member's sequence number for the rebalance that revokes the partitions.
    pub generation: Generation,
    /// The revoked partitions, each with the next offset to consume: all earlier records are acknowledged.
    /// `None` if the partition never had a position, or had not yet moved to its start offset.
    pub partitions: BTreeMap<TopicPartition, Option<i64>>,
    /// The reason for the release.
    pub why: ReleaseReason,
    /// How long the member waits for the listener's reply.
    pub answer_within: Duration,
    flush: Arc<Mutex<Flush>>,
}

impl BeforeReleasingPartitions {
    /// Reports that the listener could not store its state. From this call on, nothing is committed for the
    /// partitions of this message, so their next owners start at the last commit. The partitions are still
    /// released. A listener that panics or is late does not prevent the final commit, so give the flush a
    /// timeout below [`answer_within`](Self::answer_within).
    ///
    /// Earlier commits stay, including those of `auto.commit.interval.ms`. If state is stored only by the
    /// listener, set `enable.auto.commit=false`, and commit with
    /// [`Offsets::flush_and_commit`](crate::Offsets::flush_and_commit).
    pub fn fail(&self, why: impl Display) {
        let why = format!("{why:#}");
        lock(&self.flush).fail(ALL_PARTITIONS, why);
    }

    /// Like [`fail`](Self::fail), for one partition of this message. The others are committed as usual.
    pub fn fail_partition(&self, partition: &TopicPartition, why: impl Display) {
        let why = format!("{why:#}");
        lock(&self.flush).fail(|released| released == partition, why);
    }
}

/// Why partitions are released.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReleaseReason {
    /// The partitions were assigned to another member, or to another thread of this member.
    Rebalance,
    /// This member leaves the group.
    Shutdown,
    /// The rebalance coordinator was restarted after a panic, and will start the partitions again.
    Restarted,
}

/// Announces claimed partitions and their positions. Delivery begins once the listener replies, however long
/// that takes. Partitions start independently, so one rebalance may send several of these messages
/// concurrently.
#[derive(Message, Clone, Debug)]
#[rtype(result = "()")]
#[non_exhaustive]
pub struct BeforeStartingPartitions {
    /// The member's id, which is the name of its node under `ids`.
    pub consumer_id: String,
    /// This member's sequence number for the rebalance that starts the partitions.
    pub generation: Generation,
    /// The starting partitions, each with its stored offset, which is the next to deliver. `None` if no
    /// offset is stored: `auto.offset.reset` (or `troupe.new.partitions.reset`) chooses the position
    /// afterwards.
    pub partitions: BTreeMap<TopicPartition, Option<i64>>,
    /// The planned assignment of partitions to consumer threads, for all members. With
    /// `partition.assignment.strategy=range` it covers only this member's topics. If brokers coordinate the
    /// group, it holds only this member's share.
    pub assignment: Arc<Plan>,
    /// How long the listener may take before health reports the wait.
    pub answer_within: Duration,
    pub(crate) seeks: Arc<Seeks>,
}

/// Reports partitions that were lost because the session expired or their owner nodes were taken. Delivery
/// has stopped and no final commit is possible: the next owner may already be reading from the last commit.
/// Partitions already announced by [`BeforeReleasingPartitions`] are not reported again.
#[derive(Message, Clone, Debug)]
#[rtype(result = "()")]
#[non_exhaustive]
pub struct OwnershipLost {
    /// The member's id, which is the name of its node under `ids`.
    pub consumer_id: String,
    /// This member's sequence number for the rebalance in which the loss was detected.
    pub generation: Generation,
    /// The lost partitions.
    pub partitions: BTreeSet<TopicPartition>,
    /// A human-readable reason.
    pub why: String,
}

#[cfg(test)]
mod tests;
