//! The plan of a move, and its wording for operators.

use std::fmt;

use crate::TopicPartition;

/// The system that is to coordinate a group after its move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum MoveTarget {
    /// The brokers.
    Kafka,
    /// ZooKeeper.
    ZooKeeper,
}

/// A group's place on the way between ZooKeeper and the brokers. `Display` gives the name with an
/// explanation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MoveStage {
    /// Partitions are assigned through ZooKeeper, and no member is a bridge.
    ZooKeeper,
    /// Partitions are assigned through ZooKeeper, and some or all members are bridges.
    Bridging,
    /// The group is switched to the brokers, but not all registered members have followed.
    Switching,
    /// Brokers assign the partitions, and bridges are still running.
    Switched,
    /// Brokers assign the partitions, and no member uses ZooKeeper.
    Kafka,
    /// The group is switched back to ZooKeeper, but not all bridges have left the broker group.
    Returning,
}

impl MoveStage {
    /// The stage's name in lowercase.
    pub fn name(self) -> &'static str {
        match self {
            Self::ZooKeeper => "zookeeper",
            Self::Bridging => "bridging",
            Self::Switching => "switching",
            Self::Switched => "switched",
            Self::Kafka => "kafka",
            Self::Returning => "returning",
        }
    }

    /// Whether the group is switched to the brokers, so that its offsets in ZooKeeper may be out of date.
    pub fn is_moved(self) -> bool {
        matches!(self, Self::Switching | Self::Switched | Self::Kafka)
    }

    fn meaning(self) -> &'static str {
        match self {
            Self::ZooKeeper => "assigned through ZooKeeper, without bridges",
            Self::Bridging => "assigned through ZooKeeper, with bridges",
            Self::Switching => "not all members have joined the broker group",
            Self::Switched => "assigned by the brokers, with bridges",
            Self::Kafka => "assigned by the brokers, without bridges",
            Self::Returning => "not all bridges have left the broker group",
        }
    }
}

impl fmt::Display for MoveStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.name(), self.meaning())
    }
}

/// What a move does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MoveStep {
    /// The group cannot be switched until the blockers are gone.
    Prepare,
    /// The group is ready to be switched.
    Switch,
    /// The group is switched, and the blockers have yet to follow.
    Wait,
    /// All members have followed the switch, and can be restarted with their final configuration.
    Done,
}

impl MoveStep {
    /// The step's name in lowercase.
    pub fn name(self) -> &'static str {
        match self {
            Self::Prepare => "prepare",
            Self::Switch => "switch",
            Self::Wait => "wait",
            Self::Done => "done",
        }
    }
}

/// Something that a move waits for. `Display` gives a sentence that names the member or partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MoveBlocker {
    /// Bridges have used the group, but this ZooKeeper does not have it.
    OtherZooKeeper,
    /// A member in ZooKeeper is not a bridge. After the switch to the brokers, such a Troupe member keeps its
    /// partitions and claims no more, and a Scala member releases them.
    NotBridge {
        /// The consumer id.
        member: String,
    },
    /// A member of the broker group is not a bridge.
    Outsider {
        /// The member id in the broker group.
        member: String,
        /// The member's `client.id`.
        client_id: String,
    },
    /// A bridge has not confirmed that it follows the brokers' assignment. It keeps reading, but takes no
    /// further partitions. Its health has the cause.
    NotJoined {
        /// The consumer id.
        member: String,
    },
    /// A bridge has not left the broker group. It keeps reading, but takes no further partitions.
    NotLeft {
        /// The consumer id.
        member: String,
    },
    /// The partition has an offset, but a bridge did not make its last commit to Kafka.
    NotCommitted {
        /// The partition.
        partition: TopicPartition,
    },
    /// No bridge subscribes to the partition, and the move would change the offset from which it resumes.
    /// This blocks the move of an empty group, and is only a warning in a running one.
    OffsetsDiffer {
        /// The partition.
        partition: TopicPartition,
        /// The offset in ZooKeeper.
        zookeeper: i64,
        /// The offset in Kafka.
        kafka: Option<i64>,
    },
}

impl MoveBlocker {
    /// The machine-readable name of the variant, which is the `reason` in the JSON of `troupe groups move`:
    /// `other_zookeeper`, `not_bridge`, `outsider`, `not_joined`, `not_left`, `not_committed` or
    /// `offsets_differ`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::OtherZooKeeper => "other_zookeeper",
            Self::NotBridge { .. } => "not_bridge",
            Self::Outsider { .. } => "outsider",
            Self::NotJoined { .. } => "not_joined",
            Self::NotLeft { .. } => "not_left",
            Self::NotCommitted { .. } => "not_committed",
            Self::OffsetsDiffer { .. } => "offsets_differ",
        }
    }

    /// The member that blocks the move, if it is a member.
    pub fn member(&self) -> Option<&str> {
        match self {
            Self::NotBridge { member }
            | Self::Outsider { member, .. }
            | Self::NotJoined { member }
            | Self::NotLeft { member } => Some(member),
            _ => None,
        }
    }

    /// The partition that blocks the move, if it is a partition.
    pub fn partition(&self) -> Option<&TopicPartition> {
        match self {
            Self::NotCommitted { partition } | Self::OffsetsDiffer { partition, .. } => Some(partition),
            _ => None,
        }
    }
}

