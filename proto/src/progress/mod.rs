//! The rule for what a claim may commit, as one state machine.
//!
//! ```text
//! ── stored ──┤── output unstored ──┤── deferred or open ──┤── in handlers ──▶
//!          settled               finished                acked
//! ```
//!
//! - All that an *attempt* has emitted, deferred and acknowledged stands or falls with it. An attempt that has failed can
//!   add nothing.
//! - Output is *staged* until it may be written, and then *released*. Without transactions that is when its attempt
//!   succeeds. With transactions, all inputs up to its own must have finished too.
//! - A released record holds commits at the position that was finished before its release. That may be before its
//!   input, because one record can summarise a batch or all deferred inputs.
//! - A *cut* hands the released records to a transaction, with the position before which they are exactly the output.
//! - A *replay* delivers finished records again, and drops their output.
//! - A record that is *given up* is not delivered again. Its dead letter or retry is its output.
//! - A *total* is output that may be the result of several inputs, so that none of them is at fault if it is rejected.
//!
//! The caller may report acknowledgements late, as long as [`Progress::advance`] precedes every other call. A handler that
//! neither emits nor defers therefore never needs the machine.

mod attempts;
mod given_up;
#[cfg(test)]
mod model;
mod released;
mod staging;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::mem::take;
use std::ops::Range;

pub use attempts::Attempt;
use attempts::EndedAttempts;
pub use given_up::{GivenUp, Omission};
pub use released::Released;
use staging::{Role, Staging};

/// The bytes that the machine and the writer need to track one output record.
const OVERHEAD: usize = 64;

/// Why output is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// A commit may have passed the input.
    Acknowledged,
    /// The attempt that received the input has failed or was cancelled.
    AttemptEnded,
}

/// Who acts for a partition's actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// The running call, with a record or a flush. Its actions take effect if it succeeds.
    Call,
    /// A timer, another message or another thread. Its actions take effect at once.
    Other,
}

/// Released records for the writer.
#[derive(Debug, Default)]
pub struct Taken {
    /// The numbers of the records.
    pub numbers: Range<u64>,
    /// The encoded records.
    pub blocks: Vec<Vec<u8>>,
}

/// What the running call of a partition's actor has done for other records than its own, and anything after that.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Action {
    /// A record, and its input if it has one.
    Emit(Option<i64>, Role, Vec<u8>),
    Receipt(i64),
}

/// The positions of a claim with transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Cuts {
    /// The inputs before this position have released their output.
    released: i64,
    /// The position of the last cut.
    cut: i64,
    /// A cut has taken output since the last commit.
    has_output: bool,
    /// The inputs before this position are replayed.
    replayed: i64,
    /// A position that holds until an input has finished. That input had staged a record when a receipt arrived, and the
    /// record may be its own result or that of the acknowledged inputs.
    tie: Option<(i64, i64)>,
}

/// The progress of one claim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Progress {
    acked: i64,
    ended: EndedAttempts,
    given_up: GivenUp,
    /// The first and the last deferred offset before `acked`.
    deferred: Option<(i64, i64)>,
    /// The record of the running call, if the call has deferred it.
    deferring: Option<i64>,
    /// Pulled records that wait for their acknowledgement.
    open: BTreeSet<i64>,
    /// With transactions: where the acknowledgements end that wait for an earlier one. A cut may fall at each.
    closed: BTreeSet<i64>,
    actions: Vec<Action>,
    /// The inputs whose output counts as a total, although it was emitted for them alone. See [`Self::is_total`].
    summarising: BTreeSet<i64>,
    /// With transactions: output without an input, which waits for the next receipt.
    unbound: Vec<Vec<u8>>,
    /// The memory of the records in `actions` and `unbound`.
    waiting_bytes: usize,
    staging: Staging,
    released: Released,
    cuts: Option<Cuts>,
}

/// Starts and restarts.
impl Progress {
    /// A claim without transactions. A negative position means that it has none yet.
    pub fn at(position: i64) -> Self {
        Self { acked: position, ..Self::default() }
    }

    /// Makes the claim commit in transactions, from its acknowledged position on.
    pub fn transact(&mut self) {
        let at = self.acked;
        self.cuts = Some(Cuts { released: at, cut: at, has_output: false, replayed: at, tie: None });
    }

