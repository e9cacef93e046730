//! One partition's log: its batches, its transactions and its leader epochs.
//!
//! This stands for Kafka's `UnifiedLog`, without segments. Retention and truncation work on whole batches.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::AbortedTransaction;
use kafka_troupe_proto::kafka::records::{NewRecord, RecordBatch, RecordBatchWriter};

use super::entries::{self, LENGTH, MAGIC, Producer, with_leader_epoch};
use super::producers::Producers;

/// A corruption of a batch header that keeps a reader from finding the end of the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Spoilt {
    /// The magic byte is 99.
    Format,
    /// The length field is -1.
    Size,
}

/// How a transaction ends. The numbers are those of Kafka's `ControlRecordType`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Marker {
    Abort = 0,
    Commit = 1,
}

impl Marker {
    pub(super) fn new(commits: bool) -> Self {
        if commits { Self::Commit } else { Self::Abort }
    }
}

#[derive(Clone, Default)]
pub(super) struct Log {
    /// In the order of their offsets, which have gaps after compaction.
    batches: VecDeque<Batch>,
    start: i64,
    end: i64,
    /// Where each leader epoch begins, in ascending order.
    epochs: Vec<EpochStart>,
    pub(super) producers: Producers,
    /// The first offset of each open transaction, by producer id.
    open: BTreeMap<i64, i64>,
    /// In the order of their markers.
    aborted: Vec<Aborted>,
}

/// An encoded batch, or a message of an older format.
#[derive(Clone)]
struct Batch {
    /// The offset that follows the batch. It is kept apart from the bytes, which a test may corrupt.
    end: i64,
    bytes: Bytes,
}

#[derive(Clone)]
struct EpochStart {
    epoch: i32,
    offset: i64,
}

/// A leader epoch, and the offset that follows its last record.
pub(super) struct EpochEnd {
    pub(super) epoch: i32,
    pub(super) offset: i64,
}

/// An aborted transaction.
#[derive(Clone)]
struct Aborted {
    producer_id: i64,
    /// From its first record up to its marker. Records of other producers may lie in between.
    offsets: Range<i64>,
}

/// Reading and appending.
impl Log {
    pub(super) fn start(&self) -> i64 {
        self.start
    }

    pub(super) fn end(&self) -> i64 {
        self.end
    }

    /// Reads up to `most` bytes of whole batches, starting with the one that holds `offset`. That first batch
    /// is returned even if it exceeds the limit.
    pub(super) fn read(&self, offset: i64, most: usize) -> Bytes {
        let mut read = Vec::new();
        for batch in self.batches.range(self.index_of(offset)..) {
            if !read.is_empty() && read.len() + batch.bytes.len() > most {
                break;
            }
            read.extend_from_slice(&batch.bytes);
        }
        read.into()
    }

    /// The offsets and bytes of each batch, starting with the one that holds `offset`.
    pub(super) fn batches_from(&self, offset: i64) -> impl Iterator<Item = (Range<i64>, &Bytes)> {
        let batches = self.batches.range(self.index_of(offset)..);
        batches.map(|batch| (entries::base_offset(&batch.bytes)..batch.end, &batch.bytes))
    }

    /// The index of the batch that holds `offset`, or else of the next batch.
    fn index_of(&self, offset: i64) -> usize {
        self.batches.partition_point(|batch| batch.end <= offset)
    }

    /// Appends one batch of keys and values. Returns the new log end offset.
    pub(super) fn append_keyed(&mut self, records: &[(Option<&str>, &str)], epoch: Option<i32>) -> i64 {
        let records: Vec<_> = records
            .iter()
            .map(|(key, value)| NewRecord {
                key: key.map(str::as_bytes),
                value: Some(value.as_bytes()),
                ..NewRecord::default()
            })
            .collect();
        self.append_all(&records, epoch)
    }

