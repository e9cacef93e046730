//! Asks `on_assigned` or a listener's actor for start offsets until it answers, and then lets its partitions
//! start.

use std::sync::Arc;
use std::time::Duration;

use actix::Message;
use kafka_troupe_proto::TopicPartition;
use tokio::time::{sleep, timeout};

use super::reports::{Reports, WaitReport};
use super::{AssignedPartitions, StartOffsets};
use crate::base::retry::backoff;
use crate::base::supervise::Inbox;
use crate::data::registry::ClaimStart;

const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// How often a call that waits for the lease checks whether its partitions are still owned.
const OWNERSHIP_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The application has answered for a halted partition, with or without a start offset.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct StartChosen {
    pub(crate) partition: TopicPartition,
    pub(crate) start: Arc<ClaimStart>,
    pub(crate) offset: Option<i64>,
}

/// Partitions wait for a listener's actor whose mailbox has closed. The text says so to the user.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct ListenerEnded(pub(crate) String);

/// What the listener's calls need to know of their member.
pub(crate) struct ListeningMember {
    /// Why the member's settings allow no start offset, if they do not.
    pub(crate) refusal: Option<String>,
    pub(crate) chosen: Inbox<StartChosen>,
    pub(crate) ended: Inbox<ListenerEnded>,
}

/// Partitions that wait for one call.
pub(super) struct Assignment {
    member: Arc<ListeningMember>,
    assigned: AssignedPartitions,
    report: WaitReport,
}

impl Assignment {
    pub(super) fn new(
        member: Arc<ListeningMember>,
        reports: &Arc<Reports>,
        assigned: AssignedPartitions,
    ) -> Self {
        let report = reports.begin_wait(assigned.clone());
        Self { member, assigned, report }
    }

    /// Repeats `call` until it succeeds or none of its partitions is owned any more. Returns the partitions
    /// of the successful call.
    pub(super) async fn run(
        mut self,
        call: impl AsyncFn(AssignedPartitions) -> Result<StartOffsets, String>,
    ) -> Vec<TopicPartition> {
        for failures in 1.. {
            self.wait_for_lease().await;
            if self.assigned.partitions.is_empty() {
                break;
            }

            self.report.attempt_begins();
            let answer = call(self.assigned.clone()).await;
            match answer.and_then(|offsets| self.check(offsets)) {
                Ok(offsets) => {
                    self.start_partitions(&offsets);
                    break;
                }
                Err(why) => self.report.failed(why),
            }
            sleep(backoff(FIRST_BACKOFF, failures, MAX_BACKOFF)).await;
        }

        self.assigned.partitions.into_keys().collect()
    }

    /// Waits until the lease covers all partitions that are still owned. The call may write to its store,
    /// for example to fence the former owner, so it runs only while no other member can own its partitions.
    async fn wait_for_lease(&mut self) {
        loop {
            self.assigned.retain_owned();
            let Some(claim) = self.assigned.unleased() else { return };

            let _ = timeout(OWNERSHIP_CHECK_INTERVAL, claim.gate.lease_renewed()).await;
        }
    }

    fn check(&self, offsets: StartOffsets) -> Result<StartOffsets, String> {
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

    fn start_partitions(&self, offsets: &StartOffsets) {
        self.warn_of_other_topics(offsets);

        for (partition, start) in self.assigned.starts.iter() {
            let offset = offsets.0.get(partition).copied();

            if let Some(why) = self.member.refusal.as_ref().filter(|_| offset.is_some()) {
                tracing::error!(%partition, why, "the partition stops");
                start.refuse(why);
            } else {
                let chosen = StartChosen { partition: partition.clone(), start: Arc::clone(start), offset };
                (self.member.chosen)(chosen);
            }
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
