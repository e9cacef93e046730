//! The rule for what a claim may commit, as one state machine: a commit passes a consumed record only when a
//! crash could lose none of its results.
//!
//! ## The path of one record
//!
//! An *input* is a consumed record, identified by its offset. *Output* is what a handler emits to other
//! topics.
//!
//! 1. The handler is called with input 4. Each such call is an *attempt*.
//! 2. It [emits](Progress::emit) output, which is only *staged*. If the attempt [fails](Progress::fail), that
//!    output is dropped, because the retry will emit it again.
//! 3. The attempt [succeeds](Progress::advance). That *releases* the output, which the writer
//!    [takes](Progress::take).
//! 4. The brokers have [stored](Progress::stored) it. Only now may offset 5 be committed.
//!
//! ## Three positions
//!
//! ```text
//! ── stored ──┤── output unstored ──┤── kept by the application ──┤── in handlers ──▶
//!          settled               finished                       acked
//! ```
//!
//! Suppose that records 0 to 9 are handled, the application keeps 7 to 9 in a buffer, and the brokers have
//! not yet stored what record 4 emitted. Then `acked` is 10, `finished` is 7 and `settled` is 4. A commit
//! stores 4, because after a crash only a redelivery can bring back the output of 4 and the results of 7 to
//! 9.
//!
//! The caller may report acknowledgements late, as long as [`Progress::advance`] precedes every other call. A
//! handler that neither emits nor keeps records therefore never needs the machine.
//!
//! ## Features
//!
//! Each feature has an `impl` block of its own below, which defines its terms.
//!
//! | Feature | Changes the path, because | Terms |
//! |---|---|---|
//! | The failure policy | A record may end without a success | given up, letter |
//! | Pulled records | A record is acknowledged later, in any order | open |
//! | An actor that buffers | A record finishes after its call, and may share its output with others | deferred, receipt, total, unbound |
//! | Transactions | Output and offset commit together | cut, replay |
//! | Durable state (`seals.rs`) | The state's changes commit with them | seal |

mod attempts;
mod cuts;
mod dropped;
mod given_up;
#[cfg(test)]
mod model;
mod postponed;
mod questions;
mod released;
mod seals;
mod staging;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::Range;

pub use attempts::Attempt;
use attempts::EndedAttempts;
use cuts::{CommitBarrier, Cuts};
use dropped::Dropped;
pub(crate) use given_up::GivenUp;
pub use given_up::Omission;
use postponed::{Action, Postponed};
pub(crate) use released::Released;
pub(crate) use seals::Seals;
use staging::{Role, Staging};

/// The bytes that the machine and the writer need to track one output record.
const RECORD_OVERHEAD: usize = 64;

const ALL_OFFSETS: Range<i64> = i64::MIN..i64::MAX;

/// The end of the replay in a claim without transactions, which no offset precedes.
const NO_REPLAY: i64 = i64::MIN;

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

/// The offsets of the first and the last record that wait for a receipt or a flush.
///
/// Those in between need no list, because a receipt acknowledges every record up to its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Deferred {
    first: i64,
    last: i64,
}

/// The progress of one claim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Progress {
    /// Every record before this position has succeeded, is given up, or is open.
    acked: i64,
    ended: EndedAttempts,
    given_up: GivenUp,
    /// The deferred records whose calls have succeeded. They lie before `acked`, except under [`Self::hold`].
    deferred: Option<Deferred>,
    /// The record of the running call, if the call has deferred it. It joins `deferred` when the call
    /// succeeds.
    deferring: Option<i64>,
    /// Pulled records that wait for their acknowledgement.
    open: BTreeSet<i64>,
    /// With transactions: the ends of the acknowledged ranges that wait for an earlier open record.
    ///
    /// If `10..20` and `20..30` are acknowledged while 0 is open, this holds 20 and 30. Once 0 is
    /// acknowledged, each range releases its output separately, so that a cut may fall between them.
    closed_ends: BTreeSet<i64>,
    postponed: Postponed,
    /// The inputs whose output counts as a total, although it was emitted for them alone. See
    /// [`Self::is_total`].
    inputs_with_totals: BTreeSet<i64>,
    staging: Staging,
    released: Released,
    dropped: Dropped,
    /// `None` without transactions.
    cuts: Option<Cuts>,
}

