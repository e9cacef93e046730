//! What other producers and the log cleaner do to a log, for Troupe's own tests.

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::records::{NewRecord, RecordBatchWriter};

use super::MemoryBrokers;
use super::entries::Producer;
use super::log::Marker;

/// A producer whose id the brokers never hand out.
const OUTSIDER: Producer = Producer { id: i64::MAX, epoch: 0 };

#[doc(hidden)]
impl MemoryBrokers {
    /// Appends a record to the open transaction of a producer outside the test, which never times out.
    pub fn append_in_transaction(&self, partition: &TopicPartition, record: &NewRecord<'_>) {
        let mut batch = RecordBatchWriter::new(0).transactional(OUTSIDER.id, OUTSIDER.epoch);
        batch.push(record);
        let batch = batch.finish().expect("a test's record fits a batch");

        self.with(partition, |stored| {
            stored.log.continue_transaction(OUTSIDER.id);
            stored.log.append_entry(&batch, stored.epoch);
        });
        self.shared().changed.notify_waiters();
    }

    /// Appends a batch of `length` offsets, in which the cleaner has left only the records with the offset
    /// deltas `kept`.
    pub fn append_compacted(&self, partition: &TopicPartition, length: i64, kept: &[i64], value: &str) {
        let mut batch = RecordBatchWriter::new(0);
        for delta in kept {
            batch.push_at(*delta, &NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() });
        }
        let batch = batch.end_at(length).finish().expect("a test's records fit a batch");

        self.with(partition, |stored| stored.log.append_entry(&batch, stored.epoch));
        self.shared().changed.notify_waiters();
    }

    /// Commits or aborts the transaction of [`append_in_transaction`](Self::append_in_transaction).
    pub fn append_marker(&self, partition: &TopicPartition, commits: bool) {
        self.with(partition, |stored| stored.log.append_marker(OUTSIDER, Marker::new(commits), stored.epoch));
        self.shared().changed.notify_waiters();
    }

    /// Removes the batches that end with these offsets, as the log cleaner does.
    pub fn clean(&self, partition: &TopicPartition, offsets: impl IntoIterator<Item = i64>) {
        self.with(partition, |stored| {
            for offset in offsets {
                stored.log.clean(offset);
            }
        });
    }
}
