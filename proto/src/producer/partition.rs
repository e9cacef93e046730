//! The batches of one partition: their order, their sequence numbers and their retries.
//!
//! ```text
//! push ──▶ unsent ── send ──▶ window (at most 5) ── stored ──▶ gone
//!           ▲  ▲                 │    │    ▲ │
//!           │  └── restart ──────┘    │    └─┘ failed: sent again unchanged
//!           └── after 5 s ── parked ◀─┘ one record is rejected
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::batch::{Batch, Batches, Queued};
use super::{Backoff, Effect, IN_FLIGHT, Interest, Outcome, OutputProblem, Sending, Shared, Ticket};
use crate::kafka::error_code::ErrorCode;
use crate::kafka::records::Sequence;
use crate::{Compression, TopicPartition};

/// How long after a stored batch the leader is trusted to remember the producer.
const REMEMBERED_MS: u64 = 10_000;
/// The time between attempts at a rejected record.
const PARKED_MS: u64 = 5_000;

pub(super) struct Partition {
    key: TopicPartition,
    /// `None` after a failure, until the next lookup.
    pub(super) leader: Option<i32>,
    pub(super) backoff: Backoff,
    unsent: Batches,
    /// The batches that were sent, from the first that is not stored.
    window: VecDeque<Sent>,
    /// By sender, a rejected record and those that must follow it.
    parked: BTreeMap<u64, Batches>,
    pub(super) unpark_at: u64,
    /// The sequence of the next new batch; `None` before the first of an epoch, and without idempotence.
    next: Option<Sequence>,
    /// Until when batches may overlap. A broker accepts any sequence from a producer that it does not know, so a second
    /// batch could overtake a first one that failed.
    known_until: u64,
    /// The failure for which the window is taken back, once none of it is in flight.
    restart: Option<OutputProblem>,
    batch_bytes: usize,
    /// The topic's message format has neither sequences nor headers.
    pub(super) is_legacy: bool,
    has_sequences: bool,
    compressing: Compressing,
    /// Each of these remedies is tried once between two successes without a backoff or a report.
    has_retried_at_once: bool,
    has_changed_id: bool,
    /// The partition's place in the order of sending.
    pub(super) turn: u64,
}

/// What is known of the leader's support for compression.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Compressing {
    Accepted,
    /// The leader has refused a compressed batch, and has yet to store an uncompressed one.
    Suspected,
    Refused,
}

struct Sent {
    batch: Arc<Batch>,
    sequence: Option<Sequence>,
    state: State,
    /// An earlier attempt may have appended the batch.
    is_in_doubt: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Waiting,
    InFlight { broker: i32 },
    Stored,
}

impl Partition {
    pub(super) fn new(key: TopicPartition, batch_bytes: usize) -> Self {
        Self {
            key,
            leader: None,
            backoff: Backoff::default(),
            unsent: Batches::default(),
            window: VecDeque::new(),
            parked: BTreeMap::new(),
            unpark_at: 0,
            next: None,
            known_until: 0,
            restart: None,
            batch_bytes,
            is_legacy: false,
            has_sequences: false,
            compressing: Compressing::Accepted,
            has_retried_at_once: false,
            has_changed_id: false,
            turn: 0,
        }
    }

    #[inline(always)]
    pub(super) fn push(&mut self, record: Queued<'_>) {
        self.parked.get_mut(&record.ticket.sender).unwrap_or(&mut self.unsent).push(record, self.batch_bytes);
    }

    /// Keeps a stored batch's memory for the next one, unless the partition is idle.
    pub(super) fn recycle(&mut self, batch: Option<Batch>) {
        self.unsent.spare = batch.filter(|_| self.has_work());
    }

    /// Whether any record is unsent or unconfirmed, other than parked ones.
    pub(super) fn has_work(&self) -> bool {
        !self.window.is_empty() || !self.unsent.queue.is_empty()
    }