    /// A new claim at the settled position, or with transactions at the `committed` one.
    pub fn renewed(&self, committed: i64) -> Self {
        let mut renewed = Self::at(if self.cuts.is_some() { committed } else { self.settled() });
        if self.cuts.is_some() {
            renewed.transact();
        }
        renewed.inherit(&self.given_up);
        renewed
    }

    /// Takes over what an earlier claim has given up, except for the dead letters that are lost with it.
    pub fn inherit(&mut self, earlier: &GivenUp) {
        self.given_up = earlier.without_letters_from(self.acked);
    }

    /// Moves to a position at which the same offsets may hold other records.
    pub fn reset(&mut self, position: i64) {
        self.given_up = GivenUp::default();
        self.summarising.clear();
        self.restart(position);
        self.released.hold_at(position);
        if self.cuts.is_some() {
            self.transact();
        }
        self.release(position);
    }

    /// Drops all that a partition's actor has not finished. Its successor starts at the new acknowledged position.
    pub fn actor_ended(&mut self) {
        self.take_unbound();
        self.restart(self.finished().max(self.replayed()));
    }

    /// With transactions: delivers from `offset` on, but skips nothing that is not finished.
    pub fn replay(&mut self, offset: i64) {
        let end = self.finished().max(self.replayed());
        if let Some(cuts) = &mut self.cuts {
            cuts.replayed = cuts.released;
            self.restart(offset.min(end));
        }
    }

    fn restart(&mut self, position: i64) {
        self.drop_attempts(i64::MIN..i64::MAX);
        (self.acked, self.deferred) = (position, None);
        self.open.clear();
        self.closed.clear();
        self.cuts.iter_mut().for_each(|it| it.tie = None);
    }
}

/// What handlers do.
impl Progress {
    /// Stages output for the record at `input`, which `attempt` has received.
    ///
    /// # Errors
    /// Refuses output that no commit would wait for, or that could repeat the output of another attempt.
    #[inline]
    pub fn emit(
        &mut self,
        input: i64,
        attempt: Attempt,
        caller: impl FnOnce() -> Caller,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), Refusal> {
        self.emit_as(Role::Result, input, attempt, caller, encode)
    }

    /// Like [`emit`](Self::emit), for output that is the result of other records too.
    ///
    /// # Errors
    /// Those of `emit`.
    pub fn emit_total(
        &mut self,
        input: i64,
        attempt: Attempt,
        caller: impl FnOnce() -> Caller,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), Refusal> {
        self.emit_as(Role::Total, input, attempt, caller, encode)
    }

    #[inline]
    fn emit_as(
        &mut self,
        mut role: Role,
        input: i64,
        attempt: Attempt,
        caller: impl FnOnce() -> Caller,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), Refusal> {
        let is_deferred = input < self.acked && !self.open.contains(&input);
        if self.is_cut_after(input) || (is_deferred && (input < self.finished() || !self.open.is_empty())) {
            return Err(Refusal::Acknowledged);
        }
        if self.ended.contains(input, attempt) {
            return Err(Refusal::AttemptEnded);
        }
        if input < self.replayed() {
            return Ok(());
        }

        if is_deferred && self.deferred.is_some_and(|(first, last)| first < last) {
            role = Role::Total;
        }

        let must_wait = if is_deferred { caller() == Caller::Call } else { !self.actions.is_empty() };
        if must_wait {
            self.postpone(Some(input), role, encode);
        } else {
            self.staging.stage(input, role, encode);
            if is_deferred {
                self.release(self.finished());
            }
        }
        Ok(())
    }

    /// Stages output of a partition's actor that has no input. It belongs to the records of the next receipt or flush.
    pub fn emit_unbound(&mut self, caller: Caller, encode: impl FnOnce(&mut Vec<u8>)) {
        if caller == Caller::Call {
            return self.postpone(None, Role::Total, encode);
        }
        let mut record = Vec::new();
        encode(&mut record);
        self.stage_unbound(self.acked - 1, record);
        self.release(self.finished());
    }

