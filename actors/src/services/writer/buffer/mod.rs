//! The records that belong to no claim, from the call that enqueues one until its outcome.
//!
//! Callers encode their records into shared blocks, so the writer gets a message per linger and not per record. A record
//! fails when its topic refuses it, or at its delivery timeout. It then leaves the producer, unless a broker may have it.

mod delivery;
mod relay;
mod unsettled;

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
use relay::Relay;
use unsettled::Unsettled;

use super::{Announced, Failed, Ledger, Source, Undelivered, Writer};
use crate::base::supervise::Slot;
use crate::base::sync::lock;

/// The sender of a buffer's tickets. A writer has one buffer, and all its other tickets sort after the buffer's.
const SENDER: u64 = 0;
/// The size at which a block is handed over instead of grown, and the capacity of a new one.
const BLOCK: (usize, usize) = (56 << 10, 64 << 10);
/// The linger ends once this many blocks are full, which the writer can still read from the processor's cache.
const ENOUGH: usize = 9;
/// How long a record waits for a new topic or partition to appear in the metadata.
const PROPAGATION: Duration = Duration::from_secs(1);

/// The limits of a [`Buffer`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) linger: Duration,
    pub(crate) max_bytes: usize,
    pub(crate) delivery_timeout: Duration,
    /// What the error of a record says after that time.
    pub(crate) expiry: &'static str,
}

impl Limits {
    /// For callers that each await their record, and so bound the memory themselves. The timeout is the Java producer's.
    pub(crate) const AWAITED: Self = Self {
        linger: Duration::ZERO,
        max_bytes: usize::MAX,
        delivery_timeout: Duration::from_secs(120),
        expiry: "two minutes have passed",
    };
}

pub(crate) struct Buffer {
    writer: Slot<Writer>,
    limits: Limits,
    state: Mutex<State>,
    /// Notified when records get their outcomes, an attempt fails, or the buffer closes.
    changed: Notify,
    relay: Arc<Relay>,
}

#[derive(Default)]
struct State {
    unsettled: Unsettled,
    gathered: Gathered,
    /// Emptied blocks, because fresh memory costs page faults.
    spare: Vec<Vec<u8>>,
    /// The callers that an outcome has woken, and that have not awaited another record yet. The linger ends when all are
    /// back, so a single caller never lingers, and many share a request.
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
    troubles: OrderedMap<Arc<str>, Trouble>,
    failed: Undelivered,
    /// The failed records whose [`Delivery`] has returned the error. `last_error` is not kept.
    observed: Undelivered,
    unobserved: Undelivered,
}

/// The records since the last collection.
#[derive(Default)]
struct Gathered {
    first: u64,
    blocks: Vec<Vec<u8>>,
    /// How many of them are awaited.
    callers: usize,
    is_urgent: bool,
}

/// The last failure of a topic.
#[derive(Clone)]
pub(crate) struct Trouble {
    pub(crate) problem: OutputProblem,
    /// The failure's place in the writer's count of failures.
    pub(crate) number: u64,
    at: Instant,
    has_lost_records: bool,
}

/// What callers do.
impl Buffer {
    pub(crate) fn new(writer: Slot<Writer>, limits: Limits) -> Arc<Self> {
        Arc::new(Self {
            writer,
            limits,
            state: Mutex::default(),
            changed: Notify::new(),
            relay: Arc::default(),
        })
    }

    pub(crate) fn writer(&self) -> &Slot<Writer> {
        &self.writer
    }

    /// Queues a record that has passed its check, or returns `None` if the buffer is full. A caller that says that the
    /// record `is_awaited` spares the writer a message.
    #[inline]
    pub(crate) fn try_enqueue(
        self: &Arc<Self>,
        record: &Outgoing<'_>,
        is_awaited: bool,
    ) -> Option<Result<Delivery, OutputProblem>> {
        let state = lock(&self.state);
        if state.closed.is_none() && !state.unsettled.has_room(record.encoded_limit(), self.limits.max_bytes)
        {
            self.hurry(state);
            return None;
        }
        Some(self.append(state, is_awaited, |out| record.encode(out)))
    }

