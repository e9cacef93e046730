//! Calls a handler directly, without a message per record. Each record or batch is delivered after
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

use futures_util::stream::FuturesUnordered;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::kafka::compression::Decompressor;
use tokio::sync::oneshot;

use super::answer::{Answer, Later};
use super::factory::DriverParts;
use super::gate_guard::{Delay, while_fenced};
use super::handler::{Call, Callee, RecordCallee, RecordDriver};
use super::reader::{ChunkReader, Step};
use crate::actors::stream_queue::failure::known_failures::FailedWith;
use crate::actors::stream_queue::failure::policy::Executor;
use crate::actors::stream_queue::queue::scheduling::{NextTurn, TurnEnded};
use crate::actors::stream_queue::telemetry::handler_span;
use crate::actors::stream_queue::telemetry::meter::Stopwatch;
use crate::actors::stream_queue::{
    ChunkFailed, FetchedChunk, HandlerGone, Handling, KnownFailures, ReadOptions, StreamQueue, Tally,
};
use crate::base::mailbox::Address;
use crate::base::occupancy::Stay;
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerError, HandlerResult, Record};
pub use attach::Attach;
pub(crate) use attach::{Addressed, ExistingActor};
use feed::{Feed, Unit};
pub(crate) use hosted::SharedDecompressor;
use waiting::{Unfinished, Waiting};

/// How many records or batches are delivered before the handler's mailbox is served.
const RECORDS_PER_POLL: u32 = 256;

enum State {
    /// Waiting for the next chunk.
    Asking(oneshot::Receiver<Option<FetchedChunk>>),
    /// Ready to deliver the next record of the chunk.
    Reading,
    /// Waiting for the handler's result.
    Handling(Later),
    /// The lease has expired and may be renewed.
    Fenced(Delay),
    /// A failed call has left the partition's actor without results that it had settled, so the actor must end.
    Void,
}

pub(crate) struct Driver {
    queue: Address<StreamQueue>,
    life: u64,
    /// The partition and the instance, if the handler is the actor of one partition.
    place: Option<(TopicPartition, u64)>,
    options: ReadOptions,
    handling: Arc<Handling>,
    unit: Unit,
    reader: Option<ChunkReader>,
    tally: Tally,
    stopwatch: Stopwatch,
    /// Counts the handler as busy during a turn.
    busy: Option<Stay>,
    /// Reuses its buffers for every batch.
    decompressor: Decompressor,
    state: State,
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

impl Driver {
    pub(super) fn new(parts: DriverParts, unit: Unit) -> Self {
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
            busy: None,
            handling,
            unit,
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
        self.busy = None;
        self.state = State::Asking(NextTurn::ask(&self.queue, self.place.clone()));
    }

    fn begin(&mut self, chunk: FetchedChunk) {
        let mut reader = ChunkReader::new(chunk, &self.options);
        if let Some(known) = self.known.of(reader.partition()) {
            reader.stop_before(known.offset, known.records);
        }
        self.reader = Some(reader);
        self.start_reading();
        self.resume_failure();
    }

    fn start_reading(&mut self) {
        self.busy = Some(self.handling.meter.actor().begin_work());
        self.state = State::Reading;
    }

    /// Acknowledges the delivery or applies the failure policy. Returns whether the delivery has succeeded.
    #[inline(always)]
    fn answered(&mut self, result: HandlerResult) -> bool {
        match self.unit {
            Unit::Record => self.record_answered(result),
            Unit::Batch => self.batch_answered(result),
        }
    }

    #[inline(always)]
    fn record_answered(&mut self, result: HandlerResult) -> bool {
        if let Err(error) = result {
            self.failed(&error);
            return false;
        }

        if let Some(reader) = &mut self.reader
            && reader.handled()
        {
            self.tally.add();
        }
        if self.failing.is_some() {
            self.forget_failure();
        }
        true
    }

    #[inline(never)]
    fn batch_answered(&mut self, result: HandlerResult) -> bool {
        // a handler that has ignored a decoder which was not ready has not seen all its records
        let not_ready = || self.reader.as_ref()?.not_ready().map(HandlerError::from);
        if let Some(error) = result.err().or_else(not_ready) {
            self.failed(&error);
            return false;
        }

        if let Some(reader) = &mut self.reader {
            self.tally.add_all(reader.portion_handled());
        }
        self.failing = None;
        true
    }

    #[cold]
    fn forget_failure(&mut self) {
        self.failing = None;
    }

    /// Delivers records until the driver has to wait. Ready when the stream has ended.
    pub(super) fn poll(&mut self, callee: &mut dyn Feed, task: &mut Task<'_>) -> Poll<()> {
        let mut left = RECORDS_PER_POLL;
        while left > 0 {
            match self.advance(&mut left, callee, task) {
                Poll::Ready(Flow::GoOn) => {}
                Poll::Ready(Flow::End) => {
                    self.ended = true;
                    return Poll::Ready(());
                }
                Poll::Pending => return self.rest(task),
            }
            // deliver nothing while the handler is in `ctx.wait` or is stopping
            if callee.is_waiting() {
                break;
            }
        }
        task.waker().wake_by_ref();
        self.rest(task)
    }

