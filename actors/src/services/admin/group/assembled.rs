//! Builds a [`GroupView`] from the nodes and offsets that were read. No I/O.
//!
//! Each owner node is compared with its owner's registration. The node may name an unregistered member,
//! belong to an earlier session, or be persistent, in which case it never expires.

use std::collections::BTreeMap;
use std::time::SystemTime;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{OrderedMap, SharedSort};
use kafka_troupe_proto::group::bridge::TAG;
use kafka_troupe_proto::kafka::describe_share_group_offsets::ShareProgress;
use kafka_troupe_proto::schemas::group::v1::{GroupMember, GroupPartition, GroupView, SubscribedTopic};
use kafka_troupe_proto::zk::ConsumerThreadId;
use kafka_troupe_proto::zk::registration::{Registration, Subscription};
use tokio::time::Instant;

use super::broker_group::BrokerGroup;
use super::reading::Known;
use crate::base::clock;
use crate::clients::zookeeper::port::Stat;
use crate::services::admin::Committed;

/// What was read from ZooKeeper and the brokers for one [`GroupView`].
#[derive(Default)]
pub(crate) struct Found {
    pub(crate) members: Vec<FoundMember>,
    /// Whether the group has the marker of a move to the brokers.
    pub(crate) is_moved: bool,
    pub(crate) broker_group: BrokerGroup,
    /// The partitions to show, sorted.
    pub(crate) partitions: Vec<TopicPartition>,
    pub(crate) owners: OrderedMap<TopicPartition, Result<FoundOwner, String>>,
    /// The offsets in ZooKeeper.
    pub(crate) committed: OrderedMap<TopicPartition, Result<i64, String>>,
    pub(crate) committed_kafka: BTreeMap<TopicPartition, Committed>,
    pub(crate) share_progress: OrderedMap<TopicPartition, ShareProgress>,
    pub(crate) log_ends: BTreeMap<TopicPartition, i64>,
    /// Only for partitions without a committed offset.
    pub(crate) log_starts: BTreeMap<TopicPartition, i64>,
    /// The failures that belong to no single member or partition.
    pub(crate) errors: Vec<String>,
}

/// A registration node below `ids`.
pub(crate) struct FoundMember {
    pub(crate) id: String,
    /// `None` if the node could not be read.
    pub(crate) stat: Option<Stat>,
    pub(crate) registration: Result<Registration, String>,
}

impl FoundMember {
    /// Whether the member subscribes by a topic filter instead of by names.
    pub(crate) fn is_filtered(&self) -> bool {
        let Ok(registration) = &self.registration else { return false };
        !matches!(registration.subscription, Subscription::Static(_))
    }
}

/// An owner node.
pub(crate) struct FoundOwner {
    /// The node's data, which is the id of a consumer thread.
    pub(crate) thread: String,
    pub(crate) stat: Stat,
}

/// A stopwatch for taking one view: [`begun`](Self::begun) before the first read, and [`ended`](Self::ended)
/// after the last.
pub(crate) struct Taking {
    began: Instant,
    now: SystemTime,
}

impl Taking {
    pub(crate) fn begun() -> Self {
        Self { began: Instant::now(), now: clock::now() }
    }

    /// Builds the view, with its timestamp and duration.
    pub(crate) fn ended(self, group: &str, found: Found, known: &Known) -> GroupView {
        GroupView {
            group: group.to_owned(),
            taken_ms: clock::millis(self.now),
            took_ms: u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX),
            ..assemble(found, known)
        }
    }
}

fn assemble(found: Found, known: &Known) -> GroupView {
    let mut members: Vec<_> =
        found.members.iter().map(describe_member).chain(found.broker_group.members()).collect();
    members.shared_sort_by(|one, other| one.id.cmp(&other.id));

    let partitions: Vec<_> =
        found.partitions.iter().map(|key| describe_partition(key, &found, &members, known)).collect();

    for member in &mut members {
        let owned = partitions.iter().filter(|partition| is_read_by(partition, &member.id)).count();
        member.owned = u32::try_from(owned).unwrap_or(u32::MAX);
    }

    GroupView { members, partitions, errors: found.errors, ..GroupView::default() }
}

/// Sets `is_own` on the members whose ids are in `own`, and on the partitions that they read.
pub(crate) fn with_own(mut view: GroupView, own: &[String]) -> GroupView {
    for member in &mut view.members {
        member.is_own = own.contains(&member.id);
    }
    for partition in &mut view.partitions {
        partition.is_own = own.iter().any(|id| is_read_by(partition, id));
    }
    view
}

