//! How far a partition has been fetched, delivered and acknowledged.
//!
//! Only the stream advances the positions, and a reset waits until nothing is unhandled. The per-record
//! updates therefore need only a load and a store.
//!
//! All that decides a commit is in the state machine [`Progress`], behind one lock. Most acknowledgements and
//! deferrals only write an atomic, and bypass the machine. Whoever takes the lock therefore begins by
//! reporting those to it.
//!
//! A handler acknowledges the records 0 to 999 without the lock, so the machine is still at 0. The offset
//! committer then takes the lock, advances the machine to 1000, and only then asks it what may be committed.

use std::ops::{DerefMut, Range};

use kafka_troupe_proto::progress::{Attempt, Caller, Progress};
use tokio::sync::Notify;

use super::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering::*};
use super::sync::{Mutex, lock};
use super::{LazyOutbox, NO_OFFSET, Outbox};

/// The value of [`Positions::letter_barrier`] while no dead letter or retry is awaited. No offset is greater.
const NO_LETTER_BARRIER: i64 = i64::MAX;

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

/// Consecutive records of one attempt, each of which its own call has deferred. Only the first needs the
/// lock.
///
/// An actor defers the records 10, 11 and 12. Record 10 goes to the machine and begins a run. The other two
/// only move `end`, so `unreported..end` is `11..13` until somebody takes the lock.
struct DeferredRun {
    /// The [`Attempt`] that has received the records.
    attempt: AtomicU64,
    /// The offset after the run. Only the calls of the partition's actor write it.
    end: AtomicI64,
    /// The first offset of the run that the machine does not know. The lock guards it.
    unreported: AtomicI64,
}

impl DeferredRun {
    /// Adds a record without the lock. Returns `false` instead if the record does not continue the run.
    #[inline]
    fn extend(&self, offset: i64, attempt: Attempt) -> bool {
        let is_next = offset == self.end.load(Relaxed) && attempt.0 == self.attempt.load(Relaxed);
        if is_next {
            self.end.store(offset + 1, Release);
        }
        is_next
    }

    /// Begins another run under the lock, with a record that the machine knows.
    fn restart(&self, offset: i64, attempt: Attempt) {
        self.attempt.store(attempt.0, Relaxed);
        self.unreported.store(offset + 1, Relaxed);
        self.end.store(offset + 1, Release);
    }

    /// Tells the machine of the unreported records, by the steps that their calls would have run under the
    /// lock.
    #[inline]
    fn report(&self, progress: &mut Progress) {
        let first = self.unreported.load(Relaxed);
        let end = self.end.load(Acquire);

        for offset in first..end {
            progress.advance(offset);
            progress.defer(offset, Attempt(self.attempt.load(Relaxed)));
            self.unreported.store(offset + 1, Relaxed);
        }
    }
}

/// The positions of a claim, each of them [`NO_OFFSET`] until the partition has one.
///
/// Each is the offset after the last record that has reached its stage, and `acked <= delivered <= fetched`
/// (INV-4).
pub struct Positions {
    fetched: AtomicI64,
    delivered: AtomicI64,
    acked: AtomicI64,
    deferred: DeferredRun,
    outbox: Mutex<LazyOutbox>,

    // These four are copies of the outbox's answers. They are written under the lock, and spare each record
    // that lock.
    /// See [`Progress::awaits_ack`].
    awaits_ack: AtomicBool,
    /// Delivery must wait for output. This is the result of the last [`Outbox::publish`].
    is_full: AtomicBool,
    /// See [`Progress::attempt`].
    attempt: AtomicU64,
    /// The first input whose letter all later records wait for, or [`NO_LETTER_BARRIER`].
    letter_barrier: AtomicI64,

    /// Notified when the writer has reported, and when the outbox has room again.
    changed: Notify,
    /// See [`resets`](Self::resets).
    resets: AtomicU64,
    /// See [`jumps`](Self::jumps).
    jumps: AtomicU64,
    /// Chunks in the stream's mailbox, which `fetched` does not include.
    in_transit: AtomicUsize,
    /// The records delivered under this claim.
    records: AtomicU64,
    /// The bytes delivered under this claim.
    bytes: AtomicU64,
}

