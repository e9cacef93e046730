//! The producer as a pure machine: it routes records, batches them, numbers the batches and decides every retry. The
//! caller performs its [`Effect`]s and reports their results. Times are milliseconds on a monotonic clock.
//!
//! # Rules
//! * A record is retried until it is stored or its sender stops waiting ([`Producer::retain`]).
//! * The records of one sender reach each partition in order. A rejected record delays only its own sender.
//! * A batch with an unknown outcome is sent again unchanged, so that the broker recognises it. A broker remembers five
//!   batches per producer and partition, so no more are ever unconfirmed.
//! * Batches change only under a new epoch, which begins at sequence 0. Brokers keep the epoch per partition, and accept
//!   a higher one from any producer without a transactional id (KIP-360). If a broker refuses that, a new producer id
//!   replaces each new epoch.
//! * A partition whose leader refuses compression gets its batches without it.
//! * Without a producer id, a partition has one batch in flight: a retry can duplicate records, but none overtakes another.
//! * A [transactional](Producer::transactional) producer gets its epochs from the caller, and writes to a partition only
//!   once that was added to the transaction. Where it would need a new epoch, it reports a failure, and the caller aborts.

mod batch;
pub(crate) mod letter_fields;
#[cfg(test)]
mod model;
mod outgoing;
pub mod pace;
mod partition;
mod problem;
#[cfg(test)]
mod tests;
mod topic;
pub mod transaction;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use batch::Queued;
pub use batch::{Batch, RecordSet, TRACE_HEADERS};
use outgoing::Encoded;
pub use outgoing::{IntoField, Outgoing, TOPIC_NAME_RULE, is_topic_name};
pub use problem::OutputProblem;
use topic::Topic;

use crate::kafka::records::Sequence;
use crate::{Compression, Partitioner, TopicPartition};

/// A larger record could overflow the lengths of the protocol.
pub const LARGEST_RECORD: usize = 1 << 30;
/// The most unanswered requests per broker, and unconfirmed batches per partition.
const IN_FLIGHT: usize = 5;
/// The default and largest size of a batch before compression: half of what brokers and consumers accept by default.
pub const BATCH_BYTES: usize = 512 << 10;
/// A request takes no further batch at this size.
const REQUEST_BYTES: usize = 4 << 20;
const LONGEST_BACKOFF_MS: u64 = 2_000;
/// How long a refusal of a producer id is believed.
const REFUSED_MS: u64 = 60_000;

/// Identifies a record to whoever sent it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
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
}

/// What became of a batch.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// All in-sync replicas have the batch, at this offset if the broker named it.
    Stored(Option<i64>),
    Failed(OutputProblem),
    /// A failure that healthy brokers cause too, such as closing an idle connection. The first needs no backoff.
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
    /// Send a request after the broker's earlier ones, for [`Producer::answered`].
    Produce {
        broker: i32,
        batches: Vec<Sending>,
    },
    Stored {
        batch: Arc<Batch>,
        partition: TopicPartition,
        offset: Option<i64>,
    },
    /// An attempt has failed and will be repeated. `tickets` has the affected records, in order for each sender.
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

#[derive(Clone, Copy)]
enum Identity {
    Requested,
    /// The sequence with which a partition begins.
    Known(Sequence),
    /// Partitions do without a producer id until this time.
    Absent {
        until: u64,
    },
}

/// What the topics and partitions of a producer share.
struct Shared {
    now: u64,
    partitioner: Partitioner,
    codec: Compression,
    /// The size of a full batch.
    batch_bytes: usize,
    /// No broker has refused an epoch that the producer has chosen itself.
    raises_epochs: bool,
    first_backoff_ms: u64,
    identity: Identity,
    effects: Vec<Effect>,
    /// `None` without transactions.
    transaction: Option<Enlisted>,
}

/// The partitions of the current transaction.
#[derive(Default)]
struct Enlisted {
    added: BTreeSet<TopicPartition>,
    /// The partitions whose batches wait until they are added.
    wanted: BTreeSet<TopicPartition>,
}

impl Shared {
    /// The first sequence of a partition, if it can have one. Returns `None` while the partition must wait for that.
    fn first_sequence(&mut self) -> Option<Option<Sequence>> {
        match self.identity {
            Identity::Known(first) => return Some(Some(first)),
            Identity::Absent { until } if self.now < until => return Some(None),
            Identity::Absent { .. } => self.effects.push(Effect::Identify),
            Identity::Requested => {}
        }
        self.identity = Identity::Requested;
        None
    }

    /// Must be called whenever a partition forgets its sequence, or the broker would drop its next batch as a duplicate.
    fn next_epoch(&mut self) {
        match &mut self.identity {
            _ if self.transaction.is_some() => {}
            Identity::Known(first) if self.raises_epochs && first.epoch < i16::MAX - 1 => first.epoch += 1,
            Identity::Known(_) => self.forget_producer(),
            _ => {}
        }
    }

    fn forget_producer(&mut self) {
        if !matches!(self.identity, Identity::Requested) && self.transaction.is_none() {
            self.identity = Identity::Absent { until: 0 };
        }
    }
}

