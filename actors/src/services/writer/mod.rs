//! # Writer: produces a member's output, dead letters and retries
//!
//! The decisions are those of [`Producer`](kafka_troupe_proto::producer::Producer). This actor supplies its records,
//! timers and connections. Every request has `acks=all`, and none creates a topic.
//!
//! - *Mailbox*: `Announced` (a claim's outbox has records), `Submit` and `Abandon` (one record that a caller awaits),
//!   `Answered`, [`Stop`], and the messages of `dead_letters`. Emitted records pass through the outboxes, so they cost a
//!   message per `troupe.output.linger.ms` or per 512 KiB, and not per record.
//! - *State*: the [`Ledger`], and a link to each broker that has unanswered requests.
//! - *Supervision*: restarted by the `ConsumerSystem` after a panic. The ledger survives, and unanswered batches are sent
//!   again under their sequence numbers.
//! - *Talks to*: brokers (Metadata, InitProducerId, Produce). Runs only in a member that has something to write.
//!
//! The writer takes a claim's output only under its lease, and drops what is unsent when the claim ends. With
//! `troupe.exactly.once` it writes only within the transactions that the offset committer runs, and a second writer serves
//! [`Output::send`].

mod ledger;
mod output;
mod requests;
mod submission;
mod trace_context;
mod transaction;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::Partitioner;
use kafka_troupe_proto::producer::{Effect, Outcome, Sending, Ticket};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::Instant;

pub(crate) use ledger::Ledger;
pub use ledger::OutputStatus;
pub use output::{Output, OutputError};
use requests::Link;
pub(crate) use submission::Submission;
pub use submission::Written;
pub use transaction::TransactionStatus;

use crate::base::supervise::ExitGuard;
use crate::base::sync::lock;
use crate::clients::brokers::{ClusterClient, MEMORY, Topics};
use crate::data::registry::Outbox;

/// How often claims with unstored output are checked for their end or a renewed lease.
const REVIEW: Duration = Duration::from_millis(100);

/// Stops the writer. Records that are not stored yet may be lost.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct Stop;

/// The first claim since the last collection has released records, or a claim has released enough to end the linger.
#[derive(Message)]
#[rtype(result = "()")]
struct Announced {
    may_linger: bool,
}

/// The outcomes of a broker's earliest unanswered request.
#[derive(Message)]
#[rtype(result = "()")]
struct Answered(i32, Vec<Outcome>);

/// What the successive instances of a [`Writer`] share.
#[derive(Clone)]
pub(crate) struct WriterSetup {
    pub(crate) output: Output,
    pub(crate) client: ClusterClient,
    pub(crate) ledger: Arc<Mutex<Ledger>>,
    /// The writer without transactions that a transactional one has beside it.
    pub(crate) direct: Option<Box<Self>>,
}

impl std::fmt::Debug for WriterSetup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.output.fmt(f)
    }
}

impl WriterSetup {
    pub(crate) fn new(
        output: Output,
        client: ClusterClient,
        partitioner: Partitioner,
        backoff: Duration,
    ) -> Self {
        let direct =
            output.direct().map(|it| Box::new(Self::new(it.clone(), client.clone(), partitioner, backoff)));
        let mut ledger = Ledger::new(partitioner, backoff);
        if let Some(id) = output.transactional_id() {
            (ledger.is_transactional, ledger.transaction.status.id) = (true, id.to_string());
            ledger.producer.transactional();
        }
        Self { output, client, ledger: Arc::new(ledger.into()), direct }
    }

    /// The status of this writer and its direct one.
    pub(crate) fn describe(&self) -> OutputStatus {
        let mut status = lock(&self.ledger).describe();
        if let Some(direct) = self.direct.as_ref().map(|it| it.describe()) {
            status.records += direct.records;
            status.bytes += direct.bytes;
            status.failures += direct.failures;
            status.unstored_records += direct.unstored_records;
            status.unstored_bytes += direct.unstored_bytes;
            status.last_error = status.last_error.or(direct.last_error);
        }
        status
    }
}

/// The actor that produces a member's output, dead letters and retries.
pub struct Writer {
    pub(crate) setup: WriterSetup,
    links: BTreeMap<i32, UnboundedSender<Vec<Sending>>>,
    /// When the outboxes are collected next, and when the producer's next wait ends.
    timers: [Option<(Instant, SpawnHandle)>; 2],
    will_poll: bool,
    guard: Option<ExitGuard>,
    pub(crate) messages: u64,
}

#[derive(Clone, Copy)]
enum Timer {
    Collect,
    Poll,
}

impl Writer {
    pub(crate) fn with(setup: WriterSetup, guard: Option<ExitGuard>) -> Self {
        Self { setup, links: BTreeMap::new(), timers: [None; 2], will_poll: false, guard, messages: 0 }
    }

    /// Applies an input. The producer is polled once the mailbox is empty, so that inputs share their requests.
    fn input<T>(&mut self, ctx: &mut Context<Self>, input: impl FnOnce(&mut Ledger) -> T) -> T {
        if !std::mem::replace(&mut self.will_poll, true) {
            ctx.spawn(fut::ready(()).map(|(), this: &mut Self, ctx| this.poll(ctx)));
        }
        let ledger = &mut *lock(&self.setup.ledger);
        ledger.producer.set_time(ledger.began.elapsed().as_millis() as u64);
        self.messages += 1;
        input(ledger)
    }

