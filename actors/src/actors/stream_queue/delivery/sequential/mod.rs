//! Drives a handler from inside its own context, without a message per record. Each record or batch is delivered after
//! the previous one has finished, which keeps acknowledgements and retries in order.

pub(super) mod attach;
mod failed;
pub(super) mod feed;
pub(super) mod hosted;
mod waiting;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};

use actix::fut::ActorFuture;
use actix::prelude::*;
use futures_util::stream::FuturesUnordered;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::kafka::compression::Decompressor;
use tokio::sync::oneshot;

use super::answer::{Answer, Later};
use super::factory::DriverParts;
use super::hold::{Delay, while_fenced};
use super::reader::{ChunkReader, Step};
use crate::actors::stream_queue::failure::known_failures::FailedWith;
use crate::actors::stream_queue::failure::policy::Executor;
use crate::actors::stream_queue::queue::scheduling::{NextTurn, TurnEnded};
use crate::actors::stream_queue::telemetry::handler_span;
use crate::actors::stream_queue::telemetry::meter::Stopwatch;
use crate::actors::stream_queue::{
    ChunkFailed, FetchedChunk, HandlerGone, Handling, KnownFailures, ReadOptions, StreamQueue, Tally,
};
use crate::data::record::HandlerResult;
pub use attach::Attach;
use feed::Feed;
pub(crate) use hosted::SharedDecompressor;
use waiting::{Unfinished, Waiting};

/// How many records or batches are delivered before the handler's mailbox is served.
const RECORDS_PER_POLL: u32 = 256;

enum State<H: Actor> {
    /// Waiting for the next chunk.
    Asking(oneshot::Receiver<Option<FetchedChunk>>),
    /// Ready to deliver the next record of the chunk.
    Reading,
    /// Waiting for the handler's result.
    Handling(Later<H>),
    /// The lease has expired and may be renewed.
    Fenced(Delay),
    /// A failed call has left the partition's actor without results that it had settled, so the actor must end.
    Void,
}

pub(super) struct Driver<H: Actor, F: Feed> {
    queue: Addr<StreamQueue>,
    life: u64,
    /// The partition and the instance, if the handler is the actor of one partition.
    place: Option<(TopicPartition, u64)>,
    options: ReadOptions,
    handling: Arc<Handling>,
    feed: F,
    reader: Option<ChunkReader>,
    tally: Tally,
    stopwatch: Stopwatch,
    /// Reuses its buffers for every batch.
    decompressor: Decompressor,
    state: State<H>,
    /// The unresolved failure of this turn's partition.
    failing: Option<FailedWith>,
    /// Failures inherited from earlier instances of the handler.
    known: KnownFailures,
    /// The failed records of the other partitions.
    unfinished: OrderedMap<TopicPartition, Unfinished>,
    /// The backoffs that partitions wait for.
    waiting: FuturesUnordered<Waiting>,
    policy: Executor,
    /// The stream ended normally. Otherwise, dropping the driver sends `HandlerGone`.
    ended: bool,
}

impl<H: Actor, F: Feed> Driver<H, F> {
    pub(super) fn new(parts: DriverParts, feed: F) -> Self {
        let policy = parts.executor();
        let DriverParts { queue, options, tally, life, known, handling, claim, .. } = parts;
        let place = claim.map(|it| (it.topic_partition.clone(), life));
        let state = State::Asking(NextTurn::ask(&queue, place.clone()));
        Self {
            queue,
            life,
            place,
            options,
            stopwatch: Stopwatch::new(&handling.meter),
            handling,
            feed,
            reader: None,
            tally,
            decompressor: options.decompressor(),
            state,
            failing: None,
            known,
            unfinished: OrderedMap::new(),
            waiting: FuturesUnordered::new(),
            policy,
            ended: false,
        }
    }

    /// Returns the rest of the chunk, and asks for the next turn.
    fn end_turn(&mut self) {
        if let Some(reader) = &self.reader {
            self.queue.do_send(TurnEnded(reader.chunk().for_next_turn()));
        }
        self.ask();
    }

    fn ask(&mut self) {
        self.set_failure_aside();
        self.reader = None;
        self.state = State::Asking(NextTurn::ask(&self.queue, self.place.clone()));
    }

