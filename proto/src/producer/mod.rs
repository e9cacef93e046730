//! The producer as a pure machine: it routes records, batches them, numbers the batches and decides every
//! retry. The caller performs its [`Effect`]s and reports their results. Times are milliseconds on a
//! monotonic clock.
//!
//! # Rules
//! * A record is retried until it is stored or its sender stops waiting ([`Producer::retain`]).
//! * The records of one sender reach each partition in order. A rejected record delays only its own sender.
//!   Those of the [impatient sender](Producer::with_impatient_sender) are dropped instead.
//! * A batch with an unknown outcome is sent again unchanged, so that the broker recognises it. A broker
//!   remembers five batches per producer and partition, so no more are ever unconfirmed.
//! * Batches change only under a new epoch, which begins at sequence 0. Brokers keep the epoch per partition,
//!   and accept a higher one from any producer without a transactional id (KIP-360). If a broker refuses
//!   that, a new producer id replaces each new epoch.
//! * A broker gets its batches in *rounds*, which have at most one batch of each partition. The caller
//!   divides a round among requests within the [`RequestLimit`], because only it knows the compressed sizes.
//! * A partition whose leader refuses compression gets its batches without it.
//! * Without a producer id, a partition has one batch in flight: a retry can duplicate records, but none
//!   overtakes another.
//! * A [transactional](Producer::transactional) producer gets its epochs from the caller, and writes to a
//!   partition only once that was added to the transaction. Where it would need a new epoch, it reports a
//!   failure, and the caller aborts.

mod batch;
mod encoders;
pub(crate) mod letter_fields;
#[cfg(test)]
mod model;
mod outgoing;
pub mod pace;
mod partition;
mod problem;
mod rejections;
mod request_limit;
#[cfg(test)]
mod tests;
mod topic;
pub mod transaction;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use batch::Queued;
pub use batch::{Batch, RecordSet, TRACE_HEADERS};
pub use encoders::note_encoder;
use outgoing::Encoded;
pub use outgoing::encoded_records;
pub use outgoing::{IntoField, Outgoing, TOPIC_NAME_RULE, is_topic_name};
use partition::Partition;
pub use problem::OutputProblem;
pub use request_limit::RequestLimit;
use topic::Topic;

use crate::kafka::records::Sequence;
use crate::{Compression, Partitioner, TopicPartition, backoff};

/// A larger record could overflow the lengths of the protocol.
pub const LARGEST_RECORD: usize = 1 << 30;
/// The most unanswered rounds per broker, and unconfirmed batches per partition.
const IN_FLIGHT: usize = 5;
/// The default and largest size of a batch before compression: half of what brokers and consumers accept by
/// default.
pub const BATCH_BYTES: usize = 512 << 10;
/// A round takes no further batch at this size.
const ROUND_BYTES: usize = 4 << 20;
const LONGEST_BACKOFF: Duration = Duration::from_secs(2);
/// How long after the cluster has refused a producer id the producer does without one, before it may ask
/// again.
const ID_REFUSAL_MS: u64 = 60_000;
/// A transactional producer counts a topic as idle after this time without a record.
const IDLE_TOPIC_MS: u64 = 60_000;
/// The most idle topics that a transactional producer keeps, because forgetting them costs a new epoch.
const MAX_IDLE_TOPICS: usize = 64;

/// Identifies a record to whoever sent it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    /// Who sent the record, such as a claim's outbox. The records of one sender keep their order in a
    /// partition.
    pub sender: u64,
    /// Counts the sender's records.
    pub number: u64,
}

/// Decides which records their senders still wait for.
#[derive(Clone, Copy)]
struct Interest<'a> {
    /// All records from this ticket on are awaited, so a batch without an earlier one need not be read.
    bound: Ticket,
    is_waiting: &'a dyn Fn(Ticket) -> bool,
}

