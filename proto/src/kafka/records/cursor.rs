//! Decodes the records of one batch. In magic 2, a record has these fields:
//!
//! | field | encoding |
//! |---|---|
//! | length of the other fields | varint |
//! | attributes, which no version uses | one byte |
//! | timestamp delta, from the batch's base timestamp | varlong |
//! | offset delta, from the batch's base offset | varint |
//! | key, and then value | a varint length, which is -1 for null, and the bytes |
//! | headers | a varint count, and a key and a value for each |
//!
//! A *usual* record is one that the fast path, [`RecordCursor::next_usual`], can decode.
//! [`RecordCursor::next`] decodes any record, and reports errors.

use super::raw_record::{Range32, RawRecord, read_header};
use super::{RecordsError, RecordsProblem, legacy};
use crate::kafka::compression::CODEC_MASK;
use crate::kafka::wire::NULL_LENGTH;
use crate::kafka::wire::varint::{from_zigzag64, small, varint, varlong};
use bytes::Bytes;

/// The layout of the records in the payload.
#[derive(Debug, Clone, Copy)]
pub(super) enum Form {
    /// Records of magic 2.
    Batch { base_timestamp: i64, log_append_time: Option<i64> },
    /// Messages of magic 0 or 1, whose stored offsets are `shift` below the real ones.
    Messages { shift: i64, log_append_time: Option<i64>, check_crcs: bool },
}

/// Decodes the records of one batch lazily, without allocating. Owns its bytes, so that an actor may keep it.
#[derive(Debug, Clone)]
pub struct RecordCursor {
    payload: Bytes,
    /// The byte at which the next record begins in `payload`.
    at: usize,
    /// The number of records that are neither decoded nor skipped yet.
    left: u32,
    /// The offset below which records are skipped.
    from: i64,
    /// The offset after the last record returned, and at least `from`. An error reports this offset.
    position: i64,
    base_offset: i64,
    next_offset: i64,
    form: Form,
    usual: Usual,
}

/// What the fast path needs of the batch, prepared once. The default admits no record.
#[derive(Debug, Clone, Copy, Default)]
struct Usual {
    /// The first offset delta that is not skipped.
    first_delta: u32,
    /// The number of offsets from `first_delta` to the end of the batch.
    deltas: u32,
    /// What the timestamp deltas are added to, after `time_mask` is applied to them.
    base_timestamp: i64,
    /// Zero if the broker has set one time for all records, and otherwise all ones. It saves a branch.
    time_mask: i64,
}

/// The most bytes before a usual record's key: the attributes, and four numbers of three bytes.
const USUAL_HEAD: usize = 13;

/// The length -1 of a null key or value, in zigzag encoding.
const ZIGZAG_NULL: usize = 1;

type Decoded = Result<RawRecord, RecordsError>;

impl RecordCursor {
    pub(super) fn new(payload: Bytes, count: u32, form: Form, base_offset: i64, next_offset: i64) -> Self {
        let from = i64::MIN;
        let cursor = Self {
            payload,
            at: 0,
            left: count,
            from,
            position: base_offset,
            base_offset,
            next_offset,
            form,
            usual: Usual::default(),
        };

        // This skips nothing, but prepares the fast path.
        cursor.from(from)
    }

    /// Skips the records below `offset`, which is much cheaper than decoding them.
    pub(crate) fn from(mut self, offset: i64) -> Self {
        self.skip_below(offset);
        self
    }

    /// Skips the remaining records below `offset`; the in-place form of [`Self::from`].
    pub(crate) fn skip_below(&mut self, offset: i64) {
        self.from = offset;
        self.position = self.position.max(offset);

        // The fast path keeps byte positions in 32 bits without a check, so it needs a payload below 2 GiB.
        if let Form::Batch { base_timestamp, log_append_time } = self.form
            && i32::try_from(self.payload.len()).is_ok()
        {
            let delta_of =
                |offset: i64| offset.saturating_sub(self.base_offset).clamp(0, i32::MAX.into()) as u32;
            self.usual = Usual {
                first_delta: delta_of(offset),
                deltas: delta_of(self.next_offset).saturating_sub(delta_of(offset)),
                base_timestamp: log_append_time.unwrap_or(base_timestamp),
                time_mask: if log_append_time.is_some() { 0 } else { -1 },
            };
        }
    }

    /// The payload that the records point into.
    pub fn payload(&self) -> &Bytes {
        &self.payload
    }

    /// The number of records left, including those that will be skipped.
    pub fn remaining(&self) -> u32 {
        self.left
    }