    /// Queues an encoded record, whatever the limit of bytes.
    pub(crate) fn enqueue(self: &Arc<Self>, record: &[u8]) -> Result<Delivery, OutputProblem> {
        self.append(lock(&self.state), true, |out| out.extend_from_slice(record))
    }

    #[inline]
    fn append(
        self: &Arc<Self>,
        mut state: MutexGuard<'_, State>,
        is_awaited: bool,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<Delivery, OutputProblem> {
        let State { closed, unsettled, spare, gathered: Gathered { blocks, .. }, .. } = &mut *state;
        if let Some(problem) = closed {
            return Err(problem.clone());
        }
        let is_first = blocks.is_empty();
        if blocks.last().is_none_or(|it| it.len() >= BLOCK.0) {
            blocks.push(spare.pop().unwrap_or_else(|| Vec::with_capacity(BLOCK.1)));
            unsettled.stamp(Instant::now());
        }
        let last = blocks.len() - 1;
        let start = blocks[last].len();
        encode(&mut blocks[last]);
        let mut delivery = unsettled.open(blocks[last].len() - start, || Page::new(self));
        delivery.is_counted = is_awaited;
        if (is_awaited && state.count_caller(delivery.number))
            || last >= ENOUGH
            || self.limits.linger.is_zero()
        {
            self.hurry(state);
        } else if is_first {
            drop(state);
            self.writer.do_send(Announced { linger: self.limits.linger });
        }
        Ok(delivery)
    }

    /// Ends the linger.
    fn hurry(&self, mut state: MutexGuard<'_, State>) {
        if !std::mem::replace(&mut state.gathered.is_urgent, true) {
            drop(state);
            self.writer.do_send(Announced::NOW);
        }
    }

    fn awaited(&self, number: u64) {
        let mut state = lock(&self.state);
        if state.count_caller(number) {
            self.hurry(state);
        }
    }

    fn cancel(&self, number: u64) {
        let mut state = lock(&self.state);
        let _settled = state.unsettled.settle([(number, Outcome::Unobserved)].into_iter());
        state.has_orphans = true;
        state.given_up_end = state.given_up_end.max(number + 1);
        self.hurry(state);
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
        self.hurry(state);
        end
    }

    /// Whether all records before the number `end` have their outcomes.
    pub(crate) fn is_settled(&self, end: u64) -> bool {
        lock(&self.state).unsettled.first() >= end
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
    pub(crate) fn give_up(&self, ledger: &mut Ledger, end: u64, why: &'static str) {
        self.collect(ledger);
        self.expire(ledger, end, why);
        self.relay.wake_all();
    }
}

/// Questions.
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

    pub(crate) fn trouble(&self, topic: &str) -> Option<Trouble> {
        lock(&self.state).troubles.get(topic).cloned()
    }

    /// Why records are not stored, if that needs an operator. The report ends by itself, because a service that is not
    /// ready gets no records with which it could recover.
    pub(crate) fn problem(&self) -> Option<String> {
        let state = lock(&self.state);
        let waited = state.unsettled.age().filter(|age| *age >= GRACE);
        let mut recent = state.troubles.iter().filter(|(_, it)| it.at.elapsed() < GRACE);
        let trouble = recent.find(|(_, it)| waited.is_some() || it.has_lost_records);
        let why = trouble.map(|(topic, it)| format!("cannot write to topic {topic}: {}", it.problem));
        let Some(waited) = waited else { return why };
        Some(format!(
            "a record has waited for {} s: {}",
            waited.as_secs(),
            why.as_deref().unwrap_or("no response yet")
        ))
    }
}

/// How records fail.
impl Buffer {
    fn expire(&self, ledger: &mut Ledger, end: u64, why: &'static str) {
        let first_open = lock(&self.state).unsettled.first();
        let expired = ledger.producer.by_topic().map(|(topic, batches)| {
            (Arc::clone(topic), numbers_before(batches, end).filter(|number| *number >= first_open).collect())
        });

        for (topic, numbers) in expired.collect::<Vec<_>>() {
            let silence =
                || OutputProblem::NoAnswer { why: "the brokers have not responded in time".to_owned() };
            let stopped = lock(&self.state).closed.clone().filter(|it| *it == OutputProblem::NotRunning);
            let problem = stopped.or_else(|| Some(self.trouble(&topic)?.problem)).unwrap_or_else(silence);
            self.fail(ledger, numbers, &topic, &problem, Some(why));
        }
    }