#[derive(Default)]
struct Backoff {
    failures: u32,
    until: u64,
}

impl Backoff {
    fn failed(&mut self, Shared { now, first_backoff_ms: first, .. }: &Shared) {
        self.until = now + (first << self.failures.min(16)).min(LONGEST_BACKOFF_MS).max(*first);
        self.failures = self.failures.saturating_add(1);
    }
}

/// The records that are not stored yet. See the [module documentation](self).
pub struct Producer {
    shared: Shared,
    topics: BTreeMap<Arc<str>, Topic>,
    /// For each broker, the partitions of its unanswered requests.
    requests: BTreeMap<i32, VecDeque<Vec<TopicPartition>>>,
    turns: u64,
}

impl Producer {
    pub fn new(partitioner: Partitioner, codec: Compression, first_backoff_ms: u64) -> Self {
        let identity = Identity::Absent { until: 0 };
        let shared = Shared {
            now: 0,
            partitioner,
            codec,
            batch_bytes: BATCH_BYTES,
            raises_epochs: true,
            first_backoff_ms,
            identity,
            effects: Vec::new(),
            transaction: None,
        };
        Self { shared, topics: BTreeMap::new(), requests: BTreeMap::new(), turns: 0 }
    }

    /// Limits a batch to `bytes` before compression, unless it has only one record.
    pub fn with_batch_bytes(mut self, bytes: usize) -> Self {
        self.shared.batch_bytes = bytes.min(BATCH_BYTES);
        self
    }

    /// Advances the clock. Call this before the inputs of each event.
    pub fn set_time(&mut self, now: u64) {
        let topics = self.topics.len();
        self.shared.now = now;
        self.topics.retain(|_, topic| self.shared.transaction.is_some() || !topic.is_idle(now));
        if self.topics.len() < topics {
            self.shared.next_epoch();
        }
    }

    /// Queues [encoded](Outgoing::encode) records, whose tickets count up from `next`. `timestamp` is their default.
    pub fn push(&mut self, next: &mut Ticket, mut records: &[u8], timestamp: i64) {
        // a ticket that is reloaded from memory would make each record wait for the copy of the previous one
        let Ticket { sender, mut number } = *next;
        while let Some(Encoded { topic: name, .. }) = Encoded::take(&mut { records }) {
            let text = String::from_utf8_lossy(name);
            let topic = match self.topics.get_mut(&*text) {
                Some(topic) => topic,
                // the time makes processes begin at different partitions
                None => self
                    .topics
                    .entry(text.into())
                    .or_insert_with_key(|it| Topic::new(Arc::clone(it), timestamp as u16)),
            };
            let mut rest = records;
            while let Some(Encoded { topic: its, target, timestamp: own, body }) = Encoded::take(&mut rest)
                && its == name
            {
                let (ticket, timestamp) = (Ticket { sender, number }, own.unwrap_or(timestamp));
                topic.push(Queued { ticket, target, timestamp, body }, self.shared.partitioner);
                (records, number) = (rest, number + 1);
            }
        }
        next.number = number;
    }

    /// Drops the records that their senders no longer wait for. Records that a broker may have received can still be stored.
    pub fn retain(&mut self, is_waiting: impl Fn(Ticket) -> bool) {
        self.retain_before(Ticket { sender: u64::MAX, number: u64::MAX }, is_waiting);
    }

    /// Like [`retain`](Self::retain), but keeps all records from `bound` on, and reads only the batches with an earlier one.
    pub fn retain_before(&mut self, bound: Ticket, is_waiting: impl Fn(Ticket) -> bool) {
        let interest = Interest { bound, is_waiting: &is_waiting };

        for topic in self.topics.values_mut() {
            topic.retain(interest, &mut self.shared);
        }
    }

    pub fn looked_up(&mut self, topic: &str, leaders: Leaders) {
        if let Some(topic) = self.topics.get_mut(topic) {
            topic.looked_up(leaders, &mut self.shared);
        }
    }

    /// Takes a producer id and its epoch, or `None` if the cluster gives this client none.
    pub fn identified(&mut self, identity: Result<Option<(i64, i16)>, OutputProblem>) {
        let now = self.shared.now;
        self.shared.identity = match identity {
            Ok(Some((producer_id, epoch))) => Identity::Known(Sequence { producer_id, epoch, base: 0 }),
            Ok(None) => Identity::Absent { until: now + REFUSED_MS },
            Err(problem) => {
                let partitions = self.topics.values_mut().flat_map(|it| &mut it.partitions);
                for partition in partitions.filter(|it| it.is_due(now) && it.needs_producer()) {
                    partition.fail(problem.clone(), &mut self.shared);
                }
                Identity::Absent { until: 0 }
            }
        };
    }

    /// Takes the outcome of each batch of the broker's earliest unanswered request.
    pub fn answered(&mut self, broker: i32, outcomes: impl IntoIterator<Item = Outcome>) {
        let request = self.requests.get_mut(&broker).and_then(VecDeque::pop_front).unwrap_or_default();
        for (key, outcome) in request.into_iter().zip(outcomes) {
            if let Some(topic) = self.topics.get_mut(&key.topic) {
                topic.partitions[key.partition as usize].answered(outcome, &mut self.shared);
            }
        }
    }

