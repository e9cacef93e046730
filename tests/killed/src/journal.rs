//! A file to which all members of a group append, and which survives a kill.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::ops::Range;
use std::path::Path;

use kafka_troupe::TopicPartition;

/// One member's way into the file.
pub struct Journal {
    file: File,
    /// The member's name, which starts each line.
    name: String,
}

impl Journal {
    pub fn open(path: impl AsRef<Path>, name: String) -> io::Result<Self> {
        Ok(Self { file: OpenOptions::new().append(true).create(true).open(path)?, name })
    }

    /// The member is about to start a partition.
    pub fn started(&self, partition: i32) -> io::Result<()> {
        self.write(&format!("started {partition}"))
    }

    /// A handler has been called.
    pub fn delivered(&self, partition: i32, offset: i64) -> io::Result<()> {
        self.write(&format!("delivered {partition} {offset}"))
    }

    /// A handler in a share group has been called, for a record with this delivery count.
    pub fn attempted(&self, partition: i32, offset: i64, delivery: u16) -> io::Result<()> {
        self.write(&format!("attempted {partition} {offset} {delivery}"))
    }

    /// A handler is about to panic.
    pub fn panicked(&self) -> io::Result<()> {
        self.write("panicked")
    }

    /// The side effect of handling a record.
    pub fn handled(&self, partition: i32, offset: i64, key: &str) -> io::Result<()> {
        self.write(&format!("handled {partition} {offset} {key}"))
    }

    /// A record of a topic that is not audited is handled.
    pub fn handled_other(&self) -> io::Result<()> {
        self.write("other")
    }

    /// The member has reported these records as skipped, with a warning and in its metrics.
    pub fn skipped(&self, partition: i32, offsets: Range<i64>) -> io::Result<()> {
        self.write(&format!("skipped {partition} {} {}", offsets.start, offsets.end))
    }

    /// A commit is being made.
    pub fn committing(&self) -> io::Result<()> {
        self.write("committing")
    }

    /// Records the offset that a commit has stored.
    pub fn committed(&self, partition: &TopicPartition, offset: i64) -> io::Result<()> {
        self.write(&format!("committed {} {offset}", partition.partition))
    }

    /// The answer of a commit that failed.
    pub fn failed(&self, error: &str) -> io::Result<()> {
        self.write(&format!("failed {}", error.replace(['\n', ';'], ",")))
    }

    /// One write(2), so that lines of several members do not mix. It may be cut off by a kill where it goes over a page
    /// of the file: so a line begins with its newline, and counts only with its semicolon.
    fn write(&self, what: &str) -> io::Result<()> {
        let line = format!("\n{} {what};", self.name);
        match (&self.file).write(line.as_bytes())? {
            written if written == line.len() => Ok(()),
            written => Err(io::Error::other(format!("{written} of {line:?} were written"))),
        }
    }
}

/// What a line says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    Started {
        partition: i32,
    },
    Delivered {
        partition: i32,
        offset: i64,
    },
    Attempted {
        partition: i32,
        offset: i64,
        delivery: u16,
    },
    Panicked,
    Handled {
        partition: i32,
        offset: i64,
        key: String,
    },
    HandledOther,
    Skipped {
        partition: i32,
        offsets: Range<i64>,
    },
    Committing,
    /// What is stored of a partition.
    Committed {
        partition: i32,
        offset: i64,
    },
    Failed(String),
}

/// Follows a journal as it grows.
pub struct Reader {
    file: File,
    /// What was read after the last whole line.
    rest: Vec<u8>,
}

impl Reader {
    /// Creates an empty journal.
    pub fn create(path: &Path) -> io::Result<Self> {
        Ok(Self {
            file: File::options().create_new(true).append(true).read(true).open(path)?,
            rest: Vec::new(),
        })
    }

    /// Reads the new lines. A line that a kill truncated is ignored, so its record counts as not handled.
    pub fn more(&mut self) -> io::Result<Vec<(String, Entry)>> {
        self.file.read_to_end(&mut self.rest)?;
        let bytes = std::mem::take(&mut self.rest);
        let mut lines: Vec<&[u8]> = bytes.split(|byte| *byte == b'\n').collect();
        if let Some(last) = lines.pop_if(|last| !last.ends_with(b";")) {
            self.rest = last.to_vec();
        }
        let whole = lines.iter().filter_map(|line| line.strip_suffix(b";"));
        Ok(whole.map(|line| parse(&String::from_utf8_lossy(line))).collect())
    }
}

/// Parses a line without its semicolon into the member and the entry.
pub fn parse(line: &str) -> (String, Entry) {
    let fields: Vec<&str> = line.splitn(3, ' ').collect();
    let number = |text: &str| text.parse().unwrap_or_else(|_| panic!("odd line: {line:?}"));
    let rest: Vec<&str> = fields.get(2).map(|rest| rest.split(' ').collect()).unwrap_or_default();
    let partition = || number(rest[0]) as i32;
    let entry = match (fields[1], rest.as_slice()) {
        ("handled", &[_, at, key]) => {
            Entry::Handled { partition: partition(), offset: number(at), key: key.into() }
        }
        ("started", [_]) => Entry::Started { partition: partition() },
        ("delivered", [_, offset]) => Entry::Delivered { partition: partition(), offset: number(offset) },
        ("attempted", [_, offset, delivery]) => Entry::Attempted {
            partition: partition(),
            offset: number(offset),
            delivery: number(delivery) as u16,
        },
        ("skipped", [_, first, end]) => {
            Entry::Skipped { partition: partition(), offsets: number(first)..number(end) }
        }
        ("other", []) => Entry::HandledOther,
        ("panicked", []) => Entry::Panicked,
        ("committing", []) => Entry::Committing,
        ("committed", [_, offset]) => Entry::Committed { partition: partition(), offset: number(offset) },
        ("failed", why) => Entry::Failed(why.join(" ")),
        _ => panic!("odd line: {line:?}"),
    };
    (fields[0].to_owned(), entry)
}
