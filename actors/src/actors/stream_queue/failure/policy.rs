//! Executes the failure policy for every driver. A driver only continues as the [`FailureOutcome`] says.

use std::sync::Arc;
use std::time::Duration;

use actix::System;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::Decision;

use super::letters::Destination;
use super::lost_actor::ActorEnded;
use crate::actors::stream_queue::doubt::{Ruling, Standing};
use crate::actors::stream_queue::errors::cause::Cause;
use crate::actors::stream_queue::{
    Failure, PartitionFailed, Skipped, StreamFailed, StreamHandling, StreamQueue,
};
use crate::base::failure_log::log_failure;
use crate::base::mailbox::Address;
use crate::data::record::{Detached, ErrorKind, HandlerError, Record};
use crate::services::dead_letters::DeadLetters;

/// The log message of a stopped partition.
pub(crate) const PARTITION_STOPPED: &str = "the partition is stopped";

/// The time between attempts at a record that has stopped its partition, if the policy keeps retrying.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(10);

/// The least time between attempts at a held record. A policy without a backoff would otherwise call a failed
/// database without pause, for as long as the outage lasts.
const SHORTEST_HOLD: Duration = Duration::from_millis(100);

/// The time between attempts while the member or the actix system is stopping.
const STOPPING_INTERVAL: Duration = Duration::from_secs(1);

/// What the errors of a record mean for the failure policy. An error's *mark* is its kind: transient or
/// permanent.
///
/// It is kept wherever the number of failures is, because the policy decides again from both after a handler
/// restart.
#[derive(Clone, Copy, Default)]
pub(crate) struct Marks {
    /// The attempts that use up no retry: those with a transient error, and those before a resume.
    excused: u32,
    /// The last error that the handler returned was permanent.
    is_permanent: bool,
    /// The last error that the handler returned, if it was transient or the record's own decode error.
    last: Option<MarkedAttempt>,
    standing: Standing,
}

/// The number of an attempt whose error takes precedence over the number of retries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MarkedAttempt {
    Transient(u32),
    Undecodable(u32),
}

/// What follows a record's last attempt.
pub(crate) struct MarkedDecision {
    pub(crate) decision: Decision,
    pub(crate) report: RetryReport,
}

/// How the status shows a record that is retried.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetryReport {
    Retried,
    /// The policy would have given it up, but is in [doubt](crate::actors::stream_queue::doubt).
    Held,
    /// Its partition is shown as stopped.
    Stopped,
}

impl RetryReport {
    /// The warning about a failed attempt.
    pub(crate) fn log_message(self) -> &'static str {
        match self {
            Self::Retried | Self::Stopped => "the record could not be handled; retrying",
            Self::Held => "the record has no retry left, but this may be an outage; holding it",
        }
    }
}

impl MarkedDecision {
    /// A decision that needs no special report.
    fn plain(decision: Decision) -> Self {
        Self { decision, report: RetryReport::Retried }
    }
}

/// What has become of a failed record or batch.
pub(crate) enum FailureOutcome {
    RetryAfter(Duration),
    /// Each record is skipped or has its letter, and must be acknowledged.
    GivenUp,
    /// The stream has been asked to stop the partition.
    PartitionStopped(Failure),
    /// The stream has been asked to stop all its partitions.
    StreamStopped(Failure),
    /// The stream has been asked to stop all its partitions, because the application's actor has ended.
    ActorEnded,
}

/// Applies a subscription's failure policy in one stream.
pub(crate) struct Executor {
    handling: Arc<StreamHandling>,
    queue: Address<StreamQueue>,
    /// Set if a subscription names a dead-letter topic.
    letters: Option<DeadLetters>,
}

impl Executor {
    pub(crate) fn new(
        handling: Arc<StreamHandling>,
        queue: Address<StreamQueue>,
        letters: Option<DeadLetters>,
    ) -> Self {
        Self { handling, queue, letters }
    }

