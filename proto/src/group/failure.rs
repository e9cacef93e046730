//! What happens to a record that cannot be decoded or handled.
//!
//! A handler failure is retried with exponential backoff, and then [`Then`] applies. A decode error is not
//! retried, because the decoder would fail again.

use std::sync::Arc;
use std::time::Duration;

use crate::{LetterFormat, OutputProblem, backoff};

/// The default delay before the first retry.
const DEFAULT_FIRST_DELAY: Duration = Duration::from_millis(100);
/// The default maximum delay between retries.
const DEFAULT_LONGEST_DELAY: Duration = Duration::from_secs(10);
/// The default number of retries, which take about 45 s in total.
const DEFAULT_RETRIES: u32 = 10;

/// The action after a record's last retry has failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Then {
    /// Stop the record's partition. The partition stays owned and the record unacknowledged, until a resume,
    /// a skip, a seek or the next claim. The stream's other partitions continue.
    #[default]
    StopPartition,
    /// Stop all partitions of the record's stream, including those assigned later.
    StopStream,
    /// Count, report and acknowledge the record.
    Skip,
    /// Write the record, its origin and the error to this topic. No commit passes the record until that is
    /// stored.
    ///
    /// Later records wait too; with exactly once, only if the application stores or may supply offsets. With
    /// `InFlight::by_key`, those of the same key always do, and no others. With `window` none does, but the
    /// failed record still counts towards its partition's limit.
    ///
    /// A dead letter that is too large is tried with gzip, and then with its error cut to 128 bytes and an
    /// envelope's key replaced by `topic-partition@offset`. After that, [`FailurePolicy::rejected_output`]
    /// applies, which can name a topic with a higher limit.
    DeadLetter(Arc<str>),
}

/// What to do about one failure.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Decision {
    /// Retry the record after this delay.
    RetryAfter(Duration),
    /// Stop the record's partition.
    StopPartition,
    /// Stop all partitions of the record's stream.
    StopStream,
    /// Report and skip the record.
    Skip,
    /// Dead-letter the record to this topic, then continue.
    DeadLetter(Arc<str>),
}

#[doc(hidden)]
impl From<&Then> for Decision {
    fn from(then: &Then) -> Self {
        match then {
            Then::StopPartition => Self::StopPartition,
            Then::StopStream => Self::StopStream,
            Then::Skip => Self::Skip,
            Then::DeadLetter(topic) => Self::DeadLetter(Arc::clone(topic)),
        }
    }
}

/// The kind of a record that could not be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unstored<'a> {
    /// Output that a handler has emitted for one input.
    Result,
    /// An input's dead letter or retry, for this topic.
    Letter(&'a str),
    /// Output that may be the result of several inputs.
    Total,
}

/// What follows a failed write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// The write is retried, and its input is not finished meanwhile.
    Wait,
    /// The record that the handler was called with is skipped.
    SkipInput,
    /// The record that the handler was called with goes to this dead-letter topic.
    DeadLetterInput(Arc<str>),
    /// The record is dropped, and its inputs count as handled.
    DiscardOutput,
}

/// How a failed record is retried, and what happens when the retries run out.
///
/// The default retries 10 times, with a delay that doubles from 100 ms up to 10 s. Unless
/// [`then`](Self::then) is set, the partition is then reported as stopped, and the record is retried every
/// 10 s, so that it recovers from a longer outage. No record is skipped unless the policy says so.
///
/// A handler can mark an error as permanent, which is not retried, or as transient, which is retried without
/// a limit.
///
/// A new actor that starts before a record that was given up does not get it again. The member remembers up
/// to 65,536 such records for each partition, and about the last 1,000 of those that can already be
/// committed. A record that it has forgotten is delivered again.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FailurePolicy {
    /// `None` means unlimited.
    retries: Option<u32>,
    /// The delay before the first retry.
    first: Duration,
    /// The longest delay between retries.
    most: Duration,
    /// The action after the last retry or a permanent error; `None` means a stop that keeps retrying.
    then: Option<Then>,
    keeps_retrying: bool,
    gives_up_at_once: bool,
    /// The action for a decode error; `None` means that of `then`.
    undecodable: Option<Then>,
    /// The action for a record whose output is rejected.
    rejected: Then,
    discards_rejected_totals: bool,
    timeouts_are_transient: bool,
    /// The most records that are given up, and among how many consecutive offsets.
    limit: Option<(u32, u32)>,
    /// Each topic with its delay, in the order in which a record passes them.
    retry_topics: Vec<(Arc<str>, Duration)>,
    allows_reordering: bool,
    /// The format of dead letters.
    letters: LetterFormat,
}

