//! What the iterators of a batch have found, which they share with its stream.
//!
//! A batch ends before its first undecodable record, unless it begins with that record. A handler therefore
//! confirms the earlier records itself, and receives none of them twice. Records are decoded lazily, so the
//! end is decided by whoever needs it first: an iterator, a call for the batch's length, or the stream when
//! the handler has answered.
//!
//! The records 10 to 19 are fetched, and 13 cannot be decoded. The handler receives 10 to 12, and its `Ok`
//! acknowledges only those. The next batch begins with 13, and yields the error.

use std::sync::{Mutex, OnceLock};

use kafka_troupe_proto::kafka::records::RecordsError;

use crate::base::sync::lock;
use crate::data::record::decoder::DecodeError;

/// The state that one batch shares with its iterators and its stream.
#[derive(Default)]
pub(crate) struct BatchFindings {
    /// The error of the first unreadable record.
    pub(crate) fault: OnceLock<RecordsError>,
    /// Set once, by whoever decides where the batch ends. Holds `None` if the batch keeps all its records.
    early_end: OnceLock<Option<BatchEnd>>,
    /// The error that an iterator has last yielded, until the handler advances that iterator.
    stopped_at: Mutex<Option<DecodeError>>,
    /// The error of a decoder that was not ready, if the handler has received one. No result acknowledges
    /// that record.
    pub(crate) not_ready: OnceLock<DecodeError>,
}

/// Where a batch ends.
#[derive(Clone, Copy)]
pub(crate) struct BatchEnd {
    /// The offset after the batch.
    pub(crate) next: i64,
    /// The number of records in the batch.
    pub(crate) records: u32,
}

impl BatchFindings {
    pub(super) fn is_end_decided(&self) -> bool {
        self.early_end.get().is_some()
    }

    /// Decides where the batch ends, and returns the early end if one was found. Otherwise the batch keeps
    /// all its records from now on. This is unrelated to a claim's settled position.
    pub(crate) fn settle(&self) -> Option<BatchEnd> {
        *self.early_end.get_or_init(|| None)
    }

    /// Ends the batch after its first record, which is at `offset`.
    pub(super) fn keep_one(&self, offset: i64) {
        self.early_end.get_or_init(|| Some(BatchEnd { next: offset + 1, records: 1 }));
    }

    /// Ends the batch before an undecodable record, unless that is its first or the end is already decided.
    /// Returns whether the record lies after the batch's end.
    #[cold]
    pub(super) fn ends_before(&self, error: &DecodeError, decoded_before: u32) -> bool {
        let before_error = BatchEnd { next: error.offset, records: decoded_before };
        let proposed = if decoded_before > 0 { Some(before_error) } else { None };

        let early_end = self.early_end.get_or_init(|| proposed);
        early_end.is_some_and(|end| end.next <= error.offset)
    }

    #[cold]
    pub(super) fn set_stopped_at(&self, error: Option<DecodeError>) {
        if let Some(error) = &error
            && error.not_ready().is_some()
        {
            self.not_ready.get_or_init(|| error.clone());
        }

        *lock(&self.stopped_at) = error;
    }

    /// The decode error at which the handler left its loop. It is known whatever error type the handler
    /// returns.
    pub(crate) fn stopped_at(&self) -> Option<DecodeError> {
        match self.not_ready.get() {
            Some(error) => Some(error.clone()),
            None => lock(&self.stopped_at).clone(),
        }
    }
}
