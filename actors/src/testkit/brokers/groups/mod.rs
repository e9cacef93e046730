//! Group membership: the classic protocol, KIP-848 and share groups.
//!
//! The coordinator behaves like a broker with `group.initial.rebalance.delay.ms=0` and
//! `group.consumer.migration.policy=disabled`, so only an empty group changes its protocol. There are no
//! timer tasks: each access first applies the timeouts that have passed, in order.
//!
//! `classic`, `consumer` and `share` are the state machines of the three types of group. `requests` passes
//! requests to them, and `describing` reports their state. Comments name the code of Apache Kafka that has
//! each rule: `GroupCoordinator` and `GroupMetadata` are the Scala classes of Kafka 3, and
//! `GroupMetadataManager` is the Java class of the coordinator that replaces them.

mod assignors;
mod classic;
mod consumer;
mod describing;
mod requests;
mod share;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages as wire;
use kafka_protocol::protocol::StrBytes;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::ErrorCode as Error;
use tokio::time::Instant;

use super::{MemoryBrokers, State};
use classic::Classic;
use consumer::Consumer;
pub(super) use requests::WRITE_TIMEOUT;
pub(super) use topics::PartitionId;
use topics::{Partitions, Topic, Topics};

/// The first version of OffsetCommit that a member of a KIP-848 group may use.
const COMMIT_WITH_MEMBER_EPOCH: i16 = 9;

/// A group as its coordinator sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerGroup {
    /// Whether the coordinator has no rebalance in progress.
    pub is_stable: bool,
    /// The generation, or the group epoch under KIP-848.
    pub generation: i32,
    /// The name of the selected assignor.
    pub assignor: String,
    /// The members, ordered by member id.
    pub members: Vec<BrokerGroupMember>,
}

/// A member of a [`BrokerGroup`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerGroupMember {
    /// The member id.
    pub id: String,
    /// The name of the member's process in the testkit, or else the client id.
    pub process: Arc<str>,
    /// The generation, or the member epoch under KIP-848.
    pub epoch: i32,
    /// Whether the member leads a classic group.
    pub is_leader: bool,
    /// The member's current assignment.
    pub assigned: BTreeSet<TopicPartition>,
    /// Partitions of earlier assignments that the member may still be revoking.
    pub revoking: BTreeSet<TopicPartition>,
}

/// The sender of a request.
#[derive(Clone, Default)]
pub(super) struct Sender {
    pub(super) client_id: StrBytes,
    pub(super) process: Arc<str>,
}

/// What the response to a heartbeat tells a member of a KIP-848 group or a share group.
struct HeartbeatReply {
    epoch: i32,
    /// `None` if the member keeps the assignment that it has.
    assignment: Option<Partitions>,
}

impl HeartbeatReply {
    fn without_assignment(epoch: i32) -> Self {
        Self { epoch, assignment: None }
    }
}

enum Group {
    Classic(Box<Classic>),
    Consumer(Consumer),
    Share(share::Share),
}

/// All groups of the cluster's one coordinator.
pub(super) struct Groups {
    by_id: BTreeMap<String, Group>,
    /// The number of classic member ids that were issued, which makes each unique.
    issued_ids: u64,
    /// `group.consumer.session.timeout.ms`.
    session_timeout: Duration,
    /// `group.consumer.heartbeat.interval.ms`.
    heartbeat_interval: Duration,
    /// `group.consumer.assignment.interval.ms`.
    assignment_interval: Duration,
    /// The settings that DescribeConfigs reports, by topic and key.
    topic_configs: BTreeMap<String, BTreeMap<String, String>>,
}

impl Default for Groups {
    fn default() -> Self {
        Self {
            by_id: BTreeMap::new(),
            issued_ids: 0,
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(5),
            assignment_interval: Duration::ZERO,
            topic_configs: BTreeMap::new(),
        }
    }
}

impl MemoryBrokers {
    /// Describes a broker group. A group that no member has joined is empty.
    pub fn group(&self, group: &str) -> BrokerGroup {
        self.state().group(group)
    }

