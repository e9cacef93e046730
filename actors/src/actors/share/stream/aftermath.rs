//! What follows a call that has output or has failed: writes, backoffs, letters and stops.
//!
//! The record keeps its lock throughout, and is never released for a retry, because each release uses up a delivery.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::group::{Remedy, Unstored};
use kafka_troupe_proto::health::{ACTOR_ENDED, FaultKind, GRACE, times, without_direction_controls};
use kafka_troupe_proto::kafka::share_fetch::Ack;
use kafka_troupe_proto::{Decision, OutputProblem};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use super::{Life, Stream};
use crate::actors::share::backlog::{Backlog, Job, Work};
use crate::actors::share::{Phase, Stop, Trouble};
use crate::actors::stream_queue::{Advice, Cause, Ending, PARTITION_STOPPED, PassedOver};
use crate::base::clock;
use crate::base::failure_log::log_failure;
use crate::base::tasks;
use crate::data::record::decoder::NotReady;
use crate::data::record::locked::Staged;
use crate::data::record::{Detached, HandlerError, Record};
use crate::services::dead_letters::{DeadLetterError, Route};
use crate::services::writer::{Delivery, Emitted, OutputError};

/// The pause before a failed write is repeated.
const REWRITE: Duration = Duration::from_secs(1);

/// What a record needs next.
enum Step {
    Store(Vec<(Result<Delivery, OutputError>, Emitted)>),
    Letter(Arc<str>),
    Decoder(NotReady),
    /// A backoff or a stop, after which the record is delivered again.
    Wait(Duration),
    Retry,
    Finish(Ack),
}

/// A record between two calls, or after its last. Dropping this returns an unfinished record to the backlog.
pub(super) struct Aftermath {
    stream: Arc<Stream>,
    runtime: Handle,
    job: Job,
    /// The last error.
    why: String,
    /// What the record has stopped, unless an operator has ended that since.
    stop: Option<Stop>,
    unstored_bytes: isize,
    ack: Option<Ack>,
}

/// Decisions. The first is made before the driver takes another record.
impl Aftermath {
    pub(super) fn new(life: &Life, job: Job) -> Self {
        // drops the output of a cancelled call
        job.locked().end_call(job.record.offset());
        let (stream, runtime) = (Arc::clone(&life.stream), life.runtime.clone());
        Self { stream, runtime, job, why: String::new(), stop: None, unstored_bytes: 0, ack: None }
    }

    pub(super) fn succeeded(mut self, output: Vec<Staged>) {
        let writes = Vec::from_iter(output.into_iter().map(Emitted::of).map(|it| (it.write(), it)));
        self.unstored_bytes = writes.iter().map(|(_, it)| it.bytes() as isize).sum();
        self.backlog().count_unstored(self.unstored_bytes);
        self.continue_with(Step::Store(writes));
    }

    /// `error` is absent if the record has ended its handler.
    #[cold]
    pub(super) fn failed(mut self, error: Option<&HandlerError>) {
        if self.is_abandoned() {
            return self.continue_with(Step::Finish(Ack::Release));
        }
        if let Some(not_ready) = error.and_then(HandlerError::not_ready) {
            self.report_wait(FaultKind::DecoderWaiting, not_ready.to_string());
            return self.continue_with(Step::Decoder(not_ready));
        }
        self.why = error.map_or_else(|| Ending::current().reason(), |error| format!("{error:#}"));
        let (key, handling) = (self.job.locked().lock.partition.clone(), &self.stream.handling);
        let history = self.job.history.get_or_insert_default();
        history.failures = history.failures.saturating_add(1);
        let (decision, is_stopped) =
            history.marks.decide(handling, (&key, self.job.record.offset()), history.failures, error);
        let has_retry_limit = history.marks.limits_retries(handling, history.failures);
        handling.meter.failed(Cause::of(error), matches!(decision, Decision::RetryAfter(_)));
        let step = match decision {
            Decision::RetryAfter(delay) if is_stopped => self.stop(Stop::Reported, delay),
            Decision::RetryAfter(delay) => {
                let message = "the record could not be handled; retrying";
                log_failure!(handling.log, warn, message, &self.why, failure = %self.failure(), ?delay);
                self.report_trouble(Trouble {
                    has_retry_limit,
                    ..self.trouble(self.why.clone(), self.attempts())
                });
                Step::Wait(delay)
            }
            Decision::Skip => self.give_up(None),
            Decision::DeadLetter(topic) => self.give_up(Some(topic)),
            Decision::StopStream if error.is_some_and(HandlerError::is::<Detached>) => {
                self.stop_for_ended_actor()
            }
            Decision::StopStream => self.stop(Stop::Subscription, Duration::MAX),
            _ => self.stop(Stop::Partition, Duration::MAX),
        };
        self.continue_with(step);
    }