/// The path of every record.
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

    #[inline]
    fn emit_as(
        &mut self,
        mut role: Role,
        input: i64,
        attempt: Attempt,
        caller: impl FnOnce() -> Caller,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), Refusal> {
        if self.is_cut_after(input) {
            return Err(Refusal::Acknowledged);
        }

        // An acknowledged record may only emit while a deferral keeps commits before it, and pulled records
        // are never deferred. Otherwise record 5 could emit after the commit of offset 6, and a crash would
        // lose that output.
        let is_acknowledged = input < self.acked && !self.open.contains(&input);
        if is_acknowledged && (input < self.finished() || !self.open.is_empty()) {
            return Err(Refusal::Acknowledged);
        }
        let is_deferred = is_acknowledged;

        if self.ended.contains(input, attempt) {
            return Err(Refusal::AttemptEnded);
        }
        if input < self.replayed() {
            return Ok(());
        }

        // With 0 to 8 deferred, what is emitted later for record 8 may be the sum of all nine.
        if is_deferred && self.deferred.is_some_and(|deferred| deferred.first < deferred.last) {
            role = Role::Total;
        }

        // What the call of record 9 emits for 8 must vanish if that call fails. Once one action of a call is
        // postponed, its further output queues behind that action, to keep their order.
        let must_wait = if is_deferred { caller() == Caller::Call } else { self.postponed.has_actions() };
        if must_wait {
            self.postponed.push_emit(Some(input), role, encode);
            return Ok(());
        }

        self.staging.stage(input, role, encode);
        if is_deferred {
            self.release(self.finished());
        }

        Ok(())
    }

    /// Every record before `next` has succeeded, is given up, or is open.
    #[inline]
    pub fn advance(&mut self, next: i64) {
        if next <= self.acked {
            return;
        }

        // The fast path of an actor that buffers: behind a deferred record, a call without output or receipts
        // finishes nothing and releases nothing.
        let has_only_deferred = !self.postponed.has_actions() && self.staging.is_empty();
        if has_only_deferred && let Some(deferred) = &mut self.deferred {
            if let Some(offset) = self.deferring.take() {
                deferred.last = offset;
            }
            self.acked = next;
            return;
        }

        self.advance_and_release(next);
    }

    fn advance_and_release(&mut self, next: i64) {
        let finished_before = self.finished();
        let last_input = next - 1;

        if self.postponed.has_actions() {
            self.apply_actions(last_input);
        }
        if let Some(offset) = self.deferring.take() {
            self.extend_deferral(offset);
        }
        self.acked = next;

        // Without deferred records, no receipt will come that the output could belong to.
        if self.postponed.has_unbound() && self.deferred.is_none() {
            self.bind_unbound(last_input, next <= self.replayed());
        }

        self.release(finished_before);
    }

    /// The attempts at these inputs have succeeded, perhaps before earlier ones.
    ///
    /// Record 6 succeeds while 5 is still running. Without transactions, its output is written at once. With
    /// them it waits for 5: a transaction with that output could only commit offset 5, so a crash would write
    /// it twice.
    #[inline]
    pub fn succeed(&mut self, inputs: Range<i64>) {
        if !self.is_transactional() {
            self.release_inputs(inputs, self.finished());
        } else if self.finished() < inputs.start {
            self.staging.sort();
        }
    }

    /// The attempts at these unacknowledged inputs have failed, or the inputs will be delivered again.
    pub fn fail(&mut self, inputs: Range<i64>) {
        if inputs.is_empty() {
            return;
        }

        self.drop_attempts(inputs);
        self.ended.forget_before(self.finished());
        self.release(self.finished());
    }

    /// Undoes what the attempts at these inputs have done, and refuses whatever they do later.
    fn drop_attempts(&mut self, inputs: Range<i64>) {
        self.dropped.add(self.postponed.take_actions().into_iter().filter_map(Action::into_record));
        self.deferring = None;

        // A record that is given up is not delivered again, so nothing would stage its dead letter a second
        // time.
        self.dropped.add(self.staging.discard(inputs.clone(), |input| self.given_up.contains(input)));

        // Nothing is delivered before a claim has a position, so its first reset has no attempt to remember.
        let has_position = self.acked >= 0;
        if has_position {
            self.ended.insert(inputs);
        }
    }

    /// Releases the output of all inputs before `offset`, even of unfinished ones, because a commit names
    /// that offset.
    ///
    /// The handler of record 5 emits, and then waits for its own commit of offset 6. That commit waits until
    /// the output is stored. If the output waited for the handler's success as usual, neither would ever end.
    pub fn declare_finished(&mut self, offset: i64) {
        let finished_before = self.finished();
        if offset <= finished_before {
            return;
        }

        let last_input = offset - 1;
        self.apply_actions(last_input);
        self.bind_unbound(last_input, offset <= self.replayed());
        self.open = self.open.split_off(&offset);

        self.release_before(offset, finished_before);
        self.release(finished_before);
    }

    /// Hands over the released records before the number `end`, or all. With transactions this is a cut, and
    /// `end` must come from [`Released::group_of`] or [`Released::group_after`].
    pub fn take(&mut self, end: Option<u64>) -> Taken {
        let taken = self.released.take(end);

        if let Some(cuts) = &mut self.cuts {
            // The first record that stays behind decides how far the transaction may commit.
            cuts.last_cut = self.released.position_of(taken.numbers.end).unwrap_or(cuts.released);
            cuts.has_uncommitted_output |= !taken.numbers.is_empty();
        }

        let blocks = self.staging.take(taken.bytes);
        Taken { numbers: taken.numbers, blocks }
    }

    /// The brokers have stored the records with these numbers. Returns the inputs of the letters among them.
    pub fn stored(&mut self, numbers: impl Iterator<Item = u64>) -> Vec<i64> {
        let letter_inputs = self.released.stored(numbers);

        // In a transaction, an abort can still take a stored letter back.
        if !self.is_transactional() {
            for input in &letter_inputs {
                self.given_up.letter_stored(*input);
            }
        }

        letter_inputs
    }
}

