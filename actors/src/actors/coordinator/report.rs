//! Turns the machine's reports of a rebalance into log lines, a span, and the traces that the status lists.

use std::collections::VecDeque;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::{Generation, Progress as RebalanceProgress};
use kafka_troupe_proto::schemas::rebalance::v1::{Outcome, Partition, RebalanceTrace, WaitedFor};
use tokio::time::Instant;
use tracing::Span;

use super::rebalance_span::{self, RebalanceSpan};
use crate::base::actor_meter::{ActorMeter, Counter};
use crate::base::clock;

/// How many past rebalances are kept.
const KEPT_TRACES: usize = 32;

/// Past rebalances, the current one, and persistent failures.
#[derive(Default)]
pub(super) struct Traces {
    group: String,
    consumer_id: String,
    /// The latest finished rebalances, oldest first.
    pub(super) past: VecDeque<RebalanceTrace>,
    current: Option<CurrentRebalance>,
    pub(super) totals: Arc<Totals>,
    /// Why assigned partitions have remained unclaimed for too long.
    claim_failure: Option<String>,
    /// Why a claimed partition has failed to start for too long.
    start_failure: Option<String>,
}

/// The count and duration of a member's rebalances, across restarts of its rebalance coordinator.
#[derive(Default)]
pub(super) struct Totals {
    /// The number of completed rebalances.
    pub(super) completed: Counter,
    /// The total duration of all finished rebalances, including failed ones.
    pub(super) micros: Counter,
}

/// A rebalance in progress.
struct CurrentRebalance {
    trace: RebalanceTrace,
    began: Instant,
    span: RebalanceSpan,
}

impl Traces {
    pub(super) fn new(group: &str, consumer_id: &str) -> Self {
        // The actor's meter outlives a restart, and gives each instance the same `Totals`.
        let totals = ActorMeter::current().kept();
        Self { group: group.to_owned(), consumer_id: consumer_id.to_owned(), totals, ..Self::default() }
    }

    /// Why partitions have remained unclaimed or unable to start for too long, if any have.
    pub(super) fn failure(&self) -> Option<&str> {
        self.claim_failure.as_deref().or(self.start_failure.as_deref())
    }

    /// Reports that a claimed partition has failed to start for too long.
    pub(super) fn report_start_failure(&mut self, generation: Generation, why: &str) {
        let message = "a partition keeps failing to start; still retrying";
        report_failure(&mut self.start_failure, generation, why, message);
    }

    pub(super) fn clear_start_failure(&mut self) {
        self.start_failure = None;
    }

    /// Logs a step of the rebalance and adds it to the current trace.
    pub(super) fn record(&mut self, progress: &RebalanceProgress) {
        if let RebalanceProgress::Started { generation, reasons } = progress {
            let reasons = reasons.iter().map(|reason| reason.as_str().to_owned()).collect();
            self.begin(generation.0, reasons);
        }

        let span = match &self.current {
            Some(current) => current.span.tracing_span(),
            None => Span::none(),
        };
        span.in_scope(|| self.log(progress));
    }

    /// Logs `progress` and updates the trace. Called inside the rebalance's span.
    fn log(&mut self, progress: &RebalanceProgress) {
        match progress {
            RebalanceProgress::Started { generation, reasons } => {
                let reasons: Vec<_> = reasons.iter().map(|reason| reason.as_str()).collect();
                tracing::info!(%generation, why = reasons.join(","), "rebalance begins");
            }
            RebalanceProgress::Planned { generation, kept, released, claimed, moved } => {
                tracing::info!(%generation, kept, released, claimed, moved, "rebalance planned");
                if let Some(trace) = self.current_trace() {
                    trace.kept = saturating_u32(*kept);
                    trace.released = saturating_u32(*released);
                    trace.claimed = saturating_u32(*claimed);
                    trace.moved = saturating_u32(*moved);
                }
            }
            RebalanceProgress::Waiting { generation, holders } => {
                tracing::info!(%generation, ?holders, "waiting for owners to release partitions");
                if let Some(trace) = self.current_trace() {
                    trace.waited_for =
                        holders.iter().map(|(partition, holder)| waited_for(partition, holder)).collect();
                }
            }
            RebalanceProgress::Settled { generation, owned } => {
                tracing::info!(%generation, owned, "rebalance done");
                self.claim_failure = None;
                self.totals.completed.add(1);
                self.end(Outcome::Stable, "");
            }
            RebalanceProgress::Failing { generation, why } => {
                let message = "assigned partitions have remained unclaimed for too long; still retrying";
                report_failure(&mut self.claim_failure, *generation, why, message);
            }
            RebalanceProgress::Lost { partitions, why } => {
                tracing::warn!(partitions = partitions.len(), why, "partitions lost");
                if let Some(trace) = self.current_trace() {
                    trace.error.clone_from(why);
                }
            }
            RebalanceProgress::Retrying { generation, why } => {
                tracing::warn!(
                    %generation,
                    why,
                    "rebalance step failed; retrying after rebalance.backoff.ms"
                );
                self.end(Outcome::BackingOff, why);
            }
            unknown => tracing::info!(?unknown, "rebalance"),
        }
    }

    /// Starts a trace, or adds the reasons to the current one if the rebalance restarted before it settled.
    fn begin(&mut self, generation: u64, reasons: Vec<String>) {
        match &mut self.current {
            Some(CurrentRebalance { trace, span, .. }) => {
                trace.generation = generation;
                trace.reasons.extend(reasons);
                trace.reasons.dedup();
                span.record_restart(trace);
            }
            None => {
                let started_ms = clock::millis(clock::now());
                let trace = RebalanceTrace { generation, started_ms, reasons, ..RebalanceTrace::default() };
                let span = rebalance_span::new(&self.group, &self.consumer_id, &trace);
                self.current = Some(CurrentRebalance { trace, began: Instant::now(), span });
            }
        }
    }

    fn current_trace(&mut self) -> Option<&mut RebalanceTrace> {
        self.current.as_mut().map(|current| &mut current.trace)
    }

    /// Moves the current trace to `past`, and closes its span. `error` is empty if the rebalance has
    /// succeeded.
    fn end(&mut self, outcome: Outcome, error: &str) {
        let Some(CurrentRebalance { mut trace, began, span }) = self.current.take() else { return };

        let took = began.elapsed();
        self.totals.micros.add(u64::try_from(took.as_micros()).unwrap_or_default());

        trace.duration_ms = super::millis(took);
        trace.set_outcome(outcome);
        error.clone_into(&mut trace.error);
        span.record_outcome(&trace);

        if self.past.len() == KEPT_TRACES {
            self.past.pop_front();
        }
        self.past.push_back(trace);
    }
}

/// Logs the first of consecutive failures and keeps the latest reason.
fn report_failure(failure: &mut Option<String>, generation: Generation, why: &str, message: &str) {
    if failure.is_none() {
        tracing::error!(%generation, why, "{message}");
    }
    *failure = Some(why.to_owned());
}

fn saturating_u32(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn waited_for(partition: &TopicPartition, holder: &str) -> WaitedFor {
    let partition = Partition { topic: partition.topic.to_string(), partition: partition.partition };
    WaitedFor { partition: Some(partition), holder: holder.to_owned() }
}
