//! What changes to a partition's log mean for the rule that every record is handled or reported as skipped.
//!
//! | Records | Must be |
//! |---|---|
//! | Deleted by retention, a truncation or the deletion of their topic | Nothing |
//! | Of an aborted transaction | Not delivered |
//! | Before a new group's first position under `largest` | Nothing |
//! | Of a partition that was added or recreated while the group had offsets of its topic | Handled |
//! | Below a truncated offset in ZooKeeper, if Kafka has no truncated one and the next claim's first fetch follows the truncation | Nothing |
//! | Below an offset that only ZooKeeper stores, if an owner of the deleted topic wrote it and left before it noticed | Nothing |
//! | All others | Handled or reported |
//!
//! Brokers delete the offsets of a deleted topic. A group that stores none in ZooKeeper may then have no evidence of a
//! recreation, so a report suffices, and a group that has no offsets left is a new group.

use std::ops::Range;

use kafka_troupe_proto::TopicPartition;

use super::History;
use crate::GROUP;

#[derive(Default)]
pub(super) struct Log {
    /// A member may commit or deliver beyond records that it handles or reports later, so only the end of the run shows
    /// whether it skipped them.
    is_rewritten: bool,
    start: Start,
    /// Truncated offsets that a claim from ZooKeeper cannot recognize.
    unrecognizable: Option<Range<i64>>,
    /// The number of commits to ZooKeeper before the topic was recreated. The next claim takes it.
    at_recreation: Option<u64>,
}

/// What may precede the group's first position.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Start {
    /// Any records, under `largest`.
    #[default]
    Free,
    /// Reported records.
    Reported,
    /// No records.
    Beginning,
}

impl History {
    fn log<T>(&self, partition: &TopicPartition, act: impl FnOnce(&mut Log) -> T) -> T {
        act(&mut self.inner().partitions.entry(partition.clone()).or_default().log)
    }

    /// The value of the records that are produced now: the number of times that the log was cut.
    pub fn value(&self, partition: &TopicPartition) -> String {
        self.inner().audit.cuts(partition).to_string()
    }

    /// Whether the broker has destroyed this record since it was fetched.
    pub(super) fn is_destroyed(&self, partition: &TopicPartition, offset: i64, value: &str) -> bool {
        self.inner().audit.is_destroyed(partition, offset, value.parse().unwrap_or_default())
    }

    pub fn is_rewritten(&self, partition: &TopicPartition) -> bool {
        self.log(partition, |log| log.is_rewritten)
    }

    /// Whether the group has an offset of `topic` in ZooKeeper, and in Kafka. `None` stands for any topic.
    fn has_offsets(&self, topic: Option<&str>) -> (bool, bool) {
        let mut all: Vec<_> = self.inner().partitions.keys().cloned().collect();
        all.retain(|it| topic.is_none_or(|topic| &*it.topic == topic));
        let in_kafka = all.iter().any(|it| self.brokers.stored_offset(GROUP, it).is_some());
        (all.iter().any(|it| self.in_zookeeper(it).is_some()), in_kafka)
    }

    /// Whether the offset that is stored now may be a new group's first position.
    pub(super) fn is_free_start(&self, partition: &TopicPartition, late: bool) -> bool {
        let inner = self.inner();
        inner
            .partitions
            .get(partition)
            .is_none_or(|it| it.log.start == Start::Free && it.is_first_position(late))
    }

    /// Records that a topic has gained this partition.
    pub fn added(&self, partition: &TopicPartition) {
        let is_read = self.has_offsets(Some(&partition.topic)) != (false, false);
        self.log(partition, |log| log.start = if is_read { Start::Beginning } else { Start::Free });
    }

    /// Records that a topic is about to be deleted.
    pub fn deleting(&self, topic: &str) {
        for number in 0..self.brokers.topics().get(topic).copied().unwrap_or_default() {
            self.cut(&TopicPartition::new(topic, number as i32), 0);
        }
    }

