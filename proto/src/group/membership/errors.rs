//! What a member does about each error of the group coordinator, and which setting is at fault.

use super::lease::Timeouts;
use super::{Capabilities, Settings};
use crate::config::GroupProtocol;
use crate::kafka::error_code::ErrorCode;
use crate::kafka::join_group::JoinGroupRequest;

/// A share group refuses a consumer with the same errors as a consumer group of the other protocol.
const IF_SHARE_GROUP: &str = "if it is a share group, set troupe.coordination=share";

/// What a member does about an error of the group coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reaction {
    /// Retry after a backoff.
    Retry,
    /// Retry at the broker that a new lookup returns.
    FindCoordinator,
    /// Report the error at once, and retry after a backoff.
    Report,
    /// End the session and join again.
    Lose,
    /// Stop permanently.
    Refuse,
}

/// The reaction to an error that the protocol's machine has not handled as part of a rebalance.
pub(super) fn reaction(code: ErrorCode, in_session: bool) -> Reaction {
    use ErrorCode as E;
    match code {
        E::CoordinatorLoadInProgress
        | E::UnstableOffsetCommit
        | E::StaleMemberEpoch
        | E::RebalanceInProgress => Reaction::Retry,
        E::CoordinatorNotAvailable | E::NotCoordinator | E::RequestTimedOut | E::NetworkException => {
            Reaction::FindCoordinator
        }
        E::IllegalGeneration | E::UnknownMemberId | E::FencedMemberEpoch => Reaction::Lose,
        // The group was deleted after the member's eviction, or has shrunk to its new maximum size.
        E::GroupIdNotFound | E::GroupMaxSizeReached if in_session => Reaction::Lose,
        E::InconsistentGroupProtocol
        | E::InvalidGroupId
        | E::InvalidSessionTimeout
        | E::UnsupportedVersion
        | E::InvalidRequest
        | E::GroupIdNotFound
        | E::FencedInstanceId
        | E::UnsupportedAssignor => Reaction::Refuse,
        _ => Reaction::Report,
    }
}

impl Settings {
    /// Describes an error with the broker's own message and, if there is one, the remedy.
    pub(super) fn explain(&self, code: ErrorCode, message: Option<&str>, timeouts: Timeouts) -> String {
        let message = match message {
            Some(message) if !message.is_empty() => format!(" ({message})"),
            _ => String::new(),
        };
        let remedy = self.remedy(code, timeouts).map(|remedy| format!("; {remedy}")).unwrap_or_default();

        format!("the coordinator of group {} returned {code}{message}{remedy}", self.group)
    }

    fn remedy(&self, code: ErrorCode, timeouts: Timeouts) -> Option<String> {
        let group = &self.group;
        let instance = self.instance_id.as_deref().unwrap_or_default();
        let is_classic = self.protocol == GroupProtocol::Classic;

        Some(match code {
            ErrorCode::InconsistentGroupProtocol if is_classic => {
                let names: Vec<_> = self.assignors.iter().map(|assignor| assignor.protocol_name()).collect();
                format!(
                    "partition.assignment.strategy={} must include an assignor that all other members list, \
                     and the group must accept group.protocol=classic; {IF_SHARE_GROUP}",
                    names.join(",")
                )
            }
            ErrorCode::InvalidGroupId => format!("change group.id={group}"),
            ErrorCode::InvalidSessionTimeout => format!(
                "session.timeout.ms={} must lie between the broker's group.min.session.timeout.ms and \
                 group.max.session.timeout.ms",
                timeouts.session
            ),
            ErrorCode::UnsupportedVersion if is_classic && self.instance_id.is_some() => {
                format!("group.instance.id={instance} needs inter.broker.protocol.version 2.3 or later")
            }
            ErrorCode::UnsupportedVersion | ErrorCode::GroupIdNotFound if is_classic => {
                format!("group.id={group} is not available with group.protocol=classic")
            }
            ErrorCode::UnsupportedVersion => {
                "the cluster has not enabled group.protocol=consumer: enable its \
                                              group.version feature, or set group.protocol=classic"
                    .to_owned()
            }
            ErrorCode::GroupIdNotFound | ErrorCode::InconsistentGroupProtocol => format!(
                "group.id={group} is not available with group.protocol=consumer: check the broker's \
                 group.consumer.migration.policy, or set group.protocol=classic; {IF_SHARE_GROUP}"
            ),
            ErrorCode::InvalidRequest => {
                "check group.id, group.instance.id, group.protocol and max.poll.interval.ms".to_owned()
            }
            ErrorCode::FencedInstanceId => {
                format!("group.instance.id={instance} must be unique in the group")
            }
            ErrorCode::UnreleasedInstanceId => {
                format!("waiting for the member with group.instance.id={instance} to leave or expire")
            }
            ErrorCode::UnsupportedAssignor => format!(
                "group.remote.assignor={} must be one of the broker's group.consumer.assignors",
                self.remote_assignor.as_deref().unwrap_or_default()
            ),
            ErrorCode::GroupMaxSizeReached => {
                let limit = if is_classic { "group.max.size" } else { "group.consumer.max.size" };
                format!("stop another member, or raise the broker's {limit}")
            }
            ErrorCode::GroupAuthorizationFailed => {
                format!("grant Read on group {group} to this client's principal")
            }
            ErrorCode::TopicAuthorizationFailed => {
                "grant Describe on every subscribed topic to this client's principal".to_owned()
            }
            _ => return None,
        })
    }

    /// Names the setting that a broker with these capabilities cannot honour, if there is one.
    pub(super) fn unsupported(&self, broker: Capabilities) -> Option<&'static str> {
        match (self.protocol, broker.join_version) {
            (GroupProtocol::Consumer, _) if !broker.has_consumer_protocol => {
                Some("group.protocol=consumer needs Kafka 4.0 or later; set group.protocol=classic")
            }
            (GroupProtocol::Classic, None) => Some(
                "groups coordinated by brokers need Kafka 0.9 or later; set zookeeper.connect and \
                 troupe.coordination=zookeeper",
            ),
            (GroupProtocol::Classic, Some(version))
                if self.instance_id.is_some() && version < JoinGroupRequest::INSTANCE_FROM =>
            {
                Some("group.instance.id needs Kafka 2.3 or later; remove the property")
            }
            _ => None,
        }
    }
}
