//! Drives a handler that has several records in flight or gathers them into batches, from inside its own context.
//! `driver` is the simpler driver for one record at a time.
//!
//! - `windows.rs` decides which record starts next, and `delivery.rs` calls the handler with it. `claims.rs` tracks each
//!   partition's acknowledgements and hold.
//! - For a gathering handler, `gathering.rs` queues the records and `batches.rs` delivers them.
//! - The partition's gate is checked before every delivery, including retries (INV-1).
//! - Each record is copied out of its chunk, so a chunk returns its credit as soon as it is read. `memory.rs` bounds the
//!   copies.
//! - A result has no effect if its partition was released, lost or rewound meanwhile. Until the result arrives, the
//!   record still occupies its window and lane.

mod batches;
mod claims;
mod delivery;
mod failed;
mod gathering;
mod memory;
mod reading;
mod slots;
mod taken;
mod walk;
mod windows;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};

use actix::fut::ActorFuture;
use actix::prelude::*;
use kafka_troupe_proto::group::Gather;
use kafka_troupe_proto::kafka::compression::Decompressor;
use tokio::task::coop::has_budget_remaining;
use tokio::time::{Sleep, sleep};

use super::answer::Answer;
use super::driver::DriverParts;
use super::hold::{Delay, while_fenced};
use super::policy::Handling;
use super::turn::{OwnTurns, TURN};
use super::{HandlerGone, KnownFailures, ReadOptions, StreamQueue, Tally, handler_span};
use crate::data::record::decoder::Decoder;
use crate::data::record::{Gathered, Record};
use crate::data::registry::Gate;
use crate::services::dead_letters::DeadLetters;
use batches::Batch;
use claims::Claims;
use gathering::Gathering;
use memory::Memory;
use reading::Source;
use slots::Slots;
use taken::{Pending, Taken};
use windows::Windows;

/// How many steps run before the handler's mailbox is served.
const STEPS_PER_POLL: u32 = 256;

/// Calls a handler with a message.
type Call<H, M> = fn(&mut H, M, &mut Context<H>, &Handling) -> Answer<H>;

pub(super) struct InFlightDriver<H: Actor<Context = Context<H>>, D: Decoder> {
    decoder: Arc<D>,
    call: Call<H, Record<D::Output>>,
    /// Set for a gathering handler. `gathering` and `batch` are unused otherwise.
    call_gathered: Option<Call<H, Gathered<D::Output>>>,
    gathering: Gathering,
    batch: Batch<H>,
    queue: Addr<StreamQueue>,
    life: u64,
    handling: Arc<Handling>,
    options: ReadOptions,
    tally: Tally,
    /// Reuses its buffers for every batch.
    decompressor: Decompressor,
    source: Source,
    /// Delays the next record while the lease is expired.
    fenced: Option<Delay>,
    windows: Windows,
    /// The next review of the windows, while there are any.
    review: Option<Pin<Box<Sleep>>>,
    /// How many free places go to new records, if there are any, before the next ready one. Each ready record that starts
    /// adds one, or the lanes of one partition could keep the whole window for as long as they last.
    owed_to_new: usize,
    ready_turns: OwnTurns,
    /// The last step may have freed a place, which is filled before the next answer is read. The new call then reuses
    /// memory that is still in the processor's cache, and does not wait for thousands of other answers.
    refills: bool,
    pending: Slots<Pending<H>>,
    claims: Claims,
    /// Failures inherited from earlier instances of the handler.
    known: KnownFailures,
    letters: Option<DeadLetters>,
    /// The record with which the handler is being called.
    called: Option<Taken>,
    /// The slot whose future is being polled.
    polled: Option<usize>,
    /// The stream ended normally. Otherwise, dropping the driver sends `HandlerGone`.
    ended: bool,
}

impl<H: Actor<Context = Context<H>>, D: Decoder> InFlightDriver<H, D> {
    /// Creates the driver of a handler that takes single records.
    pub(super) fn one_by_one(parts: DriverParts, decoder: Arc<D>) -> Self
    where
        H: Handler<Record<D::Output>, Result: 'static>,
    {
        Self::new(parts, decoder, handler_span::deliver, None)
    }

    /// Creates the driver of a handler that takes gathered batches.
    pub(super) fn gathered(parts: DriverParts, decoder: Arc<D>) -> Self
    where
        H: Handler<Gathered<D::Output>, Result: 'static>,
    {
        let alone: Call<H, Record<D::Output>> = |act, record, ctx, handling| {
            handler_span::deliver(act, Gathered::new(vec![record]), ctx, handling)
        };
        Self::new(parts, decoder, alone, Some(handler_span::deliver))
    }

    fn new(
        parts: DriverParts,
        decoder: Arc<D>,
        call: Call<H, Record<D::Output>>,
        call_gathered: Option<Call<H, Gathered<D::Output>>>,
    ) -> Self {
        let DriverParts {
            queue,
            options,
            tally,
            life,
            known,
            letters,
            handling,
            running,
            credit,
            registry,
            ..
        } = parts;
        Self {
            decoder,
            call,
            call_gathered,
            gathering: Gathering::new(handling.gather.unwrap_or(Gather::records(1))),
            batch: Batch::default(),
            source: Source::ask(&queue),
            queue,
            life,
            windows: Windows::new(handling.in_flight, Memory::new(credit, registry)),
            review: None,
            owed_to_new: 0,
            ready_turns: OwnTurns::default(),
            refills: false,
            handling,
            options,
            tally,
            decompressor: options.decompressor(),
            fenced: None,
            pending: Slots::default(),
            claims: Claims::new(running),
            known,
            letters,
            called: None,
            polled: None,
            ended: false,
        }
    }

