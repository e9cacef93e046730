//! The types through which a partition's actor deals with its stream.

use std::fmt;
use std::sync::{Arc, Mutex, Weak};

use actix::Message;
use kafka_troupe_proto::group::start::TopicIdentity;
use kafka_troupe_proto::{TopicId, TopicPartition};

use crate::base::sync::lock;
use crate::data::record::{HandlerResult, Record};
use crate::data::registry::{NO_OFFSET, OwnedPartition};

/// The partition for which [`Subscription::handle_partitions`](crate::Subscription::handle_partitions) creates an
/// actor. Keep it in the actor to [`defer`](Self::defer) acknowledgements.
#[derive(Clone, Debug)]
pub struct PartitionClaim {
    partition: TopicPartition,
    topic_id: Option<TopicId>,
    offset: Option<i64>,
    is_sought: bool,
    start: Arc<Mutex<Option<i64>>>,
}

impl PartitionClaim {
    pub(super) fn new(claim: &OwnedPartition) -> Self {
        let offset = Some(claim.positions.acked()).filter(|offset| *offset != NO_OFFSET);
        let topic_id = match claim.evidence.stamp().and_then(|stamp| stamp.topic) {
            Some(TopicIdentity::Id(id)) => Some(id),
            Some(TopicIdentity::Node(_)) | None => None,
        };
        Self {
            partition: claim.topic_partition.clone(),
            topic_id,
            offset,
            is_sought: claim.actor.is_sought(claim.positions.finished()),
            start: Arc::default(),
        }
    }

    /// The topic's name.
    pub fn topic(&self) -> &str {
        &self.partition.topic
    }

    /// The topic's id, which changes when the topic is recreated. Store it with an offset to know which log the offset
    /// belongs to. `None` without `bootstrap.servers`, and before Kafka 2.8.
    pub fn topic_id(&self) -> Option<TopicId> {
        self.topic_id
    }

    /// The partition's number.
    pub fn partition(&self) -> i32 {
        self.partition.partition
    }

    /// The offset at which delivery starts unless the factory calls [`start_at`](Self::start_at). `None` if the group
    /// has no offset, and `auto.offset.reset` has not chosen one yet.
    pub fn offset(&self) -> Option<i64> {
        self.offset
    }

    /// Whether a seek has chosen [`offset`](Self::offset), so that [`start_at`](Self::start_at) has no effect. State that
    /// was stored at another offset then misses records, or receives some again.
    pub fn is_sought(&self) -> bool {
        self.is_sought
    }

    /// Starts delivery at `offset`, typically the one that was stored with the actor's state. Call this in the factory.
    ///
    /// The offset is applied and committed like a [`seek`](crate::ConsumerHandle::seek), so the committed offset may
    /// decrease. The application's [seek](Self::is_sought) wins. The offset is also ignored, with a warning,
    /// if the member sees that the topic was recreated. Compare [`topic_id`](Self::topic_id) to be sure of that.
    /// If the log no longer has the offset, `auto.offset.reset` applies.
    ///
    /// With `troupe.exactly.once`, the committed offset stays. Records before it are delivered again, but their output is
    /// dropped, and a later offset is ignored.
    pub fn start_at(&self, offset: i64) {
        *lock(&self.start) = Some(offset);
    }

    pub(super) fn chosen_start(&self) -> Option<i64> {
        *lock(&self.start)
    }

    /// Keeps commits from passing `record`, although the handler returns `Ok` and receives further records. Call this
    /// while handling the record, if its result is only in memory. Only a commit that names its offset, such as
    /// `commit_record`, can still pass it.
    ///
    /// A successful [`Flush`] acknowledges all deferred records, so the receipt may be dropped. If the actor ends first,
    /// its successor receives the first deferred record and all later ones again.
    pub fn defer<T>(&self, record: &Record<T>) -> Receipt {
        let claim = record.claim().filter(|it| it.topic_partition == self.partition);
        let era = claim.map_or(0, |it| it.positions.defer(record.offset()));
        Receipt { claim: claim.map_or_else(Weak::new, Arc::downgrade), era, offset: record.offset() }
    }
}

/// Acknowledges deferred records before the next [`Flush`]. Created by [`PartitionClaim::defer`].
#[derive(Clone)]
pub struct Receipt {
    claim: Weak<OwnedPartition>,
    era: u64,
    offset: i64,
}

impl Receipt {
    /// Acknowledges the receipt's record **and all earlier ones** of its partition. Any thread may call this. It has no
    /// effect once the actor has been recreated, or the partition has been moved or released.
    pub fn acknowledge(self) {
        if let Some(claim) = self.claim.upgrade() {
            claim.positions.settle(self.era, self.offset);
        }
    }
}

impl fmt::Debug for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receipt").field("offset", &self.offset).finish_non_exhaustive()
    }
}

/// Asks a partition's actor to store the results of all records that it has handled. The actor receives no record until
/// it has answered, and receives this message only under the lease.
///
/// `Ok` acknowledges all deferred records. After an error they stay uncommitted, and the actor is dropped: its
/// successor, here or on another member, receives the uncommitted records again. The subscription's
/// [timeout](crate::Subscription::timeout) also applies to a flush.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Flush {
    /// Whether the actor stops afterwards, because of a revocation, a seek or a shutdown. Otherwise records have been
    /// deferred for the time that [`Subscription::flush_after`](crate::Subscription::flush_after) sets.
    pub is_final: bool,
}

impl Message for Flush {
    type Result = HandlerResult;
}
