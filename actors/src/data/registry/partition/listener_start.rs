//! What the application has said about where a partition starts, above all through its rebalance listener.
//!
//! A partition is claimed even if the listener is late, so that a valid committed offset can be used. An
//! offset reset must wait, because it could pass records that the listener wants. The listener is still
//! loading the offset 40 from a database, and nothing is committed. A reset to the log's end at 100 would
//! pass the records 40 to 99.
//!
//! If the application has declared that it stores offsets, even a committed offset must wait. Suppose that it
//! is 100, and that the listener is loading 70. A handler that stored record 100 would take 70 to 99 for
//! repeats.

use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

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
    /// Only the application commits, so a missing or invalid committed offset says nothing about its
    /// progress.
    has_manual_commits: bool,
    /// The stored position at which the partition starts without the listener.
    position: Option<i64>,
    /// No input from this offset on has had output from an earlier owner, or a total from this one.
    output_end: AtomicI64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    answer: ListenerAnswer,
    /// What the offset reset chose when it first had to wait.
    postponed_reset: Option<i64>,
    /// The application has sought through the member's handle or its stream.
    is_overruled: bool,
    /// The application has supplied a start offset above 0, which it has therefore probably stored.
    has_supplied_offset: bool,
    /// The stored offset, if the partition has started at the lower committed one instead.
    unused_offset: Option<i64>,
    /// Output may be lost, unless the first emit is for an input before this offset.
    risks_output_from: Option<i64>,
    /// The partition is halted until the listener's actor has answered.
    is_required: bool,
    /// The offset to which the member has moved the partition on its way to the start offset.
    step: Option<i64>,
}

impl ListenerStart {
    /// Creates the start of a partition whose listener has not replied yet.
    pub(crate) fn awaited(listener: &'static str, has_manual_commits: bool, position: Option<i64>) -> Self {
        let state = State { answer: ListenerAnswer::Awaited, ..State::default() };
        Self { listener, has_manual_commits, position, output_end: 0.into(), state: state.into() }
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

    /// Notes a seek through the member's handle. It stands for the answer of a listener that is late or has
    /// failed.
    pub(crate) fn sought_by_application(&self) {
        let mut state = lock(&self.state);
        state.is_overruled = true;
        if state.answer != ListenerAnswer::NoSeek {
            state.answer = ListenerAnswer::Sought;
        }
    }

    pub(super) fn is_overruled(&self) -> bool {
        lock(&self.state).is_overruled
    }

    pub(super) fn has_manual_commits(&self) -> bool {
        self.has_manual_commits
    }

    pub(super) fn note_supplied_offset(&self) {
        lock(&self.state).has_supplied_offset = true;
    }

    pub(crate) fn has_supplied_offset(&self) -> bool {
        lock(&self.state).has_supplied_offset
    }

    pub(super) fn note_unused_offset(&self, offset: i64) {
        lock(&self.state).unused_offset = Some(offset);
    }

    /// The application's stored offset, if the partition has started before it.
    pub(crate) fn unused_offset(&self) -> Option<i64> {
        lock(&self.state).unused_offset
    }

    /// Notes that the inputs before `offset` may have had output.
    pub(crate) fn note_output_before(&self, offset: i64) {
        self.output_end.fetch_max(offset, SeqCst);
    }

    pub(crate) fn note_step(&self, offset: i64) {
        lock(&self.state).step = Some(offset);
    }

    pub(super) fn step(&self) -> Option<i64> {
        lock(&self.state).step
    }

    pub(super) fn output_end(&self) -> i64 {
        self.output_end.load(SeqCst)
    }

    pub(super) fn note_risk_to_output(&self, from_input: i64) {
        lock(&self.state).risks_output_from = Some(from_input);
    }

    /// Whether an emit for `input` shows that earlier output may be lost. Only the first emit after the start
    /// can.
    pub(crate) fn shows_risk_to_output(&self, input: i64) -> bool {
        lock(&self.state).risks_output_from.take().is_some_and(|from_input| input >= from_input)
    }

    /// Notes that the partition waits for the listener. Returns `false` if that has answered already.
    pub(crate) fn require_answer(&self) -> bool {
        let mut state = lock(&self.state);
        state.is_required = !matches!(state.answer, ListenerAnswer::NoSeek | ListenerAnswer::Sought);
        state.is_required
    }

    pub(crate) fn is_required(&self) -> bool {
        lock(&self.state).is_required
    }

    /// The name of the listener's type, for messages.
    pub(crate) fn listener(&self) -> &'static str {
        self.listener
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
                "the offset reset could skip records, because rebalance listener {listener} has panicked or \
                 stopped before it chose the start; restart the process, or seek"
            )),
        }
    }
}