    /// Delivers the next record of the chunk, or requests another chunk. Returns whether a record has succeeded.
    #[inline(never)]
    fn read(&mut self, callee: &mut dyn Feed, task: &mut Task<'_>) -> Poll<bool> {
        let Some(reader) = &mut self.reader else {
            self.ask();
            return Poll::Ready(false);
        };
        let step = callee.step(reader, &mut self.decompressor, handler_span::if_wanted(&self.handling));
        if let Step::Delivered(Ok(answer)) = step {
            self.stopwatch.called(reader.delivered_at());
            let result = ready!(self.result_of(answer, callee, task));
            return Poll::Ready(self.answered(result));
        }
        match step {
            Step::Delivered(Ok(_)) => {}
            Step::Delivered(Err(error)) => self.failed(&error.into()),
            Step::FailedBefore => self.failed_before(),
            Step::Fenced => match &self.reader {
                Some(reader) => {
                    self.busy = None;
                    self.state = State::Fenced(while_fenced(reader.partition()));
                }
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
    ///
    /// This loop is compiled for each handler, so that the decoder and the handler can be inlined into it.
    #[inline(always)]
    fn read_on<D: Decoder>(
        &mut self,
        left: &mut u32,
        decoder: &D,
        handler: &mut impl Call<Record<D::Output>>,
        task: &mut Task<'_>,
    ) -> Poll<()> {
        while *left > 0
            && !handler.is_waiting()
            && let Some(reader) = &mut self.reader
            && let Some(record) = reader.next_usual()
        {
            *left -= 1;
            let result = match record.decode_with(decoder) {
                Ok(decoded) => {
                    let answer = handler.call(decoded);
                    self.stopwatch.called_again();
                    ready!(self.result_of(answer, handler, task))
                }
                Err(error) => Err(error.into()),
            };
            if !self.record_answered(result) {
                break;
            }
        }
        Poll::Ready(())
    }

    /// Polls a call's future for the first time, and keeps it if it is pending.
    #[inline(always)]
    fn result_of<C: Callee + ?Sized>(
        &mut self,
        answer: Answer,
        callee: &mut C,
        task: &mut Task<'_>,
    ) -> Poll<HandlerResult> {
        let is_plain = |callee: &C| self.handling.timeout.is_none() && !callee.is_waiting();
        let pending = match answer {
            Answer::Now(result) => return Poll::Ready(result),
            Answer::Later(Later::Future(mut future)) if is_plain(callee) => {
                match future.as_mut().poll(task) {
                    Poll::Ready(result) => return Poll::Ready(result),
                    Poll::Pending => Later::Future(future),
                }
            }
            Answer::Later(Later::Own(mut call)) if is_plain(callee) => match callee.poll_own(&mut call, task)
            {
                Poll::Ready(result) => return Poll::Ready(result),
                Poll::Pending => Later::Own(call),
            },
            Answer::Later(later) => return self.result_of_unusual(later, callee.as_callee(), task),
        };

        self.state = State::Handling(pending);
        Poll::Pending
    }

    /// Like [`result_of`](Self::result_of), for a call with a span, a time limit or a channel, or one that must wait.
    #[inline(never)]
    fn result_of_unusual(
        &mut self,
        later: Later,
        callee: &mut dyn Callee,
        task: &mut Task<'_>,
    ) -> Poll<HandlerResult> {
        let mut later = later.within(self.handling.timeout);

        if callee.is_waiting() {
            // nothing of the handler runs while it is in `ctx.wait` or is stopping
            task.waker().wake_by_ref();
        } else if let Poll::Ready(result) = later.poll(callee, task) {
            return Poll::Ready(result);
        }

        self.state = State::Handling(later);
        Poll::Pending
    }

    /// Runs one step of the state machine, and the records that follow it directly.
    fn advance(&mut self, left: &mut u32, callee: &mut dyn Feed, task: &mut Task<'_>) -> Poll<Flow> {
        *left -= 1;
        let has_succeeded = match self.state {
            State::Reading => ready!(self.read(callee, task)),
            State::Handling(_) => ready!(self.poll_call(callee, task)),
            State::Asking(_) | State::Fenced(_) | State::Void => return self.wait(task),
        };
        if has_succeeded && !handler_span::is_wanted() {
            ready!(callee.read_on(self, left, task));
        }
        Poll::Ready(Flow::GoOn)
    }

    /// Polls the pending call, if there is one. Returns whether a call has succeeded.
    #[inline(always)]
    fn poll_call(&mut self, callee: &mut dyn Feed, task: &mut Task<'_>) -> Poll<bool> {
        let State::Handling(later) = &mut self.state else { return Poll::Ready(false) };
        let result = ready!(later.poll_inline(callee, task));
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
                self.start_reading();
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

impl RecordDriver for Driver {
    fn poll(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()> {
        Self::poll(self, callee, task)
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let others = self.unfinished.values().map(|it| it.failed.clone());
        let failed = self.ends_with().into_iter().chain(others).collect();
        // release the holds first: the next instance starts at the unacknowledged record
        self.reader = None;
        self.waiting.clear();
        if !self.ended {
            self.queue.do_send(HandlerGone::new(self.life, failed));
        }
    }
}
