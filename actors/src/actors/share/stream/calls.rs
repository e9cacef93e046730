//! What other threads can see of a handler's calls, even while it blocks its thread.
//!
//! A call can be stuck in two ways. One that awaits something is found by the driver's reviews. One that
//! blocks the thread also blocks the driver, so the reader of the status finds it from the time for which the
//! driver has been busy.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use futures_util::task::AtomicWaker;

use crate::actors::share::StalledRecord;
use crate::actors::share::job::Job;
use crate::base::clock;
use crate::base::sync::lock;
use crate::data::record::Record;
use crate::data::record::locked::Lock;

/// The value of [`Calls::busy_since`] while the driver rests.
pub(super) const NOT_BUSY: u64 = 0;

/// The calls of one stream, as written by its driver. Times are those of the lease's clock.
#[derive(Default)]
pub(crate) struct Calls {
    /// The lock of the latest call.
    lock: Mutex<Option<Arc<Lock>>>,
    /// The offset of the latest call.
    offset: AtomicI64,
    /// When the latest call began.
    began: AtomicU64,
    /// When the driver began the work that it has not ended, or [`NOT_BUSY`].
    busy_since: AtomicU64,
    running: AtomicUsize,
    /// The calls that were unanswered for too long at the last review.
    overdue: Mutex<Vec<OverdueCall>>,
    driver: AtomicWaker,
    /// The driver has not been polled since the last [`probe`](Self::probe).
    is_probed: AtomicBool,
}

struct OverdueCall {
    lock: Arc<Lock>,
    record: Record,
    began: u64,
}

impl Calls {
    /// Wakes the driver. Returns whether it has been polled since the last probe.
    pub(super) fn probe(&self) -> bool {
        let was_unanswered = self.is_probed.swap(true, Relaxed);
        self.driver.wake();
        !was_unanswered
    }

    #[inline]
    pub(super) fn note_poll(&self, driver: &Waker) {
        self.is_probed.store(false, Relaxed);
        self.driver.register(driver);
    }

    /// Sets the lock of the calls that begin from here on.
    pub(super) fn set_lock(&self, next: &Arc<Lock>) {
        *lock(&self.lock) = Some(Arc::clone(next));
    }

    #[inline]
    pub(super) fn begin(&self, offset: i64, now: u64) {
        self.offset.store(offset, Relaxed);
        self.began.store(now, Relaxed);
    }

    /// Notes that the driver works from `since` on, or rests if that is [`NOT_BUSY`].
    pub(super) fn set_busy(&self, since: u64, running: usize) {
        self.busy_since.store(since, Relaxed);
        self.running.store(running, Relaxed);
    }

    /// The number of unanswered calls. A busy driver counts as having at least one.
    pub(super) fn running(&self) -> usize {
        let running = self.running.load(Relaxed);
        let is_busy = self.busy_since.load(Relaxed) != NOT_BUSY;

        running.max(is_busy.into())
    }

    /// Keeps the calls that have lasted for `limit`, and logs the first new one. A limit of zero keeps none.
    pub(super) fn review<'a>(&self, running: impl Iterator<Item = (&'a Job, u64)>, limit: Duration) {
        let mut overdue = lock(&self.overdue);
        let cutoff = clock::lease_nanos().saturating_sub(clock::nanos(limit));
        let newest_known = overdue.drain(..).map(|call| call.began).max();

        for (job, began) in running {
            if !limit.is_zero() && began <= cutoff {
                let lock = Arc::clone(&job.locked().lock);
                overdue.push(OverdueCall { lock, record: job.record.clone(), began });
            }
        }

        // Calls become overdue in the order in which they began.
        let is_new = |call: &&OverdueCall| newest_known.is_none_or(|known| call.began > known);
        if let Some(call) = overdue.iter().find(is_new) {
            tracing::warn!(
                partition = %call.lock.partition,
                offset = call.record.offset(),
                ?limit,
                why = "troupe.handler.stuck.ms",
                "handler is stuck on a record, whose lock can block the partition for the whole group; set a \
                 timeout on the subscription"
            );
        }
    }

    /// Whether a stream with this many places can begin no call, because the [stuck](Self::stuck) ones have
    /// all its places or block its thread.
    pub(crate) fn are_all_stuck(&self, places: usize, limit: Duration) -> bool {
        let stuck = self.stuck(limit);
        stuck.len() >= places || stuck.iter().any(|call| call.record.is_none())
    }

    /// The calls that have lasted for `limit`.
    pub(crate) fn stuck(&self, limit: Duration) -> Vec<StalledRecord> {
        let overdue = lock(&self.overdue);
        let mut stuck = Vec::new();
        for call in overdue.iter() {
            stuck.push(unanswered(&call.lock, call.record.offset(), Some(call.record.clone()), call.began));
        }

        // A call can block at any of its polls, so the time counts from the driver's poll if that began after
        // the call.
        let busy_since = self.busy_since.load(Relaxed);
        let began = self.began.load(Relaxed);
        let is_blocked = stuck.is_empty()
            && !limit.is_zero()
            && busy_since != NOT_BUSY
            && age(busy_since.max(began)) >= limit;
        if is_blocked && let Some(latest) = &*lock(&self.lock) {
            stuck.push(unanswered(latest, self.offset.load(Relaxed), None, began));
        }

        stuck
    }
}

/// Describes the record of a call that `began` at this time, and is still running.
fn unanswered(lock: &Arc<Lock>, offset: i64, record: Option<Record>, began: u64) -> StalledRecord {
    let why = "the handler has not answered".to_owned();
    let mut stalled = StalledRecord::new(lock, offset..offset + 1, why);
    stalled.record = record;
    stalled.since.wall_time -= age(began);
    stalled
}

fn age(began: u64) -> Duration {
    Duration::from_nanos(clock::lease_nanos().saturating_sub(began))
}
