//! A run of records on its way into a batch.

use kafka_troupe_proto::TopicPartition;
use tokio::time::Instant;

use crate::actors::stream_queue::FailedWith;
use crate::actors::stream_queue::delivery::in_flight::{Attempts, Intake, RecordRun};
use crate::actors::stream_queue::doubt::CallStart;
use crate::data::record::HandlerError;

/// The [`QueuedRun::limit`] of records whose batches have never failed.
pub(super) const UNLIMITED: usize = usize::MAX;

/// A run, with what decides about its next batch.
pub(super) struct QueuedRun {
    pub(super) run: RecordRun,
    /// When the records stop waiting for others. Without a deadline they are due.
    pub(super) deadline: Option<Instant>,
    /// The most records of a batch that includes any of these. It is lowered whenever such a batch fails.
    pub(super) limit: usize,
    /// How many such batches in a row have had a transient error.
    pub(super) transient_failures: u32,
    /// The failures of a run with one record.
    pub(super) attempts: Attempts,
    /// An error of that record alone, which meets the policy once the partition's earlier records are
    /// handled.
    pub(super) error: Option<HandlerError>,
    /// The start of the last call whose first run this was.
    pub(super) call_start: CallStart,
}

/// A run that is split around a record that has failed.
pub(super) struct SplitAtFailure {
    pub(super) earlier: Option<QueuedRun>,
    pub(super) failed: QueuedRun,
    pub(super) later: Option<QueuedRun>,
}

impl QueuedRun {
    pub(super) fn new(run: RecordRun, deadline: Instant) -> Self {
        Self {
            run,
            deadline: Some(deadline),
            limit: UNLIMITED,
            transient_failures: 0,
            attempts: Attempts::default(),
            error: None,
            call_start: CallStart::default(),
        }
    }

    pub(super) fn partition(&self) -> &TopicPartition {
        &self.run.claim.topic_partition
    }

    pub(super) fn len(&self) -> usize {
        self.run.size().records
    }

    /// Keeps the first `count` records, which must be at least 1, and returns the others if there are any.
    pub(super) fn split_off(&mut self, count: usize, intake: &mut Intake) -> Option<Self> {
        if count >= self.len() {
            return None;
        }

        let run = self.run.split_off(count);
        intake.claims.split(self.run.extent(), run.range().start);
        Some(Self { run, error: None, attempts: self.attempts.clone(), ..*self })
    }

    /// Separates the record at `index`, which has failed, so that it is handled alone.
    pub(super) fn blame(mut self, index: usize, error: HandlerError, intake: &mut Intake) -> SplitAtFailure {
        let later = self.split_off(index + 1, intake);
        let after_earlier = if index > 0 { self.split_off(index, intake) } else { None };

        let mut split = match after_earlier {
            Some(failed) => SplitAtFailure { earlier: Some(self), failed, later },
            None => SplitAtFailure { earlier: None, failed: self, later },
        };
        split.failed.limit = 1;
        split.failed.error = Some(error);
        split
    }

    /// Continues with the failure that an earlier handler instance has left for the run's only record.
    pub(super) fn inherit(&mut self, known: &FailedWith) {
        self.limit = known.records.div_ceil(2) as usize;
        self.attempts = Attempts::inherit(known);
        self.transient_failures = known.transient_batches;
        self.deadline = None;
    }

    /// What the next handler instance must know about each record. `fatal_batch` is the length of the run's
    /// batch, if that has ended the handler.
    pub(super) fn for_next_instance(&self, fatal_batch: Option<usize>) -> impl Iterator<Item = FailedWith> {
        // The next instance halves this number. A fatal batch of 8 records returns as batches of 4. Records
        // that already wait with a limit of 4 also report 8, and so keep their limit.
        let records = match fatal_batch {
            Some(length) => length,
            None if self.attempts.failures > 0 => 1,
            None => self.limit.saturating_mul(2),
        };

        // Nothing is reported about records that have never been in a failed batch.
        let reported = if records == UNLIMITED { 0 } else { self.len() };

        self.run.offsets().take(reported).map(move |offset| FailedWith {
            records: u32::try_from(records).unwrap_or(u32::MAX),
            transient_batches: self.transient_failures,
            ..self.attempts.for_next_instance(&self.run.claim, offset, fatal_batch.is_some())
        })
    }
}
