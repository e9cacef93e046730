//! The pulled stream: `futures::Stream` over records.

pub(crate) mod acknowledging;
pub(crate) mod blocking;
pub(crate) mod decoded;
mod holding;
pub(crate) mod seeking;

use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use actix::MailboxError;
use futures_util::Stream;
use tokio::time::sleep;

use kafka_troupe_proto::kafka::compression::Decompressor;

use super::reader::{ChunkReader, ReadStep};
use crate::actors::stream_queue::failure::not_ready::AwaitDecoder;
use crate::actors::stream_queue::telemetry::pulled_spans;
use crate::actors::stream_queue::turns::gate_guard::{Delay, while_fenced};
use crate::actors::stream_queue::turns::messages::TurnEnded;
use crate::actors::stream_queue::{
    ChunkFailed, FetchedChunk, NextChunk, OpenRecords, ReadOptions, StreamQueue, Tally,
};
use crate::base::mailbox::Reply;
use crate::base::supervise::{Inbox, Slot};
use crate::base::tasks::with_runtime;
use crate::data::observed::{self, Delivery};
use crate::data::record::batch::RecordBatch;
use crate::data::record::decoder::DecodeError;
use crate::data::record::{ConsumeError, Record, RecordId};
use holding::Holding;
use seeking::StreamSeek;

/// How long a stream waits before it asks a restarting queue again.
const QUEUE_RESTART_DELAY: Duration = Duration::from_millis(20);

/// One stream of a subscription, as a `futures::Stream`: in order per partition. Partitions with a backlog
/// take turns of 100 ms.
///
/// An automatic commit covers a record after [`ack`](Self::ack), or after a pull that began when the program
/// no longer held that record, its clones or its batch. So `chunks` loses none. To keep data for longer,
/// keep [`Record::value_bytes`] or the decoded value. An explicit commit covers all records but the last one,
/// and a seek those before its target, even if they are held.
///
/// A task that fails drops its record too, and a pull that is waiting then finishes it. So concurrent work
/// needs explicit acknowledgements.
///
/// With [`pull_with_acks`](crate::Subscription::pull_with_acks), only `ack` or the record's
/// [token](Record::ack_token) acknowledges it, and a pull waits while `troupe.pull.max.open.records` are
/// unacknowledged.
///
/// The stream ends when its consumer system shuts down. An error item names an unreadable record and how to
/// skip it. Other partitions continue, and the error repeats after each failed refetch, with a backoff that
/// doubles from 1 s to 30 s.
///
/// To retry a record, [`seek`](Self::seek) to it. Use [`blocking`](Self::blocking) on threads without a
/// runtime, and [`next_batch`](Self::next_batch) for throughput.
///
/// A revocation or a shutdown waits up to `troupe.drain.timeout.ms` for the record that was returned last,
/// even if that record is committed. `ConsumerHandle::seek` waits for it only if it is not. The next pull,
/// `ack` or dropping the stream ends the wait. If only committed records remain at the timeout, the member
/// warns, and the shutdown's outcome is complete. Nothing waits for the earlier records that the program
/// holds, so the next owner receives them again. With `pull_with_acks`, the member waits for tokens, and for
/// a loop that is between two pulls. The outcome lists the records that stay open or held, in `open_records`.
///
/// # Cancel safety
/// `next()` and `next_batch` are safe to use in `select!` or under a timeout. Dropping their future loses no
/// record, and acknowledges only records returned earlier. Dropping the stream itself does not acknowledge
/// the last record, and leaves the stream's partitions owned but unread until the system shuts down.
pub struct KafkaStream {
    queue: Slot<StreamQueue>,
    options: ReadOptions,
    /// The unanswered request for the next chunk.
    request: Option<Reply<Option<FetchedChunk>>>,
    /// The chunk of the current turn. `None` between turns.
    reader: Option<ChunkReader>,
    /// Counts acknowledged records towards the commit that `commit_after` triggers.
    commit_tally: Tally,
    /// The records that await an explicit acknowledgement. `None` if the next pull acknowledges them.
    open: Option<OpenRecords>,
    /// `None` with explicit acknowledgements, and if no automatic commit could lose a record.
    holding: Option<Holding>,
    /// Reuses its buffers for every batch.
    decompressor: Decompressor,
    /// The backoff while the lease is expired or the queue is restarting.
    pub(crate) delay: Option<Delay>,
    /// `consumer.timeout.ms`, which applies only to a [blocking](Self::blocking) iterator.
    pub(crate) timeout: Option<Duration>,
    /// The last turn ended with records left, so the next one needs no fetch.
    pub(crate) has_backlog: bool,
    /// Where the stream asks its member for a seek. `None` without a member.
    seeks: Option<Inbox<StreamSeek>>,
    ended: bool,
}

