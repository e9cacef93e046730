//! The records that belong to no claim, from the call that enqueues one until its outcome.
//!
//! Callers encode their records into shared blocks, so the writer gets a message per linger and not per
//! record. A record fails when its topic refuses it, or at its delivery timeout. It then leaves the producer,
//! unless a broker may have it.
//!
//! It can take many requests to find the rejected records of a batch. So that no good record expires
//! meanwhile, the delivery timeout of a partition's records begins again with each rejection there.
//!
//! Records are numbered in the order of their arrival, and are *open* until they have an outcome. An *orphan*
//! has failed or was cancelled, but is still in the producer. A *straggler* is an orphan that could not be
//! taken out, because a broker may have its batch.

mod delivery;
#[cfg(feature = "testkit")]
mod held;
mod relay;
mod unsettled;

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;
use std::time::Duration;

use kafka_troupe_proto::collections::{OrderedMap, SharedSort};
use kafka_troupe_proto::health::GRACE;
use kafka_troupe_proto::producer::{Batch, Ticket};
use kafka_troupe_proto::{Outgoing, OutputProblem, TopicPartition};
use tokio::sync::Notify;
use tokio::time::Instant;

pub use delivery::{Delivery, Written};
use delivery::{Outcome, Page};
#[cfg(feature = "testkit")]
pub use held::HeldRecord;
use relay::Relay;
use unsettled::Unsettled;

use super::{Announced, Failed, Source, Undelivered, Writer, WriterState};
use crate::base::supervise::Slot;
use crate::base::sync::lock;
use crate::data::traces::{SendSpan, drop_deferred};

/// The sender of a buffer's tickets. A writer has one buffer, and all its other tickets sort after the
/// buffer's.
pub(super) const SENDER: u64 = 0;
/// The size at which a block is handed over instead of grown.
const FULL_BLOCK_BYTES: usize = 56 << 10;
/// The capacity of a new block.
const BLOCK_CAPACITY: usize = 64 << 10;
/// The linger ends once this many blocks are full, which the writer can still read from the processor's
/// cache.
const MAX_LINGERING_BLOCKS: usize = 9;
/// The most emptied blocks that are kept for reuse.
const MAX_SPARE_BLOCKS: usize = 4 * MAX_LINGERING_BLOCKS;
/// Callers end the linger only if at most this many earlier records for each of them are unanswered.
const UNANSWERED_PER_CALLER: u64 = 4;
/// When a linger runs out, `expected_callers` is capped at this many for each caller that came, not counting
/// the first.
const EXPECTED_PER_CALLER: usize = 4;
/// How long a record waits for a new topic or partition to appear in the metadata.
const METADATA_PROPAGATION: Duration = Duration::from_secs(1);
/// How often records are looked at that rejections have kept from expiring.
const OVERDUE_INTERVAL: Duration = Duration::from_millis(100);

/// From when the caller that queues a record counts as waiting for it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Awaited {
    /// From the start, because it awaits the [`Delivery`] at once. This spares the writer a message.
    AtOnce,
    /// When it first polls the [`Delivery`], if it ever does.
    WhenPolled,
}

/// The limits of a [`Buffer`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) linger: Duration,
    pub(crate) max_bytes: usize,
    pub(crate) delivery_timeout: Duration,
    /// What the error of a record says after the delivery timeout.
    pub(crate) expiry: &'static str,
}

impl Limits {
    /// For callers that each await their record, and so bound the memory themselves. The timeout is the Java
    /// producer's.
    pub(crate) const AWAITED: Self = Self {
        linger: Duration::ZERO,
        max_bytes: usize::MAX,
        delivery_timeout: Duration::from_secs(120),
        expiry: "two minutes have passed",
    };
}

/// The [`Source`] of single records, each of which has a [`Delivery`].
pub(crate) struct Buffer {
    writer: Slot<Writer>,
    limits: Limits,
    state: Mutex<State>,
    /// Notified when records get their outcomes, an attempt fails, or the buffer closes.
    changed: Arc<Notify>,
    relay: Arc<Relay>,
}

