//! Takes records from the backlog and calls the handler, on the handler's thread.
//!
//! The driver works in *time slices*. Within one, it keeps the records that it has taken and the results that
//! it has collected in a [`Slice`], so that a quick record needs neither the backlog's lock nor a message to
//! its fetcher.

use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::{Context as Task, Poll, Waker};
use std::time::Duration;

use kafka_troupe_proto::Decision;
use kafka_troupe_proto::kafka::share_fetch::Ack;
use tokio::task::coop::has_budget_remaining;
use tokio::time::{Sleep, sleep};

use super::HandlerInstance;
use super::aftermath::FollowUp;
use crate::actors::share::backlog::Backlog;
use crate::actors::share::job::{Job, JobState, Work};
use crate::actors::share::slice::Slice;
use crate::actors::stream_queue::{
    Blame, Called as _, Cancelled, Ending, OwnTurns, Pending, PendingOutcome, RecordCallee, RecordDriver,
};
use crate::base::sync::lock;
use crate::data::lease::BootInstant;
use crate::data::record::HandlerResult;

/// How many steps run before the handler's mailbox is served.
const STEPS_PER_POLL: u32 = 256;
/// How long a driver keeps taken and finished records to itself.
const TIME_SLICE: Duration = Duration::from_millis(2);
/// The value of [`JobBuffer::slice_ends`] between two time slices. Every time is past it.
const NO_SLICE: BootInstant = BootInstant(0);
/// How often the running calls are checked for stuck ones.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Driver {
    /// The calls that have begun and not answered yet.
    pending: Pending<Job>,
    /// The record whose call is being made. If the driver is dropped with one, that call has ended the
    /// handler.
    current: Option<Job>,
    buffer: JobBuffer,
    review_timer: Option<Pin<Box<Sleep>>>,
    /// Lets the thread run its timers. A wake-up does not, because actix polls the driver again at once if a
    /// call has added a future to the actor's context.
    turns: OwnTurns,
}

/// Fills a driver's [`Slice`] from the backlog, and flushes it.
struct JobBuffer {
    handler: HandlerInstance,
    slice: Arc<Mutex<Slice>>,
    /// The end of the time slice, or [`NO_SLICE`].
    slice_ends: BootInstant,
    /// Ends the time slice while the driver waits, and still has records that have not begun.
    slice_timer: Option<Pin<Box<Sleep>>>,
    /// The handler has started, and the backlog counts its driver.
    is_counted: bool,
}

/// What a driver has got from the backlog.
enum Taken {
    /// There is no work. The driver is woken when there may be some.
    Nothing,
    /// A retry, or the first of new records whose others are in the slice.
    Job(Job),
    /// A retry that gets no call, because an operator has given up its record.
    GivenUp,
}

impl JobBuffer {
    fn new(handler: HandlerInstance) -> Self {
        let slice = handler.stream.member.backlog.add_slice();
        Self { handler, slice, slice_ends: NO_SLICE, slice_timer: None, is_counted: false }
    }

    fn backlog(&self) -> &Backlog {
        &self.handler.stream.member.backlog
    }

    #[inline]
    fn next_job(&mut self, free_places: usize, waker: &Waker) -> Option<Job> {
        if let Some(record) = lock(&self.slice).next_record() {
            return Some(Job::new(record, None));
        }

        loop {
            match self.take(free_places, waker) {
                Taken::Nothing => return None,
                Taken::Job(job) => return Some(job),
                Taken::GivenUp => {}
            }
        }
    }

    /// Takes more work from the backlog, if there is any.
    fn take(&mut self, free_places: usize, waker: &Waker) -> Taken {
        let stream = &self.handler.stream;
        let Some(work) = self.backlog().take(stream.index, free_places, waker) else {
            return Taken::Nothing;
        };

        match work {
            Work::New(run) => {
                stream.calls.set_acquisition(&run.lock);

                let mut slice = lock(&self.slice);
                slice.run = Some(run);
                let record = slice.next_record().expect("no run of the backlog is empty");
                Taken::Job(Job::new(record, None))
            }
            // An operator has skipped the record while it was queued. That acknowledgement came first and
            // stands, so this release only ends the backlog's count of the record.
            Work::Again(job) if self.backlog().state_of(&job) == JobState::GivenUp => {
                self.backlog().finish_job(&job, Ack::Release);
                Taken::GivenUp
            }
            Work::Again(job) => {
                stream.calls.set_acquisition(&job.locked().lock);
                Taken::Job(job)
            }
        }
    }

