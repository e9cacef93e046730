//! Decides which call has caused the end of an actor. Every way to consume asks here.
//!
//! An actor's end cancels all its calls. Suppose that the records 5, 6 and 7 are running, and the call of 6
//! panics. If each counted as a failed attempt, the failure policy would give up 5 and 7 too. If none
//! counted, 6 would end every actor in turn.

use crate::actors::stream_queue::errors::panicking::Ending;

/// Where an actor has ended, from the view of one of its calls.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum EndSeen {
    InThisCall,
    InAnotherCall,
    /// Troupe was polling no call of the actor.
    Nowhere,
}

impl EndSeen {
    /// The view of a driver that is being dropped, and has only one call.
    pub(crate) fn by_only_call() -> Self {
        match Ending::current() {
            Ending::Panic(_) | Ending::Stop => Self::InThisCall,
            Ending::InOtherStream { .. } => Self::InAnotherCall,
            Ending::Unknown => Self::Nowhere,
        }
    }
}

/// Follows a driver that has several calls, to know in which of them its actor ends. A call is known by its
/// slot.
#[derive(Clone, Copy, Default)]
pub(crate) struct Witness {
    /// The call that was last begun or polled. `None` if it has no slot.
    latest: Option<usize>,
    /// That call is running now, or has stopped the actor. A panic leaves this set.
    is_inside: bool,
}

impl Witness {
    /// Notes that a call is about to be begun or polled.
    #[inline(always)]
    pub(crate) fn enter(&mut self, slot: Option<usize>) {
        *self = Self { latest: slot, is_inside: true };
    }

    /// Notes that the actor runs on, outside any call.
    #[inline(always)]
    pub(crate) fn leave(&mut self) {
        self.is_inside = false;
    }

    /// Notes that the latest call has told the actor to stop.
    pub(crate) fn note_stop(&mut self) {
        self.is_inside = true;
    }

    /// The view of the call in `slot`, while the driver is being dropped.
    pub(crate) fn end_seen_by(&self, slot: usize) -> EndSeen {
        if self.is_inside && self.is_latest(slot) {
            EndSeen::InThisCall
        } else if self.is_inside || Ending::current().is_of_other_stream() {
            EndSeen::InAnotherCall
        } else {
            EndSeen::Nowhere
        }
    }

    /// Whether no other call has run after the one in `slot`.
    pub(crate) fn is_latest(&self, slot: usize) -> bool {
        self.latest == Some(slot)
    }
}

/// How much Troupe knows of a call that has not answered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallView {
    /// The actor has not received the record.
    NotBegun,
    /// Troupe polls the call, and so sees a panic or a `ctx.stop()` inside it.
    Polled,
    /// Actix polls the call, as with `send_to`, `ActorResponse` or `AtomicResponse`.
    Hidden,
    /// The call's record is a suspect of an earlier end, and the actor has had no other call since this one
    /// began.
    Alone { is_polled: bool },
}

/// What else may have ended the actor.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OtherCauses {
    /// Troupe has created the actor, which has no other call, and has run none after this one.
    None,
    /// Troupe has created the actor, which has other calls.
    Calls,
    /// The actor also serves other streams and the application's messages.
    Application,
}

/// Whether a call has caused the end of its actor. Only a [`Cause`](Self::Cause) uses up a retry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Blame {
    Cause,
    /// The end may have happened inside the call, so the record's next call runs alone.
    Suspect,
    /// The end has happened outside the call, which may still have led to it, for example by `ctx.spawn`. The
    /// record becomes a suspect only if that keeps happening, so that an actor that reconnects by stopping
    /// stays concurrent.
    IndirectSuspect,
    /// A supervised or attached actor has ended outside all its calls. That never uses up a retry, because
    /// the application's messages may have caused it. The record waits as after a transient error, so that
    /// other partitions go on. It runs alone if that keeps happening.
    Interrupted,
    /// Such an end has cancelled a call of this record before, so the record waits even for a replacement of
    /// the actor.
    InterruptedAgain,
    NotCause,
}

/// The reason that the log and the status give for a call that is [interrupted](Blame::Interrupted).
pub(crate) const INTERRUPTED: &str = "the actor has ended while this record's call was pending, but outside \
                                      that call, which uses up no retry; if the record is the cause, do its \
                                      work inside the response";

impl Blame {
    pub(crate) fn of(call: CallView, end: EndSeen, other_causes: OtherCauses) -> Self {
        match (call, end, other_causes) {
            (CallView::NotBegun, ..) | (_, EndSeen::InAnotherCall, _) => Self::NotCause,
            (_, EndSeen::InThisCall, _) => Self::Cause,
            (
                CallView::Polled | CallView::Alone { is_polled: true },
                EndSeen::Nowhere,
                OtherCauses::Application,
            ) => Self::Interrupted,
            (CallView::Alone { .. }, EndSeen::Nowhere, _) | (_, EndSeen::Nowhere, OtherCauses::None) => {
                Self::Cause
            }
            (CallView::Hidden, EndSeen::Nowhere, _) => Self::Suspect,
            (CallView::Polled, EndSeen::Nowhere, OtherCauses::Calls) => Self::IndirectSuspect,
        }
    }
}