/// Releasing output.
///
/// Until it is stored, released output holds commits at the position that was finished before its release.
/// That may be before its input: the sum of records 0 to 6 is filed under 6, but holds commits at 0.
impl Progress {
    /// Releases all output that may be written now. Until it is stored, it holds commits at
    /// `finished_before`, the finished position before the change that has released it.
    #[inline]
    fn release(&mut self, finished_before: i64) {
        // Without deferred records, no receipt will come that the output could belong to.
        let has_position = self.acked >= 0;
        if self.postponed.has_unbound() && !self.is_deferring() && has_position {
            self.bind_unbound(self.acked - 1, self.acked < self.replayed());
        }

        // Without transactions, a deferred record's output need not wait for its receipt. That of an open
        // record must wait, because its attempt can still fail.
        let waits_for_finish = self.is_transactional() || !self.open.is_empty();
        let position = if waits_for_finish { self.finished() } else { self.acked };

        self.release_before(position, finished_before);
    }

    /// Releases the output of the inputs before `position`, as one group that no cut divides.
    #[inline]
    fn release_before(&mut self, position: i64, finished_before: i64) {
        let mut held_at = finished_before;
        if let Some(cuts) = &mut self.cuts {
            held_at = cuts.released;
            cuts.released = cuts.released.max(position);
        }

        self.release_inputs(ALL_OFFSETS.start..position, held_at);
    }

    #[inline]
    fn release_inputs(&mut self, inputs: Range<i64>, held_at: i64) {
        self.staging.release(inputs, |record| self.released.push(record, held_at));
    }
}

/// Starts and restarts.
impl Progress {
    /// A claim without transactions. A negative position means that it has none yet.
    pub fn at(position: i64) -> Self {
        Self { acked: position, ..Self::default() }
    }

