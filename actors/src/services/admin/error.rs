//! The error type of the admin clients.

use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::moving::MovePlan;

use crate::clients::zookeeper::ZkError;

/// The failure of an administrative operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    /// ZooKeeper did not respond, or rejected the request.
    #[error(transparent)]
    ZooKeeper(#[from] ZkError),
    /// A group or topic name is not a valid ZooKeeper node name.
    #[error(
        "invalid {what} name {name:?}: it must not be empty, . or .., or contain a slash or a control \
         character"
    )]
    Name {
        /// `group` or `topic`.
        what: &'static str,
        /// The invalid name.
        name: String,
    },
    /// A ZooKeeper node cannot be read or holds invalid data.
    #[error("{why}")]
    Unreadable {
        /// The node's path and the problem.
        why: String,
    },
    /// No broker that is registered in ZooKeeper has a listener for the security protocol.
    #[error("no broker in ZooKeeper can be reached over {protocol}: {why}")]
    NoListener {
        /// The required security protocol, such as `PLAINTEXT`.
        protocol: String,
        /// The listeners that each broker offers, or why its registration is unusable, and the remedy.
        why: String,
    },
    /// A member wrote to the group during its deletion, so the group is only partly deleted.
    #[error(
        "the group {group:?} was modified at {path} during its deletion: stop its members and delete it again"
    )]
    Used {
        /// The group id.
        group: String,
        /// The node that changed.
        path: String,
    },
    /// The offset has changed since it was read.
    #[error(
        "the offset of {key} in group {group:?} has changed since it was read: check it before you retry"
    )]
    Changed {
        /// The group id.
        group: String,
        /// The partition.
        key: TopicPartition,
    },
    /// The group does not exist.
    #[error("the group {group:?} does not exist")]
    NoSuchGroup {
        /// The group id.
        group: String,
    },
    /// The group exists but has stored nothing for the topic. Nothing was deleted.
    #[error("the group {group:?} has no offsets for topic {topic}")]
    NothingOfTopic {
        /// The group id.
        group: String,
        /// The topic.
        topic: String,
    },
    /// The group has members, or a member joined during the operation.
    #[error("the group {group:?} is active{}; stop its members first", listed(members))]
    Active {
        /// The group id.
        group: String,
        /// The ids of the members; empty if they are unknown.
        members: Vec<String>,
    },
    /// The group is a share or streams group, which stores its state differently from a consumer group.
    #[error(
        "the group {group:?} is a {group_type} group, not a consumer group: use kafka-{group_type}-groups.sh"
    )]
    OfAnotherType {
        /// The group id.
        group: String,
        /// `share` or `streams`.
        group_type: String,
    },
    /// No broker could be reached.
    #[error("no broker answers: {why}; {}", advice_on_reaching(why))]
    Unreachable {
        /// The error for each broker.
        why: String,
    },
    /// The brokers are too old for the operation.
    #[error("{what}: the brokers are too old: {why}")]
    Unsupported {
        /// The operation.
        what: String,
        /// The request that the brokers do not support.
        why: String,
    },
    /// The operation failed with an error that is not retried.
    #[error("{what}: {why}")]
    Refused {
        /// The operation.
        what: String,
        /// The reason, usually the broker's error.
        why: String,
    },
    /// The operation was retried until the timeout.
    #[error("{what}: timed out after {limit:?}: {why}")]
    TimedOut {
        /// The operation.
        what: String,
        /// The timeout.
        limit: Duration,
        /// The last error.
        why: String,
    },
    /// The brokers belong to another Kafka cluster than the group.
    #[error("{why}")]
    OtherCluster {
        /// Names the group, the cluster, the evidence and the remedy.
        why: String,
    },
    /// A security setting cannot be used, or the brokers refuse it.
    #[error("{why}")]
    Security {
        /// Names the cause and the setting.
        why: String,
    },
    /// The group has moved to the brokers, so the operation cannot be done in ZooKeeper alone.
    #[error(
        "the group {group:?} has moved to the brokers: delete it with `troupe groups delete`, giving both \
         --zookeeper and --bootstrap-server"
    )]
    Moved {
        /// The group id.
        group: String,
    },
    /// A move has reached its timeout. It continues when it is run again.
    #[error("the move of group {group:?} is incomplete{}", listed(&plan.blockers))]
    MoveIncomplete {
        /// The group id.
        group: String,
        /// The last plan, which shows whether the group is switched and what blocks the move.
        plan: Box<MovePlan>,
    },
    /// The switch of a group was undone while a move waited for the members.
    #[error(
        "the group {group:?} was switched again during this move: check that no other move is running, and \
         retry"
    )]
    MoveReversed {
        /// The group id.
        group: String,
    },
}

/// [`AdminError::Unreachable`] has only a text, so a failed token request is recognized by its words.
fn advice_on_reaching(why: &str) -> &'static str {
    match why {
        #[cfg(feature = "sasl")]
        _ if why.contains(crate::clients::sasl::NO_TOKEN) => "check the token endpoint",
        _ => "check that the brokers are running and that the addresses match their listeners",
    }
}

/// Formats the end of a message, such as `: a, b`. It is empty if there are no items.
fn listed(items: &[impl ToString]) -> String {
    if items.is_empty() {
        return String::new();
    }

    let texts: Vec<_> = items.iter().map(ToString::to_string).collect();
    format!(": {}", texts.join(", "))
}
