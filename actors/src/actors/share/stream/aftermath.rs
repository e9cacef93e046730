//! What follows a call that has output or has failed: writes, backoffs, dead letters and stops.
//!
//! The record keeps its lock throughout. It is never released for a retry, because each release uses up a
//! delivery: with the default limit of five, the broker would drop a record after its fifth failure, whatever
//! the failure policy says.
//!
//! | Acknowledgement | When |
//! |---|---|
//! | Accept | All the record's output is stored, or its dead letter is |
//! | Reject | The failure policy skips the record |
//! | Release | The record is [abandoned](FollowUp::is_abandoned), or its call fails during a shutdown |
//! | None | The record returns to the backlog, under the same lock |

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::escaping::without_controls;
use kafka_troupe_proto::group::{Remedy, Unstored};
use kafka_troupe_proto::health::{ACTOR_ENDED, FaultKind, GRACE, times};
use kafka_troupe_proto::kafka::share_fetch::Ack;
use kafka_troupe_proto::{Decision, OutputProblem};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use super::{HandlerInstance, Stream};
use crate::actors::share::backlog::Backlog;
use crate::actors::share::job::{Job, JobState, Work};
use crate::actors::share::{Phase, StalledRecord, Stop};
use crate::actors::stream_queue::{
    Advice, CancelledBySkip, Cause, Ending, INTERRUPTED, PARTITION_STOPPED, PassedOver, Postponed,
    RetryReport,
};
use crate::base::clock;
use crate::base::failure_log::log_failure;
use crate::base::tasks;
use crate::data::decisions::{Judged, Verdict, report_verdict};
use crate::data::record::decoder::NotReady;
use crate::data::record::locked::Staged;
use crate::data::record::{Detached, HandlerError, Record};
use crate::services::dead_letters::{DeadLetterError, Route};
use crate::services::writer::{Delivery, Emitted, OutputError};

/// The pause before a failed write is repeated.
const REWRITE_DELAY: Duration = Duration::from_secs(1);
/// How often the status of a record that waits for its decoder is updated.
const DECODER_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The pause before a record is delivered again, once its decoder is ready.
const DECODER_READY_DELAY: Duration = Duration::from_millis(1);
/// The wait of a stopped record, which only an [`Interruption`] or a shutdown ends.
const FOREVER: Duration = Duration::MAX;

/// What a record needs next.
enum Step {
    StoreOutput(Vec<OutputWrite>),
    /// A dead letter in this topic.
    WriteLetter(Arc<str>),
    AwaitDecoder(NotReady),
    /// A backoff or a stop, after which the record is delivered again.
    Wait(Duration),
    Retry,
    Finish(Ack),
}

/// An emitted record, and the first attempt to write it.
struct OutputWrite {
    write: Result<Delivery, OutputError>,
    /// Kept so that a failed write can be repeated without another call of the handler.
    output: Emitted,
}

/// Why a wait has ended before its event.
enum Interruption {
    /// See [`FollowUp::is_abandoned`].
    Abandoned,
    /// An operator or a new actor has ended the record's stop.
    StopLifted,
}

/// A record between two calls, or after its last.
///
/// Dropping this is the only way out: it finishes the record if `ack` is set, and otherwise returns it to the
/// backlog. A task that is cancelled therefore cannot leave a record that nobody works on, while the fetcher
/// keeps renewing its lock.
pub(super) struct FollowUp {
    stream: Arc<Stream>,
    runtime: Handle,
    job: Job,
    /// The last error.
    why: String,
    /// The stop that was last reported to the backlog. An operator may have lifted it there since.
    stop: Option<Stop>,
    /// What the record's output adds to the backlog's count of unstored bytes, until this is dropped.
    unstored_bytes: isize,
    /// Set once the record needs no more work.
    ack: Option<Ack>,
}