    /// Decides on a failure, adds it to `marks`, and carries out the decision. `records` is called for the
    /// records to give up.
    pub(crate) fn execute(
        &self,
        failure: Failure,
        cause: Cause<'_>,
        marks: &mut Marks,
        records: &mut dyn FnMut() -> Vec<Record>,
    ) -> FailureOutcome {
        let has_lost_actor = cause.error().is_some_and(HandlerError::is::<Detached>);
        if has_lost_actor {
            failure.partition.credit.actor_lost();
        }

        let decision = self.resolve(&failure, cause, marks);
        match (decision, &self.letters) {
            (Decision::RetryAfter(delay), _) => FailureOutcome::RetryAfter(delay),
            (Decision::Skip, _) => self.skip(failure, &records()),
            (Decision::DeadLetter(topic), Some(letters)) => {
                let destination = Destination::new(&self.handling, letters, topic);
                self.send_letters(failure, &destination, &records())
            }
            (Decision::StopStream, _) if has_lost_actor => {
                self.queue.do_send(ActorEnded(failure.partition));
                FailureOutcome::ActorEnded
            }
            (Decision::StopStream, _) => {
                self.queue.do_send(StreamFailed(failure.clone()));
                FailureOutcome::StreamStopped(failure)
            }
            // Includes a dead letter without a writer: continuing would acknowledge a record that is stored
            // nowhere.
            _ => self.stop_partition(failure),
        }
    }

    /// Whether a batch can leave out a record with this error: it is undecodable, and
    /// [`execute`](Self::execute) would give it up at once, even before the earlier records are handled.
    pub(crate) fn can_leave_out(&self, record: &Record, error: &HandlerError) -> bool {
        let Some(claim) = record.claim() else { return false };
        let is_undecodable = error.decode_error().is_some() && error.not_ready().is_none();
        if !is_undecodable || !self.handling.has_room_to_give_up(claim, record) {
            return false;
        }

        match (self.handling.on_failure.decide_undecodable(), &self.letters) {
            (Decision::Skip, _) => true,
            (Decision::DeadLetter(_), Some(_)) => {
                // A transaction takes the letter of record 5 only with the records 0 to 4, so no batch that
                // has those can wait for it.
                let must_follow_earlier = claim.is_transactional() && claim.waits_for_letters();
                !must_follow_earlier
                    && self.handling.check_no_letter_loop(std::slice::from_ref(record)).is_ok()
            }
            _ => false,
        }
    }

    fn skip(&self, failure: Failure, records: &[Record]) -> FailureOutcome {
        if let Err(limit) = self.handling.count_given_up(&failure.partition, records) {
            return self.stop_because(failure, &limit);
        }

        for offset in records.iter().map(Record::offset) {
            failure.partition.give_up(offset);
            self.queue.do_send(Skipped(Failure { offset, ..failure.clone() }));
        }
        FailureOutcome::GivenUp
    }

    fn send_letters(
        &self,
        failure: Failure,
        destination: &Destination,
        records: &[Record],
    ) -> FailureOutcome {
        if let Err(letter_loop) = self.handling.check_no_letter_loop(records) {
            return self.stop_because(failure, &letter_loop);
        }

        // A record that goes to a retry topic gets further attempts, so it does not count towards the give-up
        // limit.
        if !destination.is_retry_topic()
            && let Err(limit) = self.handling.count_given_up(&failure.partition, records)
        {
            return self.stop_because(failure, &limit);
        }

        for record in records {
            if let Err(unsent) = destination.send(record, &failure, &self.queue) {
                return self.stop_partition(unsent);
            }
        }
        FailureOutcome::GivenUp
    }

    fn stop_because(&self, failure: Failure, reason: &str) -> FailureOutcome {
        self.stop_partition(Failure { why: format!("{}; {reason}", failure.why), ..failure })
    }

    fn stop_partition(&self, failure: Failure) -> FailureOutcome {
        self.queue.do_send(PartitionFailed(failure.clone()));
        FailureOutcome::PartitionStopped(failure)
    }

