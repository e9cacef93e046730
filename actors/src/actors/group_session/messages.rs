//! The messages that the group session accepts, and the events that it emits.

use std::collections::BTreeSet;
use std::sync::Arc;

use actix::{Message, MessageResponse};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::Grant;
use kafka_troupe_proto::kafka::error_code::ErrorCode;

use crate::clients::brokers::BrokerAddress;
use crate::data::lease::{BootInstant, SessionEpoch};
use crate::data::membership::MemberIdentity;

/// Joins the group, or changes the subscription of a member. The session answers by repeating its current
/// `Joined`, `Granted`, `Failing` and `Refused` events, so that a restarted rebalance coordinator learns
/// them.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub(crate) struct Join {
    pub topics: BTreeSet<Arc<str>>,
}

/// Reports that the member holds no partition outside the grant with the number `grant`.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub(crate) struct Revoked {
    pub session: SessionEpoch,
    pub grant: u64,
}

/// The partitions that a bridge member holds. Classic joins report the latest such set as owned, instead of
/// the grant.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub(crate) struct Holding(pub BTreeSet<TopicPartition>);

/// The group coordinator's response to a commit. It can renew the lease, start a rejoin or end the session.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub(crate) struct CommitAnswered {
    /// The member id and generation that the request carried.
    pub identity: MemberIdentity,
    /// The `host:port` of the broker that responded. Only the broker that answers the heartbeats can renew
    /// the lease.
    pub coordinator: Arc<str>,
    /// A time before the request was sent.
    pub sent: BootInstant,
    /// `ErrorCode::None` if the offset of any partition was accepted.
    pub error: ErrorCode,
}

/// Closes the lease and leaves the group, within a bounded time. A later [`Join`] starts a new session.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub(crate) struct Leave;

/// Requests the [`MembershipStatus`].
#[derive(Debug, Message)]
#[rtype(result = "MembershipStatus")]
pub(crate) struct DescribeMembership;

/// The member's relation to its group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum MembershipState {
    /// The member has not been asked to join, or has left.
    #[default]
    Idle,
    /// The group coordinator has not accepted the member yet, or the last session was lost.
    Joining,
    /// The member is in a session, and is revoking partitions or waiting for its next assignment.
    Rebalancing,
    /// The member has its assignment and knows of no rebalance.
    Stable,
    /// The broker or the group refused a setting, and the member has stopped trying.
    Refused,
}

/// A snapshot of the group session, for status reports and metrics.
#[derive(Debug, Clone, Default, MessageResponse)]
pub(crate) struct MembershipStatus {
    pub state: MembershipState,
    pub identity: Option<MemberIdentity>,
    /// The partitions of the latest grant.
    pub granted: BTreeSet<TopicPartition>,
    /// The subscription.
    pub topics: BTreeSet<Arc<str>>,
    /// Whether a KIP-848 member has had that subscription for two heartbeat intervals.
    pub has_old_subscription: bool,
    /// The group coordinator, while it is known. In a session, the broker that last accepted a heartbeat.
    pub coordinator: Option<BrokerAddress>,
    /// The assignor that a classic group selected, or `group.remote.assignor` under KIP-848.
    pub assignor: Option<String>,
    /// Whether this member computes the assignment of a classic group.
    pub is_leader: bool,
    /// The number of sessions that have begun.
    pub sessions: u64,
    /// The number of sessions that were lost.
    pub losses: u64,
    /// Why the member cannot join or renew its lease, or why it was refused.
    pub failing: Option<String>,
}

/// A change of the membership, for the rebalance coordinator.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[rtype(result = "()")]
pub(crate) enum MembershipEvent {
    /// The group coordinator accepted the member. This event precedes the session's first grant.
    Joined { session: SessionEpoch },
    /// The member may hold exactly the partitions of `grant`. The receiver answers with [`Revoked`].
    Granted { session: SessionEpoch, grant: Grant },
    /// The session has ended and its lease is closed. The group session joins again by itself.
    Lost { session: SessionEpoch, why: String },
    /// `Some`: requests fail for this reason and are being retried. `None`: they succeed again.
    Failing(Option<String>),
    /// The broker or the group refused a setting, which the text names. If there was a session, `Lost`
    /// precedes this.
    Refused(String),
}

/// Stops the actor without notifying its supervisor. It does not leave the group; send [`Leave`] first.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub(crate) struct Stop;
