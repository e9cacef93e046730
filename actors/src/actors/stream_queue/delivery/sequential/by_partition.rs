//! Handles several partitions of a stream at once, each through a sequential [`Driver`].
//!
//! A *place* is one such driver. It asks the stream for turns like any other, and the stream gives a
//! partition to one place at a time. Each partition therefore has one call at a time in this stream, even
//! while a call of its earlier claim still hangs.

use std::cell::RefCell;
use std::mem::{swap, take};
use std::rc::Rc;
use std::task::{Context as Task, Poll, ready};

use kafka_troupe_proto::kafka::compression::Decompressor;
use tokio::task::coop::has_budget_remaining;

use super::callee::{CallOrDecodeError, ChunkCallee, step_record};
use super::records::{RecordCallee, RecordDriver};
use super::waiting::WaitingFailures;
use super::{Driver, DriverState, RECORDS_PER_POLL};
use crate::actors::stream_queue::delivery::handler::{Callee, OwnCall};
use crate::actors::stream_queue::delivery::in_flight::Slots;
use crate::actors::stream_queue::delivery::outbound;
use crate::actors::stream_queue::delivery::parts::DriverParts;
use crate::actors::stream_queue::delivery::reader::{ChunkReader, ReadStep};
use crate::actors::stream_queue::shared_actor::blame::{Blame, Witness};
use crate::actors::stream_queue::turns::turn::OwnTurns;
use crate::actors::stream_queue::{HandlerGone, StreamHandling};
use crate::data::record::HandlerResult;

/// Delivers a stream's records to one instance of its handler, which has records of up to `max_places`
/// partitions at once.
pub(crate) struct ByPartitionDriver {
    /// What a new place is made of. The tally is lent to the place that is being polled.
    parts: DriverParts,
    /// Lent to the place that is being polled, so that its buffers do not grow with the places.
    decompressor: Decompressor,
    failures: Rc<RefCell<WaitingFailures>>,
    places: Slots<Driver>,
    max_places: usize,
    /// How many places wait for a turn. Another place is added only when none does.
    free_places: usize,
    /// Knows each call by its place.
    witness: Witness,
    /// Lets the thread's other tasks run, because the stream can only hold back one place at a time.
    own_turns: OwnTurns,
    has_stream_ended: bool,
}

impl ByPartitionDriver {
    pub(crate) fn new(mut parts: DriverParts, max_places: usize) -> Self {
        let failures = WaitingFailures::inheriting(take(&mut parts.known_failures));

        Self {
            decompressor: parts.options.decompressor(),
            parts,
            failures: Rc::new(RefCell::new(failures)),
            places: Slots::default(),
            max_places,
            free_places: 0,
            witness: Witness::default(),
            own_turns: OwnTurns::default(),
            has_stream_ended: false,
        }
    }

    #[cold]
    fn add_place(&mut self) {
        let mut driver = Driver::new(self.parts.for_sibling());
        driver.waiting_failures = Rc::clone(&self.failures);
        driver.reports_end = false;

        let place = self.places.insert(driver);
        self.places.poll_soon(place);
        self.free_places += 1;
    }

    /// Polls one place for at most `left` steps.
    fn poll_place(&mut self, place: usize, left: &mut u32, callee: &mut dyn RecordCallee) -> PlaceState {
        let (driver, waker) = self.places.get_mut(place);
        let was_free = matches!(driver.state, DriverState::Asking(_));

        swap(&mut driver.decompressor, &mut self.decompressor);
        swap(&mut driver.commit_tally, &mut self.parts.commit_tally);
        outbound::expect_call(waker);

        let witness_before = self.witness;
        let left_before = *left;
        self.witness.enter(Some(place));

        let polled = driver.poll_within(left, &mut SurvivingDecoder(callee), &mut Task::from_waker(waker));

        self.witness.leave();

        // A free place that gets no turn takes one step, and makes no call.
        if was_free && left_before - *left == 1 {
            self.witness = witness_before;
        }

        swap(&mut driver.decompressor, &mut self.decompressor);
        swap(&mut driver.commit_tally, &mut self.parts.commit_tally);

        // The stream must halt its partitions before another record starts, so the thread's other tasks run
        // first.
        if take(&mut driver.has_stopped_stream) {
            self.own_turns = OwnTurns::default();
        }

        let is_free = matches!(driver.state, DriverState::Asking(_));
        self.free_places = self.free_places + usize::from(is_free) - usize::from(was_free);

        match polled {
            Poll::Ready(()) => PlaceState::StreamEnded,
            Poll::Pending if is_free => PlaceState::Free,
            Poll::Pending => PlaceState::InTurn,
        }
    }
}

