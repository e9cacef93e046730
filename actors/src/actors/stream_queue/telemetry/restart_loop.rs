//! Tracks handlers that cannot be created, or that end right after they start. No record is at fault, so no
//! failure policy applies: the handler is restarted indefinitely, and only this report shows that the stream
//! is not consuming.

use std::time::SystemTime;

use kafka_troupe_proto::health::GRACE;
use tokio::time::Instant;

use crate::actors::stream_queue::errors::panicking::Ending;
use crate::base::clock;

/// A handler that keeps ending without handling any record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub(crate) struct HandlerEnding {
    /// When the handler first ended.
    pub(crate) since: SystemTime,
    /// How many times the handler has ended.
    pub(crate) times: u32,
    /// The most recent cause, as far as it is known.
    pub(crate) why: String,
    /// The handler is an actor of the application that has ended, so only a new actor helps.
    pub(crate) awaits_actor: bool,
}

impl HandlerEnding {
    /// Whether the first end was [`GRACE`] ago, from when health reports a failure.
    fn is_overdue(&self) -> bool {
        clock::now().duration_since(self.since).is_ok_and(|lasted| lasted >= GRACE)
    }
}

/// The creation of a handler.
#[derive(Clone, Copy)]
struct Creation {
    at: Instant,
    /// The stream's count of records at that time.
    delivered: u64,
}

impl Creation {
    /// Whether the handler has survived for [`GRACE`] or handled a record, given the stream's current count.
    fn has_done_well(self, delivered: u64) -> bool {
        self.at.elapsed() >= GRACE || delivered != self.delivered
    }
}

/// The restart history of a stream's handler.
#[derive(Default)]
pub(crate) struct Endings {
    /// `None` between the end of a handler and the creation of the next.
    current: Option<Creation>,
    /// Why the current handler could not be created.
    cause: Option<String>,
    /// That cause is the end of the application's actor.
    has_lost_actor: bool,
    last: Option<HandlerEnding>,
    /// The last end came [`GRACE`] or more after the first.
    has_ended_overdue: bool,
}

impl Endings {
    /// Notes that a handler was created, or that its factory panicked with this text.
    pub(crate) fn note_creation(&mut self, delivered: u64, panic: Option<String>) {
        self.current = Some(Creation { at: Instant::now(), delivered });
        self.cause = panic.map(|panic| format!("the handler factory panicked: {panic}"));
        self.has_lost_actor = false;
    }

    /// Notes that a handler was created without a panic.
    pub(crate) fn note_creation_without_panic(&mut self, delivered: u64) {
        self.note_creation(delivered, None);
    }

    /// Notes that the handler that was just created will end, because the application's actor has.
    pub(crate) fn actor_lost(&mut self, why: String) {
        self.cause = Some(why);
        self.has_lost_actor = true;
    }

    /// Notes that the handler ended with no record at fault.
    pub(crate) fn ended(&mut self, delivered: u64, ending: &Ending) {
        let ended = self.current.take();
        if ended.is_some_and(|handler| handler.has_done_well(delivered)) {
            self.last = None;
        }

        let known_cause = self.cause.take().or_else(|| ending.describe_panic());
        let why = known_cause.unwrap_or_else(|| "the handler panicked or stopped".to_owned());

        let last = self.last.get_or_insert_with(|| HandlerEnding {
            since: clock::now(),
            times: 0,
            why: String::new(),
            awaits_actor: false,
        });
        last.times = last.times.saturating_add(1);
        last.why = why;
        last.awaits_actor = self.has_lost_actor;
        self.has_ended_overdue = last.is_overdue();
    }

    /// Notes that the handler ended because of a record, whose retries are reported instead.
    pub(crate) fn ended_by_record(&mut self) {
        self.last = None;
    }

    /// Forgets the endings of an actor that the application has replaced.
    pub(crate) fn actor_replaced(&mut self) {
        self.cause = None;
        self.last = None;
    }

    /// The current restart loop, which is over once a handler survives for [`GRACE`] or handles a record.
    ///
    /// A running handler does not make a short loop overdue. If the handlers of an idle stream end at 0 s and
    /// 2 s, and the third runs, nothing is reported from 15 s on. If that one ends at 16 s, the loop is back.
    pub(crate) fn restart_loop(&self, delivered: u64) -> Option<HandlerEnding> {
        if self.current.is_some_and(|handler| handler.has_done_well(delivered)) {
            return None;
        }

        let last = self.last.as_ref()?;
        let is_running = self.current.is_some() && self.cause.is_none();
        if is_running && last.is_overdue() && !self.has_ended_overdue {
            return None;
        }

        Some(last.clone())
    }
}