    /// Makes a timer ring at `at` at the latest.
    fn set(&mut self, timer: Timer, at: Instant, ctx: &mut Context<Self>) {
        let slot = &mut self.timers[timer as usize];
        if let Some((_, later)) = slot.take_if(|(set, _)| at < *set) {
            ctx.cancel_future(later);
        }
        let ring = move |this: &mut Self, ctx: &mut Context<Self>| {
            this.timers[timer as usize] = None;
            match timer {
                Timer::Collect => this.collect(ctx),
                Timer::Poll => this.input(ctx, |_| {}),
            }
        };
        slot.get_or_insert_with(|| (at, ctx.run_later(at.saturating_duration_since(Instant::now()), ring)));
    }

    /// Takes the released records of all claims whose lease is live.
    fn collect(&mut self, ctx: &mut Context<Self>) {
        let (announced, packing) = (self.setup.output.take_announced(), self.setup.output.packing());
        let has_claims = self.input(ctx, |ledger| {
            ledger.claims.extend(announced);
            ledger.review_claims();
            for claim in ledger.claims.clone().into_values() {
                let Some(claim) = claim.upgrade().filter(|it| it.gate.is_leased()) else { continue };
                if ledger.is_transactional {
                    ledger.admit(&claim, packing);
                } else if let Some((sender, taken)) = claim.positions.with(Outbox::take) {
                    ledger.push(Ticket { sender, number: taken.number }, taken.blocks, packing);
                }
            }
            !ledger.claims.is_empty()
        });
        if has_claims {
            self.set(Timer::Collect, Instant::now() + REVIEW, ctx);
        }
    }

    fn poll(&mut self, ctx: &mut Context<Self>) {
        self.will_poll = false;
        let ledger = Arc::clone(&self.setup.ledger);
        let ledger = &mut *lock(&ledger);
        let (effects, next) = ledger.poll();
        let mut topics = Topics::new();
        for effect in effects {
            match effect {
                Effect::LookUp(topic) => _ = topics.insert(topic),
                Effect::Identify => self.identify(ctx),
                Effect::Produce { broker, batches } => self.produce(broker, batches, ledger, ctx),
                Effect::Stored { batch, partition: key, offset } => {
                    ledger.stored(&batch, &key.topic, key.partition, offset);
                    ledger.producer.recycle(&key, batch);
                }
                Effect::Failed { topic, tickets, problem } => {
                    let is_news = || self.setup.client.cluster.is_news(&topic, &problem.to_string(), MEMORY);
                    if ledger.failed(&tickets, &topic, &problem) && is_news() {
                        tracing::warn!(%topic, why = %problem, "output is not stored yet; retrying");
                    }
                }
            }
        }
        let open = &ledger.transaction;
        let needs_step =
            || !open.machine.is_open() || open.failure.is_some() || !ledger.producer.wanted().is_empty();
        if open.began.is_some() && needs_step() {
            open.changed.notify_one();
        }
        if !topics.is_empty() {
            self.look_up(topics, ctx);
        }
        if let Some(next) = next {
            self.set(Timer::Poll, ledger.began + Duration::from_millis(next), ctx);
        }
    }

    fn look_up(&self, topics: Topics, ctx: &mut Context<Self>) {
        let found = self.setup.client.clone().leaders(topics.clone(), BTreeSet::new());
        ctx.spawn(found.into_actor(self).map(move |found, this, ctx| {
            this.input(ctx, |ledger| {
                ledger.brokers.extend(found.iter().flat_map(|it| &it.brokers).map(|it| (it.id, it.clone())));
                topics
                    .iter()
                    .for_each(|topic| ledger.producer.looked_up(topic, requests::leaders_of(topic, &found)));
            });
        }));
    }

    fn identify(&self, ctx: &mut Context<Self>) {
        ctx.spawn(requests::identify(self.setup.client.clone()).into_actor(self).map(|answer, this, ctx| {
            this.input(ctx, |ledger| {
                if let Ok(id) = &answer
                    && ledger.status.is_idempotent.replace(id.is_ok()) != Some(false)
                    && let Err(why) = id
                {
                    tracing::warn!(why, "writing without idempotence: a lost response can duplicate records");
                }
                ledger.producer.identified(answer.map(Result::ok));
            });
        }));
    }

    fn produce(&mut self, broker: i32, batches: Vec<Sending>, ledger: &Ledger, ctx: &mut Context<Self>) {
        if self.links.get(&broker).is_none_or(UnboundedSender::is_closed) {
            let ((link, requests), writer) = (unbounded_channel(), ctx.address());
            let id = self.setup.output.transactional_id().cloned();
            let task = Link::new(requests, id, move |outcomes| writer.do_send(Answered(broker, outcomes)));
            ctx.spawn(task.run(self.setup.client.clone(), ledger.brokers[&broker].clone()).into_actor(self));
            self.links.insert(broker, link);
        }
        // the link runs in this context, so it cannot have ended since the check
        let _ = self.links[&broker].send(batches);
    }
}

impl Actor for Writer {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.input(ctx, |ledger| ledger.producer.restart());
    }
}

impl Handler<Announced> for Writer {
    type Result = ();

    fn handle(&mut self, Announced { may_linger }: Announced, ctx: &mut Self::Context) {
        match self.setup.output.linger() {
            linger if may_linger && !linger.is_zero() => {
                self.set(Timer::Collect, Instant::now() + linger, ctx);
            }
            _ => self.collect(ctx),
        }
    }
}

impl Handler<Answered> for Writer {
    type Result = ();

    fn handle(&mut self, Answered(broker, outcomes): Answered, ctx: &mut Self::Context) {
        self.input(ctx, |ledger| {
            // a sender may have left while its batch was in flight
            ledger.has_orphans |= outcomes.iter().any(|it| !matches!(it, Outcome::Stored(_)));
            ledger.producer.answered(broker, outcomes);
        });
    }
}

impl Handler<Stop> for Writer {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        self.guard.iter_mut().for_each(ExitGuard::dismiss);
        lock(&self.setup.ledger).callers.clear();
        ctx.stop();
    }
}