impl Interest<'_> {
    fn includes(&self, ticket: Ticket) -> bool {
        ticket >= self.bound || (self.is_waiting)(ticket)
    }
}

/// A batch of a Produce request.
#[derive(Clone, Debug)]
pub struct Sending {
    pub partition: TopicPartition,
    pub batch: Arc<Batch>,
    pub sequence: Option<Sequence>,
    pub codec: Compression,
    /// The broker would convert the batch to a format without headers.
    pub is_legacy: bool,
    /// The partition has stored a batch with a sequence, so none of its leaders is older than Kafka 0.11.
    pub has_sequences: bool,
    /// An earlier attempt may have stored the batch.
    pub is_in_doubt: bool,
}

/// What became of a batch.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// All in-sync replicas have the batch, at this offset if the broker named it.
    Stored(Option<i64>),
    Failed(OutputProblem),
    /// The batch has invalid records. `named` has the problems of those that the broker has named, by their
    /// indexes.
    Rejected {
        problem: OutputProblem,
        named: BTreeMap<usize, OutputProblem>,
    },
    /// A failure that healthy brokers cause too, such as closing an idle connection. The first needs no
    /// backoff.
    Stale(OutputProblem),
}

/// The leader of each of a topic's partitions, or why it has none.
pub type Leaders = Result<Vec<Result<i32, String>>, OutputProblem>;

/// What the caller must do or know.
#[derive(Debug)]
pub enum Effect {
    /// Find the topic's leaders, for [`Producer::looked_up`].
    LookUp(Arc<str>),
    /// Request a producer id, for [`Producer::identified`].
    Identify,
    /// Send a round after the broker's earlier ones, for [`Producer::answered`].
    Produce {
        broker: i32,
        batches: Vec<Sending>,
    },
    Stored {
        batch: Arc<Batch>,
        partition: TopicPartition,
        offset: Option<i64>,
    },
    /// An attempt has failed and will be repeated, except for rejected records of the impatient sender.
    /// `tickets` has the affected records, in order for each sender.
    Failed {
        topic: Arc<str>,
        tickets: Vec<Ticket>,
        problem: OutputProblem,
    },
    /// A failed attempt may have stored this batch.
    InDoubt(Arc<Batch>),
    /// The topic's leader has refused compression, and stores batches without it.
    Uncompressed(Arc<str>),
    /// Drop all unanswered requests, and report no outcome for them.
    Disconnect,
}

/// What the producer knows of its id.
#[derive(Clone, Copy)]
enum ProducerId {
    /// The caller has yet to call [`Producer::identified`].
    Requested,
    /// The sequence with which a partition begins.
    Known(Sequence),
    /// Partitions do without a producer id until this time.
    Absent { until: u64 },
}

impl ProducerId {
    /// There is no id, and the next partition that needs one requests it.
    const UNKNOWN: Self = Self::Absent { until: 0 };
}

/// How a partition can number the first batch of an epoch.
enum FirstSequence {
    Known(Sequence),
    /// The partition writes without idempotence.
    Unavailable,
    /// The partition must wait for a producer id.
    Pending,
}

/// What the topics and partitions of a producer share.
struct Shared {
    now: u64,
    partitioner: Partitioner,
    codec: Compression,
    /// The size of a full batch.
    batch_bytes: usize,
    request_limit: RequestLimit,
    /// See [`Producer::with_impatient_sender`].
    impatient_sender: Option<u64>,
    /// No broker has refused an epoch that the producer has chosen itself.
    raises_epochs: bool,
    first_backoff_ms: u64,
    producer_id: ProducerId,
    effects: Vec<Effect>,
    /// `None` without transactions.
    transaction: Option<TransactionPartitions>,
}

/// The partitions of the current transaction.
#[derive(Default)]
struct TransactionPartitions {
    added: BTreeSet<TopicPartition>,
    /// The partitions whose batches wait until they are added.
    wanted: BTreeSet<TopicPartition>,
}