    /// The batches that are not stored.
    pub(super) fn batches(&self) -> impl Iterator<Item = &Batch> {
        let sent = self.window.iter().filter(|it| it.state != State::Stored).map(|it| &*it.batch);
        sent.chain(&self.unsent.queue).chain(self.parked.values().flat_map(|it| &it.queue))
    }

    pub(super) fn is_due(&self, now: u64) -> bool {
        self.has_work() && self.backoff.until <= now
    }

    /// The broker that has yet to answer for a batch.
    pub(super) fn awaited(&self) -> Option<i32> {
        self.window
            .iter()
            .find_map(|it| if let State::InFlight { broker } = it.state { Some(broker) } else { None })
    }

    /// Whether the next batch is the first of an epoch.
    pub(super) fn needs_producer(&self) -> bool {
        self.next.is_none() && self.window.is_empty() && !self.is_legacy
    }

    /// Queues the parked records again when that is due. Returns the times at which a wait of this partition ends.
    pub(super) fn tick(&mut self, now: u64) -> [u64; 2] {
        if self.unpark_at <= now && !self.parked.is_empty() {
            self.unsent.queue.extend(std::mem::take(&mut self.parked).into_values().flat_map(|it| it.queue));
        }
        [self.backoff.until, self.unpark_at]
    }

    /// Takes the next batch that may be sent to the leader, `broker`.
    pub(super) fn send(&mut self, broker: i32, shared: &mut Shared) -> Option<Sending> {
        if self.awaited().is_some_and(|it| it != broker || self.known_until <= shared.now) {
            return None;
        }
        if let Some(enlisted) = shared.transaction.as_mut().filter(|it| !it.added.contains(&self.key)) {
            enlisted.wanted.insert(self.key.clone());
            return None;
        }
        if self.window.iter().all(|it| it.state != State::Waiting) && self.window.len() < IN_FLIGHT {
            if self.needs_producer() {
                self.next = shared.first_sequence()?;
            }
            let (batch, sequence) = (Arc::new(self.unsent.pop()?), self.next);
            self.next = sequence.map(|it| it.after(batch.tickets().len()));
            self.window.push_back(Sent { batch, sequence, state: State::Waiting, is_in_doubt: false });
        }
        let sent = self.window.iter_mut().find(|it| it.state == State::Waiting)?;
        sent.state = State::InFlight { broker };
        let (partition, batch) = (self.key.clone(), Arc::clone(&sent.batch));
        let is_compressed = self.compressing == Compressing::Accepted;
        let codec = if is_compressed { batch.codec(shared.codec) } else { Compression::None };
        Some(Sending {
            partition,
            batch,
            codec,
            sequence: sent.sequence,
            is_legacy: self.is_legacy,
            has_sequences: self.has_sequences,
        })
    }

    /// Applies the outcome of the earliest batch in flight.
    pub(super) fn answered(&mut self, outcome: Outcome, shared: &mut Shared) {
        let Some(at) = self.window.iter().position(|it| matches!(it.state, State::InFlight { .. })) else {
            return;
        };
        let (sent, is_stale) = (&mut self.window[at], matches!(outcome, Outcome::Stale(_)));
        match outcome {
            Outcome::Stored(offset) => {
                (sent.state, self.has_sequences) = (State::Stored, sent.sequence.is_some());
                let (partition, batch) = (self.key.clone(), Arc::clone(&sent.batch));
                shared.effects.push(Effect::Stored { batch, partition, offset });
                if at == 0 {
                    if self.compressing == Compressing::Suspected {
                        self.compressing = Compressing::Refused;
                        shared.effects.push(Effect::Uncompressed(Arc::clone(&self.key.topic)));
                    }
                    self.known_until = sent.sequence.map_or(0, |_| shared.now + REMEMBERED_MS);
                    self.backoff = Backoff::default();
                    (self.has_retried_at_once, self.has_changed_id) = (false, false);
                    self.window
                        .drain(..self.window.iter().take_while(|it| it.state == State::Stored).count());
                }
            }
            Outcome::Stale(problem) | Outcome::Failed(problem) => {
                (sent.state, self.known_until) = (State::Waiting, 0);
                if problem.leaves_doubt() && !std::mem::replace(&mut sent.is_in_doubt, true) {
                    shared.effects.push(Effect::InDoubt(Arc::clone(&sent.batch)));
                }
                // a later batch fails because of the first, and is simply sent after it
                if at == 0 && (!is_stale || std::mem::replace(&mut self.has_retried_at_once, true)) {
                    self.first_failed(problem, shared);
                }
            }
        }
        if self.awaited().is_none()
            && let Some(problem) = self.restart.take()
        {
            self.take_back(shared);
            if problem.is_of_record() {
                self.isolate(problem, shared);
            }
        }
    }

