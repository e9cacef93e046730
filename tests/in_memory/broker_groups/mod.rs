//! Broker groups.

mod denied_topics;
mod features;
mod field_cases;
mod first_join;
mod guarantees;
mod workload;

use crate::*;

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
