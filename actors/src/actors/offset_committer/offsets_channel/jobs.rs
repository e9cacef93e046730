//! Queued offset reads and commits, and their retries.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::start::{InKafka, Notes, Stamp};
use kafka_troupe_proto::kafka::transactions::TxnProducer;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::actors::offset_committer::error::CommitError;
use crate::actors::offset_committer::member::Role;
use crate::actors::offset_committer::sink::{Purpose, WriteOutcome};
use crate::data::registry::{NO_OFFSET, OwnedPartition, Unanswered};

/// A commit is not sent with less lease left than this, because its response would probably come too late.
const MIN_LEASE: Duration = Duration::from_millis(100);

/// How long a commit waits for a new member identity, even past a drain deadline.
const MIN_REBALANCE_WAIT: Duration = Duration::from_secs(1);

/// How long a read waits for an open transaction: a transaction timeout of 10 s, the coordinator's sweep of
/// 10 s, and a margin.
const UNSTABLE_WAIT: Duration = Duration::from_secs(25);

/// The shortest delay before a read that has met an open transaction is repeated.
const MIN_UNSTABLE_BACKOFF: Duration = Duration::from_millis(10);

/// The delays before the first repeats of a commit that is [`Retry::Loading`].
const DISPLACED_BACKOFFS_MS: [u64; 5] = [2, 4, 8, 16, 32];

/// The transaction that offsets are committed in.
pub(in crate::actors::offset_committer) struct InTransaction {
    pub(crate) producer: TxnProducer,
    /// A failed attempt may have stored an offset, or may still store one.
    pub(crate) is_in_doubt: AtomicBool,
}

impl InTransaction {
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.is_in_doubt.load(Relaxed)
    }
}

/// What the metadata of a commit may hold.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MetadataRoom {
    AllNotes,
    /// The broker has refused a stamp with a sighting or a list of letters as too large.
    ShortStamp,
    /// It has refused one without, or the member is a bridge.
    NoStamp,
}

/// An offset to store.
#[derive(Clone)]
pub(in crate::actors::offset_committer) struct Commit {
    pub(crate) claim: Arc<OwnedPartition>,
    pub(crate) offset: i64,
    pub(in crate::actors::offset_committer) purpose: Purpose,
    pub(super) transaction: Option<Arc<InTransaction>>,
    /// The incarnation of the topic that `offset` belongs to. If the topic is recreated while the commit is
    /// queued, an offset of 500 would skip the first 500 records of the new log.
    incarnation: u64,
    /// For a refresh of the offset that Kafka holds: what was read, so that its metadata and leader epoch
    /// stay the same.
    pub(super) unchanged: Option<InKafka>,
    /// Identifies the topic in the metadata of the commit. Set before each attempt.
    pub(super) stamp: Option<Stamp>,
    /// With durable state, the last seal that the commit includes. Set before each attempt.
    seal: u64,
}

impl Commit {
    pub(in crate::actors::offset_committer) fn new(
        claim: &Arc<OwnedPartition>,
        incarnation: u64,
        offset: i64,
        purpose: Purpose,
    ) -> Self {
        Self {
            claim: Arc::clone(claim),
            offset,
            purpose,
            transaction: None,
            incarnation,
            unchanged: None,
            stamp: None,
            seal: 0,
        }
    }

    pub(crate) fn within(self, transaction: &Arc<InTransaction>) -> Self {
        Self { transaction: Some(Arc::clone(transaction)), ..self }
    }

    pub(in crate::actors::offset_committer) fn keeping(self, unchanged: Option<InKafka>) -> Self {
        Self { unchanged, ..self }
    }

    /// The leader epoch of the record before the offset.
    pub(super) fn epoch(&self) -> Option<i32> {
        match (&self.unchanged, self.purpose) {
            (Some(stored), _) => stored.epoch,
            (None, Purpose::Reset { .. }) => self.claim.evidence.epoch_of_reset(self.offset),
            (None, Purpose::Seek) => None,
            (None, _) => self.claim.evidence.epoch_before(self.offset),
        }
    }

