//! Why a record is not stored.

use crate::kafka::error_code::{Disposition, ErrorCode};

/// Why a produced record is not stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OutputProblem {
    /// The record cannot be sent as it is.
    #[error("{why}")]
    Invalid {
        /// What is wrong, and what to do.
        why: &'static str,
    },
    /// The record exceeds `troupe.output.record.max.bytes`.
    #[error(
        "the record has {bytes} bytes, and troupe.output.record.max.bytes is {limit}; raise that property, and the topic's max.message.bytes if necessary"
    )]
    AboveLimit {
        /// The size of the key, the value and the headers.
        bytes: usize,
        /// The value of the property.
        limit: usize,
    },
    /// The record exceeds the size limit of its topic.
    #[error(
        "the record takes {bytes} bytes, which is too large ({error}); raise the topic's max.message.bytes above that"
    )]
    TooLarge {
        /// The size of the record's batch, after compression.
        bytes: usize,
        /// The broker's error code.
        error: ErrorCode,
    },
    /// The topic does not accept this record, for example because the topic is compacted and the record has no key.
    #[error("{broker} rejected the record: {error}; {why}")]
    Rejected {
        /// The broker's address.
        broker: String,
        /// The broker's error code.
        error: ErrorCode,
        /// The broker's explanation, or the usual causes.
        why: String,
    },
    /// The topic does not exist, or an ACL hides it.
    #[error("the topic is unknown to {broker} or hidden by an ACL; create it in that cluster")]
    UnknownTopic {
        /// The broker that supplied the metadata.
        broker: String,
    },
    /// The record names a partition that its topic lacks.
    #[error("the record's partition does not exist; choose one below {partitions}, or add partitions")]
    UnknownPartition {
        /// The number of partitions that the topic has.
        partitions: usize,
    },
    /// The client lacks an ACL.
    #[error("{error}; grant Write (and Describe) on the topic to this client's principal")]
    NotAuthorized {
        /// The broker's error code.
        error: ErrorCode,
    },
    /// A broker returned another error.
    #[error("{broker} rejected the request: {error}")]
    Refused {
        /// The broker's address.
        broker: String,
        /// The broker's error code.
        error: ErrorCode,
    },
    /// The leader of the record's partition is unknown or unreachable.
    #[error("no leader is available: {why}")]
    NoLeader {
        /// The metadata or connection error.
        why: String,
    },
    /// No broker responded to a request for metadata or for a producer id.
    #[error("no broker is available: {why}")]
    Unreached {
        /// The error of each broker that was tried.
        why: String,
    },
    /// No usable response arrived. The record may still have been stored.
    #[error("{why}; the record may still have been stored")]
    NoAnswer {
        /// The cause, including the broker's address.
        why: String,
    },
    /// The member has not started or has shut down, or its writer is being restarted.
    #[error("the writer is not running: the member has not started, has shut down or is restarting it")]
    NotRunning,
}

#[doc(hidden)]
impl OutputProblem {
    /// The problem of a broker's error code that does not concern a record.
    pub fn refused(broker: &str, error: ErrorCode) -> Self {
        match error {
            ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed => {
                Self::NotAuthorized { error }
            }
            error => Self::Refused { broker: broker.to_owned(), error },
        }
    }

    /// Whether the record itself is the cause, so that others can still be written to its topic.
    pub fn is_of_record(&self) -> bool {
        use OutputProblem::*;
        matches!(
            self,
            Invalid { .. } | AboveLimit { .. } | TooLarge { .. } | Rejected { .. } | UnknownPartition { .. }
        )
    }

    /// Whether the problem usually persists until an operator intervenes.
    pub fn is_lasting(&self) -> bool {
        match self {
            Self::Refused { error, .. } => error.disposition() == Disposition::Fatal,
            Self::UnknownTopic { .. } | Self::NotAuthorized { .. } => true,
            _ => self.is_of_record(),
        }
    }
}
