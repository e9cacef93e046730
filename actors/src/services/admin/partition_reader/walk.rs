//! Decodes the records of a fetch response one by one.

use std::sync::Arc;

use bytes::Bytes;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::fetch::AbortedTransaction;
use kafka_troupe_proto::kafka::records::{
    RecordBatch, RecordBatches, RecordCursor, RecordsError, TransactionFilter,
};

use crate::data::record::{ReadFrom, ReadOptions, Record, SharedBatch};

/// One partition's part of a fetch response.
pub(super) struct Chunk {
    pub(super) partition: Arc<TopicPartition>,
    /// The first offset wanted.
    pub(super) from: i64,
    /// The offset to fetch after this chunk.
    pub(super) next: i64,
    pub(super) records: Bytes,
    /// The transactions to skip under `read_committed`.
    pub(super) aborted: Vec<AbortedTransaction>,
}

/// A cursor in one chunk.
pub(super) struct Walk {
    pub(super) partition: Arc<TopicPartition>,
    /// The offset to fetch after this chunk.
    pub(super) next: i64,
    /// The first offset wanted.
    from: i64,
    /// The end offset, exclusive.
    until: i64,
    batches: RecordBatches,
    /// `None` unless the reader is `read_committed`.
    filter: Option<TransactionFilter>,
    /// The batch that is being read, and the place in it.
    current: Option<(Arc<SharedBatch>, RecordCursor)>,
}

impl Walk {
    pub(super) fn new(chunk: Chunk, until: Option<i64>, options: &ReadOptions) -> Self {
        Self {
            batches: RecordBatches::new(chunk.records, chunk.from, options.decode),
            filter: options.read_committed.then(|| TransactionFilter::new(chunk.aborted)),
            partition: chunk.partition,
            next: chunk.next,
            from: chunk.from,
            until: until.unwrap_or(i64::MAX),
            current: None,
        }
    }

    /// Returns the next record in `from..until`, or `None` at the end of that range or of the chunk.
    pub(super) fn next(&mut self, decompressor: &mut Decompressor) -> Option<Result<Record, RecordsError>> {
        loop {
            if let Some((batch, cursor)) = &mut self.current
                && let Some(raw) = cursor.next()
            {
                let until = self.until;
                let wanted = raw.map(|raw| (raw.offset < until).then(|| Record::new(Arc::clone(batch), raw)));
                return wanted.transpose();
            }

            match self.batches.next_batch(decompressor)? {
                Ok(batch) if batch.base_offset >= self.until => return None,
                Ok(batch) => self.current = self.open(batch),
                Err(error) => return Some(Err(error)),
            }
        }
    }

    /// Opens a batch, unless it is aborted or ends before `from`.
    fn open(&mut self, batch: RecordBatch) -> Option<(Arc<SharedBatch>, RecordCursor)> {
        // The filter must see batches before `from` too, because their markers end transactions.
        let admitted = self.filter.as_mut().is_none_or(|filter| filter.admits(&batch));
        if !admitted || batch.next_offset <= self.from {
            return None;
        }

        // The cursor of a control batch yields no records.
        let cursor = batch.records();
        let from = ReadFrom::Partition(Arc::clone(&self.partition));
        Some((SharedBatch::new(batch, from), cursor))
    }
}
