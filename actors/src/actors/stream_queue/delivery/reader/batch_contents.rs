//! Collects the unparsed records of the batch that one call or pull receives, from one or more producer
//! batches. If a batch ends at an unreadable record, the next pull returns that error, even a pull of a
//! single record.

use std::ops::Range;
use std::sync::Arc;

use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::records::RecordCursor;

use super::{ChunkReader, OpenBatch, ReadStep, next_unusual};
use crate::data::record::SharedBatch;
use crate::data::record::batch::{BatchContents, Segment};
use crate::data::record::decoder::DecodeError;
use crate::data::record::findings::{BatchEnd, BatchFindings};
use crate::data::registry::{Gate, NO_OFFSET};

/// A batch ends early once it holds this many decompressed bytes.
const MAX_BATCH_BYTES: usize = 4 << 20;

/// A batch that is delivered but not yet acknowledged.
pub(super) struct HeldBatch {
    pub(super) first: i64,
    /// The end as it was collected. An undecodable record can make the batch [end](Self::end) earlier.
    whole: BatchEnd,
    /// Includes the records' framing.
    bytes: u64,
    /// The unreadable or undecodable records that the batch's iterators have met. Shared with the delivered
    /// batch.
    findings: Arc<BatchFindings>,
}

impl HeldBatch {
    /// Where the batch ends. Must not be called while the handler has it.
    pub(super) fn end(&self) -> BatchEnd {
        self.findings.settle().unwrap_or(self.whole)
    }
}

/// A batch under construction.
struct CollectedBatch {
    segments: Vec<Segment>,
    /// The offset after the batch, which also lies past any producer batches that were filtered out.
    next: i64,
    records: u32,
    bytes: usize,
}

impl ChunkReader {
    /// Delivers up to `max_records` records together; otherwise like [`step`](Self::step).
    pub(crate) fn step_batch<T>(
        &mut self,
        decompressor: &mut Decompressor,
        max_records: u32,
        deliver: impl FnOnce(BatchContents) -> T,
    ) -> ReadStep<T> {
        if let Some(error) = self.pending_error.take() {
            return self.unreadable(&error);
        }

        match self.gate_guard.open() {
            Gate::Open if self.is_turn_over() => return ReadStep::TurnOver,
            Gate::Open => {}
            Gate::Fenced => return ReadStep::Fenced,
            Gate::Closed | Gate::Halted => return ReadStep::Closed,
        }

        // Single records may have been pulled since the last batch.
        self.from = self.from.max(self.chunk.partition.positions.acked());

        // After a batch has outlasted its transaction, the stream forms shorter ones for a while.
        let unit_limit = self.chunk.partition.credit.unit_limit.records();
        let max_records = unit_limit.min(max_records as usize) as u32;
        let Some(collected) = self.collect_deliverable(decompressor, max_records) else {
            return ReadStep::TurnOver;
        };
        let CollectedBatch { segments, next, records, bytes } = collected;
        let first = self.from;

        if records == 0 {
            self.advance_to(next);
            return match self.pending_error.take() {
                Some(error) => self.unreadable(&error),
                None => ReadStep::End,
            };
        }

        self.turn.start();
        self.chunk.partition.positions.advance_delivered(next);

        let findings = Arc::default();
        self.held_batch = Some(HeldBatch {
            first,
            whole: BatchEnd { next, records },
            bytes: bytes as u64,
            findings: Arc::clone(&findings),
        });

        if first == self.stop_before {
            self.stop_before = NO_OFFSET;
            return ReadStep::FailedBefore;
        }

        let contents = BatchContents { segments, first, next, records, findings, is_undecoded: false };
        ReadStep::Delivered(deliver(contents))
    }

    /// Collects a batch that contains no record that is given up. Returns `None` if the partition must first
    /// wait for its output, such as that record's dead letter.
    ///
    /// For example, record 5 of 0 to 9 is given up. One call returns 0 to 4. The next acknowledges 5, and
    /// returns 6 to 9.
    fn collect_deliverable(
        &mut self,
        decompressor: &mut Decompressor,
        mut max_records: u32,
    ) -> Option<CollectedBatch> {
        loop {
            let is_retry = self.from == self.failed_batch.offset;
            let limit = if is_retry { max_records.min(self.failed_batch.records) } else { max_records };
            let collected = self.collect(decompressor, limit);

            let omitted = self.next_omitted;
            if collected.next <= omitted {
                return Some(collected);
            }

            // The batch can stay if all its records precede the omitted one. It can also stay if an
            // unreadable record comes first, because no iterator gets past that.
            let before = self.records_between(decompressor, self.from, omitted);
            if before.records.len() >= collected.records as usize || before.end < omitted {
                return Some(collected);
            }

            // Collect again: a batch that ends before the omitted record, or one that begins after it.
            if before.records.is_empty() {
                let is_given_up = self.chunk.omits(omitted, &mut self.next_omitted);
                if is_given_up {
                    self.from = self.from.max(omitted + 1);
                    self.advance_to(self.from);
                }
            } else {
                max_records = before.records.len() as u32;
            }
            self.restart_at(self.from);

            if self.chunk.partition.positions.is_full() {
                return None;
            }
        }
    }

