//! The shared broker list, for actors that send occasional requests.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::BrokerAddress;
use crate::base::sync::lock;
use crate::clients::broker_connection::ExpectedCluster;

/// The registered brokers, as last read by the rebalance coordinator. The list is empty before the first read, and
/// survives actor restarts.
#[derive(Debug, Default)]
pub struct KnownBrokers {
    addresses: Mutex<Vec<BrokerAddress>>,
    rotations: AtomicUsize,
    /// The cluster that the brokers belong to.
    pub(crate) cluster: ExpectedCluster,
}

impl KnownBrokers {
    /// Replaces the list of brokers.
    pub fn set(&self, brokers: &[BrokerAddress]) {
        brokers.clone_into(&mut lock(&self.addresses));
    }

    /// The brokers, starting one further at each call, so that retries do not stick to one with stale metadata.
    pub(crate) fn rotated(&self) -> Vec<BrokerAddress> {
        let mut brokers = self.get();
        let first = self.rotations.fetch_add(1, Relaxed) % brokers.len().max(1);
        brokers.rotate_left(first);
        brokers
    }

    /// Returns a copy of the list of brokers.
    pub fn get(&self) -> Vec<BrokerAddress> {
        lock(&self.addresses).clone()
    }
}
