//! A claim's output as the writer and the status see it: who writes it, what it costs, and why it is not
//! stored.
//!
//! [`Progress`] decides what is written. This file adds what needs a clock or another actor.
//!
//! An *input* is the offset of a consumed record. A *number* identifies an output record, in the order of
//! release. A *letter* is a dead letter or a retry: the output of an input that was given up. A *collector*
//! is the part of a writer that takes records from outboxes. It may *linger* first, to fill its batches.

pub(super) mod lazy;
mod reports;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kafka_troupe_proto::OutputProblem;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::group::{Remedy, Unstored};
use kafka_troupe_proto::producer::Ticket;
use kafka_troupe_proto::progress::{Progress, Taken};
use tokio::time::Instant;

use super::letter_waits::LetterWaits;
use super::{LetterInput, OwnedPartition, Retried, UnwrittenLetter};
use crate::base::retry::backoff;
use crate::data::registry::{Credit, StreamSettings, Usage};
use crate::data::traces::OutputSpans;

/// The linger ends once a claim has released this much, which the writer can still read from the processor's
/// cache.
const LINGER_MAX_BYTES: usize = 512 << 10;
/// The argument of [`Binding::announce`] that asks the writer to act at once.
const NO_LINGER: bool = false;

/// How long a record that has aborted a transaction is kept out of the next ones. Each further abort doubles
/// this.
const FIRST_ABORT_BACKOFF: Duration = Duration::from_secs(2);
/// The longest time for which a record that has aborted a transaction is kept out of the next ones.
const MAX_ABORT_BACKOFF: Duration = Duration::from_secs(60);

/// The writer that an outbox is bound to.
#[derive(Clone)]
pub(crate) struct Binding {
    /// Identifies the writer's collector.
    pub(crate) collector: u32,
    /// Identifies the claim to the writer.
    pub(crate) sender: u64,
    /// Asks the writer to call [`Outbox::take`]. The argument says whether it may linger first.
    pub(crate) announce: Arc<dyn Fn(bool) + Send + Sync>,
    /// `troupe.output.max.bytes`.
    pub(crate) max_bytes: usize,
}

/// What an outbox knows of a dead letter or a retry until that is stored.
pub(crate) trait LetterNote: Send + Sync {
    fn input(&self) -> LetterInput;
    fn topic(&self) -> &Arc<str>;
    fn is_retry(&self) -> bool;
    fn since(&self) -> SystemTime;
    /// Why the letter's record has failed.
    fn reason(&self) -> &str;
    /// Describes a failed attempt to write the letter.
    fn error(&self, problem: &OutputProblem) -> String;
    /// Counts the stored letter. With transactions, an abort can still follow.
    fn count(&self, claim: &Arc<OwnedPartition>);
    /// Logs the letter, which is stored and committed.
    fn log(&self, claim: &Arc<OwnedPartition>);
}

/// Stages the dead letter that takes the place of a record's rejected output.
pub(crate) type Replacement = Arc<dyn Fn(&Arc<OwnedPartition>) + Send + Sync>;

/// The state behind a claim's one lock.
pub(crate) struct Outbox {
    pub(crate) progress: Progress,
    /// `None` until the first record is emitted.
    output_binding: Option<Binding>,
    /// `None` until the first letter. Letters go to the member's own writer, even if output goes to that of
    /// another.
    letter_binding: Option<Binding>,
    /// The unstored letters, by input.
    letters: OrderedMap<i64, Arc<dyn LetterNote>>,
    /// With transactions: the letters that are stored and not committed.
    uncommitted_letters: Vec<Arc<dyn LetterNote>>,
    pub(crate) letter_waits: LetterWaits,
    /// An operator has given up the rejected totals that hold the commit at this position, or before it.
    totals_discarded_up_to: Option<i64>,
    /// With transactions: the offset after the last input whose output the writer has taken, from this claim
    /// or its originals.
    pub(super) output_end: i64,
    /// A rejected total of this claim is left out of its transaction.
    has_discarded_total: bool,
    /// The partition's output leaves no room for more, or cannot be stored.
    is_out_of_room: bool,
    /// With transactions: the dead letters that replace inputs, by input. Unlike a staged letter, these
    /// outlive aborts.
    pub(super) replacements: OrderedMap<i64, Replacement>,
    credit: Arc<Credit>,
    settings: Arc<StreamSettings>,
    /// What is charged to the stream; `None` once the claim has ended.
    charged: Option<Usage>,
    /// The memory of the untaken records at the last [`publish`](Self::publish). While this is 0, the next
    /// `publish` announces any untaken record to the writer.
    announced_bytes: usize,
    /// The number of the first unstored record.
    first_unstored: Option<Oldest<u64>>,
    /// The offset of the first open record.
    first_open: Option<Oldest<i64>>,
    failure: Option<Box<OutputFailure>>,
    abort_cause: Option<Box<AbortCause>>,
    pub(super) spans: Option<Box<OutputSpans>>,
}

