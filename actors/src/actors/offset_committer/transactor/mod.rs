//! # The transactor: commits output and offsets together, with `troupe.exactly.once`
//!
//! A task in the committer's context, which performs the steps of
//! [`Transaction`](kafka_troupe_proto::producer::transaction::Transaction) one at a time.
//!
//! - The writer adds each claim's output to the open transaction as fast as the brokers store it. At every interval, for
//!   every request and for a letter that later records wait for, the transactor makes a last cut of all claims and commits the positions of those cuts.
//! - Every write of an offset is such a request: commits, resets, seeks and the lease's proofs. A plain commit that
//!   landed before the commit marker would discard the transaction's offset.
//! - A claim whose last cut did not commit is [void](OwnedPartition::has_uncommitted_cut), and is [rewound](Rewind). That also
//!   catches a copy of a claim that was made while the original's transaction was undecided.
//! - A transaction that holds the cut of a lost or released claim is aborted. The generation would not fence it, because
//!   the member may have rejoined.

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
use super::kafka_sink::Carrier;
use super::offsets_channel::{Commit, OffsetsChannel};
use super::{CommitError, GroupMember};
use crate::base::failure_log::FailureLog;
use crate::base::supervise::Inbox;
use crate::clients::brokers::{ClusterClient, MEMORY};
use crate::data::registry::{Outbox, OwnedPartition, TopicRegistry};
use crate::services::writer::Ledger;
use offsets::Offer;
pub(crate) use open::Transacting;
use open::{Open, unstored_bytes};
use requests::Trouble;

/// Asks for claims to be delivered again from their committed positions. Their gates are closed.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Rewind(pub(crate) Vec<Arc<OwnedPartition>>);

/// The settings and dependencies of the transactor.
#[derive(Clone)]
pub(crate) struct TransactorSetup {
    pub(crate) shared: Arc<Transacting>,
    pub(crate) client: ClusterClient,
    pub(crate) group: Arc<str>,
    pub(crate) interval: Duration,
    pub(crate) timeout: Duration,
    /// Another process may have taken over the transactional id.
    pub(crate) is_static: bool,
    pub(crate) rewind: Inbox<Rewind>,
}

type Reply = oneshot::Sender<Result<bool, CommitError>>;

/// A handle to the transactor.
pub(super) struct Transactions {
    requests: mpsc::UnboundedSender<(Commit, Reply)>,
    limit: Duration,
}

impl Transactions {
    pub(super) fn new(setup: &TransactorSetup) -> (Self, mpsc::UnboundedReceiver<(Commit, Reply)>) {
        let (requests, inbox) = mpsc::unbounded_channel();
        (Self { requests, limit: setup.timeout * 2 }, inbox)
    }
}

impl Carrier for Transactions {
    /// Writes an offset in the next transaction. An ordinary commit writes the claim's last cut instead of its own offset.
    async fn carry(&self, commit: Commit) -> Result<bool, CommitError> {
        let (partition, (reply, replied)) = (commit.claim.topic_partition.clone(), oneshot::channel());
        let _ = self.requests.send((commit, reply));
        let why = format!("no transaction has committed in {:?} (twice transaction.timeout.ms)", self.limit);
        let replied =
            timeout(self.limit, replied).await.map_err(|_| CommitError::Store { partition, why })?;
        replied.unwrap_or(Err(CommitError::NotRunning))
    }
}