impl KafkaStream {
    pub(crate) fn new(
        queue: Slot<StreamQueue>,
        options: ReadOptions,
        commit_tally: Tally,
        timeout: Option<Duration>,
    ) -> Self {
        Self {
            queue,
            options,
            request: None,
            reader: None,
            commit_tally,
            open: None,
            holding: None,
            decompressor: options.decompressor(),
            delay: None,
            timeout,
            has_backlog: false,
            seeks: None,
            ended: false,
        }
    }

    pub(crate) fn seeking_through(self, member: Inbox<StreamSeek>) -> Self {
        Self { seeks: Some(member), ..self }
    }

    /// Makes the stream's records wait for explicit acknowledgements, which `open` counts.
    pub(crate) fn with_open_records(self, open: OpenRecords) -> Self {
        Self { open: Some(open), commit_tally: Tally::default(), ..self }
    }

    /// Keeps automatic commits from passing the records that the program still holds.
    pub(crate) fn with_holding(self) -> Self {
        Self { holding: Some(Holding::default()), ..self }
    }

    /// Acknowledges all records and batches that this stream has returned so far.
    pub fn ack(&mut self) {
        // This precedes the release of the gate, after which a final commit may follow at once.
        if let Some(holding) = &mut self.holding {
            self.commit_tally.add_all(holding.ack() as u32);
        }

        self.ack_and_release();
        if let Some(open) = &mut self.open {
            open.ack();
        }
    }

    /// With explicit acknowledgements, opens the records that are about to be returned. The reader then
    /// passes them at once, because the open records keep commits back until the application acknowledges
    /// them.
    #[inline]
    fn hand_out<I: IntoIterator<Item = i64>>(&mut self, offsets: impl Fn() -> I) {
        if let Some(reader) = &self.reader {
            let key = &reader.claim().topic_partition;
            let id = |offset| RecordId::new(&key.topic, key.partition, offset);
            observed::report(Delivery::Pull, || offsets().into_iter().map(id).collect());
        }

        if let Some(open) = &mut self.open
            && let Some(reader) = &self.reader
        {
            open.open(reader.claim(), offsets());
            self.ack_and_release();
        }
    }

    /// [Hands out](Self::hand_out) a single record.
    #[inline]
    pub(crate) fn hand_out_record<T>(&mut self, record: &Record<T>) {
        self.hand_out(|| [record.offset()]);

        if pulled_spans::is_wanted() {
            pulled_spans::record_received(record.undecoded());
        }
    }

    /// Begins a pull: finishes the earlier records, and returns how many further ones it may return.
    fn begin_pull(&mut self, waker: &Waker) -> Poll<usize> {
        if let Some(holding) = &mut self.holding {
            if let Some(reader) = &mut self.reader {
                let is_held = holding.hold_last(reader, &mut self.decompressor);
                if is_held {
                    // These records count towards `commit_after` when they are finished.
                    reader.ack_record();
                    reader.ack_batch();
                }
            } else {
                holding.forget_last_batch();
            }
            self.commit_tally.add_all(holding.finish_dropped(waker) as u32);
        }
        self.ack_delivered();

        match &mut self.open {
            Some(open) => open.poll_room(waker),
            None => Poll::Ready(usize::MAX),
        }
    }

    /// Acknowledges the last record or batch, and releases the partition's gate, so that a drain can finish.
    fn ack_and_release(&mut self) {
        self.ack_delivered();
        if let Some(reader) = &mut self.reader {
            reader.release();
        }
    }

    /// Acknowledges the record or batch that the reader has delivered last, if it still holds one.
    #[inline]
    fn ack_delivered(&mut self) {
        let Some(reader) = &mut self.reader else { return };

        let was_record = reader.ack_record();
        if was_record {
            self.commit_tally.add();
        } else {
            let acked = reader.ack_batch();
            self.commit_tally.add_all(acked);
        }
    }

    /// Returns the next record if it is available without waiting. Needs no runtime.
    #[inline]
    pub(crate) fn next_ready(&mut self) -> Option<Result<Record, ConsumeError>> {
        match self.ack_and_next_usual() {
            Some(record) => Some(Ok(record)),
            None => self.step_ready(),
        }
    }