/// The first of some waiting records, and since when it has been the first.
#[derive(Clone, Copy)]
pub(crate) struct Oldest<T> {
    pub(crate) record: T,
    pub(crate) since: Instant,
}

/// Released records that an outbox has handed to a writer.
pub(crate) struct TakenOutput {
    /// Identifies the claim to the writer.
    pub(crate) sender: u64,
    pub(crate) taken: Taken,
}

/// Why a claim's output is not stored.
pub(crate) struct OutputReport {
    /// The input whose output waits, since when, and why.
    pub(crate) wait: Retried,
    /// Whether this makes the member fail.
    pub(crate) is_failing: bool,
}

/// The earliest output record that has failed and is not stored yet.
///
/// While a cut withholds records because of an [`AbortCause`], a copy of that cause's failure stands in for
/// them. Its `number` is then that of the first withheld record, which need not be the one that has failed.
#[derive(Clone)]
pub(super) struct OutputFailure {
    number: u64,
    pub(super) topic: Arc<str>,
    pub(super) problem: OutputProblem,
    /// The failed attempts. Its `offset` is the record's input.
    pub(super) report: Retried,
    /// Set if the record is a letter.
    pub(super) letter: Option<Arc<dyn LetterNote>>,
    /// Set if the record is a total: the position at which it holds the commit, which is that of its first
    /// input.
    pub(super) total_from: Option<i64>,
    /// The writer must drop the record, because the failure policy has given up its input, or it is a
    /// discarded total.
    pub(super) is_given_up: bool,
    /// The record belongs to a changelog. Like a total it has no input to blame, but it can never be given
    /// up.
    is_of_state: bool,
}

impl OutputFailure {
    /// Whether the record is a total that an operator can give up.
    fn is_discardable(&self) -> bool {
        self.total_from.is_some() && !self.is_of_state && can_be_dropped(&self.problem)
    }

    /// Whether the record is a total that is given up, and only waits for the writer to drop it.
    #[inline]
    fn is_discarded_total(&self) -> bool {
        self.is_given_up && self.is_discardable()
    }

    /// The report for health, which names a total by its first input.
    fn health_report(&self) -> Retried {
        let mut report = self.report.clone();
        report.offset = self.total_from.unwrap_or(report.offset);
        report
    }
}

/// Whether the writer can drop a record with this problem, because no broker has stored it.
fn can_be_dropped(problem: &OutputProblem) -> bool {
    problem.is_rejection() || matches!(problem, OutputProblem::UnknownPartition { .. })
}

/// A record that could not be stored, and so has aborted the transaction of all partitions.
///
/// A topic rejects the output of input 7. The abort rewinds the partition, and the handler emits that output
/// again. If each transaction took it, each would abort, and no partition could commit. Cuts therefore stop
/// before input 7 for a while.
#[derive(Clone)]
struct AbortCause {
    failure: OutputFailure,
    /// How many transactions the partition's output has aborted.
    aborts: u32,
    /// Until then, cuts stop before the record's input.
    withheld_until: Instant,
}

impl Outbox {
    pub(super) fn new(progress: Progress, credit: Arc<Credit>, settings: Arc<StreamSettings>) -> Self {
        Self {
            progress,
            output_binding: None,
            letter_binding: None,
            letters: OrderedMap::new(),
            uncommitted_letters: Vec::new(),
            letter_waits: LetterWaits::default(),
            totals_discarded_up_to: None,
            output_end: 0,
            has_discarded_total: false,
            is_out_of_room: false,
            replacements: OrderedMap::new(),
            credit,
            settings,
            charged: Some(Usage::default()),
            announced_bytes: 0,
            first_unstored: None,
            first_open: None,
            failure: None,
            abort_cause: None,
            spans: None,
        }
    }

