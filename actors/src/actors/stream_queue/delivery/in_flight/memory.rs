//! Bounds the bytes of the records that have left their chunks, and divides them among a stream's partitions.
//!
//! With *B* = `troupe.queued.max.bytes`, a partition may always hold its *share*, and the shares add up to
//! *B* / 2. Beyond its share, it may let as many bytes wait as are left of *B* after all waiting records, so
//! that one with a hung key always leaves as much for the others as it takes. Partitions exceed their shares
//! only up to a total of 3 *B* / 2, and all records stay below 2 *B*, whichever partitions hang.

use std::cell::OnceCell;
use std::sync::Arc;

use super::Size;
use crate::data::registry::{Credit, TopicRegistry};

/// What a record costs besides its bytes: its allocations, and its places in a lane and in the offset
/// tracker.
pub(crate) const OVERHEAD: usize = 512;

/// The bytes of some unfinished records.
#[derive(Clone, Copy, Default)]
pub(crate) struct HeldBytes {
    pub(crate) held: usize,
    /// The part of `held` that is with the handler.
    pub(crate) running: usize,
}

impl HeldBytes {
    fn waiting(self) -> usize {
        self.held - self.running
    }
}

/// The budget of one stream for the copies of its records.
pub(crate) struct Memory {
    credit: Arc<Credit>,
    registry: Arc<TopicRegistry>,
    /// Computed on demand, because counting the stream's partitions visits all those of the member.
    share: OnceCell<usize>,
    total: HeldBytes,
    /// The bytes set aside for finished records whose run another call still keeps in memory.
    reserved: usize,
}

impl Memory {
    pub(crate) fn new(credit: Arc<Credit>, registry: Arc<TopicRegistry>) -> Self {
        Self { credit, registry, share: OnceCell::new(), total: HeldBytes::default(), reserved: 0 }
    }

    /// Returns the size of the runs for a handler with this many calls. Each call keeps its whole run, so a
    /// sixteenth of the stream's bytes is set aside for that.
    pub(crate) fn reserve_for_runs(&mut self, calls: usize) -> Size {
        /// The most bytes of a record's lengths and deltas.
        const FRAMING: usize = 40;
        const MAX_BYTES_PER_CALL: usize = 8 << 10;

        let per_call = (self.credit.max_bytes() / 16 / calls).min(MAX_BYTES_PER_CALL);
        self.reserved = per_call * calls;

        // A quarter is for the framing, and the rest for keys, values and headers.
        let quarter = per_call / 4;
        Size { records: quarter / FRAMING, bytes: quarter * 3 }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.total.held == 0
    }

    /// Applies a change to the load of a partition and to that of the stream.
    pub(crate) fn change(&mut self, partition: &mut HeldBytes, change: impl Fn(&mut HeldBytes)) {
        change(partition);
        change(&mut self.total);
    }

    /// Whether a partition with this load may take another record.
    #[inline]
    pub(crate) fn admits(&self, load: HeldBytes) -> bool {
        let held = self.total.held + self.reserved;
        let left = self.credit.max_bytes().saturating_sub(self.total.waiting());
        let may_wait = load.waiting() < left || load.waiting() < self.share();
        if may_wait && held < self.half_of_max_bytes().saturating_mul(3) {
            return true;
        }

        // Even a share is subject to the limit of 2 B. Shares shrink when partitions are added, but what the
        // others already hold does not.
        load.held < self.share() && held < self.half_of_max_bytes().saturating_mul(4)
    }

    /// Whether waiting records take half of the stream's bytes.
    pub(crate) fn is_crowded_by(&self, waiting: usize) -> bool {
        waiting >= self.half_of_max_bytes()
    }

    /// The bytes that each partition may hold whatever the others do.
    pub(crate) fn share(&self) -> usize {
        *self.share.get_or_init(|| {
            let partitions = self.registry.matching(|claim| Arc::ptr_eq(&claim.credit, &self.credit)).len();
            self.half_of_max_bytes() / partitions.max(1)
        })
    }

    /// Drops the cached share, so that the next use computes it from the stream's current partitions.
    pub(crate) fn forget_share(&mut self) {
        self.share.take();
    }

    fn half_of_max_bytes(&self) -> usize {
        self.credit.max_bytes() / 2
    }
}
