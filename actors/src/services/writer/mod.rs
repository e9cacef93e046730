//! # Writer: produces the records of its sources
//!
//! The decisions are those of [`Producer`]. This actor supplies its timers and connections. Every request has `acks=all`,
//! and none creates a topic.
//!
//! | Writer of | [Sources](Source) |
//! |---|---|
//! | A stand-alone producer | A [`Buffer`], whose records belong to no input |
//! | A member | A buffer, and the [`Collector`] of the claims' outboxes |
//! | A member of a share group | The same, but its output and letters go through the buffer, because it has no claims |
//! | A member with `troupe.exactly.once` | The offset committer's open transaction; a second writer has the buffer |
//!
//! - *Mailbox*: `Announced` (a source has records), `Answered`, [`Stop`], and the messages of `dead_letters`. Records cost
//!   a message per linger or per 512 KiB, and not each their own.
//! - *State*: the [`Ledger`], and a link to each broker that has unanswered requests.
//! - *Supervision*: restarted by its member or producer after a panic. The ledger and the sources survive, and unanswered
//!   batches are sent again under their sequence numbers.
//! - *Talks to*: brokers (Metadata, InitProducerId, Produce).

mod buffer;
mod collector;
mod error;
mod ledger;
mod output;
mod requests;
mod settings;
mod source;
mod status;
pub(crate) mod trace_context;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::OutputProblem;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::producer::{Effect, Outcome, Producer, Sending};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::Instant;

pub(crate) use buffer::{Buffer, Limits};
pub use buffer::{Delivery, Written};
pub(crate) use collector::{Collector, REVIEW};
use error::Failed;
pub use error::{OutputError, Undelivered};
pub(crate) use ledger::Ledger;
pub use output::Output;
#[cfg(feature = "share")]
pub(crate) use output::locked::Emitted;
use requests::Link;
pub(crate) use settings::Settings;
pub(crate) use source::Source;
pub use status::{OutputStatus, TransactionStatus};

use crate::base::actor_meter::ActorMeter;
use crate::base::mailbox::Address;
use crate::base::mailbox::metered;
use crate::base::supervise::{ExitGuard, Slot};
use crate::base::sync::lock;
use crate::clients::brokers::{ClusterClient, MEMORY, Topics};

/// Stops the writer. Records that are not stored yet may be lost.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct Stop;

/// A source has records, which the writer must collect within `linger`.
#[derive(Message)]
#[rtype(result = "()")]
struct Announced {
    linger: Duration,
}

impl Announced {
    const NOW: Self = Self { linger: Duration::ZERO };
}

/// The outcomes of a broker's earliest unanswered request.
#[derive(Message)]
#[rtype(result = "()")]
struct Answered {
    broker: i32,
    outcomes: Vec<Outcome>,
    throttle: Duration,
    /// The writer's count of disconnects when the request was sent.
    disconnects: u64,
}

/// What the successive instances of a [`Writer`] share.
#[derive(Clone)]
pub(crate) struct WriterSetup {
    pub(crate) slot: Slot<Writer>,
    pub(crate) client: ClusterClient,
    pub(crate) ledger: Arc<Mutex<Ledger>>,
    pub(crate) sources: Vec<Arc<dyn Source>>,
    /// The source that takes single records.
    pub(crate) buffer: Option<Arc<Buffer>>,
    /// The id that Produce requests carry.
    pub(crate) transactional_id: Option<Arc<str>>,
}

impl WriterSetup {
    /// A writer without a source.
    pub(crate) fn new(slot: Slot<Writer>, client: ClusterClient, settings: Settings) -> Self {
        let backoff_ms = settings.backoff.as_millis().clamp(1, u32::MAX.into()) as u64;
        let producer = Producer::new(settings.partitioner, settings.codec, backoff_ms)
            .with_batch_bytes(settings.batch_bytes);
        let ledger = Arc::new(Ledger::new(producer, Arc::clone(&client.cluster)).into());
        Self { slot, client, ledger, sources: Vec::new(), buffer: None, transactional_id: None }
    }

    /// The writer of a buffer.
    pub(crate) fn of(buffer: &Arc<Buffer>, client: ClusterClient, settings: Settings) -> Self {
        let setup = Self::new(buffer.writer().clone(), client, settings).with(Arc::clone(buffer) as _);
        Self { buffer: Some(Arc::clone(buffer)), ..setup }
    }

    pub(crate) fn with(mut self, source: Arc<dyn Source>) -> Self {
        self.sources.push(source);
        self
    }