    /// The offset after the last record returned or, at the end, after the batch.
    pub fn position(&self) -> i64 {
        if self.left == 0 { self.position.max(self.next_offset) } else { self.position }
    }

    /// Decodes the next record. After the end or an error, always returns `None`.
    ///
    /// Not an [`Iterator`], since a caller needs the payload beside the records.
    #[expect(clippy::should_implement_trait, reason = "see above")]
    #[inline]
    pub fn next(&mut self) -> Option<Decoded> {
        // Each layout builds its result in place: merging the two paths costs about 50% more.
        match self.form {
            Form::Batch { base_timestamp, log_append_time } => {
                self.next_in_batch(base_timestamp, log_append_time)
            }
            Form::Messages { shift, log_append_time, check_crcs } => {
                self.next_message(shift, log_append_time, check_crcs)
            }
        }
    }

    /// The fast path of [`Self::next`], for a well-formed record of magic 2 that is not skipped, and whose
    /// lengths and deltas are below 2^20. In any other case, and for a last record of under 13 bytes, it
    /// returns `None` without advancing; call [`Self::next`] then.
    ///
    /// Because the result has no error case, the record stays in registers until the caller stores it.
    #[inline(always)]
    pub fn next_usual(&mut self) -> Option<RawRecord> {
        let bytes = &*self.payload;
        let usual = &self.usual;
        let left = self.left.checked_sub(1)?;

        // An array needs no bounds check for each byte. Up to the key, `at` is a position in this array.
        let head: &[u8; USUAL_HEAD] = bytes.get(self.at..)?.first_chunk()?;
        let (record_length, at) = small(head, 0)?;
        let end = (self.at + at).wrapping_add(non_negative(record_length) as usize);

        let after_attributes = at + 1;
        let (timestamp_delta, at) = small(head, after_attributes)?;
        let timestamp_delta = from_zigzag64(timestamp_delta as u64) & usual.time_mask;
        let timestamp = usual.base_timestamp.wrapping_add(timestamp_delta);

        // One comparison checks both ends, because a delta below the first wraps around to a large number.
        let (offset_delta, at) = small(head, at)?;
        let offset_delta = non_negative(offset_delta);
        if offset_delta.wrapping_sub(usual.first_delta) >= usual.deltas {
            return None;
        }
        let offset = self.base_offset + i64::from(offset_delta);

        let (key_length, at) = small(head, at)?;
        let (key, at) = usual_field(key_length, self.at + at)?;
        let (value_length, at) = small(bytes, at)?;
        let (value, at) = usual_field(value_length, at)?;

        // The key and the value were not checked against `end`. Both cases below succeed only if `at` is
        // before it, which shows that they lie within the record.
        let ends_without_headers = bytes.get(at) == Some(&0) && at + 1 == end;
        let (headers, header_count) =
            if ends_without_headers { (None, 0) } else { check_headers_out_of_line(bytes.get(..end)?, at)? };

        self.left = left;
        self.at = end;
        self.position = offset + 1;
        Some(RawRecord { offset, timestamp, key, value, headers, header_count })
    }

    #[inline(always)]
    fn next_in_batch(&mut self, base_timestamp: i64, log_append_time: Option<i64>) -> Option<Decoded> {
        while self.left > 0 {
            self.left -= 1;
            let bytes: &[u8] = &self.payload;
            let Some((start, end)) = record_bounds(bytes, self.at) else {
                return self.fail_malformed("it is truncated");
            };
            let bytes = &bytes[..end];

            let after_attributes = start + 1;
            let Some((timestamp_delta, at)) = varlong(bytes, after_attributes) else {
                return self.fail_malformed("its timestamp is truncated");
            };
            let Some((offset_delta, at)) = varint(bytes, at) else {
                return self.fail_malformed("its offset is truncated");
            };

            let offset = self.base_offset.wrapping_add(offset_delta.into());
            if offset < self.base_offset || offset >= self.next_offset {
                return self.fail_malformed("its offset is outside its batch");
            }
            if offset < self.from {
                self.at = end;
                continue;
            }

            let Some((key, at)) = read_field(bytes, at) else {
                return self.fail_malformed("its key is truncated");
            };
            let Some((value, at)) = read_field(bytes, at) else {
                return self.fail_malformed("its value is truncated");
            };
            let Some((headers, header_count)) = check_headers(bytes, at) else {
                return self.fail_malformed("its headers do not match its length");
            };

            self.at = end;
            self.position = offset.wrapping_add(1);
            let timestamp = log_append_time.unwrap_or(base_timestamp.wrapping_add(timestamp_delta));
            return Some(Ok(RawRecord { offset, timestamp, key, value, headers, header_count }));
        }

        self.check_end()
    }

