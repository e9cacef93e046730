//! A fault, and the sentence and the advice that follow from its kind.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::{ABANDONED_CALL, FaultKind, GRACE, discard_advice, skip_advice, times};
use crate::TopicPartition;
use crate::escaping::without_controls;

/// One reason why a member is failing. `Status::faults` lists them. The faults of a simulation, such as
/// `Zombie`, are another type: `testkit::Fault`.
///
/// Match on [`kind`](Self::kind). The texts are for people, and any release may reword them. `Display` gives
/// the sentence that [`Health::Failing`](super::Health::Failing) lists.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fault {
    /// What is wrong.
    pub kind: FaultKind,
    /// The partition, if the fault concerns exactly one.
    pub partition: Option<TopicPartition>,
    /// The offset that the partition cannot pass.
    pub offset: Option<i64>,
    /// When the fault began, if that is known.
    pub since: Option<SystemTime>,
    /// The number of failed attempts, or 0 if nothing is attempted repeatedly.
    pub attempts: u32,
    /// The last error, or what is awaited. A handler's error may quote a record.
    pub cause: String,
    /// The thread, stream, topic, listener or actor that the sentence names.
    pub(super) subject: String,
    pub(super) section: Section,
    /// The time from `since` until the status was taken.
    lasted: Duration,
    is_failing: bool,
    holds_lock: bool,
}

/// The part of a `StatusSnapshot` that reports a fault. Health lists faults in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Section {
    Member,
    Unfetched,
    Halted,
    Streams,
    Stuck,
    Retried,
    Changelog,
    Sources,
    Letters,
    Commits,
    Listener,
    Metadata,
    Actors,
}

impl Section {
    fn of(kind: FaultKind) -> Self {
        use FaultKind::*;

        match kind {
            Membership | Assignment | MissingTopic | UnsafeTopic | SeparatedTopics | TableUnavailable
            | OpenTransaction => Self::Member,
            FetchFailed | FetchStalled | BatchTooLarge => Self::Unfetched,
            UnreadableBatch | RecordFailed | StreamStopped | ActorEnded | StateUnusable => Self::Halted,
            HandlerNotStarted => Self::Streams,
            HandlerStuck => Self::Stuck,
            FactoryStuck | FlushStuck | PartitionActorFailed | RecordRetried | RecordHeld
            | DecoderWaiting | Unacknowledged | OutputUnstored | OutputRejected | TotalRejected
            | NoProgress | StateRestoring | TimerFailed | FormerGroup => Self::Retried,
            ChangelogLost => Self::Changelog,
            SourceStalled => Self::Sources,
            LetterUnstored | LetterRejected => Self::Letters,
            CommitFailed => Self::Commits,
            Listener => Self::Listener,
            Metadata => Self::Metadata,
            UnresponsiveActor => Self::Actors,
        }
    }
}

/// `claim.emit` makes a total even of one record's own result.
const OWN_RESULT: &str = "if this is the result of one record, write it with output.emit(&record, ..), so \
                          that rejected_output applies";

const RETRY: &str = "once the cause is repaired, use Retry in the dashboard, or call resume";
const AWAIT_RETRY: &str = "once the cause is repaired, the next retry continues";

/// Tells an operator how to end the wait of a held record.
fn held_advice(topic: &str, partition: i32, offset: i64) -> String {
    format!(
        "the record is held, because no call has succeeded since another was given up; after an outage it \
         continues by itself; if the records are bad, use Give up held records in the dashboard, or call \
         give_up_held({topic:?}, {partition}, {offset})"
    )
}

impl Fault {
    /// What an operator can do about this kind of fault. `None` if that depends on the
    /// [`cause`](Self::cause), which then names the remedy if one is known.
    pub fn advice(&self) -> Option<String> {
        use FaultKind::*;

        let advice_at = |advice: fn(&str, i32, i64) -> String| {
            let partition = self.partition.as_ref()?;
            Some(advice(&partition.topic, partition.partition, self.offset?))
        };

        if self.holds_lock && self.is_failing {
            let remedy = advice_at(if self.kind == RecordHeld { held_advice } else { skip_advice })?;
            return Some(format!("its lock can block the partition for the whole group; {remedy}"));
        }

        let advice = match self.kind {
            RecordFailed => return Some(format!("{RETRY}; {}", advice_at(skip_advice)?)),
            RecordRetried => return Some(format!("{AWAIT_RETRY}; {}", advice_at(skip_advice)?)),
            OutputRejected | LetterRejected => return advice_at(skip_advice),
            RecordHeld => return advice_at(held_advice),
            TotalRejected => return Some(format!("{OWN_RESULT}; otherwise {}", advice_at(discard_advice)?)),
            StreamStopped => "to continue, resume the partition",
            HandlerStuck if self.cause == ABANDONED_CALL => "if the call never ends, restart the member",
            HandlerStuck | FlushStuck => "find what the call waits for, or set a timeout on the subscription",
            FactoryStuck => "find what the factory waits for",
            DecoderWaiting => "repair what the decoder waits for; the partition then continues by itself",
            _ => return None,
        };
        Some(advice.to_owned())
    }

    /// The advice with which the sentence of health ends.
    fn advice_in_health(&self) -> Option<String> {
        use FaultKind::*;

        let is_advised = matches!(
            self.kind,
            RecordFailed | RecordHeld | StreamStopped | OutputRejected | TotalRejected | LetterRejected
        );
        if is_advised || (self.holds_lock && self.is_failing) { self.advice() } else { None }
    }
}