    /// Keeps the record at `offset` unfinished until a receipt or a flush.
    #[inline]
    pub fn defer(&mut self, offset: i64, attempt: Attempt) {
        match () {
            () if self.ended.contains(offset, attempt) => {}
            () if offset >= self.acked => self.deferring = Some(offset),
            () => self.extend_deferral(offset),
        }
    }

    /// Finishes the deferred records up to and including `offset`, which `attempt` has deferred.
    pub fn receipt(&mut self, offset: i64, attempt: Attempt, caller: Caller) {
        if self.ended.contains(offset, attempt) {
            return;
        }
        if caller == Caller::Call || offset >= self.acked {
            return self.actions.push(Action::Receipt(offset));
        }
        let held = self.finished();
        self.end_deferral(offset);
        self.release(held);
    }

    /// Applies a successful flush, which finishes all deferred records unless it `keeps_open`.
    pub fn flushed(&mut self, keeps_open: bool) {
        let held = self.finished();
        self.apply_actions(self.acked - 1);
        if !keeps_open && let Some((_, last)) = self.deferred {
            self.end_deferral(last);
        }
        if !keeps_open && let Some(cuts) = &mut self.cuts {
            cuts.tie = None;
        }
        self.release(held);
    }

    /// Keeps pulled records unfinished until they are [closed](Self::close). Call this before they are passed.
    pub fn open(&mut self, offsets: impl IntoIterator<Item = i64>) {
        self.open.extend(offsets);
    }

    /// Finishes the open records among these, which `attempt` has received. Returns their number.
    pub fn close(&mut self, offsets: Range<i64>, attempt: Attempt) -> usize {
        let (held, before) = (self.finished(), self.open.len());
        if !self.ended.contains(offsets.start, attempt) {
            self.succeed(offsets.clone());
            while let Some(&offset) = self.open.range(offsets.clone()).next() {
                self.open.remove(&offset);
            }
            // more ends than staged records would divide nothing
            if self.cuts.is_some()
                && offsets.end <= self.acked
                && self.closed.len() < self.staging.memory() / OVERHEAD
            {
                self.closed.insert(offsets.end);
            }
            while let Some(&end) = self.closed.first().filter(|end| **end <= self.finished()) {
                self.closed.remove(&end);
                self.release_before(end, held);
            }
            self.release(held);
        }
        before - self.open.len()
    }

    /// Releases the output of all inputs before `offset`, even of unfinished ones, because a commit names that offset.
    pub fn declare_finished(&mut self, offset: i64) {
        let held = self.finished();
        if held < offset {
            self.apply_actions(offset - 1);
            self.bind(offset - 1, offset <= self.replayed());
            self.open = self.open.split_off(&offset);
            self.release_before(offset, held);
            self.release(held);
        }
    }
}

/// How attempts end.
impl Progress {
    /// Every record before `next` has succeeded, is given up, or is open.
    #[inline]
    pub fn advance(&mut self, next: i64) {
        if next <= self.acked {
            return;
        }
        let is_quiet = self.actions.is_empty() && self.staging.is_empty();
        match &mut self.deferred {
            // behind a deferred record, such a call finishes and releases nothing
            Some((_, last)) if is_quiet => {
                (*last, self.acked) = (self.deferring.take().unwrap_or(*last), next);
            }
            _ => self.advance_to(next),
        }
    }

    fn advance_to(&mut self, next: i64) {
        let held = self.finished();
        if !self.actions.is_empty() {
            self.apply_actions(next - 1);
        }
        if let Some(offset) = self.deferring.take() {
            self.extend_deferral(offset);
        }
        self.acked = next;
        if !self.unbound.is_empty() && self.deferred.is_none() {
            self.bind(next - 1, next <= self.replayed());
        }
        self.release(held);
    }

    /// The attempts at these inputs have succeeded, perhaps before earlier ones.
    #[inline]
    pub fn succeed(&mut self, inputs: Range<i64>) {
        if self.cuts.is_none() {
            self.release_inputs(inputs, self.finished());
        } else if self.finished() < inputs.start {
            self.staging.sort();
        }
    }