    fn first_failed(&mut self, problem: OutputProblem, shared: &mut Shared) {
        use ErrorCode::*;
        let (OutputProblem::Refused { error, .. } | OutputProblem::NotAuthorized { error }) = problem else {
            return match problem.is_of_record() {
                true => self.restart = Some(problem),
                false => self.fail(problem, shared),
            };
        };
        let was_compressed = self.compressing == Compressing::Accepted
            && self.window[0].batch.codec(shared.codec) != Compression::None;
        match error {
            UnsupportedForMessageFormat | UnsupportedCompressionType if was_compressed => {
                return self.compressing = Compressing::Suspected;
            }
            UnsupportedForMessageFormat | UnsupportedCompressionType
                if self.compressing == Compressing::Suspected =>
            {
                self.compressing = Compressing::Accepted;
            }
            _ => {}
        }
        let begins_own_epoch = self.window[0].sequence.is_some_and(|it| it.epoch > 0 && it.base == 0);
        match error {
            _ if shared.transaction.is_some() => {}
            UnsupportedForMessageFormat if !self.is_legacy => {
                (self.is_legacy, self.restart) = (true, Some(problem));
                return;
            }
            // the leader has lost what it knew of the producer
            OutOfOrderSequenceNumber | UnknownProducerId if !begins_own_epoch => {
                self.restart = Some(problem.clone());
            }
            OutOfOrderSequenceNumber
            | UnknownProducerId
            | InvalidProducerEpoch
            | ProducerFenced
            | InvalidProducerIdMapping => {
                (self.restart, shared.raises_epochs) = (Some(problem.clone()), false);
                if !std::mem::replace(&mut self.has_changed_id, true) {
                    return;
                }
            }
            ClusterAuthorizationFailed => {
                self.restart = Some(problem.clone());
                shared.forget_producer();
            }
            // the grant of this ACL may also allow a producer id
            TopicAuthorizationFailed if self.next.is_none() => {
                self.restart = Some(problem.clone());
                shared.forget_producer();
            }
            _ => {}
        }
        self.fail(problem, shared);
    }

    /// Reports a failure to all senders, and backs off before a new lookup.
    pub(super) fn fail(&mut self, problem: OutputProblem, shared: &mut Shared) {
        let tickets = self.batches().flat_map(Batch::tickets).collect();
        shared.effects.push(Effect::Failed { topic: Arc::clone(&self.key.topic), tickets, problem });
        self.leader = None;
        self.backoff.failed(shared);
    }

    /// Returns the window to the unsent batches, which may then change: they get the sequences of a new epoch. A
    /// transaction has only one epoch, so it uses the sequences again, unless a broker may have seen them.
    fn take_back(&mut self, shared: &mut Shared) {
        let first = self.window.front().and_then(|it| it.sequence).filter(|_| shared.transaction.is_some());
        if first.is_some() && self.window.iter().any(|it| it.is_in_doubt || it.state == State::Stored) {
            self.fail(OutputProblem::refused("the leader", ErrorCode::OutOfOrderSequenceNumber), shared);
        }
        for sent in self.window.drain(..).rev().filter(|it| it.state != State::Stored) {
            self.unsent.queue.push_front(Arc::unwrap_or_clone(sent.batch));
        }
        (self.next, self.known_until) = (first, 0);
        shared.next_epoch();
    }