#[derive(Default)]
struct State {
    unsettled: Unsettled,
    gathered: Gathered,
    /// The spans of the open records that have one, by number.
    spans: BTreeMap<u64, SendSpan>,
    /// Emptied blocks, because fresh memory costs page faults.
    spare: Vec<Vec<u8>>,
    /// The callers that an outcome has woken, and that have not awaited another record yet. The linger ends
    /// when all are back, so a single caller never lingers, and many share a request.
    expected_callers: usize,
    /// Why records are refused.
    closed: Option<OutputProblem>,
    /// Records were cancelled since the last collection.
    has_orphans: bool,
    /// The producer may still hold a batch with records that have failed or were cancelled.
    has_stragglers: bool,
    /// No record from this number on has failed or was cancelled.
    given_up_end: u64,
    /// The topics whose last attempt has failed.
    topic_failures: OrderedMap<Arc<str>, TopicFailure>,
    /// All records that have failed.
    failed: Undelivered,
    /// The failed records whose [`Delivery`] has returned the error. `last_error` is not kept.
    observed: Undelivered,
    /// The failed records whose [`Delivery`] was dropped without returning the error.
    unobserved: Undelivered,
    /// The number of [`HeldRecord`]s.
    #[cfg(feature = "testkit")]
    held_records: usize,
}

/// The records since the last collection.
#[derive(Default)]
struct Gathered {
    /// The number of the first of them.
    first: u64,
    blocks: Vec<Vec<u8>>,
    /// How many of them are awaited.
    callers: usize,
    /// The writer was told to collect without lingering.
    is_urgent: bool,
}

/// The last failure of a topic.
#[derive(Clone)]
pub(crate) struct TopicFailure {
    pub(crate) problem: OutputProblem,
    /// The failure's place in the writer's count of failures.
    pub(crate) number: u64,
    at: Instant,
    /// Records have failed for good since the topic last stored one.
    has_lost_records: bool,
}

/// Lets callers see the outcomes from the number `first` on when it is dropped, even if an exporter has
/// panicked.
struct Withheld {
    first: u64,
    relay: Arc<Relay>,
    changed: Arc<Notify>,
}

impl Drop for Withheld {
    fn drop(&mut self) {
        self.relay.release(self.first);
        self.changed.notify_waiters();
    }
}

/// What callers do.
impl Buffer {
    pub(crate) fn new(writer: Slot<Writer>, limits: Limits) -> Arc<Self> {
        Arc::new(Self {
            writer,
            limits,
            state: Mutex::default(),
            changed: Arc::default(),
            relay: Arc::default(),
        })
    }

    pub(crate) fn writer(&self) -> &Slot<Writer> {
        &self.writer
    }

    /// Queues a record that has passed its check, or returns `None` if the buffer is full.
    #[inline]
    pub(crate) fn try_enqueue(
        self: &Arc<Self>,
        record: &Outgoing<'_>,
        span: &SendSpan,
        awaited: Awaited,
    ) -> Option<Result<Delivery, OutputProblem>> {
        let state = lock(&self.state);
        if state.closed.is_none() && !state.unsettled.has_room(record.encoded_limit(), self.limits.max_bytes)
        {
            self.end_linger(state);
            return None;
        }

        Some(self.append(state, span, awaited, |out| record.encode(out)))
    }

    /// Queues an encoded record, whatever the limit of bytes.
    pub(crate) fn enqueue(
        self: &Arc<Self>,
        record: &[u8],
        span: &SendSpan,
    ) -> Result<Delivery, OutputProblem> {
        self.append(lock(&self.state), span, Awaited::AtOnce, |out| out.extend_from_slice(record))
    }