impl Shared {
    /// The first sequence of a partition. Requests a producer id if that is needed.
    fn first_sequence(&mut self) -> FirstSequence {
        match self.producer_id {
            ProducerId::Known(first) => FirstSequence::Known(first),
            ProducerId::Absent { until } if self.now < until => FirstSequence::Unavailable,
            ProducerId::Absent { .. } => {
                self.effects.push(Effect::Identify);
                self.producer_id = ProducerId::Requested;
                FirstSequence::Pending
            }
            ProducerId::Requested => FirstSequence::Pending,
        }
    }

    /// Must be called whenever a partition forgets its sequence.
    ///
    /// The partition begins at sequence 0 again. If the leader has stored a batch with sequence 0 in the same
    /// epoch, it could take the new batch for a duplicate, and confirm it without storing it.
    fn next_epoch(&mut self) {
        // A transactional producer gets its epochs from the caller.
        if self.transaction.is_some() {
            return;
        }
        let ProducerId::Known(first) = &mut self.producer_id else { return };

        if self.raises_epochs && first.epoch < i16::MAX - 1 {
            first.epoch += 1;
        } else {
            self.forget_producer_id();
        }
    }

    /// Makes the next partition that begins an epoch request a new producer id.
    fn forget_producer_id(&mut self) {
        if !matches!(self.producer_id, ProducerId::Requested) && self.transaction.is_none() {
            self.producer_id = ProducerId::UNKNOWN;
        }
    }
}

/// A delay that doubles with each consecutive failure.
#[derive(Default)]
struct Backoff {
    failures: u32,
    until: u64,
}

impl Backoff {
    fn failed(&mut self, shared: &Shared) {
        self.failures = self.failures.saturating_add(1);

        let first = Duration::from_millis(shared.first_backoff_ms);
        let delay = backoff(first, self.failures, LONGEST_BACKOFF.max(first));
        self.until = shared.now + delay.as_millis() as u64;
    }
}

/// The records that are not stored yet. See the [module documentation](self).
pub struct Producer {
    shared: Shared,
    topics: BTreeMap<Arc<str>, Topic>,
    /// For each broker, the partitions of its rounds whose batches have no outcome yet.
    rounds: BTreeMap<i32, VecDeque<VecDeque<TopicPartition>>>,
    /// Numbers the rounds, for [`Partition::last_round`].
    round_number: u64,
}

/// A partition that has batches to send, and its leader.
struct DuePartition<'a> {
    broker: i32,
    partition: &'a mut Partition,
}

impl Producer {
    pub fn new(partitioner: Partitioner, codec: Compression, first_backoff_ms: u64) -> Self {
        let shared = Shared {
            now: 0,
            partitioner,
            codec,
            batch_bytes: RequestLimit::DEFAULT.batch_bytes(),
            request_limit: RequestLimit::DEFAULT,
            impatient_sender: None,
            raises_epochs: true,
            first_backoff_ms,
            producer_id: ProducerId::UNKNOWN,
            effects: Vec::new(),
            transaction: None,
        };
        Self { shared, topics: BTreeMap::new(), rounds: BTreeMap::new(), round_number: 0 }
    }

    /// Limits a batch to `batch_bytes` before compression and to half of a request, unless it has only one
    /// record.
    pub fn with_limits(mut self, batch_bytes: usize, request_limit: RequestLimit) -> Self {
        self.shared.batch_bytes = batch_bytes.min(BATCH_BYTES).min(request_limit.batch_bytes());
        self.shared.request_limit = request_limit;
        self
    }

    /// Names a sender that gives up each record at its first rejection. Its later records need not wait for
    /// that decision, so all rejected records of a batch leave it together.
    pub fn with_impatient_sender(mut self, sender: u64) -> Self {
        self.shared.impatient_sender = Some(sender);
        self
    }

