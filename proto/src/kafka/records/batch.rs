//! A decoded batch: the header's fields and the uncompressed bytes of its records.

use super::cursor::{Form, RecordCursor};
use super::entry::{Entry, int16, int32, int64};
use super::layout::{BATCH_HEADER, CONTROL, LOG_APPEND, TRANSACTIONAL, batch_at};
use super::{DecodeOptions, RecordsError, RecordsProblem};
use crate::kafka::compression::{Compression, Decompressor, Lz4Header};
use bytes::Bytes;

/// The fewest bytes of a record: one each for its length, attributes, timestamp delta, offset delta,
/// key length, value length and header count.
const MIN_RECORD: usize = 7;

/// The position of the type in the key of a control record, after the key's version.
const CONTROL_TYPE_AT: usize = 2;

/// What a record's timestamp means (Kafka property `message.timestamp.type`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum TimestampType {
    /// The format has no timestamps (magic 0); the timestamp is -1.
    None,
    /// The time set by the producer.
    Create,
    /// The time at which the broker appended the record.
    LogAppend,
}

/// The type of the marker in a control batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ControlType {
    /// The transaction was aborted.
    Abort,
    /// The transaction was committed.
    Commit,
    /// Another control record type.
    Other(i16),
}

/// A batch of magic 2, or a compressed wrapper or a run of uncompressed messages of magic 0 or 1.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RecordBatch {
    /// The format: 0, 1 or 2.
    #[cfg_attr(not(test), expect(dead_code, reason = "it shows which formats the tests cover"))]
    pub(crate) magic: i8,
    /// Offset of the first record, as far as known without decoding; compaction may have removed that record.
    pub base_offset: i64,
    /// The offset after the batch, even if compaction removed its last records.
    pub next_offset: i64,
    /// The epoch of the leader that appended the batch; -1 below magic 2.
    pub leader_epoch: i32,
    /// The codec that the batch was compressed with.
    #[cfg_attr(not(test), expect(dead_code, reason = "it shows which formats the tests cover"))]
    pub(crate) compression: Compression,
    /// What the records' timestamps mean.
    pub timestamp_type: TimestampType,
    /// Whether the batch belongs to a transaction of `producer_id`.
    pub(crate) is_transactional: bool,
    /// Whether the batch holds a marker ([`Self::control_type`]) instead of records.
    pub is_control: bool,
    /// The id of an idempotent or transactional producer, or -1.
    pub producer_id: i64,
    /// The record count in the header; 0 if compaction removed all records.
    pub record_count: u32,
    /// The uncompressed bytes of the records, into which [`super::RawRecord`] points.
    pub payload: Bytes,
    /// By how many milliseconds the highest timestamp is later than the first record's; 0 below magic 2.
    pub(super) time_span: i64,
    /// The requested offset, below which records are skipped.
    pub(super) from: i64,
    pub(super) form: Form,
}

impl RecordBatch {
    /// Returns a cursor over the records from the requested offset. The cursor is empty for a control batch.
    pub fn records(&self) -> RecordCursor {
        let count = if self.is_control { 0 } else { self.record_count };
        self.cursor(count)
    }

    /// The marker type of a control batch; `None` for other batches or a malformed marker.
    pub fn control_type(&self) -> Option<ControlType> {
        if !self.is_control {
            return None;
        }

        // The marker counts even if it lies before the requested offset.
        let marker = self.cursor(self.record_count).from(i64::MIN).next()?.ok()?;
        let key = marker.key(&self.payload)?;
        Some(match int16(key, CONTROL_TYPE_AT)? {
            0 => ControlType::Abort,
            1 => ControlType::Commit,
            other => ControlType::Other(other),
        })
    }

    fn cursor(&self, count: u32) -> RecordCursor {
        let payload = if count == 0 { Bytes::new() } else { self.payload.clone() };
        RecordCursor::new(payload, count, self.form, self.base_offset, self.next_offset).from(self.from)
    }
}

/// Decodes a batch of magic 2; `bytes` is the whole entry.
pub(super) fn decode(
    bytes: &Bytes,
    entry: &Entry,
    from: i64,
    options: &DecodeOptions,
    decompressor: &mut Decompressor,
) -> Result<RecordBatch, RecordsError> {
    let corrupt = |problem| RecordsError::new(entry.base_offset.max(from), entry.next_offset, problem);
    let truncated = || corrupt(RecordsProblem::Record("the batch header is truncated"));

    if options.check_crcs {
        verify_checksum(bytes).map_err(corrupt)?;
    }

    let attributes = int16(bytes, batch_at::ATTRIBUTES).ok_or_else(truncated)?;
    let base_timestamp = int64(bytes, batch_at::BASE_TIMESTAMP).ok_or_else(truncated)?;
    let max_timestamp = int64(bytes, batch_at::MAX_TIMESTAMP).ok_or_else(truncated)?;
    let declared_count = int32(bytes, batch_at::RECORD_COUNT).ok_or_else(truncated)?;

    let compression = Compression::from_attributes(attributes).map_err(|error| corrupt(error.into()))?;
    let payload = decompressor
        .decompress(compression, &bytes.slice(BATCH_HEADER..), Lz4Header::Standard)
        .map_err(|error| corrupt(error.into()))?;

    let record_count = match u32::try_from(declared_count) {
        Ok(count) if count as usize <= payload.len() / MIN_RECORD => count,
        _ => return Err(corrupt(RecordsProblem::Count { count: declared_count, bytes: payload.len() })),
    };

    let is_log_append = attributes & LOG_APPEND != 0;
    Ok(RecordBatch {
        magic: 2,
        base_offset: entry.base_offset,
        next_offset: entry.next_offset,
        leader_epoch: int32(bytes, batch_at::LEADER_EPOCH).ok_or_else(truncated)?,
        compression,
        timestamp_type: if is_log_append { TimestampType::LogAppend } else { TimestampType::Create },
        is_transactional: attributes & TRANSACTIONAL != 0,
        is_control: attributes & CONTROL != 0,
        producer_id: int64(bytes, batch_at::PRODUCER_ID).ok_or_else(truncated)?,
        record_count,
        payload,
        time_span: if is_log_append { 0 } else { max_timestamp.saturating_sub(base_timestamp) },
        from,
        form: Form::Batch { base_timestamp, log_append_time: is_log_append.then_some(max_timestamp) },
    })
}

fn verify_checksum(batch: &[u8]) -> Result<(), RecordsProblem> {
    let stored = int32(batch, batch_at::CHECKSUM).unwrap_or_default() as u32;
    let computed = crc32c::crc32c(&batch[batch_at::ATTRIBUTES..]);
    if stored == computed { Ok(()) } else { Err(RecordsProblem::Checksum { stored, computed }) }
}
