//! What the open transaction holds. The writer adds output to it at the [`Pace`] of the brokers, and the
//! transactor ends it.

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
use crate::data::registry::{OwnedPartition, TakenOutput};
use crate::data::traces::lock_deferring_spans;
use crate::services::writer::{
    Collector, REVIEW_INTERVAL, Source, TransactionStatus, WriterSetup, WriterState,
};

/// Once this many bytes are added, the producer's queues are looked at again.
const MAX_STEP_BYTES: usize = 1 << 20;
/// The writer sends after adding this much, which is a full round. Otherwise the brokers would be idle at
/// the start of each transaction, while it copies all the output that has waited.
const MAX_COLLECTED_BYTES: usize = 4 << 20;
/// The fewest bytes that a claim may add at a time, if there is room for them.
const MIN_CLAIM_BYTES: usize = 4 << 10;
/// A transaction with less indivisible output has timed out because of an outage, and not because of its
/// size.
const SMALL_OVERRUN_BYTES: usize = 64 << 10;
/// A partition that has stored this much in one transaction is expected in the next. A wrong guess costs a
/// marker.
const BUSY_PARTITION_BYTES: usize = 32 << 10;

/// The open transaction, as the source of a transactional writer. It survives the restarts of the writer and
/// of the committer.
pub(crate) struct Transacting {
    /// The transactional id.
    pub(super) id: Arc<str>,
    pub(super) collector: Arc<Collector>,
    writer_state: Arc<Mutex<WriterState>>,
    open: Mutex<OpenTransaction>,
    /// Wakes the transactor.
    pub(super) changed: Notify,
    pub(crate) acceptance: watch::Sender<Acceptance>,
}

/// Whether the transaction coordinator has accepted the member.
#[derive(Default)]
pub(crate) enum Acceptance {
    #[default]
    Pending,
    Accepted,
    /// The member is refused for good, for this reason.
    Refused(String),
}

impl Acceptance {
    pub(crate) fn is_decided(&self) -> bool {
        !matches!(self, Self::Pending)
    }

    pub(crate) fn is_refused(&self) -> bool {
        matches!(self, Self::Refused(_))
    }
}

/// The contents of the current transaction, which the writer and the transactor share.
pub(super) struct OpenTransaction {
    /// Only the transactor advances the machine.
    pub(super) machine: Transaction,
    /// The claims whose last cuts are part of the transaction, or of the last one while that is in doubt.
    pub(super) claims: OrderedMap<TopicPartition, Arc<OwnedPartition>>,
    /// When the transaction got its first cut or offset; `None` while it is empty.
    pub(super) began: Option<Instant>,
    /// Why the writer cannot store the transaction's output.
    pub(super) failure: Option<String>,
    /// The transaction has a letter that later records wait for, so it commits before its interval has
    /// passed.
    pub(super) is_awaited: bool,
    collector: Arc<Collector>,
    pace: Pace,
    /// The bytes of this transaction that brokers have stored.
    stored_bytes: usize,
    /// The same bytes, by output partition.
    stored_by_partition: OrderedMap<TopicPartition, usize>,
    largest_overrun: Option<Overrun>,
    /// The partition that was last allowed to add output.
    last_served: Option<TopicPartition>,
    /// Released output waits for room.
    has_backlog: bool,
}

/// Output that a cut has taken beyond its limit, because that output cannot be divided.
struct Overrun {
    partition: TopicPartition,
    /// The number that the claim's outbox has given to the last record of this output.
    number: u64,
    /// How many offsets finish with this output.
    inputs: usize,
    /// By how much the cut exceeds its limit.
    bytes: usize,
}

impl Transacting {
    /// Makes a writer that has no source yet write the collector's records in transactions.
    pub(crate) fn install(
        setup: &mut WriterSetup,
        collector: &Arc<Collector>,
        id: Arc<str>,
        timeout: Duration,
    ) -> Arc<Self> {
        let open = OpenTransaction {
            machine: Transaction::default(),
            claims: OrderedMap::new(),
            began: None,
            failure: None,
            is_awaited: false,
            collector: Arc::clone(collector),
            pace: Pace::new(timeout),
            stored_bytes: 0,
            stored_by_partition: OrderedMap::new(),
            largest_overrun: None,
            last_served: None,
            has_backlog: false,
        };
        let this = Arc::new(Self {
            id: Arc::clone(&id),
            collector: Arc::clone(collector),
            writer_state: Arc::clone(&setup.state),
            open: open.into(),
            changed: Notify::new(),
            acceptance: watch::Sender::default(),
        });

        this.with(|writer, _| {
            writer.producer.transactional();
            writer.status.transactions = Some(TransactionStatus { id: id.to_string(), ..Default::default() });
        });
        setup.transactional_id = Some(id);
        setup.sources.push(Arc::clone(&this) as _);

        this
    }