    /// Advances the clock. Call this before the inputs of each event.
    pub fn set_time(&mut self, now: u64) {
        self.shared.now = now;

        // A transactional producer cannot begin a new epoch by itself, so it keeps the sequences of idle
        // topics. `has_too_many_idle_topics` tells the caller when to begin one.
        if self.shared.transaction.is_some() {
            return;
        }

        let topics_before = self.topics.len();
        self.topics.retain(|_, topic| !topic.is_idle(now));
        if self.topics.len() < topics_before {
            self.shared.next_epoch();
        }
    }

    /// Queues [encoded](Outgoing::encode) records, whose tickets count up from `next`. `timestamp` is their
    /// default.
    pub fn push(&mut self, next: &mut Ticket, mut records: &[u8], timestamp: i64) {
        // The ticket is kept in locals. Reloading it from memory would make each record wait for the copy of
        // the previous one.
        let Ticket { sender, mut number } = *next;

        // The outer loop only peeks at a record, so that a topic is looked up once for all its consecutive
        // records.
        while let Some(Encoded { topic: name, .. }) = Encoded::take(&mut { records }) {
            let text = String::from_utf8_lossy(name);
            let topic = match self.topics.get_mut(&*text) {
                Some(topic) => topic,
                None => {
                    // The time makes processes begin at different partitions.
                    let seed = timestamp as u16;
                    self.topics
                        .entry(text.into())
                        .or_insert_with_key(|name| Topic::new(Arc::clone(name), seed))
                }
            };
            topic.used_at = self.shared.now;

            let mut rest = records;
            while let Some(record) = Encoded::take(&mut rest)
                && record.topic == name
            {
                let queued = Queued {
                    ticket: Ticket { sender, number },
                    target: record.target,
                    timestamp: record.timestamp.unwrap_or(timestamp),
                    body: record.body,
                };
                topic.push(queued, self.shared.partitioner);

                records = rest;
                number += 1;
            }
        }

        next.number = number;
    }

    /// Drops the records that their senders no longer wait for. Records that a broker may have received can
    /// still be stored.
    pub fn retain(&mut self, is_waiting: impl Fn(Ticket) -> bool) {
        self.retain_before(Ticket { sender: u64::MAX, number: u64::MAX }, is_waiting);
    }

    /// Like [`retain`](Self::retain), but keeps all records from `bound` on, and reads only the batches with
    /// an earlier one.
    pub fn retain_before(&mut self, bound: Ticket, is_waiting: impl Fn(Ticket) -> bool) {
        let interest = Interest { bound, is_waiting: &is_waiting };

        for topic in self.topics.values_mut() {
            topic.retain(interest, &mut self.shared);
        }
    }

    /// Takes the result of an [`Effect::LookUp`].
    pub fn looked_up(&mut self, topic: &str, leaders: Leaders) {
        if let Some(topic) = self.topics.get_mut(topic) {
            topic.looked_up(leaders, &mut self.shared);
        }
    }

    /// Takes a producer id and its epoch, or `None` if the cluster gives this client none.
    pub fn identified(&mut self, answer: Result<Option<(i64, i16)>, OutputProblem>) {
        let now = self.shared.now;

        self.shared.producer_id = match answer {
            Ok(Some((producer_id, epoch))) => ProducerId::Known(Sequence { producer_id, epoch, base: 0 }),
            Ok(None) => ProducerId::Absent { until: now + ID_REFUSAL_MS },
            Err(problem) => {
                for partition in self.topics.values_mut().flat_map(|topic| &mut topic.partitions) {
                    if partition.is_due(now) && partition.needs_producer_id() {
                        partition.fail(problem.clone(), &mut self.shared);
                    }
                }
                ProducerId::UNKNOWN
            }
        };
    }

