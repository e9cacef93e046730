//! What a member of a share group reports.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;

/// The locks and acknowledgements of a member with `troupe.coordination=share`.
///
/// # How many records a subscription locks
/// It locks one record for each concurrent call. If its handlers have finished more than that in the last
/// 200 ms, it locks that many, up to its limit. With distant brokers, that period grows to at most a second.
/// Failing records do not count, but a partition waits while as many of its records are failing as there are
/// concurrent calls.
///
/// Unless `troupe.share.max.records` fixes it, the limit adapts:
///
/// - It begins at twice the concurrent calls, and at least 8.
/// - It grows to a 32nd of the records that the member has finished since the limit last fell, and to at most
///   100,000. That needs a group that allows five or more deliveries, and a member that may read this
///   setting.
/// - It falls to its first value when the member gets a redelivered record, loses a lock or meets a quota.
///   After a crash, the members therefore handle the repeated records more slowly.
/// - It also falls when a record has waited for three of those periods, so about 600 ms. The member then
///   [returns](SharePartitionStatus::returned) the records beyond the limit. The failure policy does not see
///   that.
///
/// Slow records can still gather in one member. A member keeps as many as its first limit. Another member
/// whose limit is still high can take most of the returned ones, and cannot return them again. To make that
/// rare, a member returns its first records in small portions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareStatus {
    /// The ids under which the group coordinator knows the member. Each subscription has its own.
    pub member_ids: Vec<String>,
    /// How long a lock lasts without a renewal; `None` until a broker has answered a fetch.
    pub lock_duration: Option<Duration>,
    /// The number of deliveries after which the brokers give up a record; `None` if they do not report it.
    pub delivery_limit: Option<u16>,
    /// The group's `errors.deadletterqueue.topic.name`, where the brokers keep the records that they give up.
    pub dead_letter_topic: Option<String>,
    /// Each partition that has been assigned to the member since it started.
    pub partitions: BTreeMap<TopicPartition, SharePartitionStatus>,
}

/// What a member of a share group has done with the records of one partition. The counts begin at the
/// member's start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SharePartitionStatus {
    /// Whether the partition is assigned to the member now.
    pub is_assigned: bool,
    /// The records whose locks the member holds now.
    ///
    /// In a compacted topic, they can exceed the member's limit. To cross a gap of empty offsets, the member
    /// asks for more records, and gets them if another member has crossed the gap first. For a gap of 800,
    /// that is up to 100 more records, or 800 if the member believed that it was alone.
    pub locked: u64,
    /// The records that the whole group has yet to finish, read every 10 s; `None` while it is unknown.
    pub lag: Option<u64>,
    /// The records that the member has acquired.
    pub acquired: u64,
    /// The acquired records that had been delivered before, to any member.
    pub redelivered: u64,
    /// The acquired records that were on their last delivery.
    pub last_deliveries: u64,
    /// The records that were handled or dead-lettered, and that the broker has confirmed as accepted.
    pub accepted: u64,
    /// The records that were skipped, and that the broker has confirmed as rejected.
    pub rejected: u64,
    /// The records that the member has released unfinished, such as at a shutdown, which uses up a delivery.
    pub released: u64,
    /// The records that the member has left to other members, because its handlers could not begin them in
    /// time. This uses up their first delivery. They are not among the `released` ones.
    ///
    /// A member returns records within a second, the lowest offsets first. It returns only first deliveries
    /// that no handler has had, and none of a paused or stopped partition except at a shutdown. It returns at
    /// most a 32nd of what it has finished. From 2,000 records per fetch, the brokers add the rest of a
    /// batch, which the member can return too.
    pub returned: u64,
    /// The renewals that the broker has confirmed, counted per record.
    pub renewed: u64,
    /// The records whose locks have ended without a confirmed acknowledgement, which can use up a delivery.
    pub lost: u64,
}