/// Decisions. The first is made before the driver takes another record.
///
/// If offset 7 stops its partition, the backlog therefore knows that before the driver could begin offset 8.
impl FollowUp {
    pub(super) fn new(handler: &HandlerInstance, job: Job) -> Self {
        // A call that was cancelled may have emitted records. They are dropped here, since the call has not
        // succeeded.
        job.locked().end_call(job.record.offset());

        Self {
            stream: Arc::clone(&handler.stream),
            runtime: handler.runtime.clone(),
            job,
            why: String::new(),
            stop: None,
            unstored_bytes: 0,
            ack: None,
        }
    }

    /// Writes the output of a successful call, and accepts the record once all of it is stored.
    ///
    /// If offset 7 were accepted first and the process then crashed, its output would be lost, because no
    /// member would get offset 7 again.
    pub(super) fn succeeded(mut self, staged: Vec<Staged>) {
        let mut writes = Vec::with_capacity(staged.len());
        for record in staged {
            let output = Emitted::of(record);
            let write = output.write();
            writes.push(OutputWrite { write, output });
        }

        self.unstored_bytes = writes.iter().map(|write| write.output.bytes() as isize).sum();
        self.backlog().count_unstored(self.unstored_bytes);

        self.continue_with(Step::StoreOutput(writes));
    }

    /// Continues after a failed call. `error` is absent if the record has ended its handler.
    #[cold]
    pub(super) fn failed(mut self, error: Option<&HandlerError>) {
        // Suppose that the lock of offset 7 has expired, and another member handles the record successfully.
        // This member must not write a dead letter for it, or stop the partition.
        if self.is_abandoned() {
            return self.continue_with(Step::Finish(Ack::Release));
        }

        // The operator's acknowledgement stands, so this release only ends the backlog's count of the record.
        if error.is_some_and(HandlerError::is::<CancelledBySkip>) {
            return self.continue_with(Step::Finish(Ack::Release));
        }

        // The member shuts down, so the call may have given way. The record is returned for another member.
        let lock = &self.job.locked().lock;
        if lock.is_released() && error.is_none_or(|error| error.decode_error().is_none()) {
            lock.note_returned(self.job.offsets());
            return self.continue_with(Step::Finish(Ack::Release));
        }

        // The wait for a decoder is no attempt at the record, so the policy does not see it.
        if let Some(not_ready) = error.and_then(HandlerError::not_ready) {
            self.report_wait(FaultKind::DecoderWaiting, not_ready.to_string());
            return self.continue_with(Step::AwaitDecoder(not_ready));
        }

        // Dropping this returns the record to the backlog.
        if error.is_some_and(HandlerError::is::<Postponed>) {
            return;
        }

        self.why = match error {
            Some(error) => format!("{error:#}"),
            None => Ending::current().reason(),
        };

        let step = self.apply_policy(error);
        self.continue_with(step);
    }

    /// Counts a failed attempt, and reports what the failure policy makes of it.
    fn apply_policy(&mut self, error: Option<&HandlerError>) -> Step {
        let partition = self.job.locked().lock.partition.clone();
        let offset = self.job.record.offset();
        let handling = &self.stream.handling;

        let history = self.job.history.get_or_insert_default();
        history.failures = history.failures.saturating_add(1);
        let decided = history.marks.decide(handling, &partition, offset, history.failures, error);
        let has_retry_limit = history.marks.limits_retries(handling, history.failures);

        let is_retried = matches!(decided.decision, Decision::RetryAfter(_));
        handling.meter.failed(Cause::of(error), is_retried);

        match decided.decision {
            Decision::RetryAfter(delay) if decided.report == RetryReport::Stopped => {
                self.stop(Stop::Reported, delay)
            }
            Decision::RetryAfter(delay) => {
                let message = decided.report.log_message();
                log_failure!(handling.log, warn, message, &self.why, failure = %self.failure(), ?delay);

                let stalled = self.as_stalled(self.why.clone(), self.attempts());
                let is_held = decided.report == RetryReport::Held;
                let kind = if is_held { FaultKind::RecordHeld } else { FaultKind::RecordRetried };
                self.report_stalled(StalledRecord { kind, has_retry_limit, ..stalled });
                Step::Wait(delay)
            }
            Decision::Skip => self.give_up(None),
            Decision::DeadLetter(topic) => self.give_up(Some(topic)),
            Decision::StopStream if error.is_some_and(HandlerError::is::<Detached>) => {
                self.stop_for_ended_actor()
            }
            Decision::StopStream => self.stop(Stop::Subscription, FOREVER),
            _ => self.stop(Stop::Partition, FOREVER),
        }
    }

