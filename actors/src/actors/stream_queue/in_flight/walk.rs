//! Iterates over the records of a chunk without acknowledging them.

use std::pin::Pin;
use std::sync::Arc;

use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::records::{
    RecordBatch, RecordBatches, RecordCursor, RecordsError, TransactionFilter,
};
use tokio::time::Sleep;

use super::claims::Origin;
use crate::actors::stream_queue::turn::Turn;
use crate::data::record::{ConsumeError, ReadOptions, Record, SharedBatch, why_unreadable};
use crate::data::registry::FetchedChunk;

/// A chunk that is being read.
pub(super) struct Walk {
    pub(super) chunk: FetchedChunk,
    pub(super) origin: Origin,
    pub(super) turn: Turn,
    /// Ends the turn if the partition's window stays full.
    pub(super) window_timeout: Option<Pin<Box<Sleep>>>,
    batches: RecordBatches,
    /// Set under `read_committed`.
    filter: Option<TransactionFilter>,
    /// The first offset to deliver.
    from: i64,
    /// The next offset whose record may be given up.
    omitted: i64,
    current: Option<(Arc<SharedBatch>, RecordCursor)>,
}

/// What comes next in a chunk.
pub(super) enum Walked {
    /// A record, and the bytes of its key and value.
    Record(Record, u64),
    /// No deliverable record remains before this offset.
    Passed(i64),
    /// The rest cannot be read.
    Failed(ConsumeError),
    /// The chunk ends at this offset.
    End(i64),
}

impl Walk {
    pub(super) fn new(chunk: FetchedChunk, origin: Origin, options: &ReadOptions) -> Self {
        let from = chunk.fetch_offset.max(chunk.partition.positions.delivered());
        let filter = options.read_committed.then(|| TransactionFilter::new(chunk.aborted.clone()));
        // includes control batches before `from`: the filter must see where transactions end
        let batches = RecordBatches::new(chunk.records.clone(), from, options.decode);
        let omitted = chunk.partition.next_omitted(from);
        Self {
            chunk,
            origin,
            turn: Turn::new(),
            window_timeout: None,
            batches,
            filter,
            from,
            omitted,
            current: None,
        }
    }

    pub(super) fn next(&mut self, decompressor: &mut Decompressor) -> Walked {
        loop {
            if let Some((batch, cursor)) = &mut self.current {
                match cursor.next().transpose() {
                    Ok(Some(raw))
                        if raw.offset >= self.omitted && self.chunk.omits(raw.offset, &mut self.omitted) =>
                    {
                        return Walked::Passed(raw.offset + 1);
                    }
                    Ok(Some(raw)) => return Walked::Record(Record::new(Arc::clone(batch), raw), raw.size()),
                    Err(error) => return self.failed(&error),
                    Ok(None) => {}
                }
                let next = batch.batch.next_offset;
                self.current = None;
                return Walked::Passed(next);
            }
            match self.batches.next_batch(decompressor) {
                Some(Ok(batch)) if self.is_wanted(&batch) => {
                    let (cursor, partition) = (batch.records(), Arc::clone(&self.chunk.partition));
                    self.current = Some((Arc::new(SharedBatch { batch, from: partition.into() }), cursor));
                    self.turn.start();
                }
                Some(Ok(batch)) => return Walked::Passed(batch.next_offset),
                Some(Err(error)) => return self.failed(&error),
                None => return Walked::End(self.chunk.next_offset),
            }
        }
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
