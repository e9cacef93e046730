//! Partitions that wait for a retry while the driver serves the others.

use std::sync::Arc;
use std::task::{Context as Task, Poll};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use tokio::time::timeout;

use super::Driver;
use crate::actors::stream_queue::failure::known_failures::{FailedWith, KnownFailures};
use crate::actors::stream_queue::turns::turn::Wait;

/// The delay before a retry. It owns the [`Wait`] of its partition, which gets no turn until the delay ends.
pub(super) type Backoff = LocalBoxFuture<'static, ()>;

/// The failures that one instance of a handler must remember for the next turns of their partitions. They
/// hold no records, so that the stream can evict a partition's chunks meanwhile.
pub(super) struct WaitingFailures {
    /// The failures under earlier instances of the handler.
    pub(super) inherited: KnownFailures,
    /// The failures under this instance. Each becomes a driver's `failing` when its partition has a turn.
    unresolved: OrderedMap<TopicPartition, FailedWith>,
}

impl WaitingFailures {
    pub(super) fn inheriting(inherited: KnownFailures) -> Self {
        Self { inherited, unresolved: OrderedMap::new() }
    }

    /// The failures under this instance, which its successor inherits.
    pub(super) fn unresolved(&self) -> impl Iterator<Item = FailedWith> {
        self.unresolved.values().cloned()
    }
}

impl Driver {
    /// Keeps the failure of the ending turn, if there is one.
    pub(super) fn set_failure_aside(&mut self) {
        let Some(failed) = self.failing.take() else { return };
        if self.reader.is_none() {
            return;
        }

        // A closed claim gets no further turn that would remove its failure.
        let waiting = &mut self.waiting_failures.borrow_mut().unresolved;
        waiting.retain(|_, unresolved| !unresolved.claim.gate.is_closed());

        let partition = failed.claim.topic_partition.clone();
        waiting.insert(partition, failed);
    }

    /// Continues with the failure that the partition of the beginning turn has left, if there is one.
    pub(super) fn resume_failure(&mut self) {
        let Some(reader) = &self.reader else { return };
        let waiting = &mut self.waiting_failures.borrow_mut().unresolved;
        let Some(unresolved) = waiting.remove(&reader.claim().topic_partition) else { return };

        if unresolved.is_of(reader.claim()) {
            self.failing = Some(unresolved);
        }
    }

    /// Ends the turn; the partition gets its next one after `delay`.
    pub(super) fn retry_after(&mut self, delay: Duration) {
        let Some(reader) = &self.reader else { return };
        let claim = Arc::clone(reader.claim());
        let round = reader.chunk().round();

        let wait = Wait::begin(&claim, &self.queue);
        self.backoffs.push(Box::pin(async move {
            // A pause or a revocation ends the backoff early.
            let _ = timeout(delay, claim.gate.round_ended(round)).await;
            drop(wait);
        }));

        self.end_turn();
    }

    #[cold]
    pub(super) fn poll_backoffs(&mut self, task: &mut Task<'_>) {
        while let Poll::Ready(Some(())) = self.backoffs.poll_next_unpin(task) {}
    }
}