    /// The attempts at these unacknowledged inputs have failed, or the inputs will be delivered again.
    pub fn fail(&mut self, inputs: Range<i64>) {
        if !inputs.is_empty() {
            self.drop_attempts(inputs);
            self.ended.forget_before(self.finished());
            self.release(self.finished());
        }
    }

    /// Keeps the record at `offset` from being delivered again.
    pub fn give_up(&mut self, offset: i64, omission: Omission) {
        self.given_up.insert(offset, omission, self.finished(), true);
    }

    /// Keeps a fetched record from being delivered at all.
    pub fn exclude(&mut self, offset: i64, epoch: Option<i32>) {
        let omission = Omission { next: offset + 1, epoch, has_staged_letter: false };
        self.given_up.insert(offset, omission, self.finished(), false);
    }

    /// Gives up the unacknowledged record at `input`, whose output is this dead letter or retry.
    ///
    /// # Errors
    /// Refuses the letter if a commit that names its offset has passed the record.
    pub fn stage_letter(&mut self, input: i64, epoch: Option<i32>, letter: &[u8]) -> Result<(), Refusal> {
        if self.is_cut_after(input) {
            return Err(Refusal::Acknowledged);
        }
        if input >= self.replayed() {
            self.staging.stage_letter(input, letter);
            self.succeed(input..input + 1);
        }
        self.give_up(input, Omission { next: input + 1, epoch, has_staged_letter: true });
        Ok(())
    }

    /// The offset after the record at `offset`, if that is given up. A record of another leader epoch has replaced it.
    pub fn omits(&mut self, offset: i64, epoch: Option<i32>) -> Option<i64> {
        self.given_up.confirm(offset, epoch)
    }

    fn drop_attempts(&mut self, inputs: Range<i64>) {
        self.take_actions();
        self.deferring = None;
        self.staging.discard(inputs.clone(), |input| self.given_up.contains(input));
        self.ended.insert(inputs);
    }
}

/// What the writer and the transactor do.
impl Progress {
    /// Hands over the released records before the number `end`, or all. With transactions this is a cut, and `end` must come
    /// from [`Released::group_of`] or [`Released::group_after`].
    pub fn take(&mut self, end: Option<u64>) -> Taken {
        let (numbers, bytes) = self.released.take(end);
        if let Some(cuts) = &mut self.cuts {
            cuts.cut = self.released.position_of(numbers.end).unwrap_or(cuts.released);
            cuts.has_output |= !numbers.is_empty();
        }
        Taken { numbers, blocks: self.staging.take(bytes) }
    }

    /// The brokers have stored the records with these numbers. Returns the inputs of the letters among them.
    pub fn stored(&mut self, numbers: impl Iterator<Item = u64>) -> Vec<i64> {
        let letters = self.released.stored(numbers);
        if self.cuts.is_none() {
            letters.iter().for_each(|input| self.given_up.letter_stored(*input));
        }
        letters
    }

    /// The transaction with the last cut has committed.
    pub fn committed(&mut self) {
        self.cuts.iter_mut().for_each(|it| it.has_output = false);
    }
}

/// Questions.
impl Progress {
    /// The first offset that is not handled or pulled.
    #[inline]
    pub fn acked(&self) -> i64 {
        self.acked
    }

    /// The first offset that is not handled, or is deferred or open.
    #[inline]
    pub fn finished(&self) -> i64 {
        let finished = self.first_unfinished();
        match &self.cuts {
            Some(Cuts { tie: Some((position, input)), .. }) if finished <= *input => *position,
            _ => finished,
        }
    }

    #[inline]
    fn first_unfinished(&self) -> i64 {
        let first = self.deferred.map(|(first, _)| first).or_else(|| self.open.first().copied());
        first.map_or(self.acked, |first| first.min(self.acked))
    }

    /// The first offset that is not finished or whose output is not stored. Without transactions, a commit stores it.
    pub fn settled(&self) -> i64 {
        self.released.holds().map_or(self.finished(), |held| held.min(self.finished()))
    }

    /// With transactions, the offset that a commit stores.
    pub fn last_cut(&self) -> Option<i64> {
        self.cuts.map(|it| it.cut)
    }

