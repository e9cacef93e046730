//! Drives a handler from inside its own context, without a message per record. Each record or batch is delivered after
//! the previous one has finished, which keeps acknowledgements and retries in order.

mod attach;
mod dead_lettering;
mod factory;
mod failed;
mod feed;
mod hosted;
mod waiting;

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};

use actix::dev::Request;
use actix::fut::ActorFuture;
use actix::prelude::*;
use futures_util::stream::FuturesUnordered;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::compression::Decompressor;

use super::answer::{Answer, Later};
use super::hold::{Delay, FENCED_RETRY, while_fenced};
use super::known_failures::FailedWith;
use super::meter::Stopwatch;
use super::policy::Handling;
use super::reader::{ChunkReader, Step};
use super::scheduling::{NextTurn, TurnEnded};
use super::{
    ChunkFailed, FetchedChunk, HandlerGone, KnownFailures, ReadOptions, StreamQueue, Tally, handler_span,
};
use crate::data::record::HandlerResult;
use crate::data::record::decoder::DecodeError;
use crate::services::dead_letters::DeadLetters;
pub use attach::Attach;
pub(super) use factory::DriverParts;
pub use factory::HandlerFactory;
use feed::Feed;
pub(super) use hosted::SharedDecompressor;
use waiting::{Unfinished, Waiting};

/// How many records or batches are delivered before the handler's mailbox is served.
const RECORDS_PER_POLL: u32 = 256;

enum State<H: Actor> {
    /// Waiting for the next chunk.
    Asking(Pin<Box<Request<StreamQueue, NextTurn>>>),
    /// Ready to deliver the next record of the chunk.
    Reading,
    /// Waiting for the handler's result.
    Handling(Later<H>),
    /// The lease has expired and may be renewed.
    Fenced(Delay),
}

struct Driver<H: Actor, F: Feed> {
    queue: Addr<StreamQueue>,
    life: u64,
    request: NextTurn,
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
    unfinished: BTreeMap<TopicPartition, Unfinished>,
    /// The backoffs and dead letters that partitions wait for.
    waiting: FuturesUnordered<Waiting>,
    letters: Option<DeadLetters>,
    /// The stream ended normally. Otherwise, dropping the driver sends `HandlerGone`.
    ended: bool,
}

impl<H: Actor, F: Feed> Driver<H, F> {
    fn new(parts: DriverParts, feed: F) -> Self {
        let DriverParts { queue, options, tally, life, known, letters, handling, claim, .. } = parts;
        let request = NextTurn(claim.map(|it| (it.topic_partition.clone(), life)));
        let state = State::Asking(Box::pin(queue.send(request.clone())));
        Self {
            queue,
            life,
            request,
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
            unfinished: BTreeMap::new(),
            waiting: FuturesUnordered::new(),
            letters,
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
        self.state = State::Asking(Box::pin(self.queue.send(self.request.clone())));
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

    #[inline(always)]
    fn answered(&mut self, result: HandlerResult) {
        match result {
            Ok(()) => {
                if let Some(reader) = &mut self.reader
                    && let Some(not_ready) = F::handled(reader, &mut self.tally)
                {
                    return self.failed(&not_ready.into());
                }
                if self.failing.is_some() {
                    self.forget_failure();
                }
            }
            Err(error) => self.failed(&error),
        }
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
    /// Delivers the next record of the chunk, or requests another chunk.
    #[inline]
    fn read(&mut self, act: &mut H, ctx: &mut Context<H>) {
        if handler_span::is_wanted() {
            return self.read_in_span(act, ctx);
        }
        let Some(reader) = &mut self.reader else { return self.ask() };
        let deliver = |given| Answer::of(act.handle(given, ctx), ctx);
        let step = self.feed.step(reader, &mut self.decompressor, deliver);
        self.stepped(step);
    }

    /// Separate from `read`, because branching after a record is built spills it to memory, at half the cost of
    /// parsing.
    #[cold]
    #[inline(never)]
    fn read_in_span(&mut self, act: &mut H, ctx: &mut Context<H>) {
        let Some(reader) = &mut self.reader else { return self.ask() };
        let deliver = |given| handler_span::in_span(act, given, ctx, &self.handling);
        let step = self.feed.step(reader, &mut self.decompressor, deliver);
        self.stepped(step);
    }

    #[inline(always)]
    fn stepped(&mut self, step: Step<Result<Answer<H>, DecodeError>>) {
        if let (Step::Delivered(Ok(_)), Some(reader)) = (&step, &self.reader) {
            self.stopwatch.called(reader.delivered_at());
        }
        match step {
            Step::Delivered(Ok(Answer::Now(result))) => self.answered(result),
            Step::Delivered(Ok(Answer::Later(later))) => {
                self.state = State::Handling(later.within(self.handling.timeout));
            }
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
    }

    /// Runs one step of the state machine.
    #[inline(always)]
    fn advance(&mut self, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<Flow> {
        if !matches!(self.state, State::Reading) {
            return self.wait(act, ctx, task);
        }
        self.read(act, ctx);
        Poll::Ready(Flow::GoOn)
    }

    #[inline(never)]
    fn wait(&mut self, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<Flow> {
        match &mut self.state {
            State::Reading => {}
            State::Asking(request) => match ready!(request.as_mut().poll(task)) {
                Ok(Some(chunk)) => self.begin(chunk),
                _ => return Poll::Ready(Flow::End),
            },
            State::Handling(later) => {
                let result = ready!(later.poll(act, ctx, task));
                self.stopwatch.answered();
                self.state = State::Reading;
                self.answered(result);
            }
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
        for _ in 0..RECORDS_PER_POLL {
            match this.advance(act, ctx, task) {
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