    /// Takes back the memory of a stored batch, because fresh memory costs page faults.
    pub fn recycle(&mut self, key: &TopicPartition, batch: Arc<Batch>) {
        let topic = self.topics.get_mut(&key.topic);
        if let Some(partition) = topic.and_then(|it| it.partitions.get_mut(key.partition as usize)) {
            partition.recycle(Arc::into_inner(batch));
        }
    }

    /// Repeats all effects whose results are outstanding, because they will never arrive.
    pub fn restart(&mut self) {
        let lost = Outcome::Stale(OutputProblem::NoAnswer { why: "the writer was restarted".to_owned() });
        while let Some((&broker, _)) = self.requests.iter().find(|(_, requests)| !requests.is_empty()) {
            self.answered(broker, std::iter::repeat(lost.clone()));
        }
        self.topics.values_mut().for_each(|topic| topic.is_looking_up = false);
        if let (Identity::Requested, None) = (self.shared.identity, &self.shared.transaction) {
            self.shared.identity = Identity::Absent { until: 0 };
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

    /// The number of requests that the longest queue of a partition needs.
    pub fn depth(&self) -> usize {
        self.topics.values().map(Topic::depth).max().unwrap_or(0)
    }

    /// Drops a record that its topic has rejected, or has no partition for. Returns `false` if that is not so, or another
    /// attempt has begun.
    pub fn drop_rejected(&mut self, ticket: Ticket) -> bool {
        self.topics.values_mut().any(|topic| topic.drop_rejected(ticket))
    }

    /// Makes the next poll try all rejected records again.
    pub fn retry_rejected(&mut self) {
        self.topics.values_mut().flat_map(|it| &mut it.partitions).for_each(|it| it.unpark_at = 0);
    }

    /// Whether a topic in use has a message format that allows no idempotence.
    pub fn has_legacy_topic(&self) -> bool {
        self.topics.values().flat_map(|it| &it.partitions).any(|it| it.is_legacy)
    }

    /// Returns the effects of the inputs so far, and begins no request.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.shared.effects)
    }

    /// Returns what to do now, and when to call again if no input comes first.
    pub fn poll(&mut self) -> (Vec<Effect>, Option<u64>) {
        let shared = &mut self.shared;
        let next = self.topics.values_mut().filter_map(|topic| topic.tick(shared)).min();
        let partitions =
            self.topics.values_mut().flat_map(|it| &mut it.partitions).filter(|it| it.is_due(shared.now));
        let mut due: Vec<_> = partitions.filter_map(|it| Some((it.leader?, it))).collect();
        due.sort_by_key(|(broker, _)| *broker);
        for led in due.chunk_by_mut(|one, other| one.0 == other.0) {
            let broker = led[0].0;
            let requests = self.requests.entry(broker).or_default();
            while requests.len() < IN_FLIGHT {
                let (mut batches, mut bytes) = (Vec::new(), 0);
                self.turns += 1;
                led.sort_by_key(|(_, partition)| partition.turn);
                for (_, partition) in &mut *led {
                    if bytes < REQUEST_BYTES
                        && let Some(sending) = partition.send(broker, shared)
                    {
                        (bytes, partition.turn) = (bytes + sending.batch.bytes(), self.turns);
                        batches.push(sending);
                    }
                }
                if batches.is_empty() {
                    break;
                }
                batches.sort_by(|one, other| one.partition.cmp(&other.partition));
                requests.push_back(batches.iter().map(|it| it.partition.clone()).collect());
                shared.effects.push(Effect::Produce { broker, batches });
            }
        }
        (self.take_effects(), next)
    }
}

/// The part of a transactional producer.
impl Producer {
    /// Drops all records and sequences. The producer then writes only in transactions, once it is
    /// [identified](Self::identified).
    pub fn transactional(&mut self) {
        self.topics.clear();
        // the requests of an aborted transaction would use up the time of the next
        self.shared.effects = vec![Effect::Disconnect];
        self.requests.clear();
        (self.shared.identity, self.shared.transaction) = (Identity::Requested, Some(Enlisted::default()));
    }

    /// Begins the next transaction of the same epoch.
    pub fn next_transaction(&mut self) {
        self.shared.transaction = Some(Enlisted::default());
    }

    /// The partitions that must be added to the transaction, in order.
    pub fn wanted(&self) -> Vec<TopicPartition> {
        self.shared.transaction.iter().flat_map(|it| &it.wanted).cloned().collect()
    }

    /// Takes the result of adding a partition to the transaction.
    pub fn added(&mut self, key: TopicPartition, result: Result<(), OutputProblem>) {
        let (Some(enlisted), Some(topic)) = (&mut self.shared.transaction, self.topics.get_mut(&key.topic))
        else {
            return;
        };
        enlisted.wanted.remove(&key);
        match (result, topic.partitions.get_mut(key.partition as usize)) {
            (Ok(()), _) => _ = enlisted.added.insert(key),
            (Err(problem), Some(partition)) => partition.fail(problem, &mut self.shared),
            (Err(_), None) => {}
        }
    }
}