    /// Whether a cut has gone to a transaction since the commit at `committed`. Unless that transaction commits, the claim
    /// must be [renewed](Self::renewed).
    pub fn is_cut_since(&self, committed: i64) -> bool {
        self.cuts.is_some_and(|it| it.cut != committed || it.has_output)
    }

    /// Whether finished records or their output wait for a transaction.
    pub fn is_ahead_of(&self, committed: i64) -> bool {
        self.cuts
            .is_some_and(|it| it.released > committed || it.has_output || self.released.holds().is_some())
    }

    /// Whether a transaction may already have the offset after `input`, so that further output would miss it.
    #[inline]
    pub fn is_cut_after(&self, input: i64) -> bool {
        self.cuts.as_ref().is_some_and(|it| (it.replayed..it.released).contains(&input))
    }

    /// The position before which delivered records are replayed.
    #[inline]
    pub fn replayed(&self) -> i64 {
        self.cuts.as_ref().map_or(i64::MIN, |it| it.replayed)
    }

    /// Whether a commit of the offset after these would pass no other unsettled record, and take no later one's output.
    pub fn is_next(&self, offsets: &Range<i64>) -> bool {
        let settled = self.settled();
        offsets.contains(&settled)
            && self.cuts.is_none_or(|it| it.released == settled && self.released.holds().is_none())
    }

    /// Whether records wait for a receipt or a flush.
    #[inline]
    pub fn is_deferring(&self) -> bool {
        self.deferred.is_some() || self.deferring.is_some() || self.is_tied()
    }

    /// Whether receipts have no effect until a later record has finished.
    #[inline]
    pub fn is_tied(&self) -> bool {
        self.finished() < self.first_unfinished()
    }

    /// Whether the next acknowledgement should be reported at once, because output or a receipt may wait for it.
    #[inline]
    pub fn awaits_ack(&self) -> bool {
        self.staged_memory() > 0 || !self.actions.is_empty()
    }

    /// Whether the running call has settled what a partition's actor holds in memory: it has acknowledged a receipt, or has
    /// emitted the result of deferred records. If the call fails, that is undone here, but not in the actor.
    pub fn call_has_closed_window(&self) -> bool {
        self.actions.iter().any(|action| match action {
            Action::Receipt(_) => true,
            Action::Emit(..) => self.deferred.is_some() && self.is_for_deferred_records(action),
        })
    }

    /// Whether the released record with this number may be the result of several inputs. With records 0 to 8 deferred,
    /// that holds for:
    ///
    /// - output without an input, and that of [`emit_total`](Self::emit_total);
    /// - output that a timer or a later call emits for one of them, such as record 8;
    /// - output that the call of record 9 emits for 9, if it also acknowledges any of them and emits no other total.
    pub fn is_total(&self, number: u64) -> bool {
        let is_letter = self.released.letters().contains_key(&number);
        let may_summarise =
            self.released.input_of(number).is_some_and(|input| self.summarising.contains(&input));

        self.released.was_emitted_as_total(number) || (may_summarise && !is_letter)
    }

    /// The first input whose staged output another input has overtaken.
    pub fn first_overtaken(&self) -> Option<i64> {
        self.staging.first_overtaken()
    }

    /// The attempt to which a record belongs that is delivered now.
    #[inline]
    pub fn attempt(&self) -> Attempt {
        self.ended.next()
    }

    /// The pulled records that wait for their acknowledgement.
    #[inline]
    pub fn open_records(&self) -> &BTreeSet<i64> {
        &self.open
    }

    /// The records that are not delivered again.
    pub fn given_up(&self) -> &GivenUp {
        &self.given_up
    }

    /// The released output that is not stored yet.
    #[inline]
    pub fn released(&self) -> &Released {
        &self.released
    }

    /// The memory of the output that is not released.
    #[inline]
    pub fn staged_memory(&self) -> usize {
        self.staging.memory() + self.waiting_bytes
    }
}

impl Progress {
    fn postpone(&mut self, input: Option<i64>, role: Role, encode: impl FnOnce(&mut Vec<u8>)) {
        let mut record = Vec::new();
        encode(&mut record);
        self.waiting_bytes += record.len() + OVERHEAD;
        self.actions.push(Action::Emit(input, role, record));
    }

