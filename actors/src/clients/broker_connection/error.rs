//! Errors of broker connections.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::frame::{ApiKey, VersionRange};
use kafka_troupe_proto::kafka::wire::WireError;

/// A broker connection failed. Drop the connection, and reconnect after a backoff.
#[derive(Debug, thiserror::Error)]
#[error("broker at {address}: {problem}{hint}")]
#[non_exhaustive]
pub struct ConnectionError {
    /// The broker's address, as `host:port`.
    pub(crate) address: String,
    /// What went wrong.
    pub(crate) problem: ConnectionProblem,
    /// The connection was closed before any byte of the response, and so possibly before the request arrived.
    pub(crate) unanswered: bool,
    /// Likely causes, appended to the message.
    pub(super) hint: &'static str,
}

impl ConnectionError {
    pub(crate) fn new(address: &str, problem: ConnectionProblem) -> Self {
        Self { address: address.to_owned(), problem, unanswered: false, hint: "" }
    }
}

/// What went wrong with a connection.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum ConnectionProblem {
    /// An I/O error, such as a refused connection, a reset or a failed DNS lookup.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// Connecting, sending or receiving timed out.
    #[error("waited {limit:?} {what}")]
    TimedOut {
        /// The operation that timed out.
        what: &'static str,
        /// The timeout that applied: `socket.timeout.ms`, or a limit that the caller has set instead.
        limit: Duration,
    },
    /// The broker closed the connection before its response was complete.
    #[error("closed the connection instead of answering")]
    Closed,
    /// The response is malformed, or the server does not use the Kafka protocol.
    #[error("invalid Kafka response: {0}")]
    Wire(#[from] WireError),
    /// The response belongs to a different request.
    #[error("the response has correlation id {answered}, expected {asked}")]
    CorrelationId {
        /// The correlation id of the request.
        asked: i32,
        /// The correlation id of the response.
        answered: i32,
    },
    /// The broker and this client support no common version of a request.
    #[error(
        "no common version of {request}: this client supports {ours}, the broker {}",
        theirs.map_or("none".to_owned(), |range| range.to_string())
    )]
    NoCommonVersion {
        /// The name of the request.
        request: &'static str,
        /// The versions that this client supports.
        ours: VersionRange,
        /// The versions that the broker supports, if any.
        theirs: Option<VersionRange>,
    },
    /// The broker returned an error code for the whole request.
    #[error("{api:?} refused: {error}")]
    Refused {
        /// The type of the request.
        api: ApiKey,
        /// The broker's error code.
        error: ErrorCode,
    },
    /// The broker belongs to another Kafka cluster than the consumer group.
    #[error(
        "belongs to Kafka cluster {found:?}, but the group belongs to cluster {expected:?}; check \
         bootstrap.servers, DNS and advertised.listeners, or move the group with `troupe groups set-cluster`"
    )]
    OtherCluster {
        /// The id of the group's cluster.
        expected: Arc<str>,
        /// The cluster id that the broker reports.
        found: Arc<str>,
    },
    /// A fetch response is far larger than was requested, which only a huge record batch explains.
    #[error(
        "a fetch response of {size} bytes exceeds the limit of {limit}; raise fetch.message.max.bytes above \
         the largest record batch, and troupe.queued.max.bytes if it is set"
    )]
    FetchTooLarge {
        /// The size that the broker announced.
        size: usize,
        /// The requested size plus [`MAX_RESPONSE_BYTES`](super::MAX_RESPONSE_BYTES).
        limit: usize,
    },
    /// TLS or authentication failed because of a setting, a certificate or a credential, which the text
    /// names.
    #[error("{0}")]
    Security(String),
    /// The broker has just started, and has not received the cluster's metadata from its controller.
    #[error("its metadata lists no brokers yet")]
    #[doc(hidden)]
    NoMetadata,
}

impl ConnectionProblem {
    /// Whether the broker, or something on the way to it, has ended the connection.
    pub(crate) fn is_hang_up(&self) -> bool {
        use std::io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};

        match self {
            Self::Closed => true,
            Self::Io(error) => {
                matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
            }
            _ => false,
        }
    }
}
