//! Calls a handler directly, without a message per record. Each record is delivered after the previous one
//! has finished, which keeps acknowledgements and retries in order.

pub(super) mod attach;
pub(super) mod by_partition;
pub(super) mod callee;
pub(crate) mod records;
mod redelivery;
mod stepping;
mod waiting;

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};

use futures_util::stream::FuturesUnordered;
use kafka_troupe_proto::kafka::compression::Decompressor;
use tokio::sync::oneshot;

use super::handler::answer::{Answer, Later};
use super::handler::{Call, Callee, wrapping};
use super::parts::DriverParts;
use super::reader::{ChunkReader, ReadStep};
use crate::actors::stream_queue::doubt::CallStart;
use crate::actors::stream_queue::failure::known_failures::FailedWith;
use crate::actors::stream_queue::failure::policy::Executor;
use crate::actors::stream_queue::shared_actor::blame::EndSeen;
use crate::actors::stream_queue::telemetry::meter::Stopwatch;
use crate::actors::stream_queue::turns::gate_guard::{Delay, while_fenced};
use crate::actors::stream_queue::turns::messages::{Consumer, NextTurn, TurnEnded};
use crate::actors::stream_queue::{
    ChunkFailed, FetchedChunk, HandlerGone, Mode, ReadOptions, StreamHandling, StreamQueue, Tally,
};
use crate::base::mailbox::Address;
use crate::base::occupancy::Stay;
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerResult, Record};
pub use attach::Attach;
pub(crate) use attach::{Addressed, ExistingActor};
use callee::ChunkCallee;
use records::{RecordCallee, RecordDriver};
use waiting::{Backoff, WaitingFailures};

/// How many records are delivered before the handler's mailbox is served.
const RECORDS_PER_POLL: u32 = 256;

enum DriverState {
    /// Waiting for the next chunk.
    Asking(oneshot::Receiver<Option<FetchedChunk>>),
    /// Ready to deliver the next record of the chunk.
    Reading,
    /// Waiting for the handler's result.
    Handling(Later),
    /// The lease has expired and may be renewed.
    Fenced(Delay),
    /// The partition's actor must end, because a call has settled deferred records and then failed. The actor
    /// no longer has the results of those records. See [`Driver::end_actor`].
    ActorInvalid,
}

/// How the driver may take the next record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NextRead {
    /// Only through [`Driver::read`], which makes every check.
    Checked,
    /// A delivery has just succeeded, so [`Driver::read_fast_path`] may follow.
    FastPath,
}

/// Whether a driver has more to do.
pub(super) enum Flow {
    Continue,
    End,
}

/// Delivers a stream's records to one instance of its handler, one call at a time.
pub(crate) struct Driver {
    queue: Address<StreamQueue>,
    /// The number of the handler's instance, by which the queue ignores messages of earlier ones.
    instance: u64,
    /// Tells the queue whether the driver wants the turns of the whole stream, or of one partition.
    consumer: Consumer,
    options: ReadOptions,
    handling: Arc<StreamHandling>,
    /// The start of the last call outside the fast path.
    call_start: CallStart,
    /// The chunk of the current turn. `None` between turns.
    reader: Option<ChunkReader>,
    /// Counts acknowledged records towards the commit that `commit_after` triggers.
    commit_tally: Tally,
    stopwatch: Stopwatch,
    /// Counts the handler as busy during a turn.
    busy: Option<Stay>,
    /// Reuses its buffers for every batch.
    decompressor: Decompressor,
    state: DriverState,
    /// The unresolved failure of this turn's partition.
    failing: Option<FailedWith>,
    /// The failures that wait for a turn of their partition. The drivers of one handler instance share them.
    waiting_failures: Rc<RefCell<WaitingFailures>>,
    /// The backoffs that partitions wait for.
    backoffs: FuturesUnordered<Backoff>,
    policy: Executor,
    /// Dropping the driver sends `HandlerGone`. That is not needed after the stream's normal end.
    reports_end: bool,
    /// A failure has stopped the whole stream, which the other drivers of its handler do not know yet.
    has_stopped_stream: bool,
}

