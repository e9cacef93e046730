//! Records and batches that no member has delivered, for a test that calls a handler directly.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::records::{DecodeOptions, NewRecord, RecordBatchWriter, RecordBatches};

use crate::data::record::{Gathered, ReadFrom, Record, SharedBatch};

/// Encodes a record, and reads it as if it were at `offset` of `partition`.
pub fn record_at(partition: TopicPartition, offset: i64, record: &NewRecord<'_>) -> Record {
    const READABLE: &str = "a record that was just encoded can be read";

    let mut writer = RecordBatchWriter::new(offset);
    writer.push(record);
    let encoded = writer.finish().expect("a test's record fits a batch");

    let mut batches = RecordBatches::new(encoded, offset, DecodeOptions::default());
    let batch = batches.next_batch(&mut Decompressor::default()).expect(READABLE).expect(READABLE);
    let raw = batch.records().next().expect(READABLE).expect(READABLE);

    Record::new(SharedBatch::new(batch, ReadFrom::Partition(Arc::new(partition))), raw)
}

/// Collects records into a [`Gathered`] batch, so that a test can call its handler directly.
///
/// # Panics
/// Panics if there is no record, because a batch is never empty.
#[track_caller]
pub fn gathered<T>(records: impl IntoIterator<Item = Record<T>>) -> Gathered<T> {
    let records: Vec<_> = records.into_iter().collect();
    assert!(!records.is_empty(), "a gathered batch needs at least one record");

    Gathered::new(records)
}