impl Positions {
    pub(super) fn new(outbox: Outbox) -> Self {
        let offset = outbox.progress.acked();
        Self {
            fetched: offset.into(),
            delivered: offset.into(),
            acked: offset.into(),
            deferred: DeferredRun { attempt: 0.into(), end: NO_OFFSET.into(), unreported: NO_OFFSET.into() },
            outbox: LazyOutbox::new(outbox).into(),
            awaits_ack: false.into(),
            is_full: false.into(),
            attempt: 0.into(),
            letter_barrier: NO_LETTER_BARRIER.into(),
            changed: Notify::new(),
            resets: 0.into(),
            jumps: 0.into(),
            in_transit: 0.into(),
            records: 0.into(),
            bytes: 0.into(),
        }
    }

    /// Runs `step` on the outbox under its lock. The machine is brought up to date first, and the lock-free
    /// copies of its answers afterwards.
    #[inline]
    pub(crate) fn with<T>(&self, step: impl FnOnce(&mut Outbox) -> T) -> T {
        self.with_locked(lock(&self.outbox), step)
    }

    #[inline]
    fn with_locked<T>(
        &self,
        mut guard: impl DerefMut<Target = LazyOutbox>,
        step: impl FnOnce(&mut Outbox) -> T,
    ) -> T {
        let was_blank = guard.blank_at().is_some();
        let outbox = guard.get();
        self.catch_up(&mut outbox.progress);

        let result = step(outbox);

        self.publish(outbox);
        if outbox.spans().is_some() {
            let _ended = outbox.take_ended_spans();
            drop(guard);
        } else if was_blank {
            // An outbox that has once been needed stays, so that a handler does not allocate one for each
            // record.
            guard.free_if_blank();
        }
        result
    }

    /// Reads one of the machine's positions. While the outbox is blank, each of them is the acknowledged one.
    fn position(&self, of: impl FnOnce(&Outbox) -> i64) -> i64 {
        let guard = lock(&self.outbox);
        match guard.blank_at() {
            Some(position) => position.max(self.acked()),
            None => self.with_locked(guard, |outbox| of(outbox)),
        }
    }

    #[cfg(test)]
    pub(crate) fn has_allocated_outbox(&self) -> bool {
        lock(&self.outbox).blank_at().is_none()
    }

    /// Tells the machine of the deferrals and acknowledgements that have bypassed it.
    fn catch_up(&self, progress: &mut Progress) {
        // A call defers its record before that is acknowledged, so the acknowledged position must be read
        // first. Otherwise the stream could defer and acknowledge record 7 between the two reads. The machine
        // would advance to 8 without knowing of the deferral, and a commit would pass a record whose result
        // is not stored.
        let acked = self.acked();
        self.deferred.report(progress);
        progress.advance(acked);
    }

    /// Updates the copies of the outbox's answers, and wakes those who wait for room.
    fn publish(&self, outbox: &mut Outbox) {
        let has_unacked = outbox.progress.acked() < self.delivered();
        let is_full = outbox.publish(has_unacked);

        self.awaits_ack.store(outbox.progress.awaits_ack(), Release);
        self.attempt.store(outbox.progress.attempt().0, Release);
        let letter_barrier = outbox.letter_waits.barrier().unwrap_or(NO_LETTER_BARRIER);
        self.letter_barrier.store(letter_barrier, Release);

        if self.is_full() != is_full {
            self.is_full.store(is_full, Release);
            self.changed.notify_waiters();
        }
    }

    /// Runs a step of the machine that does not move the acknowledged position.
    #[inline]
    pub(crate) fn progress<T>(&self, step: impl FnOnce(&mut Progress) -> T) -> T {
        self.with(|outbox| step(&mut outbox.progress))
    }

    /// Runs a step of the writer, and wakes those who wait for output.
    pub(crate) fn report<T>(&self, step: impl FnOnce(&mut Outbox) -> T) -> T {
        let result = self.with(step);
        self.changed.notify_waiters();
        result
    }

    /// Waits until `condition` is true. It is checked whenever the writer reports or the outbox gains room.
    pub(crate) async fn until(&self, condition: impl Fn(&Self) -> bool) {
        loop {
            // This is created before the check, so that a change between the check and the wait is not
            // missed.
            let changed = self.changed.notified();
            if condition(self) {
                return;
            }
            changed.await;
        }
    }

    /// Moves all positions to the one that the machine has just chosen. No handler may hold a record.
    fn jump_to_acked(&self, progress: &Progress) {
        self.jumps.fetch_add(1, AcqRel);
        for position in [&self.fetched, &self.delivered, &self.acked] {
            position.store(progress.acked(), Release);
        }
    }