    #[inline]
    fn append(
        self: &Arc<Self>,
        mut state: MutexGuard<'_, State>,
        span: &SendSpan,
        awaited: Awaited,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<Delivery, OutputProblem> {
        let State { closed, unsettled, spare, gathered: Gathered { blocks, .. }, .. } = &mut *state;
        if let Some(problem) = closed {
            return Err(problem.clone());
        }

        let is_first = blocks.is_empty();
        if blocks.last().is_none_or(|block| block.len() >= FULL_BLOCK_BYTES) {
            let block = spare.pop().unwrap_or_else(|| Vec::with_capacity(BLOCK_CAPACITY));
            blocks.push(block);
            unsettled.note_time(Instant::now());
        }

        let last = blocks.len() - 1;
        let start = blocks[last].len();
        encode(&mut blocks[last]);
        let size = blocks[last].len() - start;

        let is_awaited = awaited == Awaited::AtOnce;
        let mut delivery = unsettled.open(size, || Page::new(self));
        delivery.is_counted = is_awaited;
        if span.is_open() {
            span.sent();
            state.spans.insert(delivery.number, span.clone());
        }

        let is_last_caller = is_awaited && state.count_caller(delivery.number);
        if is_last_caller || last >= MAX_LINGERING_BLOCKS || self.limits.linger.is_zero() {
            self.end_linger(state);
        } else if is_first {
            drop(state);
            self.writer.do_send(Announced { linger: self.limits.linger });
        }

        Ok(delivery)
    }

    /// Tells the writer to collect now, unless it was told so since the last collection.
    fn end_linger(&self, mut state: MutexGuard<'_, State>) {
        if state.gathered.is_urgent {
            return;
        }
        state.gathered.is_urgent = true;

        drop(state);
        self.writer.do_send(Announced::NOW);
    }

    /// Notes that a caller has begun to await a record that it had enqueued earlier.
    fn awaited(&self, number: u64) {
        let mut state = lock(&self.state);
        let is_last_caller = state.count_caller(number);
        if is_last_caller {
            self.end_linger(state);
        }
    }

    /// Gives up a record without a report. The next collection takes it out of the producer.
    fn cancel(&self, number: u64) {
        let mut state = lock(&self.state);
        let _settled = state.unsettled.settle([(number, Outcome::Unobserved)].into_iter());
        // This is dropped after `end_linger` has released the lock.
        let _span = state.spans.remove(&number);

        state.has_orphans = true;
        state.given_up_end = state.given_up_end.max(number + 1);
        self.end_linger(state);
    }

    /// Notes a failure that its [`Delivery`] has returned.
    fn observed(&self, failed: &Failed) {
        lock(&self.state).observed.count(failed, 1);
    }

    /// Reports a failure whose [`Delivery`] was dropped afterwards.
    fn overlooked(&self, failed: &Arc<Failed>) {
        let mut state = lock(&self.state);
        let before = take(&mut state.unobserved.last_error);
        state.unobserved.add(failed, 1);
        if state.unobserved.last_error != before {
            tracing::error!(error = state.unobserved.last_error, "records were not delivered");
        }
    }

    /// Sends the gathered records now, and returns the number after them.
    pub(crate) fn flush(&self) -> u64 {
        let state = lock(&self.state);
        let end = state.unsettled.next();
        self.end_linger(state);
        end
    }

    /// Whether all records before the number `end` have their outcomes, and their spans have ended.
    pub(crate) fn is_settled(&self, end: u64) -> bool {
        let first_open = lock(&self.state).unsettled.first();
        first_open >= end && !self.relay.withholds_before(end, None)
    }

    /// Repeats `attempt` whenever the buffer has changed, until it has a result.
    pub(crate) async fn until<T>(&self, mut attempt: impl FnMut() -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(result) = attempt() {
                return result;
            }
            changed.await;
        }
    }

    /// Refuses all further records with this problem.
    pub(crate) fn close(&self, problem: OutputProblem) {
        lock(&self.state).closed.get_or_insert(problem);
        self.changed.notify_waiters();
    }

    /// Fails the open records before the number `end`, because nobody can wait for them any longer.
    pub(crate) fn give_up(&self, writer: &mut WriterState, end: u64, why: &'static str) {
        self.hand_over(writer);
        self.expire(writer, end, Duration::ZERO, why);
        self.relay.wake_all();
    }
}

/// What others ask about the buffer.
impl Buffer {
    pub(crate) fn is_closed(&self) -> bool {
        lock(&self.state).closed.is_some()
    }

    pub(crate) fn bytes(&self) -> usize {
        lock(&self.state).unsettled.bytes()
    }

    /// All records that have failed.
    pub(crate) fn failures(&self) -> Undelivered {
        lock(&self.state).failed.clone()
    }

    /// The failed records whose [`Delivery`] was dropped without returning the error.
    pub(crate) fn unobserved(&self) -> Undelivered {
        lock(&self.state).unobserved.clone()
    }

    /// The failed records whose [`Delivery`] has returned the error.
    pub(crate) fn observed_failures(&self) -> Undelivered {
        lock(&self.state).observed.clone()
    }

    /// The last failure of a topic, unless it has stored a batch since.
    pub(crate) fn last_failure(&self, topic: &str) -> Option<TopicFailure> {
        lock(&self.state).topic_failures.get(topic).cloned()
    }