    /// Runs a step of the transactor, during which the writer adds nothing.
    pub(super) fn with<T>(&self, step: impl FnOnce(&mut WriterState, &mut OpenTransaction) -> T) -> T {
        let mut writer = lock_deferring_spans(&self.writer_state);
        let mut open = lock(&self.open);
        step(&mut writer, &mut open)
    }

    /// Which output the open transaction waits for, if any.
    pub(in super::super) fn awaited_output(&self) -> Option<String> {
        self.with(|writer, _| {
            let topic = unstored_topic(writer)?;
            let unanswered =
                || format!("{} bytes are unstored, some for topic {topic}", unstored_bytes(writer));
            Some(writer.status.last_error.clone().unwrap_or_else(unanswered))
        })
    }
}

pub(super) fn unstored_bytes(writer: &WriterState) -> usize {
    writer.producer.batches().map(Batch::bytes).sum()
}

/// The first topic that has unstored output.
fn unstored_topic(writer: &WriterState) -> Option<&Arc<str>> {
    writer.producer.by_topic().find_map(|(topic, mut batches)| batches.next().map(|_| topic))
}

impl OpenTransaction {
    /// Adds as much output of these claims as the pace allows, up to about `max_bytes`.
    ///
    /// The claims are served in rotation, beginning after the one that was served last, so that a partition
    /// with much output cannot starve the others.
    pub(super) fn fill(
        &mut self,
        writer: &mut WriterState,
        mut claims: Vec<Arc<OwnedPartition>>,
        max_bytes: usize,
    ) {
        claims.retain(|claim| claim.positions.progress(|progress| progress.released().untaken_memory() > 0));
        claims.shared_sort_by(|one, other| one.topic_partition.cmp(&other.topic_partition));

        let mut waiting = VecDeque::from(claims);
        let served =
            waiting.partition_point(|claim| Some(&claim.topic_partition) <= self.last_served.as_ref());
        waiting.rotate_left(served);

        let mut left = max_bytes;
        while !waiting.is_empty() {
            let room = self.room(writer).min(MAX_STEP_BYTES).min(left);
            if room == 0 {
                break;
            }

            let claim_limit = (room / waiting.len()).max(MIN_CLAIM_BYTES).min(room);
            let mut added = 0;
            while added < room
                && let Some(claim) = waiting.pop_front()
            {
                let bytes = self.cut(writer, &claim, claim_limit).unwrap_or(0);
                added += bytes;
                self.last_served = Some(claim.topic_partition.clone());

                // A claim that has reached its limit may have more.
                if bytes >= claim_limit {
                    waiting.push_back(claim);
                }
            }

            left = left.saturating_sub(added);
            if added > 0 {
                self.pace.added(writer.now(), unstored_bytes(writer));
            }
        }

        self.has_backlog = !waiting.is_empty();
    }

    /// The bytes of output that may be added now.
    fn room(&self, writer: &WriterState) -> usize {
        if !self.machine.is_open() {
            return 0;
        }
        self.pace.room(writer.now(), unstored_bytes(writer), writer.producer.depth())
    }

    /// Adds a claim's progress with about `limit` bytes of output, and returns their size. Returns `None` if
    /// the claim must wait for a later transaction.
    pub(super) fn cut(
        &mut self,
        writer: &mut WriterState,
        claim: &Arc<OwnedPartition>,
        limit: usize,
    ) -> Option<usize> {
        let partition = &claim.topic_partition;

        // A cut must continue from the committed position, or from the same claim's cut in this transaction.
        // If 40 is committed and the cut at 50 was aborted, committing a cut at 60 would lose the output of
        // records 40 to 49.
        let continues = match self.claims.get(partition) {
            Some(included) => Arc::ptr_eq(included, claim),
            None => !claim.has_uncommitted_cut(),
        };
        if !self.machine.is_open() || !continues || claim.has_left_transactions() {
            return None;
        }

        let output = claim.positions.report(|outbox| outbox.cut(limit));
        if claim.has_uncommitted_cut() {
            self.claims.entry(partition.clone()).or_insert_with(|| Arc::clone(claim));
            self.began.get_or_insert_with(Instant::now);
            self.is_awaited |= claim.positions.with(|outbox| outbox.awaits_commit());
        }

        let Some(TakenOutput { sender, taken }) = output else { return Some(0) };
        self.collector.push(writer, claim, sender, &taken);

        let bytes: usize = taken.blocks.iter().map(Vec::len).sum();
        let largest_overrun = self.largest_overrun.as_ref().map_or(0, |overrun| overrun.bytes);
        if bytes > limit + largest_overrun {
            let number = taken.numbers.end - 1;
            let end = claim.last_cut();
            let start =
                claim.positions.progress(|progress| progress.released().position_of(number)).unwrap_or(end);

            self.largest_overrun = Some(Overrun {
                partition: partition.clone(),
                number,
                inputs: end.abs_diff(start) as usize,
                bytes: bytes - limit,
            });
        }

        Some(bytes)
    }