    /// Whether a process has a member in a broker group. This is cheaper than [`group`](Self::group).
    #[doc(hidden)]
    pub fn has_member(&self, group: &str, process: &str) -> bool {
        let mut state = self.state();
        let is_of_process = |sender: &Sender| &*sender.process == process;

        match state.coordinator.groups().by_id.get(group) {
            Some(Group::Classic(group)) => group.senders().any(is_of_process),
            Some(Group::Consumer(group)) => group.senders().any(is_of_process),
            Some(Group::Share(group)) => group.senders().any(is_of_process),
            None => false,
        }
    }

    /// Removes the members of a process from a group at once, as an administrator can. Returns whether there
    /// were any.
    pub fn evict(&self, group: &str, process: &str) -> bool {
        let mut state = self.state();
        let mut members = state.group(group).members;
        members.retain(|member| &*member.process == process);

        for member in &members {
            match state.coordinator.groups().by_id.get_mut(group) {
                Some(Group::Classic(group)) => group.remove(&text(&member.id), Instant::now()),
                Some(Group::Consumer(group)) => group.remove(&text(&member.id)),
                Some(Group::Share(group)) => group.remove(&member.id),
                None => {}
            }
        }
        !members.is_empty()
    }

    /// Sets the `cleanup.policy` that the brokers report for a topic. They do not act on it: a log is
    /// compacted only by a call of [`compact`](Self::compact).
    #[doc(hidden)]
    pub fn set_cleanup_policy(&self, topic: &str, policy: &str) {
        self.set_topic_config(topic, "cleanup.policy", policy);
    }

    /// Sets what the brokers report for a topic's setting, on which they do not act.
    #[doc(hidden)]
    pub fn set_topic_config(&self, topic: &str, key: &str, value: &str) {
        let mut state = self.state();
        let configs = state.coordinator.groups().topic_configs.entry(topic.to_owned()).or_default();
        configs.insert(key.to_owned(), value.to_owned());
    }

    /// Sets the session timeout and the heartbeat interval of KIP-848 groups. The defaults are 45 and 5
    /// seconds.
    #[doc(hidden)]
    pub fn set_consumer_session(&self, timeout: Duration, heartbeat_interval: Duration) {
        let mut state = self.state();
        let groups = state.coordinator.groups();
        groups.session_timeout = timeout;
        groups.heartbeat_interval = heartbeat_interval;
    }

    /// Sets the least time between two assignments of a KIP-848 group. The default is none, and that of
    /// Kafka 4.4 is a second.
    #[doc(hidden)]
    pub fn set_assignment_interval(&self, interval: Duration) {
        self.state().coordinator.groups().assignment_interval = interval;
    }
}

impl State {
    fn group(&mut self, id: &str) -> BrokerGroup {
        let topics = self.topic_table();
        let group = self.coordinator.groups().by_id.get(id);
        group.map(|group| group.view(&topics)).unwrap_or_default()
    }

    fn topic_table(&self) -> Topics {
        let topics = self.topic_ids.iter().map(|(name, id)| {
            let topic = Topic { id: u128::from(*id), partition_count: self.topics[name].len() as i32 };
            (Arc::clone(name), topic)
        });
        topics.collect()
    }
}

impl Group {
    fn view(&self, topics: &Topics) -> BrokerGroup {
        match self {
            Self::Classic(group) => group.view(),
            Self::Consumer(group) => group.view(topics),
            Self::Share(group) => group.view(topics),
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Classic(group) => group.roster.members.is_empty(),
            Self::Consumer(group) => group.members.is_empty(),
            Self::Share(group) => group.is_empty(),
        }
    }
}

impl Groups {
    /// Applies the timeouts that have passed.
    pub(super) fn expire(&mut self) {
        for group in self.by_id.values_mut() {
            match group {
                Group::Classic(group) => group.expire(),
                Group::Consumer(group) => group.expire(),
                Group::Share(group) => group.expire(),
            }
        }
    }

