//! Calls `on_assigned` until it succeeds, and then lets its partitions start.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::time::{sleep, timeout};

use super::reports::WaitReport;
use super::{Closure, SharedState};
use crate::base::retry::backoff;
use crate::services::rebalance_listener::{AssignedPartitions, StartOffsets};

const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// How often a call that waits for the lease checks whether its partitions are still owned.
const OWNERSHIP_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Partitions that wait for one call of `on_assigned`.
pub(super) struct Assignment {
    shared: Rc<SharedState>,
    assigned: AssignedPartitions,
    report: WaitReport,
}

impl Assignment {
    pub(super) fn new(shared: Rc<SharedState>, assigned: AssignedPartitions) -> Self {
        let report = shared.parts.reports.begin_wait(assigned.partitions.keys());
        Self { shared, assigned, report }
    }

    /// Waits for `earlier_calls`, and then repeats the call until it succeeds or none of its partitions is
    /// owned any more.
    pub(super) async fn run(mut self, earlier_calls: LocalBoxFuture<'static, ()>) {
        earlier_calls.await;

        for failures in 1.. {
            self.wait_for_lease().await;
            if self.assigned.partitions.is_empty() {
                return;
            }

            match self.attempt().await {
                Ok(offsets) => return self.start_partitions(&offsets),
                Err(why) => self.report.failed(why),
            }
            sleep(backoff(FIRST_BACKOFF, failures, MAX_BACKOFF)).await;
        }
    }

    /// Waits until the lease covers all partitions that are still owned. The closure may write to its store,
    /// for example to fence the former owner, so it runs only while no other member can own its partitions.
    async fn wait_for_lease(&mut self) {
        loop {
            self.assigned.retain_owned();
            let Some(claim) = self.assigned.unleased() else { return };

            let _ = timeout(OWNERSHIP_CHECK_INTERVAL, claim.gate.lease_renewed()).await;
        }
    }

    async fn attempt(&self) -> Result<StartOffsets, String> {
        self.report.attempt_begins();
        let closure = self.shared.parts.closures.assigned.as_ref();
        let offsets = Closure::call(closure, self.assigned.clone()).await?;

        for partition in self.assigned.partitions.keys() {
            if let Some(offset @ ..0) = offsets.0.get(partition) {
                return Err(format!(
                    "it has returned the start offset {offset} for {partition}; return 0 or higher, or omit \
                     the partition"
                ));
            }
        }
        Ok(offsets)
    }

    fn start_partitions(self, offsets: &StartOffsets) {
        self.warn_of_other_topics(offsets);
        self.shared.assigned.borrow_mut().extend(self.assigned.partitions.into_keys());

        for (partition, start) in self.assigned.starts {
            let offset = offsets.0.get(&partition).copied();
            self.shared.parts.pending.start_halted(partition, start, offset);
        }
    }

    /// Warns if no offset is for a topic that the member reads. A misspelt topic would leave its partitions
    /// to `auto.offset.reset`.
    fn warn_of_other_topics(&self, offsets: &StartOffsets) {
        let Some(first) = offsets.0.keys().next() else { return };

        if !offsets.0.keys().any(|partition| self.assigned.is_of_known_topic(partition)) {
            let topic = &*first.topic;
            tracing::warn!(
                topic,
                "on_assigned has returned start offsets only for topics that the member does not read"
            );
        }
    }
}