    fn take_actions(&mut self) -> Vec<Action> {
        for action in &self.actions {
            if let Action::Emit(.., record) = action {
                self.waiting_bytes -= record.len() + OVERHEAD;
            }
        }
        take(&mut self.actions)
    }

    fn take_unbound(&mut self) -> Vec<Vec<u8>> {
        self.waiting_bytes -= self.unbound.iter().map(|record| record.len() + OVERHEAD).sum::<usize>();
        take(&mut self.unbound)
    }

    /// Lets the actions of the running call stand. `last` is the last record that the actor has handled.
    fn apply_actions(&mut self, last: i64) {
        if last >= self.acked && self.call_may_have_emitted_total_as_its_own() {
            self.summarising = self.summarising.split_off(&self.settled());
            self.summarising.insert(last);
        }

        for action in self.take_actions() {
            match action {
                Action::Emit(Some(input), role, record) => {
                    self.staging.stage(input, role, |out| out.extend(record));
                }
                Action::Emit(None, _, record) => self.stage_unbound(last, record),
                Action::Receipt(offset) => self.end_deferral(offset),
            }
        }
    }

    /// Whether the running call acknowledges deferred records, and has emitted nothing for them.
    fn call_may_have_emitted_total_as_its_own(&self) -> bool {
        let Some((first_deferred, _)) = self.deferred else { return false };

        let is_their_receipt =
            |action: &Action| matches!(action, Action::Receipt(last) if *last >= first_deferred);
        self.actions.iter().any(is_their_receipt)
            && !self.actions.iter().any(|action| self.is_for_deferred_records(action))
    }

    fn is_for_deferred_records(&self, action: &Action) -> bool {
        matches!(action, Action::Emit(input, ..) if input.is_none_or(|input| input < self.acked))
    }

    fn stage_unbound(&mut self, last: i64, record: Vec<u8>) {
        if self.cuts.is_some() {
            self.waiting_bytes += record.len() + OVERHEAD;
            self.unbound.push(record);
        } else {
            self.staging.stage(last, Role::Total, |out| out.extend(record));
        }
    }

    /// Makes the output without an input that of `input`.
    fn bind(&mut self, input: i64, is_replayed: bool) {
        for record in self.take_unbound().into_iter().filter(|_| !is_replayed) {
            self.staging.stage(input, Role::Total, |out| out.extend(record));
        }
    }

    fn extend_deferral(&mut self, offset: i64) {
        let (first, last) = self.deferred.unwrap_or((offset, offset));
        self.deferred = Some((first.min(offset), last.max(offset)));
    }

    fn end_deferral(&mut self, offset: i64) {
        if self.deferred.map(|(first, _)| first).or(self.deferring).is_none_or(|first| offset < first) {
            return;
        }
        let held = self.finished();
        if !self.unbound.is_empty() {
            self.bind(offset, offset < self.replayed());
        } else if let Some(cuts) = &mut self.cuts {
            cuts.tie = self.staging.last_input(|it| !self.given_up.contains(it)).map(|input| (held, input));
        }
        self.deferring.take_if(|running| *running <= offset);
        self.deferred = self.deferred.filter(|(_, last)| offset < *last).map(|(_, last)| (offset + 1, last));
    }

    /// Releases all output that may be written now. `held` was the finished position before the last change.
    #[inline]
    fn release(&mut self, held: i64) {
        if !self.unbound.is_empty() && !self.is_deferring() && self.acked >= 0 {
            self.bind(self.acked - 1, self.acked < self.replayed());
        }
        let is_in_order = self.cuts.is_some() || !self.open.is_empty();
        self.release_before(if is_in_order { self.finished() } else { self.acked }, held);
    }

    #[inline]
    fn release_before(&mut self, position: i64, mut held: i64) {
        if let Some(cuts) = &mut self.cuts {
            (held, cuts.released) = (cuts.released, cuts.released.max(position));
        }
        self.release_inputs(i64::MIN..position, held);
    }

    #[inline]
    fn release_inputs(&mut self, inputs: Range<i64>, held: i64) {
        self.staging.release(inputs, |record| self.released.push(record, held));
    }
}