    fn gathers(&self) -> bool {
        self.call_gathered.is_some()
    }

    /// Reviews the windows once per turn's length.
    fn poll_review(&mut self, task: &mut Task<'_>) {
        while !self.windows.is_empty()
            && self.review.get_or_insert_with(|| Box::pin(sleep(TURN))).as_mut().poll(task).is_ready()
        {
            self.review = None;
            self.windows.review().iter().for_each(|taken| self.forget(taken));
        }
    }

    /// Ends this poll and releases the holds on idle partitions.
    fn rest(&mut self, task: &mut Task<'_>) -> Poll<()> {
        self.poll_review(task);
        self.claims.rest(self.source.origin());
        Poll::Pending
    }
}

enum Flow {
    GoOn,
    End,
}

impl<H: Actor<Context = Context<H>>, D: Decoder> InFlightDriver<H, D> {
    /// Delivers the next ready record; returns `false` if there is none or the handler is full.
    fn begin_ready(&mut self, act: &mut H, ctx: &mut Context<H>) -> bool {
        let Some(taken) = self.windows.next_ready() else { return false };
        self.owed_to_new = (self.owed_to_new + 1).min(self.handling.in_flight.most());
        self.begin(taken, act, ctx);
        true
    }

    /// Starts the stream's next record, after waiting for the lease, the window or a chunk as needed.
    fn proceed(&mut self, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<Flow> {
        if let Some(fenced) = &mut self.fenced {
            ready!(fenced.as_mut().poll(task));
            self.fenced = None;
        }
        ready!(self.check_turn(task));
        match &mut self.source {
            Source::Asking(request) => match ready!(request.as_mut().poll(task)) {
                Ok(Some(chunk)) => self.read(chunk),
                _ => return Poll::Ready(Flow::End),
            },
            Source::Reading(walk) => match self.claims.gate(walk.origin) {
                Gate::Open => {
                    if let Some(taken) = self.take() {
                        self.owed_to_new = self.owed_to_new.saturating_sub(1);
                        self.begin(taken, act, ctx);
                    }
                }
                Gate::Closed | Gate::Halted => self.ask(),
                Gate::Fenced => self.fenced = Some(while_fenced(&walk.chunk.partition)),
            },
        }
        Poll::Ready(Flow::GoOn)
    }

    /// One step; pending when there is something to wait for.
    fn advance(&mut self, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<Flow> {
        if self.windows.has_ready() && !self.pending.has_new() {
            ready!(self.ready_turns.poll(task));
        }
        if let Some(call) = self.call_gathered {
            return self.advance_gathering(call, act, ctx, task);
        }
        let refills = std::mem::take(&mut self.refills) && !self.windows.is_handler_full();
        if self.owed_to_new == 0 && self.begin_ready(act, ctx) {
            return Poll::Ready(Flow::GoOn);
        }
        if refills && let Poll::Ready(flow) = self.proceed(act, ctx, task) {
            return Poll::Ready(flow);
        }
        let is_new = self.pending.has_new();
        if let Some((slot, waker)) = self.pending.next_woken() {
            // calls that end at once must not keep the older ones from being polled
            self.refills = !is_new;
            self.poll_slot(slot, &waker, act, ctx);
            return Poll::Ready(Flow::GoOn);
        }
        if self.windows.is_handler_full() {
            return Poll::Pending;
        }
        match self.proceed(act, ctx, task) {
            Poll::Pending if self.begin_ready(act, ctx) => Poll::Ready(Flow::GoOn),
            flow => flow,
        }
    }
}

impl<H: Actor<Context = Context<H>>, D: Decoder> ActorFuture<H> for InFlightDriver<H, D> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<()> {
        let this = &mut *self;
        this.pending.register(task.waker());
        for _ in 0..STEPS_PER_POLL {
            match this.advance(act, ctx, task) {
                Poll::Ready(Flow::GoOn) => {}
                Poll::Ready(Flow::End) => {
                    this.ended = true;
                    return Poll::Ready(());
                }
                Poll::Pending => return this.rest(task),
            }
            // Deliver nothing while the handler is in `ctx.wait` or is stopping. Without tokio's budget, every timer and
            // socket would be pending, and its record would need another poll.
            if ctx.waiting() || !has_budget_remaining() {
                break;
            }
        }
        task.waker().wake_by_ref();
        this.rest(task)
    }
}

impl<H: Actor<Context = Context<H>>, D: Decoder> Drop for InFlightDriver<H, D> {
    fn drop(&mut self) {
        let failed = self.failures();
        // cancel the handler's futures before releasing the holds: the next instance redelivers those records
        (self.pending, self.batch) = (Slots::default(), Batch::default());
        self.claims.clear();
        if !self.ended {
            self.queue.do_send(HandlerGone { life: self.life, failed });
        }
    }
}