    /// Ends the call with the record in `slot`, and empties that.
    ///
    /// A record that has succeeded without output is not moved, because a copy of freshly written memory
    /// stalls the processor.
    #[inline(always)]
    fn answered(&mut self, slot: &mut Option<Job>, result: HandlerResult) {
        let Some(job) = slot else { return };
        let output = job.locked().end_call(job.record.offset());

        if result.is_ok() {
            self.handler.stream.handling.doubt.call_succeeded(job.call_start);
        }
        if result.is_ok() && output.is_empty() {
            self.finish(job, Ack::Accept);
            *slot = None;
            return;
        }

        let Some(job) = slot.take() else { return };
        match result {
            Ok(()) => FollowUp::new(&self.handler, job).succeeded(output),
            Err(error) => {
                FollowUp::new(&self.handler, job).failed(Some(&error));

                // If offset 7 has stopped its partition, the offsets 8 to 99 of the same run must not begin.
                // Only the backlog knows of stops, so they return there.
                self.flush();
            }
        }
    }

    /// Writes the dead letter of the last delivery in `slot` without a call, if the policy has a topic for it
    /// and the brokers have none. Returns whether it has taken the record.
    ///
    /// Suppose that offset 7 has ended its process in four of five deliveries. A fifth call would end it too,
    /// and the broker would then drop the record.
    #[cold]
    fn dead_letter_unhandled(&mut self, slot: &mut Option<Job>) -> bool {
        let stream = &self.handler.stream;
        let Decision::DeadLetter(topic) = stream.handling.on_failure.give_up() else { return false };

        let is_for_dead_letter =
            |job: &mut Job| stream.member.state().settings.is_for_dead_letter(job.locked().lock.delivery);
        let Some(job) = slot.take_if(is_for_dead_letter) else { return false };

        FollowUp::new(&self.handler, job).out_of_deliveries(topic);
        true
    }

    /// Notes the result of a record.
    #[inline]
    fn finish(&mut self, job: &Job, ack: Ack) {
        // A record with a history may be listed as stalled, which only `finish_job` ends.
        if job.history.is_some() {
            return self.backlog().finish_job(job, ack);
        }

        lock(&self.slice).finish(&job.locked().lock, job.offsets(), ack, job.record.size());
    }

    /// Ends the time slice: reports the finished records, and returns the others for any stream to take.
    fn flush(&mut self) {
        self.backlog().flush(&mut lock(&self.slice));

        self.slice_ends = NO_SLICE;
        self.slice_timer = None;
    }

    /// Prepares for a wait for calls or for work.
    ///
    /// While taken records remain, a brief wait does not end the time slice. Otherwise each call would wake
    /// the fetcher's thread.
    fn rest(&mut self, task: &mut Task<'_>) {
        let has_more = lock(&self.slice).has_records();
        if !has_more {
            return self.flush();
        }

        let timer = self.slice_timer.get_or_insert_with(|| Box::pin(sleep(TIME_SLICE)));
        if timer.as_mut().poll(task).is_ready() {
            self.flush();
        }
    }
}

impl Driver {
    pub(super) fn new(handler: HandlerInstance) -> Self {
        let pending = Pending::new(&handler.stream.handling);
        let buffer = JobBuffer::new(handler);

        Self { pending, current: None, buffer, review_timer: None, turns: OwnTurns::default() }
    }

