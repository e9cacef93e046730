//! A claim's output as the writer and the status see it: who writes it, what it costs, and why it is not stored.
//!
//! [`Progress`] decides what is written. This file adds what needs a clock or another actor.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kafka_troupe_proto::OutputProblem;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::group::{Remedy, Unstored};
use kafka_troupe_proto::health::GRACE;
use kafka_troupe_proto::producer::Ticket;
use kafka_troupe_proto::progress::{Progress, Taken};
use tokio::time::Instant;

use super::letter_waits::LetterWaits;
use super::{OwnedPartition, Retried, UnwrittenLetter};
use crate::base::retry::backoff;
use crate::data::registry::{Credit, Usage};

/// The linger ends once a claim has released this much, which the writer can still read from the processor's cache.
const ENOUGH: usize = 512 << 10;
/// The first and the longest time for which a record that has aborted a transaction is kept out of the next ones.
const SUSPECT_WAITS: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));

/// The report on output that is late without a failure of its own.
const NO_RESPONSE: &str = "its output is not stored: no response yet";

/// The writer that an outbox is bound to.
#[derive(Clone)]
pub(crate) struct Binding {
    /// Identifies the writer's collector.
    pub(crate) collector: u32,
    /// Identifies the claim to the writer.
    pub(crate) sender: u64,
    /// Asks the writer to call [`Outbox::take`], and says whether it may linger first.
    pub(crate) announce: Arc<dyn Fn(bool) + Send + Sync>,
    /// `troupe.output.max.bytes`.
    pub(crate) max_bytes: usize,
}

/// What an outbox knows of a dead letter or a retry until that is stored.
pub(crate) trait LetterNote: Send + Sync {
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
    /// `None` until the first letter. Letters go to the member's own writer, even if output goes to that of another.
    letter_binding: Option<Binding>,
    /// The unstored letters, by input.
    letters: OrderedMap<i64, Arc<dyn LetterNote>>,
    /// With transactions: the letters that are stored and not committed.
    uncommitted_letters: Vec<Arc<dyn LetterNote>>,
    pub(crate) letter_waits: LetterWaits,
    /// An operator has given up the rejected totals that hold the commit at this position, or before it.
    discarded_totals: Option<i64>,
    /// The partition's output leaves no room for more, or cannot be stored.
    is_out_of_room: bool,
    /// By input. Unlike a staged letter, these outlive aborts.
    pub(super) replacements: OrderedMap<i64, Replacement>,
    credit: Arc<Credit>,
    /// What is charged to the stream; `None` once the claim has ended.
    charged: Option<Usage>,
    /// The memory of the untaken records when the writer was last considered.
    announced: usize,
    /// The number of the first unstored record, and since when it has been the first.
    waiting: Option<(u64, Instant)>,
    /// The first open record, and since when it has been the first.
    first_open: Option<(i64, Instant)>,
    failure: Option<Box<Failure>>,
    suspect: Option<Box<Suspect>>,
}

/// The earliest record that has failed and is not stored yet.
#[derive(Clone)]
pub(super) struct Failure {
    number: u64,
    pub(super) topic: Arc<str>,
    pub(super) problem: OutputProblem,
    pub(super) report: Retried,
    pub(super) letter: Option<Arc<dyn LetterNote>>,
    /// Set if the record is a total: the position at which it holds the commit, which is that of its first input.
    pub(super) total_from: Option<i64>,
    /// The writer must drop the record, because the failure policy has settled its input, or it is a discarded total.
    pub(super) is_given_up: bool,
}

impl Failure {
    /// Whether the record is a total that an operator can give up.
    fn is_discardable(&self) -> bool {
        self.total_from.is_some() && can_be_dropped(&self.problem)
    }