    /// Why records are not stored, if that needs an operator. The report ends by itself, because a service
    /// that is not ready gets no records with which it could recover.
    pub(crate) fn problem(&self) -> Option<String> {
        let state = lock(&self.state);
        let long_wait = state.unsettled.age().filter(|age| *age >= GRACE);

        let mut recent = state.topic_failures.iter().filter(|(_, failure)| failure.at.elapsed() < GRACE);
        let failing = recent.find(|(_, failure)| long_wait.is_some() || failure.has_lost_records);
        let why =
            failing.map(|(topic, failure)| format!("cannot write to topic {topic}: {}", failure.problem));

        let Some(waited) = long_wait else { return why };
        let why = why.as_deref().unwrap_or("no response yet");
        Some(format!("a record has waited for {} s: {why}", waited.as_secs()))
    }
}

/// How records fail.
impl Buffer {
    /// Fails the open records before the number `end`, unless their partition has rejected a batch within
    /// `respite`. `why` says what has ended their retries.
    fn expire(&self, writer: &mut WriterState, end: u64, respite: Duration, why: &'static str) {
        let first_open = lock(&self.state).unsettled.first();
        let expired = writer.producer.by_topic_unless_rejecting(respite).map(|(topic, batches)| {
            let numbers = numbers_before(batches, end).filter(|number| *number >= first_open);
            (Arc::clone(topic), numbers.collect())
        });

        for (topic, numbers) in expired.collect::<Vec<_>>() {
            let problem = self.cause_of_expiry(&topic);
            self.fail(writer, numbers, &topic, &problem, Some(why));
        }
    }

    /// Why the records of a topic were not stored in time.
    fn cause_of_expiry(&self, topic: &str) -> OutputProblem {
        let has_stopped = lock(&self.state).closed == Some(OutputProblem::NotRunning);
        if has_stopped {
            return OutputProblem::NotRunning;
        }

        match self.last_failure(topic) {
            Some(failure) => failure.problem,
            None => OutputProblem::NoAnswer { why: "the brokers have not responded in time".to_owned() },
        }
    }

    /// Fails those of these records that are still open, and takes them out of the producer if possible.
    /// `limit` says what has ended their retries, unless the problem allows none.
    fn fail(
        &self,
        writer: &mut WriterState,
        mut failed: Vec<u64>,
        topic: &Arc<str>,
        problem: &OutputProblem,
        limit: Option<&'static str>,
    ) {
        let mut state = lock(&self.state);
        failed.retain(|number| state.unsettled.is_open(*number));
        let first_open = state.unsettled.first();
        let numbers = failed.iter().map(|number| (*number, problem));
        self.end_spans(&mut state, numbers, SendSpan::failed);
        drop(state);

        failed.shared_sort();
        let Some(&last) = failed.last() else { return };

        // Callers need the state's lock to enqueue, so it is not held while batches are read. The producer
        // has dropped rejected records by itself.
        let stragglers =
            if problem.is_rejection() { Vec::new() } else { withdraw(writer, &failed, first_open) };

        let mut state = lock(&self.state);
        state.given_up_end = state.given_up_end.max(last + 1);
        state.has_stragglers |= !stragglers.is_empty();
        for number in stragglers {
            state.unsettled.set_in_doubt(number);
        }

        let (in_doubt, not_stored): (Vec<_>, Vec<_>) =
            failed.iter().partition(|number| state.unsettled.is_in_doubt(**number));
        let mut wakers = Vec::new();
        let mut unobserved = Vec::new();
        for (numbers, may_be_stored) in [(not_stored, false), (in_doubt, true)] {
            let failed = Arc::new(Failed::new(topic, problem, limit, may_be_stored));
            let outcomes = numbers.into_iter().map(|number| (number, Outcome::Failed(Arc::clone(&failed))));
            let settled = state.unsettled.settle(outcomes);

            state.failed.add(&failed, settled.records);
            state.unobserved.add(&failed, settled.unobserved);
            wakers.extend(settled.wakers);
            if settled.unobserved > 0 {
                unobserved.push((failed, settled.unobserved));
            }
        }

        if !problem.is_of_record() {
            state.note_failure(topic, problem).has_lost_records = true;
        }
        state.expected_callers += wakers.len();
        drop(state);

        for (failed, records) in unobserved {
            failed.log(records);
        }
        self.wake(wakers);
    }

