//! Bounds the bytes of the records that have left their chunks, and divides them among a stream's partitions.
//!
//! With *B* = `troupe.queued.max.bytes`, a partition may always hold its *share*, and the shares add up to *B* / 2.
//! Beyond its share, it may let as many bytes wait as are left of *B* after all waiting records, so that one with a
//! hung key always leaves as much for the others as it takes. Partitions exceed their shares only up to a total of
//! 3 *B* / 2, and all records stay below 2 *B*, whichever partitions hang.

use std::cell::OnceCell;
use std::sync::Arc;

use super::Size;
use crate::data::registry::{Credit, TopicRegistry};

/// What a record costs besides its bytes: its allocations, and its places in a lane and in the offset tracker.
pub(crate) const OVERHEAD: usize = 512;

/// The bytes of some unfinished records.
#[derive(Clone, Copy, Default)]
pub(crate) struct Load {
    pub(crate) held: usize,
    /// The part of `held` that is with the handler.
    pub(crate) running: usize,
}

impl Load {
    fn waiting(self) -> usize {
        self.held - self.running
    }
}

pub(crate) struct Memory {
    credit: Arc<Credit>,
    registry: Arc<TopicRegistry>,
    /// Computed on demand, because counting the stream's partitions visits all those of the member.
    share: OnceCell<usize>,
    total: Load,
    /// What calls may keep of records that have finished.
    reserved: usize,
}

impl Memory {
    pub(crate) fn new(credit: Arc<Credit>, registry: Arc<TopicRegistry>) -> Self {
        Self { credit, registry, share: OnceCell::new(), total: Load::default(), reserved: 0 }
    }

    /// Returns the size of the runs for a handler with this many calls. Each call keeps its whole run, so a sixteenth of the
    /// stream's bytes is set aside for that.
    pub(crate) fn reserve_for_runs(&mut self, calls: usize) -> Size {
        /// The most bytes of a record's lengths and deltas.
        const FRAMING: usize = 40;
        let each = (self.credit.max_bytes() / 16 / calls).min(8 << 10);
        self.reserved = each * calls;
        Size { records: each / 4 / FRAMING, bytes: each / 4 * 3 }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.total.held == 0
    }

    /// Applies a change to the load of a partition and to that of the stream.
    pub(crate) fn change(&mut self, partition: &mut Load, change: impl Fn(&mut Load)) {
        change(partition);
        change(&mut self.total);
    }

    /// Whether a partition with this load may take another record.
    #[inline]
    pub(crate) fn admits(&self, load: Load) -> bool {
        let held = self.total.held + self.reserved;
        let left = self.credit.max_bytes().saturating_sub(self.total.waiting());
        let may_wait = load.waiting() < left || load.waiting() < self.share();
        // shares shrink when partitions are added, but what a partition holds does not
        let has_share = || load.held < self.share() && held < self.half().saturating_mul(4);
        (may_wait && held < self.half().saturating_mul(3)) || has_share()
    }

    /// Whether waiting records take half of the stream's bytes.
    pub(crate) fn is_crowded_by(&self, waiting: usize) -> bool {
        waiting >= self.half()
    }

    /// The bytes that each partition may hold whatever the others do.
    pub(crate) fn share(&self) -> usize {
        *self.share.get_or_init(|| {
            let partitions = self.registry.matching(|it| Arc::ptr_eq(&it.credit, &self.credit)).len();
            self.half() / partitions.max(1)
        })
    }

    /// Lets the share follow the stream's assignment.
    pub(crate) fn forget_share(&mut self) {
        self.share.take();
    }

    fn half(&self) -> usize {
        self.credit.max_bytes() / 2
    }
}
