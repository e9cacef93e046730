//! How far a partition has been fetched, delivered and acknowledged.
//!
//! ```text
//! ── stored ──┤── output unstored ──┤── deferred ──┤── in handlers ──┤── queued ──┤── not here yet ──▶
//!          settled               finished        acked           delivered     fetched
//! ```
//!
//! Only the stream advances the positions, and a reset waits until nothing is unhandled. The per-record updates
//! therefore need only a load and a store.

use std::ops::RangeInclusive;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering::*};

use super::{NO_OFFSET, Outbox};
use crate::base::sync::lock;

const ALL: RangeInclusive<i64> = i64::MIN..=i64::MAX;

/// How a chunk relates to the chunks queued before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Joint {
    /// The chunk continues or overlaps the previous one. The reader skips the overlap.
    Next,
    /// The chunk contains no new offset.
    Repeated,
    /// Offsets are missing before the chunk.
    Gap,
}

/// Three offsets, each of them [`NO_OFFSET`] until the partition has a position.
#[derive(Default)]
pub(crate) struct Positions {
    fetched: AtomicI64,
    delivered: AtomicI64,
    acked: AtomicI64,
    /// Locked by every update other than an advance.
    deferred: Mutex<Deferred>,
    /// Spares handlers that never defer the lock.
    has_deferred: AtomicBool,
    pub(super) outbox: Outbox,
    resets: AtomicU64,
    /// Chunks in the stream's mailbox, which `fetched` does not include.
    in_transit: AtomicUsize,
    records: AtomicU64,
    bytes: AtomicU64,
}

/// The records that a partition's actor has handled but not yet stored.
#[derive(Default)]
struct Deferred {
    /// The first and the last of their offsets.
    span: Option<(i64, i64)>,
    /// Changes when such records are redelivered, which voids their receipts.
    era: u64,
    /// In a transaction: a position that holds until a later input has finished. That input had staged a record when a
    /// receipt arrived, and the record may be its own result or that of the earlier inputs.
    tie: Option<(i64, i64)>,
}

impl Deferred {
    fn forget(&mut self) {
        (self.span, self.tie, self.era) = (None, None, self.era + 1);
    }

    fn limit(&self, acked: i64) -> i64 {
        let finished = self.span.map_or(acked, |(first, _)| first.min(acked));
        self.tie.filter(|(_, input)| finished <= *input).map_or(finished, |(position, _)| position)
    }
}

impl Positions {
    pub(super) fn at(offset: i64) -> Self {
        Self { fetched: offset.into(), delivered: offset.into(), acked: offset.into(), ..Self::default() }
    }

    pub(super) fn set(&self, offset: i64) {
        let mut deferred = lock(&self.deferred);
        deferred.forget();
        self.outbox.discard(ALL);
        self.resets.fetch_add(1, AcqRel);
        for position in [&self.fetched, &self.delivered, &self.acked] {
            position.store(offset, Release);
        }
    }

    /// How often the positions were reset. After a reset, the same offset may hold another record.
    pub(crate) fn resets(&self) -> u64 {
        self.resets.load(Acquire)
    }

    /// The next offset to fetch.
    pub(crate) fn fetched(&self) -> i64 {
        self.fetched.load(Acquire)
    }

    /// The next offset to deliver.
    pub(crate) fn delivered(&self) -> i64 {
        self.delivered.load(Acquire)
    }

    /// The first offset that is not handled.
    pub(crate) fn acked(&self) -> i64 {
        self.acked.load(Acquire)
    }

    /// The first offset that is deferred or not handled.
    #[inline]
    pub(crate) fn finished(&self) -> i64 {
        // in this order: a record is deferred before it is acknowledged
        let acked = self.acked();
        if self.has_deferred.load(Acquire) { lock(&self.deferred).limit(self.acked()) } else { acked }
    }

    /// The first offset that is not finished or whose output is not stored, which is what a commit stores.
    pub(crate) fn settled(&self) -> i64 {
        // in this order: output is released before its input finishes
        let finished = lock(&self.deferred).limit(self.acked());
        self.outbox.holds().map_or(finished, |held| held.min(finished))
    }

    /// Passes the output of these inputs to the writer. Call this before they are acknowledged.
    #[inline]
    pub(crate) fn release(&self, inputs: RangeInclusive<i64>) {
        if self.outbox.has_staged() {
            self.release_staged(inputs);
        }
    }

    #[inline(never)]
    fn release_staged(&self, inputs: RangeInclusive<i64>) {
        if !self.outbox.is_transactional() {
            self.outbox.release(inputs, self.finished());
        } else if *inputs.start() == i64::MIN {
            // the output of a single input stays staged until all earlier inputs have finished
            let next = inputs.end() + 1;
            let is_deferring = self.has_deferred.load(Acquire);
            self.outbox.release_before(if is_deferring { lock(&self.deferred).limit(next) } else { next });
        }
    }

    /// Releases the output of all inputs before `offset`, even of unfinished ones, because a commit names that offset.
    pub(crate) fn declare_finished(&self, offset: i64) {
        match self.outbox.is_transactional() {
            true => self.outbox.release_before(offset),
            false => self.release(i64::MIN..=offset.saturating_sub(1)),
        }
    }

