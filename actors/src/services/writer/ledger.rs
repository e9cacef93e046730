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
use crate::clients::brokers::{BrokerAddress, Cluster, MEMORY};

pub(crate) struct Ledger {
    pub(crate) producer: Producer,
    /// The origin of the producer's clock.
    pub(super) began: Instant,
    pub(super) brokers: OrderedMap<i32, BrokerAddress>,
    cluster: Arc<Cluster>,
    /// The topic of the last error.
    failing: Arc<str>,
    pub(crate) status: OutputStatus,
    pub(crate) letters: DeadLetters,
}

impl Ledger {
    pub(super) fn new(producer: Producer, cluster: Arc<Cluster>) -> Self {
        Self {
            producer,
            began: Instant::now(),
            brokers: OrderedMap::new(),
            cluster,
            failing: Arc::default(),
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
        blocks.iter().for_each(|records| self.producer.push(&mut next, records, now));
    }

    pub(super) fn stored(&mut self, batch: &Batch, topic: &str) {
        self.status.records += batch.tickets().len() as u64;
        self.status.bytes += batch.bytes() as u64;
        self.status.last_error.take_if(|_| *self.failing == *topic);
    }

    pub(super) fn failed(&mut self, topic: &Arc<str>, problem: &OutputProblem) {
        self.status.failures += 1;
        self.status.last_error = Some(format!("cannot write to topic {topic}: {problem}"));
        self.failing = Arc::clone(topic);
    }

    /// Logs a problem that is retried, unless it was logged lately.
    pub(super) fn warn(&self, topic: &str, problem: &OutputProblem) {
        // a new cluster gives this answer to the first request for a producer id
        let is_loading =
            matches!(problem, OutputProblem::Refused { error: ErrorCode::CoordinatorLoadInProgress, .. });
        if !is_loading && self.cluster.is_news(topic, &problem.to_string(), MEMORY) {
            tracing::warn!(%topic, why = %problem, "output is not stored yet; retrying");
        }
    }

    pub(crate) fn letter_stored(&mut self, is_retry: bool) {
        self.letters.last_error.clear();
        *if is_retry { &mut self.status.retry_records } else { &mut self.letters.written } += 1;
    }

    pub(crate) fn letter_failed(&mut self, topic: &str, error: String) {
        if self.cluster.is_news(topic, &error, MEMORY) {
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
        status.is_idempotent = status.is_idempotent.map(|it| it && !self.producer.has_legacy_topic());
        status
    }
}
