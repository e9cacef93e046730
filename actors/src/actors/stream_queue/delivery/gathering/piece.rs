//! A run of records on its way into a batch.

use kafka_troupe_proto::TopicPartition;
use tokio::time::Instant;

use crate::actors::stream_queue::FailedWith;
use crate::actors::stream_queue::delivery::in_flight::{Attempts, Intake, Run};
use crate::data::record::HandlerError;

/// The limit of a piece whose batches have never failed.
pub(super) const UNLIMITED: usize = usize::MAX;

pub(super) struct Piece {
    pub(super) run: Run,
    /// When the records stop waiting for others. Without a deadline they are due.
    pub(super) deadline: Option<Instant>,
    /// The most records of a batch that includes any of these. It is lowered whenever such a batch fails.
    pub(super) limit: usize,
    /// How many such batches in a row have had a transient error.
    pub(super) outages: u32,
    /// The failures of a piece with one record.
    pub(super) attempts: Attempts,
    /// An error of that record alone, which meets the policy once the partition's earlier records are handled.
    pub(super) error: Option<HandlerError>,
}

impl Piece {
    pub(super) fn new(run: Run, deadline: Instant) -> Self {
        Self {
            run,
            deadline: Some(deadline),
            limit: UNLIMITED,
            outages: 0,
            attempts: Attempts::default(),
            error: None,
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
        let run = (count < self.len()).then(|| self.run.split_off(count))?;
        intake.claims.split(self.run.extent(), run.range().start);
        Some(Self { run, error: None, attempts: self.attempts.clone(), ..*self })
    }

    /// Separates the record at `index`, which has failed. Returns the earlier records, that one and the later ones.
    pub(super) fn blame(
        mut self,
        index: usize,
        error: HandlerError,
        intake: &mut Intake,
    ) -> [Option<Self>; 3] {
        let later = self.split_off(index + 1, intake);
        let (earlier, mut failed) = match (index > 0).then(|| self.split_off(index, intake)).flatten() {
            Some(failed) => (Some(self), failed),
            None => (None, self),
        };
        (failed.limit, failed.error) = (1, Some(error));
        [earlier, Some(failed), later]
    }

    /// Continues with the failure that an earlier handler instance has left for the piece's only record.
    pub(super) fn inherit(&mut self, known: &FailedWith) {
        (self.limit, self.attempts, self.deadline) =
            (known.records.div_ceil(2) as usize, Attempts::inherit(known), None);
    }

    /// What the next handler instance must know. `fatal_batch` is the length of the piece's batch, if that has ended the handler.
    pub(super) fn bequeath(&self, fatal_batch: Option<usize>) -> impl Iterator<Item = FailedWith> {
        // the next instance halves this number, and so continues to split the batch
        let records =
            fatal_batch.unwrap_or(if self.attempts.failures > 0 { 1 } else { self.limit.saturating_mul(2) });
        self.run.offsets().filter(move |_| records != UNLIMITED).map(move |offset| FailedWith {
            records: u32::try_from(records).unwrap_or(u32::MAX),
            ..self.attempts.bequeath(&self.run.claim, offset, fatal_batch.is_some())
        })
    }
}
