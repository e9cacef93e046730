//! Skips or dead-letters failed records. A dead letter is retried until it is stored, and acknowledged only then.

use std::sync::Arc;

use actix::{Actor, Addr};

use super::feed::Feed;
use super::{Driver, FENCED_RETRY};
use crate::dead_letters::{DeadLetterError, DeadLetters};
use crate::record::Record;
use crate::registry::{Gate, Round};
use crate::stream_queue::hold::Hold;
use crate::stream_queue::turn::Wait;
use crate::stream_queue::{DeadLettered, Failure, Skipped, StreamQueue};

/// The dead letters of a record or a batch, which are written one after the other.
pub(super) struct LetterJob {
    letters: DeadLetters,
    topic: Arc<str>,
    /// `failure.offset` is the next record to write.
    failure: Failure,
    /// The offset after the last record.
    next: i64,
    /// In a later round the handler gets the records again.
    pub(super) round: Round,
    /// Failed attempts to write the next record.
    tries: u32,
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
        let LetterJob { letters, topic, failure, round, tries, .. } = &mut self.letter_job;
        let partition = Arc::clone(&failure.partition);
        let mut hold = Hold::new(Arc::clone(&partition), *round);
        for (index, record) in records.iter().enumerate() {
            if hold.open() != Gate::Open {
                break;
            }
            failure.offset = record.offset();
            if let Err(error) = letters.write(topic, record, &failure.why, failure.attempts).await {
                self.error = Some(error);
                break;
            }
            queue.do_send(DeadLettered(failure.clone()));
            failure.offset = records.get(index + 1).map_or(next, Record::offset);
            partition.advance_delivered(failure.offset);
            partition.ack(failure.offset);
            (self.written, *tries) = (self.written + 1, 0);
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
            self.queue.do_send(Skipped(Failure { offset: record.offset(), ..failure.clone() }));
        }
        self.failing = None;
        self.go_on_at(next);
        self.tally.add_all(count);
    }

    /// Starts to dead-letter the failed records before `next`.
    pub(super) fn dead_letter(&mut self, letters: DeadLetters, topic: Arc<str>, failure: Failure, next: i64) {
        let Some(round) = self.reader.as_ref().map(|reader| reader.chunk().round()) else { return };
        self.write_letters(LetterJob { letters, topic, failure, next, round, tries: 0 });
    }

    /// Ends the turn; the partition waits until the attempt to write is over.
    pub(super) fn write_letters(&mut self, letter_job: LetterJob) {
        let (records, next) = self.failed_records(&letter_job.failure, letter_job.next);
        if records.is_empty() {
            self.failing = None;
            // a resumed turn has delivered nothing yet, and finds out by itself why the records are missing
            if self.reader.as_ref().is_some_and(|reader| reader.first_in_hand().is_some()) {
                self.go_on_at(next);
            }
            return;
        }
        let _wait = Wait::begin(&letter_job.failure.partition, &self.queue);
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
        let (partition, round) = (Arc::clone(&letter_job.failure.partition), letter_job.round);
        let unfinished = self.unfinished.get_mut(&partition.topic_partition);
        let Some(unfinished) = unfinished.filter(|it| Arc::ptr_eq(&it.failed.partition, &partition)) else {
            return;
        };
        if letter_job.failure.offset >= letter_job.next {
            self.unfinished.remove(&partition.topic_partition);
            return;
        }
        let mut delay = FENCED_RETRY;
        if let Some(error) = error {
            letter_job.tries = letter_job.tries.saturating_add(1);
            delay = self.handling.on_failure.pause_after(letter_job.tries);
            tracing::error!(%error, tries = letter_job.tries, ?delay, "a dead letter could not be written; retrying");
        }
        unfinished.letter_job = Some(letter_job);
        self.back_off(partition, round, delay);
    }
}
