use crate::kafka::wire::NULL_LENGTH;
use crate::kafka::wire::varint::varint;
use std::borrow::Cow;
use std::num::NonZeroU32;

/// A byte range in a batch's payload. No field ends at 0, so `Option<Range32>` also takes only 8 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Range32 {
    start: u32,
    end: NonZeroU32,
}

impl Range32 {
    /// `start..end`; `None` if `end` is 0 or a bound exceeds 32 bits.
    #[inline]
    pub(super) fn new(start: usize, end: usize) -> Option<Self> {
        let start = u32::try_from(start).ok()?;
        let end = u32::try_from(end).ok()?;
        Some(Self { start, end: NonZeroU32::new(end)? })
    }

    /// Returns the bytes of `payload` in the range. Panics if `payload` is too short, as another batch's may
    /// be.
    #[inline]
    pub(crate) fn of(self, payload: &[u8]) -> &[u8] {
        &payload[self.start as usize..self.end.get() as usize]
    }

    /// Length in bytes.
    #[inline]
    pub(crate) fn len(self) -> usize {
        (self.end.get() - self.start) as usize
    }
}

/// A record's offset and timestamp, and the ranges of its fields in the batch's payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct RawRecord {
    /// The record's offset in the partition.
    pub offset: i64,
    /// The timestamp in milliseconds since 1970, or -1 if the format has none. The batch has the timestamp
    /// type.
    pub timestamp: i64,
    /// The key's range; `None` for a null key, which differs from an empty one.
    pub key: Option<Range32>,
    /// The value's range; `None` for a null value (a tombstone), which differs from an empty one.
    pub value: Option<Range32>,
    pub(super) headers: Option<Range32>,
    /// The number of headers; always 0 below magic 2.
    pub header_count: u32,
}

impl RawRecord {
    /// Returns the key, given the payload of the record's batch.
    #[inline]
    pub fn key(self, payload: &[u8]) -> Option<&[u8]> {
        self.key.map(|range| range.of(payload))
    }

    /// Returns the value, given the payload of the record's batch.
    #[inline]
    pub fn value(self, payload: &[u8]) -> Option<&[u8]> {
        self.value.map(|range| range.of(payload))
    }

    /// The combined size of the key and value in bytes.
    #[inline]
    pub fn size(self) -> u64 {
        (self.key.map_or(0, Range32::len) + self.value.map_or(0, Range32::len)) as u64
    }

    /// Returns the part of `payload` that holds these records, which are in the order of their batch. Makes
    /// their ranges relative to that part.
    pub fn cut_all<'p>(records: &mut [Self], payload: &'p [u8]) -> &'p [u8] {
        let mut ranges =
            records.iter().flat_map(|record| [record.key, record.value, record.headers]).flatten();
        let Some(first) = ranges.next() else { return &[] };
        let last = ranges.next_back().unwrap_or(first);

        // The part begins one byte early, because an empty first field would otherwise end at 0, which a
        // `Range32` cannot hold.
        let start = first.start.saturating_sub(1);
        let end = last.end.get();

        let within_part = |range: Option<Range32>| {
            let range = range?;
            Some(Range32 { start: range.start - start, end: NonZeroU32::new(range.end.get() - start)? })
        };
        for record in records {
            record.key = within_part(record.key);
            record.value = within_part(record.value);
            record.headers = within_part(record.headers);
        }

        &payload[start as usize..end as usize]
    }

    /// Iterates over the headers, given the payload of the record's batch.
    #[inline]
    pub fn headers(self, payload: &[u8]) -> Headers<'_> {
        Headers { bytes: self.headers.map_or(&[], |range| range.of(payload)), left: self.header_count }
    }
}

/// One header of a record. A key may occur more than once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Header<'a> {
    /// The header key. The protocol requires UTF-8, but brokers do not validate it.
    pub key: &'a [u8],
    /// The header value; `None` for null.
    pub value: Option<&'a [u8]>,
}

impl<'a> Header<'a> {
    /// The key as text, with invalid UTF-8 replaced as in the Java client.
    pub fn name(&self) -> Cow<'a, str> {
        String::from_utf8_lossy(self.key)
    }
}

/// The headers of a record, in order.
#[derive(Debug, Clone)]
pub struct Headers<'a> {
    bytes: &'a [u8],
    left: u32,
}

impl<'a> Iterator for Headers<'a> {
    type Item = Header<'a>;

    #[inline]
    fn next(&mut self) -> Option<Header<'a>> {
        self.left = self.left.checked_sub(1)?;

        // The cursor has checked the framing, so this ends early only with another batch's payload.
        let (header, after) = read_header(self.bytes, 0)?;
        self.bytes = &self.bytes[after..];
        Some(header)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (0, Some(self.left as usize))
    }
}

/// Returns the header at `at` and the position after it.
pub(super) fn read_header(bytes: &[u8], at: usize) -> Option<(Header<'_>, usize)> {
    let (key_length, at) = varint(bytes, at)?;
    let after_key = at.checked_add(usize::try_from(key_length).ok()?)?;
    let key = bytes.get(at..after_key)?;

    let (value_length, at) = varint(bytes, after_key)?;
    if value_length == NULL_LENGTH {
        return Some((Header { key, value: None }, at));
    }
    let after = at.checked_add(usize::try_from(value_length).ok()?)?;
    Some((Header { key, value: Some(bytes.get(at..after)?) }, after))
}