    /// A new claim at the settled position, or with transactions at the `committed` one.
    ///
    /// An abort discards stored output too. So a claim that has settled 9 and committed 5 must deliver 5 to 8
    /// again.
    pub fn renewed(&self, committed: i64) -> Self {
        let position = if self.is_transactional() { committed } else { self.settled() };

        let mut renewed = Self::at(position);
        if self.is_transactional() {
            renewed.transact();
        }
        renewed.inherit(&self.given_up);
        renewed.released.seals = Seals::after(self.seals().committed());

        renewed
    }

    /// Moves to a position at which the same offsets may hold other records.
    pub fn reset(&mut self, position: i64) {
        self.given_up = GivenUp::default();
        self.inputs_with_totals.clear();
        self.restart(position);

        // Unstored output is still written, but the positions at which it held commits belong to the old log.
        self.released.hold_at(position);

        if self.is_transactional() {
            // If the open transaction has a seal and aborts, the claim must still be renewed.
            let has_uncommitted_output = self.seals().cut() != self.seals().committed();
            self.cuts = Some(Cuts { has_uncommitted_output, ..Cuts::at(position) });
        }
        self.release(position);
    }

    /// Drops all that a partition's actor has not finished. Its successor starts at the new acknowledged
    /// position.
    pub fn actor_ended(&mut self) {
        self.dropped.add(self.postponed.take_unbound());

        let first_unfinished = self.finished().max(self.replayed());
        self.restart(first_unfinished);
    }

    /// Ends every attempt, and expects deliveries from `position` on.
    fn restart(&mut self, position: i64) {
        self.drop_attempts(ALL_OFFSETS);

        self.acked = position;
        self.deferred = None;
        self.open.clear();
        self.closed_ends.clear();
        self.lift_barrier();
    }
}

/// The failure policy.
///
/// A record that is *given up* is not delivered again. Its output is its *letter*, if it has one: the copy
/// for a dead-letter or retry topic.
impl Progress {
    /// Keeps the record at `offset` from being delivered again.
    pub fn give_up(&mut self, offset: i64, omission: Omission) {
        self.given_up.insert_delivered(offset, omission, self.finished());
    }

    /// Keeps a fetched record from being delivered at all.
    pub fn exclude(&mut self, offset: i64, epoch: Option<i32>) {
        let omission = Omission { next: offset + 1, epoch, has_staged_letter: false };
        self.given_up.insert_excluded(offset, omission, self.finished());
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
            self.dropped.add(self.staging.stage_letter(input, letter));
            self.succeed(input..input + 1);
        }
        self.give_up(input, Omission { next: input + 1, epoch, has_staged_letter: true });

        Ok(())
    }

    /// The offset after the record at `offset`, if that record is given up.
    ///
    /// A record of another leader epoch has replaced the one that was given up, and is not omitted.
    pub fn omits(&mut self, offset: i64, epoch: Option<i32>) -> Option<i64> {
        self.given_up.confirm(offset, epoch)
    }

    /// Takes over what an earlier claim has given up, except for the dead letters that are lost with it.
    ///
    /// If the letter of record 8 was not stored, omitting 8 would lose it. It is delivered again instead.
    pub fn inherit(&mut self, earlier: &GivenUp) {
        self.given_up = earlier.without_letters_from(self.acked);
    }
}

/// Pulled records.
///
/// Such a record is *open* until the application acknowledges it, or while it holds it beyond its next pull.
impl Progress {
    /// Keeps pulled records unfinished until they are [closed](Self::close). Call this before
    /// [`advance`](Self::advance) passes them.
    pub fn open(&mut self, offsets: impl IntoIterator<Item = i64>) {
        self.open.extend(offsets);
    }

