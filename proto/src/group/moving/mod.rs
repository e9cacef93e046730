//! The decisions of `troupe groups move`: a group's stage, what blocks its move, and the next step.
//!
//! A move makes one write, which creates or deletes the marker, and the bridges do the rest. The plan depends
//! only on what the servers store, so a command that was killed can simply run again.
//!
//! The *marker* is the znode that tells the bridges to follow the brokers. An *outsider* is a member of the
//! broker group that is no bridge, and a *tagged* offset is one that a bridge has committed to Kafka. See
//! [`bridge`].

mod report;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use super::bridge::{self, KafkaOffset, Marker};
use crate::TopicPartition;
use crate::collections::CollectTree;
pub use report::{MoveBlocker, MovePlan, MoveStage, MoveStep, MoveTarget};

/// What the servers store about a group. The fields must be read in the order of their declaration: for
/// example, an outsider that left before the members were read has made its last commit before the offsets
/// are read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Facts {
    /// Whether ZooKeeper has no node for the group.
    pub is_absent: bool,
    /// The marker, if it exists.
    pub marker: Option<Marker>,
    /// The registrations in ZooKeeper, by consumer id.
    pub registered: BTreeMap<String, Registered>,
    /// The client ids of the broker group's members, by member id.
    pub in_broker_group: BTreeMap<String, String>,
    /// The offsets of existing partitions. Only needed until the marker [is written](Self::is_written).
    pub offsets: BTreeMap<TopicPartition, Stored>,
}

/// A member that is registered in ZooKeeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Registered {
    /// A bridge, with the marker that it has acknowledged.
    Bridge(Option<Marker>),
    /// A member whose session has no node below `bridges`.
    Other,
}

/// The offsets of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Stored {
    /// The offset in ZooKeeper.
    pub zookeeper: Option<i64>,
    /// The offset in Kafka.
    pub kafka: Option<KafkaOffset>,
    /// Whether a registered member subscribes to the topic.
    pub is_subscribed: bool,
}

impl Stored {
    fn is_tagged(&self) -> bool {
        self.kafka.is_some_and(|kafka| kafka.is_tagged)
    }

    /// Whether the move changes the offset from which the group resumes.
    fn is_changed_by(&self, to: MoveTarget) -> bool {
        let is_behind = self.kafka.map(|kafka| kafka.offset) < self.zookeeper;
        let is_untagged = self.kafka.is_some_and(|kafka| !kafka.is_tagged);

        is_behind && (to == MoveTarget::Kafka || is_untagged)
    }
}

impl Facts {
    /// Whether the marker is already as a move to `to` leaves it.
    pub fn is_written(&self, to: MoveTarget) -> bool {
        self.marker.is_some() == (to == MoveTarget::Kafka)
    }

    /// The group's stage.
    pub fn stage(&self) -> MoveStage {
        let has_bridges = self.registered.values().any(|member| *member != Registered::Other);
        match self.marker {
            Some(_) if self.registered.is_empty() => MoveStage::Kafka,
            Some(_) if self.non_bridges().chain(self.unacknowledged()).next().is_some() => {
                MoveStage::Switching
            }
            Some(_) => MoveStage::Switched,
            None if self.not_returned().next().is_some() => MoveStage::Returning,
            None if has_bridges => MoveStage::Bridging,
            None if self.registered.is_empty() && !self.in_broker_group.is_empty() => MoveStage::Kafka,
            None => MoveStage::ZooKeeper,
        }
    }

