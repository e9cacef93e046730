//! The notes that a claim's stamp passes on to the next owner. The committer stores new ones at once, because
//! an idle partition may have no commit for long, and the next restart may come first.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};

use kafka_troupe_proto::group::start::{Notes, Sighting};
use tokio::sync::Notify;

use super::OwnedPartition;

impl OwnedPartition {
    /// Takes over what the previous owner knew of the records from the stored offset on.
    pub(crate) fn inherit_notes(&self, notes: &Notes) {
        self.problems.inherit_sighting(notes.sighting);
        self.start.letters.inherit(notes.letters.clone());
    }

    /// The sighting for a commit of `offset`, if it covers a record from there on.
    pub(crate) fn sighting_from(&self, offset: i64) -> Option<Sighting> {
        self.problems.sighting().filter(|sighting| sighting.end > offset)
    }
}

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
