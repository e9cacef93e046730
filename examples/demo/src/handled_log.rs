//! A log of handled records that survives `kill -9`: each record is appended to a file with one `write` before it is
//! acknowledged.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

/// The size of an entry: partition, padding, offset, sequence number and time. The size divides the page size, so a
/// kill during a write cannot leave a partial entry.
const ENTRY_SIZE: usize = 32;

/// One delivery of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    pub partition: i32,
    pub offset: i64,
    /// The number that the producer put into the record.
    pub sequence: i64,
    /// When the record was handled, in microseconds since the Unix epoch.
    pub micros: i64,
}

/// The log of one member, shared by its handlers.
pub struct HandledLog(File);

impl HandledLog {
    pub fn create(folder: &Path, member: &str) -> io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).open(path(folder, member))?;
        Ok(Self(file))
    }

    pub fn append(&self, entry: Entry) -> io::Result<()> {
        let mut bytes = [0; ENTRY_SIZE];
        bytes[..4].copy_from_slice(&entry.partition.to_le_bytes());
        bytes[8..16].copy_from_slice(&entry.offset.to_le_bytes());
        bytes[16..24].copy_from_slice(&entry.sequence.to_le_bytes());
        bytes[24..].copy_from_slice(&entry.micros.to_le_bytes());

        (&self.0).write_all(&bytes)
    }
}

/// All entries of a member's log, in the order they were written.
pub fn read(folder: &Path, member: &str) -> io::Result<Vec<Entry>> {
    let bytes = std::fs::read(path(folder, member))?;
    let (entries, rest) = bytes.as_chunks::<ENTRY_SIZE>();
    if !rest.is_empty() {
        return Err(io::Error::other(format!("the log of member {member} ends with a partial entry")));
    }

    Ok(entries.iter().map(parse).collect())
}

fn parse(bytes: &[u8; ENTRY_SIZE]) -> Entry {
    let (words, _) = bytes.as_chunks::<8>();

    Entry {
        partition: i32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]),
        offset: i64::from_le_bytes(words[1]),
        sequence: i64::from_le_bytes(words[2]),
        micros: i64::from_le_bytes(words[3]),
    }
}

/// Microseconds since the Unix epoch, which can be compared between processes.
pub fn now_micros() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_micros()).unwrap_or(i64::MAX)
}

fn path(folder: &Path, member: &str) -> PathBuf {
    folder.join(format!("{member}.handled"))
}
