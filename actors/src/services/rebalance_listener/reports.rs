//! What the status, health and the log say about the calls that choose start offsets.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::health::times;
use kafka_troupe_proto::schemas::status::v1 as status;
use slab::Slab;
use tokio::time::Instant;

use super::AssignedPartitions;
use crate::base::failure_log::{FailureLog, log_failure};
use crate::base::sync::lock;

/// The calls that partitions wait for, and the counts of all such calls.
pub(super) struct Reports {
    /// What the application knows the call as, such as `on_assigned`.
    call: &'static str,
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

/// A call that has not succeeded yet, over all its attempts.
struct WaitingCall {
    assigned: AssignedPartitions,
    since: Instant,
    failures: u32,
    last_error: Option<String>,
}

impl WaitingCall {
    /// The names of the partitions that still wait, joined by commas.
    fn partitions(&self) -> String {
        let owned = self.assigned.partitions.keys().filter(|partition| self.assigned.owns(partition));
        Vec::from_iter(owned.map(ToString::to_string)).join(", ")
    }

    /// Why the member is failing, if the call has failed or has lasted for `limit`.
    fn fault(&self, call: &str, limit: Duration) -> Option<String> {
        let Self { since, failures, last_error, .. } = self;
        let seconds = since.elapsed().as_secs();

        // An actor's call cannot be cancelled, so it can outlast its partitions.
        let partitions = self.partitions();
        if partitions.is_empty() {
            return None;
        }

        match last_error {
            Some(why) => Some(format!(
                "{call} has failed {} in {seconds} s, and is retried for {partitions}: {why}",
                times(*failures)
            )),
            None if since.elapsed() >= limit => {
                Some(format!("{call} has not finished in {seconds} s, and holds up {partitions}"))
            }
            None => None,
        }
    }
}

impl Reports {
    pub(super) fn new(call: &'static str) -> Self {
        Self { call, state: Mutex::default(), log: FailureLog::default() }
    }

    /// Reports that partitions wait for a call, until the result is dropped.
    pub(super) fn begin_wait(self: &Arc<Self>, assigned: AssignedPartitions) -> WaitReport {
        let waiting = WaitingCall { assigned, since: Instant::now(), failures: 0, last_error: None };

        let key = lock(&self.state).waits.insert(waiting);
        WaitReport { reports: Arc::clone(self), key }
    }

    pub(super) fn count_failure(&self, error: String) {
        let mut state = lock(&self.state);
        state.failures += 1;
        state.last_error = error;
    }

    /// Adds these calls to a status that so far counts only the releases. A call that has lasted for `limit`
    /// makes the member fail.
    pub(super) fn add_to(&self, listener: &mut status::RebalanceListener, limit: Duration) {
        let state = lock(&self.state);
        listener.asked += state.attempts;
        listener.failed += state.failures;

        let faults: Vec<_> =
            state.waits.iter().filter_map(|(_, waiting)| waiting.fault(self.call, limit)).collect();
        if !faults.is_empty() {
            listener.failing = faults.join("; ");
            listener.last_error.clone_from(&listener.failing);
        } else if listener.last_error.is_empty() {
            listener.last_error.clone_from(&state.last_error);
        }
    }
}

/// Shows in the status that partitions wait for a call, until this is dropped.
pub(super) struct WaitReport {
    reports: Arc<Reports>,
    key: usize,
}

impl WaitReport {
    pub(super) fn attempt_begins(&self) {
        lock(&self.reports.state).attempts += 1;
    }

    pub(super) fn failed(&self, why: String) {
        let error = format!("{} has failed: {why}", self.reports.call);
        self.reports.count_failure(error.clone());

        let mut state = lock(&self.reports.state);
        let waiting = &mut state.waits[self.key];
        waiting.failures += 1;

        let message = "partitions wait for their start offsets, and the call is retried";
        log_failure!(self.reports.log, error, message, &why, partitions = waiting.partitions(), why = error);
        waiting.last_error = Some(why);
    }
}

impl Drop for WaitReport {
    fn drop(&mut self) {
        lock(&self.reports.state).waits.remove(self.key);
    }
}
