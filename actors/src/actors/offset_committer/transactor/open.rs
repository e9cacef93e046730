//! What the open transaction holds. The writer adds output to it at the [`Pace`] of the brokers, and the transactor ends it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::collections::{OrderedMap, SharedSort};
use kafka_troupe_proto::producer::pace::Pace;
use kafka_troupe_proto::producer::transaction::Transaction;
use kafka_troupe_proto::producer::{Batch, Ticket};
use kafka_troupe_proto::{OutputProblem, TopicPartition};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::base::sync::lock;
use crate::data::registry::OwnedPartition;
use crate::services::writer::{Collector, Ledger, REVIEW, Source, TransactionStatus, WriterSetup};

/// The bytes that are added between two looks at the producer's queues.
const STEP: usize = 1 << 20;
/// The fewest bytes of a claim's turn, if there is room for them.
const SHARE: usize = 4 << 10;
/// A transaction with less indivisible output has timed out because of an outage, and not because of its size.
const SMALL: usize = 64 << 10;

/// The source of a transactional writer. It survives the restarts of the writer and of the committer.
pub(crate) struct Transacting {
    pub(super) id: Arc<str>,
    pub(super) collector: Arc<Collector>,
    ledger: Arc<Mutex<Ledger>>,
    open: Mutex<Open>,
    /// Wakes the transactor.
    pub(super) changed: Notify,
    /// `None` until the transaction coordinator has accepted the member, or has refused it for good.
    pub(crate) verdict: watch::Sender<Option<Result<(), String>>>,
}

pub(super) struct Open {
    /// Only the transactor advances the machine.
    pub(super) machine: Transaction,
    /// The claims whose last cuts are part of the transaction, or of the last one while that is in doubt.
    pub(super) claims: OrderedMap<TopicPartition, Arc<OwnedPartition>>,
    pub(super) began: Option<Instant>,
    /// Why the writer cannot store the transaction's output.
    pub(super) failure: Option<String>,
    /// The transaction has a letter that later records wait for, so it commits before its interval has passed.
    pub(super) is_awaited: bool,
    collector: Arc<Collector>,
    pace: Pace,
    /// The bytes of this transaction that brokers have stored.
    stored: usize,
    largest: Option<Overrun>,
    /// The partition that was last allowed to add output.
    turn: Option<TopicPartition>,
    /// Released output waits for room.
    has_backlog: bool,
}

/// Output that a cut has taken beyond its limit, because that output cannot be divided.
struct Overrun {
    partition: TopicPartition,
    /// The number of the last record.
    number: u64,
    /// The offsets that finish with this output.
    inputs: usize,
    bytes: usize,
}

impl Transacting {
    /// Makes `writer`, which has no source yet, write the collector's records in transactions.
    pub(crate) fn install(
        writer: &mut WriterSetup,
        collector: &Arc<Collector>,
        id: Arc<str>,
        timeout: Duration,
    ) -> Arc<Self> {
        let open = Open {
            machine: Transaction::default(),
            claims: OrderedMap::new(),
            began: None,
            failure: None,
            is_awaited: false,
            collector: Arc::clone(collector),
            pace: Pace::new(timeout),
            stored: 0,
            largest: None,
            turn: None,
            has_backlog: false,
        };
        let this = Arc::new(Self {
            id: Arc::clone(&id),
            collector: Arc::clone(collector),
            ledger: Arc::clone(&writer.ledger),
            open: open.into(),
            changed: Notify::new(),
            verdict: watch::Sender::default(),
        });
        this.with(|ledger, _| {
            ledger.producer.transactional();
            ledger.status.transactions = Some(TransactionStatus { id: id.to_string(), ..Default::default() });
        });
        writer.transactional_id = Some(id);
        writer.sources.push(Arc::clone(&this) as _);
        this
    }

    /// Runs a step of the transactor, during which the writer adds nothing.
    pub(super) fn with<T>(&self, step: impl FnOnce(&mut Ledger, &mut Open) -> T) -> T {
        let mut ledger = lock(&self.ledger);
        step(&mut ledger, &mut lock(&self.open))
    }
}

pub(super) fn unstored_bytes(ledger: &Ledger) -> usize {
    ledger.producer.batches().map(Batch::bytes).sum()
}

impl Open {
    /// Adds as much output of these claims as the pace allows. The claims take turns.
    pub(super) fn fill(&mut self, ledger: &mut Ledger, mut claims: Vec<Arc<OwnedPartition>>) {
        claims.retain(|claim| claim.positions.progress(|it| it.released().untaken_memory() > 0));
        claims.shared_sort_by(|one, other| one.topic_partition.cmp(&other.topic_partition));
        let mut waiting = VecDeque::from(claims);
        waiting.rotate_left(waiting.partition_point(|it| Some(&it.topic_partition) <= self.turn.as_ref()));
        while !waiting.is_empty()
            && let room @ 1.. = self.room(ledger).min(STEP)
        {
            let (share, mut added) = ((room / waiting.len()).max(SHARE).min(room), 0);
            while added < room
                && let Some(claim) = waiting.pop_front()
            {
                let bytes = self.cut(ledger, &claim, share).unwrap_or(0);
                added += bytes;
                self.turn = Some(claim.topic_partition.clone());
                waiting.extend((bytes >= share).then_some(claim));
            }
            if added > 0 {
                self.pace.added(ledger.now(), unstored_bytes(ledger));
            }
        }
        self.has_backlog = !waiting.is_empty();
    }