    fn next_message(
        &mut self,
        shift: i64,
        log_append_time: Option<i64>,
        check_crcs: bool,
    ) -> Option<Decoded> {
        while self.left > 0 {
            self.left -= 1;
            let at = self.at;
            let message = match legacy::read_message(&self.payload, at) {
                Ok(message) => message,
                Err(what) => return self.fail_malformed(what),
            };
            self.at = message.end;

            let offset = message.offset.wrapping_add(shift);
            if offset < self.from {
                continue;
            }

            self.position = offset;
            if offset >= self.next_offset {
                return self.fail_malformed("its offset is outside its set");
            }
            if check_crcs && let Err(problem) = legacy::verify_checksum(&self.payload, at, message.end) {
                return self.fail(problem);
            }
            if message.attributes & CODEC_MASK != 0 {
                return self.fail_malformed("nested compressed messages");
            }

            self.position = offset.wrapping_add(1);
            return Some(Ok(message.record(offset, log_append_time)));
        }

        self.check_end()
    }

    /// Returns an error if bytes follow the last record, and otherwise `None`.
    fn check_end(&mut self) -> Option<Decoded> {
        if self.at < self.payload.len() {
            self.fail_malformed("unexpected bytes after the last record")
        } else {
            None
        }
    }

    #[cold]
    fn fail_malformed(&mut self, what: &'static str) -> Option<Decoded> {
        self.fail(RecordsProblem::Record(what))
    }

    /// Ends the cursor, and returns the error.
    #[cold]
    fn fail(&mut self, problem: RecordsProblem) -> Option<Decoded> {
        self.left = 0;
        self.at = self.payload.len();

        // A single message can be skipped, but in a batch the next record's position depends on this one.
        let resume_at = match self.form {
            Form::Batch { .. } => self.next_offset,
            Form::Messages { .. } => self.position.saturating_add(1),
        };
        Some(Err(RecordsError::new(self.position, resume_at, problem)))
    }
}

/// Reads a record's length and returns its start and end.
#[inline(always)]
fn record_bounds(bytes: &[u8], at: usize) -> Option<(usize, usize)> {
    let (length, start) = varint(bytes, at)?;
    let end = start.checked_add(usize::try_from(length).ok()?)?;
    (end <= bytes.len()).then_some((start, end))
}

/// Reads a length-prefixed field (-1 for null). Returns its range and the position after it.
#[inline(always)]
fn read_field(bytes: &[u8], at: usize) -> Option<(Option<Range32>, usize)> {
    let (length, start) = varint(bytes, at)?;
    if length == NULL_LENGTH {
        return Some((None, start));
    }

    let end = start.checked_add(usize::try_from(length).ok()?)?;
    if end > bytes.len() {
        return None;
    }
    Some((Some(Range32::new(start, end)?), end))
}

/// Decodes a small zigzag number that should not be negative. Its sign bit is rotated to the top, so a
/// negative one becomes 2^31 or more, and fails the caller's check of its range.
#[inline(always)]
fn non_negative(zigzag: usize) -> u32 {
    (zigzag as u32).rotate_right(1)
}

/// Like [`read_field`], given the zigzag `length` of a field in a payload below 2 GiB. The caller must
/// check the end.
#[inline(always)]
fn usual_field(length: usize, start: usize) -> Option<(Option<Range32>, usize)> {
    let is_negative = length & 1 != 0;
    if is_negative {
        return (length == ZIGZAG_NULL).then_some((None, start));
    }

    // The casts to `u32` lose nothing, and let the compiler drop the range checks of `Range32::new`.
    let end = start + length / 2;
    Some((Some(Range32::new(start as u32 as usize, end as u32 as usize)?), end))
}

/// Calls [`check_headers`] without inlining it, so that its loop does not take the fast path's registers.
#[inline(never)]
fn check_headers_out_of_line(bytes: &[u8], at: usize) -> Option<(Option<Range32>, u32)> {
    check_headers(bytes, at)
}

/// Checks that the headers end exactly where the record does. Returns their range and count.
#[inline(always)]
fn check_headers(bytes: &[u8], at: usize) -> Option<(Option<Range32>, u32)> {
    let (count, at) = varint(bytes, at)?;
    if count == 0 {
        return (at == bytes.len()).then_some((None, 0));
    }

    let count = u32::try_from(count).ok()?;
    let mut end = at;
    for _ in 0..count {
        (_, end) = read_header(bytes, end)?;
    }
    (end == bytes.len()).then(|| (Range32::new(at, end), count))
}