    /// Drops what was emitted for unacknowledged records, which are handled again or passed over.
    pub(crate) fn discard_output(&self) {
        self.outbox.discard(self.acked()..=i64::MAX);
    }

    /// Holds the settled position back at a record that is being handled. Returns the era of its receipt.
    pub(crate) fn defer(&self, offset: i64) -> u64 {
        let mut deferred = lock(&self.deferred);
        self.has_deferred.store(true, Release);
        let (first, last) = deferred.span.unwrap_or((offset, offset));
        deferred.span = Some((first.min(offset), last.max(offset)));
        deferred.era
    }

    pub(crate) fn is_deferring(&self) -> bool {
        lock(&self.deferred).span.is_some()
    }

    /// Ends the deferral of the records up to and including `offset`, unless `era` is over.
    pub(crate) fn settle(&self, era: u64, offset: i64) {
        let mut deferred = lock(&self.deferred);
        if deferred.era == era && deferred.span.is_some() {
            let (held, rest) =
                (deferred.limit(self.acked()), deferred.span.filter(|(_, last)| offset < *last));
            deferred.span = rest.map(|(first, last)| (first.max(offset + 1), last));
            // any staged record may be the result of the deferred ones
            if self.outbox.is_transactional() {
                deferred.tie = self.outbox.last_staged().map(|input| (held, input));
                self.outbox.release_before(deferred.limit(self.acked()));
            } else {
                self.outbox.release(ALL, held);
            }
        }
    }

    pub(crate) fn settle_all(&self) {
        let mut deferred = lock(&self.deferred);
        match self.outbox.is_transactional() {
            true => self.outbox.release_before(self.acked()),
            false => self.outbox.release(ALL, deferred.limit(self.acked())),
        }
        (deferred.span, deferred.tie) = (None, None);
    }

    /// Moves the acknowledged position back to the settled one, because the deferred results are lost.
    pub(crate) fn forget_deferred(&self) {
        let mut deferred = lock(&self.deferred);
        self.acked.store(deferred.limit(self.acked()), Release);
        self.outbox.discard(ALL);
        deferred.forget();
    }

    /// Advances the fetched position over the chunk `from..to` if the chunk continues it. Chunks can overlap or leave
    /// a gap, because one may be in transit while a fetcher restarts or the stream rewinds.
    pub(crate) fn advance_fetched(&self, from: i64, to: i64) -> Joint {
        let at = self.fetched();
        if from > at {
            return Joint::Gap;
        }
        // A concurrent reset wins.
        if to <= at || self.fetched.compare_exchange(at, to, AcqRel, Acquire).is_err() {
            return Joint::Repeated;
        }
        Joint::Next
    }

    /// Records that the record before `next` is being delivered.
    #[inline]
    pub(crate) fn advance_delivered(&self, next: i64) {
        raise(&self.delivered, next);
    }

    /// Records that everything before `next` is handled.
    #[inline]
    pub(crate) fn ack(&self, next: i64) {
        debug_assert!(next <= self.delivered(), "INV-4: offset {next} acked past delivered");
        self.release(i64::MIN..=next - 1);
        raise(&self.acked, next);
    }

    /// Moves the other positions back to the acknowledged one, and returns it.
    pub(crate) fn rewind(&self) -> i64 {
        let _setting = lock(&self.deferred);
        let acked = self.acked();
        self.discard_output();
        self.fetched.store(acked, Release);
        self.delivered.store(acked, Release);
        acked
    }

    /// Moves the fetched position back to the delivered one. Records in flight are not affected.
    pub(crate) fn forget_undelivered(&self) {
        let _setting = lock(&self.deferred);
        self.fetched.store(self.delivered(), Release);
    }

    pub(crate) fn chunk_sent(&self) {
        self.in_transit.fetch_add(1, AcqRel);
    }

    /// Records that a chunk reached its stream or was dropped.
    pub(crate) fn chunk_arrived(&self) {
        self.in_transit.fetch_sub(1, AcqRel);
    }

    pub(crate) fn has_chunk_in_transit(&self) -> bool {
        self.in_transit.load(Acquire) > 0
    }

    /// Whether any fetched record is not settled yet.
    pub(crate) fn has_unhandled(&self) -> bool {
        let in_transit = self.has_chunk_in_transit();
        let settled = self.settled();
        in_transit || (settled != NO_OFFSET && settled < self.fetched())
    }

    /// Counts one delivered record.
    #[inline]
    pub(crate) fn count(&self, bytes: u64) {
        self.count_all(1, bytes);
    }

    /// Counts delivered records.
    #[inline]
    pub(crate) fn count_all(&self, records: u64, bytes: u64) {
        self.records.store(self.records.load(Relaxed) + records, Relaxed);
        self.bytes.store(self.bytes.load(Relaxed) + bytes, Relaxed);
    }

    /// The records and bytes delivered under this claim.
    pub(crate) fn counted(&self) -> (u64, u64) {
        (self.records.load(Relaxed), self.bytes.load(Relaxed))
    }
}

#[inline]
fn raise(position: &AtomicI64, next: i64) {
    if position.load(Relaxed) < next {
        position.store(next, Release);
    }
}