    /// Halves the first batch, which the leader has rejected, or parks it if it has one record.
    fn isolate(&mut self, problem: OutputProblem, shared: &mut Shared) {
        let Some(batch) = self.unsent.queue.pop_front() else { return };
        let tickets: Vec<_> = batch.tickets().collect();
        if let [ticket] = tickets[..] {
            if matches!(problem, OutputProblem::TooLarge { .. })
                && (batch.is_letter() || shared.transaction.is_some())
                && let Some(smaller) = batch.smaller()
            {
                return self.unsent.queue.push_front(smaller.closed());
            }
            self.parked.entry(ticket.sender).or_default().queue.push_back(batch.closed());
            if self.unpark_at <= shared.now {
                self.unpark_at = shared.now + PARKED_MS;
            }
            shared.effects.push(Effect::Failed { topic: Arc::clone(&self.key.topic), tickets, problem });
            // the topic may have another format by the next attempt
            self.is_legacy = false;
            return self.park_followers(ticket.sender);
        } else if let OutputProblem::TooLarge { .. } = problem {
            self.batch_bytes = self.batch_bytes.min(batch.bytes() / 2);
            self.unsent.queue.push_front(batch);
        } else {
            let mut halves = [Batches::default(), Batches::default()];
            batch
                .records()
                .enumerate()
                .for_each(|(at, it)| halves[at * 2 / tickets.len()].push(it, usize::MAX));
            return halves
                .into_iter()
                .flat_map(|it| it.queue)
                .rev()
                .for_each(|it| self.unsent.queue.push_front(it));
        }
        std::mem::take(&mut self.unsent).rebuild(|_, record| self.push(record));
    }

    /// Moves a sender's unsent records behind its rejected one. The halves of earlier rejections stay apart, so that a run of
    /// rejected records costs two requests each.
    fn park_followers(&mut self, sender: u64) {
        for batch in std::mem::take(&mut self.unsent.queue) {
            if batch.tickets().all(|it| it.sender == sender) {
                self.parked.entry(sender).or_default().queue.push_back(batch);
            } else {
                batch.records().for_each(|record| self.push(record));
            }
        }
    }

    pub(super) fn drop_rejected(&mut self, ticket: Ticket) -> bool {
        let is_rejected = self.parked.get(&ticket.sender).and_then(first_of) == Some(ticket);
        if is_rejected && let Some(parked) = self.parked.remove(&ticket.sender) {
            self.unsent.queue.extend(parked.queue.into_iter().skip(1));
        }
        is_rejected
    }

    /// Drops the records that nobody waits for, except where that could duplicate another record.
    pub(super) fn retain(&mut self, interest: Interest<'_>, shared: &mut Shared) {
        let is_waiting = |ticket| interest.includes(ticket);
        let has = |sent: &Sent, waiting| sent.batch.tickets().any(|it| is_waiting(it) == waiting);
        let may_change = |sent: &Sent| !sent.is_in_doubt || !has(sent, true);
        if self.awaited().is_none()
            && self.window.iter().any(|it| has(it, false))
            && self.window.iter().all(may_change)
        {
            self.take_back(shared);
        }
        for ticket in Vec::from_iter(self.parked.values().filter_map(first_of).filter(|it| !is_waiting(*it)))
        {
            self.drop_rejected(ticket);
        }
        self.parked.values_mut().for_each(|parked| parked.retain(interest));
        self.unsent.retain(interest);
        if !self.has_work() {
            self.backoff = Backoff::default();
        }
    }

    /// The records of a partition that no longer exists.
    pub(super) fn into_batches(mut self, shared: &mut Shared) -> Batches {
        self.take_back(shared);
        self.tick(u64::MAX);
        self.unsent
    }
}

fn first_of(batches: &Batches) -> Option<Ticket> {
    batches.queue.front()?.tickets().next()
}
