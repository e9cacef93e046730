use super::NULL_LENGTH;

/// A message that could not be read or written: which field, where, and why.
///
/// After a read error, close the connection: the peer is not a Kafka broker, or the stream is out of sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{what} at byte {at}: {problem}")]
#[non_exhaustive]
pub struct WireError {
    /// The field, as message and path, for example `FetchResponse.topics.partitions`.
    pub(crate) what: &'static str,
    /// Position in the message body, in bytes.
    pub(crate) at: usize,
    /// Why the field is invalid.
    pub problem: WireProblem,
}

impl WireError {
    /// The error for a field at `at` that is null although it needs a value.
    pub(crate) fn null(what: &'static str, at: usize) -> Self {
        Self { what, at, problem: WireProblem::Length(NULL_LENGTH.into()) }
    }
}

/// What is wrong with a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WireProblem {
    /// The message ends inside the field.
    #[error("needs {needed} bytes, {left} are left")]
    Truncated {
        /// Bytes that the field needs.
        needed: usize,
        /// Bytes that the message still has.
        left: usize,
    },
    /// A length or count below -1, or -1 (null) where a value is required.
    #[error("length {0} is not allowed here")]
    Length(i64),
    /// An element count that cannot fit in the rest of the message.
    #[error("{count} elements cannot fit in the {left} bytes left")]
    Count {
        /// The count that the message claims.
        count: usize,
        /// Bytes that the message still has.
        left: usize,
    },
    /// A string is not UTF-8.
    #[error("not UTF-8")]
    Utf8,
    /// A variable-length integer that does not end, or overflows its type.
    #[error("malformed variable-length integer")]
    Varint,
    /// The message has bytes after its last field.
    #[error("{0} unread bytes after the last field")]
    TrailingBytes(usize),
    /// The codec does not support the version.
    #[error("version {version} is outside {min} to {max}")]
    Version {
        /// The requested version.
        version: i16,
        /// The lowest supported version.
        min: i16,
        /// The highest supported version.
        max: i16,
    },
    /// A value too long for its length field.
    #[error("length {0} is too large for its length field")]
    TooLong(usize),
    /// The size prefix is out of range: the peer uses another protocol, or the response is too large.
    #[error("size {size} exceeds the limit of {limit} bytes{looks_like}")]
    FrameSize {
        /// The size that the prefix claims, in bytes.
        size: u32,
        /// The limit given by the caller, in bytes.
        limit: usize,
        /// What the bytes of the prefix look like instead.
        looks_like: ForeignPrefix,
    },
    /// A response has a topic id that no request has named.
    #[error("the topic id was not requested")]
    UnrequestedTopicId,
}

/// What a size prefix that is out of range looks like. It is displayed as the end of an error message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ForeignPrefix {
    /// The beginning of a TLS record.
    #[error(": not a Kafka reply but TLS; the port requires an encrypted connection")]
    Tls,
    /// The beginning of an HTTP response.
    #[error(": not a Kafka reply but HTTP")]
    Http,
    /// A size that leaves no room for the correlation id.
    #[error(": too short for a Kafka reply")]
    TooShort,
    /// Any other size.
    #[error("")]
    Unknown,
}