impl Driver {
    pub(super) fn new(parts: DriverParts) -> Self {
        let policy = parts.executor();
        let DriverParts { queue, options, commit_tally, instance, known_failures, handling, claim, .. } =
            parts;

        let consumer = match claim {
            Some(claim) => Consumer::OfPartition { partition: claim.topic_partition.clone(), instance },
            None if matches!(handling.mode, Mode::ByPartition { .. }) => {
                Consumer::OneOfSeveral { last_turn: None }
            }
            None => Consumer::OfStream,
        };
        let first_turn = NextTurn::ask(&queue, consumer.clone());

        Self {
            queue,
            instance,
            consumer,
            options,
            stopwatch: Stopwatch::new(&handling.meter),
            busy: None,
            handling,
            call_start: CallStart::default(),
            reader: None,
            commit_tally,
            decompressor: options.decompressor(),
            state: DriverState::Asking(first_turn),
            failing: None,
            waiting_failures: Rc::new(RefCell::new(WaitingFailures::inheriting(known_failures))),
            backoffs: FuturesUnordered::new(),
            policy,
            reports_end: true,
            has_stopped_stream: false,
        }
    }

    /// Returns the rest of the chunk, and asks for the next turn.
    fn end_turn(&mut self) {
        if let Some(reader) = &self.reader {
            self.queue.do_send(TurnEnded(reader.chunk().for_next_turn()));
        }
        self.ask_for_turn();
    }

    /// Drops the chunk, which releases its gate, and asks for the next turn.
    fn ask_for_turn(&mut self) {
        self.set_failure_aside();
        self.busy = None;

        let claim = self.reader.take().map(|reader| Arc::clone(reader.claim()));
        if let Consumer::OneOfSeveral { last_turn } = &mut self.consumer {
            *last_turn = claim.map(|claim| claim.topic_partition.clone());
        }

        let next_turn = NextTurn::ask(&self.queue, self.consumer.clone());
        self.state = DriverState::Asking(next_turn);
    }

    fn begin_turn(&mut self, chunk: FetchedChunk) {
        let mut reader = ChunkReader::new(chunk, &self.options);
        if let Some(known) = self.waiting_failures.borrow().inherited.of(reader.claim()) {
            reader.stop_before(known.offset);
        }
        self.reader = Some(reader);

        self.start_reading();
        self.resume_failure();
    }

    fn start_reading(&mut self) {
        self.busy = Some(self.handling.meter.actor().begin_work());
        self.state = DriverState::Reading;
    }

    /// Acknowledges the delivery if it has succeeded, and otherwise applies the failure policy.
    #[inline(always)]
    fn answered(&mut self, result: HandlerResult) -> NextRead {
        let next_read = self.record_answered(result);

        // The fast path reports no success, so it is not taken while one is awaited.
        if next_read == NextRead::FastPath && self.handling.doubt.awaits_success() {
            self.handling.doubt.call_succeeded(self.call_start);
            return NextRead::Checked;
        }
        next_read
    }

    #[inline(always)]
    fn record_answered(&mut self, result: HandlerResult) -> NextRead {
        if let Err(error) = result {
            self.failed(&error);
            return NextRead::Checked;
        }

        if let Some(reader) = &mut self.reader {
            let has_acked = reader.ack_record();
            if has_acked {
                self.commit_tally.add();
            }
        }

        if self.failing.is_some() {
            self.forget_failure();
        }
        NextRead::FastPath
    }

    #[cold]
    fn forget_failure(&mut self) {
        self.failing = None;
    }

    /// Delivers records until the driver has to wait. Ready when the stream has ended.
    pub(super) fn poll(&mut self, callee: &mut dyn ChunkCallee, task: &mut Task<'_>) -> Poll<()> {
        let mut left = RECORDS_PER_POLL;
        self.poll_within(&mut left, callee, task)
    }

    /// Like [`poll`](Self::poll), for at most `left` steps, which it counts down.
    #[inline]
    fn poll_within(&mut self, left: &mut u32, callee: &mut dyn ChunkCallee, task: &mut Task<'_>) -> Poll<()> {
        while *left > 0 {
            match self.advance(left, callee, task) {
                Poll::Ready(Flow::Continue) => {}
                Poll::Ready(Flow::End) => {
                    self.reports_end = false;
                    return Poll::Ready(());
                }
                Poll::Pending => return self.rest(task),
            }

            // Deliver nothing while the handler is in `ctx.wait` or is stopping.
            if callee.is_waiting() || self.must_give_way() {
                break;
            }
        }

        task.waker().wake_by_ref();
        self.rest(task)
    }

    /// Whether a turn has ended on a thread that other streams share. The stream's own thread may grant the
    /// next at once.
    #[inline(always)]
    fn must_give_way(&self) -> bool {
        matches!(self.state, DriverState::Asking(_)) && self.handling.shares_context()
    }

