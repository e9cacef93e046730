//! What other threads can see of a handler's calls, even while it blocks its thread.
//!
//! A call is *stuck* once it has lasted for `troupe.handler.stuck.ms`. How that is found depends on the call:
//!
//! - If it **awaits** something, the driver still runs. It [reviews](Calls::review) its calls every second,
//!   and lists the overdue ones.
//! - If it **blocks the thread**, the driver cannot list anything. So the driver always notes its latest
//!   call, and since when it has been busy. The [reader](Calls::stuck) concludes that this call is stuck.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use futures_util::task::AtomicWaker;

use super::cancel_requests::CancelRequests;
use crate::actors::share::StalledRecord;
use crate::actors::share::job::Job;
use crate::base::sync::lock;
use crate::data::lease::BootInstant;
use crate::data::record::Record;
use crate::data::record::locked::Lock as AcquisitionLock;

/// The calls of one stream. Its driver writes them, and the status and the operator's actions read them.
#[derive(Default)]
pub(crate) struct Calls {
    latest: LatestCall,
    /// When the driver began its current work. Empty while it rests.
    busy_since: SharedInstant,
    /// The number of unanswered calls.
    running: AtomicUsize,
    /// The calls that were unanswered for too long at the last review.
    overdue: Mutex<Vec<OverdueCall>>,
    pub(super) to_cancel: CancelRequests,
    driver: AtomicWaker,
    /// The driver has not been polled since the last [`probe`](Self::probe).
    is_probed: AtomicBool,
}

/// The call that began last. Only its two atomics are written for each record.
#[derive(Default)]
struct LatestCall {
    acquisition: Mutex<Option<Arc<AcquisitionLock>>>,
    offset: AtomicI64,
    began: SharedInstant,
}

struct OverdueCall {
    acquisition: Arc<AcquisitionLock>,
    record: Record,
    began: BootInstant,
}

/// An optional time that threads share without a mutex. It starts empty.
#[derive(Default)]
struct SharedInstant(AtomicU64);

impl SharedInstant {
    /// The lease's clock never shows this value.
    const EMPTY: u64 = 0;

    fn get(&self) -> Option<BootInstant> {
        let nanos = self.0.load(Relaxed);
        (nanos != Self::EMPTY).then_some(BootInstant(nanos))
    }

    #[inline]
    fn set(&self, time: BootInstant) {
        self.0.store(time.0, Relaxed);
    }

    fn clear(&self) {
        self.0.store(Self::EMPTY, Relaxed);
    }
}

impl Calls {
    /// Wakes the driver. Returns whether it has been polled since the last probe.
    pub(super) fn probe(&self) -> bool {
        let was_unanswered = self.is_probed.swap(true, Relaxed);
        self.driver.wake();
        !was_unanswered
    }

    /// Asks the driver to cancel the call with a record. The future ends when the stream has no such call.
    pub(crate) fn cancel(&self, record: &StalledRecord) -> impl Future<Output = ()> + use<> {
        let ended = self.to_cancel.add(record);
        self.driver.wake();
        ended
    }

    #[inline]
    pub(super) fn note_poll(&self, driver: &Waker) {
        self.is_probed.store(false, Relaxed);
        self.driver.register(driver);
    }

    /// Sets the broker's lock on the records whose calls begin from here on.
    pub(super) fn set_acquisition(&self, acquisition: &Arc<AcquisitionLock>) {
        *lock(&self.latest.acquisition) = Some(Arc::clone(acquisition));
    }

    #[inline]
    pub(super) fn begin(&self, offset: i64, now: BootInstant) {
        self.latest.offset.store(offset, Relaxed);
        self.latest.began.set(now);
    }

    /// Notes that the driver works from `since` on, with this many unanswered calls.
    pub(super) fn set_busy(&self, since: BootInstant, running: usize) {
        self.busy_since.set(since);
        self.running.store(running, Relaxed);
    }

    /// Notes that the driver has given up its thread, with this many unanswered calls.
    pub(super) fn set_resting(&self, running: usize) {
        self.busy_since.clear();
        self.running.store(running, Relaxed);
    }

    /// The number of unanswered calls. A busy driver counts as having at least one.
    pub(crate) fn running(&self) -> usize {
        let running = self.running.load(Relaxed);
        let is_busy = self.busy_since.get().is_some();

        running.max(is_busy.into())
    }

    /// Lists the calls that have lasted for `limit`, and logs the first new one. A limit of zero lists none.
    pub(super) fn review<'a>(&self, running: impl Iterator<Item = (&'a Job, BootInstant)>, limit: Duration) {
        let mut overdue = lock(&self.overdue);
        let now = BootInstant::now();
        let newest_known = overdue.drain(..).map(|call| call.began).max();

        for (job, began) in running {
            if !limit.is_zero() && now.since(began) >= limit {
                let acquisition = Arc::clone(&job.locked().lock);
                overdue.push(OverdueCall { acquisition, record: job.record.clone(), began });
            }
        }

        // Calls become overdue in the order in which they began.
        let is_new = |call: &&OverdueCall| newest_known.is_none_or(|known| call.began > known);
        if let Some(call) = overdue.iter().find(is_new) {
            tracing::warn!(
                partition = %call.acquisition.partition,
                offset = call.record.offset(),
                ?limit,
                why = "troupe.handler.stuck.ms",
                "handler is stuck on a record, whose lock can block the partition for the whole group; set a \
                 timeout on the subscription"
            );
        }
    }

    /// Whether the stream can begin no call, because `max_calls` are [stuck](Self::stuck), or one blocks its
    /// thread.
    pub(crate) fn are_all_stuck(&self, max_calls: usize, limit: Duration) -> bool {
        let stuck = self.stuck(limit);
        stuck.len() >= max_calls || stuck.iter().any(|call| call.record.is_none())
    }

    /// The calls that have lasted for `limit`: the overdue ones, or else the one that blocks the thread.
    pub(crate) fn stuck(&self, limit: Duration) -> Vec<StalledRecord> {
        let overdue = lock(&self.overdue);
        if overdue.is_empty() {
            return Vec::from_iter(self.blocking(limit));
        }

        let describe = |OverdueCall { acquisition, record, began }: &OverdueCall| {
            unanswered(acquisition, record.offset(), Some(record.clone()), *began)
        };
        overdue.iter().map(describe).collect()
    }

    /// The latest call, if it has blocked the thread for `limit`. Only that thread has its record.
    fn blocking(&self, limit: Duration) -> Option<StalledRecord> {
        let busy_since = self.busy_since.get()?;
        let began = self.latest.began.get().unwrap_or_default();

        // A call can block at any of its polls. If it began at 0 s, awaited, and was polled again at 50 s, it
        // has blocked only since then.
        let blocked_for = BootInstant::now().since(busy_since.max(began));
        if limit.is_zero() || blocked_for < limit {
            return None;
        }

        let acquisition = lock(&self.latest.acquisition);
        Some(unanswered(acquisition.as_ref()?, self.latest.offset.load(Relaxed), None, began))
    }
}

/// Describes the record of a call that `began` at this time, and is still running.
fn unanswered(
    acquisition: &Arc<AcquisitionLock>,
    offset: i64,
    record: Option<Record>,
    began: BootInstant,
) -> StalledRecord {
    let why = "the handler has not answered".to_owned();
    let mut stalled = StalledRecord::new(acquisition, offset..offset + 1, why);
    stalled.record = record;
    stalled.since.wall_time -= BootInstant::now().since(began);
    stalled
}