    /// Notes these outcomes in the spans of their records, which end once the writer's state is unlocked.
    /// Until then, callers cannot see the outcomes.
    fn end_spans<T>(
        &self,
        state: &mut State,
        outcomes: impl Iterator<Item = (u64, T)>,
        note: impl Fn(&SendSpan, T),
    ) {
        if state.spans.is_empty() {
            return;
        }

        let mut first = None;
        for (number, outcome) in outcomes {
            let Some(span) = state.spans.remove(&number) else { continue };
            note(&span, outcome);
            first = Some(number.min(first.unwrap_or(number)));
        }
        let Some(first) = first else { return };

        self.relay.withhold(first);
        drop_deferred(Withheld { first, relay: Arc::clone(&self.relay), changed: Arc::clone(&self.changed) });
    }

    /// Wakes the callers whose records have got outcomes, and expects them back with further records.
    fn publish(&self, mut state: MutexGuard<'_, State>, wakers: Vec<Waker>) {
        state.expected_callers += wakers.len();
        drop(state);
        self.wake(wakers);
    }

    fn wake(&self, wakers: Vec<Waker>) {
        self.relay.add(wakers);
        self.changed.notify_waiters();
    }

    /// Takes the records out of the producer that have failed or were cancelled, as far as no broker may have
    /// them.
    fn drop_orphans(&self, writer: &mut WriterState) {
        let mut state = lock(&self.state);
        let first_open = state.unsettled.first();
        let end = state.given_up_end;
        let is_open = |number: u64| number >= first_open && state.unsettled.is_open(number);

        writer.producer.retain_before(ticket(end), |ticket| is_open(ticket.number));
        let has_stragglers = !numbers_before(writer.producer.batches(), end).all(is_open);
        state.has_stragglers = has_stragglers;
    }
}

/// Takes the `failed` records, in ascending order, out of the producer. Returns those that stay, because a
/// batch that a broker may have received cannot change, and may still be stored.
fn withdraw(writer: &mut WriterState, failed: &[u64], first_open: u64) -> Vec<u64> {
    if let [number] = *failed
        && writer.producer.drop_rejected(ticket(number))
    {
        return Vec::new();
    }

    let end = failed.last().map_or(0, |last| last + 1);
    let is_failed = |number: &u64| *number >= first_open && failed.binary_search(number).is_ok();

    writer
        .producer
        .retain_before(ticket(end), |ticket| ticket.number >= first_open && !is_failed(&ticket.number));
    numbers_before(writer.producer.batches(), end).filter(is_failed).collect()
}

impl State {
    /// Notes that a caller awaits the record with this number. Returns whether that ends the linger.
    fn count_caller(&mut self, number: u64) -> bool {
        self.expected_callers = self.expected_callers.saturating_sub(1);

        let is_gathered = number >= self.gathered.first;
        if !is_gathered {
            return false;
        }

        self.gathered.callers += 1;
        if self.expected_callers > 0 {
            return false;
        }

        // Two callers that are back while a hundred still await their responses keep lingering. Otherwise
        // those two would go on sending small requests of their own.
        let unanswered = self.gathered.first.saturating_sub(self.unsettled.first());
        unanswered <= UNANSWERED_PER_CALLER * self.gathered.callers as u64
    }

    /// Records the latest problem of a topic, and keeps the rest of its entry.
    fn note_failure(&mut self, topic: &Arc<str>, problem: &OutputProblem) -> &mut TopicFailure {
        let now = Instant::now();
        let failure = self.topic_failures.entry(Arc::clone(topic)).or_insert_with(|| TopicFailure {
            problem: problem.clone(),
            number: 0,
            at: now,
            has_lost_records: false,
        });

        failure.problem = problem.clone();
        failure.at = now;
        failure
    }
}

/// The numbers of those tickets that belong to the buffer.
fn numbers(tickets: impl Iterator<Item = Ticket>) -> impl Iterator<Item = u64> {
    tickets.filter(|ticket| ticket.sender == SENDER).map(|ticket| ticket.number)
}

/// The buffer's records in these batches whose numbers are below `end`.
fn numbers_before<'a>(batches: impl Iterator<Item = &'a Batch>, end: u64) -> impl Iterator<Item = u64> {
    numbers(batches.flat_map(move |batch| batch.tickets_before(ticket(end))))
}

fn ticket(number: u64) -> Ticket {
    Ticket { sender: SENDER, number }
}

