//! The *rows* of a copy on disk, which is an ordered map of bytes.
//!
//! | Row | Key | Value |
//! |---|---|---|
//! | Header | `00` | The [`Header`] |
//! | Entry | Its key in the changelog, which begins with `01` or `02` | `00` and the value, or `01`, the due time and the value |
//! | Index | `03`, the due time and the entry's key | `01` and the entry's value if that is short, or else nothing |
//!
//! A due time has 8 big-endian bytes, with the first bit inverted so that the bytes have its order.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use prost::{Enumeration, Message};

use crate::state::{Entry, Mark, ShortBytes, Size};

/// The format that this release writes. A copy is disposable, so one in any other format is replaced.
const FORMAT: u32 = 1;

const HEADER_KEY: &[u8] = &[0];
/// No entry's key is lower.
pub(super) const FIRST_KEY: &[u8] = &[1];
/// The keys of all entries are lower. The index begins here.
pub(super) const END_OF_KEYS: &[u8] = &[3];
const END_OF_INDEX: &[u8] = &[4];

/// The index repeats a value up to this length, so that its expiry needs no second read.
const LONGEST_INDEXED_VALUE: usize = 16;

/// Why a copy cannot be read or written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiskError {
    /// The disk is full, or the folder does not allow writes. A new copy would fail too.
    #[error("{0}")]
    Unwritable(String),
    /// The process lacks open files or memory, which is no fault of the copy.
    #[error("{0}")]
    Exhausted(String),
    /// Files are missing or damaged, or the engine has failed in another way.
    #[error("{0}")]
    Damaged(String),
}

impl DiskError {
    pub(super) fn invalid(what: &str) -> Self {
        Self::Damaged(format!("its {what} is invalid"))
    }
}

/// Takes the key and the value of a row, and says whether it wants the next one.
pub type RowVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, DiskError> + 'a;
/// Sets a row, or deletes it without a value.
pub type RowWriter<'a> = dyn FnMut(&[u8], Option<&[u8]>) -> Result<(), DiskError> + 'a;

/// Reads a copy. Each read sees a checkpoint whole, or not at all.
pub trait Rows {
    /// The value of a row.
    fn get(&self, key: &[u8]) -> Result<Option<ShortBytes>, DiskError>;

    /// Visits the rows from the key `from` to just before the higher key `to`.
    fn scan(&self, from: &[u8], to: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), DiskError>;
}

/// Whether a copy has the index and the exact size of its entries. Only a first restore writes without them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Stage {
    /// It has both.
    Whole = 0,
    /// It has no index, and its size can be too high.
    Unindexed = 1,
    /// It has a part of the index, so no entry may change until it is whole.
    Indexing = 2,
}

/// Says whose state a copy holds, and how much of it.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Header {
    /// The layout of the rows. A checkpoint sets this itself, like `entries`, `bytes` and `stage`.
    #[prost(uint32, tag = "1")]
    pub format: u32,
    /// Empty if the brokers report none.
    #[prost(string, tag = "2")]
    pub cluster_id: String,
    /// The 16 bytes of the changelog's topic id; empty if the brokers report none.
    #[prost(bytes = "vec", tag = "3")]
    pub changelog_id: Vec<u8>,
    /// The copy has the committed records of the changelog before this offset.
    #[prost(int64, tag = "4")]
    pub position: i64,
    /// The last mark before that offset.
    #[prost(message, optional, tag = "5")]
    pub mark: Option<Mark>,
    /// The values and timers of the copy.
    #[prost(uint64, tag = "6")]
    pub entries: u64,
    /// The memory that they would take. The rows of a copy without garbage take less.
    #[prost(uint64, tag = "7")]
    pub bytes: u64,
    /// The copy lacks no change from before this time, or its first restore began then. In Unix milliseconds.
    #[prost(int64, tag = "8")]
    pub current_at: i64,
    /// A restore has ended once.
    #[prost(bool, tag = "9")]
    pub was_complete: bool,
    /// A [`Stage`].
    #[prost(enumeration = "Stage", tag = "10")]
    pub stage: i32,
}

