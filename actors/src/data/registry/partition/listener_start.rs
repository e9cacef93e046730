//! What the rebalance listener has said about where a partition starts.
//!
//! A partition is claimed even if the listener is late, so that a valid committed offset can be used. An offset reset
//! must wait, because it could pass records that the listener wants. The listener is still loading the offset 40 from a
//! database, and nothing is committed. A reset to the log's end at 100 would pass the records 40 to 99.

use std::sync::Mutex;

use crate::base::sync::lock;

/// How far the listener has got with one start of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ListenerAnswer {
    /// The member has no listener, or the listener has replied without a seek.
    #[default]
    NoSeek,
    /// The listener has not replied yet.
    Awaited,
    /// The listener has panicked or stopped.
    Failed,
    /// The listener has sought this offset after the partition had started, and the claim has not moved yet.
    Seeking(i64),
    /// The listener has chosen the position.
    Sought,
}

/// One start of a partition. All copies of the claim share it with the listener's message.
#[derive(Debug, Default)]
pub(crate) struct ListenerStart {
    /// The name of the listener's type, for messages.
    listener: &'static str,
    /// Only the application commits, so a missing or invalid committed offset says nothing about its progress.
    has_manual_commits: bool,
    /// The stored position at which the partition starts without the listener.
    position: Option<i64>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    answer: ListenerAnswer,
    /// What the offset reset chose when it first had to wait.
    postponed_reset: Option<i64>,
}

impl ListenerStart {
    /// Creates the start of a partition whose listener has not replied yet.
    pub(crate) fn awaited(listener: &'static str, has_manual_commits: bool, position: Option<i64>) -> Self {
        let state = State { answer: ListenerAnswer::Awaited, postponed_reset: None };
        Self { listener, has_manual_commits, position, state: state.into() }
    }

    pub(crate) fn answer(&self) -> ListenerAnswer {
        lock(&self.state).answer
    }

    pub(crate) fn set_answer(&self, answer: ListenerAnswer) {
        lock(&self.state).answer = answer;
    }

    /// Sets the answer, unless it is no longer `expected`.
    pub(crate) fn replace_answer(&self, expected: ListenerAnswer, answer: ListenerAnswer) {
        let mut state = lock(&self.state);
        if state.answer == expected {
            state.answer = answer;
        }
    }

    /// Notes a seek through the member's handle. It stands for the answer of a listener that is late or has failed.
    pub(crate) fn sought_by_application(&self) {
        let mut state = lock(&self.state);
        if state.answer != ListenerAnswer::NoSeek {
            state.answer = ListenerAnswer::Sought;
        }
    }

    /// Whether the partition has moved from its stored position, or from having none, to `position`.
    fn has_moved_to(&self, position: i64) -> bool {
        match self.position {
            Some(stored) => stored != position,
            None => position >= 0,
        }
    }

    /// Makes an offset reset from `old` to `new` wait for the listener, if it must. Returns the reason.
    pub(crate) fn postpone_reset(&self, old: i64, new: i64, skips_records: bool) -> Option<String> {
        if !skips_records && !self.has_manual_commits {
            return None;
        }

        let why = self.why_reset_waits(old)?;
        lock(&self.state).postponed_reset.get_or_insert(new);
        Some(why)
    }

    /// The offset that a reset from `old` chose before it was postponed.
    pub(crate) fn postponed_reset(&self, old: i64) -> Option<i64> {
        if self.has_moved_to(old) { None } else { lock(&self.state).postponed_reset }
    }

    /// Why a reset from `old` cannot proceed yet, if the listener may still choose another position.
    pub(crate) fn why_reset_waits(&self, old: i64) -> Option<String> {
        if self.has_moved_to(old) {
            return None;
        }

        let listener = self.listener;
        match self.answer() {
            ListenerAnswer::NoSeek | ListenerAnswer::Sought => None,
            ListenerAnswer::Awaited | ListenerAnswer::Seeking(_) => Some(format!(
                "the offset reset waits for rebalance listener {listener}, which may still choose the start"
            )),
            ListenerAnswer::Failed => Some(format!(
                "the offset reset could skip records, because rebalance listener {listener} has panicked or stopped \
                 before it chose the start; restart the process, or seek"
            )),
        }
    }
}