    /// Polls a call, and begins one if a place is free. Returns `false` if there is nothing to do.
    #[inline]
    fn step(&mut self, callee: &mut dyn RecordCallee, waker: &Waker) -> bool {
        // Only one call is polled, so that calls which keep waking themselves cannot keep free places empty.
        let polled = self.pending.poll_next(callee);
        let has_polled = polled.is_some();
        if let Some(Poll::Ready((job, PendingOutcome::Answer(result)))) = polled {
            self.buffer.answered(&mut Some(job), result);
        }

        // A place is the capacity for one call, and the stream has `window` of them.
        let free_places = self.buffer.handler.stream.member.window - self.pending.calls();
        let is_slice_over = has_polled && self.pending.timer.now() >= self.buffer.slice_ends;
        if free_places == 0 || is_slice_over || callee.is_waiting() {
            return has_polled;
        }

        self.current = self.buffer.next_job(free_places, waker);
        let Some(job) = &self.current else { return has_polled };

        // Suppose that the process was frozen for a minute with offset 7 in its buffer. The lock has expired,
        // and another member may have the record, so no call begins. The deadline shows that without any
        // message from the fetcher.
        let now = self.pending.timer.now();
        if !job.locked().lock.is_open_at(now) {
            self.buffer.finish(job, Ack::Release);
            self.current = None;
            return true;
        }

        if job.locked().lock.is_last && self.buffer.dead_letter_unhandled(&mut self.current) {
            return true;
        }
        let Some(job) = &mut self.current else { return true };

        job.call_start = self.buffer.handler.stream.handling.doubt.call_start();
        self.buffer.handler.stream.calls.begin(job.record.offset(), now);
        match callee.call_with(&job.record, self.pending.begin_in_place()) {
            Ok(answer) => {
                // A call that has answered at once yields its result. Any other moves from `current` to
                // `pending`.
                if let Some(result) = self.pending.continue_in_place(&mut self.current, answer, callee) {
                    self.pending.timer.end_at_once();
                    self.buffer.answered(&mut self.current, result);
                }
            }
            Err(undecodable) => {
                self.pending.timer.interrupt();
                self.buffer.answered(&mut self.current, Err(undecodable));
            }
        }

        self.pending.end_in_place();
        true
    }

    /// Runs steps for at most one time slice. Returns whether more may be ready.
    fn work(&mut self, callee: &mut dyn RecordCallee, waker: &Waker) -> bool {
        let now = self.pending.timer.now();
        self.buffer.handler.stream.calls.set_busy(now, self.pending.calls());

        if now >= self.buffer.slice_ends {
            self.buffer.flush();
            self.buffer.slice_ends = now + TIME_SLICE;
        }

        for _ in 0..STEPS_PER_POLL {
            if !self.step(callee, waker) {
                return false;
            }

            // Nothing polls the driver while the handler is in `ctx.wait` or is stopping, so no timer could
            // flush the buffer then.
            if self.pending.is_held_up(callee) || self.pending.timer.now() >= self.buffer.slice_ends {
                self.buffer.flush();
                break;
            }
            if !has_budget_remaining() {
                break;
            }
        }

        true
    }

    /// Looks for stuck calls once in each [`REVIEW_INTERVAL`]. The timer ends with the first review that
    /// finds no call.
    fn review_calls(&mut self, task: &mut Task<'_>) {
        while self.review_timer.is_some() || self.pending.calls() > 0 {
            let timer = self.review_timer.get_or_insert_with(|| Box::pin(sleep(REVIEW_INTERVAL)));
            if timer.as_mut().poll(task).is_pending() {
                return;
            }

            let stream = &self.buffer.handler.stream;
            stream.calls.review(self.pending.running(), stream.member.parts.config.handler_stuck);
            self.review_timer = None;
        }
    }

    #[cold]
    fn cancel_given_up_calls(&mut self, callee: &mut dyn RecordCallee) {
        let stream = &self.buffer.handler.stream;

        if !stream.handling.uncancellable {
            self.pending.cancel_calls(callee.as_callee(), |job| stream.calls.to_cancel.names(job));
        }
    }

    /// Tells the operators whose records have no call any more, and stops listing those calls as stuck.
    #[cold]
    fn answer_cancel_requests(&self) {
        let stream = &self.buffer.handler.stream;
        stream.calls.review(self.pending.running(), stream.member.parts.config.handler_stuck);

        let running = Vec::from_iter(self.pending.running().map(|(job, _began)| job));
        stream.calls.to_cancel.end_all_but(&running);
    }

    /// Ends the running calls, and returns their records to the backlog without counting a failure.
    fn cancel_calls(&mut self) {
        for Cancelled { records: job, .. } in self.pending.cancel() {
            drop(FollowUp::new(&self.buffer.handler, job));
        }
    }
}

