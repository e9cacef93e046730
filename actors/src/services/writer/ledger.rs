//! The writer's state that survives its restarts: the unstored records and the counters.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::producer::{Batch, Producer, Ticket};
use kafka_troupe_proto::schemas::status::v1::DeadLetters;
use kafka_troupe_proto::{ErrorCode, OutputProblem};
use tokio::time::Instant;

use super::OutputStatus;
use crate::base::clock;
use crate::clients::brokers::{BrokerAddress, Cluster, RETRY_QUIET_PERIOD};

/// The producer and its counters. The writer shares them with its sources and with the status, behind one
/// lock.
///
/// Take that lock with `lock_deferring_spans` to call a source, which may end the spans of its records.
pub(crate) struct WriterState {
    pub(crate) producer: Producer,
    /// The origin of the producer's clock.
    pub(super) began: Instant,
    /// The addresses from the metadata so far, by broker id.
    pub(super) brokers: OrderedMap<i32, BrokerAddress>,
    cluster: Arc<Cluster>,
    /// The topic of the last error.
    failing_topic: Arc<str>,
    pub(crate) status: OutputStatus,
    /// The dead-letter section of the member's status.
    pub(crate) letters: DeadLetters,
}

impl WriterState {
    pub(super) fn new(producer: Producer, cluster: Arc<Cluster>) -> Self {
        Self {
            producer,
            began: Instant::now(),
            brokers: OrderedMap::new(),
            cluster,
            failing_topic: Arc::default(),
            status: OutputStatus::default(),
            letters: DeadLetters::default(),
        }
    }

    /// The time on the producer's clock.
    pub(crate) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Queues encoded records, whose tickets count up from `next`.
    pub(super) fn push(&mut self, mut next: Ticket, blocks: &[Vec<u8>]) {
        let now = clock::millis(clock::now());
        for records in blocks {
            self.producer.push(&mut next, records, now);
        }
    }

    /// Counts a stored batch, and clears the last error if that was of the same topic.
    pub(super) fn stored(&mut self, batch: &Batch, topic: &str) {
        self.status.records += batch.tickets().len() as u64;
        self.status.bytes += batch.bytes() as u64;

        if self.status.last_error.is_some() && *self.failing_topic == *topic {
            self.status.last_error = None;
        }
    }

    /// Counts a failed attempt, and makes it the last error.
    pub(super) fn failed(&mut self, topic: &Arc<str>, problem: &OutputProblem) {
        self.status.failures += 1;
        self.status.last_error = Some(format!("cannot write to topic {topic}: {problem}"));
        self.failing_topic = Arc::clone(topic);
    }

    /// Logs a problem that is retried, unless it was logged lately.
    pub(super) fn warn(&self, topic: &str, problem: &OutputProblem) {
        // A new cluster gives this answer to the first request for a producer id.
        let is_loading =
            matches!(problem, OutputProblem::Refused { error: ErrorCode::CoordinatorLoadInProgress, .. });
        let deserves_warning =
            !is_loading && self.cluster.is_new_cause(topic, &problem.to_string(), RETRY_QUIET_PERIOD);
        if deserves_warning {
            tracing::warn!(%topic, why = %problem, "output is not stored yet; retrying");
        }
    }

    pub(crate) fn letter_stored(&mut self, is_retry: bool) {
        self.letters.last_error.clear();

        if is_retry {
            self.status.retry_records += 1;
        } else {
            self.letters.written += 1;
        }
    }

    pub(crate) fn letter_failed(&mut self, topic: &str, error: String) {
        let deserves_log = self.cluster.is_new_cause(topic, &error, RETRY_QUIET_PERIOD);
        if deserves_log {
            tracing::error!(%error, "a dead letter could not be written; retrying");
        }

        self.letters.failures += 1;
        self.letters.last_error = error;
    }

    pub(crate) fn describe(&self) -> OutputStatus {
        let mut status = self.status.clone();
        for batch in self.producer.batches() {
            status.unstored_records += batch.tickets().len() as u64;
            status.unstored_bytes += batch.bytes() as u64;
        }

        if status.is_idempotent == Some(true) && self.producer.has_legacy_topic() {
            status.is_idempotent = Some(false);
        }
        status
    }
}
