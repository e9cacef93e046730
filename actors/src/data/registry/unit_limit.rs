//! Keeps a stream's batches and its runs of deferred records small enough for a transaction.
//!
//! The output of one batch, or of the records that one receipt finishes, is a *unit* that no cut can divide.
//! After a unit has outlasted its transaction, the stream forms smaller ones for a while.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::Instant;

use crate::base::sync::lock;

/// How long a limit lasts. If the brokers are still slow then, that costs another abort.
const LIFETIME: Duration = Duration::from_secs(600);

/// The value of both limits until a unit has outlasted its transaction.
const UNLIMITED: usize = usize::MAX;
/// A lowered limit is the size of the unit that has timed out, divided by at least this.
const MIN_DIVISOR: usize = 4;

/// The largest unit that one stream forms.
pub(crate) struct UnitLimit {
    records: AtomicUsize,
    bytes: AtomicUsize,
    lowered_at: Mutex<Option<Instant>>,
}

impl Default for UnitLimit {
    fn default() -> Self {
        Self { records: UNLIMITED.into(), bytes: UNLIMITED.into(), lowered_at: Mutex::default() }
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
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Lowers the limits, because a unit of this many `inputs` and `bytes` has outlasted its transaction.
    /// Brokers have `stored` so many bytes in that transaction. Returns `false` if units cannot be smaller.
    pub(crate) fn lower(&self, inputs: usize, bytes: usize, stored: usize) -> bool {
        let inputs = inputs.min(self.records());
        if inputs <= 1 {
            return false;
        }

        // The aim is an eighth of what was stored, because under a quota much of that is a burst that does
        // not repeat. If 40 MB of a unit of 80 MB were stored, the next units have 5 MB. Less than an eighth
        // of the unit counts as an eighth, so one timeout divides the limits by about 64 at most.
        let stored = stored.max(bytes / 8).max(1);
        let divisor = (8 * bytes / stored).max(MIN_DIVISOR);

        self.records.store((inputs / divisor).max(1), Relaxed);
        self.bytes.fetch_min(bytes / divisor, Relaxed);
        *lock(&self.lowered_at) = Some(Instant::now());
        true
    }

    /// Lifts a limit that has reached its lifetime.
    pub(super) fn review(&self) {
        let expired = lock(&self.lowered_at).take_if(|lowered_at| lowered_at.elapsed() >= LIFETIME);
        if expired.is_some() {
            self.records.store(UNLIMITED, Relaxed);
            self.bytes.store(UNLIMITED, Relaxed);
        }
    }
}
