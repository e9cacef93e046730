//! Iterates over the records of a chunk in runs, without acknowledging them.

use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::records::{
    RawRecord, RecordBatch, RecordBatches, RecordCursor, RecordsError, TransactionFilter,
};

use super::claims::Origin;
use super::run::{RecordRun, Size, Storage, bytes_of};
use crate::actors::stream_queue::turns::turn::Turn;
use crate::base::clock::Tick;
use crate::data::record::{ConsumeError, ReadOptions, why_unreadable};
use crate::data::registry::FetchedChunk;

/// The most records of a run. A split of a run costs time in proportion.
const LONGEST_RUN: usize = 256;

/// A chunk that is being read.
pub(super) struct ChunkCursor {
    pub(super) chunk: FetchedChunk,
    pub(super) origin: Origin,
    turn: Turn,
    /// The producer batches that are not decoded yet.
    batches: RecordBatches,
    /// Set under `read_committed`.
    filter: Option<TransactionFilter>,
    /// The first offset that is still to be delivered.
    from: i64,
    /// The next offset whose record may be given up, and so is not to be delivered.
    next_omitted: i64,
    open_batch: Option<OpenBatch>,
    /// The record or the error that has ended the last run. It comes before the rest of `open_batch`.
    peeked: Option<Result<RawRecord, RecordsError>>,
}

/// The decoded producer batch that is being read.
struct OpenBatch {
    batch: RecordBatch,
    cursor: RecordCursor,
}

/// What comes next in a chunk.
pub(super) enum ChunkItem {
    Run(RecordRun),
    /// No deliverable record remains before this offset.
    Skipped(i64),
    /// The rest cannot be read.
    Unreadable(ConsumeError),
    /// The chunk ends at this offset.
    End(i64),
}

impl ChunkCursor {
    pub(super) fn new(chunk: FetchedChunk, origin: Origin, from: i64, options: &ReadOptions) -> Self {
        // `batches` includes the control batches before `from`, because the filter must see where
        // transactions end.
        let filter = options.read_committed.then(|| TransactionFilter::new(chunk.aborted.clone()));
        let batches = RecordBatches::new(chunk.records.clone(), from, options.decode);
        let next_omitted = chunk.partition.next_omitted(from);

        Self {
            chunk,
            origin,
            turn: Turn::new(),
            batches,
            filter,
            from,
            next_omitted,
            open_batch: None,
            peeked: None,
        }
    }

    /// Whether the turn's time is over, or its partition has too much output.
    #[inline]
    pub(super) fn is_turn_over_at(&self, now: Tick) -> bool {
        self.turn.is_over_at(now) || self.chunk.partition.positions.is_full()
    }

    /// Reads the next item. A run exceeds `limit` only if it is a single record.
    pub(super) fn next(
        &mut self,
        decompressor: &mut Decompressor,
        limit: Size,
        storage: Storage,
    ) -> ChunkItem {
        loop {
            let Some(OpenBatch { batch, cursor }) = &mut self.open_batch else {
                match self.batches.next_batch(decompressor) {
                    Some(Ok(batch)) if self.admit(&batch) => {
                        self.chunk.partition.note_decoded(&batch);
                        let cursor = batch.records();
                        self.open_batch = Some(OpenBatch { batch, cursor });
                        self.turn.start();
                    }
                    Some(Ok(batch)) => return self.skip_to(batch.next_offset),
                    Some(Err(error)) => return self.unreadable(&error),
                    None => return ChunkItem::End(self.chunk.next_offset),
                }
                continue;
            };

            // Find the run's first record.
            let next = match self.peeked.take() {
                Some(peeked) => Some(peeked),
                None => next_unusual(cursor),
            };
            let first = match next {
                Some(Ok(raw)) if raw.offset < self.from => continue,
                Some(Ok(raw)) => raw,
                Some(Err(error)) => return self.unreadable(&error),
                None => {
                    let next_offset = batch.next_offset;
                    self.open_batch = None;
                    return self.skip_to(next_offset);
                }
            };

            if first.offset >= self.next_omitted {
                let is_given_up = self.chunk.omits(first.offset, &mut self.next_omitted);
                if is_given_up {
                    return self.skip_to(first.offset + 1);
                }
            }

            let mut bytes = bytes_of(&first, &batch.payload);
            let mut from = first.offset + 1;
            let max_records = limit.records.min(LONGEST_RUN).min(cursor.remaining() as usize + 1);
            let mut records = Vec::with_capacity(max_records);
            records.push(first);

            // Add records while they fit, their offsets rise, and none of them may be given up.
            while records.len() < max_records {
                let raw = match cursor.next_usual() {
                    Some(raw) => raw,
                    None => match next_unusual(cursor) {
                        Some(Ok(raw)) => raw,
                        end => {
                            self.peeked = end;
                            break;
                        }
                    },
                };

                let with_next = bytes + bytes_of(&raw, &batch.payload);
                if with_next > limit.bytes || !(from..self.next_omitted).contains(&raw.offset) {
                    self.peeked = Some(Ok(raw));
                    break;
                }

                bytes = with_next;
                from = raw.offset + 1;
                records.push(raw);
            }

            self.from = from;
            let run = RecordRun::new(batch, records, bytes, &self.chunk.partition, self.origin, storage);
            return ChunkItem::Run(run);
        }
    }

    fn skip_to(&mut self, next: i64) -> ChunkItem {
        self.from = self.from.max(next);
        ChunkItem::Skipped(next)
    }

    #[cold]
    fn unreadable(&self, error: &RecordsError) -> ChunkItem {
        let partition = &self.chunk.partition.topic_partition;
        let why = why_unreadable(&error.problem);
        ChunkItem::Unreadable(ConsumeError::new(partition, error.offset, error.resume_at, why))
    }

    /// Shows a producer batch to the transaction filter, which must see each one. Returns whether it is to be
    /// read.
    fn admit(&mut self, batch: &RecordBatch) -> bool {
        let is_visible = self.filter.as_mut().is_none_or(|filter| filter.admits(batch));
        is_visible && batch.next_offset > self.from
    }
}

/// The slow path, which also reads what [`RecordCursor::next_usual`] does not, such as legacy formats and
/// errors.
#[inline(never)]
fn next_unusual(cursor: &mut RecordCursor) -> Option<Result<RawRecord, RecordsError>> {
    cursor.next()
}
