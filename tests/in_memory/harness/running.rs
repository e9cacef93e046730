//! Runs a test on the paused clock, with one partition of `orders`.

use std::pin::{Pin, pin};

use super::*;

/// Runs a test in a ZooKeeper group with one broker, and with [`LONG_POLL`].
pub fn run(test: impl AsyncFnOnce(&TestCluster)) {
    run_on(TestCluster::new, test);
}

/// Runs a test with [`LONG_POLL`], which only a member's own properties override.
pub fn run_on(cluster: impl FnOnce() -> TestCluster, test: impl AsyncFnOnce(&TestCluster)) {
    block_on(pin!(async { test(&with_long_poll(cluster()).topic("orders", 1)).await }));
}

/// Like [`run`] with Troupe's default fetch wait, for a test that measures a time, counts fetches or aims at
/// a short moment.
pub fn run_timed(test: impl AsyncFnOnce(&TestCluster)) {
    run_timed_on(TestCluster::new, test);
}

/// Like [`run_on`], but leaves the fetch wait as the cluster has it.
pub fn run_timed_on(cluster: impl FnOnce() -> TestCluster, test: impl AsyncFnOnce(&TestCluster)) {
    block_on(pin!(async { test(&cluster().topic("orders", 1)).await }));
}

pub fn with_long_poll(cluster: TestCluster) -> TestCluster {
    with_properties(cluster, &[LONG_POLL])
}

pub fn with_properties(cluster: TestCluster, properties: &[Property]) -> TestCluster {
    properties.iter().fold(cluster, |cluster, (key, value)| cluster.property(key, value))
}

/// Takes a `dyn` future, so that the testkit's generic code is compiled once for all tests.
fn block_on(test: Pin<&mut dyn Future<Output = ()>>) {
    kafka_troupe::testkit::run(test);
}
