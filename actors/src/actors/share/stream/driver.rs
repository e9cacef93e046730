//! Takes records from the backlog and calls the handler, on the handler's thread.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context as Task, Poll, Waker};
use std::time::Duration;

use kafka_troupe_proto::kafka::share_fetch::Ack;
use kafka_troupe_proto::share::LockId;
use tokio::task::coop::has_budget_remaining;
use tokio::time::{Sleep, sleep};

use super::Life;
use super::aftermath::Aftermath;
use crate::actors::share::backlog::{Backlog, Done, Job, Run, Work};
use crate::actors::stream_queue::{Outcome, Part, Pending, RecordCallee, RecordDriver};
use crate::base::clock;
use crate::data::record::{HandlerResult, Record};

/// How many steps run before the handler's mailbox is served.
const STEPS_PER_POLL: u32 = 256;
/// How long a driver keeps taken and finished records to itself.
const TURN: Duration = Duration::from_millis(2);
/// How often the running calls are checked for stuck ones.
const REVIEW: Duration = Duration::from_secs(1);

pub(super) struct Driver {
    pending: Pending<Job>,
    /// The record whose call is being made.
    current: Option<Job>,
    /// The lock and the offset of the last pending call, if that has stopped the handler.
    stopper: Option<(LockId, i64)>,
    desk: Desk,
    review: Option<Pin<Box<Sleep>>>,
}

/// The records that a driver has taken or finished, but that are not with its handler.
struct Desk {
    life: Life,
    run: Option<Run>,
    done: Vec<Done>,
    /// On the lease's clock.
    turn_ends: u64,
    /// Ends the turn while all places are taken.
    alarm: Option<Pin<Box<Sleep>>>,
    /// The handler has started, and counts in the backlog.
    is_counted: bool,
}

impl Desk {
    fn backlog(&self) -> &Backlog {
        &self.life.stream.member.backlog
    }

    #[inline]
    fn next_job(&mut self, free: usize, waker: &Waker) -> Option<Job> {
        loop {
            if let Some(run) = &mut self.run
                && let Some(raw) = run.records.pop_front()
            {
                return Some(Job { record: Record::new(Arc::clone(&run.batch), raw), history: None });
            }
            if let Some(retry) = self.take(free, waker)? {
                return Some(retry);
            }
        }
    }

    /// Takes more work, if there is any. A retry is returned.
    fn take(&mut self, free: usize, waker: &Waker) -> Option<Option<Job>> {
        let stream = &self.life.stream;
        match self.backlog().take(stream.index, free, waker)? {
            Work::New(run) => stream.calls.turn_to(&self.run.insert(run).lock),
            Work::Again(job) if self.backlog().stop_of(&job).is_none() => {
                self.backlog().finish_job(&job, Ack::Release);
            }
            Work::Again(job) => {
                stream.calls.turn_to(&job.locked().lock);
                return Some(Some(job));
            }
        }
        Some(None)
    }

    /// Empties `place`. The usual record is not moved, because a copy of freshly written memory stalls the processor.
    #[inline(always)]
    fn answered(&mut self, place: &mut Option<Job>, result: HandlerResult) {
        let Some(job) = place else { return };
        let output = job.locked().end_call(job.record.offset());
        if result.is_ok() && output.is_empty() {
            self.finish(job, Ack::Accept);
            *place = None;
        }
        let Some(job) = place.take() else { return };
        match result {
            Ok(()) => Aftermath::new(&self.life, job).succeeded(output),
            Err(error) => {
                Aftermath::new(&self.life, job).failed(Some(&error));
                // the failure may hold back the rest of the run
                self.clear();
            }
        }
    }

    #[inline]
    fn finish(&mut self, job: &Job, ack: Ack) {
        let (lock, offsets, bytes) = (&job.locked().lock, job.offsets(), job.record.size());
        match self.done.last_mut() {
            _ if job.history.is_some() => self.backlog().finish_job(job, ack),
            Some(last)
                if last.offsets.end == offsets.start && last.ack == ack && Arc::ptr_eq(&last.lock, lock) =>
            {
                (last.offsets.end, last.bytes) = (offsets.end, last.bytes + bytes);
            }
            _ => self.done.push(Done { lock: Arc::clone(lock), offsets, ack, bytes }),
        }
    }

    /// Reports the finished records, and returns the others for any stream to take.
    fn clear(&mut self) {
        let backlog = &self.life.stream.member.backlog;
        if !self.done.is_empty() {
            backlog.finish(self.done.drain(..));
        }
        if let Some(run) = self.run.take().filter(|run| !run.records.is_empty()) {
            backlog.put_back(Work::New(run));
        }
        (self.turn_ends, self.alarm) = (0, None);
    }

    /// Waits for calls. Brief ones keep the turn, or each of them would wake the fetcher's thread.
    fn rest(&mut self, task: &mut Task<'_>) {
        let has_more = self.run.as_ref().is_some_and(|run| !run.records.is_empty());
        if !has_more || self.alarm.get_or_insert_with(|| Box::pin(sleep(TURN))).as_mut().poll(task).is_ready()
        {
            self.clear();
        }
    }
}

