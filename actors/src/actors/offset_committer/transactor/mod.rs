//! # The transactor: commits output and offsets together, with `troupe.exactly.once`
//!
//! A task in the committer's context, which performs the steps of
//! [`Transaction`](kafka_troupe_proto::producer::transaction::Transaction) one at a time.
//!
//! - The writer adds each claim's output to the open transaction as fast as the brokers store it. The
//!   transactor then *seals* the transaction: it makes a last cut of all claims, and commits the positions of
//!   those cuts. It does so at every interval, for every request, and for a dead letter or retry that later
//!   records wait for.
//! - Every write of an offset is such a request: commits, resets, seeks and the commits that renew the lease.
//!   Suppose that a transaction has sent offset 50, and a plain commit repeats 40 before the commit marker
//!   arrives. The broker would keep 40, although the output up to 50 is committed.
//! - A claim whose last cut [did not commit](OwnedPartition::has_uncommitted_cut) is [rewound](Rewind). If 40
//!   is committed and the cut at 50 is aborted, the output of records 40 to 49 is gone, so they are delivered
//!   again. This also catches a copy of a claim that was made while the original's transaction was undecided.
//! - With durable state, a cut takes only whole seals of that state, and the offset's stamp names the last of
//!   them. Timers move no offset, so a cut may have output at an unchanged position.
//! - With a backlog, the next transaction's AddPartitionsToTxn follows EndTxn without waiting for its
//!   response (`ending.rs`).
//! - A transaction that holds the cut of a lost or released claim is aborted. The generation would not fence
//!   it, because the member may have rejoined.

mod ending;
mod offsets;
mod open;
mod requests;

use std::sync::Arc;
use std::time::Duration;

use actix::Message;
use kafka_troupe_proto::kafka::transactions::TxnProducer;
use kafka_troupe_proto::producer::transaction::{Contents, Setback, Step};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::commit_queue::CommitQueue;
use super::error::CommitError;
use super::kafka_sink::CommitTransport;
use super::member::GroupMember;
use super::offsets_channel::{Commit, OffsetsChannel};
use super::sink::WriteOutcome;
use crate::base::failure_log::FailureLog;
use crate::base::retry::backoff;
use crate::base::supervise::Inbox;
use crate::clients::brokers::{ClusterClient, RETRY_QUIET_PERIOD};
use crate::data::registry::{Outbox, OwnedPartition, TopicRegistry};
use crate::services::writer::WriterState;
use ending::{Delay, EarlyRequest};
use offsets::{PendingOffset, TransactionOutcome};
pub(crate) use open::{Acceptance, Transacting};
use open::{OpenTransaction, unstored_bytes};
use requests::StepError;

/// The producer id and epoch until the transaction coordinator has assigned them.
const NO_PRODUCER_ID: i64 = -1;
const NO_PRODUCER_EPOCH: i16 = -1;

/// The first backoff after a request has failed.
const FAILURE_BACKOFF: Duration = Duration::from_millis(50);
/// The first backoff while the transactor merely has to wait.
const BUSY_BACKOFF: Duration = Duration::from_millis(1);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Asks for claims to be delivered again from their committed positions. Their gates are closed.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Rewind(pub(crate) Vec<Arc<OwnedPartition>>);

/// The settings and dependencies of the transactor.
#[derive(Clone)]
pub struct TransactorSetup {
    pub(crate) shared: Arc<Transacting>,
    pub(crate) client: ClusterClient,
    pub(crate) group: Arc<str>,
    /// How long a transaction stays open for output, unless it is sealed early.
    pub(crate) interval: Duration,
    /// `transaction.timeout.ms`.
    pub(crate) timeout: Duration,
    /// The member is static, so another process may have taken over its transactional id.
    pub(crate) is_static: bool,
    pub(crate) rewind: Inbox<Rewind>,
}

type Reply = oneshot::Sender<Result<WriteOutcome, CommitError>>;

/// Asks for an offset to be written in the next transaction.
pub(super) struct CommitRequest {
    commit: Commit,
    reply: Reply,
}

