//! Where a claim starts, in every coordination and offset store (rule 21).
//!
//! [`decide`] sees only what is stored and what the topic is now, so a fresh process decides as a running one
//! does. An offset without a [`Stamp`] or a leader epoch, as other clients and earlier releases store it, is
//! used as it is.

mod letter_runs;
mod notes;
mod stamp;

use std::sync::Arc;

use super::bridge::{self, KafkaOffset};
pub use letter_runs::LetterRuns;
pub use notes::{Notes, Sighting};
pub use stamp::{Stamp, TopicIdentity};

/// The stores that a member commits to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stores {
    /// `offsets.storage=zookeeper`.
    Zookeeper,
    /// Kafka alone. ZooKeeper's offset counts only where Kafka has none.
    Kafka,
    /// Dual commit: the larger offset counts.
    Both,
    /// A bridge under a grant: like `Both`, but an outsider's offset in Kafka counts alone.
    Granted,
}

/// A partition's offset in ZooKeeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InZookeeper {
    /// The next offset to consume.
    pub offset: i64,
    /// Whether the node was last written before the current topic was created.
    pub predates_topic: bool,
}

/// What Kafka stores for a partition. The default is nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InKafka {
    /// The next offset to consume. A stamp may be stored without one.
    pub offset: Option<i64>,
    /// The leader epoch of the record before `offset`.
    pub epoch: Option<i32>,
    /// A stamp, a bridge's tag, or another client's text.
    pub metadata: Arc<str>,
}

/// What the group has stored for other partitions. It matters only to a partition without an offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// The stamps of the same topic, from both stores.
    pub stamps: Vec<Stamp>,
    /// Whether ZooKeeper created the partition after the group's first offset in the topic.
    pub is_younger_than_offsets: bool,
    /// Whether the group has offsets in either store, or has left other traces of earlier reading.
    pub has_history: bool,
}

/// The inputs of [`decide`].
#[derive(Clone, Debug)]
pub struct Evidence {
    /// The partition's number.
    pub partition: i32,
    /// The stores that the member commits to.
    pub stores: Stores,
    /// The partition's offset in ZooKeeper.
    pub in_zookeeper: Option<InZookeeper>,
    /// The partition's offset in Kafka.
    pub in_kafka: InKafka,
    /// The group's other offsets.
    pub survey: Survey,
    /// The topic as it is now, with its current partition count.
    pub now: Stamp,
}

/// Why a claim starts where it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The stored offset applies.
    Stored,
    /// The member stores offsets only in Kafka, which has none, so ZooKeeper's applies.
    OnlyInZookeeper,
    /// The stored offset belongs to a deleted topic of the same name: `troupe.new.partitions.reset` applies.
    Recreated,
    /// The partition is younger than the group's offsets: `troupe.new.partitions.reset` applies.
    Added,
    /// The group has read before, but has no offset here: `auto.offset.reset` applies, and a skip is a
    /// warning.
    Missing,
    /// Nothing shows that the group has read before: `auto.offset.reset` applies.
    NewGroup,
}

/// The result of [`decide`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Start {
    /// Why the claim starts here.
    pub origin: Origin,
    /// The stored offset that counts. Under [`Origin::Recreated`] it must be replaced before any fetch.
    pub offset: Option<i64>,
    /// A leader epoch, and the offset up to which a newer leader must confirm it before the first fetch
    /// (KIP-320). That offset is Kafka's, so it is below `offset` if ZooKeeper is ahead.
    pub epoch: Option<(i32, i64)>,
    /// Whether a log that has not reached `epoch` suggests a copy from another cluster, and not a recreation:
    /// another client has stored the offset, or its stamp names the current topic.
    pub may_be_copied: bool,
    /// The stamp of the claim's commits.
    pub stamp: Stamp,
}