    /// See [`Progress::renewed`].
    pub(super) fn renewed(&self, committed: i64) -> Self {
        let mut renewed =
            Self::new(self.progress.renewed(committed), Arc::clone(&self.credit), Arc::clone(&self.settings));
        renewed.abort_cause.clone_from(&self.abort_cause);
        renewed.replacements.clone_from(&self.replacements);
        renewed.totals_discarded_up_to = self.totals_discarded_up_to;
        renewed.output_end = self.output_end;
        renewed
    }

    /// Forgets what applied only to the records before an offset reset or a seek.
    pub(super) fn position_reset(&mut self) {
        self.forget_abort_cause();
        self.letter_waits = LetterWaits::default();
        self.totals_discarded_up_to = None;
    }

    /// Whether records are open because the program [holds](crate::data::registry::Hold) them.
    #[inline]
    pub(crate) fn has_held_records(&self) -> bool {
        !self.progress.open_records().is_empty() && self.credit.puller.get().is_none()
    }

    /// Binds the output to a collector, unless it has one. Returns `false` if it is bound to another
    /// collector.
    #[inline]
    pub(crate) fn bind(&mut self, collector: u32, new_binding: impl FnOnce() -> Binding) -> bool {
        if self.output_binding.is_none() {
            let existing = self.binding_to(collector).cloned();
            self.output_binding = Some(existing.unwrap_or_else(new_binding));
        }

        self.output_binding.as_ref().is_some_and(|binding| binding.collector == collector)
    }

    /// Binds the letters to a collector, unless they have one.
    pub(crate) fn bind_letters(&mut self, collector: u32, new_binding: impl FnOnce() -> Binding) {
        if self.letter_binding.is_some() {
            return;
        }

        let existing = self.binding_to(collector).cloned();
        self.letter_binding = Some(existing.unwrap_or_else(new_binding));

        // The new writer has missed the announcements so far.
        self.announced_bytes = 0;
    }

    /// The binding of the output, and that of the letters if it is another.
    fn bindings(&self) -> impl Iterator<Item = &Binding> {
        let output = self.output_binding.as_ref();
        let is_distinct = |letters: &&Binding| output.is_none_or(|output| output.sender != letters.sender);
        let letters = self.letter_binding.as_ref().filter(is_distinct);

        output.into_iter().chain(letters)
    }

    fn binding_to(&self, collector: u32) -> Option<&Binding> {
        self.bindings().find(|binding| binding.collector == collector)
    }

    /// Asks the writers to take the released records. They never linger while later records wait for a
    /// letter.
    fn announce(&self, may_linger: bool) {
        let may_linger = may_linger && self.letter_waits.first().is_none();
        for binding in self.bindings() {
            (binding.announce)(may_linger);
        }
    }

    /// See [`Progress::stage_letter`]. Later records wait for a letter that `is_awaited`. Returns `false` if
    /// the letter is refused.
    pub(crate) fn stage_letter(
        &mut self,
        input: i64,
        epoch: Option<i32>,
        letter: &[u8],
        note: Arc<dyn LetterNote>,
        is_awaited: bool,
    ) -> bool {
        let staged = self.progress.stage_letter(input, epoch, letter);
        if staged.is_err() {
            return false;
        }

        // A replay drops its output, so this letter will never be stored.
        if input < self.progress.replayed() {
            return true;
        }

        self.letters.insert(input, note);
        if is_awaited {
            self.letter_waits.begin(input);
            // Another announcement ends the linger of earlier output.
            self.announced_bytes = 0;
        }
        true
    }

    /// The records whose letters are staged or stored, and not committed.
    pub(super) fn inputs_of_uncommitted_letters(&self) -> Vec<LetterInput> {
        self.uncommitted_letters.iter().chain(self.letters.values()).map(|letter| letter.input()).collect()
    }

    #[inline]
    pub(super) fn is_transactional(&self) -> bool {
        self.progress.last_cut().is_some()
    }

