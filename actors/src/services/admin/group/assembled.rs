//! Builds the view from the nodes and offsets that were read. No I/O.
//!
//! Each owner node is compared with its owner's registration. The node may name an unregistered member, belong to an
//! earlier session, or be persistent, in which case it never expires.

use std::collections::BTreeMap;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{OrderedMap, SharedSort};
use kafka_troupe_proto::group::bridge::TAG;
use kafka_troupe_proto::kafka::describe_share_group_offsets::ShareProgress;
use kafka_troupe_proto::schemas::group::v1::{GroupMember, GroupPartition, GroupView, SubscribedTopic};
use kafka_troupe_proto::zk::ConsumerThreadId;
use kafka_troupe_proto::zk::registration::{Registration, Subscription};

use std::time::SystemTime;

use tokio::time::Instant;

use super::broker_group::BrokerGroup;
use super::reading::Known;
use crate::base::clock;
use crate::clients::zookeeper::port::Stat;
use crate::services::admin::Committed;

/// The raw data of a view.
#[derive(Default)]
pub(crate) struct Found {
    pub(crate) members: Vec<FoundMember>,
    /// Whether the group has the marker of a move to the brokers.
    pub(crate) is_moved: bool,
    pub(crate) broker_group: BrokerGroup,
    /// The partitions to show, sorted.
    pub(crate) partitions: Vec<TopicPartition>,
    pub(crate) owners: OrderedMap<TopicPartition, Result<FoundOwner, String>>,
    pub(crate) committed: OrderedMap<TopicPartition, Result<i64, String>>,
    pub(crate) committed_kafka: BTreeMap<TopicPartition, Committed>,
    pub(crate) share_progress: OrderedMap<TopicPartition, ShareProgress>,
    pub(crate) log_ends: BTreeMap<TopicPartition, i64>,
    pub(crate) log_starts: BTreeMap<TopicPartition, i64>,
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
    pub(crate) fn is_filtered(&self) -> bool {
        let subscription = self.registration.as_ref().map(|registration| &registration.subscription);
        subscription.is_ok_and(|it| !matches!(it, Subscription::Static(_)))
    }
}

/// An owner node.
pub(crate) struct FoundOwner {
    pub(crate) thread: String,
    pub(crate) stat: Stat,
}

/// The time at which reading a view began.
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
        found.partitions.iter().map(|key| partition(key, &found, &members, known)).collect();
    for member in &mut members {
        let owned = partitions.iter().filter(|it| readers(it).any(|id| id == member.id)).count();
        member.owned = u32::try_from(owned).unwrap_or(u32::MAX);
    }
    GroupView { members, partitions, errors: found.errors, ..GroupView::default() }
}

/// Marks the members and partitions of the requesting system.
pub(crate) fn with_own(mut view: GroupView, own: &[String]) -> GroupView {
    for member in &mut view.members {
        member.is_own = own.contains(&member.id);
    }
    for partition in &mut view.partitions {
        let is_own = readers(partition).any(|id| own.iter().any(|it| it == id));
        partition.is_own = is_own;
    }
    view
}

/// The partition's owner, or the members that share it.
fn readers(partition: &GroupPartition) -> impl Iterator<Item = &str> {
    partition.shared_by().chain([partition.owner_member.as_str()])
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
        Ok(registration) => subscribed(member, &registration.subscription),
        Err(why) => GroupMember { error: why.clone(), ..member },
    }
}

fn subscribed(member: GroupMember, subscription: &Subscription) -> GroupMember {
    let (pattern, text, streams, topics) = match subscription {
        Subscription::Static(topics) => {
            let text: Vec<_> = topics.iter().map(|(topic, streams)| format!("{topic} ({streams})")).collect();
            let streams = topics.iter().map(|(_, streams)| streams).sum();
            let topics = topics.iter().cloned();
            let topics = topics.map(|(topic, streams)| SubscribedTopic { topic, streams });
            ("static", text.join(", "), streams, topics.collect())
        }
        Subscription::WhiteList { filter, streams } => ("white_list", filter.clone(), *streams, Vec::new()),
        Subscription::BlackList { filter, streams } => ("black_list", filter.clone(), *streams, Vec::new()),
        other => ("", format!("{other:?}"), 0, Vec::new()),
    };
    GroupMember { pattern: pattern.to_owned(), subscription: text, streams, topics, ..member }
}

fn partition(key: &TopicPartition, found: &Found, members: &[GroupMember], known: &Known) -> GroupPartition {
    let in_kafka = found.committed_kafka.get(key);
    // after a move, only bridges keep ZooKeeper up to date
    let is_superseded = found.is_moved && in_kafka.is_some_and(|it| it.metadata != TAG);
    let committed = found.committed.get(key).filter(|_| !is_superseded);
    let mut shown = GroupPartition {
        topic: key.topic.to_string(),
        partition: key.partition,
        exists: known.exists(key),
        is_subscribed: known.is_wanted(key),
        committed_zookeeper: committed.and_then(|read| read.as_ref().ok().copied()),
        committed_kafka: in_kafka.map(|it| it.offset),
        log_end: found.log_ends.get(key).copied(),
        log_start: found.log_starts.get(key).copied(),
        error: committed.and_then(|read| read.as_ref().err().cloned()).unwrap_or_default(),
        ..GroupPartition::default()
    };
    let committed = shown.committed_zookeeper.max(shown.committed_kafka);
    shown.lag = committed.zip(shown.log_end).map(|(committed, end)| (end - committed).max(0));
    if let Some(progress) = found.share_progress.get(key) {
        (shown.committed_kafka, shown.lag) = (progress.start_offset, progress.lag);
    }
    match found.owners.get(key) {
        None => {}
        Some(Err(why)) => shown.error.clone_from(why),
        Some(Ok(owner)) => owned(&mut shown, owner, members),
    }
    found.broker_group.assign(key, &mut shown);
    shown
}

fn owned(shown: &mut GroupPartition, owner: &FoundOwner, members: &[GroupMember]) {
    let id = ConsumerThreadId::parse(&owner.thread);
    let registered = id.ok().and_then(|id| members.iter().find(|member| member.id == id.consumer()));
    shown.owner_is_missing = registered.is_none();
    shown.session_differs = registered.is_some_and(|it| it.session_id != owner.stat.ephemeral_owner);
    shown.owner_member = registered.map(|member| member.id.clone()).unwrap_or_default();
    shown.owner_thread = Some(owner.thread.clone());
    shown.session_id = owner.stat.ephemeral_owner;
    (shown.since_ms, shown.thread_since_ms) = (Some(owner.stat.ctime), Some(owner.stat.mtime));
}
