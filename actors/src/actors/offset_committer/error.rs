//! Why offsets could not be read or stored.

use kafka_troupe_proto::TopicPartition;

/// Why offsets could not be read or stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CommitError {
    /// The offset store failed, or the partition's state did not allow the operation.
    #[error("offset of {partition}: {why}")]
    Store {
        /// The affected partition.
        partition: TopicPartition,
        /// The reason, including the znode or broker if one was involved.
        why: String,
    },
    /// The lease has expired, so another member may own the partition.
    #[error("offset of {0}: not committed, the session's lease has ended")]
    Fenced(TopicPartition),
    /// Another member owns the partition.
    #[error("offset of {partition}: not committed, the partition is lost: {why}")]
    Lost {
        /// The lost partition.
        partition: TopicPartition,
        /// A description of the current owner.
        why: String,
    },
    /// This member does not own the partition.
    #[error("offset of {0}: not committed, this member does not own it; commit through the member that does")]
    NotOwned(TopicPartition),
    /// The requested offset is negative.
    #[error("offset of {partition}: not committed, offset {offset} is negative")]
    Negative {
        /// The affected partition.
        partition: TopicPartition,
        /// The requested offset.
        offset: i64,
    },
    /// The requested offset is below the stored one. Only a seek or a reset lowers a stored offset.
    #[error(
        "offset of {partition}: not committed, {offset} is below the stored offset {stored}; use seek to \
         rewind"
    )]
    Backwards {
        /// The affected partition.
        partition: TopicPartition,
        /// The stored offset.
        stored: i64,
        /// The requested offset.
        offset: i64,
    },
    /// The requested offset would skip records that have not been delivered.
    #[error("offset of {partition}: {}", describe_skip(*delivered, *offset))]
    NotDelivered {
        /// The affected partition.
        partition: TopicPartition,
        /// The next offset to deliver; negative while the partition has no position.
        delivered: i64,
        /// The requested offset.
        offset: i64,
    },
    /// The consumer system has not started or has shut down, or its offset committer failed to restart.
    #[error("not committed: the consumer system or its offset committer is not running")]
    NotRunning,
    /// The member belongs to a share group, which has no offsets.
    #[error(
        "not committed: a share group has no offsets, and a handler's success accepts its record; remove the \
         commit"
    )]
    ShareGroup,
}

fn describe_skip(delivered: i64, offset: i64) -> String {
    match delivered {
        ..0 => format!(
            "the partition has no position yet, so committing {offset} could skip records; use seek to start \
             there"
        ),
        _ => format!(
            "records from {delivered} on were not delivered yet, so committing {offset} would skip some; use \
             seek to skip them"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn not_delivered_explains_a_missing_position() {
        let message = |delivered| {
            let partition = TopicPartition::new("t", 0);
            CommitError::NotDelivered { partition, delivered, offset: 7 }.to_string()
        };
        assert!(message(3).contains("records from 3 on"), "{}", message(3));
        assert!(message(-1).contains("no position yet") && !message(-1).contains("-1"), "{}", message(-1));
    }
}
