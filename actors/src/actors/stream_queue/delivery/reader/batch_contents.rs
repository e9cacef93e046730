//! Collects the records of a pulled batch, from one or more producer batches.

use std::sync::Arc;

use kafka_troupe_proto::kafka::compression::Decompressor;

use super::{ChunkReader, OpenBatch, ReadStep, for_each_record, next_unusual};
use crate::data::record::Record;
use crate::data::record::batch::{MAX_BATCH_BYTES, RecordBatch, Segment};

/// A batch that is delivered but not yet acknowledged.
pub(super) struct HeldBatch {
    pub(super) first: i64,
    /// The offset after the last record.
    next: i64,
    records: usize,
    /// The bytes of the keys and values.
    bytes: u64,
}

impl ChunkReader {
    /// Delivers up to `max_records` records together; otherwise like [`step`](Self::step).
    pub(crate) fn step_batch<T>(
        &mut self,
        decompressor: &mut Decompressor,
        max_records: usize,
        deliver: impl FnOnce(RecordBatch) -> T,
    ) -> ReadStep<T> {
        // The first record passes all checks of a single one.
        let first = match self.step(decompressor, Segment::of) {
            ReadStep::Delivered(first) => first,
            ReadStep::FailedBefore => return ReadStep::FailedBefore,
            ReadStep::HeldBack => return ReadStep::HeldBack,
            ReadStep::Fenced => return ReadStep::Fenced,
            ReadStep::Closed => return ReadStep::Closed,
            ReadStep::Failed(error) => return ReadStep::Failed(error),
            ReadStep::TurnOver => return ReadStep::TurnOver,
            ReadStep::End => return ReadStep::End,
        };
        self.held_record = None;

        // After a batch has outlasted its transaction, the stream forms shorter ones for a while.
        let max_records = max_records.min(self.chunk.partition.credit.unit_limit.records());

        let raw = first.records[0];
        let mut held = HeldBatch { first: raw.offset, next: raw.offset + 1, records: 1, bytes: raw.size() };
        let mut segments = vec![first];
        self.collect(decompressor, max_records, &mut segments, &mut held);

        self.chunk.partition.positions.advance_delivered(held.next);
        self.held_batch = Some(held);
        ReadStep::Delivered(deliver(RecordBatch::plain(segments)))
    }

    /// Adds records until the batch is full, or the chunk ends. Acknowledges nothing.
    ///
    /// The batch also ends before a record that is unreadable or may be given up. The reader then returns to
    /// the batch's end, so that the next step meets that record.
    fn collect(
        &mut self,
        decompressor: &mut Decompressor,
        max_records: usize,
        segments: &mut Vec<Segment>,
        held: &mut HeldBatch,
    ) {
        while held.records < max_records && held.bytes < MAX_BATCH_BYTES as u64 {
            let Some(OpenBatch { batch, cursor, .. }) = &mut self.open_batch else {
                match self.batches.next_batch(decompressor) {
                    Some(Ok(batch)) if self.admit(&batch) => self.open(batch),
                    Some(Ok(_)) => {}
                    Some(Err(_)) => return self.restart_at(held.next),
                    None => return,
                }
                continue;
            };

            let next = match cursor.next_usual() {
                Some(raw) => Ok(Some(raw)),
                None => next_unusual(cursor),
            };
            let raw = match next {
                Ok(Some(raw)) if raw.offset < self.next_omitted => raw,
                Ok(Some(_)) | Err(_) => return self.restart_at(held.next),
                Ok(None) => {
                    self.open_batch = None;
                    continue;
                }
            };

            match segments.last_mut() {
                Some(last) if Arc::ptr_eq(&last.batch, batch) => last.records.push(raw),
                _ => segments.push(Segment { batch: Arc::clone(batch), records: vec![raw] }),
            }
            held.next = raw.offset + 1;
            held.records += 1;
            held.bytes += raw.size();
        }
    }

    /// The offsets of the records of the unacknowledged delivery. Those of a batch are read again.
    pub(crate) fn offsets_held(&self, decompressor: &mut Decompressor) -> Vec<i64> {
        let Some(held) = &self.held_batch else { return Vec::from_iter(self.first_held()) };

        let mut offsets = Vec::with_capacity(held.records);
        let note = |record: Record| offsets.push(record.offset());
        for_each_record(&self.chunk, &self.options, decompressor, held.first..held.next, note);
        offsets
    }

    /// Acknowledges the delivered batch, and returns its number of records.
    pub(crate) fn ack_batch(&mut self) -> u32 {
        let Some(HeldBatch { next, records, bytes, .. }) = self.held_batch.take() else { return 0 };

        self.chunk.partition.positions.ack(next);
        self.chunk.partition.positions.count_all(records as u64, bytes);
        u32::try_from(records).unwrap_or(u32::MAX)
    }
}
