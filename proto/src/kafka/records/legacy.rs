//! Messages of magic 0 and 1.
//!
//! A wrapper is a message whose value is a compressed inner set; its own offset is that of its *last* inner
//! message. Inner offsets are absolute in magic 0. In magic 1 they are relative and must be resolved from the
//! last message, because compaction may have removed any of them.
//!
//! A *run* is a sequence of uncompressed messages with the same magic and timestamp type. It is returned as
//! one [`RecordBatch`].

use super::batch::TimestampType;
use super::cursor::Form;
use super::entry::{Entry, Scanned, int32, int64, scan_entry};
use super::layout::{ENTRY_HEAD, LOG_APPEND, entry_at, message_at};
use super::raw_record::Range32;
use super::{DecodeOptions, RawRecord, RecordBatch, RecordsError, RecordsProblem};
use crate::kafka::compression::{CODEC_MASK, Compression, Decompressor, Lz4Header};
use crate::kafka::wire::NULL_LENGTH;
use bytes::Bytes;

/// The attributes that all messages of a run share: the codec and the timestamp type.
const RUN_ATTRIBUTES: i16 = CODEC_MASK | LOG_APPEND;

/// The start and end of a key or value; `None` for null.
type Field = Option<(usize, usize)>;

/// One message, as positions within its set.
pub(super) struct Message {
    pub(super) offset: i64,
    pub(super) attributes: i16,
    pub(super) timestamp: i64,
    pub(super) key: Field,
    pub(super) value: Field,
    pub(super) end: usize,
}

impl Message {
    pub(super) fn record(&self, offset: i64, log_append_time: Option<i64>) -> RawRecord {
        let range = |bounds: Field| bounds.and_then(|(start, end)| Range32::new(start, end));
        RawRecord {
            offset,
            timestamp: log_append_time.unwrap_or(self.timestamp),
            key: range(self.key),
            value: range(self.value),
            headers: None,
            header_count: 0,
        }
    }
}

/// Reads the message at `at`, which must be whole.
pub(super) fn read_message(set: &[u8], at: usize) -> Result<Message, &'static str> {
    let bytes = set.get(at..).unwrap_or_default();
    let size = int32(bytes, entry_at::SIZE)
        .and_then(|size| usize::try_from(size).ok())
        .ok_or("its size is truncated or negative")?;
    let bytes = bytes.get(..ENTRY_HEAD + size).ok_or("it runs past the end of its set")?;

    let magic = *bytes.get(entry_at::MAGIC).ok_or("its magic is truncated")?;
    let has_timestamp = match magic {
        0 => false,
        1 => true,
        _ => return Err("its magic differs from its set's"),
    };
    let timestamp = if has_timestamp {
        int64(bytes, message_at::TIMESTAMP).ok_or("its timestamp is truncated")?
    } else {
        -1
    };

    let key_at =
        if has_timestamp { message_at::KEY_AFTER_TIMESTAMP } else { message_at::KEY_WITHOUT_TIMESTAMP };
    let (key, after_key) = read_field(bytes, key_at).ok_or("its key is truncated")?;
    let (value, end) = read_field(bytes, after_key).ok_or("its value is truncated")?;
    if end != bytes.len() {
        return Err("bytes follow its value");
    }

    let within_set = |field: Field| field.map(|(start, end)| (start + at, end + at));
    Ok(Message {
        offset: int64(bytes, entry_at::OFFSET).ok_or("its offset is truncated")?,
        attributes: i16::from(bytes[message_at::ATTRIBUTES]),
        timestamp,
        key: within_set(key),
        value: within_set(value),
        end: at + end,
    })
}

/// Verifies the checksum of the message at `at..end`.
pub(super) fn verify_checksum(set: &[u8], at: usize, end: usize) -> Result<(), RecordsProblem> {
    let stored = int32(set, at + message_at::CHECKSUM).unwrap_or_default() as u32;
    let computed = crc32fast::hash(&set[at + entry_at::MAGIC..end]);
    if stored == computed { Ok(()) } else { Err(RecordsProblem::Checksum { stored, computed }) }
}

/// Returns the length-prefixed field at `at` and the position after it, or `None` if it is malformed.
fn read_field(bytes: &[u8], at: usize) -> Option<(Field, usize)> {
    let length = int32(bytes, at)?;
    let start = at + size_of::<i32>();
    if length == NULL_LENGTH {
        return Some((None, start));
    }

    let end = start.checked_add(usize::try_from(length).ok()?)?;
    (end <= bytes.len()).then_some((Some((start, end)), end))
}

/// The [`RUN_ATTRIBUTES`] of the first message in `set`.
fn run_attributes(set: &[u8]) -> i16 {
    let attributes = set.get(message_at::ATTRIBUTES).copied().unwrap_or_default();
    i16::from(attributes) & RUN_ATTRIBUTES
}