/// A handle to the transactor.
pub(super) struct TransactorHandle {
    requests: mpsc::UnboundedSender<CommitRequest>,
    /// How long a request waits for its transaction.
    limit: Duration,
}

impl TransactorHandle {
    pub(super) fn new(setup: &TransactorSetup) -> (Self, mpsc::UnboundedReceiver<CommitRequest>) {
        let (requests, inbox) = mpsc::unbounded_channel();
        (Self { requests, limit: setup.timeout * 2 }, inbox)
    }
}

impl CommitTransport for TransactorHandle {
    /// Writes an offset in the next transaction. An ordinary commit writes the claim's last cut instead of
    /// its own offset.
    async fn send(&self, commit: Commit) -> Result<WriteOutcome, CommitError> {
        let partition = commit.claim.topic_partition.clone();
        let (reply, replied) = oneshot::channel();
        let _ = self.requests.send(CommitRequest { commit, reply });

        match timeout(self.limit, replied).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(CommitError::NotRunning),
            Err(_) => {
                let limit = self.limit;
                let why = format!("no transaction has committed in {limit:?} (twice transaction.timeout.ms)");
                Err(CommitError::Store { partition, why })
            }
        }
    }
}

/// The task that seals, commits and aborts a member's transactions.
pub(super) struct Transactor {
    setup: TransactorSetup,
    queue: Arc<CommitQueue>,
    channel: OffsetsChannel,
    registry: Arc<TopicRegistry>,
    member: GroupMember,
    producer: TxnProducer,
    /// The requests for the next transaction.
    waiting: Vec<CommitRequest>,
    /// The offsets of the sealed transaction.
    offsets: Vec<PendingOffset>,
    /// Why the last transaction was given up, until that has been reported.
    abort_cause: Option<String>,
    /// The aborts since the last commit.
    aborts: u32,
    log: FailureLog,
    /// When the open transaction is sealed. The interval counts from the end of the last transaction, so that
    /// slow responses of distant brokers do not shorten the time for output.
    seal_at: Instant,
    /// The first AddPartitionsToTxn of the open transaction, if it has followed the last EndTxn.
    early_request: Option<EarlyRequest>,
    early_delay: Delay,
}

impl Transactor {
    pub(super) fn new(
        setup: TransactorSetup,
        queue: Arc<CommitQueue>,
        channel: OffsetsChannel,
        registry: Arc<TopicRegistry>,
        member: GroupMember,
    ) -> Self {
        let transactional_id = Arc::clone(&setup.shared.id);
        let producer = TxnProducer { transactional_id, id: NO_PRODUCER_ID, epoch: NO_PRODUCER_EPOCH };

        Self {
            setup,
            queue,
            channel,
            registry,
            member,
            producer,
            waiting: Vec::new(),
            offsets: Vec::new(),
            abort_cause: None,
            aborts: 0,
            log: FailureLog::default(),
            seal_at: Instant::now(),
            early_request: None,
            early_delay: Delay::default(),
        }
    }

    /// Runs `step` with the writer's state and the open transaction locked.
    fn with<T>(&self, step: impl FnOnce(&mut WriterState, &mut OpenTransaction) -> T) -> T {
        self.setup.shared.with(step)
    }