    /// Starts the next instance.
    pub(crate) fn start(&self, arbiter: &ArbiterHandle, meter: ActorMeter, guard: Option<ExitGuard>) {
        let setup = self.clone();
        self.slot.put(Address::start(arbiter, meter, move |_| Writer::with(setup, guard)));
        // an announcement may have gone to the previous instance
        self.slot.do_send(Announced::NOW);
    }

    /// Stops the writer for good, and fails the records of its buffer.
    pub(crate) fn stop(&self, why: &'static str) {
        if let Some(buffer) = &self.buffer {
            buffer.close(OutputProblem::NotRunning);
            buffer.give_up(&mut lock(&self.ledger), u64::MAX, why);
        }
        self.slot.do_send(Stop);
        self.slot.clear();
    }
}

/// The actor that produces records: the output, dead letters and retries of a member, or those of a producer.
pub struct Writer {
    pub(crate) setup: WriterSetup,
    links: OrderedMap<i32, (UnboundedSender<Vec<Sending>>, SpawnHandle)>,
    disconnects: u64,
    /// The next time of each [`Timer`].
    timers: [Option<(Instant, SpawnHandle)>; 3],
    will_poll: bool,
    guard: Option<ExitGuard>,
}

#[derive(Clone, Copy)]
enum Timer {
    /// Announced records are collected.
    Linger,
    /// A source has asked to be collected again.
    Collect,
    /// A wait of the producer ends.
    Poll,
}

impl Writer {
    pub(crate) fn with(setup: WriterSetup, guard: Option<ExitGuard>) -> Self {
        Self { setup, links: OrderedMap::new(), disconnects: 0, timers: [None; 3], will_poll: false, guard }
    }

