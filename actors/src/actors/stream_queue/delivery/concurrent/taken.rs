//! A record that has been read from its chunk and has not finished.

use std::sync::Arc;

use crate::actors::stream_queue::delivery::in_flight::{Attempts, Extent, Origin};
use crate::actors::stream_queue::doubt::CallStart;
use crate::data::record::Record;
use crate::data::registry::OwnedPartition;

/// A record in flight. The driver keeps it in a box, because it moves often.
pub(super) struct Taken {
    pub(super) record: Record,
    pub(super) origin: Origin,
    /// The index of its partition's window in `Windows`.
    pub(super) window: usize,
    /// The number that is derived from its key, if records of one key must stay in order.
    pub(super) lane: Option<u64>,
    /// The memory that the record is charged with.
    pub(super) weight: usize,
    pub(super) attempts: Attempts,
    /// The start of its last call.
    pub(super) call_start: CallStart,
}

impl Taken {
    #[inline]
    pub(super) fn claim(&self) -> &Arc<OwnedPartition> {
        self.record.claim().expect("a stream reads its records under a claim")
    }

    #[inline]
    pub(super) fn extent(&self) -> Extent {
        Extent { origin: self.origin, first: self.record.offset(), records: 1 }
    }

    /// Gives the record its own memory for its next attempt, so that it does not keep its run while it waits.
    pub(super) fn copy_for_next_attempt(&mut self) {
        self.record = self.record.copied(self.claim());
    }
}