    /// Moves all positions to `offset`; see [`Progress::reset`].
    ///
    /// If each offset `keeps_its_record`, the records that are given up or replaced by a dead letter stay so.
    pub(super) fn reset(&self, offset: i64, keeps_its_record: bool) {
        self.with(|outbox| {
            outbox.position_reset();
            let given_up = outbox.progress.given_up().clone();
            outbox.progress.reset(offset);

            if keeps_its_record {
                outbox.progress.inherit(&given_up);
            } else {
                outbox.replacements.clear();
                self.resets.fetch_add(1, AcqRel);
            }

            self.jump_to_acked(&outbox.progress);
        });
    }

    /// See [`Progress::replay`]. Returns `false` instead if the acknowledged position is no longer `from`.
    pub(super) fn replay(&self, from: i64, offset: i64) -> bool {
        self.progress(|progress| {
            if progress.acked() != from {
                return false;
            }

            progress.replay(offset);
            self.jump_to_acked(progress);
            true
        })
    }

    /// See [`Progress::actor_ended`].
    pub(super) fn actor_ended(&self) {
        self.progress(|progress| {
            progress.actor_ended();
            self.jump_to_acked(progress);
        });
    }

    /// The number of resets after which the same offset may hold another record.
    pub(crate) fn resets(&self) -> u64 {
        self.resets.load(Acquire)
    }

    /// How often the positions were set, by a reset, a replay or the end of an actor.
    pub(crate) fn jumps(&self) -> u64 {
        self.jumps.load(Acquire)
    }

    /// The next offset to fetch.
    pub fn fetched(&self) -> i64 {
        self.fetched.load(Acquire)
    }

    /// The next offset to deliver.
    pub fn delivered(&self) -> i64 {
        self.delivered.load(Acquire)
    }

    /// The first offset that is not handled.
    #[inline]
    pub fn acked(&self) -> i64 {
        self.acked.load(Acquire)
    }

    /// Like [`acked`](Self::acked), but a record of `pull_with_acks` counts only once the application has
    /// acknowledged it.
    pub(crate) fn handled(&self) -> i64 {
        self.position(|outbox| match outbox.progress.open_records().first() {
            Some(first_open) if !outbox.has_held_records() => *first_open,
            _ => outbox.progress.acked(),
        })
    }

    /// See [`Progress::finished`].
    pub(crate) fn finished(&self) -> i64 {
        self.position(|outbox| outbox.progress.finished())
    }

    /// See [`Progress::settled`].
    pub(crate) fn settled(&self) -> i64 {
        self.position(|outbox| outbox.progress.settled())
    }

    /// The position that no commit may pass, if any released output is not stored.
    pub(crate) fn held_by_output(&self) -> Option<i64> {
        self.progress(|progress| progress.released().holds())
    }

    /// See [`Progress::attempt`].
    #[inline]
    pub(crate) fn attempt(&self) -> Attempt {
        Attempt(self.attempt.load(Acquire))
    }

