//! The failure path of both drivers: consults the failure policy and records the outcome. The
//! drivers only schedule the resulting [`Action`].

use std::sync::Arc;
use std::time::Duration;

use actix::{Handler, Message, System};
use kafka_troupe_proto::LetterFormat;
use kafka_troupe_proto::group::{Decision, FailurePolicy, Gather, InFlight};

use super::Failure;
use super::answer::is_cancellable;
use super::letters::Destination;
use super::meter::Meter;
use crate::data::record::{Detached, ErrorKind, HandlerError};
use crate::services::dead_letters::{DeadLetters, Route};

/// The reason of a failure that ended the handler.
pub(super) const HANDLER_ENDED: &str = "the handler panicked or stopped without returning a result";

/// The log message of a stopped partition.
pub(super) const PARTITION_STOPPED: &str =
    "the partition is stopped: resume it to retry the record, or skip the record";

/// The time between attempts at a record that has stopped its partition, if the subscription has no policy.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(10);

/// The delivery settings of a subscription.
#[derive(Clone, Debug, Default)]
pub(crate) struct Handling {
    pub(crate) on_failure: FailurePolicy,
    /// The application has set `on_failure`. Otherwise a record is still retried after its partition is reported as
    /// stopped.
    pub(crate) has_policy: bool,
    /// The number of the retry topic that the stream reads, or 0 for the subscribed topic.
    pub(crate) stage: usize,
    /// The time limit of one call.
    pub(crate) timeout: Option<Duration>,
    /// Dropping a call's future would not end the call, so `timeout` cannot apply.
    pub(crate) uncancellable: bool,
    pub(crate) in_flight: InFlight,
    pub(crate) batched: bool,
    /// Set for a gathering handler.
    pub(crate) gather: Option<Gather>,
    /// The handler is an existing actor, which may run on another thread than its stream.
    pub(crate) attached: bool,
    /// Each partition has its own actor.
    pub(crate) per_partition: bool,
    pub(crate) flush_after: Option<Duration>,
    /// The group for spans, set when the stream starts.
    pub(crate) group: Arc<str>,
    /// The counters of the stream, set when it starts.
    pub(crate) meter: Meter,
}

/// What the marks of a record's errors have said so far. It is kept wherever the number of failures is, because the
/// policy decides again from both after a handler restart.
#[derive(Clone, Copy, Default)]
pub(super) struct Marks {
    /// The attempts that use up no retry: those with a transient error, and those before a resume.
    excused: u32,
    /// The last error that the handler returned was permanent.
    is_permanent: bool,
}

/// What a driver must do with a failed record.
pub(super) enum Action {
    RetryAfter(Duration),
    Skip,
    DeadLetter(Destination),
    StopPartition,
    StopStream,
}