    /// Reports a call that has ended with its handler for no known cause, and returns its record to the
    /// backlog.
    ///
    /// No policy applies, unless the record ends the handler again while it runs alone.
    pub(super) fn interrupted(mut self) {
        let why = "the handler ended while it had this and other records".to_owned();
        let stalled = self.as_stalled(why, self.attempts());
        self.report_stalled(stalled);
    }

    /// Retries a record as after a transient error, because its actor keeps ending outside its call.
    pub(super) fn interrupted_again(mut self) {
        if self.is_abandoned() {
            return self.continue_with(Step::Finish(Ack::Release));
        }

        let history = self.job.history.get_or_insert_default();
        history.marks.add_transient(history.failures.saturating_add(1));
        self.why = INTERRUPTED.to_owned();

        let step = self.apply_policy(None);
        self.continue_with(step);
    }

    /// Writes the dead letter of a last delivery that gets no call.
    ///
    /// The policy's give-up limit does not apply. A stop would hold the record's last lock, and the next
    /// restart would drop the record.
    pub(super) fn out_of_deliveries(mut self, letter_topic: Arc<str>) {
        let delivery = self.job.locked().lock.delivery;
        self.why = format!(
            "{} deliveries have ended without a result, as when the record crashes its worker, so the last \
             one was not handled",
            delivery - 1
        );

        report_verdict(|| self.judged(Verdict::DeadLetter(Arc::clone(&letter_topic))));
        self.continue_with(Step::WriteLetter(letter_topic));
    }

    /// Skips the record, or sends its letter to `letter_topic`. Stops the partition instead, if that would
    /// exceed the policy's give-up limit or begin a loop of letters.
    fn give_up(&mut self, letter_topic: Option<Arc<str>>) -> Step {
        let partition = &self.job.locked().lock.partition;
        let give_up_counts = &self.stream.member.parts.registry.give_up_counts;
        let records = std::slice::from_ref(&self.job.record);
        let handling = &self.stream.handling;

        let no_loop = if letter_topic.is_some() { handling.check_no_letter_loop(records) } else { Ok(()) };
        let counted = no_loop.and_then(|()| handling.count_given_up_in(give_up_counts, partition, records));
        if let Err(reason) = counted {
            self.why = format!("{}; {reason}", self.why);
            return self.stop(Stop::Partition, FOREVER);
        }

        if let Some(topic) = letter_topic {
            report_verdict(|| self.judged(Verdict::DeadLetter(Arc::clone(&topic))));
            return Step::WriteLetter(topic);
        }

        report_verdict(|| self.judged(Verdict::Skip));
        tracing::error!(failure = %self.failure(), "the record is skipped by the failure policy");
        self.stream.count_skipped(self.passed_over());
        Step::Finish(Ack::Reject)
    }

    /// Applies `FailurePolicy::rejected_output` to a failed write. Returns `None` if the write must be
    /// repeated.
    fn write_failed(&mut self, record: Unstored<'_>, problem: &OutputProblem, why: String) -> Option<Step> {
        let letter_topic = match self.stream.handling.on_failure.remedy(record, problem) {
            Remedy::SkipInput => None,
            Remedy::DeadLetterInput(topic) => Some(topic),
            // Only totals are discarded, and a share group has none.
            Remedy::Wait | Remedy::DiscardOutput => return None,
        };

        self.why = why;
        Some(self.give_up(letter_topic))
    }

