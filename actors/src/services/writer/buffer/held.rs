//! Keeps a buffer's records from its writer, so that a simulation can let a commit overtake them, and drops
//! them with their process (feature `testkit`).

use std::sync::Arc;

use super::{Announced, Buffer, Delivery};
use crate::base::sync::lock;

/// A record that is not sent while this value exists. Neither is any other record that the writer has not
/// collected yet, so the order of the records stays.
pub struct HeldRecord {
    buffer: Arc<Buffer>,
    number: u64,
}

impl HeldRecord {
    /// Holds the record of `delivery`. Call this before the writer runs again.
    pub(crate) fn new(buffer: &Arc<Buffer>, delivery: &Delivery) -> Self {
        lock(&buffer.state).held_records += 1;
        Self { buffer: Arc::clone(buffer), number: delivery.number }
    }

    /// Drops the record without an outcome, as the end of its process would.
    pub fn discard(self) {
        self.buffer.cancel(self.number);

        // a flush of another process may have waited only for this record
        self.buffer.changed.notify_waiters();
    }
}

impl Drop for HeldRecord {
    fn drop(&mut self) {
        lock(&self.buffer.state).held_records -= 1;
        self.buffer.writer.do_send(Announced::NOW);
    }
}

impl Buffer {
    /// Drops all open records without an outcome, as the end of their process would.
    pub(crate) fn discard_all(&self) {
        let state = lock(&self.state);
        let numbers = state.unsettled.first()..state.unsettled.next();
        drop(state);

        numbers.for_each(|number| self.cancel(number));
    }
}