/// Decides where a claim starts.
pub fn decide(evidence: &Evidence) -> Start {
    let Evidence { partition, stores, in_kafka, survey, now, .. } = evidence;
    // A bridge tags its commits instead of stamping them.
    let is_tagged = *in_kafka.metadata == *bridge::TAG;

    // A stamp that a mirror has copied from another cluster proves nothing here.
    let written = Stamp::parse(&in_kafka.metadata);
    let own_stamp = written.filter(|stamp| !stamp.is_foreign(now));

    let uses_zookeeper = *stores != Stores::Kafka || (in_kafka.offset.is_none() && own_stamp.is_none());
    let in_zookeeper = if uses_zookeeper { evidence.in_zookeeper } else { None };

    let is_of_deleted_topic = match own_stamp.and_then(|stamp| stamp.is_of_other_topic(now)) {
        Some(is_of_other_topic) => is_of_other_topic,
        None => in_zookeeper.is_some_and(|node| shows_recreation(node, in_kafka, is_tagged)),
    };
    if is_of_deleted_topic {
        let offset = in_kafka.offset.max(in_zookeeper.map(|node| node.offset));
        // Offset 0 skips nothing, and operators store it before they create a topic.
        let origin = if offset == Some(0) { Origin::Stored } else { Origin::Recreated };
        let stamp = Stamp { partitions: 0, ..*now };

        return Start { origin, offset, epoch: None, may_be_copied: false, stamp };
    }

    let first_count = first_partition_count(evidence, own_stamp);
    let stamp = Stamp {
        partitions: first_count.unwrap_or(now.partitions),
        topic: now.topic.or(own_stamp.and_then(|stamp| stamp.topic)),
        cluster: now.cluster,
    };

    let in_zookeeper = in_zookeeper.filter(|node| !node.predates_topic).map(|node| node.offset);
    let stored = in_kafka.offset.map(|offset| KafkaOffset { offset, is_tagged });
    let offset = bridge::start(in_zookeeper, stored, *stores == Stores::Granted).offset;

    let origin = match offset {
        Some(_) if *stores == Stores::Kafka && stored.is_none() => Origin::OnlyInZookeeper,
        Some(_) => Origin::Stored,
        None if first_count.is_some_and(|count| count <= *partition) => Origin::Added,
        None if survey.has_history => Origin::Missing,
        None => Origin::NewGroup,
    };

    // The epochs of another cluster are unrelated to those of this one.
    let is_from_other_cluster = written != own_stamp;
    let epoch = if is_from_other_cluster { None } else { in_kafka.epoch.zip(in_kafka.offset) };
    let may_be_copied = match own_stamp {
        Some(stamp) => stamp.is_of_other_topic(now) == Some(false),
        None => !is_tagged,
    };

    Start { origin, offset, epoch, may_be_copied, stamp }
}

/// Whether ZooKeeper's offset shows that the offsets in both stores belong to a deleted topic. This decides
/// where no stamp does.
///
/// Dual commit writes ZooKeeper first. So Kafka's offset is as outdated as ZooKeeper's if it is a bridge's or
/// the same. Any other is attributed to the current topic, because brokers drop a deleted topic's offsets.
fn shows_recreation(node: InZookeeper, in_kafka: &InKafka, is_tagged: bool) -> bool {
    node.predates_topic && (is_tagged || in_kafka.offset.is_none_or(|offset| offset == node.offset))
}

/// The lowest partition count with which the group is known to have read the topic, if there is any evidence.
/// `own_stamp` is the stamp of the partition itself.
///
/// If a stamp says 2, then partitions 2 and above were added while the group was reading. A stamp of a
/// deleted topic counts as 0, because every partition of its successor is new.
fn first_partition_count(evidence: &Evidence, own_stamp: Option<Stamp>) -> Option<i32> {
    let Evidence { partition, survey, now, .. } = evidence;

    let others = survey.stamps.iter().filter(|stamp| !stamp.is_foreign(now));
    let stamped = own_stamp.iter().chain(others).map(|stamp| match stamp.is_of_other_topic(now) {
        Some(true) => 0,
        _ => stamp.partitions,
    });

    // If this partition is younger than the group's offsets, the group began with those below it at most.
    let by_age = survey.is_younger_than_offsets.then_some(*partition);

    stamped.chain(by_age).min()
}

#[cfg(test)]
mod tests;
