use crate::kafka::compression::CompressionError;

/// An unreadable entry in a record set. Earlier records have been returned; the caller adds the topic and
/// partition.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("records from offset {offset}: {problem}; to skip them, set the position to {resume_at}")]
#[non_exhaustive]
pub struct RecordsError {
    /// The first unreadable offset. For a compressed wrapper of magic 0 or 1, the offset of its last message.
    pub offset: i64,
    /// The offset at which reading can resume: after the batch, if its header is usable.
    pub resume_at: i64,
    /// The cause, boxed to keep the cursor's return value small.
    pub problem: Box<RecordsProblem>,
}

impl RecordsError {
    pub(super) fn new(offset: i64, resume_at: i64, problem: RecordsProblem) -> Self {
        let resume_at = resume_at.max(offset.saturating_add(1));
        Self { offset, resume_at, problem: Box::new(problem) }
    }
}

/// What is wrong with a record set.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecordsProblem {
    /// An unknown record format.
    #[error("magic {0} is unknown: only 0, 1 and 2 are supported")]
    Magic(i8),
    /// A size that cannot hold the fixed fields.
    #[error("size {size} is below the minimum of {least} bytes")]
    Size {
        /// The entry's declared size in bytes.
        size: i32,
        /// The size of the fixed fields.
        least: i32,
    },
    /// An offset that is negative or overflows.
    #[error("offset or last offset delta {0} is out of range")]
    Offset(i64),
    /// The data was corrupted on disk or in transit.
    #[error("checksum {computed:#010x} differs from the stored {stored:#010x}")]
    Checksum {
        /// The checksum stored in the entry.
        stored: u32,
        /// The checksum computed from the data.
        computed: u32,
    },
    /// See [`CompressionError`].
    #[error(transparent)]
    Compression(#[from] CompressionError),
    /// A negative record count, or one that cannot fit in the bytes.
    #[error("record count {count} cannot fit in {bytes} bytes")]
    Count {
        /// The batch's declared record count.
        count: i32,
        /// Decompressed bytes.
        bytes: usize,
    },
    /// A malformed record, with a description of the invalid field.
    #[error("malformed record: {0}")]
    Record(&'static str),
}
