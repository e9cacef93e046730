//! Skips or dead-letters failed records. A dead letter is retried until it is stored, and acknowledged only then.

use std::sync::Arc;

use actix::{Actor, Addr};

use super::feed::Feed;
use super::{Driver, FENCED_RETRY};
use crate::actors::stream_queue::hold::Hold;
use crate::actors::stream_queue::letters::PendingLetter;
use crate::actors::stream_queue::turn::Wait;
use crate::actors::stream_queue::{Failure, Skipped, StreamQueue};
use crate::data::record::Record;
use crate::data::registry::{Gate, Round};
use crate::services::dead_letters::DeadLetterError;

/// The dead letters of a record or a batch, which are written one after the other.
pub(super) struct LetterJob {
    /// The next letter to write.
    letter: PendingLetter,
    /// The offset after the last record.
    next: i64,
    /// In a later round the handler gets the records again.
    pub(super) round: Round,
}

/// One attempt to write the letters of a [`LetterJob`].
pub(super) struct Attempt {
    letter_job: LetterJob,
    written: u32,
    error: Option<DeadLetterError>,
    _wait: Wait,
}

impl Attempt {
    /// Writes the records, which end before `next`, until a write fails or the gate shuts. Each is acknowledged only
    /// when its letter is stored.
    async fn run(mut self, records: Vec<Record>, next: i64, queue: Addr<StreamQueue>) -> Self {
        let LetterJob { letter, round, .. } = &mut self.letter_job;
        let partition = Arc::clone(&letter.failure.partition);
        let mut hold = Hold::new(Arc::clone(&partition), *round);
        for (index, record) in records.iter().enumerate() {
            if hold.open() != Gate::Open {
                break;
            }
            letter.failure.offset = record.offset();
            if let Err(error) = letter.write(record, &queue).await {
                self.error = Some(error);
                break;
            }
            letter.report(&queue);
            let after = records.get(index + 1).map_or(next, Record::offset);
            letter.advance(after);
            partition.positions.advance_delivered(after);
            partition.positions.ack(after);
            self.written += 1;
        }
        self
    }
}

impl<H: Actor, F: Feed> Driver<H, F> {
    /// Acknowledges the failed records before `next`, and reports each as skipped.
    pub(super) fn skip(&mut self, failure: Failure, next: i64) {
        let (records, next) = self.failed_records(&failure, next);
        let count = u32::try_from(records.len()).unwrap_or(u32::MAX);
        for record in records {
            failure.partition.give_up(record.offset());
            self.queue.do_send(Skipped(Failure { offset: record.offset(), ..failure.clone() }));
        }
        self.failing = None;
        self.resume_at(next);
        self.tally.add_all(count);
    }

    /// Starts to dead-letter the failed records before `next`.
    pub(super) fn dead_letter(&mut self, letter: PendingLetter, next: i64) {
        let Some(round) = self.reader.as_ref().map(|reader| reader.chunk().round()) else { return };
        self.write_letters(LetterJob { letter, next, round });
    }

    /// Ends the turn; the partition waits until the attempt to write is over.
    pub(super) fn write_letters(&mut self, letter_job: LetterJob) {
        let (records, next) = self.failed_records(&letter_job.letter.failure, letter_job.next);
        if records.is_empty() {
            self.failing = None;
            // a resumed turn has delivered nothing yet, and finds out by itself why the records are missing
            if self.reader.as_ref().is_some_and(|reader| reader.first_held().is_some()) {
                self.resume_at(next);
            }
            return;
        }
        let _wait = Wait::begin(&letter_job.letter.failure.partition, &self.queue);
        let attempt =
            Attempt { letter_job, written: 0, error: None, _wait }.run(records, next, self.queue.clone());
        self.waiting.push(Box::pin(async { Some(attempt.await) }));
        self.end_turn();
    }

    /// Rereads the failed records before `next`. Stops early at an unreadable record, which the reader reports later.
    fn failed_records(&mut self, failure: &Failure, next: i64) -> (Vec<Record>, i64) {
        match &self.reader {
            Some(reader) => reader.records_between(&mut self.decompressor, failure.offset, next),
            None => (Vec::new(), next),
        }
    }

    /// An attempt is over. What it did not write is retried in a later turn, after a backoff.
    pub(super) fn attempted(&mut self, Attempt { mut letter_job, written, error, _wait }: Attempt) {
        self.tally.add_all(written);
        let (partition, round) = (Arc::clone(&letter_job.letter.failure.partition), letter_job.round);
        let unfinished = self.unfinished.get_mut(&partition.topic_partition);
        let Some(unfinished) = unfinished.filter(|it| Arc::ptr_eq(&it.failed.partition, &partition)) else {
            return;
        };
        if letter_job.letter.failure.offset >= letter_job.next {
            self.unfinished.remove(&partition.topic_partition);
            return;
        }
        let delay = error.map_or(FENCED_RETRY, |it| letter_job.letter.failed(&it, &self.handling.on_failure));
        unfinished.letter_job = Some(letter_job);
        self.back_off(partition, round, delay);
    }
}
