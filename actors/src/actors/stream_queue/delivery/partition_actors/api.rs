//! The types through which a partition's actor deals with its stream.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, Weak};

use actix::Message;
use kafka_troupe_proto::group::start::TopicIdentity;
use kafka_troupe_proto::progress::Attempt;
use kafka_troupe_proto::{Outgoing, TopicId, TopicPartition};

use crate::base::sync::lock;
use crate::data::record::{HandlerResult, Record};
use crate::data::registry::{NO_OFFSET, OwnedPartition};
use crate::services::writer::{Output, OutputError};

/// The partition for which [`Subscription::handle_partitions`](crate::Subscription::handle_partitions)
/// creates an actor. Keep it in the actor to [`defer`](Self::defer) acknowledgements.
#[derive(Clone, Debug)]
pub struct PartitionClaim {
    partition: TopicPartition,
    topic_id: Option<TopicId>,
    offset: Option<i64>,
    is_sought: bool,
    /// The offset that the factory has passed to [`start_at`](Self::start_at).
    start: Arc<Mutex<Option<i64>>>,
    /// The claim, while the actor runs.
    running: Arc<Mutex<Weak<OwnedPartition>>>,
}

impl PartitionClaim {
    pub(super) fn new(claim: &OwnedPartition) -> Self {
        let acked = claim.positions.acked();
        let offset = if acked == NO_OFFSET { None } else { Some(acked) };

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
            running: Arc::default(),
        }
    }

    /// The topic's name.
    pub fn topic(&self) -> &str {
        &self.partition.topic
    }

    /// The topic's id, which changes when the topic is recreated. Store it with an offset to know which log
    /// the offset belongs to. `None` without `bootstrap.servers`, and before Kafka 2.8.
    pub fn topic_id(&self) -> Option<TopicId> {
        self.topic_id
    }

    /// The partition's number.
    pub fn partition(&self) -> i32 {
        self.partition.partition
    }

    /// The offset at which delivery starts unless the factory calls [`start_at`](Self::start_at). `None` if
    /// the group has no offset, and `auto.offset.reset` has not chosen one yet.
    pub fn offset(&self) -> Option<i64> {
        self.offset
    }

    /// Whether a seek has chosen [`offset`](Self::offset), so that [`start_at`](Self::start_at) has no
    /// effect. State that was stored at another offset then misses records, or receives some again.
    pub fn is_sought(&self) -> bool {
        self.is_sought
    }

    /// Starts delivery at `offset`, typically the one that was stored with the actor's state. Call this in
    /// the factory.
    ///
    /// The offset is applied and committed like a [`seek`](crate::ConsumerHandle::seek), so the committed
    /// offset may decrease. The application's [seek](Self::is_sought) wins. The offset is also ignored, with
    /// a warning, if the member sees that the topic was recreated. Compare [`topic_id`](Self::topic_id) to be
    /// sure of that. `auto.offset.reset` applies to an offset before the log's start, and one beyond its end
    /// by default stops the partition.
    ///
    /// With `troupe.exactly.once`, the committed offset stays. The records before [`offset`](Self::offset)
    /// that the log still has are delivered again, but their output is dropped, and a later offset is
    /// ignored.
    ///
    /// After a recreation, the member trusts your offsets again once an actor has flushed records of the new
    /// partition, or a new owner finds a committed offset above 0. It remembers the last 1,000 deleted
    /// topics. An owner that has seen a truncation also ignores your offsets, until an actor has flushed. The
    /// next owner trusts them at once.
    pub fn start_at(&self, offset: i64) {
        *lock(&self.start) = Some(offset);
    }

    pub(super) fn chosen_start(&self) -> Option<i64> {
        *lock(&self.start)
    }

    /// Sets the claim through which [`emit`](Self::emit) writes. An empty `Weak` means that the actor has
    /// ended.
    pub(crate) fn set_running(&self, claim: Weak<OwnedPartition>) {
        *lock(&self.running) = claim;
    }

    /// Emits the result of deferred records, without waiting and without a [`Record`]. Call this from a
    /// timer, a [`Flush`] or any other handler of the actor, and then [acknowledge](Receipt::acknowledge) the
    /// last of those records.
    ///
    /// No commit passes the deferred records until `record` is stored. With `troupe.exactly.once`, it is
    /// committed together with the next receipt or flush.
    ///
    /// If nothing is deferred or being handled, no input would produce the record again after a crash.
    /// Without durable state, the record is then written, and the partition stops until a resume. So write
    /// the total of an empty window with [`Output::send`].
    ///
    /// If the topic rejects `record`, the partition waits, and no input is skipped or dead-lettered for it.
    /// See [`ConsumerHandle::discard_output`](crate::ConsumerHandle::discard_output).
    ///
    /// # Errors
    /// Fails like [`Output::emit`], and if the actor has not started or has ended.
    pub fn emit(&self, output: &Output, record: Outgoing<'_>) -> Result<(), OutputError> {
        // The lock keeps the actor from ending meanwhile.
        let running = lock(&self.running);
        output.emit_unbound(running.upgrade().as_ref(), record)
    }

    /// Closes a window: [emits](Self::emit) its totals, and then [acknowledges](Receipt::acknowledge) its
    /// records up to that of `last`. Prefer this to the two calls, because in the other order a commit can
    /// pass a window whose totals are lost.
    ///
    /// In the call for a record, this takes effect only if the call succeeds, and a failed call still counts
    /// for the failure policy. In a timer, another message's handler or a spawned task, it takes effect at
    /// once.
    ///
    /// # Errors
    /// Fails like [`emit`](Self::emit), and then acknowledges nothing. Totals before the failed one have been
    /// emitted.
    pub fn close_window<'a>(
        &self,
        output: &Output,
        totals: impl IntoIterator<Item = Outgoing<'a>>,
        last: Receipt,
    ) -> Result<(), OutputError> {
        for total in totals {
            self.emit(output, total)?;
        }

        last.acknowledge();
        Ok(())
    }

    /// Keeps commits from passing `record`, although the handler returns `Ok` and receives further records.
    /// Call this while handling the record, if its result is only in memory. Only a commit that names its
    /// offset, such as `commit_record`, can still pass it.
    ///
    /// A successful [`Flush`] acknowledges all deferred records, so the receipt may be dropped. If the actor
    /// ends first, its successor receives the first deferred record and all later ones again.
    #[inline]
    pub fn defer<T>(&self, record: &Record<T>) -> Receipt {
        let offset = record.offset();

        match record.source() {
            Some((claim, attempt)) if self.is_for(&claim.topic_partition) => {
                claim.positions.defer(offset, attempt, claim.actor.caller());
                Receipt { claim: Arc::downgrade(claim), attempt, offset }
            }
            // A record from anywhere else gets a receipt without effect.
            _ => Receipt { claim: Weak::new(), attempt: Attempt::default(), offset },
        }
    }

    /// Whether this is the claim of `other`. Equal addresses spare the comparison of the topics' names.
    #[inline]
    fn is_for(&self, other: &TopicPartition) -> bool {
        let own = &self.partition;
        other.partition == own.partition
            && (Arc::ptr_eq(&other.topic, &own.topic) || other.topic == own.topic)
    }
}

