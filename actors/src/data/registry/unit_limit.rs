//! Keeps a stream's batches and windows small enough for a transaction.
//!
//! The output of one batch, or of the records that one receipt finishes, is a *unit* that no cut can divide. After a unit
//! has outlasted its transaction, the stream forms smaller ones for a while.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::Instant;

use crate::base::sync::lock;

/// How long a limit lasts. If the brokers are still slow then, that costs another abort.
const LIFETIME: Duration = Duration::from_secs(600);

pub(crate) struct UnitLimit {
    records: AtomicUsize,
    bytes: AtomicUsize,
    lowered_at: Mutex<Option<Instant>>,
}

impl Default for UnitLimit {
    fn default() -> Self {
        Self { records: usize::MAX.into(), bytes: usize::MAX.into(), lowered_at: Mutex::default() }
    }
}

impl UnitLimit {
    /// The most records of a batch.
    #[inline]
    pub(crate) fn records(&self) -> usize {
        self.records.load(Relaxed)
    }

    /// The staged output at which a partition's actor must flush.
    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Applies the timeout of a unit of this many `inputs` and `bytes`, in whose transaction brokers have `stored` that much.
    /// Returns `false` if units cannot be smaller.
    pub(crate) fn lower(&self, inputs: usize, bytes: usize, stored: usize) -> bool {
        let inputs = inputs.min(self.records());
        if inputs <= 1 {
            return false;
        }
        // under a quota, much of what was stored is a burst that does not repeat
        let divisor = (8 * bytes / stored.max(bytes / 8).max(1)).max(4);
        self.records.store((inputs / divisor).max(1), Relaxed);
        self.bytes.fetch_min(bytes / divisor, Relaxed);
        *lock(&self.lowered_at) = Some(Instant::now());
        true
    }

    /// Lifts a limit that has reached its lifetime.
    pub(super) fn review(&self) {
        if lock(&self.lowered_at).take_if(|at| at.elapsed() >= LIFETIME).is_some() {
            self.records.store(usize::MAX, Relaxed);
            self.bytes.store(usize::MAX, Relaxed);
        }
    }
}