    /// Makes the decision, and reports it in the log, the status and the metrics.
    fn resolve(&self, failure: &Failure, cause: Cause<'_>, marks: &mut Marks) -> Decision {
        let error = cause.error();
        let problems = &failure.partition.problems;

        // An error belongs to a new attempt. Without one, the failure may have been resolved before the
        // handler restarted, so even its last attempt may lie before a resume.
        let earlier_attempts = failure.attempts.saturating_sub(error.is_some().into());
        marks.excuse(problems.attempts_before_resume(failure.offset, earlier_attempts));

        let partition = &failure.partition.topic_partition;
        let MarkedDecision { decision, report } =
            marks.decide(&self.handling, partition, failure.offset, failure.attempts, error);

        let is_retried = matches!(decision, Decision::RetryAfter(_));
        self.handling.meter.failed(cause, is_retried);
        if !matches!(decision, Decision::Skip | Decision::DeadLetter(_)) {
            failure.name();
        }

        let Decision::RetryAfter(delay) = decision else {
            problems.clear_retry(failure.offset);
            return decision;
        };

        // Between attempts the record is neither stuck nor halted, so nothing else shows it in the status.
        problems.set_retry(failure.offset, failure.attempts, &failure.why);
        problems.set_held(failure.offset, report == RetryReport::Held);

        let reports_stop = report == RetryReport::Stopped;
        if reports_stop && failure.partition.reported_stop().is_none() {
            let advice = failure.advice(&self.handling.settings.group);
            log_failure!(
                self.handling.log,
                error,
                PARTITION_STOPPED,
                &failure.why,
                %failure,
                retried_every = ?delay,
                %advice
            );
        } else {
            let message = report.log_message();
            log_failure!(self.handling.log, warn, message, &failure.why, %failure, ?delay);
        }

        if reports_stop {
            problems.report_stopped(failure.offset);
        }
        decision
    }
}

impl Marks {
    /// Lets the first `attempts` use up no retry.
    pub(crate) fn excuse(&mut self, attempts: u32) {
        self.excused = self.excused.max(attempts);
    }

    /// Adds the error of a record's attempt with this number.
    pub(crate) fn add(
        &mut self,
        handling: &StreamHandling,
        partition: &TopicPartition,
        offset: i64,
        attempt: u32,
        error: &HandlerError,
    ) {
        let kind = handling.kind_of(error);
        self.is_permanent = kind == Some(ErrorKind::Permanent);

        if kind == Some(ErrorKind::Transient) {
            self.add_transient(attempt);
        } else {
            // A handler may also return the decode error of an unrelated record.
            let is_undecodable = error.undecodable_offset(partition) == Some(offset);
            self.last = is_undecodable.then_some(MarkedAttempt::Undecodable(attempt));
        }
    }

    /// Lets the attempt with this number use up no retry, and be retried after a backoff.
    pub(crate) fn add_transient(&mut self, attempt: u32) {
        self.excused = self.excused.saturating_add(1);
        self.last = Some(MarkedAttempt::Transient(attempt));
    }

    /// Whether this attempt has failed transiently.
    pub(crate) fn is_transient(&self, attempt: u32) -> bool {
        matches!(self.last, Some(MarkedAttempt::Transient(marked)) if marked == attempt)
    }

    /// Whether [`decide`](Self::decide) is expected to retry the record, whose last error is already added.
    pub(crate) fn would_retry(&self, handling: &StreamHandling, attempts: u32) -> bool {
        let decision = match self.decide_by_mark(handling, attempts) {
            Some(decision) => decision,
            None if handling.doubt.is_open() && self.is_at_last_resort(handling, attempts) => return true,
            None => decide_by_count(handling, self.counted(attempts)).decision,
        };

        matches!(decision, Decision::RetryAfter(_))
    }