impl Default for FailurePolicy {
    fn default() -> Self {
        Self::retry(DEFAULT_RETRIES)
    }
}

impl FailurePolicy {
    /// Retries a failed record up to `times` times. Mark the errors of an outage with `.transient()` of the
    /// trait `MarkError`, so that they use up no retry: by default, three retries last less than a second.
    ///
    /// With 0, [`then`](Self::then) applies at once.
    pub fn retry(times: u32) -> Self {
        Self {
            retries: Some(times),
            first: DEFAULT_FIRST_DELAY,
            most: DEFAULT_LONGEST_DELAY,
            then: None,
            keeps_retrying: false,
            gives_up_at_once: false,
            undecodable: None,
            rejected: Then::StopPartition,
            discards_rejected_totals: false,
            timeouts_are_transient: false,
            limit: None,
            retry_topics: Vec::new(),
            allows_reordering: false,
            letters: LetterFormat::default(),
        }
    }

    /// Retries a failed record until it succeeds. Decode errors still follow
    /// [`undecodable`](Self::undecodable), and permanent errors [`then`](Self::then).
    pub fn retry_forever() -> Self {
        Self { retries: None, ..Self::retry(0) }
    }

    /// Sets the retry delay, which doubles from `first` (default 100 ms) up to `most` (default 10 s). With no
    /// delay, a record that always fails keeps its thread busy.
    pub fn backoff(mut self, first: Duration, most: Duration) -> Self {
        self.first = first;
        self.most = most;
        self
    }

    /// Sets the action after the last retry or a permanent error. Without this call, the partition is stopped
    /// as by `.then(Then::StopPartition).keep_retrying()`.
    ///
    /// Skipping and dead-lettering slow down while nothing succeeds, because an unmarked error, a timeout or
    /// a panic may come from an outage. Once the policy has given up such a record, it *holds* the next ones,
    /// and retries them further. It gives up one after 1 s, the next after 2 s more, then 4 s, and so on, so
    /// an outage of an hour costs each member's subscription about 12 records. Each successful call frees one
    /// held record, which gets its retries anew and is then given up. A success counts only if its call
    /// has begun after the record's first failure, and may also free the record before it is held.
    ///
    /// To lose none, mark the errors of an outage with `.transient()` of the trait `MarkError`. To give up a
    /// run of bad records quickly, mark theirs with `.permanent()`.
    pub fn then(mut self, then: Then) -> Self {
        self.then = Some(then);
        self
    }

    /// Skips or dead-letters each record as soon as its retries are used up, and [holds](Self::then) none.
    /// **An outage with an unmarked error then gives up the whole backlog.** Set this only if long runs of
    /// records fail for a cause that you cannot mark with `.permanent()`, such as a panic.
    pub fn give_up_at_once(mut self) -> Self {
        self.gives_up_at_once = true;
        self
    }

    /// Retries a record every 10 s after its last retry has led to [`Then::StopPartition`], so that the
    /// partition recovers when the cause is gone. The partition is reported as stopped meanwhile. Permanent
    /// errors and decode errors are not retried. A policy without [`then`](Self::then) does so anyway.
    pub fn keep_retrying(mut self) -> Self {
        self.keeps_retrying = true;
        self
    }

    /// Treats a call that exceeds the subscription's timeout like a transient error: the record is retried
    /// without a limit, and is never skipped or dead-lettered for that. By default, a timeout uses up a
    /// retry.
    ///
    /// Set this if an outage can make calls hang, as it does with most connection pools. A record that always
    /// hangs then holds up its partition until an operator acts, and health names it.
    pub fn transient_timeouts(mut self) -> Self {
        self.timeouts_are_transient = true;
        self
    }

    /// Sets the action for a decode error, which is never retried. The default is that of
    /// [`then`](Self::then).
    pub fn undecodable(mut self, then: Then) -> Self {
        self.undecodable = Some(then);
        self
    }

    /// Sets the action for a record whose output, retry or dead letter its topic rejects, for example as too
    /// large. With the default, [`Then::StopPartition`], the partition waits while the write is retried. The
    /// start refuses [`Then::StopStream`].
    ///
    /// Without transactions, the record's other output can still be stored. A batch handler or a partition's
    /// actor, and any handler with transactions, receives the partition's other records again, from the first
    /// one that cannot be committed yet. Without transactions, their stored output is then written a second
    /// time. A missing topic, partition or ACL is no fault of a record, and always makes the partition wait.
    ///
    /// Each partition gives up one record at a time. With transactions, output that is too large is first
    /// tried with gzip.
    ///
    /// This never applies to a total, which is the output of several records. See
    /// [`discard_rejected_totals`](Self::discard_rejected_totals).
    pub fn rejected_output(mut self, then: Then) -> Self {
        self.rejected = then;
        self
    }