impl fmt::Display for MoveBlocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherZooKeeper => {
                f.write_str("bridges have used the group, but this ZooKeeper does not have it")
            }
            Self::NotBridge { member } => {
                write!(f, "{member} is registered in ZooKeeper and is not a bridge")
            }
            Self::Outsider { member, client_id } => {
                write!(f, "{member} (client.id {client_id}) is in the broker group and is not a bridge")
            }
            Self::NotJoined { member } => {
                write!(f, "{member} has not confirmed an assignment by the brokers")
            }
            Self::NotLeft { member } => write!(f, "{member} has not left the broker group"),
            Self::NotCommitted { partition } => {
                write!(f, "{partition} has not been committed to Kafka by a bridge")
            }
            Self::OffsetsDiffer { partition, zookeeper, kafka } => {
                let kafka = kafka.map_or("none".to_owned(), |offset| offset.to_string());
                write!(
                    f,
                    "{partition} has offset {zookeeper} in ZooKeeper and {kafka} in Kafka, and no bridge \
                     reads it"
                )
            }
        }
    }
}

/// The state of a group's move at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MovePlan {
    /// The direction of the move.
    pub to: MoveTarget,
    /// The group's stage.
    pub stage: MoveStage,
    /// What the move does next.
    pub step: MoveStep,
    /// The number of members that are registered in ZooKeeper.
    pub registered: usize,
    /// What the move waits for, the most important first.
    pub blockers: Vec<MoveBlocker>,
    /// Findings that do not block the move: offsets of unsubscribed topics, and the checks that a forced move
    /// overrides.
    pub warnings: Vec<MoveBlocker>,
}

impl MovePlan {
    /// Tells the operator what to do next.
    pub fn advice(&self) -> &'static str {
        use {MoveBlocker as Blocker, MoveTarget::Kafka, MoveTarget::ZooKeeper};

        match (self.blockers.first(), self.to) {
            (None, _) if self.step == MoveStep::Switch => "run this command with --execute",
            (None, Kafka) if self.stage == MoveStage::Kafka => {
                "none; members can run with troupe.coordination=kafka, or as bridges before a move to \
                 ZooKeeper"
            }
            (None, Kafka) => {
                "restart the bridges one by one with troupe.coordination=kafka, or replace them with clients \
                 that list the cooperative-sticky assignor"
            }
            (None, ZooKeeper) if self.stage == MoveStage::ZooKeeper && self.registered > 0 => "none",
            (None, ZooKeeper) => {
                "restart the members one by one with troupe.coordination=zookeeper, offsets.storage=kafka \
                 and dual.commit.enabled=true"
            }
            (Some(Blocker::OtherZooKeeper), _) => {
                "check --zookeeper and its chroot; if ZooKeeper has lost a moved group, use --to kafka \
                 --force"
            }
            (Some(Blocker::Outsider { .. }), Kafka) => {
                "stop these members, because they may read the same partitions as the members in ZooKeeper; \
                 if ZooKeeper has lost a moved group, use --force instead"
            }
            (Some(Blocker::Outsider { .. }), ZooKeeper) if self.step == MoveStep::Wait => {
                "stop these members; or move the group --to kafka first (with --force if bridges are \
                 running), and then restart them as bridges"
            }
            (Some(Blocker::NotBridge { .. } | Blocker::Outsider { .. }), _) => {
                "restart these members one by one with troupe.coordination=bridge, or stop them"
            }
            (Some(Blocker::NotJoined { .. }), _) => {
                "wait, and start only bridges meanwhile; if this lasts, check the health of these members"
            }
            (Some(Blocker::NotLeft { .. }), _) => {
                "wait, and start only bridges meanwhile; a killed bridge remains for its session.timeout.ms"
            }
            (Some(Blocker::NotCommitted { .. }), _) => {
                "wait until bridges have claimed these partitions; if this lasts, check the health of their \
                 owners"
            }
            (Some(Blocker::OffsetsDiffer { .. }), Kafka) => {
                "run `troupe offsets copy --from zookeeper --to kafka`, or use --force to keep the offsets \
                 in Kafka"
            }
            (Some(Blocker::OffsetsDiffer { .. }), ZooKeeper) => {
                "run `troupe offsets copy --from kafka --to zookeeper --allow-lower`"
            }
        }
    }
}