    fn stop_for_ended_actor(&mut self) -> Step {
        let handling = &self.stream.handling;
        let stream = &self.stream.name;
        log_failure!(handling.log, error, "the stream is stopped", ACTOR_ENDED, stream, why = ACTOR_ENDED);

        let attempts = 0;
        self.report_stop(ACTOR_ENDED.to_owned(), attempts, Stop::ActorEnded);

        // The replacement may have overtaken this record: the call fails, `ActorReplaced` finds no stop to
        // lift, and only then is the stop reported. Without a second look, the record would wait for an actor
        // that it already has.
        self.stream.continue_with_new_actor();
        Step::Wait(FOREVER)
    }

    /// Logs and reports a stop. The record is delivered again after `until_retry`, or when the stop is
    /// lifted.
    fn stop(&mut self, stop: Stop, until_retry: Duration) -> Step {
        let handling = &self.stream.handling;
        let partition = &self.job.locked().lock.partition;
        let advice = Advice { group: &handling.settings.group, partition, offsets: self.job.offsets() };
        let effect = "the record stays locked, which soon blocks its partition for the whole share group";
        log_failure!(
            handling.log,
            error,
            PARTITION_STOPPED,
            &self.why,
            failure = %self.failure(),
            effect,
            %advice
        );

        match stop {
            Stop::Partition => report_verdict(|| self.judged(Verdict::StopPartition)),
            Stop::Subscription => report_verdict(|| self.judged(Verdict::StopStream)),
            Stop::Reported | Stop::ActorEnded | Stop::Unreadable { .. } => {}
        }

        self.report_stop(self.why.clone(), self.attempts(), stop);
        Step::Wait(until_retry)
    }

    fn judged(&self, verdict: Verdict) -> Judged {
        Judged { record: self.job.record.id(), verdict, attempts: self.attempts(), why: self.why.clone() }
    }

    /// Lists the record as stopped in the backlog, from which the status reads it.
    fn report_stop(&mut self, why: String, attempts: u32, stop: Stop) {
        let stalled = self.as_stalled(why, attempts);
        self.report_stalled(StalledRecord { stop: Some(stop), ..stalled });
    }

    /// Reports a wait for the decoder or for a write, which has no attempts.
    fn report_wait(&mut self, kind: FaultKind, why: String) {
        let stalled = self.as_stalled(why, 0);
        self.report_stalled(StalledRecord { kind, ..stalled });
    }

    fn report_stalled(&mut self, stalled: StalledRecord) {
        self.stop = stalled.stop;
        self.stream.member.backlog.report_stalled(&mut self.job, stalled);
    }

    fn as_stalled(&self, why: String, attempts: u32) -> StalledRecord {
        let stalled = StalledRecord::new(&self.job.locked().lock, self.job.offsets(), why);
        StalledRecord { record: Some(self.job.record.clone()), attempts, ..stalled }
    }

    /// Whether the record's lock is lost and it is left to its next delivery, or an operator has given it up.
    ///
    /// Such a record is finished with a release. That cannot undo an operator's skip, because the first
    /// acknowledgement of an offset is the one that counts.
    fn is_abandoned(&self) -> bool {
        !self.job.locked().lock.is_open() || self.backlog().state_of(&self.job) == JobState::GivenUp
    }

    fn backlog(&self) -> &Backlog {
        &self.stream.member.backlog
    }

    /// The failed attempts, or 1 if no call has failed.
    fn attempts(&self) -> u32 {
        let failures = self.job.history.as_ref().map_or(0, |history| history.failures);
        failures.max(1)
    }

    /// The failure as the log shows it.
    fn failure(&self) -> String {
        let partition = &self.job.locked().lock.partition;
        let offset = self.job.record.offset();
        let why = without_controls(&self.why);

        format!("{partition}@{offset}, tried {}: {why}", times(self.attempts()))
    }