    fn fail(
        &self,
        ledger: &mut Ledger,
        mut failed: Vec<u64>,
        topic: &Arc<str>,
        problem: &OutputProblem,
        limit: Option<&'static str>,
    ) {
        let first_open = {
            let state = lock(&self.state);
            failed.retain(|number| state.unsettled.is_open(*number));
            state.unsettled.first()
        };
        failed.shared_sort();
        let Some(&last) = failed.last() else { return };

        // callers need the state's lock to enqueue, so it is not held while batches are read
        let stragglers = withdraw(ledger, &failed, first_open);

        let mut state = lock(&self.state);
        state.given_up_end = state.given_up_end.max(last + 1);
        state.has_stragglers |= !stragglers.is_empty();
        stragglers.into_iter().for_each(|number| state.unsettled.set_in_doubt(number));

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
            state.note(topic, problem).has_lost_records = true;
        }
        state.expected_callers += wakers.len();
        drop(state);

        for (failed, records) in unobserved {
            failed.log(records);
        }
        self.wake(wakers);
    }

    fn publish(&self, mut state: MutexGuard<'_, State>, wakers: Vec<Waker>) {
        state.expected_callers += wakers.len();
        drop(state);
        self.wake(wakers);
    }

    fn wake(&self, wakers: Vec<Waker>) {
        self.relay.add(wakers);
        self.changed.notify_waiters();
    }

    /// Takes the records out of the producer that have failed or were cancelled, as far as no broker may have them.
    fn drop_orphans(&self, ledger: &mut Ledger) {
        let mut state = lock(&self.state);
        let first_open = state.unsettled.first();
        let end = state.given_up_end;
        let is_open = |number: u64| number >= first_open && state.unsettled.is_open(number);

        ledger.producer.retain_before(ticket(end), |ticket| is_open(ticket.number));
        let has_stragglers = !numbers_before(ledger.producer.batches(), end).all(is_open);
        state.has_stragglers = has_stragglers;
    }
}

/// Takes the `failed` records, in ascending order, out of the producer. Returns those that stay, because a batch that a
/// broker may have received cannot change, and may still be stored.
fn withdraw(ledger: &mut Ledger, failed: &[u64], first_open: u64) -> Vec<u64> {
    if let [number] = *failed
        && ledger.producer.drop_rejected(ticket(number))
    {
        return Vec::new();
    }

    let end = failed.last().map_or(0, |last| last + 1);
    let is_failed = |number: &u64| *number >= first_open && failed.binary_search(number).is_ok();

    ledger
        .producer
        .retain_before(ticket(end), |ticket| ticket.number >= first_open && !is_failed(&ticket.number));
    numbers_before(ledger.producer.batches(), end).filter(is_failed).collect()
}

impl State {
    /// Notes that a caller awaits the record with this number. Returns whether that ends the linger.
    fn count_caller(&mut self, number: u64) -> bool {
        let is_gathered = number >= self.gathered.first;
        self.expected_callers = self.expected_callers.saturating_sub(1);
        self.gathered.callers += usize::from(is_gathered);
        // a few callers beside many unanswered ones wait for those, or they would keep sending small requests
        let unanswered = || self.gathered.first.saturating_sub(self.unsettled.first());
        is_gathered && self.expected_callers == 0 && unanswered() <= 4 * self.gathered.callers as u64
    }

    fn note(&mut self, topic: &Arc<str>, problem: &OutputProblem) -> &mut Trouble {
        let new =
            Trouble { problem: problem.clone(), number: 0, at: Instant::now(), has_lost_records: false };
        let trouble = self.troubles.entry(Arc::clone(topic)).or_insert_with(|| new.clone());
        (trouble.problem, trouble.at) = (new.problem, new.at);
        trouble
    }
}

