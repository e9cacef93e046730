//! Backpressure: a slow handler limits the fetches for its own stream only.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::*};
use std::sync::{Mutex, OnceLock};

use actix::Message;

use super::Puller;
use super::unit_limit::UnitLimit;
use crate::base::actor_meter::ActorMeter;
use crate::base::mailbox::Outlet;
use crate::base::sync::lock;

/// The share of a partition that does not compete with others for its stream's bytes.
const UNLIMITED_SHARE: usize = usize::MAX;

/// A stream that was full has room again; sent to the fetchers that found it full.
#[derive(Message, Clone, Copy, Debug)]
#[rtype(result = "()")]
pub(crate) struct CreditGranted;

/// Room in the queues of one stream: a number of chunks for each partition, and bytes for all of them
/// together.
///
/// A fetcher asks for a partition only while it has room, so a slow partition or stream never stops another.
/// One response may exceed the room, because a broker returns at least one whole batch.
///
/// A partition's *share* is the part of the stream's bytes that it may queue. It is unrelated to share
/// groups.
pub struct Credit {
    max_chunks: usize,
    max_bytes: usize,
    chunks: AtomicUsize,
    bytes: AtomicUsize,
    /// The bytes that one partition may queue; [`UNLIMITED_SHARE`] until partitions compete for `max_bytes`.
    share: AtomicUsize,
    /// The most that `share` may grow to.
    widest_share: AtomicUsize,
    /// How often the queued bytes have fallen below `max_bytes`.
    openings: AtomicUsize,
    /// The memory of the stream's unstored output, which has a limit of its own.
    output_bytes: AtomicUsize,
    /// The pulled records that wait for their acknowledgement.
    open_records: AtomicUsize,
    /// Set if the stream is pulled with explicit acknowledgements.
    pub(crate) puller: OnceLock<Puller>,
    /// The stream's handler is an actor of the application, which has ended.
    has_lost_actor: AtomicBool,
    /// The calls of a claim are cancelled, and the stream's driver has not looked for them yet.
    has_cancelled_calls: AtomicBool,
    /// With transactions: limits the batches and the deferred output, so that they fit a transaction.
    pub(crate) unit_limit: UnitLimit,
    /// Fetchers that found no room, and wait for [`CreditGranted`].
    waiting: Mutex<Vec<Outlet<CreditGranted>>>,
    /// Counts the chunks in the mailbox of the stream's queue.
    pub(crate) queue_meter: ActorMeter,
    /// Counts the records that wait for the stream's handler.
    pub(crate) handler_meter: ActorMeter,
}

/// What one claim holds of its stream's limits for output and for open records.
#[derive(Clone, Copy, Default)]
pub(crate) struct Usage {
    pub(crate) output_bytes: usize,
    pub(crate) open_records: usize,
}

impl Credit {
    /// Creates a credit with the limits `queued.max.message.chunks` and `troupe.queued.max.bytes`.
    pub fn new(max_chunks: usize, max_bytes: usize) -> Self {
        Self {
            max_chunks,
            max_bytes,
            chunks: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            share: AtomicUsize::new(UNLIMITED_SHARE),
            widest_share: AtomicUsize::new(UNLIMITED_SHARE),
            openings: AtomicUsize::new(0),
            output_bytes: AtomicUsize::new(0),
            open_records: AtomicUsize::new(0),
            puller: OnceLock::new(),
            has_lost_actor: AtomicBool::new(false),
            has_cancelled_calls: AtomicBool::new(false),
            unit_limit: UnitLimit::default(),
            waiting: Mutex::default(),
            queue_meter: ActorMeter::default(),
            handler_meter: ActorMeter::default(),
        }
    }

    /// Whether the stream's handler is an actor of the application that has ended. No record is then at
    /// fault.
    pub(crate) fn has_lost_actor(&self) -> bool {
        self.has_lost_actor.load(SeqCst)
    }

    pub(crate) fn actor_lost(&self) {
        self.has_lost_actor.store(true, SeqCst);
    }

    /// Notes that the stream has a running actor. Returns whether it had lost its actor.
    pub(crate) fn actor_replaced(&self) -> bool {
        self.has_lost_actor.swap(false, SeqCst)
    }

    pub(super) fn note_cancelled_calls(&self) {
        self.has_cancelled_calls.store(true, SeqCst);
    }

