//! Scans the entries of a record set without decoding their contents.

use super::layout::{ENTRY_HEAD, batch_at, entry_at};
use super::{RecordsError, RecordsProblem};

/// Size of a batch without records, after the entry head.
const MIN_BATCH: i32 = 49;
/// Size of a message of magic 0 without key and value, after the entry head.
const MIN_MESSAGE: i32 = 14;
/// Like [`MIN_MESSAGE`], for magic 1, which adds a timestamp.
const MIN_TIMED_MESSAGE: i32 = 22;

/// One whole entry.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry {
    /// The offset field. A wrapper of magic 0 or 1 stores the offset of its last message here.
    pub(super) base_offset: i64,
    pub(super) next_offset: i64,
    pub(super) magic: i8,
    /// -1 below magic 2.
    pub(super) leader_epoch: i32,
    /// The size in bytes, including the entry head.
    pub(super) size: usize,
}

/// The last entry of a record set, truncated because the response was full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartialBatch {
    /// The number of bytes received.
    pub(crate) present: usize,
    /// The base offset, if that field was received. A wrapper of magic 0 or 1 stores its last offset here.
    pub base_offset: Option<i64>,
    /// The entry's full size in bytes, if that field was received.
    pub size: Option<usize>,
}

/// The offsets and bytes that a record set covers.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordSetExtent {
    /// The offset to fetch next, `None` without a whole entry: last base offset + last offset delta + 1.
    pub next_offset: Option<i64>,
    /// Leader epoch of the last whole entry; -1 where there is none, and below magic 2.
    pub leader_epoch: i32,
    /// Bytes of whole entries.
    pub complete_bytes: usize,
    /// Whole entries (batches, or messages of magic 0 and 1).
    pub entries: usize,
    /// The truncated entry at the end, if any.
    pub partial: Option<PartialBatch>,
    /// The error that ended the scan. The other fields describe the entries before it.
    pub error: Option<RecordsError>,
}

impl RecordSetExtent {
    /// Whether the set holds only a truncated entry, which means that the batch needs a larger fetch size.
    pub fn is_oversize(&self) -> bool {
        self.entries == 0 && self.partial.is_some()
    }
}

/// What the rest of a record set begins with.
pub(super) enum Scanned {
    End,
    Partial(PartialBatch),
    Entry(Entry),
}

/// Scans the entry headers of `records`, without verifying checksums or decompressing.
pub fn extent(records: &[u8]) -> RecordSetExtent {
    let mut extent = RecordSetExtent {
        next_offset: None,
        leader_epoch: -1,
        complete_bytes: 0,
        entries: 0,
        partial: None,
        error: None,
    };

    loop {
        match scan_entry(&records[extent.complete_bytes..]) {
            Ok(Scanned::Entry(entry)) => {
                extent.next_offset = Some(entry.next_offset);
                extent.leader_epoch = entry.leader_epoch;
                extent.complete_bytes += entry.size;
                extent.entries += 1;
            }
            Ok(Scanned::Partial(partial)) => {
                extent.partial = Some(partial);
                return extent;
            }
            Ok(Scanned::End) => return extent,
            Err(error) => {
                extent.error = Some(error);
                return extent;
            }
        }
    }
}

/// Reads the header of the first entry in `bytes`.
///
/// The offset and the size are checked as soon as they are present, so that a corrupt entry is not mistaken
/// for a truncated one.
pub(super) fn scan_entry(bytes: &[u8]) -> Result<Scanned, RecordsError> {
    if bytes.is_empty() {
        return Ok(Scanned::End);
    }
    let mut partial = PartialBatch { present: bytes.len(), base_offset: None, size: None };

    let Some(base_offset) = int64(bytes, entry_at::OFFSET) else { return Ok(Scanned::Partial(partial)) };
    partial.base_offset = Some(base_offset);
    let corrupt = |problem| RecordsError::new(base_offset, base_offset, problem);
    if base_offset < 0 {
        return Err(corrupt(RecordsProblem::Offset(base_offset)));
    }

    let Some(size) = int32(bytes, entry_at::SIZE) else { return Ok(Scanned::Partial(partial)) };
    if size < MIN_MESSAGE {
        return Err(corrupt(RecordsProblem::Size { size, least: MIN_MESSAGE }));
    }
    let whole_size = ENTRY_HEAD + size as usize;
    partial.size = Some(whole_size);
    if bytes.len() < whole_size {
        return Ok(Scanned::Partial(partial));
    }

    let magic = bytes[entry_at::MAGIC] as i8;
    let least = match magic {
        0 => MIN_MESSAGE,
        1 => MIN_TIMED_MESSAGE,
        2 => MIN_BATCH,
        _ => return Err(corrupt(RecordsProblem::Magic(magic))),
    };
    if size < least {
        return Err(corrupt(RecordsProblem::Size { size, least }));
    }

    let is_batch = magic == 2;
    let last_offset_delta =
        if is_batch { int32(bytes, batch_at::LAST_OFFSET_DELTA).unwrap_or(-1) } else { 0 };
    let next_offset = u32::try_from(last_offset_delta)
        .ok()
        .and_then(|delta| base_offset.checked_add(i64::from(delta) + 1))
        .ok_or_else(|| corrupt(RecordsProblem::Offset(last_offset_delta.into())))?;
    let leader_epoch = if is_batch { int32(bytes, batch_at::LEADER_EPOCH).unwrap_or(-1) } else { -1 };

    Ok(Scanned::Entry(Entry { base_offset, next_offset, magic, leader_epoch, size: whole_size }))
}

pub(super) fn int16(bytes: &[u8], at: usize) -> Option<i16> {
    Some(i16::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub(super) fn int32(bytes: &[u8], at: usize) -> Option<i32> {
    Some(i32::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub(super) fn int64(bytes: &[u8], at: usize) -> Option<i64> {
    Some(i64::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}
