//! What the iterators of a batch have found, which they share with its stream.
//!
//! A batch ends before its first undecodable record, unless it begins with that record. A handler therefore confirms
//! the earlier records itself, and receives none of them twice. Records are decoded lazily, so the end is decided by
//! whoever needs it first: an iterator, a call for the batch's length, or the stream when the handler has answered.

use std::sync::{Mutex, OnceLock};

use kafka_troupe_proto::kafka::records::RecordsError;

use crate::base::sync::lock;
use crate::data::record::decoder::DecodeError;

#[derive(Default)]
pub(crate) struct Findings {
    /// The error of the first unreadable record.
    pub(crate) fault: OnceLock<RecordsError>,
    /// Holds `None` once the batch is known to keep all its records.
    cut: OnceLock<Option<End>>,
    /// The last item of an iterator that the handler has not advanced since.
    stopped_at: Mutex<Option<DecodeError>>,
    /// The error of a decoder that was not ready, if the handler has received one. No result acknowledges that record.
    pub(crate) not_ready: OnceLock<DecodeError>,
}

/// Where a batch ends.
#[derive(Clone, Copy)]
pub(crate) struct End {
    pub(crate) next: i64,
    pub(crate) records: u32,
}

impl Findings {
    pub(super) fn is_settled(&self) -> bool {
        self.cut.get().is_some()
    }

    /// Returns the early end of the batch, if one was found. Otherwise the batch keeps all its records from now on.
    pub(crate) fn settle(&self) -> Option<End> {
        *self.cut.get_or_init(|| None)
    }

    /// Ends the batch after its first record, which is at `offset`.
    pub(super) fn keep_one(&self, offset: i64) {
        self.cut.get_or_init(|| Some(End { next: offset + 1, records: 1 }));
    }

    /// Whether the batch ends before an undecodable record, which follows this many decoded `records`.
    #[cold]
    pub(super) fn ends_before(&self, error: &DecodeError, records: u32) -> bool {
        let cut = self.cut.get_or_init(|| (records > 0).then_some(End { next: error.offset, records }));
        cut.is_some_and(|end| end.next <= error.offset)
    }

    #[cold]
    pub(super) fn set_stopped_at(&self, error: Option<DecodeError>) {
        if let Some(error) = error.as_ref().filter(|error| error.not_ready().is_some()) {
            self.not_ready.get_or_init(|| error.clone());
        }
        *lock(&self.stopped_at) = error;
    }

    /// The decode error at which the handler left its loop. It is known whatever error type the handler returns.
    pub(crate) fn stopped_at(&self) -> Option<DecodeError> {
        self.not_ready.get().cloned().or_else(|| lock(&self.stopped_at).clone())
    }
}
