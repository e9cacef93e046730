//! What the offset stores hold for a partition, or may hold, and whether the claim may still commit.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::*};
use std::sync::{Arc, Mutex};

use super::NO_OFFSET;
use crate::base::clock;
use crate::base::sync::lock;
use crate::data::registry::{Position, Recalled};

/// A claim's knowledge of its committed offsets.
pub struct Commits {
    /// Tells the topic from a deleted one of the same name.
    pub incarnation: Incarnation,
    /// Shared with renewed copies of the claim, so that they learn the outcome of commits in flight.
    stored: Arc<Mutex<StoredOffsets>>,
    unanswered: Mutex<Option<UnansweredWrite>>,
    /// The claim commits nothing more. This is never cleared.
    superseded: AtomicBool,
    /// See [`is_on_hold`](Self::is_on_hold).
    on_hold: AtomicBool,
    /// Held while an offset reset is stored and applied.
    resetting: tokio::sync::Mutex<()>,
}

/// What each store held when this member last read or wrote it. An offset that is not known is [`NO_OFFSET`].
#[derive(Clone, Copy)]
struct StoredOffsets {
    zookeeper: i64,
    /// The version of the offset node in ZooKeeper.
    version: i32,
    /// The offset node is ahead of the position at which the claim started, and has not been overwritten yet.
    ///
    /// Its offset does not count, so `zookeeper` is [`NO_OFFSET`] meanwhile.
    is_zookeeper_overruled: bool,
    kafka: i64,
    /// Kafka has accepted a write under this claim.
    is_kafka_written: bool,
    /// The last commit sent to Kafka without a response. Later commits must not be lower.
    sent_to_kafka: i64,
    /// With transactions: the position up to which the claim's output is committed.
    rewind_position: i64,
    /// With durable state: the last seal that the claim or one of its copies has committed.
    committed_seal: u64,
    /// When a commit last succeeded, in epoch milliseconds.
    committed_ms: Option<i64>,
    /// What the member remembered when it found no stored offset.
    recalled: Option<Recalled>,
}

/// A write of the committed offset whose outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unanswered {
    /// An offset reset from `instead_of` to `made`. If it was stored it is kept, because resetting again
    /// could skip records: the end of the log was 100 at the first attempt, and is 130 at the second.
    Reset { instead_of: i64, made: i64 },
    /// A seek to this offset that was reported as failed. If it was stored it is overwritten.
    Seek(i64),
}

/// An [`Unanswered`] write, which counts only in the incarnation of the topic that it was for.
#[derive(Clone, Copy)]
struct UnansweredWrite {
    incarnation: u64,
    write: Unanswered,
}

/// Counts the recreations of a topic since the claim, and knows whether the positions belong to a deleted
/// topic.
///
/// The claim is at 500 when its topic is recreated. A commit of 500 would make the next owner skip records of
/// the new log, so the positions are outdated until a reset has moved them. The reset writes the positions,
/// and then clears the flag. A reader must therefore read the flag before the positions.
pub struct Incarnation(AtomicU64);

impl Incarnation {
    /// Bit 0 of the word: the positions belong to a deleted topic.
    const OUTDATED: u64 = 1;
    /// The other bits count the recreations.
    const NUMBER_SHIFT: u32 = 1;

    pub fn number(&self) -> u64 {
        self.0.load(Acquire) >> Self::NUMBER_SHIFT
    }

    /// Whether the positions belong to a deleted topic of the same name, and so must not be committed.
    pub fn is_outdated(&self) -> bool {
        self.0.load(Acquire) & Self::OUTDATED != 0
    }

    /// Counts a recreation, and marks the positions as outdated.
    pub(super) fn advance(&self) {
        let one_recreation = 1 << Self::NUMBER_SHIFT;
        let _ = self.0.try_update(AcqRel, Acquire, |word| Some((word + one_recreation) | Self::OUTDATED));
    }

    /// Marks the positions as current, unless the topic was recreated again after incarnation `number`.
    pub(super) fn confirm(&self, number: u64) {
        let current = number << Self::NUMBER_SHIFT;
        let _ = self.0.compare_exchange(current | Self::OUTDATED, current, AcqRel, Acquire);
    }

    fn first(is_outdated: bool) -> Self {
        let word = if is_outdated { Self::OUTDATED } else { 0 };
        Self(AtomicU64::new(word))
    }

    fn copy(&self) -> Self {
        Self(AtomicU64::new(self.0.load(Acquire)))
    }
}