    /// Whether the partition must deliver nothing until a letter is stored or, with transactions, committed.
    ///
    /// A transaction takes the letter of record 10 only when records 0 to 9 have finished. Those may be
    /// deferred until a later record arrives, so the partition either forces a flush or continues.
    #[inline]
    pub(crate) fn awaits_letter(&self) -> bool {
        let can_be_written = |input: i64| !self.is_transactional() || input < self.progress.finished();
        self.letter_waits.barrier().is_some_and(can_be_written)
            || self.letter_waits.has_letter_written_alone()
            || self.letter_needs_flush()
    }

    /// Whether the partition's actor must finish its deferred records, because an awaited letter follows
    /// them.
    #[inline]
    pub(super) fn letter_needs_flush(&self) -> bool {
        let Some(input) = self.letter_waits.barrier() else { return false };

        // A flush closes windows early, which only the application may choose.
        let may_flush = self.settings.stores_offsets && self.settings.has_partition_actors;
        let deferred = self.progress.finished()..self.progress.acked();
        let is_behind_deferred = deferred.contains(&input);
        may_flush && self.is_transactional() && is_behind_deferred
    }

    /// Without transactions: the first input whose letter is not stored, and that other records wait for.
    pub(crate) fn first_awaited_unstored_letter(&self) -> Option<i64> {
        if self.is_transactional() { None } else { self.letter_waits.first() }
    }

    /// Whether the last cut has a letter whose commit later records wait for.
    pub(crate) fn awaits_commit(&self) -> bool {
        let Some(input) = self.letter_waits.first() else { return false };
        self.progress.last_cut().is_some_and(|cut| input < cut)
    }

    /// Whether the partition had to stop for its output at the last step, apart from any wait for a letter.
    pub(super) fn is_out_of_room(&self) -> bool {
        self.is_out_of_room
    }

    /// Reports the machine's last step to the stream's budget and to the writer. Returns whether the
    /// partition must deliver nothing for now.
    ///
    /// `has_unacked` says that a delivered record is not acknowledged yet.
    #[inline]
    pub(super) fn publish(&mut self, has_unacked: bool) -> bool {
        let progress = &self.progress;
        let credit = &self.credit;
        let released = progress.released();
        let open = progress.open_records();
        let staged_bytes = progress.staged_memory();

        if let Some(charged) = &mut self.charged {
            let usage = Usage { output_bytes: released.memory() + staged_bytes, open_records: open.len() };
            credit.charge(charged, usage);
        }
        update_oldest(&mut self.first_open, open.first().copied());

        // A claim without a writer has no output.
        let Some(binding) = self.output_binding.as_ref().or(self.letter_binding.as_ref()) else {
            return self.letter_waits.has_letter_written_alone();
        };
        update_oldest(&mut self.first_unstored, released.numbers().next());

        // The writer is told of the first untaken record, and once more when it should stop lingering.
        let untaken = released.untaken_memory();
        let untaken_before = std::mem::replace(&mut self.announced_bytes, untaken);
        let has_first_record = untaken_before == 0 && untaken > 0;
        let ends_linger = untaken_before < LINGER_MAX_BYTES && untaken >= LINGER_MAX_BYTES;
        if has_first_record || ends_linger {
            self.announce(untaken < LINGER_MAX_BYTES);
        }

        // Staged output counts only if it can leave without another delivery, because a call is running or a
        // record is unfinished. Otherwise the partition would wait for room that only its next record can
        // make. Behind a held record it never counts, because the program may first want further records.
        let counts_staged = staged_bytes > 0
            && (has_unacked || progress.finished() < progress.acked())
            && !self.has_held_records();
        let own_bytes = if counts_staged { released.memory() + staged_bytes } else { released.memory() };

        // A partition may use as much as its stream has left, so partitions whose output is stuck leave room
        // for others. Of 16 MiB, the first stuck partition stops at about 8, and the second at about 4.
        let left_in_stream = binding.max_bytes.saturating_sub(credit.output_bytes());
        self.is_out_of_room = own_bytes > left_in_stream
            || self.lasting_failure().is_some_and(|failure| !failure.is_discarded_total())
            || (counts_staged
                && self.settings.has_partition_actors
                && staged_bytes > credit.unit_limit.bytes());

        self.is_out_of_room || self.awaits_letter()
    }