/// Whether the member owns the partition, or is one of those that share it.
fn is_read_by(partition: &GroupPartition, member_id: &str) -> bool {
    partition.owner_member == member_id || partition.shared_by().any(|id| id == member_id)
}

fn describe_member(found: &FoundMember) -> GroupMember {
    let stat = found.stat.unwrap_or_default();
    let member = GroupMember {
        id: found.id.clone(),
        since_ms: stat.ctime,
        session_id: stat.ephemeral_owner,
        ..GroupMember::default()
    };

    match &found.registration {
        Ok(registration) => with_subscription(member, &registration.subscription),
        Err(why) => GroupMember { error: why.clone(), ..member },
    }
}

fn with_subscription(mut member: GroupMember, subscription: &Subscription) -> GroupMember {
    match subscription {
        Subscription::Static(topics) => {
            let texts: Vec<_> =
                topics.iter().map(|(topic, streams)| format!("{topic} ({streams})")).collect();
            let subscribed =
                topics.iter().cloned().map(|(topic, streams)| SubscribedTopic { topic, streams });

            member.pattern = "static".to_owned();
            member.subscription = texts.join(", ");
            member.streams = topics.iter().map(|(_, streams)| streams).sum();
            member.topics = subscribed.collect();
        }
        Subscription::WhiteList { filter, streams } => {
            member.pattern = "white_list".to_owned();
            member.subscription = filter.clone();
            member.streams = *streams;
        }
        Subscription::BlackList { filter, streams } => {
            member.pattern = "black_list".to_owned();
            member.subscription = filter.clone();
            member.streams = *streams;
        }
        other => member.subscription = format!("{other:?}"),
    }
    member
}

fn describe_partition(
    key: &TopicPartition,
    found: &Found,
    members: &[GroupMember],
    known: &Known,
) -> GroupPartition {
    let in_kafka = found.committed_kafka.get(key);
    // After a move to the brokers, only bridges keep ZooKeeper up to date, and they tag their commits to
    // Kafka. So an untagged commit means that the offset in ZooKeeper is out of date.
    let is_superseded = found.is_moved && in_kafka.is_some_and(|committed| committed.metadata != TAG);
    let in_zookeeper = if is_superseded { None } else { found.committed.get(key) };

    let mut shown = GroupPartition {
        topic: key.topic.to_string(),
        partition: key.partition,
        exists: known.exists(key),
        is_subscribed: known.is_wanted(key),
        committed_zookeeper: in_zookeeper.and_then(|read| read.as_ref().ok().copied()),
        committed_kafka: in_kafka.map(|committed| committed.offset),
        log_end: found.log_ends.get(key).copied(),
        log_start: found.log_starts.get(key).copied(),
        error: in_zookeeper.and_then(|read| read.as_ref().err().cloned()).unwrap_or_default(),
        ..GroupPartition::default()
    };

    let committed = shown.committed_zookeeper.max(shown.committed_kafka);
    shown.lag = committed.zip(shown.log_end).map(|(committed, end)| (end - committed).max(0));
    if let Some(progress) = found.share_progress.get(key) {
        shown.committed_kafka = progress.start_offset;
        shown.lag = progress.lag;
    }

    match found.owners.get(key) {
        None => {}
        Some(Err(why)) => shown.error.clone_from(why),
        Some(Ok(owner)) => add_owner(&mut shown, owner, members),
    }
    found.broker_group.assign(key, &mut shown);
    shown
}

/// Adds an owner node to a partition, and compares it with the registration of the member that it names.
fn add_owner(shown: &mut GroupPartition, owner: &FoundOwner, members: &[GroupMember]) {
    shown.owner_thread = Some(owner.thread.clone());
    shown.session_id = owner.stat.ephemeral_owner;
    shown.since_ms = Some(owner.stat.ctime);
    shown.thread_since_ms = Some(owner.stat.mtime);

    let thread_id = ConsumerThreadId::parse(&owner.thread).ok();
    let registered = thread_id.and_then(|id| members.iter().find(|member| member.id == id.consumer()));
    match registered {
        Some(member) => {
            shown.owner_member = member.id.clone();
            shown.session_differs = member.session_id != owner.stat.ephemeral_owner;
        }
        None => shown.owner_is_missing = true,
    }
}