impl Header {
    /// Returns `None` if the copy has had no checkpoint.
    pub fn read(rows: &dyn Rows) -> Result<Option<Self>, DiskError> {
        let decode = |row: ShortBytes| Self::decode(&*row).map_err(|_| DiskError::invalid("header"));
        rows.get(HEADER_KEY)?.map(decode).transpose()
    }

    /// Why a member of this cluster must not use the copy at the time `now`, whatever its changelog says.
    pub fn objection(&self, cluster_id: &str, now: i64) -> Option<&'static str> {
        if self.format != FORMAT {
            Some("the copy on disk has the format of another release")
        } else if self.cluster_id != cluster_id {
            Some("the copy on disk is of another cluster")
        } else if self.changelog_id.is_empty() {
            Some("the copy on disk may be of another changelog, as brokers before 2.8 have no topic ids")
        } else if self.current_at > now {
            Some("the copy on disk is dated in the future, so its age is unknown")
        } else {
            None
        }
    }

    pub(super) fn size(&self) -> Size {
        Size { entries: self.entries, bytes: usize::try_from(self.bytes).unwrap_or(usize::MAX) }
    }
}

fn encode_time(due: i64) -> [u8; 8] {
    (due ^ i64::MIN).to_be_bytes()
}

/// Splits bytes into the time at their beginning, and the rest.
fn split_time(bytes: &[u8]) -> Option<(i64, &[u8])> {
    let (time, rest) = bytes.split_first_chunk()?;
    Some((i64::from_be_bytes(*time) ^ i64::MIN, rest))
}

fn encode_entry(entry: &Entry, out: &mut Vec<u8>) {
    out.clear();
    out.push(u8::from(entry.due().is_some()));

    if let Some(due) = entry.due() {
        out.extend(encode_time(due));
    }
    out.extend_from_slice(&entry.value);
}

pub(super) fn decode_entry(row: &[u8]) -> Result<Entry, DiskError> {
    let entry = match row {
        [0, value @ ..] => Some(Entry::new(value, None)),
        [1, rest @ ..] => split_time(rest).map(|(due, value)| Entry::new(value, Some(due))),
        _ => None,
    };
    entry.ok_or_else(|| DiskError::invalid("entry"))
}

pub(super) fn read_entry(rows: &dyn Rows, key: &[u8]) -> Result<Option<Entry>, DiskError> {
    rows.get(key)?.map(|row| decode_entry(&row)).transpose()
}

fn encode_index_key(due: i64, key: &[u8], out: &mut Vec<u8>) {
    out.clear();
    out.extend_from_slice(END_OF_KEYS);
    out.extend(encode_time(due));
    out.extend_from_slice(key);
}

/// A row of the index.
pub(super) struct IndexRow<'a> {
    pub(super) due: i64,
    pub(super) key: ShortBytes,
    short_value: Option<&'a [u8]>,
}

impl IndexRow<'_> {
    /// The entry that the row stands for. No checkpoint may have changed it since the row was read.
    pub(super) fn entry(&self, rows: &dyn Rows) -> Result<Entry, DiskError> {
        if let Some(value) = self.short_value {
            return Ok(Entry::new(value, Some(self.due)));
        }

        let entry = read_entry(rows, &self.key)?.filter(|entry| entry.due() == Some(self.due));
        entry.ok_or_else(|| DiskError::invalid("index"))
    }
}

