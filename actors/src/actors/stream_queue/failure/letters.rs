//! Makes a dead letter or a retry the output of its failed record, so that the record's commit waits until it
//! is stored. A *letter* is either: the copy of a failed record for a dead-letter topic or for a retry topic.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kafka_troupe_proto::letters::shortened;
use kafka_troupe_proto::{LetterFormat, OutputProblem};

use super::messages::GivenUp;
use crate::actors::stream_queue::turns::gate_guard::GateGuard;
use crate::actors::stream_queue::turns::turn::Wait;
use crate::actors::stream_queue::{DeadLettered, Failure, Handling, StreamQueue};
use crate::base::clock;
use crate::base::failure_log::{FailureLog, log_failure};
use crate::base::mailbox::{Address, WeakAddress};
use crate::base::tasks;
use crate::data::decisions::{Judged, Verdict, report_verdict};
use crate::data::record::Record;
use crate::data::registry::{LetterInput, LetterNote, OwnedPartition};
use crate::services::dead_letters::{
    DeadLetterError, DeadLetters, EncodedLetter, LetterAddress, MAX_REASON_BYTES, Route,
};

/// The time between attempts at a letter that is written outside its claim's output.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The dead-letter or retry topic that the failure policy has chosen.
pub(crate) struct Destination {
    letters: DeadLetters,
    route: Route,
    log: FailureLog,
}

impl Destination {
    pub(crate) fn new(handling: &Handling, letters: &DeadLetters, topic: Arc<str>) -> Self {
        let stages = handling.on_failure.stages();
        let delay = stages.iter().find(|(retry_topic, _)| *retry_topic == topic).map(|(_, delay)| *delay);
        let format = if delay.is_some() { LetterFormat::Spring } else { handling.on_failure.letter_format() };
        let first_retry = stages.first().map(|(first, _)| Arc::clone(first));

        let route = Route { topic, format, delay, first_retry, is_retried: handling.stage > 0 };
        Self { letters: letters.clone(), route, log: handling.log.clone() }
    }

    pub(crate) fn is_retry_topic(&self) -> bool {
        self.route.delay.is_some()
    }

    fn verdict(&self) -> Verdict {
        let topic = Arc::clone(&self.route.topic);
        if self.is_retry_topic() { Verdict::Retry(topic) } else { Verdict::DeadLetter(topic) }
    }

    /// Encodes the letter of a failed record. Fails if no topic could store it.
    pub(crate) fn letter(
        &self,
        record: &Record,
        failure: &Failure,
        queue: &Address<StreamQueue>,
    ) -> Result<Letter, DeadLetterError> {
        let why = shortened(&failure.why, MAX_REASON_BYTES);
        let attempts = failure.attempts;
        let encoded = self.letters.encode(&self.route, record, &failure.why, attempts)?;
        report_verdict(|| Judged { record: record.id(), ..failure.judged(self.verdict()) });

        let note = Note {
            address: encoded.address.clone(),
            input: failure.partition.letter_input(record.offset()),
            why,
            attempts,
            since: clock::now(),
            queue: queue.downgrade(),
            log: self.log.clone(),
        };
        Ok(Letter { letters: self.letters.clone(), encoded, note: Arc::new(note) })
    }

    /// Gives up a record, which may be acknowledged afterwards. The error is the failure with which its
    /// partition must stop.
    pub(crate) fn send(
        &self,
        record: &Record,
        failure: &Failure,
        queue: &Address<StreamQueue>,
    ) -> Result<(), Failure> {
        let claim = &failure.partition;
        let offset = record.offset();
        let stop = |error| Failure { offset, why: format!("{}; {error}", failure.why), ..failure.clone() };
        let letter = self.letter(record, failure, queue).map_err(stop)?;

        queue.do_send(GivenUp(Arc::clone(claim), offset));

        let is_staged = letter.stage(claim);
        if !is_staged {
            letter.write_alone(Arc::clone(claim), queue);
        }
        Ok(())
    }
}

/// The dead letter or the retry of one record.
pub(crate) struct Letter {
    letters: DeadLetters,
    encoded: EncodedLetter,
    note: Arc<Note>,
}

impl Letter {
    /// Adds the letter to the claim's output. Returns `false` if a transaction has already committed a later
    /// offset.
    pub(crate) fn stage(&self, claim: &Arc<OwnedPartition>) -> bool {
        self.letters.stage(claim, &self.encoded, Arc::clone(&self.note) as _)
    }

    /// Writes the letter outside the claim's output and its transactions, unless its record has one already.
    pub(crate) async fn write(&self, claim: &Arc<OwnedPartition>) -> Result<(), DeadLetterError> {
        if claim.has_earlier_letter(&*self.note) {
            return Ok(());
        }
        self.letters.write_encoded(self.encoded.clone()).await?;

        claim.note_letter_written_alone(&*self.note);
        self.note.count(claim);
        self.note.log(claim);
        Ok(())
    }

    /// Writes the letter of a record that a transaction has already committed.
    ///
    /// No commit can wait for this letter any more, so the partition and its drain do.
    fn write_alone(self, claim: Arc<OwnedPartition>, queue: &Address<StreamQueue>) {
        let wait = Wait::begin(&claim, queue);
        let mut gate_guard = GateGuard::new(Arc::clone(&claim), claim.gate.round());
        gate_guard.open();

        let offset = self.note.input.offset;
        claim.give_up(offset);
        claim.positions.with(|outbox| outbox.letter_waits.begin_alone(offset));

        tasks::spawn_local(async move {
            while let Err(error) = self.write(&claim).await {
                if claim.gate.has_ended() {
                    return tracing::error!(
                        %error,
                        "a letter is lost unless its record is replayed, because that is committed already"
                    );
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }

            claim.positions.report(|outbox| outbox.letter_waits.end_alone(offset));
            drop(wait);
            drop(gate_guard);
        });
    }
}

/// The [`Failure`] that has caused a letter. It leaves out the claim, because the claim holds the note.
struct Note {
    address: LetterAddress,
    input: LetterInput,
    why: String,
    attempts: u32,
    since: SystemTime,
    queue: WeakAddress<StreamQueue>,
    log: FailureLog,
}

impl LetterNote for Note {
    fn input(&self) -> LetterInput {
        self.input
    }

    fn topic(&self) -> &Arc<str> {
        &self.address.topic
    }

    fn is_retry(&self) -> bool {
        self.address.delay.is_some()
    }

    fn since(&self) -> SystemTime {
        self.since
    }

    fn reason(&self) -> &str {
        &self.why
    }

    fn error(&self, problem: &OutputProblem) -> String {
        self.address.error(problem.clone()).to_string()
    }

    fn count(&self, claim: &Arc<OwnedPartition>) {
        if !self.is_retry()
            && let Some(queue) = self.queue.upgrade()
        {
            queue.do_send(DeadLettered(self.failure(claim)));
        }
    }

    fn log(&self, claim: &Arc<OwnedPartition>) {
        let Self { address, why, .. } = self;
        let failure = self.failure(claim);

        if let Some(delay) = address.delay {
            let message = "the record could not be handled, and was moved to a retry topic";
            return log_failure!(self.log, warn, message, why, %failure, topic = %address.topic, ?delay);
        }
        log_failure!(self.log, warn, "dead letter written", why, %failure, topic = %address.topic);
    }
}

impl Note {
    fn failure(&self, claim: &Arc<OwnedPartition>) -> Failure {
        let partition = Arc::clone(claim);
        Failure { partition, offset: self.input.offset, why: self.why.clone(), attempts: self.attempts }
    }
}