    /// Takes whole producer batches while they fit. Splits one only if it exceeds the limit by itself.
    fn collect(&mut self, decompressor: &mut Decompressor, max_records: u32) -> CollectedBatch {
        let mut collected = CollectedBatch { segments: Vec::new(), next: self.from, records: 0, bytes: 0 };

        while collected.records < max_records && collected.bytes < MAX_BATCH_BYTES {
            let Some(OpenBatch { batch, cursor, .. }) = self.open_batch.take() else {
                let has_decoded = self.decode_next(decompressor, &mut collected.next);
                if has_decoded {
                    continue;
                }
                break;
            };

            let records = remaining_records(&cursor, &batch, self.from);
            let room = max_records - collected.records;
            if records <= room {
                collected.next = batch.batch.next_offset;
                collected.add(batch, cursor, records);
            } else if collected.records == 0 {
                self.collect_prefix(batch, cursor, room, &mut collected);
                break;
            } else {
                self.open_batch = Some(OpenBatch::new(batch, cursor));
                break;
            }
        }
        collected
    }

    /// Decodes one producer batch, and opens it or, if it is filtered out, advances `next` past it. Returns
    /// `false` at the end of the chunk or on an error.
    fn decode_next(&mut self, decompressor: &mut Decompressor, next: &mut i64) -> bool {
        match self.batches.next_batch(decompressor) {
            Some(Ok(batch)) if self.admit(&batch) => {
                let cursor = batch.records();
                let claim = Arc::clone(&self.chunk.partition);
                let batch = SharedBatch::new(batch, claim.into());
                self.open_batch = Some(OpenBatch::new(batch, cursor));
                true
            }
            Some(Ok(batch)) => {
                *next = batch.next_offset.max(*next);
                true
            }
            Some(Err(error)) => {
                self.pending_error = Some(error);
                false
            }
            None => {
                *next = self.chunk.next_offset;
                false
            }
        }
    }

    /// Takes the next `max_records` records of a producer batch, and leaves it open for the others.
    fn collect_prefix(
        &mut self,
        batch: Arc<SharedBatch>,
        mut cursor: RecordCursor,
        max_records: u32,
        collected: &mut CollectedBatch,
    ) {
        let start = cursor.clone();
        let mut records = 0;
        while records < max_records {
            match cursor.next_usual() {
                Some(_) => {}
                None => match next_unusual(&mut cursor) {
                    Ok(Some(_)) => {}
                    Ok(None) => break,
                    Err(error) => {
                        self.pending_error = Some(error);
                        break;
                    }
                },
            }
            records += 1;
        }

        collected.next = match &self.pending_error {
            Some(error) => error.offset,
            None => cursor.position(),
        };
        collected.add(Arc::clone(&batch), start, records);

        // Nothing past an error is read.
        self.open_batch =
            if self.pending_error.is_none() { Some(OpenBatch::new(batch, cursor)) } else { None };
    }

    /// Acknowledges the delivered batch up to any unreadable or undecodable record, and returns its number of
    /// records.
    ///
    /// For example, 0 to 9 were collected, and the handler's iterator has ended before the undecodable
    /// record 5. The handler's `Ok` then covers only 0 to 4, and the next batch begins at 5.
    pub(crate) fn ack_batch(&mut self) -> u32 {
        let Some(batch) = self.held_batch.take() else { return 0 };
        let BatchEnd { next, records } = batch.end();
        let bytes = batch.bytes * u64::from(records) / u64::from(batch.whole.records);

        if next < batch.whole.next {
            self.resume_at(next);
        } else if let Some(unreadable) = batch.findings.fault.get() {
            self.restart_at(unreadable.offset);
            self.advance_to(unreadable.offset);
            self.pending_error = Some(unreadable.clone());
            self.open_batch = None;
        } else {
            self.chunk.partition.positions.ack(next);
            self.from = self.from.max(next);
        }

        self.chunk.partition.positions.count_all(records.into(), bytes);
        records
    }

    /// Returns the offsets that have failed: those of the whole batch, or only the `blamed` one, in which
    /// case the records before it are acknowledged. An offset outside the batch blames nothing.
    pub(crate) fn fail_batch(&mut self, blamed: Option<i64>) -> Option<Range<i64>> {
        let batch = self.held_batch.as_ref()?;
        let offsets = batch.first..batch.end().next;

        match blamed {
            Some(offset) if offsets.contains(&offset) => {
                self.advance_to(offset);
                Some(offset..offset + 1)
            }
            _ => Some(offsets),
        }
    }

    /// The decode error at which the handler stopped iterating over the delivered batch.
    pub(crate) fn stopped_at(&self) -> Option<DecodeError> {
        self.held_batch.as_ref()?.findings.stopped_at()
    }

    /// The error of a decoder that was not ready, if the handler has met one in the delivered batch.
    pub(crate) fn not_ready(&self) -> Option<DecodeError> {
        self.held_batch.as_ref()?.findings.not_ready.get().cloned()
    }

    /// Acknowledges the records before `offset`, and redelivers from there.
    pub(crate) fn resume_at(&mut self, offset: i64) {
        self.held_batch = None;
        self.advance_to(offset);
        self.restart_at(offset);
    }
}

impl CollectedBatch {
    fn add(&mut self, batch: Arc<SharedBatch>, cursor: RecordCursor, records: u32) {
        if records == 0 {
            return;
        }

        // The records are not parsed, so their size is estimated as their share of the payload.
        let all_records = batch.batch.record_count.max(1);
        self.bytes += cursor.payload().len() * records as usize / all_records as usize;
        self.records += records;
        self.segments.push(Segment { batch, cursor, records });
    }
}

/// How many records the cursor will yield. The header's count also includes records before `from`.
fn remaining_records(cursor: &RecordCursor, batch: &SharedBatch, from: i64) -> u32 {
    if batch.batch.base_offset >= from {
        return cursor.remaining();
    }

    let mut ahead = cursor.clone();
    match ahead.next() {
        // An unreadable record counts too, so that an iterator reaches and reports it.
        Some(_) => ahead.remaining() + 1,
        None => 0,
    }
}