    /// Delivers the next record of the chunk, or requests another chunk.
    #[inline(never)]
    fn read(&mut self, callee: &mut dyn ChunkCallee, task: &mut Task<'_>) -> Poll<NextRead> {
        let Some(reader) = &mut self.reader else {
            self.ask_for_turn();
            return Poll::Ready(NextRead::Checked);
        };

        self.call_start = self.handling.doubt.call_start();
        let wrapped = wrapping::if_wanted(&self.handling);
        let step = callee.step(reader, &mut self.decompressor, wrapped);
        if let ReadStep::Delivered(Ok(answer)) = step {
            self.stopwatch.called(reader.delivered_at());
            let result = ready!(self.poll_answer(answer, callee, task));
            return Poll::Ready(self.answered(result));
        }

        match step {
            // Handled above.
            ReadStep::Delivered(Ok(_)) => {}
            ReadStep::Delivered(Err(undecodable)) => self.failed(&undecodable),
            ReadStep::FailedBefore => self.failed_before(),
            // The callee is waiting now, which ends this poll.
            ReadStep::HeldBack => {}
            ReadStep::Fenced => match &self.reader {
                Some(reader) => {
                    self.busy = None;
                    self.state = DriverState::Fenced(while_fenced(reader.claim()));
                }
                None => self.ask_for_turn(),
            },
            ReadStep::TurnOver => self.end_turn(),
            ReadStep::Failed(error) => {
                if let Some(reader) = &self.reader {
                    let claim = Arc::clone(reader.claim());
                    self.queue.do_send(ChunkFailed { partition: claim, error });
                }
                self.ask_for_turn();
            }
            ReadStep::End | ReadStep::Closed => self.ask_for_turn(),
        }
        Poll::Ready(NextRead::Checked)
    }

