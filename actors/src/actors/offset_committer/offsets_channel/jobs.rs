//! Queued offset reads and commits, and their retries.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::actors::offset_committer::CommitError;
use crate::actors::offset_committer::stores::Purpose;
use crate::data::registry::OwnedPartition;

/// A commit is not sent with less lease left than this, because its response would probably come too late.
const MIN_LEASE: Duration = Duration::from_millis(100);

/// An offset to store.
pub(in crate::actors::offset_committer) struct Commit {
    pub(super) claim: Arc<OwnedPartition>,
    pub(super) offset: i64,
    purpose: Purpose,
    /// The claim's topic number when the commit was requested, to detect a recreation.
    topic: u64,
}

impl Commit {
    pub(in crate::actors::offset_committer) fn new(
        claim: &Arc<OwnedPartition>,
        topic: u64,
        offset: i64,
        purpose: Purpose,
    ) -> Self {
        Self { claim: Arc::clone(claim), offset, purpose, topic }
    }

    /// Records that an ordinary commit may be stored from now on, so that later commits do not write less.
    pub(super) fn sending(&self) {
        if self.purpose == Purpose::Commit {
            self.claim.commits.sending_to_kafka(self.offset);
        }
    }

    /// Returns an error if the commit must not be sent. Checked before every attempt, because the partition can be lost
    /// or its topic recreated between retries.
    pub(super) fn refused(&self) -> Option<CommitError> {
        let claim = &self.claim;
        if claim.gate.lease_left() < MIN_LEASE {
            return Some(CommitError::Fenced(claim.topic_partition.clone()));
        }
        let may_be_stored = match self.purpose {
            Purpose::Commit | Purpose::Refresh => claim.commits.may_commit(),
            Purpose::Reset { .. } => !claim.gate.is_closed(),
            Purpose::Seek => !claim.commits.is_superseded(),
        };
        (claim.commits.incarnation.number() != self.topic || !may_be_stored).then(|| CommitError::Store {
            partition: claim.topic_partition.clone(),
            why: "not committed, the partition was revoked, lost or repositioned, or its topic was recreated"
                .to_owned(),
        })
    }
}

/// A pending read or commit for one partition.
pub(super) struct Job<D, T> {
    pub(super) partition: TopicPartition,
    pub(super) detail: D,
    answer: oneshot::Sender<Result<T, CommitError>>,
    failed: u32,
    due: Instant,
    /// The last error.
    why: String,
}

/// A failed attempt.
#[derive(Clone)]
pub(super) struct Failure {
    pub(super) why: String,
    pub(super) retry: Retry,
}

/// Whether and when to retry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Retry {
    /// The error is not retriable.
    Never,
    /// Retry after the backoff, up to the retry limit.
    Later,
    /// The broker closed a working connection, as it does with idle ones. This attempt is not counted, or it could use
    /// up a final commit's only attempt.
    AtOnce,
}

impl Failure {
    pub(super) fn later(why: String) -> Self {
        Self { why, retry: Retry::Later }
    }

    /// Prefixes the message with `place`.
    pub(super) fn at(self, place: &str) -> Self {
        Self { why: format!("{place}: {}", self.why), ..self }
    }
}

/// The retry limit, backoff and deadline.
pub(super) struct RetryPolicy {
    pub(super) max_retries: u32,
    pub(super) backoff: Duration,
    pub(super) until: Option<Instant>,
}

/// Reads an offset. Yields `None` if the stored offset is missing or negative.
pub(super) type ReadJob = Job<(), Option<i64>>;

pub(super) type CommitJob = Job<Commit, ()>;

impl<D, T> Job<D, T> {
    pub(super) fn new(
        partition: TopicPartition,
        detail: D,
        answer: oneshot::Sender<Result<T, CommitError>>,
    ) -> Self {
        Self { partition, detail, answer, failed: 0, due: Instant::now(), why: String::new() }
    }

    pub(super) fn answer(self, outcome: Result<T, CommitError>) {
        // the caller may have stopped waiting
        let _ = self.answer.send(outcome);
    }

    fn fail(self, why: String) {
        let why = match self.failed {
            0 | 1 => why,
            times => format!("{why} (tried {times} times)"),
        };
        let partition = self.partition.clone();
        self.answer(Err(CommitError::Store { partition, why }));
    }
}

/// Jobs of one kind, in arrival order.
pub(super) struct Queue<D, T>(Vec<Job<D, T>>);

impl<D, T> Default for Queue<D, T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<D, T> Queue<D, T> {
    pub(super) fn push(&mut self, job: Job<D, T>) {
        self.0.push(job);
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.0.iter().map(|job| job.due).min()
    }

    /// Takes the jobs for the next request, at most one per partition. Drops jobs whose caller has stopped waiting.
    pub(super) fn take_due(&mut self) -> Vec<Job<D, T>> {
        let now = Instant::now();
        self.0.retain(|job| !job.answer.is_closed());
        let mut taken = BTreeSet::new();
        self.0.extract_if(.., |job| job.due <= now && taken.insert(job.partition.clone())).collect()
    }

    /// Fails the jobs whose next retry is due after `until`.
    pub(super) fn abandon_after(&mut self, until: Instant) {
        for mut job in self.0.extract_if(.., |job| job.failed > 0 && job.due > until) {
            let why = std::mem::take(&mut job.why);
            job.fail(why);
        }
    }

    /// Replies to finished jobs and requeues those to retry.
    pub(super) fn settle(
        &mut self,
        jobs: Vec<Job<D, T>>,
        policy: RetryPolicy,
        mut outcome: impl FnMut(&TopicPartition) -> Result<T, Failure>,
    ) {
        let now = Instant::now();
        for mut job in jobs {
            match outcome(&job.partition) {
                Ok(answer) => job.answer(Ok(answer)),
                Err(Failure { why, retry: Retry::Never }) => job.fail(why),
                Err(Failure { retry: Retry::AtOnce, .. }) => {
                    job.due = now;
                    self.0.push(job);
                }
                Err(Failure { why, retry: Retry::Later }) => {
                    job.failed += 1;
                    job.due = now + policy.backoff;
                    if job.failed > policy.max_retries || policy.until.is_some_and(|until| job.due > until) {
                        job.fail(why);
                    } else {
                        job.why = why;
                        self.0.push(job);
                    }
                }
            }
        }
    }
}