    /// Returns the budget of a claim that has ended. Its unstored records still hold the commit.
    pub(crate) fn retire(&mut self) {
        if let Some(mut charged) = self.charged.take() {
            self.credit.charge(&mut charged, Usage::default());
        }
    }

    pub(super) fn is_retired(&self) -> bool {
        self.charged.is_none()
    }

    /// Hands the released records to a collector, with their sender.
    ///
    /// If output and letters have different collectors, each takes the records up to the other's next one,
    /// and then calls the other.
    pub(crate) fn take(&mut self, collector: u32) -> Option<TakenOutput> {
        let sender = self.binding_to(collector)?.sender;

        let other = self.bindings().find(|binding| binding.collector != collector).cloned();
        let Some(other) = other else {
            let taken = self.take_released(None);
            return Some(TakenOutput { sender, taken });
        };

        let other_has_letters =
            self.letter_binding.as_ref().is_some_and(|letters| letters.sender == other.sender);
        let next_of_other = self.progress.released().next_untaken(other_has_letters);
        let taken = self.take_released(next_of_other);

        if next_of_other.is_some() && !taken.numbers.is_empty() {
            (other.announce)(NO_LINGER);
        }
        Some(TakenOutput { sender, taken })
    }

    /// Makes a cut with the fewest records that reach `bytes`. Returns them with their sender, if there is
    /// one.
    ///
    /// The cut stops before a record that has lately aborted a transaction.
    pub(crate) fn cut(&mut self, bytes: usize) -> Option<TakenOutput> {
        let released = self.progress.released();
        let abort_cause = self.abort_cause.as_ref().filter(|cause| Instant::now() < cause.withheld_until);
        let first_withheld = abort_cause.and_then(|cause| released.group_of(cause.failure.report.offset));
        let first_beyond_size = released.group_after(bytes);
        let end = first_withheld.into_iter().chain(first_beyond_size).min();

        // The writer does not get withheld records, and so reports no failure. The earlier one stands in for
        // them.
        if let Some(cause) = abort_cause
            && let Some(number) = first_withheld
        {
            if let Some(first_unstored) = &mut self.first_unstored {
                first_unstored.since = cause.failure.report.began;
            }
            let stand_in = OutputFailure { number, is_given_up: false, ..cause.failure.clone() };
            self.failure = Some(Box::new(stand_in));
        }

        // A claim without a writer needs its cut too, because that moves its offset.
        let taken = self.take_released(end);
        let binding = self.bindings().next()?;
        Some(TakenOutput { sender: binding.sender, taken })
    }

    /// Notes that the records with these numbers are stored, and returns the letters among them.
    pub(crate) fn stored(&mut self, numbers: impl Iterator<Item = u64>) -> Vec<Arc<dyn LetterNote>> {
        // The numbers can be read only once, so the failure of a stored record is cleared while the machine
        // reads them.
        let numbers = numbers.inspect(|number| {
            if self.failure.as_ref().is_some_and(|failure| failure.number == *number) {
                self.failure = None;
            }
        });
        let letter_inputs = self.progress.stored(numbers);

        let mut letters = Vec::new();
        for input in &letter_inputs {
            if let Some(letter) = self.letters.remove(input) {
                letters.push(letter);
            }
        }

        if self.is_transactional() {
            // An abort can still undo these letters, so later records wait until the commit.
            self.uncommitted_letters.extend(letters.iter().cloned());
        } else {
            for input in letter_inputs {
                self.letter_waits.end(input);
            }
        }
        letters
    }