    /// Applies an input. The producer is polled once the mailbox is empty, so that inputs share their requests.
    fn input<T>(
        &mut self,
        ctx: &mut Context<Self>,
        input: impl FnOnce(&mut Ledger, &[Arc<dyn Source>]) -> T,
    ) -> T {
        if !std::mem::replace(&mut self.will_poll, true) {
            ctx.spawn(fut::ready(()).map(|(), this: &mut Self, ctx| this.poll(ctx)));
        }
        let ledger = &mut *lock(&self.setup.ledger);
        ledger.producer.set_time(ledger.now().as_millis() as u64);
        input(ledger, &self.setup.sources)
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
                Timer::Linger | Timer::Collect => this.collect(ctx),
                Timer::Poll => this.input(ctx, |_, _| {}),
            }
        };
        slot.get_or_insert_with(|| (at, ctx.run_later(at.saturating_duration_since(Instant::now()), ring)));
    }

    pub(crate) fn collect(&mut self, ctx: &mut Context<Self>) {
        // a linger must not cut short that of later records
        if let Some((_, timer)) = self.timers[Timer::Linger as usize].take() {
            ctx.cancel_future(timer);
        }
        let again =
            self.input(ctx, |ledger, sources| sources.iter().filter_map(|it| it.collect(ledger)).min());
        if let Some(delay) = again {
            self.set(Timer::Collect, Instant::now() + delay, ctx);
        }
    }

    fn collect_within(&mut self, delay: Duration, ctx: &mut Context<Self>) {
        if delay.is_zero() {
            self.collect(ctx);
        } else {
            self.set(Timer::Linger, Instant::now() + delay, ctx);
        }
    }

    fn poll(&mut self, ctx: &mut Context<Self>) {
        self.will_poll = false;
        let ledger = Arc::clone(&self.setup.ledger);
        let mut ledger = lock(&ledger);
        // a source that drops a failed record lets those behind it proceed
        let next = loop {
            let (effects, next) = ledger.producer.poll();
            let has_failed = effects.iter().any(|it| matches!(it, Effect::Failed { .. }));
            self.perform(effects, &mut ledger, ctx);
            if !has_failed {
                break next;
            }
        };
        if let Some(next) = next {
            self.set(Timer::Poll, ledger.began + Duration::from_millis(next), ctx);
        }
        let again = self.setup.sources.iter().filter_map(|it| it.polled(&mut ledger)).min();
        drop(ledger);
        if let Some(delay) = again {
            self.collect_within(delay, ctx);
        }
    }

    /// Applies an input that can change the fate of records. The sources learn that under the same lock, or a record that
    /// is given up meanwhile would get the wrong outcome.
    fn outcome(&mut self, ctx: &mut Context<Self>, input: impl FnOnce(&mut Ledger, &[Arc<dyn Source>])) {
        self.input(ctx, |_, _| {});
        let ledger = Arc::clone(&self.setup.ledger);
        let ledger = &mut *lock(&ledger);
        input(ledger, &self.setup.sources);
        self.perform(ledger.producer.take_effects(), ledger, ctx);
    }

    fn perform(&mut self, effects: Vec<Effect>, ledger: &mut Ledger, ctx: &mut Context<Self>) {
        let mut topics = Topics::new();
        for effect in effects {
            let sources = self.setup.sources.iter();
            match effect {
                Effect::LookUp(topic) => _ = topics.insert(topic),
                Effect::Identify => self.identify(ctx),
                Effect::Produce { broker, batches } => self.produce(broker, batches, ledger, ctx),
                Effect::Stored { batch, partition: key, offset } => {
                    ledger.stored(&batch, &key.topic);
                    sources.for_each(|it| it.stored(ledger, &batch, &key, offset));
                    ledger.producer.recycle(&key, batch);
                }
                Effect::Failed { topic, tickets, problem } => {
                    ledger.failed(&topic, &problem);
                    sources.for_each(|it| it.failed(ledger, &topic, &tickets, &problem));
                }
                Effect::InDoubt(batch) => sources.for_each(|it| it.in_doubt(&batch)),
                Effect::Uncompressed(topic) => {
                    if self.setup.client.cluster.is_news(&topic, "compression", MEMORY) {
                        tracing::warn!(%topic, "the broker refuses compressed records, and gets them uncompressed; check compression.type");
                    }
                }
                Effect::Disconnect => {
                    self.disconnects += 1;
                    std::mem::take(&mut self.links)
                        .into_values()
                        .for_each(|(_, task)| _ = ctx.cancel_future(task));
                }
            }
        }
        if !topics.is_empty() {
            self.look_up(topics, ctx);
        }
    }

    fn look_up(&self, topics: Topics, ctx: &mut Context<Self>) {
        let found = self.setup.client.clone().leaders(topics.clone(), BTreeSet::new());
        ctx.spawn(found.into_actor(self).map(move |found, this, ctx| {
            this.input(ctx, |ledger, _| {
                ledger.brokers.extend(found.iter().flat_map(|it| &it.brokers).map(|it| (it.id, it.clone())));
                topics
                    .iter()
                    .for_each(|topic| ledger.producer.looked_up(topic, requests::leaders_of(topic, &found)));
            });
        }));
    }

    fn identify(&self, ctx: &mut Context<Self>) {
        ctx.spawn(requests::identify(self.setup.client.clone()).into_actor(self).map(|answer, this, ctx| {
            this.input(ctx, |ledger, _| {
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
        if self.links.get(&broker).is_none_or(|(link, _)| link.is_closed()) {
            let ((link, requests), writer, disconnects) =
                (unbounded_channel(), Address::of(ctx), self.disconnects);
            let answered = move |outcomes, throttle| {
                writer.do_send(Answered { broker, outcomes, throttle, disconnects });
            };
            let task = Link::new(requests, self.setup.transactional_id.clone(), answered);
            let task = task.run(self.setup.client.clone(), ledger.brokers[&broker].clone());
            self.links.insert(broker, (link, ctx.spawn(fut::wrap_future(task))));
        }
        // the link runs in this context, so it cannot have ended since the check
        let _ = self.links[&broker].0.send(batches);
    }
}

metered!(Writer);

impl Actor for Writer {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.outcome(ctx, |ledger, _| ledger.producer.restart());
    }
}

impl Handler<Announced> for Writer {
    type Result = ();

    fn handle(&mut self, Announced { linger }: Announced, ctx: &mut Self::Context) {
        self.collect_within(linger, ctx);
    }
}

impl Handler<Answered> for Writer {
    type Result = ();

    fn handle(
        &mut self,
        Answered { broker, outcomes, throttle, disconnects }: Answered,
        ctx: &mut Self::Context,
    ) {
        if disconnects != self.disconnects {
            return;
        }
        self.outcome(ctx, |ledger, sources| {
            let has_failed = outcomes.iter().any(|it| !matches!(it, Outcome::Stored(_)));
            ledger.producer.answered(broker, outcomes);
            sources.iter().for_each(|it| it.answered(ledger, has_failed, throttle));
        });
    }
}

impl Handler<Stop> for Writer {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        self.guard.iter_mut().for_each(ExitGuard::dismiss);
        self.setup.stop("the writer has stopped");
        ctx.stop();
    }
}