    /// Takes the outcomes of the next batches of the broker's earliest unanswered round.
    pub fn answered(&mut self, broker: i32, outcomes: impl IntoIterator<Item = Outcome>) {
        let Some(rounds) = self.rounds.get_mut(&broker) else { return };
        let Some(round) = rounds.front_mut() else { return };

        for outcome in outcomes {
            let Some(key) = round.pop_front() else { break };
            if let Some(topic) = self.topics.get_mut(&key.topic) {
                topic.partitions[key.partition as usize].answered(outcome, &mut self.shared);
            }
        }

        if round.is_empty() {
            rounds.pop_front();
        }
    }

    /// Takes back the memory of a stored batch, because fresh memory costs page faults.
    pub fn recycle(&mut self, key: &TopicPartition, batch: Arc<Batch>) {
        if let Some(topic) = self.topics.get_mut(&key.topic)
            && let Some(partition) = topic.partitions.get_mut(key.partition as usize)
        {
            partition.recycle(Arc::into_inner(batch));
        }
    }

    /// Repeats all effects whose results are outstanding, because they will never arrive.
    pub fn restart(&mut self) {
        let lost = Outcome::Stale(OutputProblem::NoAnswer { why: "the writer was restarted".to_owned() });
        while let Some((&broker, _)) = self.rounds.iter().find(|(_, rounds)| !rounds.is_empty()) {
            self.answered(broker, std::iter::repeat(lost.clone()));
        }

        for topic in self.topics.values_mut() {
            topic.is_looking_up = false;
        }

        if matches!(self.shared.producer_id, ProducerId::Requested) && self.shared.transaction.is_none() {
            self.shared.producer_id = ProducerId::UNKNOWN;
        }
    }

    /// The batches that are not stored.
    pub fn batches(&self) -> impl Iterator<Item = &Batch> {
        self.topics.values().flat_map(Topic::batches)
    }

    /// The batches that are not stored, with their topics.
    pub fn by_topic(&self) -> impl Iterator<Item = (&Arc<str>, impl Iterator<Item = &Batch>)> {
        self.topics.iter().map(|(name, topic)| (name, topic.batches()))
    }

    /// Like [`by_topic`](Self::by_topic), without the partitions that have rejected a batch of the impatient
    /// sender in the last `period`.
    pub fn by_topic_unless_rejecting(
        &self,
        period: Duration,
    ) -> impl Iterator<Item = (&Arc<str>, impl Iterator<Item = &Batch>)> {
        let now = self.shared.now;
        let is_rejecting = move |partition: &Partition| {
            partition.rejected_at.is_some_and(|time| Duration::from_millis(now - time) < period)
        };

        self.topics.iter().map(move |(name, topic)| (name, topic.batches_except(is_rejecting)))
    }

    /// The number of rounds that the longest queue of a partition needs.
    pub fn depth(&self) -> usize {
        self.topics.values().map(Topic::depth).max().unwrap_or(0)
    }

    /// Drops a record that its topic has rejected, or has no partition for. Returns `false` if that is not
    /// so, or another attempt has begun.
    pub fn drop_rejected(&mut self, ticket: Ticket) -> bool {
        self.topics.values_mut().any(|topic| topic.drop_rejected(ticket))
    }

    /// Makes the next poll try all rejected records again.
    pub fn retry_rejected(&mut self) {
        for partition in self.topics.values_mut().flat_map(|topic| &mut topic.partitions) {
            partition.unpark_at = 0;
        }
    }

    /// Whether a topic in use has a message format that allows no idempotence.
    pub fn has_legacy_topic(&self) -> bool {
        self.topics.values().flat_map(|topic| &topic.partitions).any(|partition| partition.is_legacy)
    }