    /// What follows the stamp, in this much room.
    pub(super) fn notes(&self, room: MetadataRoom) -> Notes {
        let Self { claim, offset, seal, .. } = self;
        let output_end = claim.output_end().filter(|end| end < offset);
        let notes = Notes { seal: *seal, output_end, ..Notes::default() };

        let leaves_log = matches!(self.purpose, Purpose::Reset { .. } | Purpose::Recreation)
            || claim.commits.incarnation.is_outdated();
        if leaves_log || room != MetadataRoom::AllNotes {
            return notes;
        }

        let sighting = claim.sighting_from(*offset);
        let letters = match self.purpose {
            Purpose::Commit => claim.letters_with_cut(*offset),
            _ => claim.start.letters.all(),
        };
        Notes { sighting, letters, ..notes }
    }

    /// Records that an ordinary commit may be stored from now on, so that later commits do not write less.
    pub(super) fn note_sending(&self) {
        if self.purpose == Purpose::Commit && self.transaction.is_none() {
            self.claim.commits.sending_to_kafka(self.offset);
        }
    }

    /// Whether the write moves the position, as a reset or a seek does.
    pub(crate) fn repositions(&self) -> bool {
        matches!(self.purpose, Purpose::Reset { .. } | Purpose::Seek)
    }

    /// What a group coordinator would store, unless the commit must not be sent.
    pub(in crate::actors::offset_committer) fn stored_form(
        &mut self,
        role: &Role,
    ) -> Result<InKafka, CommitError> {
        self.prepare(role)?;

        let metadata = self.stamp.map(|stamp| stamp.to_string()).unwrap_or_default().into();
        let offset = (self.offset >= 0).then_some(self.offset);
        Ok(InKafka { offset, epoch: self.epoch(), metadata })
    }

    /// Returns an error if the commit must not be sent, and chooses the offset of a proof. Called before
    /// every attempt, because the partition can be lost or its topic recreated between retries.
    pub(super) fn prepare(&mut self, role: &Role) -> Result<(), CommitError> {
        let claim = &self.claim;
        if role.time_left(claim) < MIN_LEASE {
            return Err(CommitError::Fenced(claim.topic_partition.clone()));
        }

        // The stamp is read before the checks. In the other order, the topic could be recreated in between,
        // and an offset of the deleted topic would get the stamp of its successor.
        self.stamp = claim.evidence.stamp();
        self.seal = claim.seal_to_commit();

        let offset = match self.purpose {
            Purpose::Commit | Purpose::Refresh => claim.commits.may_commit().then_some(self.offset),
            Purpose::Reset { .. } => (!claim.gate.is_closed()).then_some(self.offset),
            Purpose::Seek | Purpose::Recreation => (!claim.commits.is_superseded()).then_some(self.offset),
            Purpose::Proof => proof_offset(claim),
        };

        if let Some(offset) = offset
            && claim.commits.incarnation.number() == self.incarnation
        {
            self.offset = offset;
            return Ok(());
        }

        let why =
            "not committed, the partition was revoked, lost or repositioned, or its topic was recreated";
        Err(CommitError::Store { partition: claim.topic_partition.clone(), why: why.to_owned() })
    }
}

/// The offset that a proof of the membership can send for `claim` right now, or `None` if the claim is
/// unsuitable.
///
/// A proof is a commit whose purpose is to renew the lease. It bypasses the commit lock, so it must not
/// change where the next owner starts.
pub(in crate::actors::offset_committer) fn proof_offset(claim: &OwnedPartition) -> Option<i64> {
    let commits = &claim.commits;

    // A seek closes the gate before it writes. Repeating 90 could otherwise overwrite the 10 that it has just
    // stored.
    if claim.gate.is_closed() || commits.is_zookeeper_overruled() || !claim.evidence.is_granted() {
        return None;
    }

    // A reset proves the membership itself, so its claim is left alone. But a reset may first wait for the
    // application, or for the queued records to be delivered. Both need the lease, so the proofs must go on
    // until then.
    let is_outdated = commits.incarnation.is_outdated();
    let waits_for_application = claim.is_starting() || claim.awaits_start_offset();
    let is_resetting = (is_outdated && !waits_for_application)
        || matches!(commits.unanswered(), Some(Unanswered::Reset { .. }));
    if is_resetting && !claim.positions.has_unhandled() {
        return None;
    }

    // The recreated topic has no offset yet, and all clients read -1 as that.
    if is_outdated {
        return Some(NO_OFFSET);
    }
    // The first offset waits for `on_assigned` or the factory of the partition's actor, which need the lease.
    if claim.awaits_start_offset() {
        return Some(NO_OFFSET);
    }

    let stored = commits.raised_for_kafka(NO_OFFSET);
    (stored >= 0).then_some(stored)
}