    fn begin(&mut self, chunk: FetchedChunk) {
        let mut reader = ChunkReader::new(chunk, &self.options);
        if let Some(known) = self.known.of(reader.partition()) {
            reader.stop_before(known.offset, known.records);
        }
        self.reader = Some(reader);
        self.state = State::Reading;
        self.resume_failure();
    }

    /// Acknowledges the delivery or applies the failure policy. Returns whether the delivery has succeeded.
    #[inline(always)]
    fn answered(&mut self, result: HandlerResult) -> bool {
        let not_ready = || Some(F::handled(self.reader.as_mut()?, &mut self.tally)?.into());
        let Some(error) = result.err().or_else(not_ready) else {
            if self.failing.is_some() {
                self.forget_failure();
            }
            return true;
        };
        self.failed(&error);
        false
    }

    #[cold]
    fn forget_failure(&mut self) {
        self.failing = None;
    }
}

impl<H, F: Feed> Driver<H, F>
where
    H: Actor<Context = Context<H>> + Handler<F::Message>,
    <H as Handler<F::Message>>::Result: 'static,
{
    /// Delivers the next record of the chunk, or requests another chunk. Returns whether a record has succeeded.
    #[inline(never)]
    fn read(&mut self, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<bool> {
        let Some(reader) = &mut self.reader else {
            self.ask();
            return Poll::Ready(false);
        };
        let is_traced = handler_span::is_wanted();
        let step = self.feed.step(reader, &mut self.decompressor, |given| match is_traced {
            true => handler_span::in_span(act, given, ctx, &self.handling),
            false => Answer::of(act.handle(given, ctx), ctx),
        });
        if let Step::Delivered(Ok(answer)) = step {
            self.stopwatch.called(reader.delivered_at());
            let result = ready!(self.result_of(answer, act, ctx, task));
            return Poll::Ready(self.answered(result));
        }
        match step {
            Step::Delivered(Ok(_)) => {}
            Step::Delivered(Err(error)) => self.failed(&error.into()),
            Step::FailedBefore => self.failed_before(),
            Step::Fenced => match &self.reader {
                Some(reader) => self.state = State::Fenced(while_fenced(reader.partition())),
                None => self.ask(),
            },
            Step::TurnOver => self.end_turn(),
            Step::Failed(error) => {
                if let Some(reader) = &self.reader {
                    let partition = Arc::clone(reader.partition());
                    self.queue.do_send(ChunkFailed { partition, error });
                }
                self.ask();
            }
            Step::End | Step::Closed => self.ask(),
        }
        Poll::Ready(false)
    }

    /// Continues after a record that has succeeded, while records succeed at once and `left` is above zero. Most records
    /// take this path, which checks the gate and nothing that the previous record has already decided.
    #[inline(never)]
    fn read_on(
        &mut self,
        left: &mut u32,
        act: &mut H,
        ctx: &mut Context<H>,
        task: &mut Task<'_>,
    ) -> Poll<()> {
        while *left > 0
            && !ctx.waiting()
            && let Some(reader) = &mut self.reader
            && let Some(given) = self.feed.next_usual(reader)
        {
            *left -= 1;
            let result = match given {
                Ok(given) => {
                    let answer = Answer::of(act.handle(given, ctx), ctx);
                    self.stopwatch.called_again();
                    ready!(self.result_of(answer, act, ctx, task))
                }
                Err(error) => Err(error.into()),
            };
            if !self.answered(result) {
                break;
            }
        }
        Poll::Ready(())
    }

    /// Polls a call's future for the first time, and keeps it if it is pending.
    #[inline(always)]
    fn result_of(
        &mut self,
        answer: Answer<H>,
        act: &mut H,
        ctx: &mut Context<H>,
        task: &mut Task<'_>,
    ) -> Poll<HandlerResult> {
        let mut keep = |later| {
            self.state = State::Handling(later);
            Poll::Pending
        };
        match (answer, self.handling.timeout) {
            (Answer::Now(result), _) => Poll::Ready(result),
            // nothing of the handler runs while it is in `ctx.wait` or is stopping
            (Answer::Later(later), timeout) if ctx.waiting() => {
                task.waker().wake_by_ref();
                keep(later.within(timeout))
            }
            (Answer::Later(Later::Future(mut future)), None) => match future.as_mut().poll(task) {
                Poll::Pending => keep(Later::Future(future)),
                Poll::Ready(result) => Poll::Ready(result),
            },
            (Answer::Later(Later::ActorFuture(mut future)), None) => {
                match future.as_mut().poll(act, ctx, task) {
                    Poll::Pending => keep(Later::ActorFuture(future)),
                    Poll::Ready(result) => Poll::Ready(result),
                }
            }
            (Answer::Later(later), timeout) => {
                let mut later = later.within(timeout);
                match later.poll(act, ctx, task) {
                    Poll::Pending => keep(later),
                    Poll::Ready(result) => Poll::Ready(result),
                }
            }
        }
    }

    /// Runs one step of the state machine, and the records that follow it directly.
    fn advance(
        &mut self,
        left: &mut u32,
        act: &mut H,
        ctx: &mut Context<H>,
        task: &mut Task<'_>,
    ) -> Poll<Flow> {
        *left -= 1;
        let has_succeeded = match self.state {
            State::Reading => ready!(self.read(act, ctx, task)),
            State::Handling(_) => ready!(self.poll_call(act, ctx, task)),
            State::Asking(_) | State::Fenced(_) | State::Void => return self.wait(task),
        };
        if has_succeeded && !handler_span::is_wanted() {
            ready!(self.read_on(left, act, ctx, task));
        }
        Poll::Ready(Flow::GoOn)
    }

    /// Polls the pending call, if there is one. Returns whether a call has succeeded.
    #[inline(always)]
    fn poll_call(&mut self, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<bool> {
        let State::Handling(later) = &mut self.state else { return Poll::Ready(false) };
        let result = ready!(later.poll_inline(act, ctx, task));
        self.stopwatch.answered();
        self.state = State::Reading;
        Poll::Ready(self.answered(result))
    }

    #[inline(never)]
    fn wait(&mut self, task: &mut Task<'_>) -> Poll<Flow> {
        match &mut self.state {
            State::Reading | State::Handling(_) => {}
            State::Void => return Poll::Pending,
            State::Asking(request) => match ready!(Pin::new(request).poll(task)) {
                Ok(Some(chunk)) => self.begin(chunk),
                _ => return Poll::Ready(Flow::End),
            },
            State::Fenced(delay) => {
                ready!(delay.as_mut().poll(task));
                self.state = State::Reading;
            }
        }
        Poll::Ready(Flow::GoOn)
    }

    /// Ends this poll. Releases the hold on the partition unless the handler is running, so that a drain can finish.
    fn rest(&mut self, task: &mut Task<'_>) -> Poll<()> {
        self.stopwatch.rest(matches!(self.state, State::Handling(_)));
        if !self.waiting.is_empty() {
            self.poll_waiting(task);
        }
        if !matches!(self.state, State::Handling(_))
            && let Some(reader) = &mut self.reader
        {
            reader.release();
        }
        Poll::Pending
    }
}

enum Flow {
    GoOn,
    End,
}

impl<H, F: Feed> ActorFuture<H> for Driver<H, F>
where
    H: Actor<Context = Context<H>> + Handler<F::Message>,
    <H as Handler<F::Message>>::Result: 'static,
{
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<()> {
        let this = &mut *self;
        let mut left = RECORDS_PER_POLL;
        while left > 0 {
            match this.advance(&mut left, act, ctx, task) {
                Poll::Ready(Flow::GoOn) => {}
                Poll::Ready(Flow::End) => {
                    this.ended = true;
                    return Poll::Ready(());
                }
                Poll::Pending => return this.rest(task),
            }
            // deliver nothing while the handler is in `ctx.wait` or is stopping
            if ctx.waiting() {
                break;
            }
        }
        task.waker().wake_by_ref();
        this.rest(task)
    }
}

impl<H: Actor, F: Feed> Drop for Driver<H, F> {
    fn drop(&mut self) {
        let others = self.unfinished.values().map(|it| it.failed.clone());
        let failed = self.ends_with().into_iter().chain(others).collect();
        // release the holds first: the next instance starts at the unacknowledged record
        self.reader = None;
        self.waiting.clear();
        if !self.ended {
            self.queue.do_send(HandlerGone { life: self.life, failed });
        }
    }
}