    /// Drops a total that its topic rejects, logs that as an error, and counts it in
    /// `troupe_output_discarded_records_total`. **The records in that total are committed without it.** By
    /// default the partition waits, until the topic accepts the total or an operator discards it.
    ///
    /// The window's other totals are still stored. A total is any of these:
    ///
    /// - Output of `PartitionClaim::emit` or `Output::emit_total`.
    /// - Output of `Output::emit` for a deferred record, while other records are deferred too.
    /// - Output of `Output::emit` for the current record, if the same call acknowledges earlier deferred
    ///   records and emits nothing for them.
    pub fn discard_rejected_totals(mut self) -> Self {
        self.discards_rejected_totals = true;
        self
    }

    /// Skips or dead-letters at most `records` among any `of` consecutive offsets of a partition. A record
    /// beyond that limit stops its partition instead, so that a bad release cannot empty a topic into dead
    /// letters. There is no limit by default. The start refuses a limit unless `records` is at least 1 and
    /// below `of`.
    ///
    /// The count includes undecodable records, and records with rejected output. A record of a retry topic
    /// counts in the partition from which it came. Each member keeps its own count, which begins again after
    /// a restart, with a new owner, and when the stopped partition is resumed.
    pub fn give_up_at_most(mut self, records: u32, of: u32) -> Self {
        self.limit = Some((records, of));
        self
    }

    /// Moves a record whose retries have failed through these topics, each with its delay, so that its
    /// partition continues. **Later records overtake it**, even those with the same key. If their order
    /// matters, mark the error with `.transient()`, which retries the record in place.
    ///
    /// The member reads the topics with the same decoder, handler, retries and number of streams, always from
    /// their beginning and as `read_committed`. [`then`](Self::then) applies after the last topic, and at
    /// once to a permanent error.
    ///
    /// The topics must exist, belong to this subscription and group alone, and keep records for longer than
    /// their delay. They need Kafka 0.11. Nothing is written to a topic that is compacted or whose
    /// `retention.ms` is too short. A record of another group stops its partition, unless that group has
    /// members or has committed past it; it is then skipped, logged and counted.
    ///
    /// A record waits as with `Subscription::delay`, so it holds up neither health, a rebalance nor a
    /// shutdown. Rebalance listeners, `pause_topic` and `seek` treat a retry topic like any other.
    pub fn retry_topics<T: Into<Arc<str>>>(
        mut self,
        topics: impl IntoIterator<Item = (T, Duration)>,
    ) -> Self {
        self.retry_topics = topics.into_iter().map(|(topic, delay)| (topic.into(), delay)).collect();
        self
    }

    /// Allows [`retry_topics`](Self::retry_topics) in a subscription with `InFlight::by_key`, which otherwise
    /// refuses them because they break the order of a key.
    pub fn allow_reordering(mut self) -> Self {
        self.allows_reordering = true;
        self
    }

    /// Sets the format of dead letters. The default is [`LetterFormat::Envelope`].
    pub fn letters(mut self, format: LetterFormat) -> Self {
        self.letters = format;
        self
    }

    /// Decides on a record that cannot be decoded, which is never retried.
    #[doc(hidden)]
    pub fn decide_undecodable(&self) -> Decision {
        self.undecodable.as_ref().map_or_else(|| self.give_up(), Decision::from)
    }

    /// Decides on a record whose handler has failed `failures` times in a row.
    #[doc(hidden)]
    pub fn decide_failed(&self, failures: u32) -> Decision {
        match self.retries {
            Some(times) if failures > times => self.give_up(),
            _ => Decision::RetryAfter(self.pause_after(failures)),
        }
    }

    /// Decides on a record that has no retry left, or whose error is permanent.
    #[doc(hidden)]
    pub fn give_up(&self) -> Decision {
        self.then.as_ref().map_or(Decision::StopPartition, Decision::from)
    }

    /// The delay after `failures` consecutive failures to handle a record.
    #[doc(hidden)]
    pub fn pause_after(&self, failures: u32) -> Duration {
        backoff(self.first, failures, self.most)
    }

    /// The policy's dead-letter topics, possibly with duplicates.
    #[doc(hidden)]
    pub fn dead_letter_topics(&self) -> impl Iterator<Item = &Arc<str>> {
        let actions = [self.then.as_ref(), self.undecodable.as_ref(), Some(&self.rejected)];
        actions.into_iter().flatten().filter_map(|then| match then {
            Then::DeadLetter(topic) => Some(topic),
            _ => None,
        })
    }
}

