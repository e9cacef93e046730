//! Iterates over the records of a chunk in runs, without acknowledging them.

use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::records::{
    RawRecord, RecordBatch, RecordBatches, RecordCursor, RecordsError, TransactionFilter,
};

use super::claims::Origin;
use super::run::{Run, Size, bytes_of};
use crate::actors::stream_queue::queue::turn::Turn;
use crate::data::record::{ConsumeError, ReadOptions, why_unreadable};
use crate::data::registry::FetchedChunk;

/// The most records of a run. A split of a run costs time in proportion.
const LONGEST_RUN: usize = 256;

/// A chunk that is being read.
pub(super) struct Walk {
    pub(super) chunk: FetchedChunk,
    pub(super) origin: Origin,
    pub(super) turn: Turn,
    batches: RecordBatches,
    /// Set under `read_committed`.
    filter: Option<TransactionFilter>,
    /// The first offset that is still to be delivered.
    from: i64,
    /// The next offset whose record may be given up.
    omitted: i64,
    current: Option<(RecordBatch, RecordCursor)>,
    /// What has ended the last run.
    ahead: Option<Result<RawRecord, RecordsError>>,
}

/// What comes next in a chunk.
pub(super) enum Walked {
    Run(Run),
    /// No deliverable record remains before this offset.
    Passed(i64),
    /// The rest cannot be read.
    Failed(ConsumeError),
    /// The chunk ends at this offset.
    End(i64),
}

impl Walk {
    pub(super) fn new(chunk: FetchedChunk, origin: Origin, from: i64, options: &ReadOptions) -> Self {
        let filter = options.read_committed.then(|| TransactionFilter::new(chunk.aborted.clone()));
        // includes control batches before `from`: the filter must see where transactions end
        let batches = RecordBatches::new(chunk.records.clone(), from, options.decode);
        let omitted = chunk.partition.next_omitted(from);
        Self { chunk, origin, turn: Turn::new(), batches, filter, from, omitted, current: None, ahead: None }
    }

    /// A run exceeds `most` only if it is a single record.
    pub(super) fn next(&mut self, decompressor: &mut Decompressor, most: Size) -> Walked {
        loop {
            let Some((batch, cursor)) = &mut self.current else {
                match self.batches.next_batch(decompressor) {
                    Some(Ok(batch)) if self.is_wanted(&batch) => {
                        let cursor = batch.records();
                        self.current = Some((batch, cursor));
                        self.turn.start();
                    }
                    Some(Ok(batch)) => return self.pass(batch.next_offset),
                    Some(Err(error)) => return self.failed(&error),
                    None => return Walked::End(self.chunk.next_offset),
                }
                continue;
            };
            let first = match self.ahead.take().or_else(|| next_unusual(cursor)) {
                Some(Ok(raw)) if raw.offset < self.from => continue,
                Some(Ok(raw)) => raw,
                Some(Err(error)) => return self.failed(&error),
                None => {
                    let next = batch.next_offset;
                    self.current = None;
                    return self.pass(next);
                }
            };
            if first.offset >= self.omitted && self.chunk.omits(first.offset, &mut self.omitted) {
                return self.pass(first.offset + 1);
            }
            let (mut bytes, mut from) = (bytes_of(&first, &batch.payload), first.offset + 1);
            let length = most.records.min(LONGEST_RUN).min(cursor.remaining() as usize + 1);
            let mut records = Vec::with_capacity(length);
            records.push(first);
            while records.len() < length {
                let raw = match cursor.next_usual() {
                    Some(raw) => raw,
                    None => match next_unusual(cursor) {
                        Some(Ok(raw)) => raw,
                        end => {
                            self.ahead = end;
                            break;
                        }
                    },
                };
                let with_next = bytes + bytes_of(&raw, &batch.payload);
                if with_next > most.bytes || !(from..self.omitted).contains(&raw.offset) {
                    self.ahead = Some(Ok(raw));
                    break;
                }
                (bytes, from) = (with_next, raw.offset + 1);
                records.push(raw);
            }
            self.from = from;
            return Walked::Run(Run::copy(batch, records, bytes, (&self.chunk.partition, self.origin)));
        }
    }

    fn pass(&mut self, next: i64) -> Walked {
        self.from = self.from.max(next);
        Walked::Passed(next)
    }

    #[cold]
    fn failed(&self, error: &RecordsError) -> Walked {
        let (partition, why) = (&self.chunk.partition.topic_partition, why_unreadable(&error.problem));
        Walked::Failed(ConsumeError::new(partition, error.offset, error.resume_at, why))
    }

    fn is_wanted(&mut self, batch: &RecordBatch) -> bool {
        self.filter.as_mut().is_none_or(|filter| filter.admits(batch)) && batch.next_offset > self.from
    }
}

#[inline(never)]
fn next_unusual(cursor: &mut RecordCursor) -> Option<Result<RawRecord, RecordsError>> {
    cursor.next()
}