    /// Whether the calls of any claim were cancelled since this was last asked.
    #[inline]
    pub(crate) fn take_cancelled_calls(&self) -> bool {
        // The load spares each poll of a driver a write.
        self.has_cancelled_calls.load(SeqCst) && self.has_cancelled_calls.swap(false, SeqCst)
    }

    /// Replaces what a claim is `charged` with its current `usage`.
    #[inline]
    pub(super) fn charge(&self, charged: &mut Usage, usage: Usage) {
        let before = std::mem::replace(charged, usage);

        // A decrease wraps around, so that adding it subtracts.
        if usage.output_bytes != before.output_bytes {
            let change = usage.output_bytes.wrapping_sub(before.output_bytes);
            self.output_bytes.fetch_add(change, Relaxed);
        }

        if usage.open_records != before.open_records {
            let change = usage.open_records.wrapping_sub(before.open_records);
            let open_before = self.open_records.fetch_add(change, SeqCst);

            // A pull may be waiting at the limit.
            if let Some(puller) = self.puller.get()
                && open_before >= puller.max_open
            {
                puller.waker.wake();
            }
        }
    }

    #[inline]
    pub(super) fn output_bytes(&self) -> usize {
        self.output_bytes.load(Relaxed)
    }

    pub(crate) fn open_records(&self) -> usize {
        self.open_records.load(SeqCst)
    }

    /// Whether this partition's queue is below its own limits, given the chunks that one fetch brings. The
    /// stream's bytes may still be used up.
    pub(crate) fn admits(&self, queue: &QueueLoad, chunks_per_fetch: usize) -> bool {
        let max_chunks = self.max_chunks.saturating_mul(chunks_per_fetch);
        queue.chunks.load(SeqCst) < max_chunks && queue.bytes() < self.share() && !queue.is_waiting()
    }

    /// Whether at least half of the stream's bytes are in use.
    pub(crate) fn is_half_full(&self) -> bool {
        self.free_bytes() <= self.max_bytes / 2
    }

    /// The most bytes to request for one partition.
    pub(crate) fn share(&self) -> usize {
        self.share.load(SeqCst)
    }

    /// Lowers the share so that all partitions fit. Returns whether it was higher.
    pub(crate) fn share_among(&self, partitions: usize) -> bool {
        let share = self.share_of(partitions);
        let share_before = self.share.fetch_min(share, SeqCst);
        share_before > share
    }

    /// Like [`share_among`](Self::share_among), but also raises the share, and keeps it from widening any
    /// further.
    pub(crate) fn divide_among(&self, partitions: usize) {
        let share = self.share_of(partitions);
        self.widest_share.store(share, SeqCst);
        self.share.store(share, SeqCst);
    }

    /// The share at which this many partitions fit.
    ///
    /// The shares add up to a quarter of the bytes. A partition just below its share may fetch another, and
    /// so hold almost two. The other half of the bytes stays free for batches that exceed a share.
    fn share_of(&self, partitions: usize) -> usize {
        let all_shares = self.max_bytes / 4;
        (all_shares / partitions.max(1)).max(1)
    }

    /// Doubles the share because the consumer ran out of records, unless waiting partitions hold many of the
    /// bytes.
    pub(crate) fn widen_share(&self) {
        let share = self.share();
        let widest = self.widest_share.load(SeqCst);
        if share < widest && !self.is_half_full() {
            self.share.store(share.saturating_mul(2).min(widest), SeqCst);
            self.wake_fetchers();
        }
    }

    /// A number that changes whenever a stream without free bytes gets some.
    pub(crate) fn openings(&self) -> usize {
        self.openings.load(SeqCst)
    }

    /// The value of `troupe.queued.max.bytes`.
    pub(crate) fn max_bytes(&self) -> usize {
        self.max_bytes
    }

    /// How many more bytes the stream can queue.
    pub(crate) fn free_bytes(&self) -> usize {
        self.max_bytes.saturating_sub(self.bytes.load(SeqCst))
    }

    /// Chunks and bytes that are queued or being handled.
    pub(crate) fn used(&self) -> (usize, usize) {
        (self.chunks.load(SeqCst), self.bytes.load(SeqCst))
    }