/// A pending read or commit for one partition. `D` is what its request needs besides the partition, and `T`
/// its result.
pub(super) struct OffsetJob<D, T> {
    pub(super) partition: TopicPartition,
    pub(super) detail: D,
    reply: oneshot::Sender<Result<T, CommitError>>,
    /// The failed attempts that count towards the retry limit.
    failures: u32,
    /// The attempts that were repeated after one of [`DISPLACED_BACKOFFS_MS`].
    quick_repeats: usize,
    /// The earliest time of the next attempt.
    due: Instant,
    /// Set while the job waits for a rebalance, a join or the end of an open transaction: when that wait
    /// began.
    refused_since: Option<Instant>,
    last_error: String,
}

/// A failed attempt.
#[derive(Clone)]
pub(super) struct FailedAttempt {
    pub(super) why: String,
    pub(super) retry: Retry,
}

/// Whether and when to retry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Retry {
    /// The error is not retriable.
    Never,
    /// Like `Never`, and later jobs will fail too until an operator acts.
    Refused,
    /// Retry after the backoff, up to the retry limit.
    Later,
    /// The broker closed a working connection, as it does with idle ones. This attempt is not counted, or it
    /// could use up a final commit's only attempt.
    AtOnce,
    /// A rebalance overtook a member's commit. It is retried as soon as the member identity changes, and
    /// otherwise after each backoff. These attempts are not counted; they end after the given time or at a
    /// drain deadline, because the rejoin may itself be waiting for this commit.
    Rebalanced(Duration),
    /// A bridge is outside the broker group, which has members. Like `Later`, but joining ends the backoff.
    GroupIsActive,
    /// The group coordinator does not know the topic. Like `Later`, but only for reads, resets and seeks.
    UnknownTopic,
    /// An open transaction has an offset for the partition. The read is repeated soon, and for as long as a
    /// crashed member's transaction can last with default settings; these attempts are not counted.
    Unstable,
    /// The group coordinator has answered a transactional commit with `COORDINATOR_LOAD_IN_PROGRESS`. The
    /// first repeats are quick and not counted, and then this is like `Later`.
    ///
    /// A healthy broker gives that error too. It verifies one request of a transaction at a time, so a
    /// Produce request displaces a commit that still waits for its turn. See `addTxnData` in Kafka's
    /// `AddPartitionsToTxnManager`.
    Loading,
}

impl FailedAttempt {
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
    /// The earliest drain deadline, if it applies to these jobs.
    pub(super) drain_deadline: Option<Instant>,
}

/// A job passes through several lists, and a commit has one for each partition. So the lists hold only
/// pointers.
type Boxed<D, T> = Box<OffsetJob<D, T>>;

/// Reads an offset.
pub(super) type ReadJob = Boxed<(), InKafka>;

/// Stores an offset. The write counts as skipped if a bridge leaves the offset to ZooKeeper.
pub(super) type CommitJob = Boxed<Commit, WriteOutcome>;

impl<D, T> OffsetJob<D, T> {
    pub(super) fn new(
        partition: TopicPartition,
        detail: D,
        reply: oneshot::Sender<Result<T, CommitError>>,
    ) -> Box<Self> {
        Box::new(Self {
            partition,
            detail,
            reply,
            failures: 0,
            quick_repeats: 0,
            due: Instant::now(),
            refused_since: None,
            last_error: String::new(),
        })
    }

    pub(super) fn answer(self, outcome: Result<T, CommitError>) {
        // The caller may have stopped waiting.
        let _ = self.reply.send(outcome);
    }

    fn fail(self, why: String) {
        let why = match self.failures {
            0 | 1 => why,
            times => format!("{why} (tried {times} times)"),
        };
        let partition = self.partition.clone();
        self.answer(Err(CommitError::Store { partition, why }));
    }
}

