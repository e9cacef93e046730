//! Changes a running group's offset storage by a rolling restart.

use troupe_cluster::JavaMember;

use super::accounts::{Side, side};
use crate::support::*;

/// The properties that select an offset storage.
type Storage = [&'static str; 2];
pub const ZOOKEEPER: Storage = ["offsets.storage=zookeeper", "dual.commit.enabled=false"];
pub const BOTH: Storage = ["offsets.storage=kafka", "dual.commit.enabled=true"];
pub const KAFKA: Storage = ["offsets.storage=kafka", "dual.commit.enabled=false"];

/// A running member, which leaves when called.
pub type Running = Box<dyn FnOnce()>;

pub struct Rollout<'a> {
    group: &'a Group<'a>,
    /// Sorted. The topic has two partitions for each.
    names: &'a [&'a str],
    members: Vec<Running>,
    storage: Storage,
}

impl<'a> Rollout<'a> {
    pub fn begin(group: &'a Group<'a>, storage: Storage, names: &'a [&'a str]) -> Self {
        let members = names.iter().map(|name| replace(group, name, storage, || ())).collect();
        let rollout = Self { group, names, members, storage };
        rollout.wait_for_owners();
        rollout.check_stores();
        rollout
    }

    /// Restarts one member after the other with the next storage.
    pub fn switch_to(&mut self, next: Storage) {
        let common =
            if [self.storage, next].contains(&KAFKA) { Group::in_kafka } else { Group::in_zookeeper };
        for (name, old) in self.names.iter().zip(std::mem::take(&mut self.members)) {
            self.members.push(replace(self.group, name, next, old));
            self.wait_for_owners();
            self.group.wait_for_growth(common);
        }
        self.storage = next;
        self.check_stores();
    }

    pub fn leave(self) {
        self.members.into_iter().for_each(|leave| leave());
    }

    fn wait_for_owners(&self) {
        let owners: Vec<_> = self.names.iter().flat_map(|name| vec![format!("{name}-0"); 2]).collect();
        until_value("equal shares", || self.group.owners(), |now| *now == owners);
    }

    /// Checks that each store in use grows and catches up with the other, and that an unused store stands still.
    fn check_stores(&self) {
        let (group, zookeeper, kafka) = (self.group, self.group.in_zookeeper(), self.group.in_kafka());
        if self.storage != KAFKA {
            group.wait_for_offsets(Group::in_zookeeper, &kafka);
            group.wait_for_growth(Group::in_zookeeper);
        }
        if self.storage != ZOOKEEPER {
            group.wait_for_offsets(Group::in_kafka, &zookeeper);
            group.wait_for_growth(Group::in_kafka);
        }
        assert_eq!(group.in_kafka() == kafka, self.storage == ZOOKEEPER);
        assert_eq!(group.in_zookeeper() == zookeeper, self.storage == KAFKA);
    }
}

/// Starts a member in place of another. A JVM is started before the old member leaves.
fn replace(group: &Group<'_>, name: &str, storage: Storage, leave: impl FnOnce()) -> Running {
    let Side::Scala(version) = side(name) else {
        leave();
        let member = group.spawn(name, 1, &storage);
        return Box::new(|| drop(member.leave()));
    };
    let mut member = scala_member(group, version, name, storage);
    leave();
    member.join().unwrap();
    Box::new(|| member.leave().unwrap())
}

/// A Scala member that is ready to join, and that appends its deliveries to the group's output.
pub fn scala_member(group: &Group<'_>, version: KafkaVersion, name: &str, storage: Storage) -> JavaMember {
    let properties =
        group.scala_properties(name, &storage) + "\nzookeeper.connect=" + &group.home.zookeeper_connect();
    let properties: Vec<_> = properties.lines().chain(["auto.offset.reset=smallest"]).collect();
    group.cluster.old_member(version, (&group.topic, 1), (&group.output(), name), &properties).unwrap()
}