    /// The report for health, which names a total by its first input.
    fn shown(&self) -> Retried {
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
#[derive(Clone)]
struct Suspect {
    failure: Failure,
    aborts: u32,
    /// Until then, cuts stop before the record's input.
    until: Instant,
}

impl Outbox {
    pub(super) fn new(progress: Progress, credit: Arc<Credit>) -> Self {
        Self {
            progress,
            output_binding: None,
            letter_binding: None,
            letters: OrderedMap::new(),
            uncommitted_letters: Vec::new(),
            letter_waits: LetterWaits::default(),
            discarded_totals: None,
            is_out_of_room: false,
            replacements: OrderedMap::new(),
            credit,
            charged: Some(Usage::default()),
            announced: 0,
            waiting: None,
            first_open: None,
            failure: None,
            suspect: None,
        }
    }

    /// See [`Progress::renewed`].
    pub(super) fn renewed(&self, committed: i64) -> Self {
        let mut renewed = Self::new(self.progress.renewed(committed), Arc::clone(&self.credit));
        renewed.suspect.clone_from(&self.suspect);
        renewed.replacements.clone_from(&self.replacements);
        renewed.discarded_totals = self.discarded_totals;
        renewed
    }

    /// Forgets what applied only to the records before an offset reset or a seek.
    pub(super) fn position_reset(&mut self) {
        self.forget_suspect();
        self.letter_waits = LetterWaits::default();
        self.discarded_totals = None;
    }

    /// Returns `false` if the output is bound to another collector.
    #[inline]
    pub(crate) fn bind(&mut self, collector: u32, binding: impl FnOnce() -> Binding) -> bool {
        if self.output_binding.is_none() {
            self.output_binding = Some(self.binding_to(collector).cloned().unwrap_or_else(binding));
        }
        self.output_binding.as_ref().is_some_and(|it| it.collector == collector)
    }

    /// Binds the letters to a collector, unless they have one.
    pub(crate) fn bind_letters(&mut self, collector: u32, binding: impl FnOnce() -> Binding) {
        if self.letter_binding.is_none() {
            self.letter_binding = Some(self.binding_to(collector).cloned().unwrap_or_else(binding));
            // the new writer has missed the announcements so far
            self.announced = 0;
        }
    }

    /// The distinct bindings.
    fn bindings(&self) -> impl Iterator<Item = &Binding> {
        let output = self.output_binding.as_ref();
        let letters = self
            .letter_binding
            .iter()
            .filter(move |it| output.is_none_or(|output| output.sender != it.sender));
        output.into_iter().chain(letters)
    }

    fn binding_to(&self, collector: u32) -> Option<&Binding> {
        self.bindings().find(|it| it.collector == collector)
    }

    fn announce(&self, may_linger: bool) {
        let may_linger = may_linger && self.letter_waits.first().is_none();
        self.bindings().for_each(|binding| (binding.announce)(may_linger));
    }

    /// See [`Progress::stage_letter`]. Later records wait for a letter that `is_awaited`. Returns `false` if the letter is
    /// refused.
    pub(crate) fn stage_letter(
        &mut self,
        input: i64,
        epoch: Option<i32>,
        letter: &[u8],
        note: Arc<dyn LetterNote>,
        is_awaited: bool,
    ) -> bool {
        let is_staged = self.progress.stage_letter(input, epoch, letter).is_ok();
        if is_staged && input >= self.progress.replayed() {
            self.letters.insert(input, note);
            if is_awaited {
                self.letter_waits.begin(input);
                // ends the linger of earlier output
                self.announced = 0;
            }
        }
        is_staged
    }

    #[inline]
    fn is_transactional(&self) -> bool {
        self.progress.last_cut().is_some()
    }

    /// Whether the partition must deliver nothing until a letter is stored or, with transactions, committed.
    ///
    /// A transaction takes the letter of record 10 only when records 0 to 9 have finished. Those may be deferred until a
    /// later record arrives, so the partition either forces a flush or continues.
    #[inline]
    pub(crate) fn awaits_letter(&self) -> bool {
        let can_be_written = |input: i64| !self.is_transactional() || input < self.progress.finished();
        self.letter_waits.barrier().is_some_and(can_be_written) || self.letter_needs_flush()
    }

    /// Whether the partition's actor must finish its deferred records, because an awaited letter follows them.
    #[inline]
    pub(super) fn letter_needs_flush(&self) -> bool {
        let Some(input) = self.letter_waits.barrier() else { return false };

        let may_flush = self.letter_waits.may_force_flush && self.credit.has_partition_actors;
        let is_behind_deferred = (self.progress.finished()..self.progress.acked()).contains(&input);
        may_flush && self.is_transactional() && is_behind_deferred
    }

    /// Without transactions: the first input whose letter is not stored, and that other records wait for.
    pub(crate) fn first_awaited_unstored_letter(&self) -> Option<i64> {
        self.letter_waits.first().filter(|_| !self.is_transactional())
    }

    /// Whether the last cut has a letter whose commit later records wait for.
    pub(crate) fn awaits_commit(&self) -> bool {
        self.letter_waits.first().zip(self.progress.last_cut()).is_some_and(|(input, cut)| input < cut)
    }

    /// Whether the partition had to stop for its output at the last step, apart from any wait for a letter.
    pub(super) fn is_out_of_room(&self) -> bool {
        self.is_out_of_room
    }

    /// Reports the machine's last step to the stream's budget and to the writer. Returns whether the partition must
    /// deliver nothing for now. Staged output counts for that only if it can leave without another delivery.
    #[inline]
    pub(super) fn publish(&mut self, has_calls: bool) -> bool {
        let (progress, credit) = (&self.progress, &self.credit);
        let (released, open, staged) =
            (progress.released(), progress.open_records(), progress.staged_memory());
        if let Some(charged) = &mut self.charged {
            credit.charge(
                charged,
                Usage { output_bytes: released.memory() + staged, open_records: open.len() },
            );
        }
        restart_if_changed(&mut self.first_open, open.first().copied());
        let Some(binding) = self.output_binding.as_ref().or(self.letter_binding.as_ref()) else {
            return false;
        };
        restart_if_changed(&mut self.waiting, released.numbers().next());
        let untaken = released.untaken_memory();
        let before = std::mem::replace(&mut self.announced, untaken);
        if (before == 0 && untaken > 0) || (before < ENOUGH && untaken >= ENOUGH) {
            self.announce(untaken < ENOUGH);
        }
        let counts_staged = staged > 0 && (has_calls || progress.finished() < progress.acked());
        let own = released.memory() + if counts_staged { staged } else { 0 };
        // a partition may use as much as its stream has left, so partitions whose output is stuck leave room for others
        self.is_out_of_room = own > binding.max_bytes.saturating_sub(credit.output_bytes())
            || self
                .lasting_failure()
                .is_some_and(|failure| !(failure.is_given_up && failure.is_discardable()))
            || (counts_staged && credit.has_partition_actors && staged > credit.unit_limit.bytes());

        self.is_out_of_room || self.awaits_letter()
    }

    /// Returns the budget of a claim that has ended. Its unstored records still hold the commit.
    pub(crate) fn retire(&mut self) {
        if let Some(mut charged) = self.charged.take() {
            self.credit.charge(&mut charged, Usage::default());
        }
    }

    /// Hands the released records to a collector, with their sender. If two collectors share the outbox, they take turns.
    pub(crate) fn take(&mut self, collector: u32) -> Option<(u64, Taken)> {
        let sender = self.binding_to(collector)?.sender;
        let Some(other) = self.bindings().find(|it| it.collector != collector).cloned() else {
            return Some((sender, self.progress.take(None)));
        };
        let other_has_letters = self.letter_binding.as_ref().is_some_and(|it| it.sender == other.sender);
        let end = self.progress.released().next_untaken(other_has_letters);
        let taken = self.progress.take(end);
        if end.is_some() && !taken.numbers.is_empty() {
            (other.announce)(false);
        }
        Some((sender, taken))
    }

    /// Makes a cut with the fewest records that reach `bytes`. Returns them with their sender, if there is one.
    pub(crate) fn cut(&mut self, bytes: usize) -> Option<(u64, Taken)> {
        let released = self.progress.released();
        let suspect = self.suspect.as_ref().filter(|it| Instant::now() < it.until).map(|it| &it.failure);
        let withheld = suspect.and_then(|it| released.group_of(it.report.offset));
        let end = withheld.into_iter().chain(released.group_after(bytes)).min();
        if let Some((failure, number)) = suspect.zip(withheld) {
            self.waiting = self.waiting.map(|(first, _)| (first, failure.report.began));
            self.failure = Some(Box::new(Failure { number, is_given_up: false, ..failure.clone() }));
        }
        let taken = self.progress.take(end);
        Some((self.bindings().next()?.sender, taken))
    }

    /// Notes that the records with these numbers are stored, and returns the letters among them.
    pub(crate) fn stored(&mut self, numbers: impl Iterator<Item = u64>) -> Vec<Arc<dyn LetterNote>> {
        let numbers = numbers.inspect(|number| _ = self.failure.take_if(|it| it.number == *number));
        let inputs = self.progress.stored(numbers);
        let letters: Vec<_> = inputs.iter().filter_map(|input| self.letters.remove(input)).collect();

        if self.is_transactional() {
            self.uncommitted_letters.extend(letters.iter().cloned());
        } else {
            inputs.into_iter().for_each(|input| self.letter_waits.end(input));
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
        let letter = self.letter(number).cloned();
        let error = letter.as_ref().map(|it| it.error(problem));
        // a failure that stands for withheld records gives way to the record that has really failed
        let is_first = |it: &Failure| number <= it.number || self.input_of(it) != Some(it.report.offset);
        if self.failure.as_deref().is_none_or(is_first)
            && let Some(input) = self.progress.released().input_of(number)
        {
            let earlier = self.failure.take().filter(|it| it.report.offset == input);
            let total_from = self.total_from(number);

            let is_given_up = match total_from {
                Some(_) => self.discards(number, problem),
                None => earlier.as_ref().is_some_and(|it| it.is_given_up && it.number == number),
            };
            if is_given_up && total_from.is_some() {
                self.announce(false);
            }

            let what = if total_from.is_some() { "a total of its records " } else { "" };
            let usual =
                || format!("its output is not stored: cannot write {what}to topic {topic}: {problem}");
            let report =
                Retried::after(earlier.map(|it| it.report), input, error.clone().unwrap_or_else(usual));

            let topic = Arc::clone(topic);
            let problem = problem.clone();
            let failure = Failure { number, topic, problem, report, letter, total_from, is_given_up };
            self.failure = Some(Box::new(failure));
        }
        error
    }

    fn total_from(&self, number: u64) -> Option<i64> {
        if self.progress.is_total(number) { self.progress.released().position_of(number) } else { None }
    }

    /// Whether the record with this number is a total that the failure policy or an operator gives up at this problem.
    pub(crate) fn discards(&self, number: u64, problem: &OutputProblem) -> bool {
        let Some(from) = self.total_from(number) else { return false };

        let by_operator = can_be_dropped(problem) && self.discarded_totals.is_some_and(|last| from <= last);
        by_operator || self.credit.failure_policy.remedy(Unstored::Total, problem) == Remedy::DiscardOutput
    }

    /// The failure of a total that has aborted a transaction. The actor may need a whole window to emit that total again.
    fn aborted_total(&self) -> Option<&Failure> {
        let failure = &self.suspect.as_ref()?.failure;
        let is_ahead = self.progress.last_cut().is_some_and(|cut| cut <= failure.report.offset);

        (failure.is_discardable() && is_ahead).then_some(failure)
    }

    /// The report on a total that holds up the partition until its topic changes, or an operator discards it.
    pub(crate) fn rejected_total(&self) -> Option<Retried> {
        let failure = self.failure.as_deref().or_else(|| self.aborted_total())?;
        (failure.is_discardable() && !failure.is_given_up).then(|| failure.shown())
    }

    /// Gives up the [rejected total](Self::rejected_total) at `offset`, and any other of its window that is rejected.
    /// Returns `false` if there is none.
    pub(crate) fn discard_totals(&mut self, offset: i64) -> bool {
        if self.rejected_total().is_none_or(|total| total.offset != offset) {
            return false;
        }

        self.discarded_totals = Some(offset);
        self.forget_suspect();

        // a failure that stands for withheld records says nothing about the record with its number
        self.failure.take_if(|failure| !self.progress.released().is_taken(failure.number));
        if let Some(failure) = &mut self.failure {
            failure.is_given_up = true;
        }
        self.announce(false);
        true
    }

    fn letter(&self, number: u64) -> Option<&Arc<dyn LetterNote>> {
        self.letters.get(self.progress.released().letters().get(&number)?)
    }

    fn input_of(&self, failure: &Failure) -> Option<i64> {
        self.progress.released().input_of(failure.number)
    }

    /// Notes an abort. If a record of this outbox has caused it, that record waits, so that other partitions can commit.
    pub(crate) fn aborted(&mut self) {
        let taken = self.failure.as_deref().filter(|it| self.progress.released().is_taken(it.number));
        let Some(failure) = taken.filter(|failure| !failure.is_given_up).cloned() else { return };
        // the input may differ each time, because a redelivery forms other batches
        let aborts = self.suspect.as_ref().map_or(0, |it| it.aborts) + 1;
        let until = Instant::now() + backoff(SUSPECT_WAITS.0, aborts, SUSPECT_WAITS.1);
        self.suspect = Some(Box::new(Suspect { failure, aborts, until }));
    }

    /// Notes that the transaction with the last cut has committed, and returns its letters.
    pub(super) fn committed(&mut self) -> Vec<Arc<dyn LetterNote>> {
        self.progress.committed();
        self.credit.unit_limit.review();
        let position = self.progress.last_cut().unwrap_or(i64::MIN);
        self.suspect.take_if(|it| it.failure.report.offset < position && it.until <= Instant::now());
        self.replacements.retain(|input, _| *input >= position);
        self.letter_waits.end_before(position);

        std::mem::take(&mut self.uncommitted_letters)
    }

    pub(super) fn forget_suspect(&mut self) {
        self.suspect = None;
    }

    #[inline]
    pub(super) fn lasting_failure(&self) -> Option<&Failure> {
        self.failure.as_deref().filter(|it| it.problem.is_lasting())
    }

    /// The report on an input whose output cannot be stored until an operator intervenes, or whose letter health names.
    pub(super) fn refused(&self) -> Option<Retried> {
        let of_letter = || self.report().filter(|(_, is_failing)| *is_failing && self.reports_letter());
        match self.lasting_failure() {
            Some(failure) if failure.total_from.is_some() => None,
            Some(failure) => Some(failure.report.clone()),
            None => Some(of_letter()?.0),
        }
    }

    /// Makes the writer drop the rejected record of this input.
    pub(super) fn drop_rejected(&mut self, input: i64) {
        if let Some(failure) = self.failure.as_mut().filter(|it| it.report.offset == input) {
            failure.is_given_up = true;
            self.announce(false);
        }
    }

    /// The rejected record that this collector must drop.
    pub(crate) fn given_up_output(&self, collector: u32) -> Option<Ticket> {
        let number = self.failure.as_ref().filter(|it| it.is_given_up)?.number;
        Some(Ticket { sender: self.binding_to(collector)?.sender, number })
    }

    /// The report on the record of [`given_up_output`](Self::given_up_output), if that is a total.
    pub(crate) fn discarded_total(&self) -> Option<Retried> {
        let failure = self.failure.as_deref()?;
        (failure.is_given_up && failure.is_discardable()).then(|| failure.shown())
    }

    /// Whether the record that [`report`](Self::report) describes is a letter.
    pub(crate) fn reports_letter(&self) -> bool {
        let first = || self.letter(self.progress.released().numbers().start).is_some();
        self.failure.as_ref().map_or_else(first, |it| it.letter.is_some())
    }

    /// The letter that has failed, or else the first that is not stored, with its input.
    pub(super) fn unwritten_letter(&self) -> Option<(i64, UnwrittenLetter)> {
        let failure = self.failure.as_deref();
        let (input, note) = match failure {
            Some(failure) => (failure.report.offset, failure.letter.as_ref()?),
            None => self
                .progress
                .released()
                .letters()
                .values()
                .find_map(|it| Some((*it, self.letters.get(it)?)))?,
        };
        let letter = UnwrittenLetter {
            topic: Arc::clone(note.topic()),
            since: note.since(),
            why: failure.map(|it| it.report.why.clone()),
            is_lasting: self.lasting_failure().is_some(),
        };
        Some((input, letter))
    }

    /// Whether the commit stays where it is until an operator intervenes.
    pub(crate) fn is_blocked(&self) -> bool {
        let first = self.progress.released().numbers().start;
        self.lasting_failure().is_some_and(|failure| failure.number == first)
            && self.discarded_total().is_none()
    }

    /// The report on output that cannot be stored until an operator intervenes, also after it has aborted a transaction.
    pub(crate) fn lasting_report(&self) -> Option<Retried> {
        let failure = self.failure.as_deref().or_else(|| Some(&self.suspect.as_ref()?.failure))?;
        (failure.problem.is_lasting() && !failure.is_given_up).then(|| failure.shown())
    }

    /// Whether the first unstored record is itself the reason why it is not stored, and cannot be discarded alone.
    pub(crate) fn is_input_rejected(&self) -> bool {
        let is_its_own = |failure: &Failure| {
            failure.problem.is_of_record()
                && !failure.is_discardable()
                && self.input_of(failure) == Some(failure.report.offset)
        };
        self.is_blocked() && self.lasting_failure().is_some_and(is_its_own)
    }

    /// Whether the reported problem lies in the output of one input, and not in its topic or the brokers.
    pub(crate) fn blames_record(&self) -> bool {
        self.failure
            .as_ref()
            .is_some_and(|failure| failure.problem.is_of_record() && failure.total_from.is_none())
    }

    /// Whether an attempt to store a record has failed. If not, late output has only had no response.
    pub(crate) fn has_failure(&self) -> bool {
        self.failure.is_some()
    }

    /// Why output is not stored, and whether that makes the member fail.
    pub(crate) fn report(&self) -> Option<(Retried, bool)> {
        if let Some(total) = self.rejected_total() {
            return Some((total, true));
        }

        let (first, since) = self.waiting?;
        let is_late = since.elapsed() >= GRACE;
        if let Some(failure) = self.failure.as_deref() {
            let needs_operator = failure.problem.is_lasting() && self.discarded_total().is_none();
            return Some((failure.shown(), needs_operator || is_late));
        }
        let input = self.progress.released().input_of(first).filter(|_| is_late)?;
        Some((Retried::waiting(input, since, NO_RESPONSE), true))
    }

    /// The first open record, and since when it has been the first.
    pub(crate) fn first_open(&self) -> Option<(i64, Instant)> {
        self.first_open
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        self.retire();
    }
}

#[inline]
fn restart_if_changed<T: Copy + PartialEq>(timed: &mut Option<(T, Instant)>, value: Option<T>) {
    if timed.map(|(known, _)| known) != value {
        *timed = value.map(|value| (value, Instant::now()));
    }
}
