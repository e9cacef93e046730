//! Lets a skip cancel the calls that a handler is running under a claim.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::Waker;

use futures_util::task::AtomicWaker;

use super::OwnedPartition;

/// What the member and the handler's driver tell each other about the running calls of one claim.
#[derive(Default)]
pub(crate) struct RunningCalls {
    /// A call has outlasted `troupe.handler.stuck.ms`.
    is_stuck: AtomicBool,
    is_cancelled: AtomicBool,
    /// The driver that has had the claim's last turn.
    driver: AtomicWaker,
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
        self.driver.register(driver);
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
        self.credit.note_cancelled_calls();
        self.calls.driver.wake();
    }
}