/// Visits the index in the order of the due times, from its beginning or after a due time and its key.
pub(super) fn scan_index(
    rows: &dyn Rows,
    after: Option<&(i64, ShortBytes)>,
    mut visit: impl FnMut(IndexRow<'_>) -> Result<ControlFlow<()>, DiskError>,
) -> Result<(), DiskError> {
    let mut from = END_OF_KEYS.to_vec();
    if let Some((due, key)) = after {
        encode_index_key(*due, key, &mut from);
        from.push(0);
    }

    rows.scan(&from, END_OF_INDEX, &mut |row_key, value| {
        let (due, key) = split_time(&row_key[1..]).ok_or_else(|| DiskError::invalid("index"))?;
        visit(IndexRow { due, key: key.into(), short_value: value.get(1..) })
    })
}

/// What a checkpoint does to one key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Change {
    pub(super) key: ShortBytes,
    /// `None` deletes the entry.
    pub(super) entry: Option<Entry>,
    /// The due time under which the index has the key so far.
    pub(super) indexed_at: Option<i64>,
}

impl Change {
    /// An estimate of its memory.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.key.len() + self.entry.as_ref().map_or(0, |entry| entry.value.len())
    }
}

/// All that one atomic write changes in a copy.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Checkpoint {
    header: Header,
    /// In the order of their keys.
    changes: Vec<Change>,
    /// Entries that the copy has already, but not in its index. In the order of their keys.
    unindexed: Vec<Change>,
}

impl Checkpoint {
    pub(super) fn new(header: Header, size: Size, changes: Vec<Change>) -> Self {
        let header = Header { format: FORMAT, entries: size.entries, bytes: size.bytes as u64, ..header };
        Self { header, changes, unindexed: Vec::new() }
    }

    /// Makes this a checkpoint of an import, which leaves the copy at `stage`. Only the first of those has
    /// changes of its own, and then the import has none.
    pub(super) fn of_import(mut self, stage: Stage, changes: Vec<Change>) -> Self {
        self.header.set_stage(stage);

        match stage {
            Stage::Unindexed if changes.is_empty() => self,
            Stage::Unindexed => Self { changes, ..self },
            Stage::Indexing | Stage::Whole => Self { unindexed: changes, ..self },
        }
    }

    /// An estimate of its memory.
    pub(super) fn bytes(&self) -> usize {
        self.changes.iter().chain(&self.unindexed).map(Change::bytes).sum()
    }

    /// The header that the copy has afterwards.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Passes each changed row to `write`, in the order of the keys.
    pub fn write_rows(&self, write: &mut RowWriter<'_>) -> Result<(), DiskError> {
        write(HEADER_KEY, Some(&self.header.encode_to_vec()))?;

        let mut row = Vec::new();
        for Change { key, entry, .. } in &self.changes {
            if let Some(entry) = entry {
                encode_entry(entry, &mut row);
            }
            write(key, entry.is_some().then_some(&row))?;
        }

        let mut row_key = Vec::new();
        for (due, change) in self.changes_of_index() {
            let indexed = change.entry.as_ref().filter(|entry| entry.due() == Some(due));

            row.clear();
            if let Some(entry) = indexed.filter(|entry| entry.value.len() <= LONGEST_INDEXED_VALUE) {
                row.push(1);
                row.extend_from_slice(&entry.value);
            }

            encode_index_key(due, &change.key, &mut row_key);
            write(&row_key, indexed.is_some().then_some(&row))?;
        }
        Ok(())
    }

    /// The former and the new due time of each change, in the order of the index.
    fn changes_of_index(&self) -> Vec<(i64, &Change)> {
        let mut times = Vec::new();
        if self.header.stage() == Stage::Unindexed {
            return times;
        }

        for change in self.changes.iter().chain(&self.unindexed) {
            let due = change.entry.as_ref().and_then(Entry::due);
            let former = change.indexed_at.filter(|former| Some(*former) != due);
            times.extend(former.into_iter().chain(due).map(|time| (time, change)));
        }

        // The sort is stable, so equal times stay in the order of their keys.
        times.sort_by_key(|(time, _)| *time);
        times
    }
}

/// A copy in memory, for tests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct MemoryRows {
    rows: BTreeMap<ShortBytes, ShortBytes>,
    bytes: usize,
}

