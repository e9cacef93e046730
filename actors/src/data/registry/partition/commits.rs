//! What the offset stores hold for a partition, or may hold, and whether the claim may still commit.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::*};
use std::sync::{Arc, Mutex};

use super::NO_OFFSET;
use crate::base::clock;
use crate::base::sync::lock;
use crate::data::registry::{Position, Recalled};

pub(crate) struct Commits {
    pub(crate) incarnation: Incarnation,
    /// Shared with renewed copies of the claim, so that they learn the outcome of commits in flight.
    stored: Arc<Mutex<Stored>>,
    /// A write with an unknown outcome, and the incarnation that it was for.
    unanswered: Mutex<Option<(u64, Unanswered)>>,
    superseded: AtomicBool,
    resetting: tokio::sync::Mutex<()>,
}

/// What each store held when this member last read or wrote it.
#[derive(Clone, Copy)]
struct Stored {
    zookeeper: i64,
    version: i32,
    /// The offset node is ahead of the position at which the claim started, and has not been overwritten yet.
    is_zookeeper_overruled: bool,
    kafka: i64,
    /// Kafka has accepted a write under this claim.
    is_kafka_written: bool,
    /// The last commit sent to Kafka without a response. Later commits must not be lower.
    sent_to_kafka: i64,
    /// With transactions: the position up to which the claim's output is committed.
    rewind_position: i64,
    committed_ms: Option<i64>,
    recalled: Option<Recalled>,
}

/// A write of the committed offset whose outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unanswered {
    /// An offset reset. If it was stored it is kept, because resetting again could skip records.
    Reset { instead_of: i64, made: i64 },
    /// A seek that was reported as failed. If it was stored it is overwritten.
    Seek(i64),
}

/// Counts the recreations of a topic since the claim. Bit 0 is set while the positions belong to a deleted topic; it
/// is cleared after the positions are written, and must be read before them.
pub(crate) struct Incarnation(AtomicU64);

impl Incarnation {
    pub(crate) fn number(&self) -> u64 {
        self.0.load(Acquire) >> 1
    }

    /// Whether the positions belong to a deleted topic of the same name, and so must not be committed.
    pub(crate) fn is_outdated(&self) -> bool {
        self.0.load(Acquire) & 1 == 1
    }

    pub(super) fn advance(&self) {
        let _ = self.0.fetch_update(AcqRel, Acquire, |word| Some((word + 2) | 1));
    }

    /// Marks the positions as current, unless the topic was recreated again after incarnation `number`.
    pub(super) fn confirm(&self, number: u64) {
        let _ = self.0.compare_exchange((number << 1) | 1, number << 1, AcqRel, Acquire);
    }
}

impl Commits {
    pub(super) fn new(position: &Position) -> Self {
        let is_zookeeper_overruled = position.in_kafka.is_some() && position.in_zookeeper > position.offset;
        let stored = Stored {
            zookeeper: position.in_zookeeper.filter(|_| !is_zookeeper_overruled).unwrap_or(NO_OFFSET),
            is_zookeeper_overruled,
            is_kafka_written: false,
            version: position.version,
            kafka: position.in_kafka.unwrap_or(NO_OFFSET),
            sent_to_kafka: NO_OFFSET,
            rewind_position: NO_OFFSET,
            committed_ms: None,
            recalled: None,
        };
        Self::sharing(Arc::new(stored.into()), position.earlier_topic.into())
    }

    fn sharing(stored: Arc<Mutex<Stored>>, incarnation: u64) -> Self {
        let (unanswered, superseded, resetting) = Default::default();
        Self { incarnation: Incarnation(incarnation.into()), stored, unanswered, superseded, resetting }
    }

    pub(super) fn renewed(&self) -> Self {
        let renewed = Self::sharing(Arc::clone(&self.stored), self.incarnation.0.load(Acquire));
        renewed.set_unanswered(renewed.incarnation.number(), self.unanswered());
        renewed
    }

    /// Separates a renewed copy from the writes of its original.
    pub(super) fn detach(&mut self) {
        self.stored = Arc::new(self.stored().into());
        self.unanswered = Mutex::default();
    }

    fn stored(&self) -> Stored {
        *lock(&self.stored)
    }

    /// Lets the next commit overwrite stored offsets above `offset`.
    pub(super) fn forget_above(&self, offset: i64) {
        let Stored { zookeeper, kafka, sent_to_kafka, .. } = &mut *lock(&self.stored);
        for stored in [zookeeper, kafka, sent_to_kafka] {
            if offset < *stored {
                *stored = NO_OFFSET;
            }
        }
    }