    /// Reports a call that has ended with its handler for no known cause. No policy applies, so this can repeat forever.
    pub(super) fn interrupted(mut self) {
        self.report(
            "the handler ended while it had this and other records".to_owned(),
            self.attempts(),
            None,
        );
    }

    /// Skips the record, or sends its letter to `topic`, unless that exceeds the policy's limit.
    fn give_up(&mut self, topic: Option<Arc<str>>) -> Step {
        let (key, give_up_counts) =
            (&self.job.locked().lock.partition, &self.stream.member.parts.registry.give_up_counts);
        if let Err(limit) =
            self.stream.handling.allow(give_up_counts, key, std::slice::from_ref(&self.job.record))
        {
            self.why = format!("{}; {limit}", self.why);
            return self.stop(Stop::Partition, Duration::MAX);
        }
        topic.map(Step::Letter).unwrap_or_else(|| {
            tracing::error!(failure = %self.failure(), "the record is skipped by the failure policy");
            self.stream.count_given_up(self.passed_over(), false);
            Step::Finish(Ack::Reject)
        })
    }

    /// Applies `FailurePolicy::rejected_output`. Returns `None` if the write must be repeated.
    fn rejected(&mut self, record: Unstored<'_>, problem: &OutputProblem, why: String) -> Option<Step> {
        let letter_topic = match self.stream.handling.on_failure.remedy(record, problem) {
            Remedy::SkipInput => None,
            Remedy::DeadLetterInput(topic) => Some(topic),
            // a share group has no totals
            Remedy::Wait | Remedy::DiscardOutput => return None,
        };

        self.why = why;
        Some(self.give_up(letter_topic))
    }

    fn stop_for_ended_actor(&mut self) -> Step {
        let (handling, stream) = (&self.stream.handling, &self.stream.name);
        log_failure!(handling.log, error, "the stream is stopped", ACTOR_ENDED, stream, why = ACTOR_ENDED);

        self.report(ACTOR_ENDED.to_owned(), 0, Some(Stop::ActorEnded));
        // the replacement may have overtaken this record
        self.stream.continue_with_new_actor();
        Step::Wait(Duration::MAX)
    }

    fn stop(&mut self, stop: Stop, until_retry: Duration) -> Step {
        let (handling, partition) = (&self.stream.handling, &self.job.locked().lock.partition);
        let advice = Advice { group: &handling.group, partition, offsets: self.job.offsets() };
        let effect = "the record stays locked, which soon blocks its partition for the whole share group";
        log_failure!(handling.log, error, PARTITION_STOPPED, &self.why, failure = %self.failure(), effect, %advice);
        self.report(self.why.clone(), self.attempts(), Some(stop));
        Step::Wait(until_retry)
    }

    fn report(&mut self, why: String, attempts: u32, stop: Option<Stop>) {
        self.report_trouble(Trouble { stop, ..self.trouble(why, attempts) });
    }

    fn report_wait(&mut self, kind: FaultKind, why: String) {
        self.report_trouble(Trouble { kind, ..self.trouble(why, 0) });
    }

    fn report_trouble(&mut self, trouble: Trouble) {
        self.stop = trouble.stop;
        self.stream.member.backlog.report(&mut self.job, trouble);
    }

    fn trouble(&self, why: String, attempts: u32) -> Trouble {
        let trouble = Trouble::new(&self.job.locked().lock, self.job.offsets(), why);
        Trouble { record: Some(self.job.record.clone()), attempts, ..trouble }
    }

    /// Whether the record is left to its next delivery, or an operator has given it up.
    fn is_abandoned(&self) -> bool {
        !self.job.locked().lock.is_open() || self.backlog().stop_of(&self.job).is_none()
    }

    fn backlog(&self) -> &Backlog {
        &self.stream.member.backlog
    }

    fn attempts(&self) -> u32 {
        self.job.history.as_ref().map_or(0, |it| it.failures).max(1)
    }

    fn failure(&self) -> String {
        let (partition, offset) = (&self.job.locked().lock.partition, self.job.record.offset());
        format!(
            "{partition}@{offset}, tried {}: {}",
            times(self.attempts()),
            without_direction_controls(&self.why)
        )
    }

    fn passed_over(&self) -> PassedOver {
        let (partition, offset) = (self.job.locked().lock.partition.clone(), self.job.record.offset());
        PassedOver { partition, offset, why: self.why.clone(), attempts: self.attempts(), at: clock::now() }
    }
}

/// Waits and writes.
impl Aftermath {
    fn continue_with(mut self, step: Step) {
        if let Step::Finish(ack) = step {
            self.ack = Some(ack);
            return;
        }
        let closing = self.stream.member.reached(Phase::Closing);
        tasks::spawn_on(&self.runtime.clone(), async move {
            tokio::select! {
                biased;
                () = self.run(step) => {}
                () = closing => {}
            }
        });
    }

