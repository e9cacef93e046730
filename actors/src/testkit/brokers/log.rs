//! One partition's batches.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Buf, Bytes};
use kafka_protocol::messages::fetch_response::AbortedTransaction;
use kafka_troupe_proto::kafka::records::{NewRecord, RecordBatch, RecordBatchWriter};

/// Positions of the length field and the magic byte in a batch.
pub(super) const SIZE: std::ops::Range<usize> = 8..12;
pub(super) const MAGIC: usize = 16;

/// Position of `lastOffsetDelta` in a batch of magic 2.
const LAST_OFFSET_DELTA: std::ops::Range<usize> = 23..27;

/// A corruption of a batch header that keeps a reader from finding the end of the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Spoilt {
    /// The magic byte is 99.
    Format,
    /// The length field is -1.
    Size,
}

#[derive(Clone, Default)]
pub(super) struct Log {
    /// The end offset (exclusive) and bytes of each batch.
    batches: VecDeque<(i64, Bytes)>,
    start: i64,
    end: i64,
    /// Each leader epoch and its first offset, in ascending order.
    epochs: Vec<(i32, i64)>,
    pub(super) producers: super::produce::Producers,
    /// The first offset of each producer's open transaction.
    open: BTreeMap<i64, i64>,
    /// The aborted transactions, each with the offset of its marker.
    aborted: Vec<(AbortedTransaction, i64)>,
}

impl Log {
    pub(super) fn start(&self) -> i64 {
        self.start
    }

    pub(super) fn end(&self) -> i64 {
        self.end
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
        let mut batch = RecordBatchWriter::new(self.end);
        records.iter().for_each(|record| batch.push(record));
        if let (false, Ok(batch)) = (records.is_empty(), batch.finish()) {
            let batch = epoch.map_or(batch.clone(), |epoch| of_epoch(&batch, epoch));
            self.end += records.len() as i64;
            self.batches.push_back((self.end, batch));
        }
        self.end
    }

    /// Appends a client's encoded batch or message, and assigns its offset and leader epoch.
    pub(super) fn append_entry(&mut self, entry: &[u8], epoch: Option<i32>) {
        let mut bytes = entry.to_vec();
        bytes[..SIZE.start].copy_from_slice(&self.end.to_be_bytes());
        let is_batch = bytes[MAGIC] == 2;
        let last = bytes.get(LAST_OFFSET_DELTA).filter(|_| is_batch).and_then(|last| last.try_into().ok());
        self.end += i64::from(last.map_or(0, i32::from_be_bytes)) + 1;
        let bytes = match epoch {
            Some(epoch) if is_batch => of_epoch(&bytes, epoch),
            _ => bytes.into(),
        };
        self.batches.push_back((self.end, bytes));
    }

    /// Notes that the next batch is part of a producer's transaction.
    pub(super) fn continue_transaction(&mut self, producer_id: i64) {
        self.open.entry(producer_id).or_insert(self.end);
    }

    /// Ends a producer's transaction.
    pub(super) fn append_marker(
        &mut self,
        producer_id: i64,
        its_epoch: i16,
        commits: bool,
        epoch: Option<i32>,
    ) {
        if let Some(first) = self.open.remove(&producer_id).filter(|_| !commits) {
            let aborted = AbortedTransaction::default().with_producer_id(producer_id.into());
            self.aborted.push((aborted.with_first_offset(first), self.end));
        }
        let mut batch = RecordBatchWriter::new(0).transactional(producer_id, its_epoch).control();
        batch.push(&NewRecord {
            key: Some(&[0, 0, 0, commits.into()]),
            value: Some(&[0; 6]),
            ..NewRecord::default()
        });
        batch.finish().into_iter().for_each(|batch| self.append_entry(&batch, epoch));
    }

    /// The last stable offset: the start of the earliest open transaction, or the end of the log.
    pub(super) fn stable_end(&self) -> i64 {
        self.open.values().copied().fold(self.end, i64::min)
    }

    /// Drops the batches from the last stable offset on.
    pub(super) fn stable(&self, records: Bytes) -> Bytes {
        if self.open.is_empty() {
            return records;
        }
        let mut rest = &records[..];
        while rest.len() >= SIZE.end && { rest }.get_i64() < self.stable_end() {
            rest = rest.get(SIZE.end + (&rest[SIZE]).get_u32() as usize..).unwrap_or_default();
        }
        records.slice(..records.len() - rest.len())
    }

    /// Whether a batch before the last stable offset has records that no transaction has aborted.
    pub(super) fn is_committed(&self, batch: &RecordBatch) -> bool {
        let covers = |(it, marker): &(AbortedTransaction, i64)| {
            it.producer_id == batch.producer_id
                && (it.first_offset..*marker).contains(&(batch.next_offset - 1))
        };
        !batch.is_control && !self.aborted.iter().any(covers)
    }

    /// The aborted transactions that end at or after `offset`.
    pub(super) fn aborted_from(&self, offset: i64) -> Vec<AbortedTransaction> {
        self.aborted.iter().filter(|(_, marker)| offset <= *marker).map(|(it, _)| it.clone()).collect()
    }

