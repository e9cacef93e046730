//! The records of a changelog, which `docs/durable-state.md` specifies. Later releases must read them.

use prost::Message;

use super::Entry;
use crate::Outgoing;

/// The format that this release writes, and the only one that it reads.
pub const FORMAT: u32 = 1;
/// The header with the time at which a value expires.
pub const EXPIRES: &str = "troupe_expires";
/// The longest name of a map or a timer, in bytes.
pub const LONGEST_NAME: usize = u8::MAX as usize;

const MARK_KEY: &[u8] = &[0];

/// What an entry is. The number is the first byte of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A value of a map.
    Value = 1,
    /// A timer.
    Timer = 2,
}

/// The last record of a seal, which says whose state the changelog holds, and up to which input.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Mark {
    /// See [`FORMAT`].
    #[prost(uint32, tag = "1")]
    pub format: u32,
    /// The seal's number, from 1.
    #[prost(uint64, tag = "2")]
    pub seal: u64,
    /// The first input whose writes the changelog lacks.
    #[prost(int64, tag = "3")]
    pub next_offset: i64,
    /// The `group.id`.
    #[prost(string, tag = "4")]
    pub group: String,
    /// The input topic.
    #[prost(string, tag = "5")]
    pub topic: String,
    /// The 16 bytes of the input topic's id; empty if the brokers report none.
    #[prost(bytes = "vec", tag = "6")]
    pub topic_id: Vec<u8>,
    /// The input topic's partition count.
    #[prost(int32, tag = "7")]
    pub partitions: i32,
    /// The values and timers that exist after the seal. A restore that finds another number has missed
    /// records.
    #[prost(uint64, tag = "8")]
    pub entries: u64,
    /// A random number for the member's copy of the state from which the seal was written, or 0.
    #[prost(fixed64, tag = "9")]
    pub writer: u64,
    /// The writer before that one.
    #[prost(fixed64, tag = "10")]
    pub former_writer: u64,
    /// The former writer's last seal in this changelog.
    #[prost(uint64, tag = "11")]
    pub former_seal: u64,
}

impl Mark {
    /// Names the writer of this mark, whose state had the committed mark `last`.
    pub fn sign(&mut self, writer: u64, last: Option<&Self>) {
        self.writer = writer;

        (self.former_writer, self.former_seal) = match last {
            None => (0, 0),
            Some(last) if last.writer == writer => (last.former_writer, last.former_seal),
            Some(last) => (last.writer, last.seal),
        };
    }

    /// Whether this mark shows that its changelog has had the mark `earlier`.
    ///
    /// Suppose that a member has written up to seal 9, and the brokers return to a backup that ends with seal
    /// 5. The next writer's marks name seal 5, so the member learns that its state has lost writes.
    pub fn continues(&self, earlier: &Self) -> bool {
        self.writer == earlier.writer
            || (self.former_writer == earlier.writer && self.former_seal >= earlier.seal)
    }
}

/// The parts of an entry's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key<'a> {
    /// What the entry is.
    pub kind: Kind,
    /// The name of the map or the timer.
    pub name: &'a [u8],
    /// The application's key.
    pub key: &'a [u8],
}

impl<'a> Key<'a> {
    /// Appends the key's bytes. The name must be no longer than [`LONGEST_NAME`].
    #[inline]
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&[self.kind as u8, self.name.len() as u8]);
        out.extend_from_slice(self.name);
        out.extend_from_slice(self.key);
    }

    /// Splits the bytes of a key. Returns `None` if they are not those of an entry.
    #[inline]
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let ([kind, name_length], rest) = bytes.split_first_chunk()?;
        let kind = [Kind::Value, Kind::Timer].into_iter().find(|known| *known as u8 == *kind)?;

        let (name, key) = rest.split_at_checked(usize::from(*name_length))?;
        Some(Self { kind, name, key })
    }
}

/// What a record of a changelog does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// Ends a seal.
    Mark(Mark),
    /// Sets an entry, or deletes it if `entry` is `None`.
    Write {
        /// The parts of the record's key.
        key: Key<'a>,
        /// The value or the timer.
        entry: Option<Entry>,
    },
}

/// Why a record is none of a changelog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// The record was written by something else, or by a later release.
    #[error("its {0} is not in the format of a changelog")]
    Invalid(&'static str),
    /// The mark names another format.
    #[error("it has format {0}, and this release reads only format {FORMAT}")]
    Unknown(u32),
}

impl<'a> Change<'a> {
    /// Reads a record. `expires` is the value of its header [`EXPIRES`].
    ///
    /// # Errors
    /// Fails if the record is not in this release's format.
    #[inline]
    pub fn parse(
        key: Option<&'a [u8]>,
        value: Option<&[u8]>,
        expires: Option<&[u8]>,
    ) -> Result<Self, FormatError> {
        if key == Some(MARK_KEY) {
            return parse_mark(value).map(Self::Mark);
        }

        let key = key.and_then(Key::parse).ok_or(FormatError::Invalid("key"))?;
        let entry = match (key.kind, value) {
            (_, None) => None,
            (Kind::Value, Some(value)) => Some(Entry::new(value, expires.map(parse_time).transpose()?)),
            (Kind::Timer, Some(time)) => Some(Entry::new(&[], Some(parse_time(time)?))),
        };
        Ok(Self::Write { key, entry })
    }
}

