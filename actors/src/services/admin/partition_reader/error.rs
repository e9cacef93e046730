//! The error type of the partition reader.

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::ErrorCode;

use crate::clients::brokers::Acl;
use crate::data::record::ConsumeError;

/// An error in reading one partition. The other partitions are unaffected.
///
/// | Error | The partition afterwards |
/// |---|---|
/// | [`Retrying`](Self::Retrying) | is retried |
/// | [`Unavailable`](Self::Unavailable) | is retried if its `offset` is known or [`retry_in_background`] is set; otherwise it is stopped |
/// | any other | is stopped |
///
/// A stopped partition resumes when [`seek`](super::PartitionReader::seek) gives it a position.
///
/// [`retry_in_background`]: super::PartitionReadOptions::retry_in_background
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PartitionReadError {
    /// The offset is before the log start or after the log end.
    #[error(
        "{partition} has no offset {offset}: its log goes from {log_start} to {log_end}; {}",
        remedy(.partition, .offset, .log_start, .log_end)
    )]
    OutOfRange {
        /// The affected partition.
        partition: TopicPartition,
        /// The requested offset.
        offset: i64,
        /// The first offset of the log.
        log_start: i64,
        /// The offset after the last record of the log.
        log_end: i64,
    },
    /// The fetched data cannot be decoded. The error contains the offset at which to resume.
    #[error(transparent)]
    Unreadable(#[from] ConsumeError),
    /// A record, or a producer's batch, is larger than
    /// [`most_fetch_bytes`](super::PartitionReadOptions::most_fetch_bytes).
    #[error(
        "{partition}: the record batch at offset {offset} is larger than {most} bytes; raise \
         most_fetch_bytes, or skip to offset {}",
        .offset + 1
    )]
    TooLarge {
        /// The affected partition.
        partition: TopicPartition,
        /// The offset of the record or batch.
        offset: i64,
        /// The limit in bytes.
        most: i32,
    },
    /// The partition has kept failing for the whole [`patience`](super::PartitionReadOptions::patience). It
    /// has no leader that responds, the leader returns retriable errors, or the brokers disagree about the
    /// topic's id.
    #[error("{partition} is still unavailable{}: {why}", at_offset(.offset))]
    Unavailable {
        /// The affected partition.
        partition: TopicPartition,
        /// The next offset to read; `None` if the start position is not resolved yet.
        offset: Option<i64>,
        /// Why the last attempt failed.
        why: String,
    },
    /// The broker returned an error that is not retriable.
    #[error("{partition}: {}", Acl::Read.explain(*.error, &.partition.topic))]
    Refused {
        /// The affected partition.
        partition: TopicPartition,
        /// The broker's error code.
        error: ErrorCode,
    },
    /// The topic or partition does not exist.
    #[error("{partition}: there is no such partition: the topic {}", describe_count(.partitions))]
    NoSuchPartition {
        /// The affected partition.
        partition: TopicPartition,
        /// The topic's number of partitions; 0 if the topic does not exist.
        partitions: usize,
    },
    /// The partition cannot be read at present, and the reader keeps trying. Reported only with
    /// [`retry_in_background`](super::PartitionReadOptions::retry_in_background), at most once per
    /// [`patience`](super::PartitionReadOptions::patience).
    #[error("{partition} is unavailable and will be retried: {why}")]
    #[non_exhaustive]
    Retrying {
        /// The affected partition.
        partition: TopicPartition,
        /// Why the last attempt failed.
        why: String,
    },
    /// The topic was deleted and created again, so the records that were read are not those of the new log.
    #[error(
        "{partition}: the topic was deleted and recreated during the read; the new log begins at offset 0"
    )]
    #[non_exhaustive]
    Recreated {
        /// The affected partition.
        partition: TopicPartition,
    },
    /// An unclean leader election has removed records that were already read.
    #[error(
        "{partition}: an unclean leader election has truncated the log below position {position}; the new \
         leader's records begin at offset {offset}"
    )]
    #[non_exhaustive]
    Truncated {
        /// The affected partition.
        partition: TopicPartition,
        /// The first offset that the log has lost.
        offset: i64,
        /// The offset that the reader had reached.
        position: i64,
    },
}

impl PartitionReadError {
    /// The affected partition.
    pub fn partition(&self) -> TopicPartition {
        match self {
            Self::OutOfRange { partition, .. }
            | Self::Recreated { partition }
            | Self::Truncated { partition, .. }
            | Self::TooLarge { partition, .. }
            | Self::Unavailable { partition, .. }
            | Self::Retrying { partition, .. }
            | Self::Refused { partition, .. }
            | Self::NoSuchPartition { partition, .. } => partition.clone(),
            Self::Unreadable(error) => TopicPartition::new(error.topic.as_str(), error.partition),
        }
    }

    /// The offset at which reading can resume, if any. Seeking there skips the records before it.
    pub fn resume_at(&self) -> Option<i64> {
        match self {
            Self::OutOfRange { offset, log_start, log_end, .. } => Some(*offset.clamp(log_start, log_end)),
            Self::Recreated { .. } => Some(0),
            Self::Truncated { offset, .. } => Some(*offset),
            Self::Unreadable(error) => Some(error.resume_at),
            Self::TooLarge { offset, .. } => Some(offset + 1),
            Self::Unavailable { .. }
            | Self::Retrying { .. }
            | Self::Refused { .. }
            | Self::NoSuchPartition { .. } => None,
        }
    }
}

fn remedy(partition: &TopicPartition, offset: &i64, log_start: &i64, log_end: &i64) -> String {
    let TopicPartition { topic, partition, .. } = partition;
    format!(
        "to resume at the nearest offset, call seek({topic:?}, {partition}, {})",
        offset.clamp(log_start, log_end)
    )
}

fn at_offset(offset: &Option<i64>) -> String {
    offset.map(|offset| format!(" at offset {offset}")).unwrap_or_default()
}

/// Completes the sentence "the topic" for a topic with this many partitions.
fn describe_count(partitions: &usize) -> String {
    match partitions {
        0 => "does not exist".to_owned(),
        1 => "has only partition 0".to_owned(),
        count => format!("has partitions 0 to {}", count - 1),
    }
}