    /// The slow path of [`next_ready`](Self::next_ready).
    #[inline(never)]
    fn step_ready(&mut self) -> Option<Result<Record, ConsumeError>> {
        let room = self.begin_pull(Waker::noop());
        if self.delay.is_some() || room.is_pending() {
            return None;
        }

        let reader = self.reader.as_mut()?;
        match reader.step(&mut self.decompressor, |record| record) {
            ReadStep::Delivered(record) => {
                self.hand_out_record(&record);
                Some(Ok(record))
            }
            ReadStep::Failed(error) => Some(Err(self.block_partition(error))),
            // The last two do not occur, because pulled streams count no failures and admit each record.
            ReadStep::Fenced | ReadStep::FailedBefore | ReadStep::HeldBack => None,
            ReadStep::TurnOver => {
                self.end_turn();
                None
            }
            ReadStep::End | ReadStep::Closed => {
                self.reader = None;
                None
            }
        }
    }

    /// Polls for the next chunk. Returns an error while the queue is restarting.
    fn poll_chunk(&mut self, task: &mut Context<'_>) -> Poll<Result<Option<FetchedChunk>, MailboxError>> {
        if self.request.is_none() {
            // The slot is empty once the system has shut down.
            let Some(queue) = self.queue.address() else { return Poll::Ready(Ok(None)) };
            self.request = Some(queue.send(NextChunk));
        }

        let Some(request) = &mut self.request else { return Poll::Pending };
        let answer = ready!(Pin::new(request).poll(task));
        self.request = None;

        match answer {
            // A panicking queue also yields `None`. The stream has ended only if the slot is empty.
            Ok(None) if self.queue.get().is_some() => Poll::Ready(Err(MailboxError::Closed)),
            answer => Poll::Ready(answer),
        }
    }

    /// Returns the rest of the chunk to the queue.
    #[cold]
    fn end_turn(&mut self) {
        let Some(chunk) = self.take_rest_of_chunk() else { return };

        self.has_backlog = chunk.partition.positions.acked() < chunk.next_offset;
        self.queue.do_send(TurnEnded(chunk));
    }

    /// Drops the reader, which releases its gate, and returns its chunk for the partition's next turn.
    fn take_rest_of_chunk(&mut self) -> Option<FetchedChunk> {
        let reader = self.reader.take()?;
        Some(reader.chunk().for_next_turn())
    }

    /// Takes back the last record returned. If its decoder is not ready, the partition waits for that, and
    /// there is no error. Otherwise the partition is blocked with the returned error.
    #[cold]
    pub(crate) fn undecodable(&mut self, error: DecodeError) -> Option<ConsumeError> {
        if let Some(not_ready) = error.not_ready().cloned() {
            let chunk = self.take_rest_of_chunk()?;
            self.queue.do_send(AwaitDecoder { chunk, offset: error.offset, not_ready });
            return None;
        }

        // The status counts a delivered record as readable, so the delivered position must move back.
        if let Some(reader) = &self.reader {
            reader.claim().positions.rewind();
        }

        let DecodeError { topic, partition, offset, why, .. } = error;
        let why = format!("cannot decode the value: {why}");
        let error = ConsumeError { topic, partition, offset, resume_at: offset + 1, why };
        Some(self.block_partition(error))
    }

    /// Ends the turn at a record that cannot be read or decoded, and returns the error for the application.
    fn block_partition(&mut self, error: ConsumeError) -> ConsumeError {
        if let Some(reader) = self.reader.take() {
            let claim = Arc::clone(reader.claim());

            // Note here that this record was reported as holding up its partition, because the application
            // may seek before the queue has read its mailbox.
            let attempts = 1;
            let input = claim.blocking_input(error.offset..error.resume_at, &error.why, attempts);
            claim.remember_named(input);

            self.queue.do_send(ChunkFailed { partition: claim, error: error.clone() });
        }
        error
    }
}

impl KafkaStream {
    /// Returns up to `most` consecutive records of one partition, without waiting for the batch to fill. This
    /// avoids the per-item cost of the stream. The batch is acknowledged like a record, as a whole and
    /// including records that were not visited. Errors and the end of the stream are reported as by `next()`.
    ///
    /// This method is cancel-safe, and can be mixed with calls to `next()`.
    pub async fn next_batch(&mut self, most: usize) -> Option<Result<RecordBatch, ConsumeError>> {
        let item = poll_fn(|task| {
            let room = ready!(self.begin_pull(task.waker()));

            self.poll_with(task, |reader, decompressor| {
                reader.step_batch(decompressor, most.min(room), |batch| Poll::Ready(Some(Ok(batch))))
            })
        })
        .await?;

        if let Ok(batch) = &item {
            self.hand_out(|| batch.records().map(|record| record.offset()));
            if let Some(holding) = &mut self.holding {
                holding.lend_batch(batch.shared_batches());
            }

            if pulled_spans::is_wanted() {
                pulled_spans::batch_received(batch);
            }
        }
        Some(item)
    }

