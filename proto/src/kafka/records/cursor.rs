use super::raw_record::{Range32, RawRecord, header};
use super::{RecordsError, RecordsProblem, legacy};
use crate::kafka::wire::varint::{small, varint, varlong, zigzag64};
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
    at: usize,
    left: u32,
    from: i64,
    position: i64,
    base_offset: i64,
    next_offset: i64,
    form: Form,
    usual: Usual,
}

/// What the fast path needs of the batch, prepared once. The default admits no record.
#[derive(Debug, Clone, Copy, Default)]
struct Usual {
    /// The first offset delta that is not skipped, and how many follow from there.
    first_delta: u32,
    deltas: u32,
    base_timestamp: i64,
    /// Zero if the broker has set one time for all records, and otherwise all ones.
    time_mask: i64,
}

/// The most bytes before a usual record's key: the attributes, and four numbers of three bytes.
const USUAL_HEAD: usize = 13;

type Walked = Result<RawRecord, RecordsError>;

impl RecordCursor {
    pub(super) fn new(payload: Bytes, count: u32, form: Form, base_offset: i64, next_offset: i64) -> Self {
        let (at, from, position, usual) = (0, i64::MIN, base_offset, Usual::default());
        Self { payload, at, left: count, from, position, base_offset, next_offset, form, usual }.from(from)
    }

    /// Skips the records below `offset`, which is much cheaper than decoding them.
    pub fn from(mut self, offset: i64) -> Self {
        self.skip_below(offset);
        self
    }