impl Driver {
    pub(super) fn new(life: Life) -> Self {
        let pending = Pending::new(&life.stream.handling);
        let desk = Desk { life, run: None, done: Vec::new(), turn_ends: 0, alarm: None, is_counted: false };
        Self { pending, current: None, stopper: None, desk, review: None }
    }

    /// Polls a call or begins one. Returns `false` if there is nothing to do.
    #[inline]
    fn step(&mut self, callee: &mut dyn RecordCallee, waker: &Waker) -> bool {
        // calls that keep waking themselves must not keep free places empty
        let polled = self.pending.poll_next(callee);
        let has_polled = polled.is_some();
        if let Some(Poll::Ready((job, Outcome::Answer(result)))) = polled {
            self.desk.answered(&mut Some(job), result);
        }
        let free = self.desk.life.stream.member.window - self.pending.calls();
        let is_overdue = has_polled && self.pending.timer.now() >= self.desk.turn_ends;
        if free == 0 || is_overdue || callee.is_waiting() {
            return has_polled;
        }
        self.current = self.desk.next_job(free, waker);
        let Some(job) = &self.current else { return has_polled };
        let now = self.pending.timer.now();
        if !job.locked().lock.is_open_at(now) {
            self.desk.finish(job, Ack::Release);
            self.current = None;
            return true;
        }
        self.desk.life.stream.calls.begin(job.record.offset(), now);
        let place = (job.locked().lock.id, job.record.offset());
        match callee.call_with(&job.record, self.pending.traced()) {
            Ok(answer) => {
                if let Some(result) = self.pending.continue_in_place(&mut self.current, answer, callee) {
                    self.pending.timer.end_at_once();
                    self.desk.answered(&mut self.current, result);
                } else {
                    self.stopper = callee.is_stopping().then_some(place);
                }
            }
            Err(error) => {
                self.pending.timer.interrupt();
                self.desk.answered(&mut self.current, Err(error));
            }
        }
        true
    }

    /// Runs steps for at most one turn. Returns whether more are ready.
    fn work(&mut self, callee: &mut dyn RecordCallee, waker: &Waker) -> bool {
        let now = self.pending.timer.now();
        self.desk.life.stream.calls.set_busy(now, self.pending.calls());
        if now >= self.desk.turn_ends {
            self.desk.clear();
            self.desk.turn_ends = now + clock::nanos(TURN);
        }
        for _ in 0..STEPS_PER_POLL {
            if !self.step(callee, waker) {
                return false;
            }
            // nothing polls the driver while the handler is in `ctx.wait` or is stopping
            if callee.is_waiting() || self.pending.timer.now() >= self.desk.turn_ends {
                self.desk.clear();
                break;
            }
            if !has_budget_remaining() {
                break;
            }
        }
        true
    }

    fn review(&mut self, task: &mut Task<'_>) {
        while (self.review.is_some() || self.pending.calls() > 0)
            && self.review.get_or_insert_with(|| Box::pin(sleep(REVIEW))).as_mut().poll(task).is_ready()
        {
            let stream = &self.desk.life.stream;
            stream.calls.review(self.pending.running(), stream.member.parts.config.handler_stuck);
            self.review = None;
        }
    }
}

impl RecordDriver for Driver {
    fn poll(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()> {
        if Pin::new(&mut self.desk.life.dismissed).poll(task).is_ready() {
            self.pending.cancel().into_iter().for_each(|(job, _)| drop(Aftermath::new(&self.desk.life, job)));
            return Poll::Ready(());
        }
        if !std::mem::replace(&mut self.desk.is_counted, true) {
            self.desk.backlog().count_drivers(1);
        }
        self.review(task);
        self.pending.register(task.waker());
        match self.work(callee, task.waker()) {
            // between turns the runtime serves its timers and sockets, which a plain wake-up would postpone
            true if self.desk.turn_ends == 0 => _ = pin!(tokio::task::yield_now()).poll(task),
            true => task.waker().wake_by_ref(),
            false => {
                self.desk.rest(task);
                self.pending.rest();
            }
        }
        if self.review.is_none() {
            self.review(task);
        }
        self.pending.timer.interrupt();
        // a call in `ctx.wait` cannot be reviewed, and counts as one that blocks
        if !callee.is_waiting() {
            self.desk.life.stream.calls.set_busy(0, self.pending.calls());
        }
        Poll::Pending
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let current = self.current.take().map(|job| (job, Part::Cause));
        let calls = Vec::from_iter(current.into_iter().chain(self.pending.cancel()));
        let is_stopper = |job: &Job| self.stopper == Some((job.locked().lock.id, job.record.offset()));
        let cause = calls.iter().position(|(job, part)| *part == Part::Cause || is_stopper(job));
        self.desk.life.is_explained = cause.is_some();
        for (at, (job, _)) in calls.into_iter().enumerate() {
            // dropping an aftermath returns its record to the backlog
            let aftermath = Aftermath::new(&self.desk.life, job);
            match cause {
                Some(cause) if cause == at => aftermath.failed(None),
                Some(_) => {}
                None => aftermath.interrupted(),
            }
        }
        self.desk.clear();
        self.desk.backlog().count_drivers(-isize::from(self.desk.is_counted));
        let calls = &self.desk.life.stream.calls;
        calls.set_busy(0, 0);
        calls.review(std::iter::empty(), Duration::ZERO);
    }
}