    /// Notes a failed attempt at the record with this number. Returns the error of a letter.
    pub(super) fn failed(
        &mut self,
        number: u64,
        topic: &Arc<str>,
        problem: &OutputProblem,
    ) -> Option<String> {
        if let Some(spans) = self.spans() {
            spans.failed(number, problem);
        }
        let letter = self.letter(number).cloned();
        let letter_error = letter.as_ref().map(|letter| letter.error(problem));

        // Only the earliest failure is kept. One that stands in for withheld records gives way to a real one.
        if let Some(earliest) = self.failure.as_deref()
            && earliest.number < number
            && self.is_of_reported_input(earliest)
        {
            return letter_error;
        }
        let Some(input) = self.progress.released().input_of(number) else { return letter_error };

        let earlier = self.failure.take().filter(|earlier| earlier.report.offset == input);
        let is_of_state = self.settings.changelog.as_ref() == Some(topic);
        let total_from =
            if is_of_state { self.progress.released().position_of(number) } else { self.total_from(number) };
        let is_total = total_from.is_some();

        let is_given_up = if is_total {
            self.discards(number, problem)
        } else {
            earlier.as_ref().is_some_and(|earlier| earlier.is_given_up && earlier.number == number)
        };
        if is_given_up && is_total {
            self.has_discarded_total = true;
            self.announce(NO_LINGER);
        }

        let why = match &letter_error {
            Some(error) => error.clone(),
            None => {
                let what = match (is_of_state, is_total) {
                    (true, _) => "its state ",
                    (false, true) => "a total of its records ",
                    (false, false) => "",
                };
                format!("its output is not stored: cannot write {what}to topic {topic}: {problem}")
            }
        };
        let report = Retried::after(earlier.map(|earlier| earlier.report), input, why);

        self.failure = Some(Box::new(OutputFailure {
            number,
            topic: Arc::clone(topic),
            problem: problem.clone(),
            report,
            letter,
            total_from,
            is_given_up,
            is_of_state,
        }));
        letter_error
    }

    /// The position at which the record with this number holds the commit, if that record is a total.
    fn total_from(&self, number: u64) -> Option<i64> {
        if self.progress.is_total(number) { self.progress.released().position_of(number) } else { None }
    }

    /// Whether the record with this number is a total that the failure policy or an operator gives up at this
    /// problem.
    pub(crate) fn discards(&self, number: u64, problem: &OutputProblem) -> bool {
        let Some(from) = self.total_from(number) else { return false };

        let by_operator =
            can_be_dropped(problem) && self.totals_discarded_up_to.is_some_and(|last| from <= last);
        by_operator || self.settings.failure_policy.remedy(Unstored::Total, problem) == Remedy::DiscardOutput
    }

    /// The failure of a total that has aborted a transaction, until a cut has passed its input.
    ///
    /// The actor may need as long to emit that total again as it did the first time. An operator must be able
    /// to discard it meanwhile.
    fn aborted_total(&self) -> Option<&OutputFailure> {
        let failure = &self.abort_cause.as_ref()?.failure;
        let is_ahead = self.progress.last_cut().is_some_and(|cut| cut <= failure.report.offset);

        (failure.is_discardable() && is_ahead).then_some(failure)
    }

    /// The report on a total that holds up the partition until its topic changes, or an operator discards it.
    pub(crate) fn rejected_total(&self) -> Option<Retried> {
        let failure = self.failure.as_deref().or_else(|| self.aborted_total())?;

        let awaits_operator = failure.is_discardable() && !failure.is_given_up;
        awaits_operator.then(|| failure.health_report())
    }

    /// Gives up the [rejected total](Self::rejected_total) at `offset`, and any other rejected one that
    /// starts no later. Returns `false` if there is none.
    pub(crate) fn discard_totals(&mut self, offset: i64) -> bool {
        if self.rejected_total().is_none_or(|total| total.offset != offset) {
            return false;
        }

        // A durable timer fires again at a later position, so that decision lasts until a commit has carried
        // it out.
        let has_timers = self.settings.changelog.is_some();
        self.totals_discarded_up_to = Some(if has_timers { i64::MAX } else { offset });
        self.forget_abort_cause();

        // A failure that stands in for withheld records says nothing about the record with its number. The
        // writer must not drop that record.
        self.failure.take_if(|failure| !self.progress.released().is_taken(failure.number));
        if let Some(failure) = &mut self.failure {
            failure.is_given_up = true;
        }

        self.announce(NO_LINGER);
        true
    }

    /// The note of the record with this number, if that record is a letter.
    fn letter(&self, number: u64) -> Option<&Arc<dyn LetterNote>> {
        let input = self.progress.released().letters().get(&number)?;
        self.letters.get(input)
    }