/// Jobs of one kind, in arrival order.
pub(super) struct Queue<D, T>(Vec<Boxed<D, T>>);

impl<D, T> Default for Queue<D, T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<D, T> Queue<D, T> {
    pub(super) fn push(&mut self, job: Boxed<D, T>) {
        self.0.push(job);
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.0.iter().map(|job| job.due).min()
    }

    /// Takes the jobs for the next request, at most one per partition. Drops jobs whose caller has stopped
    /// waiting.
    pub(super) fn take_due(&mut self) -> Vec<Boxed<D, T>> {
        let now = Instant::now();
        self.0.retain(|job| !job.reply.is_closed());

        let mut partitions = BTreeSet::new();
        let is_first_due = |job: &mut Boxed<D, T>| job.due <= now && partitions.insert(job.partition.clone());
        self.0.extract_if(.., is_first_due).collect()
    }

    /// Ends the backoff of the jobs that wait for a new member identity.
    pub(super) fn resume(&mut self) {
        self.resume_by(Instant::now());
    }

    fn resume_by(&mut self, time: Instant) {
        for job in &mut self.0 {
            if job.refused_since.is_some() {
                job.due = job.due.min(time);
            }
        }
    }

    /// Fails the jobs whose next retry is due after `until`, unless a new member identity may come before
    /// that.
    pub(super) fn abandon_after(&mut self, until: Instant) {
        self.resume_by(until);

        for mut job in self.0.extract_if(.., |job| job.failures > 0 && job.due > until) {
            let why = std::mem::take(&mut job.last_error);
            job.fail(why);
        }
    }

    /// Replies to finished jobs and requeues those to retry.
    pub(super) fn settle(
        &mut self,
        jobs: Vec<Boxed<D, T>>,
        policy: RetryPolicy,
        mut result_of: impl FnMut(&OffsetJob<D, T>) -> Result<T, FailedAttempt>,
    ) {
        let now = Instant::now();
        for job in jobs {
            match result_of(&job) {
                Ok(answer) => job.answer(Ok(answer)),
                Err(failure) => self.retry_or_fail(job, failure, &policy, now),
            }
        }
    }

    fn retry_or_fail(
        &mut self,
        mut job: Boxed<D, T>,
        failure: FailedAttempt,
        policy: &RetryPolicy,
        now: Instant,
    ) {
        let FailedAttempt { why, retry } = failure;

        match retry {
            Retry::Never | Retry::Refused => return job.fail(why),
            Retry::AtOnce => job.due = now,
            Retry::Unstable => {
                let since = *job.refused_since.get_or_insert(now);
                let waited = now - since;
                if waited >= UNSTABLE_WAIT {
                    return job.fail(why);
                }

                let backoff = (waited / 2).clamp(MIN_UNSTABLE_BACKOFF, policy.backoff.max(MIN_LEASE));
                job.due = now + backoff;
            }
            Retry::Rebalanced(limit) => {
                let since = *job.refused_since.get_or_insert(now);
                let mut end = since + limit;
                if let Some(drain_deadline) = policy.drain_deadline {
                    // A slow handler may have used up the drain time before the first attempt.
                    end = end.min(drain_deadline.max(since + MIN_REBALANCE_WAIT));
                }
                if now >= end {
                    return job.fail(why);
                }

                job.due = end.min(now + policy.backoff);
                job.last_error = why;
            }
            Retry::Loading if job.quick_repeats < DISPLACED_BACKOFFS_MS.len() => {
                job.due = now + Duration::from_millis(DISPLACED_BACKOFFS_MS[job.quick_repeats]);
                job.quick_repeats += 1;
                job.last_error = why;
            }
            Retry::Later | Retry::Loading | Retry::GroupIsActive | Retry::UnknownTopic => {
                job.refused_since = (retry == Retry::GroupIsActive).then_some(now);
                job.failures += 1;
                job.due = now + policy.backoff;

                let is_too_late = policy.drain_deadline.is_some_and(|until| job.due > until);
                if job.failures > policy.max_retries || is_too_late {
                    return job.fail(why);
                }
                job.last_error = why;
            }
        }

        self.0.push(job);
    }
}