    /// The record as the status shows a skipped or dead-lettered one.
    fn passed_over(&self) -> PassedOver {
        PassedOver {
            partition: self.job.locked().lock.partition.clone(),
            offset: self.job.record.offset(),
            why: self.why.clone(),
            attempts: self.attempts(),
            at: clock::now(),
        }
    }
}

/// Waits and writes.
impl FollowUp {
    /// Finishes the record at once, or continues in a task that outlives the handler.
    fn continue_with(mut self, step: Step) {
        if let Step::Finish(ack) = step {
            self.ack = Some(ack);
            return;
        }

        let closing = self.stream.member.reached(Phase::Closing);
        let runtime = self.runtime.clone();
        tasks::spawn_on(&runtime, async move {
            tokio::select! {
                biased;
                () = self.run(step) => {}
                () = closing => {}
            }
        });
    }

    /// Runs steps until the record is finished or needs another call.
    async fn run(&mut self, mut step: Step) {
        loop {
            let outcome = match step {
                Step::StoreOutput(writes) => self.store_output(writes).await,
                Step::WriteLetter(topic) => Box::pin(self.write_letter(&topic)).await,
                Step::AwaitDecoder(not_ready) => Box::pin(self.await_decoder(&not_ready)).await,
                Step::Wait(delay) => self.wait(sleep(delay)).await.map(|()| Step::Retry),
                Step::Retry => return,
                Step::Finish(ack) => {
                    self.ack = Some(ack);
                    return;
                }
            };

            step = match outcome {
                Ok(next) => next,
                Err(Interruption::Abandoned) => Step::Finish(Ack::Release),
                Err(Interruption::StopLifted) => Step::Retry,
            };
        }
    }

    /// Waits for `event`, unless the lock is lost or an operator acts first.
    async fn wait<T>(&mut self, event: impl Future<Output = T>) -> Result<T, Interruption> {
        let member = Arc::clone(&self.stream.member);
        let mut event = Box::pin(event);

        loop {
            // This comes before the checks. Otherwise an operator's retry between the checks and the wait
            // would go unnoticed, and a stopped record would wait forever.
            let changed = member.backlog.changed.notified();

            if self.is_abandoned() {
                return Err(Interruption::Abandoned);
            }

            let is_stop_lifted =
                self.stop.is_some() && member.backlog.state_of(&self.job) == JobState::Runnable;
            if is_stop_lifted {
                match &mut self.job.history {
                    // Only the call that has found no actor is void.
                    Some(history) if matches!(self.stop, Some(Stop::ActorEnded)) => {
                        history.marks.add_transient(history.failures);
                    }
                    // The record gets all its retries anew. If it has stopped after 4 failures, its fifth
                    // counts as the first.
                    Some(history) => history.marks.excuse(history.failures),
                    None => {}
                }
                return Err(Interruption::StopLifted);
            }

            tokio::select! {
                biased;
                result = &mut event => return Ok(result),
                () = changed => {}
            }
        }
    }

    /// Waits until the decoder is ready. Stops the partition if the decoder gives up.
    async fn await_decoder(&mut self, not_ready: &NotReady) -> Result<Step, Interruption> {
        loop {
            match self.wait(timeout(DECODER_REPORT_INTERVAL, not_ready.wait())).await? {
                Ok(Ok(())) => return Ok(Step::Wait(DECODER_READY_DELAY)),
                Ok(Err(why)) => {
                    self.why = why;
                    return Ok(self.stop(Stop::Partition, FOREVER));
                }
                Err(_elapsed) => self.report_wait(FaultKind::DecoderWaiting, not_ready.to_string()),
            }
        }
    }