impl Handling {
    /// Notes whether a timeout can cancel the calls of `H` with `M`.
    pub(super) fn answered_by<H: Handler<M, Result: 'static>, M: Message>(mut self) -> Self {
        self.uncancellable |= !is_cancellable::<H, H::Result>();
        self
    }

    /// The delay of the retry topic that the stream reads.
    pub(super) fn delay(&self) -> Option<Duration> {
        Some(self.on_failure.stages().get(self.stage.checked_sub(1)?)?.1)
    }

    /// Whether the output of one record may be the result of others too.
    pub(crate) fn may_summarise(&self) -> bool {
        self.batched || self.gather.is_some() || self.per_partition
    }

    pub(crate) fn destination(&self, letters: &DeadLetters, topic: Arc<str>) -> Destination {
        let stages = self.on_failure.stages();
        let delay = stages.iter().find(|(its, _)| *its == topic).map(|(_, delay)| *delay);
        let format = if delay.is_some() { LetterFormat::Spring } else { self.on_failure.letter_format() };
        let first_retry = stages.first().map(|(first, _)| Arc::clone(first));
        let route = Route { topic, format, delay, first_retry, is_retried: self.stage > 0 };
        Destination { letters: letters.clone(), route }
    }

    /// Resolves a failure, and adds it to `marks`. `error` is absent if the record ended the handler.
    pub(super) fn resolve(
        &self,
        failure: &Failure,
        error: Option<&HandlerError>,
        marks: &mut Marks,
        letters: Option<&DeadLetters>,
    ) -> Action {
        let problems = &failure.partition.problems;
        // Without an error, the failure may be one that was resolved before the handler restarted.
        let before = failure.attempts.saturating_sub(error.is_some().into());
        marks.excused = marks.excused.max(problems.attempts_before_resume(failure.offset, before));
        if let Some(kind) = error.map(HandlerError::kind) {
            marks.excused = marks.excused.saturating_add((kind == Some(ErrorKind::Transient)).into());
            marks.is_permanent = kind == Some(ErrorKind::Permanent);
        }
        let (decision, is_stopped) = self.decide(failure, error, *marks);
        self.meter.failed(failure, error, matches!(decision, Decision::RetryAfter(_)));
        if !matches!(decision, Decision::Skip | Decision::DeadLetter(_)) {
            failure.name();
        }
        let action = match (decision, letters) {
            (Decision::RetryAfter(delay), _) => {
                // Between attempts the record is neither stuck nor halted, so nothing else shows it in the status.
                problems.set_retry(failure.offset, failure.attempts, &failure.why);
                if is_stopped && failure.partition.reported_stop().is_none() {
                    tracing::error!(%failure, retried_every = ?delay, "{PARTITION_STOPPED}");
                } else {
                    tracing::warn!(%failure, ?delay, "the record could not be handled; retrying");
                }
                if is_stopped {
                    problems.report_stopped(failure.offset);
                }
                return Action::RetryAfter(delay);
            }
            (Decision::Skip, _) => Action::Skip,
            (Decision::DeadLetter(topic), Some(letters)) => {
                Action::DeadLetter(self.destination(letters, topic))
            }
            (Decision::StopStream, _) => Action::StopStream,
            // Includes a dead letter without a writer: continuing would acknowledge a record that is stored nowhere.
            _ => Action::StopPartition,
        };
        problems.clear_retry(failure.offset);
        action
    }

    /// Returns the decision, and whether the partition must be reported as stopped although the record is retried.
    fn decide(&self, failure: &Failure, error: Option<&HandlerError>, marks: Marks) -> (Decision, bool) {
        if is_system_stopped() {
            // The actors that the handler needs are gone. The record stays unacknowledged for the next owner.
            return (Decision::RetryAfter(Duration::from_secs(1)), false);
        }
        if error.is_some_and(HandlerError::is::<Detached>) {
            // The record is not at fault.
            return (Decision::StopStream, false);
        }
        // A handler may also return the decode error of an unrelated record.
        let key = &failure.partition.topic_partition;
        let is_undecodable = error.and_then(|it| it.undecodable_offset(key)) == Some(failure.offset);
        let (policy, counted) = (&self.on_failure, failure.attempts.saturating_sub(marks.excused));
        match error.and_then(HandlerError::kind) {
            Some(ErrorKind::Transient) => (Decision::RetryAfter(policy.pause_after(failure.attempts)), false),
            _ if is_undecodable => (policy.decide(counted, true), false),
            _ if marks.is_permanent => (policy.give_up(), false),
            _ => match policy.decide(counted, false) {
                Decision::StopPartition if !self.has_policy => {
                    (Decision::RetryAfter(RECOVERY_INTERVAL), true)
                }
                decision @ Decision::RetryAfter(_) => (decision, false),
                last => {
                    let next = policy.stages().get(self.stage);
                    (next.map_or(last, |(topic, _)| Decision::DeadLetter(Arc::clone(topic))), false)
                }
            },
        }
    }
}

fn is_system_stopped() -> bool {
    System::try_current().is_some_and(|system| !system.arbiter().alive())
}