fn parse_mark(value: Option<&[u8]>) -> Result<Mark, FormatError> {
    let mark = value.and_then(|value| Mark::decode(value).ok()).ok_or(FormatError::Invalid("mark"))?;

    if mark.format == FORMAT { Ok(mark) } else { Err(FormatError::Unknown(mark.format)) }
}

fn parse_time(bytes: &[u8]) -> Result<i64, FormatError> {
    bytes.try_into().map(i64::from_be_bytes).map_err(|_| FormatError::Invalid("time"))
}

/// Completes `record` so that it sets or deletes the entry with this encoded key.
#[inline]
pub fn write<'a>(record: Outgoing<'a>, key: &'a [u8], entry: Option<&'a Entry>) -> Outgoing<'a> {
    let record = record.key(key);
    let Some(entry) = entry else { return record };

    let is_timer = key.first() == Some(&(Kind::Timer as u8));
    match entry.due() {
        Some(due) if is_timer => record.value(due.to_be_bytes()),
        Some(due) => record.value(&*entry.value).header(EXPIRES, due.to_be_bytes()),
        None => record.value(&*entry.value),
    }
}

/// A short name for the timer with this encoded key and this time.
pub fn timer_number(key: &[u8], due: i64) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key), &due.to_be_bytes())
}

/// Completes `record` so that it ends a seal.
pub fn write_mark<'a>(record: Outgoing<'a>, mark: &Mark) -> Outgoing<'a> {
    record.key(MARK_KEY).value(mark.encode_to_vec())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TIME: &[u8] = &[0, 0, 0, 0, 0, 0, 1, 2];

    fn parse<'a>(
        key: &'a [u8],
        value: Option<&[u8]>,
        expires: Option<&[u8]>,
    ) -> Result<Change<'a>, FormatError> {
        Change::parse(Some(key), value, expires)
    }

    #[test]
    fn the_stored_bytes_of_format_1_keep_their_meaning() {
        let mark = Mark {
            format: 1,
            seal: 2,
            next_offset: 3,
            group: "g".into(),
            topic: "t".into(),
            topic_id: vec![9],
            partitions: 4,
            entries: 5,
            ..Mark::default()
        };
        let stored = b"\x08\x01\x10\x02\x18\x03\x22\x01g\x2a\x01t\x32\x01\x09\x38\x04\x40\x05";
        assert_eq!(mark.encode_to_vec(), stored);
        assert_eq!(parse(b"\0", Some(stored), None), Ok(Change::Mark(mark.clone())));

        let signed = Mark { writer: 6, former_writer: 7, former_seal: 1, ..mark };
        let signature = b"\x49\x06\0\0\0\0\0\0\0\x51\x07\0\0\0\0\0\0\0\x58\x01";
        assert_eq!(signed.encode_to_vec(), [&stored[..], signature].concat());

        let write = |kind, entry| Ok(Change::Write { key: Key { kind, name: b"ab", key: b"key" }, entry });
        assert_eq!(
            parse(b"\x01\x02abkey", Some(b"v"), None),
            write(Kind::Value, Some(Entry::new(b"v", None)))
        );
        assert_eq!(
            parse(b"\x01\x02abkey", Some(b""), Some(TIME)),
            write(Kind::Value, Some(Entry::new(b"", Some(258))))
        );
        assert_eq!(
            parse(b"\x02\x02abkey", Some(TIME), None),
            write(Kind::Timer, Some(Entry::new(b"", Some(258))))
        );
        assert_eq!(parse(b"\x02\x02abkey", None, None), write(Kind::Timer, None));
    }

    #[test]
    fn a_mark_continues_only_the_marks_that_its_writer_or_the_one_before_has_had() {
        let after = |last: &Mark, writer| {
            let mut mark = Mark { seal: last.seal + 1, ..Mark::default() };
            mark.sign(writer, Some(last));
            mark
        };
        let unsigned = Mark { seal: 1, ..Mark::default() };
        let in_backup = after(&unsigned, 7);
        let lost = after(&in_backup, 7);
        let regrown = after(&after(&in_backup, 8), 8);

        assert!(lost.continues(&unsigned) && lost.continues(&in_backup) && regrown.continues(&in_backup));
        assert!(!regrown.continues(&lost) && !regrown.continues(&unsigned));
    }

    #[test]
    fn other_records_are_refused() {
        assert_eq!(Change::parse(None, Some(b"v"), None), Err(FormatError::Invalid("key")));
        assert_eq!(parse(b"customer", Some(b"v"), None), Err(FormatError::Invalid("key")));
        assert_eq!(parse(b"\x01\x09short", Some(b"v"), None), Err(FormatError::Invalid("key")));
        assert_eq!(parse(b"\x02\x00", Some(b"soon"), None), Err(FormatError::Invalid("time")));
        assert_eq!(parse(b"\0", None, None), Err(FormatError::Invalid("mark")));
        assert_eq!(parse(b"\0", Some(b"\x08\x02"), None), Err(FormatError::Unknown(2)));
    }

    proptest! {
        #[test]
        fn any_record_is_read_or_refused(first in 0..3_u8, rest: Vec<u8>, value: Option<Vec<u8>>, expires: Option<Vec<u8>>) {
            let key = [&[first][..], &rest].concat();

            if let Ok(Change::Write { key: parts, .. }) = parse(&key, value.as_deref(), expires.as_deref()) {
                let mut encoded = Vec::new();
                parts.encode(&mut encoded);
                prop_assert_eq!(encoded, key);
            }
        }
    }
}