    /// Acknowledges the previous record, and returns the next one if it follows on the fast path.
    ///
    /// With explicit acknowledgements this returns `None`, because [`hand_out`](Self::hand_out) leaves the
    /// reader no record.
    #[inline(always)]
    fn ack_and_next_usual(&mut self) -> Option<Record> {
        let reader = self.reader.as_mut()?;
        if self.holding.as_ref().is_some_and(|holding| holding.may_hold(reader)) {
            return None;
        }

        let has_acked = reader.ack_record();
        if !has_acked {
            return None;
        }
        self.commit_tally.add();

        // Only `hand_out_record` tells a simulation of a record, and gives it a span.
        if observed::is_wanted() || pulled_spans::is_wanted() {
            return None;
        }
        reader.next_usual()
    }

    #[inline(never)]
    fn poll_and_hand_out(&mut self, task: &mut Context<'_>) -> PollItem<Record> {
        let item = ready!(self.poll_record(task));
        if let Some(Ok(record)) = &item {
            self.hand_out_record(record);
        }
        Poll::Ready(item)
    }

    /// Polls for a record that the caller must [hand out](Self::hand_out) or [take back](Self::undecodable).
    #[inline(always)]
    pub(crate) fn poll_undecided(&mut self, task: &mut Context<'_>) -> PollItem<Record> {
        match self.ack_and_next_usual() {
            Some(record) => Poll::Ready(Some(Ok(record))),
            None => self.poll_record(task),
        }
    }

    #[inline(never)]
    fn poll_record(&mut self, task: &mut Context<'_>) -> PollItem<Record> {
        ready!(self.begin_pull(task.waker()));
        self.poll_with(task, |reader, decompressor| {
            reader.step(decompressor, |record| Poll::Ready(Some(Ok(record))))
        })
    }

    /// Polls for the next item of a pull that has [begun](Self::begin_pull).
    #[inline(always)]
    fn poll_with<T>(
        &mut self,
        task: &mut Context<'_>,
        mut step: impl FnMut(&mut ChunkReader, &mut Decompressor) -> ReadStep<PollItem<T>>,
    ) -> PollItem<T> {
        loop {
            if self.ended {
                return Poll::Ready(None);
            }

            if let Some(delay) = &mut self.delay {
                ready!(delay.as_mut().poll(task));
                self.delay = None;
            }

            if let Some(reader) = &mut self.reader {
                match step(reader, &mut self.decompressor) {
                    ReadStep::Delivered(item) => return item,
                    ReadStep::Fenced => {
                        self.delay = Some(while_fenced(reader.claim()));
                        continue;
                    }
                    ReadStep::Failed(error) => return Poll::Ready(Some(Err(self.block_partition(error)))),
                    // These do not occur, because pulled streams count no failures and admit each record.
                    ReadStep::FailedBefore | ReadStep::HeldBack => {
                        reader.redeliver_record();
                        continue;
                    }
                    ReadStep::TurnOver => self.end_turn(),
                    ReadStep::End | ReadStep::Closed => self.reader = None,
                }
            }

            match ready!(self.poll_chunk(task)) {
                Ok(Some(chunk)) => self.reader = Some(ChunkReader::new(chunk, &self.options)),
                Ok(None) => self.ended = true,
                Err(_) => {
                    let delay = with_runtime(async { sleep(QUEUE_RESTART_DELAY).await });
                    self.delay = Some(Box::pin(delay));
                }
            }
        }
    }
}

type PollItem<T> = Poll<Option<Result<T, ConsumeError>>>;

impl Stream for KafkaStream {
    type Item = Result<Record, ConsumeError>;

    #[inline(always)]
    fn poll_next(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        match self.ack_and_next_usual() {
            Some(record) => Poll::Ready(Some(Ok(record))),
            None => self.poll_and_hand_out(task),
        }
    }
}

impl fmt::Debug for KafkaStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = self.reader.as_ref().map(ChunkReader::describe_position);
        f.debug_struct("KafkaStream").field("at", &at).field("ended", &self.ended).finish()
    }
}