/// What a place does after it has been polled.
#[derive(PartialEq, Eq)]
enum PlaceState {
    InTurn,
    /// It has asked the stream for a turn.
    Free,
    StreamEnded,
}

impl RecordDriver for ByPartitionDriver {
    fn poll(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()> {
        self.witness.leave();
        ready!(self.own_turns.poll(task));

        self.places.register(task.waker());
        let _calls_start_together = outbound::Batching::begin();

        let mut left = RECORDS_PER_POLL;
        while left > 0 {
            if self.free_places == 0 && self.places.len() < self.max_places {
                self.add_place();
            }

            let Some(place) = self.places.next_woken() else { return Poll::Pending };
            let state = self.poll_place(place, &mut left, callee);

            let is_waiting = callee.is_waiting();
            if is_waiting && callee.is_stopping() {
                self.witness.note_stop();
            }

            match state {
                PlaceState::InTurn => {}
                // The handler's mailbox is served between two turns.
                PlaceState::Free => break,
                PlaceState::StreamEnded => {
                    self.has_stream_ended = true;
                    return Poll::Ready(());
                }
            }

            // Deliver nothing while the handler is in `ctx.wait` or is stopping. Without tokio's budget,
            // every timer and socket would be pending.
            if is_waiting || !has_budget_remaining() {
                break;
            }
        }

        task.waker().wake_by_ref();
        Poll::Pending
    }
}

impl Drop for ByPartitionDriver {
    /// Tells the handler's next instance about the record that has ended this one, and those that have failed
    /// before. The cancelled calls of other partitions count as no attempts.
    fn drop(&mut self) {
        // A call that has answered just before the end may have caused it, and so counts here.
        let calls = self.places.iter().filter(|(_, driver)| driver.is_handling()).count();
        for place in Vec::from_iter(self.places.iter().map(|(place, _)| place)) {
            self.places.get_mut(place).0.apply_last_result();
        }

        let places = take(&mut self.places);

        let mut failed = Vec::from_iter(self.failures.borrow().unresolved());
        for (place, driver) in places.into_values() {
            let is_only_call = calls == 1 && self.witness.is_latest(place);
            let blame = driver.blame(self.witness.end_seen_by(place), is_only_call);
            let Some(failure) = driver.failure_at_end(blame) else { continue };

            // The log names the first failure as the cause.
            let position = if blame == Blame::Cause { 0 } else { failed.len() };
            failed.insert(position, failure);
        }

        if !self.has_stream_ended {
            self.parts.queue.do_send(HandlerGone::new(self.parts.instance, failed));
        }
    }
}

/// A handler whose decoder may panic without ending it, because that would cancel the calls of all other
/// partitions.
struct SurvivingDecoder<'a>(&'a mut dyn RecordCallee);

impl Callee for SurvivingDecoder<'_> {
    fn is_waiting(&self) -> bool {
        self.0.is_waiting()
    }

    fn is_stopping(&self) -> bool {
        self.0.is_stopping()
    }

    fn poll_own(&mut self, call: &mut OwnCall, task: &mut Task<'_>) -> Poll<HandlerResult> {
        self.0.poll_own(call, task)
    }

    fn drop_call_in_place(&mut self) {
        self.0.drop_call_in_place();
    }
}

impl ChunkCallee for SurvivingDecoder<'_> {
    fn step(
        &mut self,
        reader: &mut ChunkReader,
        decompressor: &mut Decompressor,
        wrapped: Option<&StreamHandling>,
    ) -> ReadStep<CallOrDecodeError> {
        step_record(reader, decompressor, &mut |record| self.0.call_with(&record, wrapped))
    }

    /// The fast path serves calls that end at once, which gain nothing from this driver.
    fn read_fast_path(&mut self, _: &mut Driver, _: &mut u32, _: &mut Task<'_>) -> Poll<()> {
        Poll::Ready(())
    }
}
