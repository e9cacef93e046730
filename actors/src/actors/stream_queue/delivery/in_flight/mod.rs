//! What the drivers share whose records outlast their partition's turn: those of concurrent calls and of gathered batches.
//!
//! - Records are copied out of their chunk in [runs](Run), so a chunk returns its credit as soon as it is read, and a call
//!   that hangs keeps no fetch response. `memory.rs` bounds the copies.
//! - `claims.rs` keeps each partition's acknowledgements and hold. The gate is checked before every call, including retries
//!   (INV-1).
//! - A result has no effect if its partition was released, lost or rewound meanwhile.

mod claims;
mod failed;
mod memory;
mod pending;
mod run;
mod slots;
mod walk;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};

use kafka_troupe_proto::kafka::compression::Decompressor;

use super::factory::DriverParts;
use super::gate_guard::{Delay, while_fenced};
use crate::actors::stream_queue::failure::policy::Executor;
use crate::actors::stream_queue::queue::scheduling::TurnEnded;
use crate::actors::stream_queue::queue::turn::Wait;
use crate::actors::stream_queue::{
    FailedWith, FetchedChunk, HandlerGone, Handling, KnownFailures, NextChunk, ReadOptions, StreamQueue,
    Tally,
};
use crate::base::clock;
use crate::base::mailbox::{Address, Reply};
use crate::data::registry::{Gate, OwnedPartition};
use claims::Claims;
pub(super) use claims::{Extent, Origin};
pub(crate) use failed::{Attempts, decode};
pub(super) use memory::{Load, Memory, OVERHEAD};
pub(crate) use pending::{Awaited, Outcome, Part, Pending};
pub(super) use run::{Run, Size};
use walk::{Walk, Walked};

/// Takes a stream's records from its chunks, one turn at a time, and settles them.
pub(super) struct Intake {
    pub(super) handling: Arc<Handling>,
    pub(super) claims: Claims,
    /// Failures inherited from earlier instances of the handler.
    pub(super) known: KnownFailures,
    pub(super) policy: Executor,
    queue: Address<StreamQueue>,
    life: u64,
    options: ReadOptions,
    tally: Tally,
    /// Reuses its buffers for every batch.
    decompressor: Decompressor,
    source: Source,
    /// Delays the next record while the lease is expired.
    fenced: Option<Delay>,
}

/// Where the next record comes from.
enum Source {
    Asking(Reply<Option<FetchedChunk>>),
    Reading(Box<Walk>),
    /// The stream has ended normally.
    Ended,
}

impl Intake {
    pub(super) fn new(parts: DriverParts) -> Self {
        let policy = parts.executor();
        let DriverParts { queue, options, tally, life, known, handling, running, .. } = parts;
        Self {
            handling,
            claims: Claims::new(running),
            known,
            policy,
            source: Source::Asking(queue.send(NextChunk)),
            queue,
            life,
            options,
            tally,
            decompressor: options.decompressor(),
            fenced: None,
        }
    }

    /// The claim whose turn it is.
    #[inline]
    pub(super) fn turn(&self) -> Option<(&Arc<OwnedPartition>, Origin)> {
        if let Source::Reading(walk) = &self.source {
            Some((&walk.chunk.partition, walk.origin))
        } else {
            None
        }
    }

    #[inline]
    pub(super) fn has_ended(&self) -> bool {
        matches!(self.source, Source::Ended)
    }

    /// Waits for the stream's answer, which begins a turn unless its chunk is stale or the stream has ended.
    pub(super) fn poll_turn(&mut self, task: &mut Task<'_>) -> Poll<()> {
        let Source::Asking(request) = &mut self.source else { return Poll::Ready(()) };
        match ready!(Pin::new(request).poll(task)) {
            Ok(Some(chunk)) => match self.claims.register(&chunk) {
                Some((origin, from)) => {
                    self.source = Source::Reading(Box::new(Walk::new(chunk, origin, from, &self.options)));
                }
                None => self.ask(),
            },
            _ => self.source = Source::Ended,
        }
        Poll::Ready(())
    }