    /// Appends one batch. Returns the new log end offset.
    pub(super) fn append_all(&mut self, records: &[NewRecord<'_>], epoch: Option<i32>) -> i64 {
        let mut writer = RecordBatchWriter::new(self.end);
        for record in records {
            writer.push(record);
        }

        if let Ok(bytes) = writer.finish()
            && !records.is_empty()
        {
            let bytes = match epoch {
                Some(epoch) => with_leader_epoch(&bytes, epoch),
                None => bytes,
            };
            self.end += records.len() as i64;
            self.batches.push_back(Batch { end: self.end, bytes });
        }
        self.end
    }

    /// Appends a client's encoded batch or message, and assigns its offset and leader epoch.
    pub(super) fn append_entry(&mut self, entry: &[u8], epoch: Option<i32>) {
        let mut bytes = entry.to_vec();
        entries::set_base_offset(&mut bytes, self.end);
        let bytes = match epoch {
            Some(epoch) if entries::is_batch(entry) => with_leader_epoch(&bytes, epoch),
            _ => bytes.into(),
        };

        self.end += entries::offset_count(entry);
        self.batches.push_back(Batch { end: self.end, bytes });
    }
}

/// Transactions (KIP-98).
impl Log {
    /// Notes that the next batch is part of a producer's transaction.
    pub(super) fn continue_transaction(&mut self, producer_id: i64) {
        self.open.entry(producer_id).or_insert(self.end);
    }

    /// Ends a producer's transaction with a control batch.
    pub(super) fn append_marker(&mut self, producer: Producer, marker: Marker, leader_epoch: Option<i32>) {
        let first_offset = self.open.remove(&producer.id);
        if let Some(first_offset) = first_offset
            && marker == Marker::Abort
        {
            self.aborted.push(Aborted { producer_id: producer.id, offsets: first_offset..self.end });
        }

        // The key has a version and the type, of two bytes each (`ControlRecordType.recordKey`). The value
        // has a version and the coordinator's epoch (`EndTransactionMarker.serializeValue`), which are both 0
        // here.
        let key = [0, 0, 0, marker as u8];
        let value = [0; 6];

        let mut writer = RecordBatchWriter::new(0).transactional(producer.id, producer.epoch).control();
        writer.push(&NewRecord { key: Some(&key), value: Some(&value), ..NewRecord::default() });
        if let Ok(batch) = writer.finish() {
            self.append_entry(&batch, leader_epoch);
        }
    }

    /// The last stable offset: the start of the earliest open transaction, or the end of the log
    /// (`UnifiedLog.lastStableOffset`).
    pub(super) fn stable_end(&self) -> i64 {
        self.open.values().copied().fold(self.end, i64::min)
    }

    /// Returns the batches of `records`, a record set of this log, that start before the last stable offset.
    pub(super) fn stable(&self, records: Bytes) -> Bytes {
        if self.open.is_empty() {
            return records;
        }

        let mut rest = &records[..];
        while let Some(size) = entries::size(rest)
            && entries::base_offset(rest) < self.stable_end()
        {
            rest = rest.get(size..).unwrap_or_default();
        }
        records.slice(..records.len() - rest.len())
    }

    /// Whether a batch before the last stable offset has records that no transaction has aborted.
    pub(super) fn is_committed(&self, batch: &RecordBatch) -> bool {
        !batch.is_control && !self.has_aborted(batch.producer_id, batch.next_offset - 1)
    }

    /// Whether an offset holds a record of an aborted transaction.
    pub(super) fn is_aborted(&self, offset: i64) -> bool {
        let Some((_, batch)) = self.batches_from(offset).next() else { return false };
        entries::producer_id(batch).is_some_and(|producer_id| self.has_aborted(producer_id, offset))
    }

    /// Whether a transaction of this producer that spans `offset` was aborted.
    fn has_aborted(&self, producer_id: i64, offset: i64) -> bool {
        self.aborted
            .iter()
            .any(|aborted| aborted.producer_id == producer_id && aborted.offsets.contains(&offset))
    }

    /// The aborted transactions whose markers lie at or after `offset`
    /// (`TransactionIndex.collectAbortedTxns`).
    ///
    /// A real broker leaves out those that begin after the fetched records.
    pub(super) fn aborted_from(&self, offset: i64) -> Vec<AbortedTransaction> {
        let relevant = self.aborted.iter().filter(|aborted| offset <= aborted.offsets.end);
        let listed = relevant.map(|aborted| {
            AbortedTransaction::default()
                .with_producer_id(aborted.producer_id.into())
                .with_first_offset(aborted.offsets.start)
        });
        listed.collect()
    }

    /// Forgets the aborted transactions whose markers lie before the last stable offset.
    pub(super) fn forget_stable_aborts(&mut self) {
        let stable_end = self.stable_end();
        self.aborted.retain(|aborted| aborted.offsets.end >= stable_end);
    }
}

/// Corruption, compaction, retention and truncation.
impl Log {
    /// Flips a bit in the last byte of the batch that holds `offset`.
    pub(super) fn damage(&mut self, offset: i64) {
        self.edit_batch(offset, |bytes| {
            if let Some(last) = bytes.last_mut() {
                *last ^= 1;
            }
        });
    }

