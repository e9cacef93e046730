//! The batches of one partition: their order, their sequence numbers and their retries.
//!
//! ```text
//! push ──▶ unsent ── send ──▶ window (at most 5) ── stored ──▶ gone
//!           ▲  ▲                 │    │    ▲ │
//!           │  └── take back ────┘    │    └─┘ failed: sent again unchanged
//!           └── after 5 s ── parked ◀─┘ one record is rejected
//! ```
//!
//! The *window* holds the batches that have been sent. To *take it back* is to return them to the unsent
//! ones, where they may change. A rejected record is *parked* with the later ones of its sender, so that
//! other senders can go on.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::batch::{Batch, Batches, Queued};
use super::rejections::{self, Dropped, Sorted};
use super::{
    Backoff, Effect, FirstSequence, IN_FLIGHT, Interest, Outcome, OutputProblem, Sending, Shared, Ticket,
};
use crate::kafka::error_code::ErrorCode;
use crate::kafka::records::Sequence;
use crate::{Compression, TopicPartition};

/// How long after a stored batch the leader is trusted to remember the producer.
const PRODUCER_REMEMBERED_MS: u64 = 10_000;
/// The time between attempts at a rejected record.
const PARKED_RETRY_MS: u64 = 5_000;

/// The unstored records of one partition.
pub(super) struct Partition {
    key: TopicPartition,
    /// `None` after a failure, until the next lookup.
    pub(super) leader: Option<i32>,
    pub(super) backoff: Backoff,
    unsent: Batches,
    /// The batches that were sent, from the first that is not stored.
    window: VecDeque<SentBatch>,
    /// By sender, a rejected record and those that must follow it.
    parked: BTreeMap<u64, Batches>,
    /// When the parked records are tried again.
    pub(super) unpark_at: u64,
    /// The sequence of the next new batch; `None` before the first of an epoch, and without idempotence.
    next_sequence: Option<Sequence>,
    /// Until when several batches may be in flight, because the leader is trusted to know the producer.
    ///
    /// A broker accepts any sequence from a producer that it does not know. If the batch at sequence 0
    /// failed, it would store the one at sequence 10 ahead of it.
    pipelines_until: u64,
    /// The failure for which the window is taken back, once none of it is in flight.
    take_back_cause: Option<OutputProblem>,
    /// The invalid records of the window's first batch that the leader has named, by their indexes.
    named_records: BTreeMap<usize, OutputProblem>,
    /// The last record that was rejected alone had no key, and that may have been the cause.
    may_need_keys: bool,
    /// When the leader last rejected a batch with records of the impatient sender.
    pub(super) rejected_at: Option<u64>,
    /// The size of a full batch. It shrinks when the leader refuses a batch of several records as too large.
    batch_bytes: usize,
    /// The topic's message format has neither sequences nor headers.
    pub(super) is_legacy: bool,
    /// The last stored batch had a sequence.
    has_sequences: bool,
    compression: CompressionSupport,
    /// Since the last success, a [stale](Outcome::Stale) failure was retried without a backoff or a report.
    has_retried_at_once: bool,
    /// Since the last success, the producer id was replaced without a backoff or a report.
    has_changed_id: bool,
    /// The number of the last round that had a batch of this partition.
    pub(super) last_round: u64,
}

/// What is known of the leader's support for compression.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CompressionSupport {
    Accepted,
    /// The leader has refused a compressed batch, and has yet to store an uncompressed one.
    Suspected,
    Refused,
}

