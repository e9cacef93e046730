//! Lets callers into a full buffer in the order of their arrival.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use kafka_troupe_proto::{Outgoing, OutputProblem};
use tokio::sync::Mutex;
use tokio::task::coop::unconstrained;
use tokio::time::timeout;

use crate::base::tasks::with_runtime;
use crate::data::traces::SendSpan;
use crate::services::writer::{Awaited, Buffer, Delivery};

/// The queue of callers in front of a producer's buffer.
pub(super) struct Admission {
    buffer: Arc<Buffer>,
    /// `max.block.ms`.
    limit: Duration,
    /// The number of callers that wait for room. While there is one, a new record waits too, even if it would
    /// fit: otherwise it would overtake theirs.
    waiters: AtomicUsize,
    /// Held by the first waiter. Tokio's mutex is fair, so the others get it in the order of their arrival.
    front_of_queue: Mutex<()>,
}

/// Takes a caller out of the count of waiters, even if its future is dropped.
struct Waiter<'a>(&'a AtomicUsize);

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

impl Admission {
    pub(super) fn new(buffer: Arc<Buffer>, limit: Duration) -> Self {
        Self { buffer, limit, waiters: AtomicUsize::new(0), front_of_queue: Mutex::new(()) }
    }

    /// Puts a record into the buffer, and waits up to `max.block.ms` for room.
    #[inline]
    pub(super) async fn enqueue(
        &self,
        record: &Outgoing<'_>,
        span: &SendSpan,
        awaited: Awaited,
    ) -> Result<Delivery, OutputProblem> {
        match self.try_enqueue(record, span, awaited) {
            Some(result) => result,
            None => Box::pin(with_runtime(self.wait(record, span))).await,
        }
    }

    /// Returns `None` if the buffer is full, or if other records wait for room.
    #[inline]
    pub(super) fn try_enqueue(
        &self,
        record: &Outgoing<'_>,
        span: &SendSpan,
        awaited: Awaited,
    ) -> Option<Result<Delivery, OutputProblem>> {
        if self.waiters.load(SeqCst) > 0 {
            return None;
        }
        self.buffer.try_enqueue(record, span, awaited)
    }

    async fn wait(&self, record: &Outgoing<'_>, span: &SendSpan) -> Result<Delivery, OutputProblem> {
        self.waiters.fetch_add(1, SeqCst);
        let _waiter = Waiter(&self.waiters);

        let admitted = async {
            // If the task had used up tokio's cooperative budget, the lock would yield without queueing the
            // caller, and a later caller could take its place.
            let _front = unconstrained(self.front_of_queue.lock()).await;
            self.buffer.until(|| self.buffer.try_enqueue(record, span, Awaited::WhenPolled)).await
        };

        timeout(self.limit, admitted).await.unwrap_or(Err(OutputProblem::buffer_full(self.limit)))
    }
}