    /// Decides the next step of a move. `force` turns the checks before the write into warnings, except that
    /// a group never returns to ZooKeeper while it has outsiders.
    pub fn plan(&self, to: MoveTarget, force: bool) -> MovePlan {
        let mut blockers = Vec::from_iter(self.other_zookeeper());
        let mut warnings = Vec::new();
        let is_written = self.is_written(to);

        match to {
            MoveTarget::Kafka if is_written => {
                blockers.extend(self.non_bridges().chain(self.unacknowledged()));
            }
            MoveTarget::ZooKeeper if is_written => {
                blockers.extend(self.outsiders().chain(self.not_returned()));
            }
            // The group is stopped, or brokers have always coordinated it.
            MoveTarget::Kafka if self.registered.is_empty() => blockers.extend(self.differing(to)),
            MoveTarget::ZooKeeper if self.registered.is_empty() => {
                blockers.extend(self.outsiders().chain(self.differing(to)));
            }
            _ => {
                blockers.extend(self.non_bridges().chain(self.outsiders()));
                // Until all members are bridges, untagged offsets are expected and would only bury the
                // members' names.
                if blockers.is_empty() {
                    blockers.extend(self.untagged());
                }
                warnings.extend(self.differing(to));
            }
        }

        if force && !is_written {
            let is_forced = |blocker: &mut MoveBlocker| {
                to == MoveTarget::Kafka || !matches!(blocker, MoveBlocker::Outsider { .. })
            };
            warnings.extend(blockers.extract_if(.., is_forced));
        }

        let step = match (is_written, blockers.is_empty()) {
            (false, false) => MoveStep::Prepare,
            (false, true) => MoveStep::Switch,
            (true, false) => MoveStep::Wait,
            (true, true) => MoveStep::Done,
        };

        MovePlan { to, stage: self.stage(), step, registered: self.registered.len(), blockers, warnings }
    }

    /// Blocks a move if bridges have used a group that this ZooKeeper lacks. Under a wrong chroot, a running
    /// group would look like a stopped one.
    fn other_zookeeper(&self) -> Option<MoveBlocker> {
        let has_bridges =
            self.offsets.values().any(Stored::is_tagged) || self.not_returned().next().is_some();
        (self.is_absent && has_bridges).then_some(MoveBlocker::OtherZooKeeper)
    }

    /// The registered members that are not bridges.
    fn non_bridges(&self) -> impl Iterator<Item = MoveBlocker> {
        let others = self.registered.iter().filter(|(_, member)| **member == Registered::Other);
        others.map(|(id, _)| MoveBlocker::NotBridge { member: id.clone() })
    }

    /// The members of the broker group that are not bridges.
    fn outsiders(&self) -> impl Iterator<Item = MoveBlocker> {
        let outsiders =
            self.in_broker_group.iter().filter(|(_, client)| bridge::consumer_id(client).is_none());
        outsiders.map(|(id, client)| MoveBlocker::Outsider { member: id.clone(), client_id: client.clone() })
    }

    /// The bridges whose acknowledgement differs from the marker.
    fn lagging(&self) -> impl Iterator<Item = &str> {
        let lags = |member: &Registered| matches!(member, Registered::Bridge(seen) if *seen != self.marker);
        self.registered.iter().filter(move |(_, member)| lags(member)).map(|(id, _)| id.as_str())
    }

    fn unacknowledged(&self) -> impl Iterator<Item = MoveBlocker> {
        self.lagging().map(|id| MoveBlocker::NotJoined { member: id.to_owned() })
    }

    /// The bridges that have a wrong acknowledgement or are in the broker group, and so do not follow
    /// ZooKeeper.
    fn not_returned(&self) -> impl Iterator<Item = MoveBlocker> {
        let joined = self.in_broker_group.values().filter_map(|client| bridge::consumer_id(client));
        let ids: BTreeSet<_> = self.lagging().chain(joined).collect_tree();
        ids.into_iter().map(|id| MoveBlocker::NotLeft { member: id.to_owned() })
    }

    /// The subscribed partitions that have an offset, but no tagged one in Kafka.
    fn untagged(&self) -> impl Iterator<Item = MoveBlocker> {
        let untagged = self.offsets.iter().filter(|(_, stored)| {
            let has_offset = stored.zookeeper.is_some() || stored.kafka.is_some();
            has_offset && stored.is_subscribed && !stored.is_tagged()
        });
        untagged.map(|(key, _)| MoveBlocker::NotCommitted { partition: key.clone() })
    }

    /// The offsets that the move would change, and that no bridge is going to rewrite.
    fn differing(&self, to: MoveTarget) -> impl Iterator<Item = MoveBlocker> {
        let changed =
            self.offsets.iter().filter(move |(_, stored)| !stored.is_subscribed && stored.is_changed_by(to));

        changed.filter_map(|(key, stored)| {
            let zookeeper = stored.zookeeper?;
            let kafka = stored.kafka.map(|kafka| kafka.offset);
            Some(MoveBlocker::OffsetsDiffer { partition: key.clone(), zookeeper, kafka })
        })
    }
}
