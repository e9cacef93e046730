//! Lets a skip cancel the calls that a handler is running under a claim.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::task::Waker;

use super::OwnedPartition;
use crate::base::sync::lock;

/// What the member and the handler's driver tell each other about the running calls of one claim.
#[derive(Default)]
pub(crate) struct RunningCalls {
    /// A call has outlasted `troupe.handler.stuck.ms`.
    is_stuck: AtomicBool,
    is_cancelled: AtomicBool,
    /// How many runs of the claim's records are in calls that have several records.
    batched_runs: AtomicU32,
    /// Those calls are to be cancelled, and their records delivered one by one.
    wants_split: AtomicBool,
    /// The driver that has had the claim's last turn. A split and a skip may both have to wake it.
    driver: Mutex<Option<Waker>>,
}

impl RunningCalls {
    pub(crate) fn set_stuck(&self, is_stuck: bool) {
        self.is_stuck.store(is_stuck, SeqCst);
    }

    pub(crate) fn is_stuck(&self) -> bool {
        self.is_stuck.load(SeqCst)
    }

    /// Names the driver to wake. Once in each turn is enough, so a record costs nothing.
    pub(crate) fn wake_on_cancel(&self, driver: &Waker) {
        *lock(&self.driver) = Some(driver.clone());
    }

    pub(crate) fn batch_began(&self) {
        self.batched_runs.fetch_add(1, SeqCst);
    }

    pub(crate) fn batch_ended(&self) {
        self.batched_runs.fetch_sub(1, SeqCst);
        self.wants_split.store(false, SeqCst);
    }

    /// Whether a running call has a record of the claim among several.
    pub(crate) fn has_batch(&self) -> bool {
        self.batched_runs.load(SeqCst) > 0
    }

    pub(crate) fn wants_split(&self) -> bool {
        self.wants_split.load(SeqCst)
    }

    #[inline]
    pub(crate) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(SeqCst)
    }
}

impl OwnedPartition {
    /// Ends the claim, and asks its driver to drop the running calls. The gate is left when they have ended.
    pub(crate) fn cancel_calls(&self) {
        // Otherwise a drain would deliver the records of a cancelled batch again.
        self.gate.close();

        self.calls.is_cancelled.store(true, SeqCst);
        self.wake_driver();
    }

    /// Asks the driver to cancel the batches with this claim's records, and to deliver all their records one
    /// by one. The call that then hangs has the record that is at fault.
    pub(crate) fn split_batches(&self) {
        self.calls.wants_split.store(true, SeqCst);
        self.wake_driver();
    }

    fn wake_driver(&self) {
        self.credit.note_cancelled_calls();

        let driver = lock(&self.calls.driver).clone();
        if let Some(driver) = driver {
            driver.wake();
        }
    }
}
