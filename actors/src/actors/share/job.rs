//! The work that passes between a subscription's backlog and its drivers.

use std::ops::Range;

use super::runs::RecordRun;
use crate::actors::stream_queue::CallStart;
use crate::actors::stream_queue::Marks;
use crate::data::record::Record;
use crate::data::record::locked::Locked;

/// One record on its way through a handler.
pub(super) struct Job {
    pub(super) record: Record,
    /// `None` until the record fails or stalls.
    pub(super) history: Option<Box<History>>,
    /// The start of its last call.
    pub(super) call_start: CallStart,
}

/// The earlier attempts at a [`Job`].
#[derive(Default)]
pub(super) struct History {
    pub(super) failures: u32,
    /// What the errors so far mean for the failure policy, such as how many were transient.
    pub(super) marks: Marks,
    /// The record's key among the stalled records of its partition, once it has been reported.
    ///
    /// The entry stays until the job is finished. If it is missing before that, an operator has given the
    /// record up.
    pub(super) stall_id: Option<u64>,
}

impl Job {
    #[inline]
    pub(super) fn new(record: Record, history: Option<Box<History>>) -> Self {
        Self { record, history, call_start: CallStart::default() }
    }

    #[inline]
    pub(super) fn locked(&self) -> &Locked {
        self.record.locked().expect("a backlog has only locked records")
    }

    pub(super) fn offsets(&self) -> Range<i64> {
        self.record.offset()..self.record.offset() + 1
    }

    pub(super) fn stall_id(&self) -> Option<u64> {
        self.history.as_ref()?.stall_id
    }
}

/// What the backlog knows of an unfinished [`Job`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JobState {
    /// The record has no [`Stop`](super::Stop), or that has been lifted.
    Runnable,
    Stopped,
    /// An operator has skipped the record or written its dead letter, so it already has its acknowledgement.
    GivenUp,
}

/// What a driver takes from the backlog, or puts back.
pub(super) enum Work {
    New(RecordRun),
    Again(Job),
}

impl Work {
    pub(super) fn records(&self) -> usize {
        match self {
            Self::New(run) => run.records.len(),
            Self::Again(_) => 1,
        }
    }
}
