//! Partitions that wait for a retry while the driver serves the others.

use std::sync::Arc;
use std::task::{Context as Task, Poll};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;
use tokio::time::timeout;

use super::Driver;
use crate::actors::stream_queue::failure::known_failures::FailedWith;
use crate::actors::stream_queue::queue::turn::Wait;

/// A backoff, which holds the [`Wait`] of its partition.
pub(super) type Waiting = LocalBoxFuture<'static, ()>;

/// What a partition's next turn must know about its failed record or batch. It holds no records, so that the stream
/// can evict the partition's chunks meanwhile.
pub(super) struct Unfinished {
    pub(super) failed: FailedWith,
    known_batch: (i64, u32),
}

impl Driver {
    /// Keeps the failure of the ending turn, if there is one.
    pub(super) fn set_failure_aside(&mut self) {
        let (Some(failed), Some(reader)) = (self.failing.take(), &self.reader) else { return };
        let key = failed.partition.topic_partition.clone();
        self.unfinished.retain(|_, it| !it.failed.partition.gate.is_closed());
        self.unfinished.insert(key, Unfinished { failed, known_batch: reader.known_batch });
    }

    /// Continues with the failure that the partition of the beginning turn has left, if there is one.
    pub(super) fn resume_failure(&mut self) {
        let Some(reader) = &mut self.reader else { return };
        let unfinished = self.unfinished.remove(&reader.partition().topic_partition);
        let unfinished = unfinished.filter(|it| it.failed.is_of(reader.partition()));
        let Some(Unfinished { failed, known_batch }) = unfinished else { return };
        (self.failing, reader.known_batch) = (Some(failed), known_batch);
    }

    /// Ends the turn; the partition gets its next one after `delay`.
    pub(super) fn retry_after(&mut self, delay: Duration) {
        let Some(reader) = &self.reader else { return };
        let (partition, round) = (Arc::clone(reader.partition()), reader.chunk().round());
        let wait = Wait::begin(&partition, &self.queue);
        self.waiting.push(Box::pin(async move {
            // a pause or a revocation ends the backoff early
            let _ = timeout(delay, partition.gate.round_ended(round)).await;
            drop(wait);
        }));
        self.end_turn();
    }

    #[cold]
    pub(super) fn poll_waiting(&mut self, task: &mut Task<'_>) {
        while let Poll::Ready(Some(())) = self.waiting.poll_next_unpin(task) {}
    }
}