    /// Corrupts the header of the batch that holds `offset`.
    pub(super) fn spoil(&mut self, offset: i64, spoilt: Spoilt) {
        self.edit_batch(offset, |bytes| match spoilt {
            Spoilt::Format => bytes[MAGIC] = 99,
            Spoilt::Size => bytes[LENGTH].copy_from_slice(&(-1i32).to_be_bytes()),
        });
    }

    fn edit_batch(&mut self, offset: i64, edit: impl FnOnce(&mut [u8])) {
        let Some(batch) = self.batches.iter_mut().find(|batch| offset < batch.end) else { return };

        let mut bytes = batch.bytes.to_vec();
        edit(&mut bytes);
        batch.bytes = bytes.into();
    }

    /// Removes the batch that ends with `offset`, and keeps the log's bounds.
    pub(super) fn clean(&mut self, offset: i64) {
        self.batches.retain(|batch| batch.end != offset + 1);
    }

    /// Replaces each batch before the last stable offset with the result of `rewrite`, or removes it.
    pub(super) fn rewrite_stable(&mut self, mut rewrite: impl FnMut(&Self, &Bytes) -> Option<Bytes>) {
        let stable_end = self.stable_end();
        let rewritten = self.batches.iter().filter_map(|batch| {
            let bytes =
                if batch.end <= stable_end { rewrite(self, &batch.bytes)? } else { batch.bytes.clone() };
            Some(Batch { end: batch.end, bytes })
        });

        self.batches = rewritten.collect();
    }

    /// Deletes the batches that lie entirely before `offset`, and moves the log start offset past them.
    pub(super) fn delete_before(&mut self, offset: i64) {
        while let Some(first) = self.batches.front()
            && first.end <= offset
        {
            self.start = first.end;
            self.batches.pop_front();
        }
    }

    /// Deletes the batches that do not lie entirely before `offset`.
    pub(super) fn truncate(&mut self, offset: i64) {
        self.batches.retain(|batch| batch.end <= offset);
        self.end = self.batches.back().map_or(self.start, |last| last.end);
        self.producers.truncate(self.end);
        self.truncate_transactions();
    }

    /// Forgets the transactions that begin at or after the log end, and reopens one that has lost only its
    /// later records or its abort marker (`UnifiedLog.rebuildProducerState`, `TransactionIndex.truncateTo`).
    ///
    /// Kafka also reopens a transaction that has lost its commit marker. Here it stays committed.
    fn truncate_transactions(&mut self) {
        let end = self.end;
        self.open.retain(|_, first_offset| *first_offset < end);

        for unmarked in self.aborted.extract_if(.., |aborted| aborted.offsets.end >= end) {
            if unmarked.offsets.start < end {
                self.open.insert(unmarked.producer_id, unmarked.offsets.start);
            }
        }
    }
}

/// Leader epochs (KIP-101).
impl Log {
    /// Starts a leader epoch at the log end. It replaces the epochs that are not earlier or that have no
    /// records (`LeaderEpochFileCache.maybeTruncateNonMonotonicEntries`).
    pub(super) fn begin_epoch(&mut self, epoch: i32) {
        if self.epochs.last().is_some_and(|current| current.epoch == epoch) {
            return;
        }

        self.epochs.retain(|start| start.epoch < epoch && start.offset < self.end);
        self.epochs.push(EpochStart { epoch, offset: self.end });
    }

    /// The end of the latest epoch up to `asked` (`LeaderEpochFileCache.endOffsetFor`). `None` if `asked` is
    /// later than all epochs of the log.
    ///
    /// An epoch ends where the next one starts, and the current one at the log end. If epoch 2 starts at
    /// offset 0 and epoch 5 at 10, the result for 3 is epoch 2 with offset 10. The result for 1 is epoch 1
    /// with offset 0.
    ///
    /// Kafka has no result for the undefined epoch -1, which here is just an early one. Troupe never asks
    /// for it.
    pub(super) fn epoch_end(&self, asked: i32) -> Option<EpochEnd> {
        let first_later = self.epochs.partition_point(|start| start.epoch <= asked);
        let latest_up_to_asked = self.epochs[..first_later].last().map(|start| start.epoch);

        match self.epochs.get(first_later) {
            Some(next) => Some(EpochEnd { epoch: latest_up_to_asked.unwrap_or(asked), offset: next.offset }),
            None if latest_up_to_asked == Some(asked) => Some(EpochEnd { epoch: asked, offset: self.end }),
            None => None,
        }
    }
}
