//! What other threads can see of a handler's calls, even while it blocks its thread.

use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::actors::share::Trouble;
use crate::actors::share::backlog::Job;
use crate::base::clock;
use crate::base::sync::lock;
use crate::data::record::Record;
use crate::data::record::locked::Lock;

/// Written by the stream's driver. Times are those of the lease's clock.
#[derive(Default)]
pub(crate) struct Calls {
    /// The lock, the offset and the beginning of the latest call. A call can block at any of its polls.
    lock: Mutex<Option<Arc<Lock>>>,
    offset: AtomicI64,
    began: AtomicU64,
    /// When the driver began the step that it has not ended; 0 while it rests.
    busy_since: AtomicU64,
    running: AtomicUsize,
    /// The calls that were unanswered for too long at the last review.
    overdue: Mutex<Vec<(Arc<Lock>, Record, u64)>>,
}

impl Calls {
    pub(super) fn turn_to(&self, next: &Arc<Lock>) {
        *lock(&self.lock) = Some(Arc::clone(next));
    }

    #[inline]
    pub(super) fn begin(&self, offset: i64, now: u64) {
        self.offset.store(offset, Relaxed);
        self.began.store(now, Relaxed);
    }

    /// Notes that the driver works from `now` on, or rests if that is 0.
    pub(super) fn set_busy(&self, now: u64, running: usize) {
        self.busy_since.store(now, Relaxed);
        self.running.store(running, Relaxed);
    }

    pub(super) fn running(&self) -> usize {
        self.running.load(Relaxed).max((self.busy_since.load(Relaxed) > 0).into())
    }

    /// Keeps the calls that have lasted for `limit`, and logs the new ones.
    pub(super) fn review<'a>(&self, running: impl Iterator<Item = (&'a Job, u64)>, limit: Duration) {
        let (mut overdue, latest) =
            (lock(&self.overdue), clock::lease_nanos().saturating_sub(clock::nanos(limit)));
        let known = overdue.drain(..).map(|(.., began)| began).max();
        let late = running.filter(|(_, began)| !limit.is_zero() && *began <= latest);
        overdue.extend(late.map(|(job, began)| (Arc::clone(&job.locked().lock), job.record.clone(), began)));
        if let Some((lock, record, _)) = overdue.iter().find(|(.., began)| Some(*began) > known) {
            tracing::warn!(partition = %lock.partition, offset = record.offset(), ?limit, why = "troupe.handler.stuck.ms", "handler is stuck on a record, whose lock can block the partition for the whole group; set a timeout on the subscription");
        }
    }

    /// The calls that have lasted for `limit`.
    pub(crate) fn stuck(&self, limit: Duration) -> Vec<Trouble> {
        let age = |began: u64| Duration::from_nanos(clock::lease_nanos().saturating_sub(began));
        let call = |lock: &Arc<Lock>, offset: i64, record, began| {
            let mut call = Trouble {
                record,
                ..Trouble::new(lock, offset..offset + 1, "the handler has not answered".to_owned())
            };
            call.since.1 -= age(began);
            call
        };
        let overdue = lock(&self.overdue);
        let mut stuck = Vec::from_iter(
            overdue.iter().map(|(lock, it, began)| call(lock, it.offset(), Some(it.clone()), *began)),
        );
        let (busy_since, began) = (self.busy_since.load(Relaxed), self.began.load(Relaxed));
        if stuck.is_empty() && !limit.is_zero() && busy_since > 0 && age(busy_since.max(began)) >= limit {
            stuck.extend(lock(&self.lock).iter().map(|it| call(it, self.offset.load(Relaxed), None, began)));
        }
        stuck
    }
}