    /// Decides on a record's last attempt, after adding its error.
    ///
    /// Without an error, the attempt has ended the handler, or its error was added before that.
    pub(crate) fn decide(
        &mut self,
        handling: &StreamHandling,
        partition: &TopicPartition,
        offset: i64,
        attempts: u32,
        error: Option<&HandlerError>,
    ) -> MarkedDecision {
        if let Some(error) = error {
            self.add(handling, partition, offset, attempts, error);
        }

        if is_system_stopped() {
            // The actors that the handler needs are gone. The record stays unacknowledged for the next owner.
            return MarkedDecision::plain(Decision::RetryAfter(STOPPING_INTERVAL));
        }
        if error.is_some_and(HandlerError::is::<Detached>) {
            // The record is not at fault.
            return MarkedDecision::plain(Decision::StopStream);
        }

        if let Some(decision) = self.decide_by_mark(handling, attempts) {
            return MarkedDecision::plain(decision);
        }

        // A shutdown also ends what the handler needs, such as an actor or a pool, so it makes good records
        // fail. The next owner decides.
        let by_count = decide_by_count(handling, self.counted(attempts)).decision;
        if handling.shutdown.is_raised() && matches!(by_count, Decision::Skip | Decision::DeadLetter(_)) {
            return MarkedDecision::plain(Decision::RetryAfter(STOPPING_INTERVAL));
        }

        if self.is_at_last_resort(handling, attempts) {
            match handling.doubt.rule(partition, offset, &mut self.standing) {
                Ruling::GiveUp => {}
                Ruling::RetryAnew => self.excuse(attempts),
                Ruling::Hold => {
                    let delay = handling.on_failure.pause_after(attempts).max(SHORTEST_HOLD);
                    return MarkedDecision {
                        decision: Decision::RetryAfter(delay),
                        report: RetryReport::Held,
                    };
                }
            }
        } else if self.is_at_last_resort(handling, u32::MAX) {
            handling.doubt.call_failed(&mut self.standing);
        }

        decide_by_count(handling, self.counted(attempts))
    }

    /// Decides on the last of the `attempts`, if its error has a mark or is the record's decode error.
    fn decide_by_mark(&self, handling: &StreamHandling, attempts: u32) -> Option<Decision> {
        let policy = &handling.on_failure;

        // A mark applies only to its own attempt. If attempt 2 was transient and attempt 3 has ended the
        // handler, the number of retries decides.
        match self.last {
            Some(MarkedAttempt::Transient(attempt)) if attempt == attempts => {
                Some(Decision::RetryAfter(policy.pause_after(attempts)))
            }
            Some(MarkedAttempt::Undecodable(attempt)) if attempt == attempts => {
                Some(policy.decide_undecodable())
            }
            _ => self.is_permanent.then(|| policy.give_up()),
        }
    }

    /// How many of the `attempts` have used up a retry.
    fn counted(&self, attempts: u32) -> u32 {
        attempts.saturating_sub(self.excused)
    }

    /// Whether a record without a mark would now be skipped or dead-lettered, by a policy that heeds the
    /// doubt. A retry topic and a stop give nothing up.
    fn is_at_last_resort(&self, handling: &StreamHandling, attempts: u32) -> bool {
        let policy = &handling.on_failure;
        let decision = policy.decide_failed(self.counted(attempts));
        let has_retry_topic = handling.stage < policy.stages().len();

        matches!(decision, Decision::Skip | Decision::DeadLetter(_))
            && !has_retry_topic
            && !policy.gives_up_at_once()
    }

    /// Whether the policy would give up on the record in the end, if each attempt failed like the last of its
    /// `attempts`.
    pub(crate) fn limits_retries(&self, handling: &StreamHandling, attempts: u32) -> bool {
        let is_transient =
            matches!(self.last, Some(MarkedAttempt::Transient(attempt)) if attempt == attempts);
        let final_decision = handling.on_failure.decide_failed(u32::MAX);
        let retries_forever = matches!(final_decision, Decision::RetryAfter(_));
        let is_held = matches!(self.standing, Standing::Held { .. });

        !is_transient && !retries_forever && !is_held
    }
}

/// Decides on a record without a mark: the retries in place come first, then the next retry topic, then the
/// policy's end.
fn decide_by_count(handling: &StreamHandling, counted_attempts: u32) -> MarkedDecision {
    let policy = &handling.on_failure;
    let decision = policy.decide_failed(counted_attempts);
    if matches!(decision, Decision::RetryAfter(_)) {
        return MarkedDecision::plain(decision);
    }

    if let Some((retry_topic, _delay)) = policy.stages().get(handling.stage) {
        return MarkedDecision::plain(Decision::DeadLetter(Arc::clone(retry_topic)));
    }

    if matches!(decision, Decision::StopPartition) && policy.keeps_retrying() {
        let decision = Decision::RetryAfter(RECOVERY_INTERVAL);
        return MarkedDecision { decision, report: RetryReport::Stopped };
    }

    MarkedDecision::plain(decision)
}

fn is_system_stopped() -> bool {
    System::try_current().is_some_and(|system| !system.arbiter().alive())
}