fn numbers(tickets: impl Iterator<Item = Ticket>) -> impl Iterator<Item = u64> {
    tickets.filter(|it| it.sender == SENDER).map(|it| it.number)
}

/// The buffer's records in these batches whose numbers are below `end`.
fn numbers_before<'a>(batches: impl Iterator<Item = &'a Batch>, end: u64) -> impl Iterator<Item = u64> {
    numbers(batches.flat_map(move |batch| batch.tickets_before(ticket(end))))
}

fn ticket(number: u64) -> Ticket {
    Ticket { sender: SENDER, number }
}

impl Source for Buffer {
    fn collect(&self, ledger: &mut Ledger) -> Option<Duration> {
        let (mut state, timeout) = (lock(&self.state), self.limits.delivery_timeout);
        let next = Gathered { first: state.unsettled.next(), ..Gathered::default() };
        let Gathered { first, mut blocks, callers, is_urgent } = std::mem::replace(&mut state.gathered, next);
        if !is_urgent && !blocks.is_empty() {
            // a linger that has run out shows that most of the others are not coming back
            state.expected_callers = state.expected_callers.min(4 * callers.saturating_sub(1));
        }
        state.troubles.retain(|_, it| it.at.elapsed() < timeout.max(GRACE));
        let (has_orphans, expired) = (take(&mut state.has_orphans), state.unsettled.older_than(timeout));
        drop(state);
        // before the push, so that the backoff of orphans delays no new record, and after it for cancelled new ones
        has_orphans.then(|| self.drop_orphans(ledger));
        ledger.push(ticket(first), &blocks);
        has_orphans.then(|| self.drop_orphans(ledger));
        if !self.is_settled(expired) {
            self.expire(ledger, expired, self.limits.expiry);
        }
        blocks.retain(|it| it.capacity() == BLOCK.1);
        blocks.iter_mut().for_each(Vec::clear);
        let mut state = lock(&self.state);
        state.spare.extend(blocks);
        state.spare.truncate(4 * ENOUGH);
        state.unsettled.age().map(|age| timeout.saturating_sub(age))
    }

    fn answered(&self, ledger: &mut Ledger, has_failed: bool, _: Duration) {
        if has_failed && lock(&self.state).has_stragglers {
            self.drop_orphans(ledger);
        }
    }

    fn stored(&self, _: &mut Ledger, batch: &Batch, key: &TopicPartition, first: Option<i64>) {
        let mut state = lock(&self.state);
        state.troubles.remove(&key.topic);
        if state.unsettled.bytes() == 0 {
            return;
        }
        let own = batch.tickets().zip(0..).filter(|(ticket, _)| ticket.sender == SENDER);
        let written =
            |index| Written { partition: key.partition, offset: first.map(|it| it.saturating_add(index)) };
        let settled =
            state.unsettled.settle(own.map(|(it, index)| (it.number, Outcome::Stored(written(index)))));
        self.publish(state, settled.wakers);
    }

    fn failed(&self, ledger: &mut Ledger, topic: &Arc<str>, tickets: &[Ticket], problem: &OutputProblem) {
        use OutputProblem::*;
        let mut affected = numbers(tickets.iter().copied()).peekable();
        if affected.peek().is_none() {
            return;
        }
        if !problem.is_of_record() {
            lock(&self.state).note(topic, problem).number = ledger.status.failures;
            self.changed.notify_waiters();
        }
        let end = match problem {
            UnknownTopic { .. } | UnknownPartition { .. } => {
                lock(&self.state).unsettled.older_than(PROPAGATION)
            }
            _ if problem.is_lasting() => u64::MAX,
            _ => return ledger.warn(topic, problem),
        };
        self.fail(ledger, affected.filter(|it| *it < end).collect(), topic, problem, None);
    }

    fn polled(&self, _: &mut Ledger) -> Option<Duration> {
        self.relay.begin();
        None
    }

    fn in_doubt(&self, batch: &Batch) {
        let mut state = lock(&self.state);
        numbers(batch.tickets()).for_each(|number| state.unsettled.set_in_doubt(number));
    }
}