impl Commits {
    pub(super) fn new(position: &Position) -> Self {
        let is_zookeeper_overruled = position.in_kafka.is_some() && position.in_zookeeper > position.offset;
        let in_zookeeper = if is_zookeeper_overruled { None } else { position.in_zookeeper };

        let stored = StoredOffsets {
            zookeeper: in_zookeeper.unwrap_or(NO_OFFSET),
            is_zookeeper_overruled,
            is_kafka_written: false,
            version: position.version,
            kafka: position.in_kafka.unwrap_or(NO_OFFSET),
            sent_to_kafka: NO_OFFSET,
            rewind_position: NO_OFFSET,
            committed_seal: 0,
            committed_ms: None,
            recalled: None,
        };
        Self::sharing(Arc::new(Mutex::new(stored)), Incarnation::first(position.earlier_topic))
    }

    fn sharing(stored: Arc<Mutex<StoredOffsets>>, incarnation: Incarnation) -> Self {
        Self {
            incarnation,
            stored,
            unanswered: Mutex::default(),
            superseded: AtomicBool::new(false),
            on_hold: AtomicBool::new(false),
            resetting: tokio::sync::Mutex::default(),
        }
    }

    /// A copy that shares the stored offsets with this one, and is not superseded.
    pub(super) fn renewed(&self) -> Self {
        let renewed = Self::sharing(Arc::clone(&self.stored), self.incarnation.copy());
        renewed.set_unanswered(renewed.incarnation.number(), self.unanswered());
        renewed.set_on_hold(self.is_on_hold());
        renewed
    }

    /// Separates a renewed copy from the writes of its original.
    pub(super) fn detach(&mut self) {
        self.stored = Arc::new(Mutex::new(self.stored()));
        self.unanswered = Mutex::default();
    }

    fn stored(&self) -> StoredOffsets {
        *lock(&self.stored)
    }

    /// Lets the next commit overwrite stored offsets above `offset`.
    ///
    /// A commit never lowers a stored offset. After a reset from 100 to 40, a commit of 50 would otherwise
    /// store 100.
    pub(super) fn forget_above(&self, offset: i64) {
        let StoredOffsets { zookeeper, kafka, sent_to_kafka, .. } = &mut *lock(&self.stored);
        for stored in [zookeeper, kafka, sent_to_kafka] {
            if offset < *stored {
                *stored = NO_OFFSET;
            }
        }
    }

    /// Makes the next commit write ZooKeeper even if its offset is unchanged.
    pub(super) fn forget_in_zookeeper(&self) {
        lock(&self.stored).zookeeper = NO_OFFSET;
    }

    /// The offset at which a successor would start: the larger of both stores, or [`NO_OFFSET`].
    pub fn committed(&self) -> i64 {
        let stored = self.stored();
        stored.zookeeper.max(stored.kafka)
    }

    /// What the member remembered when it found no stored offset; `None` once the topic has been recreated.
    pub(crate) fn recalled(&self) -> Option<Recalled> {
        let recalled = self.stored().recalled?;
        let is_same_topic = self.incarnation.number() == 0;
        is_same_topic.then_some(recalled)
    }

    pub(in crate::data::registry) fn set_recalled(&self, recalled: Recalled) {
        lock(&self.stored).recalled.get_or_insert(recalled);
    }

    /// When a commit last succeeded under this claim, even with nothing new to store, in epoch milliseconds.
    pub(crate) fn committed_ms(&self) -> Option<i64> {
        self.stored().committed_ms
    }

    pub(crate) fn set_committed_now(&self) {
        lock(&self.stored).committed_ms = Some(clock::millis(clock::now()));
    }

    /// With transactions: the position up to which the claim's output is committed, and to which an abort
    /// rewinds.
    pub(crate) fn rewind_position(&self) -> i64 {
        self.stored().rewind_position
    }

    pub(crate) fn set_rewind_position(&self, position: i64) {
        lock(&self.stored).rewind_position = position;
    }

    /// With durable state: the last seal that the claim or one of its copies has committed, or 0.
    pub(super) fn committed_seal(&self) -> u64 {
        self.stored().committed_seal
    }

    pub(super) fn set_committed_seal(&self, seal: u64) {
        lock(&self.stored).committed_seal = seal;
    }

    pub(crate) fn in_zookeeper(&self) -> i64 {
        self.stored().zookeeper
    }

    /// The version that the next write of the offset node must match, or [`NO_VERSION`](super::NO_VERSION).
    pub(crate) fn offset_version(&self) -> i32 {
        self.stored().version
    }

    pub(crate) fn set_in_zookeeper(&self, offset: i64, version: i32) {
        self.written(|stored| {
            stored.zookeeper = offset;
            stored.version = version;
            stored.is_zookeeper_overruled = false;
        });
    }

    /// Whether ZooKeeper still holds a larger offset than the one at which the claim started. Once a bridge
    /// commits to Kafka with its own metadata, that stale offset would count again.
    pub(crate) fn is_zookeeper_overruled(&self) -> bool {
        self.stored().is_zookeeper_overruled
    }