    /// Whether the turn's time is over, or its partition has too much output.
    #[inline]
    pub(super) fn is_turn_over(&self) -> bool {
        let Source::Reading(walk) = &self.source else { return false };
        walk.turn.is_over_at(clock::tick()) || walk.chunk.partition.positions.is_full()
    }

    /// Returns the rest of the chunk, and asks for the next turn.
    pub(super) fn end_turn(&mut self) {
        if let Source::Reading(walk) = &self.source {
            self.queue.do_send(TurnEnded(walk.chunk.for_next_turn()));
        }
        self.ask();
    }

    /// Ends the turn. Its partition gets no other while the result lives.
    pub(super) fn suspend_turn(&mut self) -> Option<Wait> {
        let wait = self.turn().map(|(claim, _)| Wait::begin(claim, &self.queue));
        self.end_turn();
        wait
    }

    fn ask(&mut self) {
        self.fenced = None;
        self.source = Source::Asking(self.queue.send(NextChunk));
    }

    /// Waits for the lease, and returns whether a record may be taken now. Otherwise the turn may have ended.
    #[inline]
    pub(super) fn poll_gate(&mut self, task: &mut Task<'_>) -> Poll<bool> {
        if let Some(fenced) = &mut self.fenced {
            ready!(fenced.as_mut().poll(task));
            self.fenced = None;
        }
        let Source::Reading(walk) = &self.source else { return Poll::Ready(false) };
        match self.claims.gate(walk.origin) {
            (Gate::Open, now) if walk.turn.is_over_at(now) || walk.chunk.partition.positions.is_full() => {
                self.end_turn();
            }
            (Gate::Open, _) => return Poll::Ready(true),
            (Gate::Closed | Gate::Halted, _) => self.ask(),
            (Gate::Fenced, _) => self.fenced = Some(while_fenced(&walk.chunk.partition)),
        }
        Poll::Ready(false)
    }

    /// Reads the next run of at least one record, unless something else comes next in the chunk. The caller must
    /// [take](Claims::take) all its records before it reads on in the same turn.
    pub(super) fn read(&mut self, most: Size) -> Option<Run> {
        let Source::Reading(walk) = &mut self.source else { return None };
        let origin = walk.origin;
        match walk.next(&mut self.decompressor, most) {
            Walked::Run(run) => return Some(run),
            Walked::Passed(next) => self.claims.pass(origin, next),
            Walked::End(next) => {
                self.claims.pass(origin, next);
                self.ask();
            }
            Walked::Failed(error) => {
                self.claims.unreadable(origin, error).into_iter().for_each(|it| self.queue.do_send(it));
                self.ask();
            }
        }
        None
    }

    /// Marks records as finished, unless their result is stale. `bytes` are those of their keys and values.
    #[inline]
    pub(super) fn finish(&mut self, extent: Extent, bytes: u64) {
        let acknowledged = self.claims.finish(extent, bytes);
        self.tally.add_all(acknowledged);
    }

    /// Removes records from their claim. Unless they have finished, they are fetched again.
    #[inline]
    pub(super) fn forget(&mut self, extent: Extent) {
        if let Some(unreadable) = self.claims.retire(extent) {
            self.queue.do_send(unreadable);
        }
    }

    /// Ends a poll, and releases the holds on idle partitions.
    pub(super) fn rest(&mut self) {
        let reading = self.turn().map(|(_, origin)| origin);
        self.claims.rest(reading);
    }

    /// Releases all holds when the handler ends. Its calls must be cancelled first, because the next instance redelivers
    /// their records.
    pub(super) fn close(&mut self, failed: Vec<FailedWith>) {
        self.claims.clear();
        if !self.has_ended() {
            self.queue.do_send(HandlerGone::new(self.life, failed));
        }
    }
}