/// How a member builds its faults, and what its dashboard reads.
#[doc(hidden)]
impl Fault {
    /// A fault that makes the member fail.
    pub fn new(kind: FaultKind, cause: impl Into<String>) -> Self {
        Self {
            kind,
            partition: None,
            offset: None,
            since: None,
            attempts: 0,
            cause: cause.into(),
            subject: String::new(),
            section: Section::of(kind),
            lasted: Duration::ZERO,
            is_failing: true,
            holds_lock: false,
        }
    }

    /// A fault of the whole member, whose `sentence` needs no addition.
    pub fn of_member(kind: FaultKind, sentence: impl Into<String>) -> Self {
        Self { section: Section::Member, ..Self::new(kind, sentence) }
    }

    /// Names the partition, and the offset that it cannot pass.
    pub fn at(self, partition: TopicPartition, offset: i64) -> Self {
        Self { partition: Some(partition), offset: Some(offset), ..self }
    }

    /// Sets when the fault began and when the status is taken, in epoch milliseconds. A start of 0 is
    /// unknown.
    pub fn lasting(self, since_ms: i64, taken_ms: i64) -> Self {
        let duration = |millis: i64| Duration::from_millis(millis.max(0).unsigned_abs());
        let since = UNIX_EPOCH.checked_add(duration(since_ms)).filter(|_| since_ms > 0);

        Self { since, lasted: duration(taken_ms.saturating_sub(since_ms)), ..self }
    }

    /// Sets the number of failed attempts.
    pub fn after_attempts(self, attempts: u32) -> Self {
        Self { attempts, ..self }
    }

    /// Names the thread, stream, topic, listener or actor.
    pub fn naming(self, subject: impl Into<String>) -> Self {
        Self { subject: subject.into(), ..self }
    }

    /// Whether the fault is of this kind, and [names](Self::naming) this subject.
    pub fn is_about(&self, kind: FaultKind, subject: &str) -> bool {
        self.kind == kind && self.subject == subject
    }

    /// Marks the wait of a record that is locked in a share group.
    pub fn holding_lock(self) -> Self {
        Self { holds_lock: true, section: Section::Retried, ..self }
    }

    /// Decides whether the fault makes the member fail.
    pub fn failing_if(self, is_failing: bool) -> Self {
        Self { is_failing, ..self }
    }

    /// Whether the fault makes the member fail. One that does not may still pass by itself.
    pub fn is_failing(&self) -> bool {
        self.is_failing
    }

    /// Whether the fault has lasted for [`GRACE`].
    pub(crate) fn is_overdue(&self) -> bool {
        self.since.is_some() && self.lasted >= GRACE
    }

    /// The stream, if its handler does not start.
    pub fn stream_without_handler(&self) -> Option<&str> {
        (self.section == Section::Streams).then_some(&self.subject)
    }

    /// Whether the snapshot reports the fault among its `retried` records.
    pub fn is_wait(&self) -> bool {
        self.section == Section::Retried
    }

    /// The start in epoch milliseconds, or 0.
    pub fn since_ms(&self) -> i64 {
        let since_epoch = self.since.and_then(|since| since.duration_since(UNIX_EPOCH).ok());
        since_epoch.map_or(0, |time| i64::try_from(time.as_millis()).unwrap_or(i64::MAX))
    }

    /// The cause, followed by the advice that health gives.
    pub fn cause_with_advice(&self) -> String {
        self.with_advice(self.cause.clone())
    }

    /// The sentence of health, without the advice.
    pub fn summary(&self) -> String {
        let Self { subject, cause, .. } = self;
        let partition = self.partition.as_ref().map(ToString::to_string).unwrap_or_default();
        let offset = self.offset.unwrap_or_default();
        let seconds = self.lasted.as_secs();
        let times = times(self.attempts);

        match self.section {
            Section::Member | Section::Sources => cause.clone(),
            Section::Unfetched => {
                format!("{partition} has not been fetched from offset {offset} for {seconds} s: {cause}")
            }
            // the cause already names the offset, and where to seek
            Section::Halted if self.kind == FaultKind::UnreadableBatch => cause.clone(),
            Section::Halted if self.kind == FaultKind::RecordFailed => {
                format!("{partition} is stopped at offset {offset}, which failed {times}: {cause}")
            }
            Section::Halted => format!("{partition} is stopped at offset {offset}: {cause}"),
            Section::Streams => {
                format!("the handler of stream {subject} has failed to start {times} in {seconds} s: {cause}")
            }
            Section::Stuck => format!(
                "the handler of {partition} is stuck: {subject} has been handling offset {offset} for \
                 {seconds} s"
            ),
            Section::Retried if self.attempts == 0 => {
                format!("{partition} has waited at offset {offset} for {seconds} s: {cause}")
            }
            Section::Retried => format!(
                "{partition} is still retrying offset {offset}, which failed {times} in {seconds} s: {cause}"
            ),
            Section::Letters => {
                let cause = if cause.is_empty() { "no response yet" } else { cause };
                format!(
                    "{partition} is blocked at offset {offset}: its dead letter could not be written to \
                     {subject} for {seconds} s: {cause}"
                )
            }
            Section::Commits => {
                format!(
                    "{partition} could not be committed for {seconds} s ({} attempts): {cause}",
                    self.attempts
                )
            }
            Section::Changelog => format!("the state of {partition} is in danger: {cause}"),
            Section::Listener => format!("rebalance listener {subject}: {cause}"),
            Section::Metadata => format!("no broker in bootstrap.servers returns topic metadata: {cause}"),
            Section::Actors => format!("actor {subject} is not responding ({cause})"),
        }
    }

    fn with_advice(&self, text: String) -> String {
        match self.advice_in_health() {
            Some(advice) => format!("{text}; {advice}"),
            None => text,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&without_controls(&self.with_advice(self.summary())))
    }
}
