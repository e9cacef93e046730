//! # Writer: produces the records of its sources
//!
//! The decisions are those of [`Producer`]. This actor supplies its timers and connections. Every request has
//! `acks=all`, and none creates a topic. A *letter* is a failed record on its way to a dead-letter or retry
//! topic. The *linger* is the time for which new records wait, so that later ones can share their request.
//!
//! | Writer of | [Sources](Source) |
//! |---|---|
//! | A stand-alone producer | A [`Buffer`], whose records belong to no input |
//! | A member | A buffer, and the [`Collector`] of the claims' outboxes |
//! | A member of a share group | The same, but its output and letters go through the buffer, because it has no claims |
//! | A member with `troupe.exactly.once` | The offset committer's open transaction; a second writer has the buffer |
//!
//! - *Mailbox*: `Announced` (a source has records), `Answered`, [`Stop`], and the messages of `dead_letters`.
//!   Records cost a message per linger or per 512 KiB, and not each their own.
//! - *State*: the [`WriterState`], and a connection to each broker that has unanswered requests.
//! - *Supervision*: restarted by its member or producer after a panic. The `WriterState` and the sources
//!   survive, and unanswered batches are sent again under their sequence numbers.
//! - *Talks to*: brokers (Metadata, InitProducerId, Produce, and DescribeConfigs for the topics of letters).

mod buffer;
mod collector;
mod error;
mod ledger;
mod output;
mod produce_connection;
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
use kafka_troupe_proto::producer::{Effect, Outcome, Producer, RequestLimit, Sending};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::Instant;

#[cfg(feature = "testkit")]
pub use buffer::HeldRecord;
pub(crate) use buffer::{Awaited, Buffer, Limits};
pub use buffer::{Delivery, Written};
pub(crate) use collector::{Collector, REVIEW_INTERVAL};
use error::Failed;
pub use error::{OutputError, Undelivered};
pub(crate) use ledger::WriterState;
pub use output::Output;
pub(crate) use output::locked::Emitted;
use produce_connection::ProduceConnection;
use requests::ProducerIdAnswer;
pub(crate) use settings::Settings;
pub(crate) use source::Source;
pub use status::{OutputStatus, TransactionStatus};

use crate::base::actor_meter::ActorMeter;
use crate::base::mailbox::Address;
use crate::base::mailbox::metered;
use crate::base::supervise::{ExitGuard, Slot};
use crate::clients::brokers::{ClusterClient, RETRY_QUIET_PERIOD, Topics};
use crate::data::traces::lock_deferring_spans;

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
    /// For how long the broker reads no further request.
    throttle: Duration,
    /// The writer's count of disconnects when the request was sent.
    disconnects: u64,
}

/// What the successive instances of a [`Writer`] share.
#[derive(Clone)]
pub(crate) struct WriterSetup {
    pub(crate) slot: Slot<Writer>,
    pub(crate) client: ClusterClient,
    pub(crate) state: Arc<Mutex<WriterState>>,
    pub(crate) sources: Vec<Arc<dyn Source>>,
    /// The source that takes single records.
    pub(crate) buffer: Option<Arc<Buffer>>,
    /// The id that Produce requests carry.
    pub(crate) transactional_id: Option<Arc<str>>,
    request_limit: RequestLimit,
    /// The dead-letter and retry topics, with the delays of the latter.
    pub(crate) letter_topics: Arc<OrderedMap<Arc<str>, Option<Duration>>>,
}

impl WriterSetup {
    /// A writer without a source.
    pub(crate) fn new(slot: Slot<Writer>, client: ClusterClient, settings: Settings) -> Self {
        let backoff_ms = settings.backoff.as_millis().clamp(1, u32::MAX.into()) as u64;
        let producer = Producer::new(settings.partitioner, settings.codec, backoff_ms)
            .with_limits(settings.batch_bytes, settings.request_limit)
            .with_impatient_sender(buffer::SENDER);
        let state = WriterState::new(producer, Arc::clone(&client.cluster));

        Self {
            slot,
            client,
            state: Arc::new(Mutex::new(state)),
            sources: Vec::new(),
            buffer: None,
            transactional_id: None,
            request_limit: settings.request_limit,
            letter_topics: Arc::default(),
        }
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
        let address = Address::start(arbiter, meter, move |_| Writer::with(setup, guard));
        self.slot.put(address);

        // An announcement may have gone to the previous instance.
        self.slot.do_send(Announced::NOW);
    }

