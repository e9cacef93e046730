//! The common parts of the concurrent and the gathering driver, whose records outlast their partition's turn.
//!
//! - Records are copied out of their chunk in [runs](RecordRun), so a chunk returns its credit as soon as it
//!   is read, and a call that hangs keeps no fetch response. `memory.rs` bounds the copies.
//! - A stream has only one batch of one partition at a time, so that is copied only if it must wait.
//! - `claims.rs` keeps each partition's acknowledgements, and enters and leaves its gate. The gate is checked
//!   before every call, including retries (INV-1).
//! - A result has no effect if its partition was released, lost or rewound meanwhile.

mod attempts;
mod chunk_cursor;
mod claims;
mod memory;
mod pending;
mod run;
mod slots;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};

use kafka_troupe_proto::kafka::compression::Decompressor;

use super::parts::DriverParts;
use crate::actors::stream_queue::Mode;
use crate::actors::stream_queue::failure::policy::Executor;
use crate::actors::stream_queue::turns::gate_guard::{Delay, while_fenced};
use crate::actors::stream_queue::turns::messages::TurnEnded;
use crate::actors::stream_queue::turns::turn::Wait;
use crate::actors::stream_queue::{
    FailedWith, FetchedChunk, HandlerGone, KnownFailures, NextChunk, ReadOptions, StreamHandling,
    StreamQueue, Tally,
};
use crate::base::clock;
use crate::base::mailbox::{Address, Reply};
use crate::data::registry::{Credit, Gate, OwnedPartition};
pub(crate) use attempts::Attempts;
use chunk_cursor::{ChunkCursor, ChunkItem};
use claims::{ChunkStart, Claims, GateCheck};
pub(super) use claims::{Extent, OnDrain, Origin};
pub(super) use memory::{HeldBytes, Memory, OVERHEAD};
pub(crate) use pending::{Awaited, Cancelled, Pending, PendingOutcome, letters_before};
use run::Storage;
pub(super) use run::{RecordRun, Size};
pub(super) use slots::Slots;

/// Takes a stream's records from its chunks, one turn at a time, and settles them.
pub(super) struct Intake {
    pub(super) handling: Arc<StreamHandling>,
    pub(super) claims: Claims,
    /// Failures inherited from earlier instances of the handler.
    pub(super) known_failures: KnownFailures,
    pub(super) policy: Executor,
    queue: Address<StreamQueue>,
    credit: Arc<Credit>,
    /// The number of the handler's instance, by which the queue ignores messages of earlier ones.
    instance: u64,
    options: ReadOptions,
    /// Counts acknowledged records towards the commit that `commit_after` triggers.
    commit_tally: Tally,
    /// Reuses its buffers for every batch.
    decompressor: Decompressor,
    source: Source,
    /// Delays the next record while the lease is expired.
    fenced: Option<Delay>,
    /// A turn has ended since the last [`must_give_way`](Self::must_give_way).
    has_ended_turn: bool,
}

/// Where the next record comes from.
enum Source {
    Asking(Reply<Option<FetchedChunk>>),
    Reading(Box<ChunkCursor>),
    /// The stream has ended normally.
    Ended,
}

/// The claim whose turn it is.
#[derive(Clone, Copy)]
pub(super) struct CurrentTurn<'a> {
    pub(super) claim: &'a Arc<OwnedPartition>,
    pub(super) origin: Origin,
}

impl Intake {
    pub(super) fn new(parts: DriverParts) -> Self {
        let policy = parts.executor();
        let credit = Arc::clone(&parts.credit);
        let DriverParts { queue, options, commit_tally, instance, known_failures, handling, running, .. } =
            parts;

        Self {
            handling,
            claims: Claims::new(running),
            known_failures,
            policy,
            source: Source::Asking(queue.send(NextChunk)),
            queue,
            credit,
            instance,
            options,
            commit_tally,
            decompressor: options.decompressor(),
            fenced: None,
            has_ended_turn: false,
        }
    }

