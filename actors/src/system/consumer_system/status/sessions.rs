//! Describes the member's sessions with ZooKeeper and with the group coordinator.

use std::time::Duration;

use kafka_troupe_proto::config::{ConsumerConfig, Coordination, GroupProtocol};
use kafka_troupe_proto::schemas::status::v1 as status;
use kafka_troupe_proto::schemas::status::v1::StatusSnapshot;

use crate::actors::group_session::{MembershipState, MembershipStatus};
use crate::actors::zk_session::{SessionState, SessionStatus};
use crate::data::lease::Lease;

/// A member's place in a broker group. Part of [`Status`](crate::system::consumer_system::Status).
///
/// In such a group, the snapshot's `session` is the session with the group coordinator, and its `id` is 0. A
/// bridge reports its ZooKeeper session there instead, with an expired lease if either lease has expired.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMembership {
    /// The member's `troupe.coordination`: `kafka`, `bridge` or `share`.
    pub coordination: Coordination,
    /// The member's `group.protocol`, which has no meaning in a share group.
    pub protocol: GroupProtocol,
    /// `joining`, `rebalancing`, `stable`, `refused`, or `idle` for a member that has left and for a bridge
    /// that follows ZooKeeper.
    pub state: &'static str,
    /// The id under which the group coordinator knows the member; `None` until it has joined.
    pub member_id: Option<String>,
    /// The member's `group.instance.id`.
    pub instance_id: Option<String>,
    /// The generation of a classic group, or the member epoch under KIP-848. The snapshot's `generation`
    /// counts the member's own rebalances instead.
    pub generation: Option<i32>,
    /// The assignor that a classic group has selected, or `group.remote.assignor` under KIP-848. If that
    /// property is not set, `troupe groups describe --state` shows the broker's choice.
    pub assignor: Option<String>,
    /// The group coordinator's `host:port`, while it is known.
    pub coordinator: Option<String>,
    /// Whether the member computes the assignment of a classic group.
    pub is_leader: bool,
    /// How many sessions with the group coordinator the member has begun.
    pub sessions: u64,
    /// How many sessions it has lost, each with all its partitions.
    pub lost_sessions: u64,
}

impl GroupMembership {
    pub(crate) fn new(config: &ConsumerConfig, status: MembershipStatus) -> Self {
        let state = match status.state {
            MembershipState::Idle => "idle",
            MembershipState::Joining => "joining",
            MembershipState::Rebalancing => "rebalancing",
            MembershipState::Stable => "stable",
            MembershipState::Refused => "refused",
        };

        Self {
            coordination: config.coordination,
            protocol: config.group_protocol,
            state,
            member_id: status.identity.as_ref().map(|identity| identity.member_id.to_string()),
            instance_id: config.group_instance_id.clone(),
            generation: status.identity.map(|identity| identity.generation),
            assignor: status.assignor,
            coordinator: status.coordinator.map(|broker| broker.address().to_string()),
            is_leader: status.is_leader,
            sessions: status.sessions,
            lost_sessions: status.losses,
        }
    }
}

pub(crate) fn describe_session(session: &SessionStatus) -> status::Session {
    let state = match session.state {
        SessionState::Connecting => status::SessionState::Connecting,
        SessionState::Connected => status::SessionState::Connected,
        SessionState::Suspended => status::SessionState::Suspended,
        SessionState::Failed | SessionState::Closed => status::SessionState::Expired,
    };

    let id = session.id.unwrap_or_default();
    status::Session { id, ..session_in_state(state, session.session_timeout, session.lease_remaining) }
}

/// Adds the group session's status to a snapshot that has the replies of all other actors.
pub(crate) fn add_membership(snapshot: &mut StatusSnapshot, member: &MembershipStatus, lease: &Lease) {
    // the rebalance machine has nothing to do while the member waits for its assignment
    let is_waiting = matches!(member.state, MembershipState::Joining | MembershipState::Rebalancing);
    if is_waiting && snapshot.phase == "stable" {
        "joining".clone_into(&mut snapshot.phase);
    }

    if !snapshot.uses_zookeeper() {
        let state = match member.state {
            MembershipState::Idle | MembershipState::Joining => status::SessionState::Connecting,
            MembershipState::Refused => status::SessionState::Expired,
            _ if member.failing.is_some() => status::SessionState::Suspended,
            _ => status::SessionState::Connected,
        };
        let timeout = member.identity.as_ref().map(|identity| identity.session_timeout);
        snapshot.session = Some(session_in_state(state, timeout, lease.remaining()));
    } else if let Some(session) = &mut snapshot.session
        && !snapshot.partitions.is_empty()
        && !lease.is_live()
    {
        // a bridge delivers only under both leases
        session.lease_remaining_ms = 0;
    }
}

fn session_in_state(
    state: status::SessionState,
    timeout: Option<Duration>,
    lease: Duration,
) -> status::Session {
    status::Session {
        state: state.into(),
        id: 0,
        negotiated_timeout_ms: u32::try_from(timeout.unwrap_or_default().as_millis()).unwrap_or(u32::MAX),
        lease_remaining_ms: u64::try_from(lease.as_millis()).unwrap_or(u64::MAX),
    }
}
