//! The records that a driver has taken or finished, but that are not with its handler.
//!
//! No other stream can take these records, and no fetcher can acknowledge them, until the slice is *flushed*.
//! Suppose that a driver takes the offsets 0 to 99, finishes 0 to 4, and then awaits offset 5 for a minute.
//! The flush gets 0 to 4 accepted, and leaves 6 to 99 to the other streams.
//!
//! The driver flushes after each time slice. If offset 5 blocks its thread it cannot, so each tick of a
//! fetcher flushes too.

use std::ops::Range;
use std::sync::Arc;

use kafka_troupe_proto::kafka::share_fetch::Ack;

use super::runs::RecordRun;
use crate::data::record::Record;
use crate::data::record::locked::Lock;

/// Consecutive records that need no more work.
pub(super) struct FinishedRange {
    pub(super) lock: Arc<Lock>,
    pub(super) offsets: Range<i64>,
    pub(super) ack: Ack,
    /// The bytes of their keys and values.
    pub(super) bytes: u64,
}

/// What one driver keeps to itself. Its lock is taken before that of the backlog.
#[derive(Default)]
pub(super) struct Slice {
    /// The records that are taken from the backlog, and have not begun.
    pub(super) run: Option<RecordRun>,
    /// The results that the backlog does not know yet.
    pub(super) finished: Vec<FinishedRange>,
}

impl Slice {
    pub(super) fn has_records(&self) -> bool {
        self.run.as_ref().is_some_and(|run| !run.records.is_empty())
    }

    /// Removes the first record that has not begun.
    #[inline]
    pub(super) fn next_record(&mut self) -> Option<Record> {
        let run = self.run.as_mut()?;
        let raw = run.records.pop_front()?;

        Some(Record::new(Arc::clone(&run.batch), raw))
    }

    /// Notes the result of a record, and joins it to the previous one if both fit one acknowledgement.
    #[inline]
    pub(super) fn finish(&mut self, lock: &Arc<Lock>, offsets: Range<i64>, ack: Ack, bytes: u64) {
        if let Some(last) = self.finished.last_mut()
            && last.offsets.end == offsets.start
            && last.ack == ack
            && Arc::ptr_eq(&last.lock, lock)
        {
            last.offsets.end = offsets.end;
            last.bytes += bytes;
        } else {
            self.finished.push(FinishedRange { lock: Arc::clone(lock), offsets, ack, bytes });
        }
    }
}
