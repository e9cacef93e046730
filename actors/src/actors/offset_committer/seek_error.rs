//! The error of a seek.

use kafka_troupe_proto::TopicPartition;

use super::error::CommitError;

/// Why a seek failed. The partition keeps its position.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SeekError {
    /// This member does not own the partition.
    #[error(
        "seek {0}: this member does not own the partition; seek on its owner, or wait until it is assigned \
         here"
    )]
    NotOwned(TopicPartition),
    /// The requested offset is negative.
    #[error("seek {partition}: invalid offset {offset}; use 0 or higher")]
    Negative {
        /// The partition to move.
        partition: TopicPartition,
        /// The requested offset.
        offset: i64,
    },
    /// The commit of the new position failed, or its result is unknown. The next commit stores the
    /// partition's actual position. If the member dies before then, the next owner may start at the requested
    /// offset.
    #[error("seek {partition} to {offset}: {source}")]
    NotStored {
        /// The partition to move.
        partition: TopicPartition,
        /// The requested offset.
        offset: i64,
        /// Why the commit failed.
        source: CommitError,
    },
    /// The partition's actor did not [flush](crate::Flush), so the seek would have skipped its deferred
    /// records. They are redelivered to a new actor.
    #[error(
        "seek {partition}: the partition's actor did not flush the records from offset {deferred}; seek \
         again once it can flush"
    )]
    #[non_exhaustive]
    NotFlushed {
        /// The partition to move.
        partition: TopicPartition,
        /// The first deferred offset.
        deferred: i64,
    },
    /// The seek would have skipped records whose [output](crate::Output::emit) is not stored. They are
    /// redelivered.
    #[error(
        "seek {partition}: the output of the records from offset {offset} is not stored; seek again once it \
         can be written, or skip a record whose output is rejected"
    )]
    #[non_exhaustive]
    OutputNotStored {
        /// The partition to move.
        partition: TopicPartition,
        /// The first offset that is redelivered.
        offset: i64,
    },
    /// The system has shut down.
    #[error("seek {0}: the consumer system has shut down")]
    NotRunning(TopicPartition),
    /// The partition's leader did not report the offset for a time.
    #[error("seek {partition} by time: {why}")]
    #[non_exhaustive]
    TimeNotFound {
        /// The partition to move.
        partition: TopicPartition,
        /// Why the lookup failed.
        why: String,
    },
    /// The member belongs to a share group, which has no position to move.
    #[error(
        "seek {0}: a share group has no position; stop its members, and use kafka-share-groups.sh \
         --reset-offsets"
    )]
    ShareGroup(TopicPartition),
    /// The partition's leader did not report the beginning or the end of its log.
    #[error("seek {partition} to the beginning or the end: {why}")]
    #[non_exhaustive]
    EndNotFound {
        /// The partition to move.
        partition: TopicPartition,
        /// Why the lookup failed.
        why: String,
    },
    /// The seek of a stream would have passed pulled records that are not acknowledged. They are redelivered.
    #[error(
        "seek {partition}: the pulled records from offset {offset} are not acknowledged; acknowledge them \
         first, or seek to {offset}"
    )]
    #[non_exhaustive]
    NotAcknowledged {
        /// The partition to move.
        partition: TopicPartition,
        /// The first offset that is redelivered.
        offset: i64,
    },
    /// The partition's durable state already has the writes of the records that the seek would deliver again.
    #[error(
        "seek {partition}: its durable state has the records before offset {position}, and would count them \
         twice; to rebuild the state, stop the group, reset its offsets, and name a new changelog"
    )]
    #[non_exhaustive]
    BehindState {
        /// The partition to move.
        partition: TopicPartition,
        /// The lowest offset to which the partition may move.
        position: i64,
    },
}