    /// Whether the record with the failure's number belongs to the input that the failure reports. That may
    /// be false for a failure that stands in for withheld records.
    fn is_of_reported_input(&self, failure: &OutputFailure) -> bool {
        self.progress.released().input_of(failure.number) == Some(failure.report.offset)
    }

    /// Notes an abort. If a record of this outbox has caused it, that record waits, so that other partitions
    /// can commit.
    pub(crate) fn aborted(&mut self) {
        if let Some(spans) = self.spans() {
            spans.aborted();
        }
        let Some(failure) = self.failure.as_deref() else { return };
        let was_in_transaction = self.progress.released().is_taken(failure.number);
        if !was_in_transaction || failure.is_given_up {
            return;
        }

        // The count continues even if another input has failed, because a redelivery forms other batches.
        let earlier_aborts = self.abort_cause.as_ref().map_or(0, |cause| cause.aborts);
        let aborts = earlier_aborts + 1;
        let withheld_until = Instant::now() + backoff(FIRST_ABORT_BACKOFF, aborts, MAX_ABORT_BACKOFF);

        self.abort_cause = Some(Box::new(AbortCause { failure: failure.clone(), aborts, withheld_until }));
    }

    /// Notes that the transaction with the last cut has committed, and returns its letters.
    pub(super) fn committed(&mut self) -> Vec<Arc<dyn LetterNote>> {
        self.progress.committed();
        self.credit.unit_limit.review();

        if std::mem::take(&mut self.has_discarded_total) && self.settings.changelog.is_some() {
            self.totals_discarded_up_to = None;
        }

        let position = self.progress.last_cut().unwrap_or(i64::MIN);
        if let Some(cause) = &self.abort_cause
            && cause.failure.report.offset < position
            && cause.withheld_until <= Instant::now()
        {
            self.forget_abort_cause();
        }
        self.replacements.retain(|input, _| *input >= position);
        self.letter_waits.end_before(position);

        std::mem::take(&mut self.uncommitted_letters)
    }

    pub(super) fn forget_abort_cause(&mut self) {
        self.abort_cause = None;
    }

    /// The failure, if it persists until an operator intervenes.
    #[inline]
    pub(super) fn lasting_failure(&self) -> Option<&OutputFailure> {
        self.failure.as_deref().filter(|failure| failure.problem.is_lasting())
    }

    /// The report on an input whose output cannot be stored until an operator intervenes, or whose unstored
    /// letter makes the member fail.
    pub(super) fn refused(&self) -> Option<Retried> {
        if let Some(failure) = self.lasting_failure() {
            // No single input is at fault for a total.
            let is_total = failure.total_from.is_some();
            return if is_total { None } else { Some(failure.report.clone()) };
        }

        let OutputReport { wait, is_failing } = self.report()?;
        (is_failing && self.reports_letter()).then_some(wait)
    }

    /// Makes the writer drop the rejected record of this input.
    pub(super) fn drop_rejected(&mut self, input: i64) {
        if let Some(failure) = &mut self.failure
            && failure.report.offset == input
        {
            failure.is_given_up = true;
            self.announce(NO_LINGER);
        }
    }

    /// The rejected record that this collector must drop.
    pub(crate) fn given_up_output(&self, collector: u32) -> Option<Ticket> {
        let failure = self.failure.as_ref().filter(|failure| failure.is_given_up)?;
        let binding = self.binding_to(collector)?;
        Some(Ticket { sender: binding.sender, number: failure.number })
    }

    /// The report on the record of [`given_up_output`](Self::given_up_output), if that is a total.
    pub(crate) fn discarded_total(&self) -> Option<Retried> {
        let failure = self.failure.as_deref()?;
        failure.is_discarded_total().then(|| failure.health_report())
    }

    /// The offset of the first open record, and since when it has been the first.
    pub(crate) fn first_open(&self) -> Option<Oldest<i64>> {
        self.first_open
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        self.retire();
    }
}

/// Notes which record is the first now. The time starts again only if that is another one.
#[inline]
fn update_oldest<T: Copy + PartialEq>(oldest: &mut Option<Oldest<T>>, first: Option<T>) {
    let first_before = oldest.map(|oldest| oldest.record);
    if first_before != first {
        *oldest = first.map(|record| Oldest { record, since: Instant::now() });
    }
}