pub(super) struct Transactor {
    setup: TransactorSetup,
    queue: Arc<CommitQueue>,
    channel: OffsetsChannel,
    registry: Arc<TopicRegistry>,
    member: GroupMember,
    producer: TxnProducer,
    /// The requests for the next transaction.
    waiting: Vec<(Commit, Reply)>,
    /// The offsets of the sealed transaction.
    offers: Vec<Offer>,
    /// Why the last transaction was given up, until that has been reported.
    cause: Option<String>,
    /// The aborts since the last commit.
    aborts: u32,
    log: FailureLog,
    /// One interval after the last transaction has ended, so that distant brokers do not shorten the time for output.
    seal_at: Instant,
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
        let (producer, seal_at) = (TxnProducer { transactional_id, id: -1, epoch: -1 }, Instant::now());
        let (waiting, offers, cause, aborts, log) = Default::default();
        Self {
            setup,
            queue,
            channel,
            registry,
            member,
            producer,
            waiting,
            offers,
            cause,
            aborts,
            log,
            seal_at,
        }
    }

    fn with<T>(&self, step: impl FnOnce(&mut Ledger, &mut Open) -> T) -> T {
        self.setup.shared.with(step)
    }

    /// Runs until the transaction coordinator refuses the member for good.
    pub(super) async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<(Commit, Reply)>) {
        self.restart();
        let (shared, mut failures) = (Arc::clone(&self.setup.shared), 0);
        loop {
            self.waiting.extend(std::iter::from_fn(|| inbox.try_recv().ok()));
            let Some(step) = self.next_step() else {
                let at = self.seal_at;
                tokio::select! {
                    biased;
                    Some(request) = inbox.recv() => self.waiting.push(request),
                    () = shared.changed.notified() => {}
                    () = sleep_until(at) => {}
                }
                continue;
            };
            let (setback, why) = match self.perform(step).await {
                Ok(()) => {
                    failures = 0;
                    shared.with(|ledger, open| self.advance(step, ledger, open));
                    // each outcome restarts the interval, so frequent commits would postpone its check for ever
                    if matches!(step, Step::Fence | Step::Resolve | Step::End) {
                        self.rewind_aborted_claims();
                    }
                    continue;
                }
                Err(Trouble::Fatal(why)) => {
                    self.abort(why.clone());
                    shared.verdict.send_replace(Some(Err(why)));
                    return;
                }
                Err(Trouble::Busy) => (Setback::Retriable, None),
                Err(Trouble::Setback(setback, why)) => (setback, Some(why)),
            };
            if !self.with(|_, open| open.machine.answered(step, Err(setback))) {
                self.abort(why.unwrap_or_default());
                continue;
            }
            sleep(backoff(why.inspect(|why| self.report_delay(why)).map_or(1, |_| 50), failures)).await;
            failures += 1;
        }
    }

    /// Gives up what an earlier instance has left.
    fn restart(&mut self) {
        let claims = self.with(|_, open| open.claims.clone());
        self.offers = claims.values().map(Offer::progress).collect();
        if self.setup.shared.verdict.borrow().is_some() {
            self.abort("the offset committer was restarted".to_owned());
        }
    }

    fn next_step(&mut self) -> Option<Step> {
        self.waiting.retain(|(_, reply)| !reply.is_closed());
        if let Some(why) = self.with(|ledger, open| self.obstacle(ledger, open)) {
            self.abort(why);
        }
        let is_due = self.seal_at <= Instant::now();
        if is_due {
            self.seal_at = Instant::now() + self.setup.interval;
            self.rewind_aborted_claims();
        }
        let is_requested = !self.waiting.is_empty() || self.with(|_, open| open.is_awaited);
        if (is_due || is_requested) && self.with(|_, open| open.machine.is_open()) {
            Arc::clone(&self.setup.shared).with(|ledger, open| self.seal(ledger, open));
        }
        self.with(|ledger, open| {
            open.machine.step(Contents {
                has_begun: open.began.is_some(),
                lacks_partitions: !ledger.producer.wanted().is_empty(),
                is_stored: ledger.producer.batches().next().is_none(),
            })
        })
    }

    /// Why the current transaction cannot commit.
    fn obstacle(&self, ledger: &Ledger, open: &mut Open) -> Option<String> {
        let is_late = open.began?.elapsed() >= self.setup.timeout;
        let offered = self.offers.iter().filter(|it| it.commit.repositions()).map(|it| &it.commit.claim);
        if let Some(lost) = open.claims.values().chain(offered).find(|it| it.commits.is_superseded()) {
            return Some(format!("the member no longer owns {}", lost.topic_partition));
        }
        open.failure.take().or_else(|| {
            is_late.then_some(())?;
            let cause = match (&ledger.status.last_error, unstored_bytes(ledger)) {
                (Some(error), _) => format!("; {error}"),
                (None, 0) => String::new(),
                (None, bytes) => format!(" with {bytes} bytes unstored; if that repeats, raise this timeout"),
            };
            Some(format!("it has lasted {:?} (transaction.timeout.ms){cause}", self.setup.timeout))
        })
    }

    /// Applies the success of a step. The ledger stays locked, because the writer may add to a reopened transaction.
    fn advance(&mut self, step: Step, ledger: &mut Ledger, open: &mut Open) {
        let _ = open.machine.answered(step, Ok(()));
        match step {
            Step::Fence => {
                ledger.producer.transactional();
                ledger.producer.identified(Ok(Some((self.producer.id, self.producer.epoch))));
                ledger.status.is_idempotent = Some(true);
                self.setup.shared.verdict.send_replace(Some(Ok(())));
                if open.machine.is_open() {
                    self.conclude(ledger, open, false);
                }
            }
            Step::Resolve => self.conclude(ledger, open, self.offers.iter().any(|it| it.is_confirmed)),
            Step::End => self.conclude(ledger, open, true),
            Step::AddPartitions => {}
            Step::AddGroup | Step::SendOffsets => return,
        }
        self.setup.shared.collector.wake();
    }

    /// Gives up the current transaction. Its requests are answered once the coordinator has ended it.
    fn abort(&mut self, why: String) {
        let had_begun = self.with(|ledger, open| {
            if open.began.is_some_and(|at| at.elapsed() >= self.setup.timeout) {
                open.timed_out(ledger, self.setup.timeout);
            }
            open.machine.abort();
            open.claims.values().for_each(|it| it.positions.with(Outbox::aborted));
            if !open.machine.is_in_doubt() {
                open.claims.clear();
            }
            ledger.producer.transactional();
            open.failure = None;
            open.began.take().is_some()
        });
        if had_begun {
            self.cause = Some(why);
        }
        self.rewind_aborted_claims();
    }

    fn rewind_aborted_claims(&self) {
        let mut void = self.with(|_, open| {
            let is_decided = |it: &OwnedPartition| !open.claims.contains_key(&it.topic_partition);
            let mut claims = self.registry.matching(OwnedPartition::has_uncommitted_cut);
            claims.extend(self.registry.unflushed());
            claims.retain(|it| it.has_uncommitted_cut() && is_decided(it));
            claims
        });
        // a seek or a revocation that has closed the gate replaces or releases the claim itself
        void.retain(|claim| {
            let was_open = !claim.gate.is_closed();
            claim.gate.close();
            was_open
        });
        if !void.is_empty() {
            (self.setup.rewind)(Rewind(void));
        }
    }

    /// Shows a failed attempt in the status of the partitions that wait for a commit.
    fn report_delay(&self, why: &str) {
        if self.setup.client.cluster.is_news("transaction", why, MEMORY) {
            tracing::warn!(why, "a request to the transaction coordinator has failed; retrying");
        }
        for claim in self.registry.matching(OwnedPartition::is_uncommitted) {
            self.fail(&claim, why.to_owned());
        }
    }

    fn fail(&self, claim: &OwnedPartition, why: String) {
        let error = CommitError::Store { partition: claim.topic_partition.clone(), why };
        self.queue.failed(&claim.topic_partition, error, "troupe.exactly.once");
    }
}

fn backoff(first_ms: u64, failures: u32) -> Duration {
    Duration::from_millis((first_ms << failures.min(10)).min(1_000))
}
