//! Runs a test in one or several kinds of group.

use super::*;

/// Every kind of group, except that of static members. Each of those needs its own instance id, which the
/// tests in `broker_groups` give them.
pub fn groups() -> impl Iterator<Item = Group> + Clone {
    Group::ALL.into_iter().filter(|kind| !kind.has_static_members())
}

/// The kinds of group in which each partition has one owner.
pub fn owning_groups() -> impl Iterator<Item = Group> + Clone {
    groups().filter(|kind| kind.has_owners())
}

/// The kinds of consumer group that the brokers coordinate.
pub fn protocols() -> impl Iterator<Item = Group> + Clone {
    groups().filter(|kind| kind.is_broker_group())
}

/// Whether this kind of group is more than another one with a different assignor.
pub fn has_default_assignor(kind: &Group) -> bool {
    *kind != Group::Eager
}

/// Creates a cluster for this kind of group, and names the kind in the output of a test that fails.
pub fn cluster_in(kind: Group, brokers: i32) -> TestCluster {
    eprintln!("group: {kind:?}");
    kind.cluster(brokers)
}

/// Like [`cluster_in`], but a ZooKeeper group also finds the brokers through `bootstrap.servers`.
pub fn bootstrapped(kind: Group, brokers: i32) -> TestCluster {
    eprintln!("group: {kind:?}, with bootstrap.servers");
    if kind == Group::ZooKeeper { ZooKeeperSetup::Bootstrap.cluster(brokers) } else { kind.cluster(brokers) }
}

/// A broker group has two brokers, of which broker 0 coordinates it. Any other kind has one.
pub(super) fn usual_cluster(kind: Group) -> TestCluster {
    cluster_in(kind, if kind.is_broker_group() { 2 } else { 1 })
}

/// Runs a test in one kind of group, on its [`usual_cluster`].
pub fn run_in(kind: Group, test: impl AsyncFnOnce(&TestCluster)) {
    run_on(|| usual_cluster(kind), test);
}

/// Runs a test in each of these kinds of group.
pub fn in_each(kinds: impl IntoIterator<Item = Group>, test: impl AsyncFn(&TestCluster)) {
    for kind in kinds {
        run_in(kind, &test);
    }
}

/// Runs a test in the default broker group, with one partition each of [`DEAD`] and [`OUT`].
pub fn on_brokers(test: impl AsyncFnOnce(&TestCluster)) {
    run_on(|| usual_cluster(Group::Cooperative).topic(DEAD, 1).topic(OUT, 1), test);
}

/// Waits until the group has this number of members, and they own all partitions of `orders`.
#[track_caller]
pub fn settled(cluster: &TestCluster, members: usize) -> impl Future<Output = ()> + use<> {
    group(cluster).until_settled("orders", members)
}