impl RecordDriver for Driver {
    fn poll(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()> {
        if Pin::new(&mut self.buffer.handler.dismissed).poll(task).is_ready() {
            self.cancel_calls();
            return Poll::Ready(());
        }

        self.buffer.handler.stream.calls.note_poll(task.waker());
        if !self.buffer.is_counted {
            self.buffer.is_counted = true;
            self.buffer.backlog().count_drivers(1);
        }

        self.review_calls(task);
        self.pending.register(task.waker());

        let has_cancel_requests = self.buffer.handler.stream.calls.to_cancel.has_any();
        if has_cancel_requests {
            self.cancel_given_up_calls(callee);
        }

        let has_more = self.turns.poll(task).is_ready() && self.work(callee, task.waker());
        if !has_more {
            self.buffer.rest(task);
            self.pending.rest();
        } else if self.buffer.slice_ends == NO_SLICE {
            // Between time slices the runtime serves its timers and sockets, which a plain wake-up would
            // postpone.
            let _ = pin!(tokio::task::yield_now()).poll(task);
        } else {
            task.waker().wake_by_ref();
        }

        if has_cancel_requests {
            self.answer_cancel_requests();
        }

        // This poll may have begun the first call that needs a review.
        if self.review_timer.is_none() {
            self.review_calls(task);
        }
        self.pending.timer.interrupt();

        // A call in `ctx.wait` cannot be reviewed. The driver stays busy, so that the call counts as one that
        // blocks.
        if !callee.is_waiting() {
            self.buffer.handler.stream.calls.set_resting(self.pending.calls());
        }
        Poll::Pending
    }

    fn continue_calls(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) {
        if self.pending.calls() == 0 {
            return;
        }

        self.pending.register(task.waker());
        self.buffer.handler.stream.calls.set_busy(self.pending.timer.now(), self.pending.calls());

        // A call that keeps waking itself must not keep the thread.
        for _ in 0..self.pending.calls() {
            let Some(polled) = self.pending.poll_next(callee) else { break };
            if let Poll::Ready((job, PendingOutcome::Answer(result))) = polled {
                self.buffer.answered(&mut Some(job), result);
            }

            if self.pending.is_held_up(callee) {
                break;
            }
        }

        self.buffer.flush();
        self.pending.timer.interrupt();
        if !callee.is_waiting() {
            self.buffer.handler.stream.calls.set_resting(self.pending.calls());
        }
    }
}

/// Decides on the records whose calls end with the handler.
///
/// Suppose that the offsets 7, 8 and 9 are running, and the call with 8 panics. Only 8 meets the failure
/// policy, and the other two return to the backlog without a failure. If no call is known as the cause, all
/// three are reported as suspects, because the policy could otherwise skip a good record.
impl Drop for Driver {
    fn drop(&mut self) {
        for (job, result) in self.pending.take_last_results() {
            self.buffer.answered(&mut Some(job), result);
        }

        let current = self.current.take().map(|job| Cancelled { records: job, blame: Blame::Cause });
        let calls = Vec::from_iter(current.into_iter().chain(self.pending.cancel()));

        self.buffer.handler.is_ended_by_record = Ending::current().is_of_other_stream();

        for Cancelled { records: job, blame } in calls {
            let isolation = &self.buffer.handler.stream.handling.isolation;
            let blame = isolation.note_cancelled(&job.record.first_record(), blame);

            // Such a record has a backoff now or after its next interruption, so the stream needs no delay.
            let has_backoff = matches!(blame, Blame::Cause | Blame::Interrupted | Blame::InterruptedAgain);
            self.buffer.handler.is_ended_by_record |= has_backoff;

            let follow_up = FollowUp::new(&self.buffer.handler, job);
            match blame {
                Blame::Cause => follow_up.failed(None),
                Blame::Suspect | Blame::IndirectSuspect => follow_up.interrupted(),
                Blame::InterruptedAgain => follow_up.interrupted_again(),
                Blame::Interrupted | Blame::NotCause => drop(follow_up),
            }
        }

        self.buffer.flush();
        self.buffer.backlog().count_drivers(-isize::from(self.buffer.is_counted));

        let calls = &self.buffer.handler.stream.calls;
        calls.set_resting(0);
        // A review without calls clears the overdue ones.
        calls.review(std::iter::empty(), Duration::ZERO);
    }
}