    /// Keeps only what the offsets topic holds, as a new coordinator does. All timeouts restart at `loaded`
    /// (`GroupMetadataManager.onLoaded`).
    pub(super) fn reload(&mut self, loaded: Instant) {
        for group in self.by_id.values_mut() {
            match group {
                Group::Classic(group) => group.reload(loaded),
                Group::Consumer(group) => group.reload(loaded, self.session_timeout),
                Group::Share(group) => group.reload(loaded),
            }
        }
    }

    /// The generation or epoch of every member, by member id.
    pub(super) fn epochs(&self) -> BTreeMap<String, i32> {
        let members = self.by_id.values().flat_map(|group| group.view(&Topics::new()).members);
        members.map(|member| (member.id, member.epoch)).collect()
    }

    /// Checks the membership that a commit names (`OffsetMetadataManager.validateOffsetCommit`). Brokers do
    /// not check its partitions.
    pub(super) fn check_commit(
        &mut self,
        request: &wire::OffsetCommitRequest,
        version: i16,
    ) -> Result<(), Error> {
        let group = self.by_id.get_mut(request.group_id.as_str());
        let is_from_outside = request.generation_id_or_member_epoch < 0;
        let is_empty = group.as_deref().is_none_or(Group::is_empty);

        match group {
            // A share group has no offsets, even without members (`ShareGroup.validateOffsetCommit`).
            Some(Group::Share(_)) => Err(Error::GroupIdNotFound),
            // A tool, or a consumer that assigns its own partitions, may commit to a group without members.
            _ if is_from_outside && is_empty => Ok(()),
            Some(Group::Classic(group)) => group.check_commit(request),
            Some(Group::Consumer(group)) => group.check_commit(request, version),
            None if version >= COMMIT_WITH_MEMBER_EPOCH => Err(Error::GroupIdNotFound),
            None => Err(Error::IllegalGeneration),
        }
    }

    /// The classic group of a request that names a member id.
    fn classic(&mut self, id: &str) -> Result<&mut Classic, Error> {
        match self.by_id.get_mut(id) {
            Some(Group::Classic(group)) => Ok(group),
            _ => Err(Error::UnknownMemberId),
        }
    }

    /// The classic group for a new member, which is created if necessary. It replaces an empty KIP-848 group
    /// (`GroupMetadataManager.maybeDeleteEmptyConsumerGroup`).
    fn classic_to_join(&mut self, id: &str) -> Result<&mut Classic, Error> {
        let is_replaceable = |group: &Group| matches!(group, Group::Consumer(_)) && group.is_empty();
        if self.by_id.get(id).is_none_or(is_replaceable) {
            self.by_id.insert(id.to_owned(), Group::Classic(Box::default()));
        }

        self.classic(id).map_err(|_| Error::InconsistentGroupProtocol)
    }

    fn consumer(&mut self, id: &str) -> Result<&mut Consumer, Error> {
        match self.by_id.get_mut(id) {
            Some(Group::Consumer(group)) => Ok(group),
            _ => Err(Error::GroupIdNotFound),
        }
    }

    /// The KIP-848 group for a new member, which is created if necessary. It replaces an empty classic group
    /// (`GroupMetadataManager.maybeDeleteEmptyClassicGroup`).
    fn consumer_to_join(&mut self, id: &str) -> Result<&mut Consumer, Error> {
        let is_replaceable = |group: &Group| matches!(group, Group::Classic(_)) && group.is_empty();
        if self.by_id.get(id).is_none_or(is_replaceable) {
            self.by_id.insert(id.to_owned(), Group::Consumer(Consumer::default()));
        }

        self.consumer(id)
    }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Converts the milliseconds of a request. A negative count becomes zero.
fn millis(count: i32) -> Duration {
    Duration::from_millis(count.try_into().unwrap_or(0))
}

/// Returns `error` unless the condition holds.
fn require(holds: bool, error: Error) -> Result<(), Error> {
    if holds { Ok(()) } else { Err(error) }
}