    /// Finishes the open records among these, which `attempt` has received. Returns their number.
    pub fn close(&mut self, offsets: Range<i64>, attempt: Attempt) -> usize {
        if self.ended.contains(offsets.start, attempt) {
            return 0;
        }

        let finished_before = self.finished();
        let open_before = self.open.len();

        self.succeed(offsets.clone());
        while let Some(&offset) = self.open.range(offsets.clone()).next() {
            self.open.remove(&offset);
        }

        if self.is_transactional() && offsets.end <= self.acked {
            // More ends than staged records would divide no output, and only cost memory.
            let most_staged_records = self.staging.memory() / RECORD_OVERHEAD;
            if self.closed_ends.len() < most_staged_records {
                self.closed_ends.insert(offsets.end);
            }
        }

        while let Some(&end) = self.closed_ends.first()
            && end <= self.finished()
        {
            self.closed_ends.remove(&end);
            self.release_before(end, finished_before);
        }
        self.release(finished_before);

        open_before - self.open.len()
    }
}

/// A partition's actor that buffers records.
///
/// The actor *defers* records 0 to 6, which keeps them unfinished although their calls succeed. A flush, or
/// the *receipt* of record 6, finishes them all. Like its output, what a call defers or acknowledges counts
/// only if it succeeds.
///
/// The actor may emit the sum of those records. Such output is a *total*: it may be the result of several
/// inputs, so none of them is at fault if it is rejected. Output that names no input is *unbound*, until it
/// is filed under the last record that it may belong to.
impl Progress {
    /// Keeps the record at `offset` unfinished until a receipt or a flush.
    #[inline]
    pub fn defer(&mut self, offset: i64, attempt: Attempt) {
        if self.ended.contains(offset, attempt) {
            return;
        }

        let is_call_running = offset >= self.acked;
        if is_call_running {
            self.deferring = Some(offset);
        } else {
            self.extend_deferral(offset);
        }
    }

    /// Finishes the deferred records up to and including `offset`, which `attempt` has deferred.
    pub fn receipt(&mut self, offset: i64, attempt: Attempt, caller: Caller) {
        if self.ended.contains(offset, attempt) {
            return;
        }

        // A receipt that the running call acknowledges, or that is for its record, counts only if that call
        // succeeds.
        if caller == Caller::Call || offset >= self.acked {
            self.postponed.push_receipt(offset);
            return;
        }

        let finished_before = self.finished();
        self.end_deferral(offset);
        self.release(finished_before);
    }

