//! Record sets: what a Fetch response holds per partition.
//!
//! A record set is a sequence of entries: *batches* (magic 2) or *messages* (magic 0 and 1). A message is
//! either uncompressed or a *wrapper* around a compressed inner set. [`extent`] finds the next fetch offset
//! without decoding, [`RecordBatches`] verifies and decompresses one entry at a time, and [`RecordCursor`]
//! decodes an entry's records lazily, without allocating.
//!
//! ```
//! # use kafka_troupe_proto::kafka::compression::Decompressor;
//! # use kafka_troupe_proto::kafka::records::{DecodeOptions, NewRecord, RecordBatchWriter, RecordBatches};
//! # let mut writer = RecordBatchWriter::new(5);
//! # writer.push(&NewRecord { value: Some(b"v"), ..NewRecord::default() });
//! # let records = writer.finish()?;
//! let mut decompressor = Decompressor::default();
//! let mut batches = RecordBatches::new(records, 0, DecodeOptions::default());
//! while let Some(batch) = batches.next_batch(&mut decompressor) {
//!     let batch = batch?;
//!     let mut cursor = batch.records();
//!     while let Some(record) = cursor.next() {
//!         let record = record?;
//!         assert_eq!((record.offset, record.value(&batch.payload)), (5, Some(&b"v"[..])));
//!     }
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod batch;
mod batches;
mod checksum;
mod cursor;
mod entry;
mod epochs;
mod error;
mod layout;
mod legacy;
mod own_times;
mod raw_record;
mod times;
mod transactions;
mod writer;

pub use batch::{ControlType, RecordBatch, TimestampType};
pub use batches::{DecodeOptions, RecordBatches};
pub use checksum::message_checksum;
pub use cursor::RecordCursor;
pub(crate) use entry::PartialBatch;
pub use entry::extent;
pub use epochs::LeaderEpochs;
pub use error::{RecordsError, RecordsProblem};
pub(crate) use layout::TRANSACTIONAL;
pub use own_times::OwnTimes;
pub use raw_record::{Header, RawRecord};
pub use times::{DatedBatch, RecordTimes, dated_batches};
pub use transactions::TransactionFilter;
pub(crate) use writer::Sequence;
pub(crate) use writer::{BatchHeader, legacy_set};
pub use writer::{NewRecord, RecordBatchWriter, write_messages, write_record};

#[cfg(test)]
mod tests;
