//! Access to individual records and to the members' partitions, and injected fetch errors.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::records::{
    DecodeOptions, NewRecord, RawRecord, RecordBatch, RecordBatches, RecordsError,
};
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use kafka_troupe_proto::{TopicPartition, letters};
use prost::Message;

use super::log::Log;
use super::{MemoryBrokers, State};
use crate::data::registry::{OwnedPartition, TopicRegistry};

/// A record in the log of an in-memory broker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredRecord {
    /// The partition's number.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// Milliseconds since the Unix epoch, or 0 if the producer set no timestamp.
    pub timestamp: i64,
    /// The key, or `None` if it is null.
    pub key: Option<Bytes>,
    /// The value, or `None` if it is null.
    pub value: Option<Bytes>,
    /// The headers in order. Names may repeat, and values may be null.
    pub headers: Vec<(String, Option<Bytes>)>,
}

impl StoredRecord {
    pub(super) fn new(partition: i32, raw: RawRecord, payload: &Bytes) -> Self {
        let copy = |bytes: &[u8]| Bytes::copy_from_slice(bytes);
        let headers = raw.headers(payload).map(|header| (header.name().into_owned(), header.value.map(copy)));
        Self {
            partition,
            offset: raw.offset,
            timestamp: raw.timestamp,
            key: raw.key(payload).map(copy),
            value: raw.value(payload).map(copy),
            headers: headers.collect(),
        }
    }

    /// Returns the value as text, with invalid UTF-8 replaced. A null value gives an empty string.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(self.value.as_deref().unwrap_or_default()).into_owned()
    }

    /// Reads the record as a dead letter of either format. Returns `None` if it has neither.
    pub fn dead_letter(&self) -> Option<DeadLetter> {
        let headers =
            self.headers.iter().map(|(name, value)| letters::header(name.as_bytes(), value.as_deref()));
        let stored = letters::read(self.key.as_deref(), self.value.as_deref(), Some(self.timestamp), headers);

        match stored {
            Some(stored) => Some(stored.letter),
            None => DeadLetter::decode(self.value.clone()?).ok(),
        }
    }

    /// Returns the value of the first header called `name`, or `None` if it is missing or null.
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        let header = self.headers.iter().find(|(header_name, _)| header_name == name);
        header.and_then(|(_, value)| value.as_deref())
    }
}

/// The members that use these brokers, in the order in which they started.
#[derive(Default)]
pub(super) struct Members(Vec<Member>);

struct Member {
    group: String,
    process: Option<Arc<str>>,
    registry: Weak<TopicRegistry>,
}

/// Injected fetch errors, in the order in which they occur.
#[derive(Default)]
pub(super) struct FetchErrors(Vec<FetchError>);

struct FetchError {
    partition: TopicPartition,
    code: i16,
    times_left: u32,
}

impl FetchErrors {
    /// Takes the error code for the next fetch of a partition, if any.
    pub(super) fn take(&mut self, topic: &str, partition: i32) -> Option<i16> {
        let error = self.0.iter_mut().find(|error| {
            error.times_left > 0 && &*error.partition.topic == topic && error.partition.partition == partition
        })?;

        error.times_left -= 1;
        Some(error.code)
    }
}

impl MemoryBrokers {
    /// Appends a record in a batch of its own. Returns its offset, or `None` if the partition does not exist.
    #[doc(hidden)]
    pub fn append_record(&self, partition: &TopicPartition, record: &NewRecord<'_>) -> Option<i64> {
        self.append_records(partition, std::slice::from_ref(record))
    }