    /// Stops the writer for good, and fails the records of its buffer.
    pub(crate) fn stop(&self, why: &'static str) {
        if let Some(buffer) = &self.buffer {
            buffer.close(OutputProblem::NotRunning);
            let all_records = u64::MAX;
            buffer.give_up(&mut lock_deferring_spans(&self.state), all_records, why);
        }

        self.slot.do_send(Stop);
        self.slot.clear();
    }
}

/// The actor that produces records: the output, dead letters and retries of a member, or those of a producer.
pub struct Writer {
    pub(crate) setup: WriterSetup,
    /// By broker id. A connection's task ends when it has no unanswered request.
    connections: OrderedMap<i32, ConnectionTask>,
    /// How often the producer has dropped all its requests. Outcomes from before the last time are ignored.
    disconnects: u64,
    /// The next time of each [`Timer`].
    timers: [Option<ScheduledTimer>; 3],
    is_poll_scheduled: bool,
    guard: Option<ExitGuard>,
}

/// The writer's handle to a running [`ProduceConnection`].
struct ConnectionTask {
    rounds: UnboundedSender<Vec<Sending>>,
    handle: SpawnHandle,
}

#[derive(Clone, Copy)]
struct ScheduledTimer {
    at: Instant,
    handle: SpawnHandle,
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
        Self {
            setup,
            connections: OrderedMap::new(),
            disconnects: 0,
            timers: [None; 3],
            is_poll_scheduled: false,
            guard,
        }
    }

    /// Runs `update` on the locked state, and schedules a poll of the producer. That poll waits until the
    /// mailbox is empty, so that the records of several updates share their requests.
    fn update<T>(
        &mut self,
        ctx: &mut Context<Self>,
        update: impl FnOnce(&mut WriterState, &[Arc<dyn Source>]) -> T,
    ) -> T {
        if !self.is_poll_scheduled {
            self.is_poll_scheduled = true;
            ctx.spawn(fut::ready(()).map(|(), this: &mut Self, ctx| this.poll(ctx)));
        }

        let state = &mut *lock_deferring_spans(&self.setup.state);
        let now_ms = state.now().as_millis() as u64;
        state.producer.set_time(now_ms);
        update(state, &self.setup.sources)
    }

    /// Makes a timer fire at `at` at the latest.
    fn schedule(&mut self, timer: Timer, at: Instant, ctx: &mut Context<Self>) {
        if let Some(scheduled) = self.timers[timer as usize] {
            if scheduled.at <= at {
                return;
            }
            ctx.cancel_future(scheduled.handle);
        }

        let delay = at.saturating_duration_since(Instant::now());
        let handle = ctx.run_later(delay, move |this, ctx| {
            this.timers[timer as usize] = None;
            match timer {
                Timer::Linger | Timer::Collect => this.collect(ctx),
                Timer::Poll => this.update(ctx, |_, _| {}),
            }
        });
        self.timers[timer as usize] = Some(ScheduledTimer { at, handle });
    }

    /// Moves the waiting records of all sources into the producer.
    pub(crate) fn collect(&mut self, ctx: &mut Context<Self>) {
        // This ends the linger. If its timer stayed, it would cut short the linger of later records.
        if let Some(linger) = self.timers[Timer::Linger as usize].take() {
            ctx.cancel_future(linger.handle);
        }

        let collect_again = self
            .update(ctx, |state, sources| sources.iter().filter_map(|source| source.collect(state)).min());
        if let Some(delay) = collect_again {
            self.schedule(Timer::Collect, Instant::now() + delay, ctx);
        }
    }

    fn collect_within(&mut self, delay: Duration, ctx: &mut Context<Self>) {
        if delay.is_zero() {
            self.collect(ctx);
        } else {
            self.schedule(Timer::Linger, Instant::now() + delay, ctx);
        }
    }

    /// Performs the producer's due effects, and schedules the next poll and collection.
    fn poll(&mut self, ctx: &mut Context<Self>) {
        self.is_poll_scheduled = false;
        let state = Arc::clone(&self.setup.state);
        let mut state = lock_deferring_spans(&state);

        // A source that drops a failed record lets those behind it proceed, so the producer is polled again
        // after a failure.
        let next_poll_ms = loop {
            let (effects, next_poll_ms) = state.producer.poll();
            let has_failed = effects.iter().any(|effect| matches!(effect, Effect::Failed { .. }));
            self.perform(effects, &mut state, ctx);
            if !has_failed {
                break next_poll_ms;
            }
        };
        if let Some(next_poll_ms) = next_poll_ms {
            self.schedule(Timer::Poll, state.began + Duration::from_millis(next_poll_ms), ctx);
        }

        let collect_again = self.setup.sources.iter().filter_map(|source| source.polled(&mut state)).min();
        drop(state);

        if let Some(delay) = collect_again {
            self.collect_within(delay, ctx);
        }
    }

    /// Like [`update`](Self::update), for an event that can decide the outcomes of records.
    ///
    /// The sources learn those outcomes under the same lock. Otherwise a record could be stored according to
    /// the producer, and then be given up and reported as not stored before its source has heard of that.
    fn update_outcomes(
        &mut self,
        ctx: &mut Context<Self>,
        update: impl FnOnce(&mut WriterState, &[Arc<dyn Source>]),
    ) {
        // Advances the clock, and schedules a poll.
        self.update(ctx, |_, _| {});

        let state = Arc::clone(&self.setup.state);
        let state = &mut *lock_deferring_spans(&state);
        update(state, &self.setup.sources);

        let effects = state.producer.take_effects();
        self.perform(effects, state, ctx);
    }

    fn perform(&mut self, effects: Vec<Effect>, state: &mut WriterState, ctx: &mut Context<Self>) {
        // All topics share one Metadata request.
        let mut to_look_up = Topics::new();

        for effect in effects {
            match effect {
                Effect::LookUp(topic) => {
                    to_look_up.insert(topic);
                }
                Effect::Identify => self.identify(ctx),
                Effect::Produce { broker, batches } => self.produce(broker, batches, state, ctx),
                Effect::Stored { batch, partition, offset } => {
                    state.stored(&batch, &partition.topic);
                    for source in &self.setup.sources {
                        source.stored(state, &batch, &partition, offset);
                    }
                    state.producer.recycle(&partition, batch);
                }
                Effect::Failed { topic, tickets, problem } => {
                    state.failed(&topic, &problem);
                    for source in &self.setup.sources {
                        source.failed(state, &topic, &tickets, &problem);
                    }
                }
                Effect::InDoubt(batch) => {
                    for source in &self.setup.sources {
                        source.in_doubt(&batch);
                    }
                }
                Effect::Uncompressed(topic) => {
                    let deserves_warning =
                        self.setup.client.cluster.is_new_cause(&topic, "compression", RETRY_QUIET_PERIOD);
                    if deserves_warning {
                        tracing::warn!(
                            %topic,
                            "the broker refuses compressed records, and gets them uncompressed; check \
                             compression.type"
                        );
                    }
                }
                Effect::Disconnect => {
                    self.disconnects += 1;
                    for connection in std::mem::take(&mut self.connections).into_values() {
                        ctx.cancel_future(connection.handle);
                    }
                }
            }
        }

        if !to_look_up.is_empty() {
            self.look_up(to_look_up, ctx);
        }
    }

    fn look_up(&self, topics: Topics, ctx: &mut Context<Self>) {
        let client = self.setup.client.clone();
        let letter_topics = Arc::clone(&self.setup.letter_topics);

        let lookup = async move {
            let brokers_to_ask_last = BTreeSet::new();
            let found = client.clone().leaders(topics.clone(), brokers_to_ask_last).await;

            let mut leaders_by_topic = Vec::new();
            for topic in topics {
                let mut leaders = requests::leaders_of(&topic, &found);
                if let (Ok(_), Some(delay)) = (&leaders, letter_topics.get(&topic)) {
                    leaders = requests::check_keeping(&client, &topic, *delay).await.and(leaders);
                }
                leaders_by_topic.push((topic, leaders));
            }
            (found, leaders_by_topic)
        };

        ctx.spawn(lookup.into_actor(self).map(move |(found, leaders_by_topic), this, ctx| {
            this.update(ctx, |state, _| {
                if let Ok(leaders) = &found {
                    state.brokers.extend(leaders.brokers.iter().map(|broker| (broker.id, broker.clone())));
                }
                for (topic, leaders) in leaders_by_topic {
                    state.producer.looked_up(&topic, leaders);
                }
            });
        }));
    }

    /// Requests a producer id, and passes the answer to the producer.
    fn identify(&self, ctx: &mut Context<Self>) {
        let request = requests::identify(self.setup.client.clone());

        ctx.spawn(request.into_actor(self).map(|answer, this, ctx| {
            this.update(ctx, |state, _| match answer {
                Ok(ProducerIdAnswer::Granted { id, epoch }) => {
                    state.status.is_idempotent = Some(true);
                    state.producer.identified(Ok(Some((id, epoch))));
                }
                Ok(ProducerIdAnswer::Refused { why }) => {
                    if state.status.is_idempotent != Some(false) {
                        tracing::warn!(
                            why,
                            "writing without idempotence: a lost response can duplicate records"
                        );
                    }
                    state.status.is_idempotent = Some(false);
                    state.producer.identified(Ok(None));
                }
                Err(problem) => state.producer.identified(Err(problem)),
            });
        }));
    }

    fn produce(&mut self, broker: i32, batches: Vec<Sending>, state: &WriterState, ctx: &mut Context<Self>) {
        if self.connections.get(&broker).is_none_or(|connection| connection.rounds.is_closed()) {
            let connection = self.connect(broker, state, ctx);
            self.connections.insert(broker, connection);
        }

        // The connection's task runs in this context, so it cannot have ended since the check.
        let _ = self.connections[&broker].rounds.send(batches);
    }

    fn connect(&self, broker: i32, state: &WriterState, ctx: &mut Context<Self>) -> ConnectionTask {
        let writer = Address::of(ctx);
        let disconnects = self.disconnects;
        let answered = move |outcomes, throttle| {
            writer.do_send(Answered { broker, outcomes, throttle, disconnects });
        };

        let (rounds, inbox) = unbounded_channel();
        let transactional_id = self.setup.transactional_id.clone();
        let connection = ProduceConnection::new(inbox, self.setup.request_limit, transactional_id, answered);
        let task = connection.run(self.setup.client.clone(), state.brokers[&broker].clone());

        ConnectionTask { rounds, handle: ctx.spawn(fut::wrap_future(task)) }
    }
}

metered!(Writer);

impl Actor for Writer {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.update_outcomes(ctx, |state, _| state.producer.restart());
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

        self.update_outcomes(ctx, |state, sources| {
            let has_failed = outcomes.iter().any(|outcome| !matches!(outcome, Outcome::Stored(_)));
            state.producer.answered(broker, outcomes);
            for source in sources {
                source.answered(state, has_failed, throttle);
            }
        });
    }
}

impl Handler<Stop> for Writer {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        if let Some(guard) = &mut self.guard {
            guard.dismiss();
        }

        self.setup.stop("the writer has stopped");
        ctx.stop();
    }
}