    /// Waits until each output is stored, and repeats failed writes unless the policy gives up the record.
    async fn store_output(&mut self, writes: Vec<OutputWrite>) -> Result<Step, Interruption> {
        // All writes began together. Suppose that an outage has failed 100 of them: once the first is stored,
        // the outage has usually passed, so the first repeat of each of the other 99 needs no pause of its
        // own.
        let mut repeats_at_once = false;

        for OutputWrite { mut write, output } in writes {
            while let Err(error) = self.await_write(write, &output).await? {
                if let Some(step) = self.write_failed(Unstored::Result, &error.problem, error.to_string()) {
                    return Ok(step);
                }
                self.report_unstored_output(&error);

                if !repeats_at_once {
                    self.wait(sleep(REWRITE_DELAY)).await?;
                }
                repeats_at_once = false;
                write = output.write();
            }
            repeats_at_once = true;
        }

        Ok(Step::Finish(Ack::Accept))
    }

    fn report_unstored_output(&mut self, error: &OutputError) {
        let message = "output is not stored yet; retrying";
        let why = error.to_string();
        log_failure!(self.stream.handling.log, warn, message, &why, input = ?self.job.record, why);

        let is_rejected = error.problem.is_of_record();
        let kind = if is_rejected { FaultKind::OutputRejected } else { FaultKind::OutputUnstored };
        self.report_wait(kind, why);
    }

    /// Waits for the result of one write, and reports it if it is slow.
    async fn await_write(
        &mut self,
        write: Result<Delivery, OutputError>,
        output: &Emitted,
    ) -> Result<Result<(), OutputError>, Interruption> {
        let mut delivery = std::pin::pin!(async { write?.await.map(drop) });

        loop {
            match timeout(GRACE / 3, &mut delivery).await {
                Ok(result) => return Ok(result),
                Err(_elapsed) if self.is_abandoned() => return Err(Interruption::Abandoned),
                Err(_elapsed) => self.report_wait(FaultKind::OutputUnstored, output.delay()),
            }
        }
    }

    /// Writes the record's dead letter until it is stored. Only then is the record accepted, so that a crash
    /// in between repeats the record instead of losing it.
    async fn write_letter(&mut self, topic: &Arc<str>) -> Result<Step, Interruption> {
        while let Err(error) = self.stream.write_letter(topic, &self.job.record, self.passed_over()).await {
            let why = format!("{}; {error}", self.why);
            if let Some(step) = self.write_failed(Unstored::Letter(topic), &error.cause, why) {
                return Ok(step);
            }

            let is_rejected = error.cause.is_of_record();
            let kind = if is_rejected { FaultKind::LetterRejected } else { FaultKind::LetterUnstored };
            self.report_wait(kind, error.to_string());

            self.wait(sleep(REWRITE_DELAY)).await?;
        }

        Ok(Step::Finish(Ack::Accept))
    }
}

impl Drop for FollowUp {
    fn drop(&mut self) {
        let backlog = &self.stream.member.backlog;
        backlog.count_unstored(-self.unstored_bytes);

        match self.ack {
            Some(ack) => backlog.finish_job(&self.job, ack),
            None => {
                let history = self.job.history.take();
                let failures = history.as_ref().map_or(0, |history| history.failures);
                let record = self.job.record.for_next_attempt(&self.job.locked().lock, failures);
                backlog.put_back(Work::Again(Job::new(record, history)));
            }
        }
    }
}

impl Stream {
    /// Makes one attempt at a record's dead letter, and logs and counts it once it is stored.
    pub(crate) async fn write_letter(
        &self,
        topic: &Arc<str>,
        record: &Record,
        failure: PassedOver,
    ) -> Result<(), DeadLetterError> {
        let route = Route {
            topic: Arc::clone(topic),
            format: self.handling.on_failure.letter_format(),
            ..Route::default()
        };
        let PassedOver { partition, offset, why, attempts, .. } = &failure;
        let letter = self.letters.encode(&route, record, why, *attempts)?;
        self.letters.write_encoded(letter).await?;

        log_failure!(
            self.handling.log,
            warn,
            "dead letter written",
            why,
            %partition,
            offset,
            attempts,
            why,
            %topic
        );
        self.count_dead_letter(failure);
        Ok(())
    }
}