    /// Sends [`CreditGranted`] when a partition may have gained room; returns `false` instead if `has_room`
    /// holds now.
    pub(crate) fn notify_unless(
        &self,
        fetcher: Outlet<CreditGranted>,
        has_room: impl FnOnce() -> bool,
    ) -> bool {
        // The room is checked under the lock. Room that appears after the check then finds the fetcher in the
        // list.
        let mut waiting = lock(&self.waiting);
        if has_room() {
            return false;
        }

        // This removes stopped fetchers, and an earlier registration of this one.
        waiting.retain(|other| other.connected() && *other != fetcher);
        waiting.push(fetcher);
        true
    }

    /// Charges a chunk that is being sent to the stream.
    pub(crate) fn take(&self, bytes: usize) {
        self.chunks.fetch_add(1, SeqCst);
        self.bytes.fetch_add(bytes, SeqCst);
    }

    /// Returns the credit of a chunk that was handled or dropped.
    pub(crate) fn give_back(&self, bytes: usize) {
        self.chunks.fetch_sub(1, SeqCst);
        let bytes_before = self.bytes.fetch_sub(bytes, SeqCst);

        let has_free_bytes = bytes_before.saturating_sub(bytes) < self.max_bytes;
        if has_free_bytes {
            let was_full = bytes_before >= self.max_bytes;
            self.openings.fetch_add(usize::from(was_full), SeqCst);
            self.wake_fetchers();
        }
    }

    pub(crate) fn wake_fetchers(&self) {
        let waiting = std::mem::take(&mut *lock(&self.waiting));
        for fetcher in waiting {
            fetcher.do_send(CreditGranted);
        }
    }
}

/// What one partition holds of its stream's [`Credit`], and whether its delivery has to wait.
#[derive(Default)]
pub(crate) struct QueueLoad {
    chunks: AtomicUsize,
    bytes: AtomicUsize,
    /// The waits that have begun and not ended. See [`is_waiting`](Self::is_waiting).
    waits: AtomicUsize,
    /// The calls of [`move_up`](Self::move_up).
    moves: AtomicUsize,
}

impl QueueLoad {
    pub(crate) fn add(&self, bytes: usize) {
        self.chunks.fetch_add(1, SeqCst);
        self.bytes.fetch_add(bytes, SeqCst);
    }

    pub(crate) fn remove(&self, bytes: usize) {
        self.chunks.fetch_sub(1, SeqCst);
        self.bytes.fetch_sub(bytes, SeqCst);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(SeqCst)
    }

    /// Notes that the partition has come closer to being fetched, because records that were ahead of its own
    /// on the connection have arrived. The monitor then does not take its wait for a stall.
    pub(crate) fn move_up(&self) {
        self.moves.fetch_add(1, SeqCst);
    }

    /// A number that changes with each [`move_up`](Self::move_up).
    pub(crate) fn moves(&self) -> usize {
        self.moves.load(SeqCst)
    }

    pub(crate) fn begin_wait(&self) {
        self.waits.fetch_add(1, SeqCst);
    }

    pub(crate) fn end_wait(&self) {
        self.waits.fetch_sub(1, SeqCst);
    }

    /// Whether the partition waits for a retry, a dead letter, its output or room in its window.
    pub(crate) fn is_waiting(&self) -> bool {
        self.waits.load(SeqCst) > 0
    }

    /// Whether the partition holds no chunk and waits for nothing but a fetch.
    pub(crate) fn is_idle(&self) -> bool {
        self.chunks.load(SeqCst) == 0 && !self.is_waiting()
    }
}

#[cfg(test)]
mod tests {
    use actix::{Actor, Context, Handler};

    use super::*;

    struct Fetcher;

    impl Actor for Fetcher {
        type Context = Context<Self>;
    }

    impl Handler<CreditGranted> for Fetcher {
        type Result = ();

        fn handle(&mut self, _: CreditGranted, _: &mut Context<Self>) {}
    }

    #[actix::test]
    async fn a_fetcher_that_asks_again_waits_once_and_only_for_a_full_stream() {
        let (credit, fetcher) = (Credit::new(2, 100), Fetcher.start());
        let notify_when_room =
            || credit.notify_unless(fetcher.clone().recipient().into(), || credit.free_bytes() > 0);
        assert!(!notify_when_room());
        credit.take(100);
        for _ in 0..3 {
            assert!(notify_when_room());
        }
        assert_eq!(credit.waiting.lock().expect("the lock is not poisoned").len(), 1);
        credit.give_back(100);
        assert!(credit.waiting.lock().expect("the lock is not poisoned").is_empty());
    }
}
