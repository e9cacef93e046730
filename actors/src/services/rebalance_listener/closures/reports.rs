//! What the status, health and the log say about the rebalance closures.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::times;
use kafka_troupe_proto::schemas::status::v1 as status;
use slab::Slab;
use tokio::time::Instant;

use crate::base::failure_log::{FailureLog, log_failure};
use crate::base::sync::lock;

/// The calls of `on_assigned` that have not succeeded yet, and the counts of all calls.
#[derive(Default)]
pub(in crate::services::rebalance_listener) struct Reports {
    state: Mutex<ReportState>,
    log: FailureLog,
}

#[derive(Default)]
struct ReportState {
    waits: Slab<WaitingCall>,
    attempts: u64,
    failures: u64,
    last_error: String,
}

/// A call of `on_assigned` that has not succeeded yet, over all its attempts.
struct WaitingCall {
    /// Their names, joined by commas.
    partitions: String,
    since: Instant,
    failures: u32,
    last_error: Option<String>,
}

impl WaitingCall {
    /// Why the member is failing, if the call has failed or has lasted for `limit`.
    fn fault(&self, limit: Duration) -> Option<String> {
        let Self { partitions, since, failures, last_error } = self;
        let seconds = since.elapsed().as_secs();

        match last_error {
            Some(why) => Some(format!(
                "on_assigned has failed {} in {seconds} s, and is retried for {partitions}: {why}",
                times(*failures)
            )),
            None if since.elapsed() >= limit => {
                Some(format!("on_assigned has not finished in {seconds} s, and holds up {partitions}"))
            }
            None => None,
        }
    }
}

impl Reports {
    /// Reports that `partitions` wait for `on_assigned`, until the result is dropped.
    pub(super) fn begin_wait<'a>(
        self: &Arc<Self>,
        partitions: impl Iterator<Item = &'a TopicPartition>,
    ) -> WaitReport {
        let names: Vec<_> = partitions.map(ToString::to_string).collect();
        let waiting = WaitingCall {
            partitions: names.join(", "),
            since: Instant::now(),
            failures: 0,
            last_error: None,
        };

        let key = lock(&self.state).waits.insert(waiting);
        WaitReport { reports: Arc::clone(self), key }
    }

    pub(super) fn count_failure(&self, error: String) {
        let mut state = lock(&self.state);
        state.failures += 1;
        state.last_error = error;
    }

    /// Adds the closures' calls to a status that so far counts only the releases. A call of `on_assigned`
    /// that has lasted for `limit` makes the member fail.
    pub(in crate::services::rebalance_listener) fn add_to(
        &self,
        listener: &mut status::RebalanceListener,
        limit: Duration,
    ) {
        let state = lock(&self.state);
        listener.asked += state.attempts;
        listener.failed += state.failures;

        let faults: Vec<_> = state.waits.iter().filter_map(|(_, waiting)| waiting.fault(limit)).collect();
        if !faults.is_empty() {
            listener.failing = faults.join("; ");
            listener.last_error.clone_from(&listener.failing);
        } else if listener.last_error.is_empty() {
            listener.last_error.clone_from(&state.last_error);
        }
    }
}

/// Shows in the status that partitions wait for `on_assigned`, until this is dropped.
pub(super) struct WaitReport {
    reports: Arc<Reports>,
    key: usize,
}

impl WaitReport {
    pub(super) fn attempt_begins(&self) {
        lock(&self.reports.state).attempts += 1;
    }

    pub(super) fn failed(&self, why: String) {
        self.reports.count_failure(format!("on_assigned has failed: {why}"));

        let mut state = lock(&self.reports.state);
        let waiting = &mut state.waits[self.key];
        waiting.failures += 1;

        let message = "on_assigned has failed; its partitions wait, and the call is retried";
        log_failure!(self.reports.log, error, message, &why, partitions = waiting.partitions, why);
        waiting.last_error = Some(why);
    }
}

impl Drop for WaitReport {
    fn drop(&mut self) {
        lock(&self.reports.state).waits.remove(self.key);
    }
}