    /// Flips a bit in the last byte of the batch that holds `offset`.
    pub(super) fn damage(&mut self, offset: i64) {
        if let Some((_, batch)) = self.batches.iter_mut().find(|(end, _)| offset < *end) {
            let mut bytes = batch.to_vec();
            if let Some(last) = bytes.last_mut() {
                *last ^= 1;
            }
            *batch = bytes.into();
        }
    }

    /// Corrupts the header of the batch that holds `offset`.
    pub(super) fn spoil(&mut self, offset: i64, spoilt: Spoilt) {
        if let Some((_, batch)) = self.batches.iter_mut().find(|(end, _)| offset < *end) {
            let mut bytes = batch.to_vec();
            match spoilt {
                Spoilt::Format => bytes[MAGIC] = 99,
                Spoilt::Size => bytes[SIZE].copy_from_slice(&(-1i32).to_be_bytes()),
            }
            *batch = bytes.into();
        }
    }

    /// Removes the batch that ends with `offset`, and keeps the log's bounds.
    pub(super) fn clean(&mut self, offset: i64) {
        self.batches.retain(|(end, _)| *end != offset + 1);
    }

    /// Replaces each batch before the last stable offset with the result of `rewrite`, or removes it.
    pub(super) fn rewrite_stable(&mut self, mut rewrite: impl FnMut(&Self, &Bytes) -> Option<Bytes>) {
        let stable_end = self.stable_end();
        let rewritten = self.batches.iter().filter_map(|(end, batch)| {
            let batch = if *end <= stable_end { rewrite(self, batch)? } else { batch.clone() };
            Some((*end, batch))
        });

        self.batches = rewritten.collect();
    }

    /// Forgets the aborted transactions whose markers lie before the last stable offset.
    pub(super) fn forget_stable_aborts(&mut self) {
        let stable_end = self.stable_end();
        self.aborted.retain(|(_, marker)| *marker >= stable_end);
    }

    pub(super) fn delete_before(&mut self, offset: i64) {
        while let Some((end, _)) = self.batches.front().filter(|(end, _)| *end <= offset) {
            self.start = *end;
            self.batches.pop_front();
        }
    }

    /// Deletes the batches that do not lie entirely before `offset`.
    pub(super) fn truncate(&mut self, offset: i64) {
        self.batches.retain(|(end, _)| *end <= offset);
        self.end = self.batches.back().map_or(self.start, |(end, _)| *end);
        self.producers.truncate(self.end);
    }

    /// Starts a leader epoch at the log end. As on a broker, it replaces the epochs that have no records.
    pub(super) fn begin_epoch(&mut self, epoch: i32) {
        if self.epochs.last().is_none_or(|(last, _)| *last != epoch) {
            self.epochs.retain(|(earlier, first)| *earlier < epoch && *first < self.end);
            self.epochs.push((epoch, self.end));
        }
    }

    /// The latest epoch up to `asked`, and its end offset. `None` if `asked` is later than all epochs of the log.
    pub(super) fn epoch_end(&self, asked: i32) -> Option<(i32, i64)> {
        let (until, later) = self.epochs.split_at(self.epochs.partition_point(|(epoch, _)| *epoch <= asked));
        let epoch = until.last().map_or(asked, |(epoch, _)| *epoch);
        match later.first() {
            Some((_, first)) => Some((epoch, *first)),
            None => (!until.is_empty() && epoch == asked).then_some((epoch, self.end)),
        }
    }

    /// The offsets and bytes of each batch, starting with the one that holds `offset`.
    #[cfg(feature = "share")]
    pub(super) fn batches_from(&self, offset: i64) -> impl Iterator<Item = (std::ops::Range<i64>, &Bytes)> {
        let first = self.batches.partition_point(|(end, _)| *end <= offset);
        self.batches.range(first..).map(|(end, batch)| ((&batch[..]).get_i64()..*end, batch))
    }

    /// Whether an offset holds a record of an aborted transaction.
    #[cfg(feature = "share")]
    pub(super) fn is_aborted(&self, offset: i64) -> bool {
        const PRODUCER_ID: std::ops::Range<usize> = 43..51;
        let producer =
            self.batches_from(offset).next().and_then(|(_, batch)| Some(batch.get(PRODUCER_ID)?.get_i64()));
        self.aborted.iter().any(|(it, marker)| {
            Some(it.producer_id.0) == producer && (it.first_offset..*marker).contains(&offset)
        })
    }

    /// Reads up to `most` bytes of batches, starting with the one that holds `offset`, which may exceed the limit.
    pub(super) fn read(&self, offset: i64, most: usize) -> Bytes {
        let mut read = Vec::new();
        let first = self.batches.partition_point(|(end, _)| *end <= offset);
        for (_, batch) in self.batches.iter().skip(first) {
            if !read.is_empty() && read.len() + batch.len() > most {
                break;
            }
            read.extend_from_slice(batch);
        }
        read.into()
    }
}

/// Sets a batch's leader epoch, which the checksum does not cover.
pub(super) fn of_epoch(batch: &[u8], epoch: i32) -> Bytes {
    let mut batch = batch.to_vec();
    if let Some(place) = batch.get_mut(12..16) {
        place.copy_from_slice(&epoch.to_be_bytes());
    }
    batch.into()
}