/// How records reach the writer.
impl Buffer {
    /// Moves the gathered records into the producer, and fails those that have expired. Returns when the next
    /// one expires.
    fn hand_over(&self, writer: &mut WriterState) -> Option<Duration> {
        let timeout = self.limits.delivery_timeout;

        let mut state = lock(&self.state);
        let next = Gathered { first: state.unsettled.next(), ..Gathered::default() };
        let Gathered { first, mut blocks, callers, is_urgent } = std::mem::replace(&mut state.gathered, next);

        // A linger that has run out shows that most of the expected callers are not coming back.
        if !is_urgent && !blocks.is_empty() {
            let still_expected = EXPECTED_PER_CALLER * callers.saturating_sub(1);
            state.expected_callers = state.expected_callers.min(still_expected);
        }

        state.topic_failures.retain(|_, failure| failure.at.elapsed() < timeout.max(GRACE));
        let has_orphans = take(&mut state.has_orphans);
        let expired_end = state.unsettled.older_than(timeout);
        drop(state);

        // Orphans are dropped before the push, so that their backoff delays no new record. They are dropped
        // again after it, because some of the new records may be cancelled already.
        if has_orphans {
            self.drop_orphans(writer);
        }
        writer.push(ticket(first), &blocks);
        if has_orphans {
            self.drop_orphans(writer);
        }

        if !self.is_settled(expired_end) {
            self.expire(writer, expired_end, timeout, self.limits.expiry);
        }

        // A block that has grown for a large record is not reused.
        blocks.retain(|block| block.capacity() == BLOCK_CAPACITY);
        for block in &mut blocks {
            block.clear();
        }

        let mut state = lock(&self.state);
        state.spare.extend(blocks);
        state.spare.truncate(MAX_SPARE_BLOCKS);

        // The next collection is due when the oldest record expires.
        state.unsettled.age().map(|age| if age < timeout { timeout - age } else { OVERDUE_INTERVAL })
    }
}

impl Source for Buffer {
    fn collect(&self, writer: &mut WriterState) -> Option<Duration> {
        #[cfg(feature = "testkit")]
        if lock(&self.state).held_records > 0 {
            return None;
        }

        self.hand_over(writer)
    }

    fn answered(&self, writer: &mut WriterState, has_failed: bool, _: Duration) {
        if has_failed && lock(&self.state).has_stragglers {
            self.drop_orphans(writer);
        }
    }

    fn stored(
        &self,
        _: &mut WriterState,
        batch: &Batch,
        partition: &TopicPartition,
        base_offset: Option<i64>,
    ) {
        let mut state = lock(&self.state);
        state.topic_failures.remove(&partition.topic);
        if state.unsettled.bytes() == 0 {
            return;
        }

        let locations = || {
            let own = batch.tickets().zip(0..).filter(|(ticket, _)| ticket.sender == SENDER);
            own.map(|(ticket, index)| {
                let offset = base_offset.map(|base| base.saturating_add(index));
                (ticket.number, Written { partition: partition.partition, offset })
            })
        };

        self.end_spans(&mut state, locations(), |span, written| {
            span.stored(written.partition, written.offset);
        });

        let outcomes = locations().map(|(number, written)| (number, Outcome::Stored(written)));
        let settled = state.unsettled.settle(outcomes);
        self.publish(state, settled.wakers);
    }

    fn failed(
        &self,
        writer: &mut WriterState,
        topic: &Arc<str>,
        tickets: &[Ticket],
        problem: &OutputProblem,
    ) {
        let mut affected = numbers(tickets.iter().copied()).peekable();
        if affected.peek().is_none() {
            return;
        }

        if !problem.is_of_record() {
            lock(&self.state).note_failure(topic, problem).number = writer.status.failures;
            self.changed.notify_waiters();
        }

        // The records before this number fail for good. The others are retried.
        let end = match problem {
            OutputProblem::UnknownTopic { .. } | OutputProblem::UnknownPartition { .. } => {
                lock(&self.state).unsettled.older_than(METADATA_PROPAGATION)
            }
            _ if problem.is_lasting() => u64::MAX,
            _ => return writer.warn(topic, problem),
        };

        let failed = affected.filter(|number| *number < end).collect();
        let no_retry_limit = None;
        self.fail(writer, failed, topic, problem, no_retry_limit);
    }

    fn polled(&self, _: &mut WriterState) -> Option<Duration> {
        self.relay.begin();
        None
    }

    fn in_doubt(&self, batch: &Batch) {
        let mut state = lock(&self.state);
        for number in numbers(batch.tickets()) {
            state.unsettled.set_in_doubt(number);
        }
    }
}
