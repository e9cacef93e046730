//! Compacts a log by key, as Kafka's log cleaner does.
//!
//! A record survives if it is the last of its key (`Cleaner.shouldRetainRecord`), and keeps its offset.
//! Unlike Kafka's, this cleaner also compacts the newest records, because there is no active segment, and it
//! keeps no empty batch.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::records::{
    DecodeOptions, NewRecord, RecordBatch, RecordBatchWriter, RecordBatches,
};

use super::MemoryBrokers;
use super::entries::with_leader_epoch;
use super::log::Log;
use super::stored::{StoredRecord, records_of};

/// What the cleaner does with tombstones and the markers of transactions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tombstones {
    Kept,
    Removed,
}

#[doc(hidden)]
impl MemoryBrokers {
    /// Leaves only the last committed record of each key before the first open transaction.
    pub fn compact(&self, partition: &TopicPartition) {
        self.with(partition, |stored| compact(&mut stored.log, Tombstones::Kept));
    }

    /// Like [`compact`](Self::compact), after `delete.retention.ms`: also removes tombstones and the markers
    /// of transactions.
    pub fn compact_tombstones(&self, partition: &TopicPartition) {
        self.with(partition, |stored| compact(&mut stored.log, Tombstones::Removed));
    }
}

fn compact(log: &mut Log, tombstones: Tombstones) {
    // Kafka's cleaner also leaves a damaged log alone.
    let Ok(committed) = records_of(0, log) else { return };

    let last_of_key = BTreeMap::from_iter(committed.iter().map(|record| (&record.key, record)));
    let survives = |record: &&StoredRecord| record.value.is_some() || tombstones == Tombstones::Kept;
    let survivors =
        BTreeSet::from_iter(last_of_key.into_values().filter(survives).map(|record| record.offset));

    log.rewrite_stable(|log, bytes| {
        let batch = decode(bytes)?;
        if batch.is_control {
            return (tombstones == Tombstones::Kept).then(|| bytes.clone());
        }

        if log.is_committed(&batch) { with_only(&survivors, &batch) } else { None }
    });

    if tombstones == Tombstones::Removed {
        log.forget_stable_aborts();
    }
}

fn decode(bytes: &Bytes) -> Option<RecordBatch> {
    let mut batches = RecordBatches::new(bytes.clone(), 0, DecodeOptions::default());
    batches.next_batch(&mut Decompressor::default())?.ok()
}

/// Writes the records of a committed batch that have these offsets. `None` if there is none.
///
/// The batch keeps its range of offsets (`MemoryRecords.filterTo`), so that a reader can skip the removed
/// records.
fn with_only(offsets: &BTreeSet<i64>, batch: &RecordBatch) -> Option<Bytes> {
    let has_survivor = offsets.range(batch.base_offset..batch.next_offset).next().is_some();
    if !has_survivor {
        return None;
    }

    let mut writer = RecordBatchWriter::new(batch.base_offset);
    let mut records = batch.records();
    let payload = records.payload().clone();

    while let Some(Ok(raw)) = records.next() {
        if !offsets.contains(&raw.offset) {
            continue;
        }

        let StoredRecord { timestamp, key, value, headers, .. } = StoredRecord::new(0, raw, &payload);
        let headers = Vec::from_iter(headers.iter().map(|(name, value)| (name.as_str(), value.as_deref())));
        writer.push_at(
            raw.offset,
            &NewRecord { timestamp, key: key.as_deref(), value: value.as_deref(), headers: &headers },
        );
    }

    let rewritten = writer.end_at(batch.next_offset).finish().ok()?;
    Some(with_leader_epoch(&rewritten, batch.leader_epoch))
}