    /// Records that a deleted topic exists again with this partition.
    pub fn recreated(&self, partition: &TopicPartition) {
        let (in_zookeeper, _) = self.has_offsets(Some(&partition.topic));
        let (_, in_kafka) = self.has_offsets(None);
        let mut inner = self.inner();
        // partitions of the deleted topic may return only later
        for (_, past) in inner.partitions.iter_mut().filter(|(it, _)| it.topic == partition.topic) {
            past.log.at_recreation = Some(past.commits);
        }
        let past = inner.partitions.entry(partition.clone()).or_default();
        past.log.start = match (in_zookeeper, in_kafka) {
            (true, _) => Start::Beginning,
            (false, true) => Start::Reported,
            (false, false) => Start::Free,
        };
        (past.log.is_rewritten, past.log.at_recreation) = (true, Some(past.commits));
        (past.begun, past.log.unrecognizable) = (None, None);
    }

    /// Whether a claim may belong to a deleted topic, for which KIP-848 lists no owner. Its actor still flushes.
    pub fn may_have_lost_its_topic(&self, partition: &TopicPartition) -> bool {
        self.grants_by_id && self.is_rewritten(partition)
    }

    /// Records that an unclean election has destroyed these offsets.
    pub fn truncated(&self, partition: &TopicPartition, lost: Range<i64>) {
        self.cut(partition, lost.start);
        self.log(partition, |log| {
            let earlier = log.unrecognizable.take().unwrap_or(lost.clone());
            log.unrecognizable = Some(earlier.start.min(lost.start)..earlier.end.max(lost.end));
        });
        self.exempt_unless_claimed(partition);
    }

    /// Exempts what the next complete claim would skip. A claim is complete once a leader has accepted its offset.
    pub(super) fn exempt_unless_claimed(&self, partition: &TopicPartition) {
        if !self.brokers.owned(GROUP).iter().any(|it| it.topic_partition == *partition && it.lag().is_some())
        {
            self.exempt_truncated(partition);
        }
    }

    fn cut(&self, partition: &TopicPartition, offset: i64) {
        self.inner().audit.cut(partition, offset);
        self.log(partition, |log| log.is_rewritten = true);
    }

    /// Records that retention may have deleted the group's position, from where `largest` skips to the end.
    pub fn expired(&self, partition: &TopicPartition) {
        if self.largest {
            self.log(partition, |log| {
                log.is_rewritten = true;
                log.start = if log.start == Start::Free { Start::Free } else { Start::Reported };
            });
        }
    }

    /// Records the offsets of an aborted transaction, including that of its marker.
    pub fn aborted(&self, partition: &TopicPartition, offsets: impl IntoIterator<Item = i64>) {
        for offset in offsets {
            self.inner().audit.exempt(partition, offset..offset + 1);
        }
        self.count("aborted transactions");
    }

    /// Records a warning about skipped records.
    pub fn reported(&self, partition: &TopicPartition, skipped: Range<i64>) {
        if self.log(partition, |log| log.start != Start::Beginning) {
            self.inner().audit.exempt(partition, skipped);
        }
    }

    /// Records that a member has created the partition's owner node.
    pub(super) fn claimed(&self, partition: &TopicPartition) {
        let past = self.inner().partitions.get(partition).map(|past| (past.committed, past.commits));
        let (stored, commits) = past.unwrap_or_default();
        if self.log(partition, |log| log.at_recreation.take()).is_some_and(|before| before < commits)
            && self.brokers.stored_offset(GROUP, partition).is_none()
        {
            self.inner().audit.exempt(partition, 0..stored);
        }
        self.exempt_truncated(partition);
    }

    /// Exempts what a new claim skips because only ZooKeeper has a truncated offset.
    fn exempt_truncated(&self, partition: &TopicPartition) {
        if let Some(lost) = self.log(partition, |log| log.unrecognizable.clone())
            && self.brokers.stored_offset(GROUP, partition) <= Some(lost.start)
        {
            let stored = self.committed(partition);
            self.inner().audit.exempt(partition, lost.start..lost.end.min(stored));
        }
    }

    /// Records the delivery of a record that the broker still has. If it replaces a truncated one, its receiver has
    /// either noticed the truncation or has no excuse.
    pub(super) fn read_on(&self, partition: &TopicPartition, offset: i64) {
        self.log(partition, |log| log.unrecognizable.take_if(|lost| lost.start <= offset));
    }
}