    /// Skips the remaining records below `offset`; the in-place form of [`Self::from`].
    pub fn skip_below(&mut self, offset: i64) {
        self.from = offset;
        self.position = self.position.max(offset);
        if let Form::Batch { base_timestamp, log_append_time } = self.form
            && i32::try_from(self.payload.len()).is_ok()
        {
            let delta =
                |offset: i64| offset.saturating_sub(self.base_offset).clamp(0, i32::MAX.into()) as u32;
            self.usual = Usual {
                first_delta: delta(offset),
                deltas: delta(self.next_offset).saturating_sub(delta(offset)),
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
    pub fn next(&mut self) -> Option<Walked> {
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

    /// The fast path of [`Self::next`], for a well-formed record of magic 2 that is not skipped, and whose lengths and
    /// deltas are below 2^20. In any other case, and for a last record of under 13 bytes, it returns `None` without
    /// advancing; call [`Self::next`] then.
    ///
    /// Without an error case, the record stays in registers until the caller stores it.
    #[inline(always)]
    pub fn next_usual(&mut self) -> Option<RawRecord> {
        let (bytes, usual, left) = (&*self.payload, &self.usual, self.left.checked_sub(1)?);
        // an array needs no bounds check for each byte
        let head: &[u8; USUAL_HEAD] = bytes.get(self.at..)?.first_chunk()?;
        let (length, at) = small(head, 0)?;
        let end = (self.at + at).wrapping_add(unsigned(length) as usize);
        let (time, at) = small(head, at + 1)?;
        let timestamp = usual.base_timestamp.wrapping_add(zigzag64(time as u64) & usual.time_mask);
        let (delta, at) = small(head, at)?;
        if unsigned(delta).wrapping_sub(usual.first_delta) >= usual.deltas {
            return None;
        }
        let offset = self.base_offset + i64::from(unsigned(delta));
        let (length, at) = small(head, at)?;
        let (key, at) = usual_field(length, self.at + at)?;
        let (length, at) = small(bytes, at)?;
        let (value, at) = usual_field(length, at)?;
        // either check also shows that the earlier fields lie within the record
        let (headers, header_count) = if bytes.get(at) == Some(&0) && at + 1 == end {
            (None, 0)
        } else {
            headers_apart(bytes.get(..end)?, at)?
        };
        (self.left, self.at, self.position) = (left, end, offset + 1);
        Some(RawRecord { offset, timestamp, key, value, headers, header_count })
    }

    #[inline(always)]
    fn next_in_batch(&mut self, base_timestamp: i64, log_append_time: Option<i64>) -> Option<Walked> {
        while self.left > 0 {
            self.left -= 1;
            let bytes: &[u8] = &self.payload;
            let Some((start, end)) = bounds(bytes, self.at) else { return self.bad("it is truncated") };
            let bytes = &bytes[..end];
            // past the attributes, which no version uses
            let Some((timestamp_delta, at)) = varlong(bytes, start + 1) else {
                return self.bad("its timestamp is truncated");
            };
            let Some((offset_delta, at)) = varint(bytes, at) else {
                return self.bad("its offset is truncated");
            };
            let offset = self.base_offset.wrapping_add(offset_delta.into());
            if offset < self.base_offset || offset >= self.next_offset {
                return self.bad("its offset is outside its batch");
            }
            if offset < self.from {
                self.at = end;
                continue;
            }
            let Some((key, at)) = field(bytes, at) else { return self.bad("its key is truncated") };
            let Some((value, at)) = field(bytes, at) else { return self.bad("its value is truncated") };
            let Some((headers, header_count)) = headers(bytes, at) else {
                return self.bad("its headers do not match its length");
            };
            self.at = end;
            self.position = offset.wrapping_add(1);
            let timestamp = log_append_time.unwrap_or(base_timestamp.wrapping_add(timestamp_delta));
            return Some(Ok(RawRecord { offset, timestamp, key, value, headers, header_count }));
        }
        self.end()
    }

    fn next_message(&mut self, shift: i64, log_append_time: Option<i64>, check_crcs: bool) -> Option<Walked> {
        while self.left > 0 {
            self.left -= 1;
            let at = self.at;
            let message = match legacy::message(&self.payload, at) {
                Ok(message) => message,
                Err(what) => return self.bad(what),
            };
            self.at = message.end;
            let offset = message.offset.wrapping_add(shift);
            if offset < self.from {
                continue;
            }
            self.position = offset;
            if offset >= self.next_offset {
                return self.bad("its offset is outside its set");
            }
            if check_crcs && let Err(problem) = legacy::check(&self.payload, at, message.end) {
                return self.fail(problem);
            }
            if message.attributes & 7 != 0 {
                return self.bad("nested compressed messages");
            }
            self.position = offset.wrapping_add(1);
            return Some(Ok(message.record(offset, log_append_time)));
        }
        self.end()
    }

    fn end(&mut self) -> Option<Walked> {
        if self.at < self.payload.len() { self.bad("unexpected bytes after the last record") } else { None }
    }

    #[cold]
    fn bad(&mut self, what: &'static str) -> Option<Walked> {
        self.fail(RecordsProblem::Record(what))
    }

    #[cold]
    fn fail(&mut self, problem: RecordsProblem) -> Option<Walked> {
        (self.left, self.at) = (0, self.payload.len());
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
fn bounds(bytes: &[u8], at: usize) -> Option<(usize, usize)> {
    let (length, start) = varint(bytes, at)?;
    let end = start.checked_add(usize::try_from(length).ok()?)?;
    (end <= bytes.len()).then_some((start, end))
}

/// Reads a length-prefixed field (-1 for null). Returns its range and the position after it.
#[inline(always)]
fn field(bytes: &[u8], at: usize) -> Option<(Option<Range32>, usize)> {
    let (length, start) = varint(bytes, at)?;
    if length == -1 {
        return Some((None, start));
    }
    let end = start.checked_add(usize::try_from(length).ok()?)?;
    if end > bytes.len() {
        return None;
    }
    Some((Some(Range32::new(start, end)?), end))
}

/// Decodes a small zigzag number. A negative one becomes 2^31 or more, which no usual length or delta is.
#[inline(always)]
fn unsigned(zigzag: usize) -> u32 {
    (zigzag as u32).rotate_right(1)
}

/// Like [`field`], given the zigzag `length` of a field in a payload below 2 GiB. The caller must check the end.
#[inline(always)]
fn usual_field(length: usize, start: usize) -> Option<(Option<Range32>, usize)> {
    if length & 1 != 0 {
        return (length == 1).then_some((None, start));
    }
    let end = start + length / 2;
    Some((Some(Range32::new(start as u32 as usize, end as u32 as usize)?), end))
}

/// Keeps the loop of [`headers`] from taking the fast path's registers.
#[inline(never)]
fn headers_apart(bytes: &[u8], at: usize) -> Option<(Option<Range32>, u32)> {
    headers(bytes, at)
}

/// Checks that the headers end exactly where the record does. Returns their range and count.
#[inline(always)]
fn headers(bytes: &[u8], at: usize) -> Option<(Option<Range32>, u32)> {
    let (count, at) = varint(bytes, at)?;
    if count == 0 {
        return (at == bytes.len()).then_some((None, 0));
    }
    let count = u32::try_from(count).ok()?;
    let mut end = at;
    for _ in 0..count {
        (_, end) = header(bytes, end)?;
    }
    (end == bytes.len()).then(|| (Range32::new(at, end), count))
}
