//! Reads the records of the next batches. `forming.rs` takes a batch from them, and `settling.rs` applies the
//! handler's result.
//!
//! A batch of one partition is formed like a gathered one, from what one turn of that partition has read.

mod forming;
mod settling;

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use kafka_troupe_proto::group::Gather;
use tokio::time::Instant;

use super::backlog::{Backlog, BlockedBy};
use super::queued_run::QueuedRun;
use crate::actors::stream_queue::Mode;
use crate::actors::stream_queue::delivery::in_flight::{Intake, Memory, OnDrain, RecordRun};
use crate::actors::stream_queue::delivery::parts::DriverParts;
use crate::actors::stream_queue::turns::gate_guard::Delay;
use crate::data::registry::OwnedPartition;
pub(super) use forming::Decoded;

/// A longer wait could overflow the clock.
const LONGEST_WAIT: Duration = Duration::from_secs(365 * 86_400);

/// The records of a call or a wait.
pub(super) enum Work {
    Batch(Vec<QueuedRun>),
    Alone(Box<QueuedRun>),
}

impl Work {
    pub(super) fn runs(&self) -> &[QueuedRun] {
        match self {
            Self::Batch(runs) => runs,
            Self::Alone(alone) => std::slice::from_ref(&**alone),
        }
    }

    /// Whether a skip has cancelled the calls of any of its partitions, or has asked to split this batch.
    pub(super) fn is_cancelled(&self) -> bool {
        let is_cancelled = self.runs().iter().any(|queued| queued.run.claim.calls.is_cancelled());
        is_cancelled || self.claims_if_several().any(|claim| claim.calls.wants_split())
    }

    /// The claim of each run, unless the call has only one record.
    pub(super) fn claims_if_several(&self) -> impl Iterator<Item = &OwnedPartition> {
        let runs = match self.runs() {
            [only] if only.len() == 1 => &[],
            runs => runs,
        };
        runs.iter().map(|queued| &*queued.run.claim)
    }

    pub(super) fn first_run(&mut self) -> &mut QueuedRun {
        match self {
            Self::Batch(runs) => &mut runs[0],
            Self::Alone(alone) => alone,
        }
    }
}

/// The records of a gathering driver that are not with the handler.
pub(super) struct Batches {
    pub(super) intake: Intake,
    pub(super) limits: Gather,
    /// The records that are handled alone as soon as the handler has room.
    pub(super) ready: VecDeque<Box<QueuedRun>>,
    backlog: Backlog,
    /// Each batch has one partition.
    is_of_one_partition: bool,
    /// What the next batch waits for: the lease, or if it is gathered, a backoff or its letters.
    delay: Option<Delay>,
    /// What single partitions wait for, while they are blocked and the others continue.
    waits: FuturesUnordered<LocalBoxFuture<'static, Arc<OwnedPartition>>>,
}

impl Batches {
    pub(super) fn new(parts: DriverParts, limits: Gather) -> Self {
        let memory = Memory::new(Arc::clone(&parts.credit), Arc::clone(&parts.registry));
        let backlog = Backlog::new(limits, memory);
        let is_of_one_partition = parts.handling.mode == Mode::Batches;

        Self {
            intake: Intake::new(parts),
            limits,
            ready: VecDeque::new(),
            backlog,
            is_of_one_partition,
            delay: None,
            waits: FuturesUnordered::new(),
        }
    }

    /// Whether records may be read. `has_place` says that the handler can take another batch.
    ///
    /// A batch of one partition is read just before its call, and ends with its turn. If the stream read
    /// ahead, a drain would wait for one further call for each partition that has been read.
    pub(super) fn may_read(&self, has_place: bool) -> bool {
        if !self.is_of_one_partition {
            return true;
        }
        has_place && (self.backlog.is_empty() || self.intake.turn().is_some())
    }

    /// Takes one step towards the stream's next run. Pending while the next batch is full or no record has
    /// arrived.
    pub(super) fn poll_read(&mut self, task: &mut Task<'_>) -> Poll<()> {
        if self.backlog.room().is_none() {
            return Poll::Pending;
        }

        let Some(turn) = self.intake.turn() else {
            ready!(self.intake.poll_turn(task));
            if let Some(turn) = self.intake.turn() {
                self.backlog.watch(turn.claim, turn.origin.round);
            }
            return Poll::Ready(());
        };

        let Some(mut room) = self.backlog.room_for(&turn.claim.topic_partition) else {
            let partition = turn.claim.topic_partition.clone();
            let wait = self.intake.suspend_turn();
            self.backlog.suspend(&partition, wait);
            return Poll::Ready(());
        };

        // A known failure is looked up by a run's first offset, so its record must have a run of its own.
        if self.intake.known_failures.has_undelivered(turn.claim) {
            room.records = 1;
        }

        let may_take = ready!(self.intake.poll_gate(task));
        if may_take && let Some(run) = self.intake.read(room) {
            self.enqueue(run);
        }
        Poll::Ready(())
    }

    /// Adds a run that was just read to the backlog, unless its round has ended.
    fn enqueue(&mut self, run: RecordRun) {
        let is_tracked = self.intake.claims.take(run.extent(), run.range().end, OnDrain::Deliver);
        if !is_tracked {
            return;
        }

        let known = self.intake.known_failures.take_at(&run.claim, run.range().start);
        let deadline = Instant::now() + self.limits.longest_wait().min(LONGEST_WAIT);
        let mut queued = QueuedRun::new(run, deadline);
        if let Some(known) = known {
            queued.inherit(&known);

            // The backoff of a batch outlasts the end of its handler.
            let delay = queued.attempts.backoff_left();
            if queued.transient_failures > 0 && !delay.is_zero() {
                self.back_off(delay, Arc::clone(&queued.run.claim), queued.run.origin.round);
            }
        }

        self.backlog.push(queued);
    }

    /// Lets the partitions continue whose waits are over.
    pub(super) fn poll_waits(&mut self, task: &mut Task<'_>) {
        while !self.waits.is_empty()
            && let Poll::Ready(Some(claim)) = self.waits.poll_next_unpin(task)
        {
            self.backlog.unblock(&claim.topic_partition);
        }
    }

    /// Keeps the records of a partition out of batches until `event`.
    fn block_until(&mut self, claim: Arc<OwnedPartition>, event: impl Future<Output = ()> + 'static) {
        self.backlog.block([&claim.topic_partition], BlockedBy::Record);
        self.waits.push(Box::pin(async move {
            event.await;
            claim
        }));
    }

    /// Returns whether the round of a queued record has just ended. That cuts the next batch's delay short,
    /// because a drain may be waiting.
    pub(super) fn poll_round_ends(&mut self, task: &mut Task<'_>) -> bool {
        let has_round_ended = self.backlog.poll_ends(task);
        if has_round_ended {
            self.delay = None;
        }
        has_round_ended
    }

    /// Ready when the next batch may be formed.
    pub(super) fn poll_due(&mut self, task: &mut Task<'_>) -> Poll<()> {
        self.poll_round_ends(task);
        if let Some(delay) = &mut self.delay {
            ready!(delay.as_mut().poll(task));
        }
        self.delay = None;

        self.backlog.poll_due(task)
    }

    /// Whether a batch in flight must keep the later records of its partitions out of other batches.
    fn blocks_partitions(&self) -> bool {
        self.limits.most_in_flight() > 1 && !self.limits.allows_reordering()
    }
}