/// Acknowledges deferred records before the next [`Flush`]. Created by [`PartitionClaim::defer`].
#[derive(Clone)]
pub struct Receipt {
    claim: Weak<OwnedPartition>,
    attempt: Attempt,
    offset: i64,
}

impl Receipt {
    /// Acknowledges the receipt's record **and all earlier ones** of its partition. Any thread may call this.
    /// It has no effect once the actor has been recreated, or the partition has been moved or released.
    ///
    /// In a handler of a record or a flush, it takes effect when that call succeeds. If the call fails
    /// instead, the actor is recreated without a flush, and its successor receives the deferred records
    /// again.
    pub fn acknowledge(self) {
        if let Some(claim) = self.claim.upgrade() {
            claim
                .positions
                .progress(|progress| progress.receipt(self.offset, self.attempt, claim.actor.caller()));
        }
    }
}

impl fmt::Debug for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receipt").field("offset", &self.offset).finish_non_exhaustive()
    }
}

/// Asks a partition's actor to store the results of all records that it has handled. The actor receives no
/// record until it has answered, and receives this message only under the lease.
///
/// `Ok` acknowledges all deferred records, unless the actor [keeps them open](Self::keep_open).
/// After an error they stay uncommitted, and the actor is dropped: its
/// successor, here or on another member, receives the uncommitted records again. The subscription's
/// [timeout](crate::Subscription::timeout) also applies to a flush.
///
/// The final flush has `troupe.drain.timeout.ms`. The actor then stops, and the member commits. If that flush
/// fails or is late, or if rejected output prevents it, the final commit stores no progress, and a seek that
/// would skip deferred records fails.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Flush {
    /// Whether the actor stops afterwards, because of a revocation, a seek, a skip or a shutdown. Otherwise
    /// records have been deferred for the time that
    /// [`Subscription::flush_after`](crate::Subscription::flush_after) sets.
    pub is_final: bool,
    /// Whether the partition cannot continue while records stay deferred: a seek or an offset reset waits for
    /// them, or with `troupe.exactly.once` their output or an awaited dead letter does. The actor must not
    /// [keep them open](Self::keep_open) then.
    ///
    /// The output of deferred records forces a flush if it has reached the memory limit, or if it comes from
    /// `Output::emit` and holds back the commit of acknowledged records. A flush is also forced if their
    /// topic is deleted.
    pub is_forced: bool,
    is_kept_open: Arc<AtomicBool>,
}

impl Flush {
    pub(crate) fn new(is_final: bool, is_forced: bool) -> Self {
        Self { is_final, is_forced, is_kept_open: Arc::default() }
    }

    /// Makes `Ok` leave the deferred records as they are, so that a window stays open. After a final flush,
    /// the next actor receives them again. A flush that [is forced](Self::is_forced) fails instead.
    pub fn keep_open(&self) {
        self.is_kept_open.store(true, SeqCst);
    }

    pub(crate) fn is_kept_open(&self) -> bool {
        self.is_kept_open.load(SeqCst)
    }
}

impl Message for Flush {
    type Result = HandlerResult;
}
