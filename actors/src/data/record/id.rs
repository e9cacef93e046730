//! The key by which an application recognizes a repeated record.

use std::fmt;

use kafka_troupe_proto::TopicPartition;

/// Identifies a record across all its deliveries, retries and retry topics. Returned by
/// [`Record::id`](super::Record::id).
///
/// Its text, such as `orders-3@17`, is a ready unique key for a table or an idempotency key for a service.
/// Ids with the same topic and partition are ordered by their offsets, so an id also tells a stale write from
/// a newer one for the same key.
///
/// A topic that is deleted and created again uses the same ids again.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordId {
    partition: TopicPartition,
    offset: i64,
}

impl RecordId {
    /// Creates the id of the record at an offset, for example from the columns of a table.
    pub fn new(topic: &str, partition: i32, offset: i64) -> Self {
        Self { partition: TopicPartition::new(topic, partition), offset }
    }

    /// The topic in which the record was first consumed.
    pub fn topic(&self) -> &str {
        &self.partition.topic
    }

    /// The record's partition in that topic.
    pub fn partition(&self) -> i32 {
        self.partition.partition
    }

    /// The record's offset in that partition.
    pub fn offset(&self) -> i64 {
        self.offset
    }
}

/// Writes `<topic>-<partition>@<offset>`. Applications store this text, so it never changes.
impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}@{}", self.topic(), self.partition(), self.offset)
    }
}
