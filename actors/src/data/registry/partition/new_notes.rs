//! Asks the committer to store the notes of a claim's stamp now. An idle partition may have no commit for
//! long, and the next restart may come first.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

/// Whether a claim has notes that no commit is known to carry.
#[derive(Debug, Default)]
pub(crate) struct NewNotes {
    are_announced: AtomicBool,
    /// Wakes the committer. Set when the claim enters the registry.
    pub(in crate::data::registry) committer: OnceLock<Arc<Notify>>,
}

impl NewNotes {
    pub(crate) fn announce(&self) {
        self.are_announced.store(true, SeqCst);
        if let Some(committer) = self.committer.get() {
            committer.notify_one();
        }
    }

    /// Whether notes were announced since the last call.
    pub(crate) fn take(&self) -> bool {
        self.are_announced.swap(false, SeqCst)
    }
}