    /// The offset at which a successor would start: the larger of both stores, or [`NO_OFFSET`].
    pub(crate) fn committed(&self) -> i64 {
        let stored = self.stored();
        stored.zookeeper.max(stored.kafka)
    }

    /// What the member remembered when it found no stored offset; `None` once the topic has been recreated.
    pub(crate) fn recalled(&self) -> Option<Recalled> {
        self.stored().recalled.filter(|_| self.incarnation.number() == 0)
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

    /// With transactions: the position up to which the claim's output is committed, and to which an abort rewinds.
    pub(crate) fn rewind_position(&self) -> i64 {
        self.stored().rewind_position
    }

    pub(crate) fn set_rewind_position(&self, position: i64) {
        lock(&self.stored).rewind_position = position;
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
            (stored.zookeeper, stored.version, stored.is_zookeeper_overruled) = (offset, version, false);
        });
    }

    /// Whether ZooKeeper still holds a stale, larger offset. It would win again once a bridge tags Kafka's offset.
    pub(crate) fn is_zookeeper_overruled(&self) -> bool {
        self.stored().is_zookeeper_overruled
    }

    /// Whether there is a stored position that this claim could write to Kafka and has not.
    pub(crate) fn is_kafka_behind(&self) -> bool {
        let Stored { zookeeper, kafka, is_kafka_written, .. } = self.stored();
        let is_resetting = matches!(self.unanswered(), Some(Unanswered::Reset { .. }));
        (kafka < zookeeper || (kafka >= 0 && !is_kafka_written)) && self.may_commit() && !is_resetting
    }

    pub(crate) fn in_kafka(&self) -> i64 {
        self.stored().kafka
    }

    pub(crate) fn set_in_kafka(&self, offset: i64) {
        self.written(|stored| {
            (stored.kafka, stored.sent_to_kafka, stored.is_kafka_written) = (offset, NO_OFFSET, true);
        });
    }

    /// Records a write, which has overwritten any unanswered seek.
    fn written(&self, update: impl FnOnce(&mut Stored)) {
        update(&mut lock(&self.stored));
        if let Some(Unanswered::Seek(_)) = self.unanswered() {
            self.set_unanswered(self.incarnation.number(), None);
        }
    }

    /// What a commit of `offset` writes to Kafka: never less than what is stored or may be stored.
    pub(crate) fn raised_for_kafka(&self, offset: i64) -> i64 {
        let stored = self.stored();
        offset.max(stored.zookeeper).max(stored.kafka).max(stored.sent_to_kafka)
    }

    pub(crate) fn sending_to_kafka(&self, offset: i64) {
        lock(&self.stored).sent_to_kafka = offset;
    }

    /// The write with an unknown outcome in the current incarnation of the topic.
    pub(crate) fn unanswered(&self) -> Option<Unanswered> {
        let (incarnation, write) = (*lock(&self.unanswered))?;
        (incarnation == self.incarnation.number()).then_some(write)
    }

    /// Records a write before it is sent, or `None` once its outcome is known.
    pub(crate) fn set_unanswered(&self, incarnation: u64, write: Option<Unanswered>) {
        *lock(&self.unanswered) = write.map(|write| (incarnation, write));
    }

    /// The target of an earlier reset from `offset` that may have been stored.
    pub(crate) fn unanswered_reset(&self, offset: i64) -> Option<i64> {
        match self.unanswered() {
            Some(Unanswered::Reset { instead_of, made }) if instead_of == offset => Some(made),
            _ => None,
        }
    }

    /// Whether an unconfirmed reset has left `offset` behind for a lower position. The log may have other records up to
    /// `offset` by now, so committing it could make the next owner skip them.
    pub(crate) fn is_above_reset(&self, offset: i64) -> bool {
        matches!(self.unanswered(), Some(Unanswered::Reset { instead_of, made }) if made < offset && offset <= instead_of)
    }

    /// Ends the claim's commits, after a seek or the loss of the partition.
    pub(crate) fn supersede(&self) {
        self.superseded.store(true, Release);
    }

    pub(crate) fn is_superseded(&self) -> bool {
        self.superseded.load(Acquire)
    }

    pub(crate) fn may_commit(&self) -> bool {
        !self.incarnation.is_outdated() && !self.is_superseded()
    }

    /// Serializes offset resets: the guard is held while one is stored and applied.
    pub(crate) async fn lock_reset(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.resetting.lock().await
    }
}