    /// Continues after a record that has succeeded, while records succeed at once and `left` is above zero.
    /// Most records take this path, which checks the gate and nothing that the previous record has already
    /// decided.
    ///
    /// This loop is compiled for each handler, so that the decoder and the handler can be inlined into it.
    #[inline(always)]
    fn read_fast_path<D: Decoder>(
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
                    ready!(self.poll_answer(answer, handler, task))
                }
                Err(error) => Err(error.into()),
            };

            let next_read = self.record_answered(result);
            if next_read == NextRead::Checked {
                break;
            }
        }
        Poll::Ready(())
    }

    /// Polls a call's answer for the first time, and keeps it in [`DriverState::Handling`] if it is pending.
    #[inline(always)]
    fn poll_answer<C: Callee + ?Sized>(
        &mut self,
        answer: Answer,
        callee: &mut C,
        task: &mut Task<'_>,
    ) -> Poll<HandlerResult> {
        let may_poll_directly = |callee: &C| self.handling.timeout.is_none() && !callee.is_waiting();

        let pending = match answer {
            Answer::Now(result) => return Poll::Ready(result),
            Answer::Later(Later::Future(mut future)) if may_poll_directly(callee) => {
                match future.as_mut().poll(task) {
                    Poll::Ready(result) => return Poll::Ready(result),
                    Poll::Pending => Later::Future(future),
                }
            }
            Answer::Later(Later::Own(mut call)) if may_poll_directly(callee) => {
                match callee.poll_own(&mut call, task) {
                    Poll::Ready(result) => return Poll::Ready(result),
                    Poll::Pending => Later::Own(call),
                }
            }
            Answer::Later(later) => return self.poll_unusual_answer(later, callee.as_callee(), task),
        };

        self.state = DriverState::Handling(pending);
        Poll::Pending
    }

    /// Like [`poll_answer`](Self::poll_answer), for a call with a span, a time limit or a channel, or one
    /// that must wait.
    #[inline(never)]
    fn poll_unusual_answer(
        &mut self,
        later: Later,
        callee: &mut dyn Callee,
        task: &mut Task<'_>,
    ) -> Poll<HandlerResult> {
        let mut later = later.within(self.handling.timeout);

        if callee.is_waiting() {
            // Nothing of the handler runs while it is in `ctx.wait` or is stopping.
            task.waker().wake_by_ref();
        } else if let Poll::Ready(result) = later.poll(callee, task) {
            return Poll::Ready(result);
        }

        self.state = DriverState::Handling(later);
        Poll::Pending
    }

    /// Runs one step of the state machine, and the records that follow it directly. Each counts against
    /// `left`, which is what remains of [`RECORDS_PER_POLL`].
    fn advance(&mut self, left: &mut u32, callee: &mut dyn ChunkCallee, task: &mut Task<'_>) -> Poll<Flow> {
        *left -= 1;

        let next_read = match self.state {
            DriverState::Reading => ready!(self.read(callee, task)),
            DriverState::Handling(_) => ready!(self.poll_call(callee, task)),
            DriverState::Asking(_) | DriverState::Fenced(_) | DriverState::ActorInvalid => {
                return self.wait(task);
            }
        };

        // The fast path makes no spans, and knows of no suspects.
        if next_read == NextRead::FastPath && wrapping::if_wanted(&self.handling).is_none() {
            ready!(callee.read_fast_path(self, left, task));
        }
        Poll::Ready(Flow::Continue)
    }

    /// Polls the pending call, if there is one, and applies its result.
    #[inline(always)]
    fn poll_call(&mut self, callee: &mut dyn ChunkCallee, task: &mut Task<'_>) -> Poll<NextRead> {
        let DriverState::Handling(later) = &mut self.state else { return Poll::Ready(NextRead::Checked) };
        if self.reader.as_ref().is_some_and(|reader| reader.claim().calls.is_cancelled()) {
            later.cancel(callee.as_callee(), task.waker());
        }
        let result = ready!(later.poll_inline(callee, task));

        self.stopwatch.answered();
        self.state = DriverState::Reading;
        Poll::Ready(self.answered(result))
    }

    /// Applies the pending call's result, if that has arrived unnoticed before the handler's end.
    fn apply_last_result(&mut self) {
        if let DriverState::Handling(later) = &mut self.state
            && let Some(result) = later.take_last_result()
        {
            self.stopwatch.answered();
            self.state = DriverState::Reading;
            self.answered(result);
        }
    }

    /// Waits for the next turn or for the lease.
    #[inline(never)]
    fn wait(&mut self, task: &mut Task<'_>) -> Poll<Flow> {
        match &mut self.state {
            DriverState::Reading | DriverState::Handling(_) => {}
            DriverState::ActorInvalid => return Poll::Pending,
            DriverState::Asking(request) => match ready!(Pin::new(request).poll(task)) {
                Ok(Some(chunk)) => {
                    chunk.partition.calls.wake_on_cancel(task.waker());
                    self.begin_turn(chunk);
                }
                Ok(None) | Err(_) => return Poll::Ready(Flow::End),
            },
            DriverState::Fenced(delay) => {
                ready!(delay.as_mut().poll(task));
                self.start_reading();
            }
        }
        Poll::Ready(Flow::Continue)
    }

    /// Ends this poll. Releases the partition's gate unless the handler is running, so that a drain can
    /// finish.
    fn rest(&mut self, task: &mut Task<'_>) -> Poll<()> {
        self.stopwatch.rest(self.is_handling());

        if !self.backoffs.is_empty() {
            self.poll_backoffs(task);
        }

        if !self.is_handling()
            && let Some(reader) = &mut self.reader
        {
            reader.release();
        }
        Poll::Pending
    }

    #[inline(always)]
    fn is_handling(&self) -> bool {
        matches!(self.state, DriverState::Handling(_))
    }

    /// Cancels the pending call, and then releases the partitions, whose next owner may start from then on.
    pub(super) fn release(&mut self) {
        self.state = DriverState::Reading;
        self.reader = None;
        self.backoffs.clear();
    }
}

impl RecordDriver for Driver {
    fn poll(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()> {
        Self::poll(self, callee, task)
    }

    fn continue_calls(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) {
        if self.is_handling() {
            let _ = self.poll_call(callee, task);
            let _ = self.rest(task);
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        if !self.reports_end {
            return self.release();
        }

        // The call of a partition's actor is finished only together with that actor's state.
        if !matches!(self.consumer, Consumer::OfPartition { .. }) {
            self.apply_last_result();
        }

        let is_only_call = true;
        let blame = self.blame(EndSeen::by_only_call(), is_only_call);

        let mut failed = Vec::from_iter(self.failure_at_end(blame));
        failed.extend(self.waiting_failures.borrow().unresolved());

        // Release the partitions before the queue hears of the end: the next instance starts at the
        // unacknowledged record.
        self.release();
        self.queue.do_send(HandlerGone::new(self.instance, failed));
    }
}