    /// The claim that is being read, or `None` between turns.
    #[inline]
    pub(super) fn turn(&self) -> Option<CurrentTurn<'_>> {
        let Source::Reading(cursor) = &self.source else { return None };
        Some(CurrentTurn { claim: &cursor.chunk.partition, origin: cursor.origin })
    }

    #[inline]
    pub(super) fn has_ended(&self) -> bool {
        matches!(self.source, Source::Ended)
    }

    /// Whether a skip has cancelled the calls of any claim since this was last asked.
    #[inline]
    pub(super) fn take_cancelled_calls(&self) -> bool {
        self.credit.take_cancelled_calls()
    }

    /// Waits for the stream's answer, which begins a turn unless its chunk is stale or the stream has ended.
    pub(super) fn poll_turn(&mut self, task: &mut Task<'_>) -> Poll<()> {
        let Source::Asking(request) = &mut self.source else { return Poll::Ready(()) };
        let Ok(Some(chunk)) = ready!(Pin::new(request).poll(task)) else {
            self.source = Source::Ended;
            return Poll::Ready(());
        };

        match self.claims.register(&chunk) {
            Some(ChunkStart { origin, from }) => {
                chunk.partition.calls.wake_on_cancel(task.waker());
                let cursor = ChunkCursor::new(chunk, origin, from, &self.options);
                self.source = Source::Reading(Box::new(cursor));
            }
            None => self.ask_for_turn(),
        }
        Poll::Ready(())
    }

    /// Whether the turn's time is over, or its partition has too much output.
    #[inline]
    pub(super) fn is_turn_over(&self) -> bool {
        let Source::Reading(cursor) = &self.source else { return false };
        cursor.is_turn_over_at(clock::tick())
    }

    /// Returns the rest of the chunk, and asks for the next turn.
    pub(super) fn end_turn(&mut self) {
        if let Source::Reading(cursor) = &self.source {
            self.queue.do_send(TurnEnded(cursor.chunk.for_next_turn()));
        }
        self.ask_for_turn();
    }

    /// Ends the turn. Its partition gets no other until the returned [`Wait`] is dropped.
    pub(super) fn suspend_turn(&mut self) -> Option<Wait> {
        let wait = self.turn().map(|turn| Wait::begin(turn.claim, &self.queue));
        self.end_turn();
        wait
    }

    /// Whether a turn has just ended in an actor that others share. The stream's own thread may grant the
    /// next at once, so the driver must end its poll.
    #[inline]
    pub(super) fn must_give_way(&mut self) -> bool {
        std::mem::take(&mut self.has_ended_turn) && self.handling.shares_context()
    }

    fn ask_for_turn(&mut self) {
        self.has_ended_turn = true;
        self.fenced = None;
        self.source = Source::Asking(self.queue.send(NextChunk));
    }

    /// Waits for the lease, and returns whether a record may be taken now. Otherwise the turn may have ended.
    #[inline(always)]
    pub(super) fn poll_gate(&mut self, task: &mut Task<'_>) -> Poll<bool> {
        if let Some(fenced) = &mut self.fenced {
            ready!(fenced.as_mut().poll(task));
            self.fenced = None;
        }

        let Source::Reading(cursor) = &self.source else { return Poll::Ready(false) };
        let GateCheck { gate, now } = self.claims.check_gate(cursor.origin);
        match gate {
            Gate::Open if cursor.is_turn_over_at(now) => self.end_turn(),
            Gate::Open => return Poll::Ready(true),
            Gate::Closed | Gate::Halted => self.ask_for_turn(),
            Gate::Fenced => self.fenced = Some(while_fenced(&cursor.chunk.partition)),
        }
        Poll::Ready(false)
    }

    /// Reads the next run of at least one record, unless something else comes next in the chunk. The caller
    /// must [take](Claims::take) all its records before it reads on in the same turn.
    pub(super) fn read(&mut self, limit: Size) -> Option<RecordRun> {
        let Source::Reading(cursor) = &mut self.source else { return None };
        let origin = cursor.origin;

        let storage = if self.handling.mode == Mode::Batches { Storage::Chunk } else { Storage::Copy };

        match cursor.next(&mut self.decompressor, limit, storage) {
            ChunkItem::Run(run) => return Some(run),
            ChunkItem::Skipped(next) => self.claims.skip_to(origin, next),
            ChunkItem::End(next) => {
                self.claims.skip_to(origin, next);
                self.ask_for_turn();
            }
            ChunkItem::Unreadable(error) => {
                if let Some(failed) = self.claims.unreadable(origin, error) {
                    self.queue.do_send(failed);
                }
                self.ask_for_turn();
            }
        }
        None
    }

    /// Marks records as finished, unless their result is stale. `bytes` are those of their keys and values.
    #[inline(always)]
    pub(super) fn finish(&mut self, extent: Extent, bytes: u64) {
        let acknowledged = self.claims.finish(extent, Some(bytes));
        self.commit_tally.add_all(acknowledged);
    }

    /// Like [`finish`](Self::finish), for a record that is given up.
    fn finish_given_up(&mut self, extent: Extent) {
        let acknowledged = self.claims.finish(extent, None);
        self.commit_tally.add_all(acknowledged);
    }

    /// Removes records from their claim. Unless they have finished, they are fetched again.
    #[inline]
    pub(super) fn forget(&mut self, extent: Extent) {
        if let Some(unreadable) = self.claims.retire(extent) {
            self.queue.do_send(unreadable);
        }
    }

    /// Ends a poll, and leaves the gates of idle partitions.
    pub(super) fn rest(&mut self) {
        let reading = self.turn().map(|turn| turn.origin);
        self.claims.rest(reading);
    }

    /// Leaves all gates when the handler ends. Its calls must be cancelled first, because the next instance
    /// redelivers their records.
    pub(super) fn close(&mut self, failed: Vec<FailedWith>) {
        self.claims.clear();
        if !self.has_ended() {
            self.queue.do_send(HandlerGone::new(self.instance, failed));
        }
    }
}
