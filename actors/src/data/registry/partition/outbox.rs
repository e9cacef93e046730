//! A claim's output as the writer and the status see it: who writes it, what it costs, and why it is not stored.
//!
//! [`Progress`] decides what is written. This file adds what needs a clock or another actor.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::OutputProblem;
use kafka_troupe_proto::health::GRACE;
use kafka_troupe_proto::progress::{Progress, Taken};
use tokio::time::Instant;

use super::Retried;
use crate::base::retry::backoff;
use crate::data::registry::{Credit, Usage};

/// The linger ends once a claim has released this much, which the writer can still read from the processor's cache.
const ENOUGH: usize = 512 << 10;
/// The first and the longest time for which a record that has aborted a transaction is kept out of the next ones.
const SUSPECT_WAITS: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));

/// The writer that an outbox is bound to.
pub(crate) struct Binding {
    /// Tells writers apart.
    pub(crate) writer: usize,
    /// Identifies the claim to the writer.
    pub(crate) sender: u64,
    /// Asks the writer to call [`Outbox::take`], and says whether it may linger first.
    pub(crate) announce: Box<dyn Fn(bool) + Send>,
    /// `troupe.output.max.bytes`.
    pub(crate) max_bytes: usize,
}

/// The state behind a claim's one lock.
pub(crate) struct Outbox {
    pub(crate) progress: Progress,
    /// `None` until the first record is emitted.
    binding: Option<Binding>,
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
struct Failure {
    number: u64,
    problem: OutputProblem,
    report: Retried,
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
            binding: None,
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
        renewed
    }

    /// Returns `false` if the outbox is bound to another writer.
    #[inline]
    pub(crate) fn bind(&mut self, writer: usize, binding: impl FnOnce() -> Binding) -> bool {
        self.binding.get_or_insert_with(binding).writer == writer
    }

    /// Reports the machine's last step to the stream's budget and to the writer. Returns whether the partition must
    /// deliver nothing for now. Staged output counts for that only if it can leave without another delivery.
    #[inline]
    pub(super) fn publish(&mut self, has_calls: bool) -> bool {
        let Self { progress, credit, .. } = self;
        let (released, open, staged) =
            (progress.released(), progress.open_records(), progress.staged_memory());
        if let Some(charged) = &mut self.charged {
            credit.charge(
                charged,
                Usage { output_bytes: released.memory() + staged, open_records: open.len() },
            );
        }
        restart_if_changed(&mut self.first_open, open.first().copied());
        let Some(binding) = &self.binding else { return false };
        restart_if_changed(&mut self.waiting, released.numbers().next());
        let untaken = released.untaken_memory();
        let before = std::mem::replace(&mut self.announced, untaken);
        if (before == 0 && untaken > 0) || (before < ENOUGH && untaken >= ENOUGH) {
            (binding.announce)(untaken < ENOUGH);
        }
        let counts_staged = staged > 0 && (has_calls || progress.finished() < progress.acked());
        let own = released.memory() + if counts_staged { staged } else { 0 };
        // a partition may use as much as its stream has left, so partitions whose output is stuck leave room for others
        own > binding.max_bytes.saturating_sub(credit.output_bytes()) || self.lasting_failure().is_some()
    }

    /// Returns the budget of a claim that has ended. Its unstored records still hold the commit.
    pub(crate) fn retire(&mut self) {
        if let Some(mut charged) = self.charged.take() {
            self.credit.charge(&mut charged, Usage::default());
        }
    }

    /// Hands over the released records, with their sender if there is one. With transactions this is a cut.
    pub(crate) fn take(&mut self) -> Option<(u64, Taken)> {
        let suspect = self.suspect.as_ref().filter(|it| Instant::now() < it.until).map(|it| &it.failure);
        let taken = self.progress.take(suspect.map(|it| it.report.offset));
        if let Some((failure, number)) = suspect.zip(taken.withheld) {
            self.waiting = self.waiting.map(|(first, _)| (first, failure.report.began));
            self.failure = Some(Box::new(Failure { number, ..failure.clone() }));
        }
        Some((self.binding.as_ref()?.sender, taken))
    }

    /// Notes that the records with these numbers are stored.
    pub(crate) fn stored(&mut self, numbers: impl Iterator<Item = u64>) {
        self.progress.stored(numbers.inspect(|number| _ = self.failure.take_if(|it| it.number == *number)));
    }

    /// Notes a failed attempt at the record with this number.
    pub(super) fn failed(&mut self, number: u64, topic: &str, problem: &OutputProblem) {
        // a failure that stands for withheld records gives way to the record that has really failed
        let is_first = |it: &Failure| number <= it.number || self.input_of(it) != Some(it.report.offset);
        if self.failure.as_deref().is_none_or(is_first)
            && let Some(input) = self.progress.released().input_of(number)
        {
            let earlier = self.failure.take().map(|it| it.report).filter(|it| it.offset == input);
            let why = format!("its output is not stored: cannot write to topic {topic}: {problem}");
            let report = Retried::after(earlier, input, why);
            self.failure = Some(Box::new(Failure { number, problem: problem.clone(), report }));
        }
    }

    fn input_of(&self, failure: &Failure) -> Option<i64> {
        self.progress.released().input_of(failure.number)
    }

    /// Notes an abort. If a record of this outbox has caused it, that record waits, so that other partitions can commit.
    pub(crate) fn aborted(&mut self) {
        let taken = self.failure.as_deref().filter(|it| self.progress.released().is_taken(it.number));
        let Some(failure) = taken.cloned() else { return };
        let earlier = self.suspect.as_ref().filter(|it| it.failure.report.offset == failure.report.offset);
        let aborts = earlier.map_or(0, |it| it.aborts) + 1;
        let until = Instant::now() + backoff(SUSPECT_WAITS.0, aborts, SUSPECT_WAITS.1);
        self.suspect = Some(Box::new(Suspect { failure, aborts, until }));
    }

    pub(super) fn forget_suspect(&mut self) {
        self.suspect = None;
    }

    #[inline]
    fn lasting_failure(&self) -> Option<&Failure> {
        self.failure.as_deref().filter(|it| it.problem.is_lasting())
    }

    /// The report on an input whose output cannot be stored until an operator intervenes.
    pub(super) fn refused(&self) -> Option<Retried> {
        self.lasting_failure().map(|it| it.report.clone())
    }

    /// Whether the commit stays where it is until an operator intervenes.
    pub(crate) fn is_blocked(&self) -> bool {
        self.lasting_failure().is_some_and(|it| it.number == self.progress.released().numbers().start)
    }

    /// Whether the first unstored record is itself the reason why it is not stored.
    pub(crate) fn is_rejected(&self) -> bool {
        let is_its_own =
            |it: &Failure| it.problem.is_of_record() && self.input_of(it) == Some(it.report.offset);
        self.is_blocked() && self.lasting_failure().is_some_and(is_its_own)
    }

    /// Whether the reported problem lies in the output record, and not in its topic or the brokers.
    pub(crate) fn blames_record(&self) -> bool {
        self.failure.as_ref().is_some_and(|it| it.problem.is_of_record())
    }

    /// Why output is not stored, and whether that makes the member fail.
    pub(crate) fn report(&self) -> Option<(Retried, bool)> {
        let (first, since) = self.waiting?;
        let is_late = since.elapsed() >= GRACE;
        if let Some(Failure { report, problem, .. }) = self.failure.as_deref() {
            return Some((report.clone(), problem.is_lasting() || is_late));
        }
        let input = self.progress.released().input_of(first).filter(|_| is_late)?;
        Some((Retried::waiting(input, since, "its output is not stored: no response yet"), true))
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
