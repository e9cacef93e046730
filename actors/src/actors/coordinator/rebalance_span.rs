//! The tracing span of a rebalance, from its first trigger to its outcome.

use kafka_troupe_proto::schemas::rebalance::v1::RebalanceTrace;
use tracing::{Span, field};

/// Closes the span when dropped.
pub(super) struct RebalanceSpan(Span);

/// Opens the span of a new rebalance.
pub(super) fn new(group: &str, consumer_id: &str, trace: &RebalanceTrace) -> RebalanceSpan {
    RebalanceSpan(tracing::info_span!(
        target: "kafka_troupe::rebalance",
        parent: None,
        "rebalance",
        group,
        consumer_id,
        generation = trace.generation,
        why = trace.reasons.join(","),
        kept = field::Empty,
        released = field::Empty,
        claimed = field::Empty,
        moved = field::Empty,
        waited_for = field::Empty,
        outcome = field::Empty,
        error = field::Empty,
    ))
}

impl RebalanceSpan {
    /// Another handle of the span, in which to log the rebalance's events.
    pub(super) fn tracing_span(&self) -> Span {
        self.0.clone()
    }

    /// Records that the rebalance restarted before it settled.
    pub(super) fn record_restart(&self, trace: &RebalanceTrace) {
        self.0.record("generation", trace.generation).record("why", trace.reasons.join(","));
    }

    /// Records the partition counts and the outcome.
    pub(super) fn record_outcome(&self, trace: &RebalanceTrace) {
        let outcome = trace.outcome().as_str_name().trim_start_matches("OUTCOME_").to_lowercase();
        self.0
            .record("kept", trace.kept)
            .record("released", trace.released)
            .record("claimed", trace.claimed)
            .record("moved", trace.moved)
            .record("outcome", outcome);

        let waited_for: Vec<_> = trace
            .waited_for
            .iter()
            .filter_map(|wait| wait.partition.as_ref())
            .map(|partition| format!("{}-{}", partition.topic, partition.partition))
            .collect();
        if !waited_for.is_empty() {
            self.0.record("waited_for", waited_for.join(","));
        }

        if !trace.error.is_empty() {
            self.0.record("error", &*trace.error);
        }
    }
}