    /// Makes later transactions smaller, if this one has timed out with unstored output.
    ///
    /// Indivisible output that is too large would abort every transaction. If it comes from a batch or a
    /// window, the stream is made to form smaller ones. Otherwise it is reported as a failure of its input,
    /// provided that working brokers have stored less than its size in the whole time.
    pub(super) fn timed_out(&mut self, writer: &WriterState, timeout: Duration) {
        let Some(topic) = unstored_topic(writer) else { return };
        self.pace.timed_out(self.stored_bytes);

        let Some(Overrun { ref partition, number, inputs, bytes }) = self.largest_overrun else { return };
        let is_large = bytes > SMALL_OVERRUN_BYTES.max(self.stored_bytes / 2);
        if !is_large || writer.status.last_error.is_some() {
            return;
        }
        let Some(claim) = self.claims.get(partition) else { return };

        let is_lowered = claim.credit.unit_limit.lower(inputs, bytes, self.stored_bytes);
        if is_lowered {
            let records = claim.credit.unit_limit.records();
            tracing::warn!(
                %partition,
                records,
                "the output of a batch or a window has outlasted transaction.timeout.ms; the stream forms \
                 smaller ones"
            );
        } else if (1..bytes).contains(&self.stored_bytes) {
            // The brokers work, because they have stored something, but less than this output alone.
            claim.output_failed(number, topic, &OutputProblem::exceeds_transaction(bytes, timeout));
        }
    }

    /// The partitions that the next transaction will probably write to at once, in order.
    pub(super) fn expected_partitions(&self) -> Vec<TopicPartition> {
        if !self.has_backlog {
            return Vec::new();
        }

        let busy = self.stored_by_partition.iter().filter(|(_, bytes)| **bytes >= BUSY_PARTITION_BYTES);
        busy.map(|(partition, _)| partition.clone()).collect()
    }

    /// Prepares for the next transaction, and returns the claims of the last.
    pub(super) fn end(&mut self) -> OrderedMap<TopicPartition, Arc<OwnedPartition>> {
        self.began = None;
        self.stored_bytes = 0;
        self.stored_by_partition.clear();
        self.largest_overrun = None;
        self.is_awaited = false;

        std::mem::take(&mut self.claims)
    }
}

/// A transaction needs all its records or else is aborted, so it drops none when a claim ends. Only a
/// discarded total is left out.
impl Source for Transacting {
    fn collect(&self, writer: &mut WriterState) -> Option<Duration> {
        let ignore_ended = drop;
        let mut claims = self.collector.review(ignore_ended);
        let collect_again = (!claims.is_empty()).then_some(REVIEW_INTERVAL);

        claims.retain(|claim| claim.gate.is_leased());
        for claim in &claims {
            self.collector.drop_rejected(writer, claim);
        }
        lock(&self.open).fill(writer, claims, MAX_COLLECTED_BYTES);

        collect_again
    }

    fn answered(&self, writer: &mut WriterState, _: bool, throttle: Duration) {
        if !throttle.is_zero() {
            lock(&self.open).pace.throttled(writer.now() + throttle);
        }
    }

    fn stored(
        &self,
        writer: &mut WriterState,
        batch: &Batch,
        partition: &TopicPartition,
        offset: Option<i64>,
    ) {
        self.collector.stored(writer, batch, partition, offset);

        let mut open = lock(&self.open);
        open.stored_bytes += batch.bytes();
        *open.stored_by_partition.entry(partition.clone()).or_default() += batch.bytes();
        open.pace.stored(writer.now(), batch.bytes());
    }

    fn failed(
        &self,
        writer: &mut WriterState,
        topic: &Arc<str>,
        tickets: &[Ticket],
        problem: &OutputProblem,
    ) {
        let ends_transaction =
            matches!(problem, OutputProblem::Refused { error, .. } if error.ends_transaction());

        if ends_transaction || (problem.is_lasting() && !self.collector.discards(tickets, problem)) {
            let why = writer.status.last_error.clone().unwrap_or_default();
            lock(&self.open).failure.get_or_insert(why);
        }

        // An error that ends the transaction says nothing about these records.
        if !ends_transaction {
            self.collector.failed(writer, topic, tickets, problem);
        }
    }

    fn polled(&self, writer: &mut WriterState) -> Option<Duration> {
        let open = lock(&self.open);

        let needs_transactor = open.began.is_some()
            && (!open.machine.is_open()
                || open.failure.is_some()
                || open.is_awaited
                || !writer.producer.wanted().is_empty());
        if needs_transactor {
            self.changed.notify_one();
        }

        // Waiting output is collected when the throttle ends, or at once if there is room.
        let muted_for = open.pace.muted_until().saturating_sub(writer.now());
        let has_more_to_add = open.has_backlog && (!muted_for.is_zero() || open.room(writer) > 0);
        has_more_to_add.then_some(muted_for)
    }
}
