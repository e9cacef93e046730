//! An event that happens at most once, and that any thread can ask about or wait for.

use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use tokio::sync::Notify;

/// Clones refer to the same event.
#[derive(Clone, Debug, Default)]
pub(crate) struct Signal(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    is_raised: AtomicBool,
    raised: Notify,
}

/// No code of the application runs under its lock.
impl RefUnwindSafe for Shared {}

impl Signal {
    /// Returns `false` if the signal had been raised before.
    pub(crate) fn raise(&self) -> bool {
        let was_raised = self.0.is_raised.swap(true, SeqCst);
        self.0.raised.notify_waiters();
        !was_raised
    }

    pub(crate) fn is_raised(&self) -> bool {
        self.0.is_raised.load(SeqCst)
    }

    pub(crate) async fn raised(&self) {
        let notified = self.0.raised.notified();
        if !self.is_raised() {
            notified.await;
        }
    }
}
