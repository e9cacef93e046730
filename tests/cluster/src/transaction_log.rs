//! ZooKeeper's transaction log, as far as needed: a header of 16 bytes, then per transaction a checksum (8 bytes), its
//! length, its bytes and an end mark.

use crate::{ClusterError, wire::Reader};
use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
};

/// A transaction that changed a node, or ended a session with its nodes. A multi yields one for each of its changes, all
/// with the same number.
pub struct Transaction {
    /// The session of the client that asked for it.
    pub session: i64,
    /// Its number.
    pub zxid: i64,
    /// Epoch milliseconds of the server, when it took the request up.
    pub time: i64,
    /// What it did.
    pub change: Change,
}

/// What a [`Transaction`] did.
pub enum Change {
    /// A node was made.
    Create {
        /// With the chroot, as all paths here.
        path: String,
        /// None is null, which is not the same as empty.
        data: Option<Vec<u8>>,
        /// Permissions, scheme and id of each entry.
        acl: Vec<(i32, String, String)>,
        /// Whether it goes with its session.
        ephemeral: bool,
    },
    /// A node was given another value.
    SetData {
        /// Its path.
        path: String,
        /// None is null, which is not the same as empty.
        data: Option<Vec<u8>>,
        /// The node's version after the write.
        version: i32,
    },
    /// A node was deleted by a client.
    Delete {
        /// Its path.
        path: String,
    },
    /// A session ended, and its ephemeral nodes with it.
    CloseSession,
}

/// Follows the log as it grows; nobody is asked, so nobody is disturbed.
pub struct TransactionLog {
    folder: PathBuf,
    /// By its first transaction: the file that was read last, and how far.
    read: (i64, u64),
}

impl TransactionLog {
    /// From its beginning.
    pub(crate) fn of(data_folder: &Path) -> Self {
        Self { folder: data_folder.join("version-2"), read: (i64::MIN, 0) }
    }

    /// What has been written since the last call, in order.
    ///
    /// # Errors
    /// [`ClusterError::Io`] if there is no log, or it cannot be read.
    pub fn more(&mut self) -> Result<Vec<Transaction>, ClusterError> {
        let what = format!("read ZooKeeper's log in {}", self.folder.display());
        self.read_on().map_err(ClusterError::io(what))
    }

    fn read_on(&mut self) -> io::Result<Vec<Transaction>> {
        let mut files: Vec<(i64, PathBuf)> = std::fs::read_dir(&self.folder)?
            .filter_map(|entry| {
                let path = entry.ok()?.path();
                let first = path.file_name()?.to_str()?.strip_prefix("log.")?;
                Some((i64::from_str_radix(first, 16).ok()?, path))
            })
            .filter(|(first, _)| *first >= self.read.0)
            .collect();
        files.sort();
        let mut all = Vec::new();
        for (first, path) in files {
            self.read_file(first, &path, &mut all)?;
        }
        Ok(all)
    }

    fn read_file(&mut self, first: i64, path: &Path, all: &mut Vec<Transaction>) -> io::Result<()> {
        if self.read.0 != first {
            self.read = (first, HEADER);
        }
        let bytes = read_used(path, self.read.1)?;
        let mut rest = Reader(&bytes);
        // one that is being written is read the next time
        let mut whole = bytes.len();
        while let Ok(transactions) = next(&mut rest) {
            all.extend(transactions);
            whole = rest.0.len();
        }
        self.read.1 += (bytes.len() - whole) as u64;
        Ok(())
    }
}

/// Bytes before the first transaction.
const HEADER: u64 = 16;

/// A log is allocated ahead of its use, 64 MiB of zeros.
fn read_used(path: &Path, from: u64) -> io::Result<Vec<u8>> {
    const BLOCK: usize = 1 << 14;
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(from))?;
    let mut bytes = Vec::new();
    loop {
        let begin = bytes.len();
        let read = file.by_ref().take(BLOCK as u64).read_to_end(&mut bytes)?;
        if read == 0 || bytes[begin..] == [0; BLOCK] {
            return Ok(bytes);
        }
    }
}

/// What is of interest in the next transaction. Fails at the end of the log, and at a transaction that is being written.
fn next(log: &mut Reader<'_>) -> io::Result<Vec<Transaction>> {
    log.i64()?; // checksum
    let mut body = Reader(log.bytes()?);
    if body.0.is_empty() || log.i8()?.cast_unsigned() != b'B' {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let (session, _cxid) = (body.i64()?, body.i32()?);
    let (zxid, time) = (body.i64()?, body.i64()?);
    let changes = changes(body.i32()?, &mut body)?;
    Ok(changes.into_iter().map(|change| Transaction { session, zxid, time, change }).collect())
}

/// What a transaction of this `kind` has changed.
fn changes(kind: i32, body: &mut Reader<'_>) -> io::Result<Vec<Change>> {
    let change = match kind {
        1 | 15 => Change::Create {
            path: text(body)?,
            data: buffer(body)?,
            acl: body.vec(|entry| Ok((entry.i32()?, text(entry)?, text(entry)?)))?,
            ephemeral: body.i8()? == 1,
        },
        2 => Change::Delete { path: text(body)? },
        5 => Change::SetData { path: text(body)?, data: buffer(body)?, version: body.i32()? },
        14 => return changes_of_multi(body),
        -11 => Change::CloseSession,
        _ => return Ok(Vec::new()),
    };
    Ok(vec![change])
}

/// A multi that failed is logged too, with the operations before its first error. None of them was applied.
fn changes_of_multi(body: &mut Reader<'_>) -> io::Result<Vec<Change>> {
    const ERROR: i32 = -1;

    let mut has_failed = false;
    let operations = body.vec(|operation| {
        let kind = operation.i32()?;
        has_failed |= kind == ERROR;
        changes(kind, &mut Reader(operation.bytes()?))
    })?;

    Ok(if has_failed { Vec::new() } else { operations.into_iter().flatten().collect() })
}

/// `None` is null, which is not the same as empty.
fn buffer(body: &mut Reader<'_>) -> io::Result<Option<Vec<u8>>> {
    let is_null = Reader(body.0).i32()? < 0;
    let bytes = body.bytes()?;
    Ok((!is_null).then(|| bytes.to_vec()))
}

fn text(body: &mut Reader<'_>) -> io::Result<String> {
    String::from_utf8(body.bytes()?.to_vec()).map_err(io::Error::other)
}
