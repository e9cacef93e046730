//! The metrics of a fetcher, which it shares with the manager.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use crate::base::sync::lock;
use crate::data::throttling::Throttling;

/// The counters of one fetcher, accumulated across restarts.
#[derive(Debug, Default)]
pub(crate) struct FetcherStats {
    connected: AtomicBool,
    partitions: AtomicUsize,
    requests: AtomicU64,
    bytes: AtomicU64,
    errors: AtomicU64,
    /// The total wait for responses, in microseconds.
    waited: AtomicU64,
    last_error: Mutex<Option<String>>,
    pub(crate) throttling: Throttling,
}

impl FetcherStats {
    /// Returns whether the fetcher is running and its last request got a response.
    pub(crate) fn connected(&self) -> bool {
        self.connected.load(Relaxed)
    }

    /// Returns the number of partitions assigned to the fetcher.
    pub(crate) fn partitions(&self) -> usize {
        self.partitions.load(Relaxed)
    }

    /// Returns the number of completed fetch requests.
    pub(crate) fn requests(&self) -> u64 {
        self.requests.load(Relaxed)
    }

    /// Returns the total size of the received record sets, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Returns the number of failed fetch requests and connection attempts.
    pub(crate) fn errors(&self) -> u64 {
        self.errors.load(Relaxed)
    }

    /// Returns the total time spent waiting for fetch responses.
    pub(crate) fn waited(&self) -> Duration {
        Duration::from_micros(self.waited.load(Relaxed))
    }

    /// Returns the message of the last connection or request failure.
    pub(crate) fn last_error(&self) -> Option<String> {
        lock(&self.last_error).clone()
    }

    pub(super) fn answered(&self, bytes: usize, took: Duration) {
        self.connected.store(true, Relaxed);
        self.requests.fetch_add(1, Relaxed);
        self.bytes.fetch_add(bytes as u64, Relaxed);
        self.waited.fetch_add(u64::try_from(took.as_micros()).unwrap_or_default(), Relaxed);
    }

    /// Records a failure. Returns `false` if it only repeats the previous one.
    pub(super) fn failed(&self, why: &str) -> bool {
        self.errors.fetch_add(1, Relaxed);
        let was_connected = self.connected();
        self.disconnected();

        let last = lock(&self.last_error).replace(why.to_owned());
        was_connected || last.as_deref() != Some(why)
    }

    pub(super) fn disconnected(&self) {
        self.connected.store(false, Relaxed);
        self.set_partitions(0);
    }

    pub(super) fn set_partitions(&self, partitions: usize) {
        self.partitions.store(partitions, Relaxed);
    }
}