    /// Applies a successful flush, which finishes all deferred records unless it `keeps_open`.
    pub fn flushed(&mut self, keeps_open: bool) {
        let finished_before = self.finished();
        self.apply_actions(self.acked - 1);

        if !keeps_open {
            if let Some(deferred) = self.deferred {
                self.end_deferral(deferred.last);
            }
            self.lift_barrier();
        }

        self.release(finished_before);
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

    /// Stages output of a partition's actor that has no input. It belongs to the records of the next receipt
    /// or flush.
    pub fn emit_unbound(&mut self, caller: Caller, encode: impl FnOnce(&mut Vec<u8>)) {
        if caller == Caller::Call {
            self.postponed.push_emit(None, Role::Total, encode);
            return;
        }

        let mut record = Vec::new();
        encode(&mut record);

        self.stage_unbound(self.acked - 1, record);
        self.release(self.finished());
    }

    /// Lets the actions of the running call take effect. `last_input` is the last record that the actor has
    /// handled.
    fn apply_actions(&mut self, last_input: i64) {
        if last_input >= self.acked && self.call_may_have_emitted_total_as_its_own() {
            // The output of settled inputs is stored, so it can no longer be rejected.
            self.inputs_with_totals = self.inputs_with_totals.split_off(&self.settled());
            self.inputs_with_totals.insert(last_input);
        }

        for action in self.postponed.take_actions() {
            match action {
                Action::Emit { input: Some(input), role, record } => {
                    self.staging.stage(input, role, |buffer| buffer.extend(record));
                }
                Action::Emit { input: None, record, .. } => self.stage_unbound(last_input, record),
                Action::Receipt(offset) => self.end_deferral(offset),
            }
        }
    }

    /// Whether the running call acknowledges deferred records, and has emitted nothing for them. What it has
    /// emitted for its own record may then be their total.
    fn call_may_have_emitted_total_as_its_own(&self) -> bool {
        let Some(deferred) = self.deferred else { return false };

        let actions = self.postponed.actions();
        let is_their_receipt =
            |action: &Action| matches!(action, Action::Receipt(offset) if *offset >= deferred.first);

        actions.iter().any(is_their_receipt)
            && !actions.iter().any(|action| self.is_for_deferred_records(action))
    }

    /// Whether `action` emits output without an input, or for a record before that of the running call.
    fn is_for_deferred_records(&self, action: &Action) -> bool {
        matches!(action, Action::Emit { input, .. } if input.is_none_or(|input| input < self.acked))
    }

    /// Stages output without an input. With transactions it waits for the next receipt, so that the sum of 0
    /// to 6 is in the transaction that commits offset 7.
    fn stage_unbound(&mut self, last_input: i64, record: Vec<u8>) {
        if self.is_transactional() {
            self.postponed.push_unbound(record);
        } else {
            self.staging.stage(last_input, Role::Total, |buffer| buffer.extend(record));
        }
    }

    /// Files the output without an input under `input`, or drops it if that record `is_replayed`.
    fn bind_unbound(&mut self, input: i64, is_replayed: bool) {
        let records = self.postponed.take_unbound();
        if is_replayed {
            return self.dropped.add(records);
        }

        for record in records {
            self.staging.stage(input, Role::Total, |buffer| buffer.extend(record));
        }
    }

    fn extend_deferral(&mut self, offset: i64) {
        let deferred = self.deferred.get_or_insert(Deferred { first: offset, last: offset });

        deferred.first = deferred.first.min(offset);
        deferred.last = deferred.last.max(offset);
    }

    /// Finishes the deferred records up to and including `offset`.
    fn end_deferral(&mut self, offset: i64) {
        let first_deferred = self.deferred.map(|deferred| deferred.first).or(self.deferring);
        if first_deferred.is_none_or(|first| offset < first) {
            return;
        }

        // Output without an input is the result of these records. If there is none, the result may be among
        // the output of a later record, and their offsets must not be committed without that.
        let finished_before = self.finished();
        if self.postponed.has_unbound() {
            self.bind_unbound(offset, offset < self.replayed());
        } else if let Some(cuts) = &mut self.cuts {
            let last_with_output = self.staging.last_input(|input| !self.given_up.contains(input));
            cuts.barrier =
                last_with_output.map(|until_input| CommitBarrier { position: finished_before, until_input });
        }

        if self.deferring.is_some_and(|running| running <= offset) {
            self.deferring = None;
        }
        self.deferred = match self.deferred {
            Some(Deferred { last, .. }) if offset < last => Some(Deferred { first: offset + 1, last }),
            _ => None,
        };
    }

    fn lift_barrier(&mut self) {
        if let Some(cuts) = &mut self.cuts {
            cuts.barrier = None;
        }
    }
}

/// Transactions.
///
/// Output is released only when all inputs up to its own have finished. [`take`](Self::take) then makes a
/// *cut*: it hands released output to a transaction, with the position that this commits. A cut at 7 has all
/// the output of the inputs before 7, and none of later ones.
///
/// A *replay* delivers finished records again, to rebuild an actor's state, and drops their output.
impl Progress {
    /// Makes the claim commit in transactions, from its acknowledged position on.
    pub fn transact(&mut self) {
        self.cuts = Some(Cuts::at(self.acked));
    }

    /// The transaction with the last cut has committed.
    pub fn committed(&mut self) {
        if let Some(cuts) = &mut self.cuts {
            cuts.has_uncommitted_output = false;
            self.released.seals.commit();
        }
    }

    /// With transactions: delivers from `offset` on, but skips nothing that is not finished.
    ///
    /// An actor restores a snapshot of offset 3 while 7 is finished. It gets 3 to 6 again, and what it emits
    /// for them is dropped, because a transaction already has their output.
    pub fn replay(&mut self, offset: i64) {
        let first_unfinished = self.finished().max(self.replayed());

        if let Some(cuts) = &mut self.cuts {
            cuts.replayed = cuts.released;
            self.restart(offset.min(first_unfinished));
        }
    }
}