/// A batch of the window. It must not change, because the broker may know it by its sequence.
struct SentBatch {
    batch: Arc<Batch>,
    sequence: Option<Sequence>,
    state: BatchState,
    /// An earlier attempt may have appended the batch.
    is_in_doubt: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BatchState {
    /// The batch is to be sent, for the first time or again.
    Waiting,
    InFlight {
        broker: i32,
    },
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
            next_sequence: None,
            pipelines_until: 0,
            take_back_cause: None,
            named_records: BTreeMap::new(),
            may_need_keys: false,
            rejected_at: None,
            batch_bytes,
            is_legacy: false,
            has_sequences: false,
            compression: CompressionSupport::Accepted,
            has_retried_at_once: false,
            has_changed_id: false,
            last_round: 0,
        }
    }

    #[inline(always)]
    pub(super) fn push(&mut self, record: Queued<'_>) {
        // A record must not overtake a rejected one of the same sender.
        let batches = self.parked.get_mut(&record.ticket.sender).unwrap_or(&mut self.unsent);
        batches.push(record, self.batch_bytes);
    }

    /// Keeps a stored batch's memory for the next one, unless the partition is idle.
    pub(super) fn recycle(&mut self, batch: Option<Batch>) {
        self.unsent.spare = if self.has_work() { batch } else { None };
    }

    /// Whether any record is unsent or unconfirmed, other than parked ones.
    pub(super) fn has_work(&self) -> bool {
        !self.window.is_empty() || !self.unsent.queue.is_empty()
    }

    /// The batches that are not stored.
    pub(super) fn batches(&self) -> impl Iterator<Item = &Batch> {
        let unconfirmed =
            self.window.iter().filter(|sent| sent.state != BatchState::Stored).map(|sent| &*sent.batch);
        let parked = self.parked.values().flat_map(|batches| &batches.queue);
        unconfirmed.chain(&self.unsent.queue).chain(parked)
    }

    pub(super) fn is_due(&self, now: u64) -> bool {
        self.has_work() && self.backoff.until <= now
    }

    /// The broker that has yet to answer for a batch.
    pub(super) fn awaited_broker(&self) -> Option<i32> {
        self.window.iter().find_map(|sent| match sent.state {
            BatchState::InFlight { broker } => Some(broker),
            BatchState::Waiting | BatchState::Stored => None,
        })
    }

    /// Whether the next batch is the first of an epoch.
    pub(super) fn needs_producer_id(&self) -> bool {
        self.next_sequence.is_none() && self.window.is_empty() && !self.is_legacy
    }

    /// Queues the parked records again when that is due. Returns the times at which a wait of this partition
    /// ends.
    pub(super) fn tick(&mut self, now: u64) -> [u64; 2] {
        if self.unpark_at <= now && !self.parked.is_empty() {
            let parked = std::mem::take(&mut self.parked);
            self.unsent.queue.extend(parked.into_values().flat_map(|batches| batches.queue));
        }

        [self.backoff.until, self.unpark_at]
    }

    /// Takes the next batch that may be sent to the leader, `broker`.
    pub(super) fn send(&mut self, broker: i32, shared: &mut Shared) -> Option<Sending> {
        // A batch may follow one in flight only to the same broker, and only while that broker checks their
        // order.
        if self
            .awaited_broker()
            .is_some_and(|awaited| awaited != broker || self.pipelines_until <= shared.now)
        {
            return None;
        }

        if let Some(transaction) = &mut shared.transaction
            && !transaction.added.contains(&self.key)
        {
            transaction.wanted.insert(self.key.clone());
            return None;
        }

        let has_retry = self.window.iter().any(|sent| sent.state == BatchState::Waiting);
        if !has_retry && self.window.len() < IN_FLIGHT {
            self.extend_window(shared);
        }

        let sent = self.window.iter_mut().find(|sent| sent.state == BatchState::Waiting)?;
        sent.state = BatchState::InFlight { broker };

        let may_compress = self.compression == CompressionSupport::Accepted;
        let codec = if may_compress { sent.batch.codec(shared.codec) } else { Compression::None };
        Some(Sending {
            partition: self.key.clone(),
            batch: Arc::clone(&sent.batch),
            codec,
            sequence: sent.sequence,
            is_legacy: self.is_legacy,
            has_sequences: self.has_sequences,
            is_in_doubt: sent.is_in_doubt,
        })
    }

    /// Gives the first unsent batch its sequence and moves it to the window, unless it must wait for a
    /// producer id.
    fn extend_window(&mut self, shared: &mut Shared) {
        if self.needs_producer_id() {
            self.next_sequence = match shared.first_sequence() {
                FirstSequence::Known(first) => Some(first),
                FirstSequence::Unavailable => None,
                FirstSequence::Pending => return,
            };
        }

        let Some(batch) = self.unsent.pop() else { return };
        let sequence = self.next_sequence;
        self.next_sequence = sequence.map(|sequence| sequence.after(batch.tickets().len()));

        let batch = Arc::new(batch);
        self.window.push_back(SentBatch { batch, sequence, state: BatchState::Waiting, is_in_doubt: false });
    }

    /// Applies the outcome of the earliest batch in flight.
    pub(super) fn answered(&mut self, outcome: Outcome, shared: &mut Shared) {
        let is_in_flight = |sent: &SentBatch| matches!(sent.state, BatchState::InFlight { .. });
        let Some(index) = self.window.iter().position(is_in_flight) else { return };

        let is_stale = matches!(outcome, Outcome::Stale(_));
        match outcome {
            Outcome::Stored(offset) => self.batch_stored(index, offset, shared),
            Outcome::Stale(problem) | Outcome::Failed(problem) => {
                self.batch_failed(index, problem, is_stale, shared);
            }
            Outcome::Rejected { problem, named } => {
                if index == 0 {
                    self.named_records = named;
                }
                self.batch_failed(index, problem, is_stale, shared);
            }
        }

        if self.awaited_broker().is_none()
            && let Some(problem) = self.take_back_cause.take()
        {
            self.take_back(shared);
            if problem.is_of_record() {
                self.isolate(problem, shared);
            }
        }
    }

    /// Reports the batch at this `index` of the window as stored. The window advances only with its first
    /// batch.
    fn batch_stored(&mut self, index: usize, offset: Option<i64>, shared: &mut Shared) {
        let sent = &mut self.window[index];
        sent.state = BatchState::Stored;
        self.has_sequences = sent.sequence.is_some();

        let batch = Arc::clone(&sent.batch);
        shared.effects.push(Effect::Stored { batch, partition: self.key.clone(), offset });
        if index > 0 {
            return;
        }

        if self.compression == CompressionSupport::Suspected {
            self.compression = CompressionSupport::Refused;
            shared.effects.push(Effect::Uncompressed(Arc::clone(&self.key.topic)));
        }

        self.pipelines_until = if self.has_sequences { shared.now + PRODUCER_REMEMBERED_MS } else { 0 };
        self.backoff = Backoff::default();
        self.has_retried_at_once = false;
        self.has_changed_id = false;

        let stored = self.window.iter().take_while(|sent| sent.state == BatchState::Stored).count();
        self.window.drain(..stored);
    }

    /// Makes the batch at this `index` of the window wait for its next attempt.
    fn batch_failed(&mut self, index: usize, problem: OutputProblem, is_stale: bool, shared: &mut Shared) {
        let sent = &mut self.window[index];
        sent.state = BatchState::Waiting;
        self.pipelines_until = 0;

        if problem.leaves_doubt() && !sent.is_in_doubt {
            sent.is_in_doubt = true;
            shared.effects.push(Effect::InDoubt(Arc::clone(&sent.batch)));
        }

        // A later batch fails because of the first, and is simply sent after it.
        if index > 0 {
            return;
        }

        if is_stale && !self.has_retried_at_once {
            self.has_retried_at_once = true;
        } else {
            self.first_failed(problem, shared);
        }
    }

    /// Chooses the remedy for a failure of the window's first batch.
    fn first_failed(&mut self, problem: OutputProblem, shared: &mut Shared) {
        use ErrorCode::*;

        let (OutputProblem::Refused { error, .. } | OutputProblem::NotAuthorized { error }) = problem else {
            if problem.is_of_record() {
                self.take_back_cause = Some(problem);
            } else {
                self.fail(problem, shared);
            }
            return;
        };

        // These errors may be about compression, so the batch is tried without it. If that fails too, they
        // were not.
        if matches!(error, UnsupportedForMessageFormat | UnsupportedCompressionType) {
            let was_compressed = self.compression == CompressionSupport::Accepted
                && self.window[0].batch.codec(shared.codec) != Compression::None;
            if was_compressed {
                self.compression = CompressionSupport::Suspected;
                return;
            }
            if self.compression == CompressionSupport::Suspected {
                self.compression = CompressionSupport::Accepted;
            }
        }

        // An epoch above 0 is taken to be one that the producer has raised itself, and sequence 0 begins it.
        let begins_own_epoch =
            self.window[0].sequence.is_some_and(|sequence| sequence.epoch > 0 && sequence.base == 0);
        match error {
            // The remedies below need a new epoch, which only the caller can give a transactional producer.
            _ if shared.transaction.is_some() => {}
            UnsupportedForMessageFormat if !self.is_legacy => {
                self.is_legacy = true;
                self.take_back_cause = Some(problem);
                return;
            }
            // The leader has lost what it knew of the producer.
            OutOfOrderSequenceNumber | UnknownProducerId if !begins_own_epoch => {
                self.take_back_cause = Some(problem.clone());
            }
            // The leader does not accept the producer's epoch, so a new producer id replaces each further
            // epoch.
            OutOfOrderSequenceNumber
            | UnknownProducerId
            | InvalidProducerEpoch
            | ProducerFenced
            | InvalidProducerIdMapping => {
                self.take_back_cause = Some(problem.clone());
                shared.raises_epochs = false;
                if !self.has_changed_id {
                    self.has_changed_id = true;
                    return;
                }
            }
            ClusterAuthorizationFailed => {
                self.take_back_cause = Some(problem.clone());
                shared.forget_producer_id();
            }
            // The partition has no producer id. Once Write on the topic is granted, a new request for one may
            // succeed.
            TopicAuthorizationFailed if self.next_sequence.is_none() => {
                self.take_back_cause = Some(problem.clone());
                shared.forget_producer_id();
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

    /// Returns the window to the unsent batches, which may then change: they get the sequences of a new
    /// epoch.
    ///
    /// A transaction has only one epoch, so it uses the same sequences again. If a broker may have stored a
    /// batch under them, it could take different records for a duplicate. A failure is reported then, so that
    /// the caller aborts.
    fn take_back(&mut self, shared: &mut Shared) {
        let reused_sequence = if shared.transaction.is_some() {
            self.window.front().and_then(|first| first.sequence)
        } else {
            None
        };

        let may_be_stored = |sent: &SentBatch| sent.is_in_doubt || sent.state == BatchState::Stored;
        if reused_sequence.is_some() && self.window.iter().any(may_be_stored) {
            self.fail(OutputProblem::refused("the leader", ErrorCode::OutOfOrderSequenceNumber), shared);
        }

        for sent in self.window.drain(..).rev() {
            if sent.state != BatchState::Stored {
                self.unsent.queue.push_front(Arc::unwrap_or_clone(sent.batch));
            }
        }

        self.next_sequence = reused_sequence;
        self.pipelines_until = 0;
        shared.next_epoch();
    }

    /// Narrows down which records of the first batch the leader has rejected.
    fn isolate(&mut self, problem: OutputProblem, shared: &mut Shared) {
        let mut named = std::mem::take(&mut self.named_records);
        let Some(batch) = self.unsent.queue.pop_front() else { return };
        let tickets: Vec<_> = batch.tickets().collect();

        if tickets.iter().any(|ticket| Some(ticket.sender) == shared.impatient_sender) {
            self.rejected_at = Some(shared.now);
        }
        if let [ticket] = tickets[..] {
            return self.record_rejected(batch, ticket, named.remove(&0).unwrap_or(problem), shared);
        }

        if matches!(problem, OutputProblem::TooLarge { .. }) {
            // The following batches would be too large as well, so all of them are cut again.
            self.batch_bytes = self.batch_bytes.min(batch.bytes() / 2);
            self.unsent.queue.push_front(batch);

            let mut unsent = std::mem::take(&mut self.unsent);
            return unsent.rebuild(|_, record| self.push(record));
        }

        let has_names = named.keys().next_back().is_some_and(|last| *last < tickets.len());
        let pieces = if has_names {
            let Sorted { kept, dropped } = rejections::sort_out(&batch, named, shared.impatient_sender);
            for Dropped { tickets, problem } in dropped {
                shared.effects.push(Effect::Failed { topic: Arc::clone(&self.key.topic), tickets, problem });
            }
            kept
        } else if self.may_need_keys && batch.records().any(|record| record.key().is_none()) {
            rejections::around_keyless(&batch)
        } else {
            rejections::halves(&batch)
        };

        for piece in pieces.into_iter().rev() {
            self.unsent.queue.push_front(piece);
        }
    }

    /// Tries a smaller form of a rejected record, or else reports it. `batch` has only that record.
    fn record_rejected(&mut self, batch: Batch, ticket: Ticket, problem: OutputProblem, shared: &mut Shared) {
        if matches!(problem, OutputProblem::TooLarge { .. })
            && (batch.is_letter() || shared.transaction.is_some())
            && let Some(smaller) = batch.smaller()
        {
            self.unsent.queue.push_front(smaller.closed());
            return;
        }

        let may_be_about_key =
            matches!(problem, OutputProblem::Rejected { error, .. } if error != ErrorCode::InvalidTimestamp);
        self.may_need_keys = may_be_about_key && batch.records().all(|record| record.key().is_none());
        // The topic may have another format by the next attempt.
        self.is_legacy = false;

        let topic = Arc::clone(&self.key.topic);
        shared.effects.push(Effect::Failed { topic, tickets: vec![ticket], problem });
        if Some(ticket.sender) == shared.impatient_sender {
            return;
        }

        self.parked.entry(ticket.sender).or_default().queue.push_back(batch.closed());
        if self.unpark_at <= shared.now {
            self.unpark_at = shared.now + PARKED_RETRY_MS;
        }
        self.park_followers(ticket.sender);
    }

    /// Moves a sender's unsent records behind its rejected one. The batches that [`isolate`](Self::isolate)
    /// has divided stay apart, so that in a run of rejected records, each costs two requests.
    fn park_followers(&mut self, sender: u64) {
        for batch in std::mem::take(&mut self.unsent.queue) {
            if batch.tickets().all(|ticket| ticket.sender == sender) {
                self.parked.entry(sender).or_default().queue.push_back(batch);
            } else {
                for record in batch.records() {
                    self.push(record);
                }
            }
        }
    }

    /// Drops a parked record, and queues those behind it again. Returns `false` if it is not the rejected one
    /// of its sender.
    pub(super) fn drop_rejected(&mut self, ticket: Ticket) -> bool {
        let is_rejected = self.parked.get(&ticket.sender).and_then(first_of) == Some(ticket);
        if is_rejected && let Some(parked) = self.parked.remove(&ticket.sender) {
            self.unsent.queue.extend(parked.queue.into_iter().skip(1));
        }
        is_rejected
    }

    /// Drops the records that nobody waits for, except where that could duplicate another record.
    pub(super) fn retain(&mut self, interest: Interest<'_>, shared: &mut Shared) {
        let has_wanted = |sent: &SentBatch| sent.batch.tickets().any(|ticket| interest.includes(ticket));
        let has_unwanted = |sent: &SentBatch| sent.batch.tickets().any(|ticket| !interest.includes(ticket));

        // A batch with the records 1 and 2 got no response, and record 1 is given up. If record 2 were sent
        // in a new batch, the broker could store it twice, so the batch stays as it is.
        let may_change = |sent: &SentBatch| !sent.is_in_doubt || !has_wanted(sent);
        if self.awaited_broker().is_none()
            && self.window.iter().any(has_unwanted)
            && self.window.iter().all(may_change)
        {
            self.take_back(shared);
        }

        let rejected = self.parked.values().filter_map(first_of);
        let unwanted: Vec<_> = rejected.filter(|ticket| !interest.includes(*ticket)).collect();
        for ticket in unwanted {
            self.drop_rejected(ticket);
        }

        for parked in self.parked.values_mut() {
            parked.retain(interest);
        }
        self.unsent.retain(interest);

        if !self.has_work() {
            self.backoff = Backoff::default();
        }
    }

    /// Takes the records of a partition that no longer exists.
    pub(super) fn retire(&mut self, shared: &mut Shared) -> Batches {
        if !self.window.is_empty() {
            self.take_back(shared);
        }
        self.backoff = Backoff::default();

        // At the end of time, all parked records are due.
        self.tick(u64::MAX);
        std::mem::take(&mut self.unsent)
    }
}

fn first_of(batches: &Batches) -> Option<Ticket> {
    batches.queue.front()?.tickets().next()
}