    async fn run(&mut self, mut step: Step) {
        loop {
            step = match step {
                Step::Store(writes) => self.store(writes).await,
                Step::Letter(topic) => Box::pin(self.write_letter(&topic)).await,
                Step::Decoder(not_ready) => Box::pin(self.await_decoder(&not_ready)).await,
                Step::Wait(delay) => self.wait(sleep(delay)).await.map(|()| Step::Retry),
                Step::Retry => return,
                Step::Finish(ack) => {
                    self.ack = Some(ack);
                    return;
                }
            }
            .unwrap_or_else(|instead| instead);
        }
    }

    /// Waits for `event`. The error is what follows if the lock ends or an operator acts first.
    async fn wait<T>(&mut self, event: impl Future<Output = T>) -> Result<T, Step> {
        let (member, mut event) = (Arc::clone(&self.stream.member), Box::pin(event));
        loop {
            let changed = member.backlog.changed.notified();
            if self.is_abandoned() {
                return Err(Step::Finish(Ack::Release));
            }
            if self.stop.is_some() && member.backlog.stop_of(&self.job) == Some(None) {
                self.job.history.iter_mut().for_each(|it| it.marks.excuse(it.failures));
                return Err(Step::Retry);
            }
            tokio::select! {
                biased;
                result = &mut event => return Ok(result),
                () = changed => {}
            }
        }
    }

    async fn await_decoder(&mut self, not_ready: &NotReady) -> Result<Step, Step> {
        loop {
            match self.wait(timeout(REWRITE, not_ready.wait())).await? {
                Ok(Ok(())) => return Ok(Step::Wait(Duration::from_millis(1))),
                Ok(Err(why)) => {
                    self.why = why;
                    return Ok(self.stop(Stop::Partition, Duration::MAX));
                }
                Err(_) => self.report_wait(FaultKind::DecoderWaiting, not_ready.to_string()),
            }
        }
    }

    async fn store(&mut self, writes: Vec<(Result<Delivery, OutputError>, Emitted)>) -> Result<Step, Step> {
        let mut has_waited = false;
        for (mut write, record) in writes {
            while let Err(error) = self.delivered(write, &record).await? {
                if let Some(step) = self.rejected(Unstored::Result, &error.problem, error.to_string()) {
                    return Ok(step);
                }
                let (message, why) = ("output is not stored yet; retrying", error.to_string());
                log_failure!(self.stream.handling.log, warn, message, &why, input = ?self.job.record, why);
                let is_rejected = error.problem.is_of_record();
                let kind = if is_rejected { FaultKind::OutputRejected } else { FaultKind::OutputUnstored };
                self.report_wait(kind, why);
                // the later records have usually failed for the same cause, which has passed
                if !std::mem::take(&mut has_waited) {
                    self.wait(sleep(REWRITE)).await?;
                }
                write = record.write();
            }
            has_waited = true;
        }
        Ok(Step::Finish(Ack::Accept))
    }

    /// Waits for one write, and reports it if it is slow.
    async fn delivered(
        &mut self,
        write: Result<Delivery, OutputError>,
        record: &Emitted,
    ) -> Result<Result<(), OutputError>, Step> {
        let mut delivery = std::pin::pin!(async { write?.await.map(drop) });
        loop {
            match timeout(GRACE / 3, &mut delivery).await {
                Ok(result) => return Ok(result),
                Err(_) if self.is_abandoned() => return Err(Step::Finish(Ack::Release)),
                Err(_) => self.report_wait(FaultKind::OutputUnstored, record.delay()),
            }
        }
    }

    async fn write_letter(&mut self, topic: &Arc<str>) -> Result<Step, Step> {
        while let Err(error) = self.stream.write_letter(topic, &self.job.record, self.passed_over()).await {
            let why = format!("{}; {error}", self.why);
            if let Some(step) = self.rejected(Unstored::Letter(topic), &error.cause, why) {
                return Ok(step);
            }
            let is_rejected = error.cause.is_of_record();
            let kind = if is_rejected { FaultKind::LetterRejected } else { FaultKind::LetterUnstored };
            self.report_wait(kind, error.to_string());
            self.wait(sleep(REWRITE)).await?;
        }
        Ok(Step::Finish(Ack::Accept))
    }
}

impl Drop for Aftermath {
    fn drop(&mut self) {
        let backlog = &self.stream.member.backlog;
        backlog.count_unstored(-self.unstored_bytes);
        match self.ack {
            Some(ack) => backlog.finish_job(&self.job, ack),
            None => {
                let record = self.job.record.for_next_attempt(&self.job.locked().lock);
                backlog.put_back(Work::Again(Job { record, history: self.job.history.take() }));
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
        self.letters.write_encoded(self.letters.encode(&route, record, why, *attempts)?).await?;
        log_failure!(self.handling.log, warn, "dead letter written", why, %partition, offset, attempts, why, %topic);
        self.count_given_up(failure, true);
        Ok(())
    }
}