    /// Whether this claim could write a stored position to Kafka, and has not: ZooKeeper's offset is higher
    /// than Kafka's, or Kafka's was not written under this claim.
    pub(crate) fn is_kafka_behind(&self) -> bool {
        let StoredOffsets { zookeeper, kafka, is_kafka_written, .. } = self.stored();
        let is_resetting = matches!(self.unanswered(), Some(Unanswered::Reset { .. }));

        let is_behind_zookeeper = kafka < zookeeper;
        let is_from_earlier_claim = kafka >= 0 && !is_kafka_written;
        (is_behind_zookeeper || is_from_earlier_claim) && self.may_commit() && !is_resetting
    }

    pub(crate) fn in_kafka(&self) -> i64 {
        self.stored().kafka
    }

    pub(crate) fn set_in_kafka(&self, offset: i64) {
        self.written(|stored| {
            stored.kafka = offset;
            stored.sent_to_kafka = NO_OFFSET;
            stored.is_kafka_written = true;
        });
    }

    /// Records a write, which has overwritten any unanswered seek.
    fn written(&self, update: impl FnOnce(&mut StoredOffsets)) {
        update(&mut lock(&self.stored));

        if let Some(Unanswered::Seek(_)) = self.unanswered() {
            self.set_unanswered(self.incarnation.number(), None);
        }
    }

    /// What a commit of `offset` writes to Kafka: never less than what is stored or may be stored.
    ///
    /// Kafka accepts a lower offset. If a commit of 120 has had no response, a commit of 110 could undo it,
    /// and so writes 120 too.
    pub(crate) fn raised_for_kafka(&self, offset: i64) -> i64 {
        let stored = self.stored();
        offset.max(stored.zookeeper).max(stored.kafka).max(stored.sent_to_kafka)
    }

    /// Records a commit before it is sent, because Kafka may store it even if no response arrives.
    pub(crate) fn sending_to_kafka(&self, offset: i64) {
        lock(&self.stored).sent_to_kafka = offset;
    }

    /// The write with an unknown outcome in the current incarnation of the topic.
    pub(crate) fn unanswered(&self) -> Option<Unanswered> {
        let unanswered = *lock(&self.unanswered);
        let UnansweredWrite { incarnation, write } = unanswered?;

        let is_current = incarnation == self.incarnation.number();
        is_current.then_some(write)
    }

    /// Records a write before it is sent, or `None` once its outcome is known.
    pub(crate) fn set_unanswered(&self, incarnation: u64, write: Option<Unanswered>) {
        *lock(&self.unanswered) = write.map(|write| UnansweredWrite { incarnation, write });
    }

    /// The target of an earlier reset from `offset` that may have been stored.
    pub(crate) fn unanswered_reset(&self, offset: i64) -> Option<i64> {
        match self.unanswered() {
            Some(Unanswered::Reset { instead_of, made }) if instead_of == offset => Some(made),
            _ => None,
        }
    }

    /// Whether an unanswered reset has left `offset` behind for a lower position.
    ///
    /// The log is truncated to 80, and the reset from 100 to 80 gets no response. The offsets 80 to 99 may
    /// hold other records by now, so a commit of 100 could make the next owner skip them.
    pub(crate) fn is_above_reset(&self, offset: i64) -> bool {
        match self.unanswered() {
            Some(Unanswered::Reset { instead_of, made }) => made < offset && offset <= instead_of,
            Some(Unanswered::Seek(_)) | None => false,
        }
    }

    /// Ends the claim's commits, after a seek or the loss of the partition.
    pub(crate) fn supersede(&self) {
        self.superseded.store(true, Release);
    }

    pub(crate) fn is_superseded(&self) -> bool {
        self.superseded.load(Acquire)
    }

    /// Whether commits and offset resets wait, because the group lists the id that the brokers report for the
    /// topic as superseded. Unlike a recreation, this keeps the positions, which are still valid if the same
    /// id prevails.
    pub(crate) fn is_on_hold(&self) -> bool {
        self.on_hold.load(Acquire)
    }

    pub(in crate::data::registry) fn set_on_hold(&self, is_on_hold: bool) {
        self.on_hold.store(is_on_hold, Release);
    }

    /// Whether the positions belong to a deleted topic of the same name, or may turn out to.
    pub(crate) fn may_be_outdated(&self) -> bool {
        // A recreation is marked before its hold ends. Reading in the other order could miss both.
        self.is_on_hold() || self.incarnation.is_outdated()
    }

    pub(crate) fn may_commit(&self) -> bool {
        !self.may_be_outdated() && !self.is_superseded()
    }

    /// Serializes offset resets: the guard is held while one is stored and applied.
    pub(crate) async fn lock_reset(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.resetting.lock().await
    }

    /// Whether an offset reset is being stored or applied.
    pub(super) fn is_resetting(&self) -> bool {
        self.resetting.try_lock().is_err()
    }
}
