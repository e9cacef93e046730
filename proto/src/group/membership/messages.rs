//! The settings, inputs and effects of a membership machine. All times are in milliseconds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::TopicPartition;
use crate::config::{Assignor, GroupProtocol};
use crate::group::Grant;
use crate::group::broker_assignor::Subscriber;
use crate::kafka::error_code::ErrorCode;
use crate::kafka::metadata::TopicId;

pub type Topics = BTreeSet<Arc<str>>;
pub type Partitions = BTreeSet<TopicPartition>;
/// Partitions as KIP-848 names them.
pub type PartitionIds = BTreeSet<(TopicId, i32)>;

/// The properties that a membership machine acts on, or names in its errors.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    pub group: Arc<str>,
    pub protocol: GroupProtocol,
    pub assignors: Vec<Assignor>,
    /// Unless empty, replaces `assignors` when a classic group refuses them.
    pub fallback: Vec<Assignor>,
    pub remote_assignor: Option<Arc<str>>,
    pub instance_id: Option<Arc<str>>,
    /// `None` selects the default for the broker's version.
    pub session_timeout: Option<u64>,
    pub heartbeat_interval: u64,
    pub max_poll_interval: u64,
    pub metadata_max_age: u64,
    /// Whether the lease needs accepted commits.
    pub needs_commits: bool,
}

/// A sequence of requests with at most one in flight. JoinGroup blocks its connection, so heartbeats have
/// their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Track {
    Main,
    Heartbeat,
}

/// A request to the group coordinator. The driver adds the fields that the settings determine.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    /// Reads the [`Capabilities`].
    Capabilities,
    /// Reads the metadata of these topics, without creating them.
    Metadata(Topics),
    /// Reads the assignments of all members of a classic group.
    Describe,
    Join {
        member: Subscriber,
        assignors: Vec<Assignor>,
        session_timeout: u64,
        rebalance_timeout: u64,
    },
    Sync {
        member_id: Arc<str>,
        generation: i32,
        assignments: BTreeMap<Arc<str>, Partitions>,
    },
    Heartbeat {
        member_id: Arc<str>,
        generation: i32,
    },
    Leave {
        member_id: Arc<str>,
    },
    /// A KIP-848 heartbeat. `None` means unchanged.
    ConsumerHeartbeat {
        member_id: Arc<str>,
        epoch: i32,
        rebalance_timeout: Option<u64>,
        topics: Option<Topics>,
        owned: Option<PartitionIds>,
    },
}

/// What the group coordinator supports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Capabilities {
    /// The JoinGroup version that the driver sends, if the broker supports any.
    pub join_version: Option<i16>,
    pub has_consumer_protocol: bool,
    /// The group's `consumer.session.timeout.ms`, if it is needed and could be read.
    pub session_timeout: Option<u64>,
}

/// The metadata of an existing topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TopicInfo {
    pub id: Option<TopicId>,
    pub partitions: i32,
}

/// A successful JoinGroup response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Round {
    pub member_id: Arc<str>,
    pub generation: i32,
    /// The protocol name of the selected assignor.
    pub assignor: Arc<str>,
    pub is_leader: bool,
    /// Whether a restarted static leader must leave the current assignment in place.
    pub skip_assignment: bool,
    /// All members, for the leader only.
    pub members: Vec<Subscriber>,
}

/// The group coordinator's response to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Response {
    Capabilities(Capabilities),
    Metadata {
        existing: BTreeMap<Arc<str>, TopicInfo>,
        denied: Topics,
    },
    /// The partitions of all members, or `None` unless the group is stable.
    Described(Option<Partitions>),
    MemberIdRequired(Arc<str>),
    Joined(Round),
    Synced(Partitions),
    /// A successful Heartbeat or LeaveGroup.
    Accepted,
    ConsumerHeartbeat {
        epoch: i32,
        interval: u64,
        assignment: Option<PartitionIds>,
    },
    Error {
        code: ErrorCode,
        message: Option<Arc<str>>,
    },
}

#[doc(hidden)]
impl From<ErrorCode> for Response {
    fn from(code: ErrorCode) -> Self {
        if code.is_ok() { Self::Accepted } else { Self::Error { code, message: None } }
    }
}

/// An event for a membership machine.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// Joins the group, or changes the subscription.
    Subscribe(Topics),
    /// The member holds nothing outside the grant with this number.
    Revoked(u64),
    /// The partitions that a bridge holds. Its classic joins report these instead of the grant.
    Holding(Partitions),
    /// The broker at the address `coordinator` responded to the request in flight on `track`.
    Answered { track: Track, coordinator: Arc<str>, response: Response },
    /// The request in flight on `track` got no usable response, but may have been executed. An
    /// urgent failure needs an operator, and is reported without a delay.
    Failed { track: Track, why: String, is_urgent: bool },
    /// A broker responded to a commit of the current session, which was sent at the time `sent`.
    Committed { coordinator: Arc<str>, generation: i32, sent: u64, error: ErrorCode },
    /// Time has passed.
    Tick,
    /// Leaves the group. The member must have stopped its partitions.
    Leave,
}

/// An action for the driver, which performs effects in order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Effect {
    /// Send the request, and wait up to `timeout` for its response.
    Send { track: Track, request: Request, timeout: u64 },
    /// Abandon the requests in flight. Their outcomes must not reach the machine.
    Cancel,
    /// Look up the group coordinator again before the next request.
    FindCoordinator,
    /// A session begins.
    Joined,
    /// Commits must carry this member id and generation from now on.
    Identified { member_id: Arc<str>, generation: i32, session_timeout: u64 },
    /// The member may hold exactly these partitions. Answer with [`Input::Revoked`].
    Granted(Grant),
    /// The session's lease lasts until this time.
    Renewed { until: u64 },
    /// The session has ended for this reason: close the lease and drop all partitions without a commit.
    Lost(String),
    /// Requests fail for this reason, or succeed again.
    Failing(Option<String>),
    /// The leader's assignment omits these topics, because an ACL hides them from it.
    Unassignable(Topics),
    /// The group has refused the member's assignors, so it offers [`Settings::fallback`] from now on.
    FellBack,
    /// The machine has stopped because of the setting that the text names.
    Refused(String),
    /// [`Input::Leave`] has finished.
    Left,
}