impl MemoryRows {
    /// Applies a checkpoint.
    pub fn write(&mut self, checkpoint: &Checkpoint) -> Result<(), DiskError> {
        checkpoint.write_rows(&mut |key, value| {
            self.set(key, value);
            Ok(())
        })
    }

    fn set(&mut self, key: &[u8], value: Option<&[u8]>) {
        let replaced = match value {
            Some(value) => self.rows.insert(key.into(), value.into()),
            None => self.rows.remove(key),
        };

        self.bytes += value.map_or(0, |value| key.len() + value.len());
        self.bytes -= replaced.map_or(0, |value| key.len() + value.len());
    }

    /// The bytes of all keys and values.
    pub fn bytes(&self) -> u64 {
        self.bytes as u64
    }
}

impl Rows for MemoryRows {
    fn get(&self, key: &[u8]) -> Result<Option<ShortBytes>, DiskError> {
        Ok(self.rows.get(key).cloned())
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), DiskError> {
        for (key, value) in self.rows.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to))) {
            if visit(key, value)?.is_break() {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> Header {
        let header =
            Header { cluster_id: "c".into(), changelog_id: vec![9], current_at: 5, ..Header::default() };
        Checkpoint::new(header, Size::default(), Vec::new()).header
    }

    /// Any change of these bytes needs a new [`FORMAT`].
    #[test]
    fn the_rows_of_format_1_keep_their_bytes() {
        let change = |key: &[u8], entry, indexed_at| Change { key: key.into(), entry, indexed_at };
        let changes = vec![
            change(b"\x01a", Some(Entry::new(b"v", None)), Some(2)),
            change(b"\x01b", Some(Entry::new(&[b'w'; 17], Some(1))), Some(1)),
            change(b"\x02c", Some(Entry::new(b"", Some(-1))), None),
            change(b"\x02d", None, Some(1)),
        ];
        let header = Header { position: 7, was_complete: true, ..header() };

        let mut rows = Vec::new();
        let mut write = |key: &[u8], value: Option<&[u8]>| {
            rows.push((key.to_vec(), value.map(<[u8]>::to_vec)));
            Ok(())
        };
        Checkpoint::new(header, Size { entries: 3, bytes: 4 }, changes).write_rows(&mut write).unwrap();

        let expected: [(&[u8], Option<&[u8]>); _] = [
            (b"\0", Some(b"\x08\x01\x12\x01c\x1a\x01\x09\x20\x07\x30\x03\x38\x04\x40\x05\x48\x01")),
            (b"\x01a", Some(b"\0v")),
            (b"\x01b", Some(b"\x01\x80\0\0\0\0\0\0\x01wwwwwwwwwwwwwwwww")),
            (b"\x02c", Some(b"\x01\x7f\xff\xff\xff\xff\xff\xff\xff")),
            (b"\x02d", None),
            (b"\x03\x7f\xff\xff\xff\xff\xff\xff\xff\x02c", Some(b"\x01")),
            (b"\x03\x80\0\0\0\0\0\0\x01\x01b", Some(b"")),
            (b"\x03\x80\0\0\0\0\0\0\x01\x02d", None),
            (b"\x03\x80\0\0\0\0\0\0\x02\x01a", None),
        ];
        assert_eq!(rows, expected.map(|(key, value)| (key.to_vec(), value.map(<[u8]>::to_vec))));
    }

    #[test]
    fn a_copy_of_unknown_format_origin_or_age_is_refused() {
        let objection = |header: Header| header.objection("c", 5).unwrap_or("none");

        assert_eq!(objection(header()), "none");
        assert!(objection(Header { format: 2, ..header() }).contains("another release"));
        assert!(objection(Header { cluster_id: "d".into(), ..header() }).contains("another cluster"));
        assert!(objection(Header { changelog_id: Vec::new(), ..header() }).contains("no topic ids"));
        assert!(objection(Header { current_at: 6, ..header() }).contains("in the future"));
    }
}
