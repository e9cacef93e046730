//! Tracks handlers that cannot be created, or that end right after they start. No record is at fault, so no failure
//! policy applies: the handler is restarted indefinitely, and only this report shows that the stream is not consuming.

use std::time::SystemTime;

use kafka_troupe_proto::health::GRACE;
use tokio::time::Instant;

use super::panicking::Ending;
use crate::base::clock;

/// A handler that keeps ending without handling any record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HandlerEnding {
    /// When the handler first ended.
    pub since: SystemTime,
    /// How many times the handler has ended.
    pub times: u32,
    /// The most recent cause, as far as it is known.
    pub why: String,
    /// The handler is an actor of the application that has ended, so only a new actor helps.
    pub(crate) awaits_actor: bool,
}

/// The restart history of a stream's handler.
#[derive(Default)]
pub(crate) struct Endings {
    /// When the current handler was created, and the stream's record count at that time.
    made: Option<(Instant, u64)>,
    /// Why the current handler could not be created.
    cause: Option<String>,
    /// That cause is the end of the application's actor.
    has_lost_actor: bool,
    last: Option<HandlerEnding>,
}

impl Endings {
    /// Notes that a handler was created, or that its factory panicked with this text.
    pub(crate) fn made(&mut self, delivered: u64, panic: Option<String>) {
        self.made = Some((Instant::now(), delivered));
        self.cause = panic.map(|panic| format!("the handler factory panicked: {panic}"));
        self.has_lost_actor = false;
    }

    /// Notes that the handler that was just created will end, because the application's actor has.
    #[cfg(feature = "share")]
    pub(crate) fn actor_lost(&mut self, why: String) {
        self.cause = Some(why);
        self.has_lost_actor = true;
    }

    /// Notes that the handler ended with no record at fault.
    pub(crate) fn ended(&mut self, delivered: u64, ending: &Ending) {
        let did_well = |(at, before): (Instant, u64)| at.elapsed() >= GRACE || delivered != before;
        if self.made.take().is_some_and(did_well) {
            self.last = None;
        }
        let known = self.cause.take().or_else(|| ending.describe_panic());
        let why = known.unwrap_or_else(|| "the handler panicked or stopped".to_owned());
        let last = self.last.get_or_insert_with(|| HandlerEnding {
            since: clock::now(),
            times: 0,
            why: String::new(),
            awaits_actor: false,
        });
        (last.times, last.why) = (last.times.saturating_add(1), why);
        last.awaits_actor = self.has_lost_actor;
    }

    /// Forgets the endings of an actor that the application has replaced.
    pub(crate) fn actor_replaced(&mut self) {
        self.cause = None;
        self.last = None;
    }

    /// The current restart loop, which is over once a handler survives for [`GRACE`] or handles a record.
    pub(crate) fn now(&self, delivered: u64) -> Option<HandlerEnding> {
        let is_well = self.made.is_some_and(|(at, before)| at.elapsed() >= GRACE || delivered != before);
        self.last.clone().filter(|_| !is_well)
    }
}