    /// Appends the records as one batch. Returns the offset of the last.
    #[doc(hidden)]
    pub fn append_records(&self, partition: &TopicPartition, records: &[NewRecord<'_>]) -> Option<i64> {
        let end = self.with(partition, |stored| stored.log.append_all(records, stored.epoch));
        self.shared().changed.notify_waiters();
        end.map(|end| end - 1)
    }

    /// Returns a partition's records in order, as a reader with `read_committed` sees them. The list is empty
    /// if the partition does not exist.
    ///
    /// # Errors
    /// Returns [`RecordsError`] if a batch is corrupt.
    #[doc(hidden)]
    pub fn records(&self, partition: &TopicPartition) -> Result<Vec<StoredRecord>, RecordsError> {
        self.with(partition, |stored| records_of(partition.partition, &stored.log)).unwrap_or(Ok(Vec::new()))
    }

    /// Fails the next `times` fetches of a partition from its leader with `error`.
    pub fn refuse_fetches(&self, partition: &TopicPartition, error: ErrorCode, times: u32) {
        let error = FetchError { partition: partition.clone(), code: error.code(), times_left: times };
        self.state().fetch_errors.0.push(error);
    }

    /// Makes reads of a partition slow, as tiered storage does on Kafka 3.6 and 3.7: a fetch with a shorter
    /// wait gets neither records nor an error.
    pub fn set_read_time(&self, partition: &TopicPartition, time: Duration) {
        self.with(partition, |stored| stored.read_time = time);
    }

    /// Returns the partitions that the members of `group` believe they own, in the order in which the members
    /// started.
    #[doc(hidden)]
    pub fn owned(&self, group: &str) -> Vec<Arc<OwnedPartition>> {
        let state = self.state();
        let members = state.members.0.iter().filter(|member| member.group == group);
        let registries = members.filter_map(|member| member.registry.upgrade());
        registries.flat_map(|registry| registry.all()).collect()
    }

    /// Closes the connections of a killed process, and forgets which partitions it owned.
    #[doc(hidden)]
    pub fn vanish(&self, process: &str) {
        let mut state = self.state();
        state.cut(|connection| &*connection.process == process);
        state.members.0.retain(|member| member.process.as_deref() != Some(process));
    }

    /// Closes the connections of a process that keeps running.
    #[doc(hidden)]
    pub fn disconnect(&self, process: &str) {
        self.state().cut(|connection| &*connection.process == process);
    }

    /// Records that a member uses these brokers.
    pub(super) fn introduce(&self, group: &str, process: Option<Arc<str>>, registry: &Arc<TopicRegistry>) {
        let State { members: Members(members), .. } = &mut *self.state();
        members.retain(|member| member.registry.strong_count() > 0);
        members.push(Member { group: group.to_owned(), process, registry: Arc::downgrade(registry) });
    }
}

/// Decodes the records that a reader with `read_committed` sees, and labels them with `partition`.
pub(super) fn records_of(partition: i32, log: &Log) -> Result<Vec<StoredRecord>, RecordsError> {
    let stable = log.stable(log.read(log.start(), usize::MAX));
    decode(partition, stable, log.start(), |batch| log.is_committed(batch))
}

/// Decodes the records from the offset `start` on, in those batches of a record set that are `wanted`.
fn decode(
    partition: i32,
    record_set: Bytes,
    start: i64,
    wanted: impl Fn(&RecordBatch) -> bool,
) -> Result<Vec<StoredRecord>, RecordsError> {
    let mut batches = RecordBatches::new(record_set, start, DecodeOptions::default());
    let mut decompressor = Decompressor::default();
    let mut records = Vec::new();

    while let Some(batch) = batches.next_batch(&mut decompressor) {
        let batch = batch?;
        if !wanted(&batch) {
            continue;
        }

        let mut cursor = batch.records();
        let payload = cursor.payload().clone();
        while let Some(raw) = cursor.next() {
            records.push(StoredRecord::new(partition, raw?, &payload));
        }
    }
    Ok(records)
}

/// The offset of the first record with a timestamp of at least `time`. A damaged log yields its start.
///
/// The record may be part of an aborted or open transaction (`FileRecords.searchForTimestamp`). Kafka can
/// also find a marker, which has no timestamp here.
pub(super) fn first_since(log: &Log, time: i64) -> Option<i64> {
    let record_set = log.read(log.start(), usize::MAX);
    let Ok(records) = decode(0, record_set, log.start(), |batch| !batch.is_control) else {
        return Some(log.start());
    };
    records.iter().find(|record| record.timestamp >= time).map(|record| record.offset)
}