#[doc(hidden)]
impl FailurePolicy {
    /// The retry topics with their delays.
    pub fn stages(&self) -> &[(Arc<str>, Duration)] {
        &self.retry_topics
    }

    /// The action for a record whose output is rejected.
    pub fn on_rejection(&self) -> &Then {
        &self.rejected
    }

    /// Decides on a failed write, in a consumer group and in a share group.
    ///
    /// Only a topic that has examined a record and refuses it leads to anything but waiting. A missing topic,
    /// partition or ACL would fail all other records too.
    pub fn remedy(&self, record: Unstored<'_>, problem: &OutputProblem) -> Remedy {
        if !problem.is_rejection() {
            return Remedy::Wait;
        }

        match (record, &self.rejected) {
            (Unstored::Total, _) if self.discards_rejected_totals => Remedy::DiscardOutput,
            (Unstored::Total, _) => Remedy::Wait,
            (_, Then::Skip) => Remedy::SkipInput,
            // That topic has just refused a letter of the same input, so another letter would not help.
            (Unstored::Letter(topic), Then::DeadLetter(same)) if *topic == **same => Remedy::Wait,
            (_, Then::DeadLetter(topic)) => Remedy::DeadLetterInput(Arc::clone(topic)),
            (_, Then::StopPartition | Then::StopStream) => Remedy::Wait,
        }
    }

    pub fn has_transient_timeouts(&self) -> bool {
        self.timeouts_are_transient
    }

    /// The arguments of [`give_up_at_most`](Self::give_up_at_most).
    pub fn limit(&self) -> Option<(u32, u32)> {
        self.limit
    }

    pub fn keeps_retrying(&self) -> bool {
        self.keeps_retrying || self.then.is_none()
    }

    pub fn gives_up_at_once(&self) -> bool {
        self.gives_up_at_once
    }

    pub fn allows_reordering(&self) -> bool {
        self.allows_reordering
    }

    pub fn letter_format(&self) -> LetterFormat {
        self.letters
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Decision {
        Decision::RetryAfter(Duration::from_millis(ms))
    }

    #[test]
    fn retries_are_limited_and_back_off_exponentially() {
        let policy = FailurePolicy::retry(4)
            .backoff(Duration::from_millis(10), Duration::from_millis(45))
            .then(Then::Skip);
        let decisions: Vec<_> = (1..=6).map(|failures| policy.decide_failed(failures)).collect();
        assert_eq!(decisions, [ms(10), ms(20), ms(40), ms(45), Decision::Skip, Decision::Skip]);
        assert_eq!(FailurePolicy::retry(0).decide_failed(1), Decision::StopPartition);
    }

    #[test]
    fn the_default_policy_skips_nothing() {
        let policy = FailurePolicy::default();
        let pauses: Duration = (1..=10)
            .map(|failures| match policy.decide_failed(failures) {
                Decision::RetryAfter(pause) => pause,
                other => panic!("{other:?} after {failures}"),
            })
            .sum();
        assert_eq!(pauses, Duration::from_millis(42_700));
        assert_eq!(policy.decide_failed(11), Decision::StopPartition);
        assert_eq!(policy.decide_undecodable(), Decision::StopPartition);
        assert_eq!(policy.dead_letter_topics().count(), 0);
    }

    #[test]
    fn retry_forever_never_runs_out() {
        let policy = FailurePolicy::retry_forever().then(Then::Skip);
        assert_eq!(policy.decide_failed(u32::MAX), ms(10_000));
        let odd = policy.backoff(Duration::MAX, Duration::MAX);
        assert_eq!(odd.decide_failed(u32::MAX), Decision::RetryAfter(Duration::MAX));
        assert_eq!(odd.pause_after(0), Duration::MAX);
        assert_eq!(odd.decide_undecodable(), Decision::Skip, "decode errors are not retried");
    }

    #[test]
    fn a_decode_error_is_not_retried_and_has_its_own_action() {
        let policy = FailurePolicy::retry(3).undecodable(Then::DeadLetter("dead".into()));
        assert_eq!(policy.decide_undecodable(), Decision::DeadLetter("dead".into()));
        assert_eq!(policy.decide_failed(4), Decision::StopPartition);
        let both = policy.then(Then::DeadLetter("other".into()));
        assert_eq!(both.decide_failed(4), Decision::DeadLetter("other".into()));
        assert_eq!(both.dead_letter_topics().map(|topic| &**topic).collect::<Vec<_>>(), ["other", "dead"]);
        assert_eq!(FailurePolicy::retry(0).then(Then::StopStream).decide_failed(1), Decision::StopStream);
    }
}