    /// Returns the effects of the inputs so far, and begins no request.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.shared.effects)
    }

    /// Returns what to do now, and when to call again if no input comes first.
    pub fn poll(&mut self) -> (Vec<Effect>, Option<u64>) {
        let shared = &mut self.shared;
        let next_poll = self.topics.values_mut().filter_map(|topic| topic.tick(shared)).min();

        let mut due: Vec<_> = self
            .topics
            .values_mut()
            .flat_map(|topic| &mut topic.partitions)
            .filter(|partition| partition.is_due(shared.now))
            .filter_map(|partition| Some(DuePartition { broker: partition.leader?, partition }))
            .collect();
        due.sort_by_key(|due| due.broker);

        for of_broker in due.chunk_by_mut(|one, other| one.broker == other.broker) {
            let broker = of_broker[0].broker;
            let rounds = self.rounds.entry(broker).or_default();

            while rounds.len() < IN_FLIGHT {
                self.round_number += 1;
                let batches = fill_round(of_broker, self.round_number, shared);
                if batches.is_empty() {
                    break;
                }

                rounds.push_back(batches.iter().map(|sending| sending.partition.clone()).collect());
                shared.effects.push(Effect::Produce { broker, batches });
            }
        }

        (self.take_effects(), next_poll)
    }
}

/// Takes at most one batch from each of a broker's partitions, and returns them in the order of their
/// partitions. Records above the limit of a request come last, because they may cost the connection.
///
/// The partitions that have waited longest are taken first, so that a full round does not always leave out
/// the same ones.
fn fill_round(of_broker: &mut [DuePartition<'_>], round_number: u64, shared: &mut Shared) -> Vec<Sending> {
    of_broker.sort_by_key(|due| due.partition.last_round);

    let mut batches = Vec::new();
    let mut bytes = 0;
    for DuePartition { broker, partition } in of_broker {
        if bytes >= ROUND_BYTES {
            break;
        }
        let Some(sending) = partition.send(*broker, shared) else { continue };

        bytes += sending.batch.bytes();
        partition.last_round = round_number;
        batches.push(sending);
    }

    let is_large = |sending: &Sending| shared.request_limit.is_exceeded_by(sending.batch.bytes());
    batches.sort_by(|one, other| (is_large(one), &one.partition).cmp(&(is_large(other), &other.partition)));
    batches
}

/// The part of a transactional producer.
impl Producer {
    /// Drops all records and sequences. The producer then writes only in transactions, once it is
    /// [identified](Self::identified).
    pub fn transactional(&mut self) {
        self.topics.clear();

        // The requests of an aborted transaction would use up the time of the next.
        self.shared.effects = vec![Effect::Disconnect];
        self.rounds.clear();

        self.shared.producer_id = ProducerId::Requested;
        self.shared.transaction = Some(TransactionPartitions::default());
    }

    /// Begins the next transaction of the same epoch.
    pub fn next_transaction(&mut self) {
        self.shared.transaction = Some(TransactionPartitions::default());
    }

    /// Whether the caller should begin a new epoch, in which the producer can forget its topics.
    ///
    /// Within an epoch, it must keep even a deleted topic, because the metadata may be stale. If it sent
    /// sequence 0 again, a leader that has stored sequence 0 would confirm the batch without storing it.
    pub fn has_too_many_idle_topics(&self) -> bool {
        let idle = self.topics.values().filter(|topic| self.shared.now >= topic.used_at + IDLE_TOPIC_MS);
        idle.count() > MAX_IDLE_TOPICS
    }

    /// The partitions that must be added to the transaction, in order.
    pub fn wanted(&self) -> Vec<TopicPartition> {
        self.shared.transaction.iter().flat_map(|transaction| &transaction.wanted).cloned().collect()
    }

    /// Takes the result of adding a partition to the transaction.
    pub fn added(&mut self, key: TopicPartition, result: Result<(), OutputProblem>) {
        let Some(transaction) = &mut self.shared.transaction else { return };
        let Some(topic) = self.topics.get_mut(&key.topic) else { return };
        transaction.wanted.remove(&key);

        match result {
            Ok(()) => {
                transaction.added.insert(key);
            }
            Err(problem) => {
                if let Some(partition) = topic.partitions.get_mut(key.partition as usize) {
                    partition.fail(problem, &mut self.shared);
                }
            }
        }
    }
}