fn timestamp_type(magic: i8, attributes: i16) -> TimestampType {
    match (magic, attributes & LOG_APPEND) {
        (0, _) => TimestampType::None,
        (_, 0) => TimestampType::Create,
        _ => TimestampType::LogAppend,
    }
}

/// The leading run of uncompressed messages with the same magic and timestamp type; `None` if `set` starts
/// with a wrapper.
pub(super) fn uncompressed_run(
    set: &Bytes,
    first: &Entry,
    from: i64,
    options: &DecodeOptions,
) -> Option<RecordBatch> {
    let attributes = run_attributes(set);
    if attributes & CODEC_MASK != 0 {
        return None;
    }

    let mut end = first.size;
    let mut next_offset = first.next_offset;
    let mut count = 1;
    while let Ok(Scanned::Entry(entry)) = scan_entry(&set[end..]) {
        if entry.magic != first.magic || run_attributes(&set[end..]) != attributes {
            break;
        }
        end += entry.size;
        next_offset = entry.next_offset;
        count += 1;
    }

    let form = Form::Messages { shift: 0, log_append_time: None, check_crcs: options.check_crcs };
    Some(RecordBatch {
        base_offset: first.base_offset,
        next_offset,
        record_count: count,
        timestamp_type: timestamp_type(first.magic, attributes),
        ..bare_batch(first.magic, set.slice(..end), from, form)
    })
}

/// Decodes a wrapper; `bytes` is the whole entry. Returns `None` if the wrapper is empty.
pub(super) fn decode_wrapper(
    bytes: &Bytes,
    entry: &Entry,
    from: i64,
    options: &DecodeOptions,
    decompressor: &mut Decompressor,
) -> Result<Option<RecordBatch>, RecordsError> {
    let corrupt = |problem| RecordsError::new(entry.base_offset, entry.next_offset, problem);

    if options.check_crcs {
        verify_checksum(bytes, 0, bytes.len()).map_err(corrupt)?;
    }

    let wrapper = read_message(bytes, 0).map_err(|what| corrupt(RecordsProblem::Record(what)))?;
    let compression =
        Compression::from_attributes(wrapper.attributes).map_err(|error| corrupt(error.into()))?;
    let Some((value_start, value_end)) = wrapper.value else {
        return Err(corrupt(RecordsProblem::Record("a compressed message has no value")));
    };
    let inner = decompressor
        .decompress(compression, &bytes.slice(value_start..value_end), Lz4Header::KafkaLegacy)
        .map_err(|error| corrupt(error.into()))?;

    let Some(extent) = inner_extent(&inner).map_err(corrupt)? else { return Ok(None) };
    let has_relative_offsets = entry.magic == 1;
    // The wrapper has the real offset of its last message, so the difference applies to all of them.
    let shift = if has_relative_offsets { entry.base_offset.wrapping_sub(extent.last_offset) } else { 0 };

    let timestamp_type = timestamp_type(entry.magic, wrapper.attributes);
    let log_append_time = (timestamp_type == TimestampType::LogAppend).then_some(wrapper.timestamp);
    let form = Form::Messages { shift, log_append_time, check_crcs: options.check_crcs };
    Ok(Some(RecordBatch {
        base_offset: extent.first_offset.wrapping_add(shift),
        next_offset: entry.next_offset,
        record_count: extent.count,
        compression,
        timestamp_type,
        ..bare_batch(entry.magic, inner, from, form)
    }))
}

/// The number of messages in a wrapper, and their offsets as they are stored.
struct InnerExtent {
    first_offset: i64,
    last_offset: i64,
    count: u32,
}

/// Scans the inner set of a wrapper. Returns `None` if it is empty.
fn inner_extent(inner: &[u8]) -> Result<Option<InnerExtent>, RecordsProblem> {
    let mut extent = None;
    let mut at = 0;
    loop {
        match scan_entry(&inner[at..]).map_err(|error| *error.problem)? {
            Scanned::End => return Ok(extent),
            Scanned::Partial(_) => return Err(RecordsProblem::Record("the inner set is truncated")),
            Scanned::Entry(entry) => {
                let offset = entry.base_offset;
                let extent =
                    extent.get_or_insert(InnerExtent { first_offset: offset, last_offset: offset, count: 0 });
                extent.last_offset = offset;
                extent.count += 1;
                at += entry.size;
            }
        }
    }
}

/// A batch of the messages in `payload`, whose offsets, count and timestamps the caller must fill in.
fn bare_batch(magic: i8, payload: Bytes, from: i64, form: Form) -> RecordBatch {
    RecordBatch {
        magic,
        base_offset: 0,
        next_offset: 0,
        leader_epoch: -1,
        compression: Compression::None,
        timestamp_type: TimestampType::None,
        is_transactional: false,
        is_control: false,
        producer_id: -1,
        record_count: 0,
        payload,
        time_span: 0,
        from,
        form,
    }
}