    /// Whether the partition must deliver nothing until more of its output is stored.
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Acquire)
    }

    /// Like [`is_full`](Self::is_full), unless the partition only waits for a letter.
    pub(crate) fn is_out_of_room(&self) -> bool {
        self.is_full() && lock(&self.outbox).get().is_out_of_room()
    }

    /// See [`Outbox::letter_needs_flush`].
    pub(crate) fn letter_needs_flush(&self) -> bool {
        self.is_full() && lock(&self.outbox).get().letter_needs_flush()
    }

    /// Whether the record at `offset` must wait for the letter of an earlier one.
    #[inline]
    pub(crate) fn is_behind_letter(&self, offset: i64) -> bool {
        self.letter_barrier.load(Acquire) < offset
    }

    /// Brings the machine and the copies of its answers up to date.
    #[inline(never)]
    pub(crate) fn refresh(&self) {
        self.with(|_| ());
    }

    /// See [`Progress::defer`].
    #[inline]
    pub(crate) fn defer(&self, offset: i64, attempt: Attempt, caller: Caller) {
        // Usually the running call defers its own record, and no output or receipt waits for that call to
        // end.
        let is_usual = caller == Caller::Call && offset == self.acked() && !self.awaits_ack.load(Acquire);
        if is_usual {
            let is_added = self.deferred.extend(offset, attempt);
            if is_added {
                return;
            }
        }

        self.defer_with_lock(offset, attempt, caller);
    }

    fn defer_with_lock(&self, offset: i64, attempt: Attempt, caller: Caller) {
        let mut guard = lock(&self.outbox);
        let outbox = guard.get();
        self.catch_up(&mut outbox.progress);

        outbox.progress.defer(offset, attempt);
        if caller == Caller::Call {
            self.deferred.restart(offset, attempt);
        }

        // Without staged output there is nothing to publish.
        if self.awaits_ack.load(Acquire) {
            self.publish(outbox);
        }
    }

    /// See [`Progress::succeed`].
    #[inline]
    pub(crate) fn succeed(&self, inputs: Range<i64>) {
        if self.awaits_ack.load(Acquire) {
            self.progress(|progress| progress.succeed(inputs));
        }
    }

    /// Ends the attempts at all records that are delivered and not acknowledged.
    pub(crate) fn fail_delivered(&self) {
        self.progress(|progress| {
            let unacknowledged = progress.acked()..self.delivered();
            progress.fail(unacknowledged);
        });
    }

    /// Advances the fetched position over the chunk `from..to` if the chunk continues it.
    ///
    /// Chunks can overlap or leave a gap, because one may be in transit while a fetcher restarts or the
    /// stream rewinds. The chunk `200..300` is in transit when the stream rewinds to 150. To accept it would
    /// skip 150 to 199.
    pub fn advance_fetched(&self, from: i64, to: i64) -> Joint {
        let fetched = self.fetched();
        if from > fetched {
            return Joint::Gap;
        }
        if to <= fetched {
            return Joint::Repeated;
        }

        match self.fetched.compare_exchange(fetched, to, AcqRel, Acquire) {
            Ok(_) => Joint::Next,
            // A concurrent reset has moved the position, and wins.
            Err(_) => Joint::Repeated,
        }
    }

    /// Records that the record before `next` is being delivered.
    #[inline]
    pub fn advance_delivered(&self, next: i64) {
        raise(&self.delivered, next);
    }

    /// Records that everything before `next` is handled.
    #[inline]
    pub fn ack(&self, next: i64) {
        debug_assert!(next <= self.delivered(), "INV-4: offset {next} acked past delivered");
        raise(&self.acked, next);

        // Staged output or a receipt may wait for this acknowledgement, so the machine must learn of it now.
        if self.awaits_ack.load(Acquire) {
            self.refresh();
        }
    }

    /// Like [`ack`](Self::ack), for records that were handled independently of each other.
    ///
    /// No cut can divide the output that one acknowledgement releases. The records 5 to 9 run concurrently
    /// and emit, and 5 finishes last. A move from 5 to 10 would force the output of all five into one
    /// transaction. This moves in steps, so that a transaction may end between their outputs.
    #[inline]
    pub(crate) fn ack_each(&self, next: i64) {
        while self.acked() + 1 < next && self.awaits_ack.load(Acquire) {
            let Some(overtaken) = self.progress(|progress| progress.first_overtaken()) else { break };
            if !(self.acked()..next).contains(&overtaken) {
                break;
            }

            self.ack(overtaken + 1);
        }

        self.ack(next);
    }

    /// Moves the other positions back to the acknowledged one, and returns it.
    pub(crate) fn rewind(&self) -> i64 {
        self.progress(|progress| {
            let acked = progress.acked();
            progress.fail(acked..self.delivered());

            self.fetched.store(acked, Release);
            self.delivered.store(acked, Release);
            acked
        })
    }

    /// Moves the fetched position back to the delivered one. Records in flight are not affected.
    pub(crate) fn forget_undelivered(&self) {
        // A reset sets the positions under this lock, so it cannot come between the load and the store.
        let _outbox = lock(&self.outbox);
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

    /// Whether a chunk is on its way to the stream, or any fetched record is not settled yet.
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
        // Only the stream counts, so a load and a store suffice.
        self.records.store(self.records.load(Relaxed) + records, Relaxed);
        self.bytes.store(self.bytes.load(Relaxed) + bytes, Relaxed);
    }

    /// The records and bytes delivered under this claim.
    pub(crate) fn counted(&self) -> (u64, u64) {
        (self.records.load(Relaxed), self.bytes.load(Relaxed))
    }
}

/// Moves a position forward to `next`, and never back. The position must have no concurrent writer.
#[inline]
fn raise(position: &AtomicI64, next: i64) {
    if position.load(Relaxed) < next {
        position.store(next, Release);
    }
}
