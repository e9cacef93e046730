//! The consumer's side of scheduling: how long a turn lasts, and how a partition sits out turns.

use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::task::{JoinHandle, yield_now};

use super::messages::WaitEnded;
use crate::actors::stream_queue::StreamQueue;
use crate::base::clock::{self, Tick};
use crate::base::mailbox::Address;
use crate::base::tasks;
use crate::data::registry::OwnedPartition;

/// How long the records of one partition are delivered in a row.
pub(crate) const TURN: Duration = Duration::from_millis(100);
/// The limit for a turn that is extended because its first batch was slow to decompress.
const LONGEST_TURN: Duration = Duration::from_secs(1);

/// The deadline of one turn, on the coarse clock.
pub(crate) struct Turn {
    granted: Tick,
    /// [`Tick::NEVER`] until the first batch is decoded.
    ends: Tick,
}

impl Turn {
    pub(crate) fn new() -> Self {
        Self { granted: clock::tick(), ends: Tick::NEVER }
    }

    /// Sets the deadline when the first batch of the turn is decoded; later calls do nothing. Each turn
    /// decodes its first batch again, so a turn lasts at least ten times as long as that took.
    pub(crate) fn start(&mut self) {
        if self.ends == Tick::NEVER {
            let now = clock::tick();
            let decoding = now.since(self.granted);
            let length = decoding.saturating_mul(10).clamp(TURN, LONGEST_TURN);
            self.ends = now + length;
        }
    }

    #[inline]
    pub(crate) fn is_over_at(&self, now: Tick) -> bool {
        now >= self.ends
    }
}

/// The turns of timers, and of records that have left their chunks. The stream grants no such turn, so it
/// cannot yield between them.
#[derive(Default)]
pub(crate) struct OwnTurns {
    ends: Tick,
    /// A separate task, because any wake-up of the consumer would end a `yield_now` of its own.
    yielding: Option<JoinHandle<()>>,
}

impl OwnTurns {
    /// Turns of which the first has begun already.
    pub(crate) fn ending_at(ends: Tick) -> Self {
        Self { ends, yielding: None }
    }

    pub(crate) fn is_over(&self) -> bool {
        clock::tick() >= self.ends
    }

    /// Ready during a turn. Between two turns, the thread runs its timers, its I/O and its other tasks.
    pub(crate) fn poll(&mut self, task: &mut Task<'_>) -> Poll<()> {
        self.poll_with_length(TURN, task)
    }

    /// Like [`poll`](Self::poll), for turns of another length.
    pub(crate) fn poll_with_length(&mut self, length: Duration, task: &mut Task<'_>) -> Poll<()> {
        if self.is_over() {
            let yielding = self.yielding.get_or_insert_with(|| tasks::spawn_local(yield_now()));
            // The task fails only if the runtime ends.
            let _ = ready!(yielding.poll_unpin(task));
            *self = Self::ending_at(clock::tick() + length);
        }
        Poll::Ready(())
    }
}

/// While this guard lives, its partition gets no turn and is not fetched.
pub(crate) struct Wait {
    claim: Arc<OwnedPartition>,
    queue: Address<StreamQueue>,
}

impl Wait {
    pub(crate) fn begin(claim: &Arc<OwnedPartition>, queue: &Address<StreamQueue>) -> Self {
        claim.queue.begin_wait();
        Self { claim: Arc::clone(claim), queue: queue.clone() }
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.claim.queue.end_wait();
        self.claim.credit.wake_fetchers();
        self.queue.do_send(WaitEnded(self.claim.topic_partition.clone()));
    }
}
