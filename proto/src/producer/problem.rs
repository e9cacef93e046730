//! Why a record is not stored.

use std::time::Duration;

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
        "the record has {bytes} bytes, and troupe.output.record.max.bytes is {limit}; raise that property, \
         and the topic's max.message.bytes if necessary"
    )]
    AboveLimit {
        /// The size of the key, the value and the headers.
        bytes: usize,
        /// The value of the property.
        limit: usize,
    },
    /// The record exceeds the size limit of its topic.
    #[error(
        "the record takes {bytes} bytes, which is too large ({error}); raise the topic's max.message.bytes \
         above that"
    )]
    TooLarge {
        /// The size of the record's batch, after compression.
        bytes: usize,
        /// The broker's error code.
        error: ErrorCode,
    },
    /// The topic does not accept this record, for example because the topic is compacted and the record has
    /// no key.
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
    /// The topic is a dead-letter or retry topic of the member, and could delete the record before it is
    /// used.
    #[error("the topic {why}")]
    UnsafeTopic {
        /// The setting, and how to correct it.
        why: String,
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
    /// The producer is closed.
    #[error("the producer is closed")]
    Closed,
    /// The producer's buffer had no room for the record in time.
    #[error(
        "the buffer has had no room for {waited:?} (max.block.ms); check the producer's health, or raise \
         buffer.memory"
    )]
    #[non_exhaustive]
    BufferFull {
        /// How long the record has waited.
        waited: Duration,
    },
    /// The leader could not confirm with the transaction coordinator that its partition is part of the
    /// transaction.
    #[error("{broker} could not verify the transaction: {why}")]
    #[non_exhaustive]
    Unverified {
        /// The broker's address.
        broker: String,
        /// The broker's explanation.
        why: String,
    },
    /// The output of one input or window is more than the brokers store within one transaction.
    #[error(
        "at least {bytes} bytes of output must commit together, and were not stored within {timeout:?}; \
         raise transaction.timeout.ms or the client's quota, or emit less for one input or window"
    )]
    #[non_exhaustive]
    ExceedsTransaction {
        /// A lower bound of the output's size before compression.
        bytes: usize,
        /// The value of `transaction.timeout.ms`.
        timeout: Duration,
    },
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

    /// The problem of a record that has found no room for this long.
    pub fn buffer_full(waited: Duration) -> Self {
        Self::BufferFull { waited }
    }

    /// The problem of a leader that explains a failed verification with `why`.
    pub fn unverified(broker: &str, why: &str) -> Self {
        Self::Unverified { broker: broker.to_owned(), why: why.to_owned() }
    }

    /// The problem of indivisible output that has outlasted its transaction.
    pub fn exceeds_transaction(bytes: usize, timeout: Duration) -> Self {
        Self::ExceedsTransaction { bytes, timeout }
    }

    /// Whether an attempt that has failed in this way may have appended its batch. A leader can lose its
    /// leadership or its replicas after the append, so only the errors of its earlier checks rule that out.
    pub(crate) fn leaves_doubt(&self) -> bool {
        let error = match self {
            Self::Refused { error, .. } => error,
            Self::NoAnswer { .. } => return true,
            _ => return false,
        };

        let precedes_append = matches!(
            error,
            ErrorCode::NotEnoughReplicas
                | ErrorCode::UnsupportedForMessageFormat
                | ErrorCode::UnsupportedCompressionType
                | ErrorCode::PolicyViolation
        );
        !error.ends_transaction() && !precedes_append
    }

    /// Whether the topic has examined the record and refuses it.
    pub fn is_rejection(&self) -> bool {
        matches!(self, Self::TooLarge { .. } | Self::Rejected { .. })
    }

    /// Whether the record itself is the cause, so that others can still be written to its topic.
    pub fn is_of_record(&self) -> bool {
        use OutputProblem::*;
        matches!(
            self,
            Invalid { .. }
                | AboveLimit { .. }
                | TooLarge { .. }
                | Rejected { .. }
                | UnknownPartition { .. }
                | ExceedsTransaction { .. }
        )
    }

    /// Whether the problem usually persists until an operator intervenes.
    pub fn is_lasting(&self) -> bool {
        match self {
            Self::Refused { error, .. } => error.disposition() == Disposition::Fatal,
            Self::UnknownTopic { .. } | Self::UnsafeTopic { .. } | Self::NotAuthorized { .. } => true,
            _ => self.is_of_record(),
        }
    }
}