    /// Runs until the transaction coordinator refuses the member for good.
    pub(super) async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<CommitRequest>) {
        self.restart();
        let shared = Arc::clone(&self.setup.shared);
        let mut failures = 0;

        loop {
            while let Ok(request) = inbox.try_recv() {
                self.waiting.push(request);
            }

            let Some(step) = self.next_step() else {
                let seal_at = self.seal_at;
                tokio::select! {
                    biased;
                    Some(request) = inbox.recv() => self.waiting.push(request),
                    () = shared.changed.notified() => {}
                    () = sleep_until(seal_at) => {}
                }
                continue;
            };

            let (setback, why) = match self.perform(step).await {
                Ok(()) => {
                    failures = 0;
                    shared.with(|writer, open| self.advance(step, writer, open));

                    // `next_step` looks for aborted claims only when the interval has passed. Each outcome
                    // restarts the interval, so frequent commits would postpone that for ever.
                    if matches!(step, Step::Fence | Step::Resolve | Step::End) {
                        self.rewind_aborted_claims();
                    }
                    continue;
                }
                Err(StepError::Fatal(why)) => {
                    self.abort(why.clone());
                    shared.acceptance.send_replace(Acceptance::Refused(why));
                    return;
                }
                Err(StepError::Busy) => (Setback::Retriable, None),
                Err(StepError::Setback(setback, why)) => (setback, Some(why)),
            };

            let may_retry = self.with(|_, open| open.machine.answered(step, Err(setback)));
            if !may_retry {
                self.abort(why.unwrap_or_default());
                continue;
            }

            let first_backoff = match why {
                Some(why) => {
                    self.report_delay(&why);
                    FAILURE_BACKOFF
                }
                None => BUSY_BACKOFF,
            };
            failures += 1;
            sleep(backoff(first_backoff, failures, MAX_BACKOFF)).await;
        }
    }

    /// Aborts the transaction that the transactor had before a restart of the committer, if there was one.
    fn restart(&mut self) {
        let claims = self.with(|_, open| open.claims.clone());
        self.offsets = claims.values().map(PendingOffset::of_last_cut).collect();

        if self.setup.shared.acceptance.borrow().is_decided() {
            self.abort("the offset committer was restarted".to_owned());
        }
    }

    /// Aborts or seals the transaction if that is due, and returns the request to send.
    fn next_step(&mut self) -> Option<Step> {
        self.waiting.retain(|request| !request.reply.is_closed());

        if let Some(why) = self.with(|writer, open| self.reason_to_abort(writer, open)) {
            self.abort(why);
        }

        let is_due = self.seal_at <= Instant::now();
        if is_due {
            self.seal_at = Instant::now() + self.setup.interval;
            self.rewind_aborted_claims();
        }

        let is_requested = !self.waiting.is_empty() || self.with(|_, open| open.is_awaited);
        if (is_due || is_requested) && self.with(|_, open| open.machine.is_open()) {
            let shared = Arc::clone(&self.setup.shared);
            shared.with(|writer, open| self.seal(writer, open));
        }

        self.with(|writer, open| {
            open.machine.step(Contents {
                has_begun: open.began.is_some(),
                lacks_partitions: self.early_request.is_some() || !writer.producer.wanted().is_empty(),
                is_stored: writer.producer.batches().next().is_none(),
            })
        })
    }

    /// Why the current transaction cannot commit.
    fn reason_to_abort(&self, writer: &WriterState, open: &mut OpenTransaction) -> Option<String> {
        let began = open.began?;
        let is_late = began.elapsed() >= self.setup.timeout;

        let commits = self.offsets.iter().map(|pending| &pending.commit);
        let repositioned = commits.filter(|commit| commit.repositions()).map(|commit| &commit.claim);
        let lost = open.claims.values().chain(repositioned).find(|claim| claim.commits.is_superseded());
        if let Some(lost) = lost {
            return Some(format!("the member no longer owns {}", lost.topic_partition));
        }

        if let Some(failure) = open.failure.take() {
            return Some(failure);
        }
        if !is_late {
            return None;
        }

        let cause = match (&writer.status.last_error, unstored_bytes(writer)) {
            (Some(error), _) => format!("; {error}"),
            (None, 0) => String::new(),
            (None, bytes) => format!(" with {bytes} bytes unstored; if that repeats, raise this timeout"),
        };
        Some(format!("it has lasted {:?} (transaction.timeout.ms){cause}", self.setup.timeout))
    }

    /// Applies the success of a step. The writer's state stays locked throughout, because the writer may add
    /// to the transaction as soon as it is open again.
    fn advance(&mut self, step: Step, writer: &mut WriterState, open: &mut OpenTransaction) {
        if step == Step::End && writer.producer.has_too_many_idle_topics() {
            open.machine.end_epoch();
        }
        let _ = open.machine.answered(step, Ok(()));

        match step {
            Step::Fence => {
                writer.producer.transactional();
                writer.producer.identified(Ok(Some((self.producer.id, self.producer.epoch))));
                writer.status.is_idempotent = Some(true);
                self.setup.shared.acceptance.send_replace(Acceptance::Accepted);

                // Otherwise the last transaction is in doubt, and `Resolve` follows.
                if open.machine.is_open() {
                    self.conclude(writer, open, TransactionOutcome::Aborted);
                }
            }
            Step::Resolve => {
                // A transaction commits all its offsets or none, so one of them decides.
                let is_confirmed = self.offsets.iter().any(|pending| pending.is_confirmed);
                let outcome =
                    if is_confirmed { TransactionOutcome::Committed } else { TransactionOutcome::Aborted };
                self.conclude(writer, open, outcome);
            }
            Step::End => {
                self.conclude(writer, open, TransactionOutcome::Committed);

                // An early request opens a transaction, which must end even if it gets no output. A new epoch
                // does that too.
                if !open.machine.is_open() {
                    self.early_request = None;
                }
                open.began = self.early_request.as_ref().map(|request| request.since);
            }
            Step::AddPartitions => {}
            Step::AddGroup | Step::SendOffsets => return,
        }

        self.setup.shared.collector.wake();
    }

    /// Gives up the current transaction. Its requests are answered once the coordinator has ended it.
    fn abort(&mut self, why: String) {
        self.early_request = None;

        let had_begun = self.with(|writer, open| {
            if open.began.is_some_and(|began| began.elapsed() >= self.setup.timeout) {
                open.timed_out(writer, self.setup.timeout);
            }

            open.machine.abort();
            for claim in open.claims.values() {
                claim.positions.with(Outbox::aborted);
            }

            // A transaction in doubt may have committed. It keeps its claims, so that they are not rewound
            // until that is known.
            if !open.machine.is_in_doubt() {
                open.claims.clear();
            }

            // This drops the transaction's unstored output.
            writer.producer.transactional();
            open.failure = None;
            open.began.take().is_some()
        });

        if had_begun {
            self.abort_cause = Some(why);
        }
        self.rewind_aborted_claims();
    }

    /// Closes and rewinds the claims with an uncommitted cut that no transaction can commit any more.
    fn rewind_aborted_claims(&self) {
        let aborted = self.with(|_, open| {
            let is_decided = |claim: &OwnedPartition| !open.claims.contains_key(&claim.topic_partition);

            let mut claims = self.registry.matching(OwnedPartition::has_uncommitted_cut);
            let awaiting_final_commit = self.registry.unflushed();
            claims.extend(awaiting_final_commit);
            claims.retain(|claim| claim.has_uncommitted_cut() && is_decided(claim));
            claims
        });

        let mut to_rewind = Vec::new();
        for claim in aborted {
            // A seek or a revocation that has closed the gate replaces or releases the claim itself.
            let was_open = !claim.gate.is_closed();
            claim.gate.close();
            if was_open {
                to_rewind.push(claim);
            }
        }

        if !to_rewind.is_empty() {
            (self.setup.rewind)(Rewind(to_rewind));
        }
    }

    /// Shows a failed attempt in the status of the partitions that wait for a commit.
    fn report_delay(&self, why: &str) {
        let deserves_warning = self.setup.client.cluster.is_new_cause("transaction", why, RETRY_QUIET_PERIOD);
        if deserves_warning {
            tracing::warn!(why, "a request to the transaction coordinator has failed; retrying");
        }

        for claim in self.registry.matching(OwnedPartition::is_uncommitted) {
            self.record_failure(&claim, why.to_owned());
        }
    }

    fn record_failure(&self, claim: &OwnedPartition, why: String) {
        let error = CommitError::Store { partition: claim.topic_partition.clone(), why };
        self.queue.record_failure(&claim.topic_partition, error, "troupe.exactly.once");
    }
}