    fn room(&self, ledger: &Ledger) -> usize {
        if !self.machine.is_open() {
            return 0;
        }
        self.pace.room(ledger.now(), unstored_bytes(ledger), ledger.producer.depth())
    }

    /// Adds a claim's progress with about `limit` bytes of output, and returns their size. Returns `None` if the claim
    /// must wait for a later transaction.
    pub(super) fn cut(
        &mut self,
        ledger: &mut Ledger,
        claim: &Arc<OwnedPartition>,
        limit: usize,
    ) -> Option<usize> {
        let key = &claim.topic_partition;
        let continues =
            self.claims.get(key).map_or(!claim.has_uncommitted_cut(), |it| Arc::ptr_eq(it, claim));
        if !self.machine.is_open() || !continues || claim.has_left_transactions() {
            return None;
        }
        let taken = claim.positions.report(|it| it.cut(limit));
        if claim.has_uncommitted_cut() {
            self.claims.entry(key.clone()).or_insert_with(|| Arc::clone(claim));
            self.began.get_or_insert_with(Instant::now);
            self.is_awaited |= claim.positions.with(|outbox| outbox.awaits_commit());
        }
        let Some((sender, taken)) = taken else { return Some(0) };
        self.collector.push(ledger, claim, sender, &taken);
        let bytes: usize = taken.blocks.iter().map(Vec::len).sum();
        if bytes > limit + self.largest.as_ref().map_or(0, |it| it.bytes) {
            let (number, end) = (taken.numbers.end - 1, claim.last_cut());
            let start = claim.positions.progress(|it| it.released().position_of(number)).unwrap_or(end);
            let inputs = end.abs_diff(start) as usize;
            self.largest = Some(Overrun { partition: key.clone(), number, inputs, bytes: bytes - limit });
        }
        Some(bytes)
    }

    /// Makes later transactions smaller, if this one has timed out with unstored output. The output of one input that is more than
    /// working brokers have stored in that time is reported, and kept from aborting every transaction.
    pub(super) fn timed_out(&mut self, ledger: &Ledger, timeout: Duration) {
        let Some(topic) = ledger.producer.by_topic().find_map(|(topic, mut it)| it.next().and(Some(topic)))
        else {
            return;
        };
        self.pace.timed_out(self.stored);
        let overrun = self
            .largest
            .as_ref()
            .filter(|it| it.bytes > SMALL.max(self.stored / 2) && ledger.status.last_error.is_none());
        let Some(&Overrun { ref partition, number, inputs, bytes }) = overrun else { return };
        let Some(claim) = self.claims.get(partition) else { return };
        if claim.credit.unit_limit.lower(inputs, bytes, self.stored) {
            let records = claim.credit.unit_limit.records();
            tracing::warn!(%partition, records, "the output of a batch or a window has outlasted transaction.timeout.ms; the stream forms smaller ones");
        } else if (1..bytes).contains(&self.stored) {
            claim.output_failed(number, topic, &OutputProblem::exceeds_transaction(bytes, timeout));
        }
    }

    /// Prepares for the next transaction, and returns the claims of the last.
    pub(super) fn end(&mut self) -> OrderedMap<TopicPartition, Arc<OwnedPartition>> {
        (self.began, self.stored, self.largest) = (None, 0, None);
        self.is_awaited = false;
        std::mem::take(&mut self.claims)
    }
}

/// A transaction needs all its records or else is aborted, so it drops none when a claim ends. Only a discarded total is
/// left out.
impl Source for Transacting {
    fn collect(&self, ledger: &mut Ledger) -> Option<Duration> {
        let mut claims = self.collector.review(drop);
        let again = (!claims.is_empty()).then_some(REVIEW);
        claims.retain(|it| it.gate.is_leased());
        claims.iter().for_each(|claim| self.collector.drop_rejected(ledger, claim));
        lock(&self.open).fill(ledger, claims);
        again
    }

    fn answered(&self, ledger: &mut Ledger, _: bool, throttle: Duration) {
        if !throttle.is_zero() {
            lock(&self.open).pace.throttled(ledger.now() + throttle);
        }
    }

    fn stored(&self, ledger: &mut Ledger, batch: &Batch, partition: &TopicPartition, offset: Option<i64>) {
        self.collector.stored(ledger, batch, partition, offset);
        let mut open = lock(&self.open);
        open.stored += batch.bytes();
        open.pace.stored(ledger.now(), batch.bytes());
    }

    fn failed(&self, ledger: &mut Ledger, topic: &Arc<str>, tickets: &[Ticket], problem: &OutputProblem) {
        let is_of_epoch = matches!(problem, OutputProblem::Refused { error, .. } if error.ends_transaction());
        if is_of_epoch || (problem.is_lasting() && !self.collector.discards(tickets, problem)) {
            lock(&self.open).failure.get_or_insert(ledger.status.last_error.clone().unwrap_or_default());
        }
        if !is_of_epoch {
            self.collector.failed(ledger, topic, tickets, problem);
        }
    }

    fn polled(&self, ledger: &mut Ledger) -> Option<Duration> {
        let open = lock(&self.open);
        let needs_step = || {
            !open.machine.is_open()
                || open.failure.is_some()
                || open.is_awaited
                || !ledger.producer.wanted().is_empty()
        };
        if open.began.is_some() && needs_step() {
            self.changed.notify_one();
        }
        let muted_for = open.pace.muted_until().saturating_sub(ledger.now());
        (open.has_backlog && (!muted_for.is_zero() || open.room(ledger) > 0)).then_some(muted_for)
    }
}
