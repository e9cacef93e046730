//! Runs a test in one or several kinds of group.

use super::*;

pub const NONE: Property = ("troupe.coordination", "none");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The classic protocol with the range assignor.
    Eager,
    /// The classic protocol with the cooperative-sticky assignor.
    Cooperative,
    /// KIP-848.
    Consumer,
}

impl Protocol {
    /// Runs a test with two brokers, no ZooKeeper and one partition of `orders`. Broker 0 coordinates the group, and
    /// the harness starts every member with this protocol.
    pub fn run(self, test: impl AsyncFnOnce(&TestCluster)) {
        let (key, value) = match self {
            Self::Eager => ("partition.assignment.strategy", "range"),
            Self::Cooperative => ("partition.assignment.strategy", "cooperative-sticky"),
            Self::Consumer => ("group.protocol", "consumer"),
        };
        // shown if the test fails
        eprintln!("protocol: {self:?}");
        run_on(
            || TestCluster::without_zookeeper(2).property(key, value).property(LONG_POLL.0, LONG_POLL.1),
            test,
        );
    }
}

/// Runs a test under each protocol; see [`Protocol::run`].
pub fn each_protocol(test: impl AsyncFn(&TestCluster, Protocol)) {
    for protocol in [Protocol::Eager, Protocol::Cooperative, Protocol::Consumer] {
        protocol.run(async |cluster| test(cluster, protocol).await);
    }
}

/// Waits until the group has this number of members, and they own all partitions of `orders`.
#[track_caller]
pub fn settled(cluster: &TestCluster, members: usize) -> impl Future<Output = ()> + use<> {
    group(cluster).until_settled("orders", members)
}

/// Runs a test with one broker and one partition, in which the harness starts members without a group.
pub fn without_group(test: impl AsyncFnOnce(&TestCluster)) {
    run_on(
        || TestCluster::without_zookeeper(1).property(NONE.0, NONE.1).property(LONG_POLL.0, LONG_POLL.1),
        test,
    );
}

/// Runs a test in a broker group, with one partition of each topic.
pub fn on_brokers(test: impl AsyncFnOnce(&TestCluster)) {
    Protocol::Cooperative.run(async |cluster| {
        cluster.create_topic(DEAD, 1);
        cluster.create_topic(OUT, 1);
        test(cluster).await;
    });
}

/// Runs a test in a ZooKeeper group, among bridges, and under each protocol of the brokers.
pub fn in_each_group(test: impl AsyncFn(&TestCluster)) {
    run(async |cluster| test(cluster).await);
    let bridges = || TestCluster::without_zookeeper(1).property("zookeeper.connect", "zookeeper:2181");
    run_on(|| bridges().property("troupe.coordination", "bridge"), async |cluster| test(cluster).await);
    each_protocol(async |cluster, _| test(cluster).await);
}
