//! Why a dead letter could not be written.

use std::sync::Arc;

use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::{OutputProblem, TopicPartition};

/// Writing a dead letter failed or was not confirmed. No commit passes its record while the write is retried.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot write the dead letter of {partition} at offset {offset} to topic {topic}: {problem}")]
#[non_exhaustive]
pub struct DeadLetterError {
    /// The dead-letter topic.
    pub topic: Arc<str>,
    /// The partition of the failed record.
    pub partition: TopicPartition,
    /// The offset of the failed record.
    pub offset: i64,
    /// What went wrong.
    pub problem: DeadLetterProblem,
    /// The problem as the failure policy judges it.
    pub(crate) cause: Box<OutputProblem>,
}

/// What went wrong with a dead letter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DeadLetterProblem {
    /// The dead-letter topic does not exist, or an ACL hides it.
    #[error("the topic is unknown to {brokers} or hidden by an ACL; create it in that cluster")]
    UnknownTopic {
        /// The broker that supplied the metadata.
        brokers: String,
    },
    /// The leader of the dead-letter partition is unknown or unreachable.
    #[error("no leader is available for the dead-letter partition: {why}")]
    NoLeader {
        /// The metadata or connection error.
        why: String,
    },
    /// The dead letter exceeds the size limit of the topic or broker.
    #[error(
        "the letter takes {bytes} bytes even after compression, which is too large ({error}); raise the \
         topic's max.message.bytes (or the brokers' message.max.bytes) and replica.fetch.max.bytes to at \
         least {} bytes, and leave its compression.type at `producer`",
        sufficient_limit(*.bytes)
    )]
    TooLarge {
        /// The size of the letter's batch as last sent, after compression.
        bytes: usize,
        /// The broker's error code.
        error: ErrorCode,
    },
    /// The client lacks an ACL for the dead-letter topic.
    #[error("{error}; grant Write (and Describe) on topic {topic} to this client's principal")]
    NotAuthorized {
        /// The dead-letter topic.
        topic: Arc<str>,
        /// The broker's error code.
        error: ErrorCode,
    },
    /// A broker rejected the write, or the metadata request for it, with another error.
    #[error("{broker} rejected the request: {error}")]
    Refused {
        /// The broker that returned the error.
        broker: String,
        /// The broker's error code.
        error: ErrorCode,
    },
    /// No usable response arrived. The dead letter may still have been written.
    #[error("{why}; the letter may still have been written")]
    NoAnswer {
        /// The cause, including the broker's address.
        why: String,
    },
    /// No broker responded to the leader lookup.
    #[error("the leader lookup failed: {why}")]
    Unreached {
        /// The error for each broker that was tried.
        why: String,
    },
    /// The writer is being restarted, or the system has shut down.
    #[error("the dead-letter writer is restarting or has shut down")]
    NotRunning,
    /// The topic cannot hold the letter, for example because its message format has no headers.
    #[error("{0}")]
    Unwritable(OutputProblem),
}

/// A size limit that admits a letter of `bytes`. The margin covers a retry's new timestamp, and old brokers,
/// which compress the letter again.
fn sufficient_limit(bytes: usize) -> usize {
    (bytes / 1024 * 9 / 8 + 2).saturating_mul(1024)
}

impl DeadLetterProblem {
    pub(super) fn of(problem: OutputProblem, topic: &Arc<str>) -> Self {
        use OutputProblem::*;
        match problem {
            UnknownTopic { broker } => Self::UnknownTopic { brokers: broker },
            NoLeader { why } => Self::NoLeader { why },
            TooLarge { bytes, error } => Self::TooLarge { bytes, error },
            NotAuthorized { error } => Self::NotAuthorized { topic: Arc::clone(topic), error },
            Refused { broker, error } | Rejected { broker, error, .. }
                if error != ErrorCode::UnsupportedForMessageFormat =>
            {
                Self::Refused { broker, error }
            }
            NoAnswer { why } => Self::NoAnswer { why },
            Unreached { why } => Self::Unreached { why },
            NotRunning => Self::NotRunning,
            other => Self::Unwritable(other),
        }
    }
}
