//! Subscriptions: which topics to read, and how to handle their records.
//!
//! Actors from a factory and closures are called directly, which costs the least per record.
//! [Single records through a mailbox](Subscription::send_to) cost the most; `benches/RESULTS.md` has the
//! figures.
//!
//! A partition's records are delivered in order, each after the previous one is acknowledged, unless you set
//! [`InFlight::by_key`] or [`InFlight::window`]. Automatic commits cover only acknowledged records. The
//! partitions of a stream take turns of 100 ms, and one that waits for a retry or a dead letter delays no
//! other.
//!
//! ```
//! use actix::prelude::*;
//! use kafka_troupe::decoder::Utf8;
//! use kafka_troupe::{Builder, HandlerResult, Record, Subscription};
//!
//! struct Words(u64);
//!
//! impl Actor for Words {
//!     type Context = Context<Self>;
//! }
//!
//! impl Handler<Record<String>> for Words {
//!     type Result = HandlerResult;
//!
//!     fn handle(&mut self, line: Record<String>, _: &mut Context<Self>) -> HandlerResult {
//!         self.0 += line.decoded().split_whitespace().count() as u64;
//!         Ok(())
//!     }
//! }
//!
//! fn subscribe(builder: Builder) -> Builder {
//!     builder.subscription(Subscription::topic("lines").streams(4).decoder(Utf8).handle(|| Words(0)))
//! }
//! ```

#[cfg(feature = "state")]
mod durable_state;
pub(crate) mod fed_topics;
mod forward;
mod mailing;
mod per_partition;
mod remote_call;
mod replies;
pub(crate) mod retry_topics;
mod runtime;
pub(crate) mod subscribed;
mod supervised;
pub(crate) mod written_topics;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::group::{FailurePolicy, Gather, InFlight};
use kafka_troupe_proto::zk::topic_filter::TopicFilter;

use crate::actors::stream_queue::Target;
use crate::actors::stream_queue::{
    Actors, Addressed, Attach, ExistingActor, HandlerFactory, Handling, Host, Mode, RecordHost, SharedClosure,
};
use crate::data::record::HandlerResult;
use crate::data::record::batch::RecordBatch;
use crate::data::record::decoder::{Decoder, Undecoded};
use crate::data::record::{Gathered, HandlerError, Record};
use forward::Forwarded;
pub use replies::{Reply, ReplyStream};
pub use runtime::{on_runtime, on_runtime_cloned};
pub use subscribed::Subscribed;
use subscribed::Topics;

/// Describes which topics to read and how to handle their records. Finish it with a handler or with `pull`,
/// and pass the result to [`Builder::subscription`](crate::consumer_system::Builder::subscription).
///
/// One or more *streams* read the topics. Each stream is a consumer thread that delivers whole partitions in
/// order. Its partitions take turns of 100 ms, so a backlog or a retry in one does not hold up the others.
/// The end of a turn never interrupts a call, so choose batches that finish quickly.
#[must_use = "a subscription is incomplete until it has a handler or is pulled"]
pub struct Subscription<D = Undecoded> {
    topics: Topics,
    streams: u32,
    decoder: D,
    handling: Handling,
    in_flight: InFlight,
    flush_after: Option<Duration>,
}

impl<D> fmt::Debug for Subscription<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription")
            .field("topics", &self.topics)
            .field("streams", &self.streams)
            .field("handling", &self.handling)
            .finish_non_exhaustive()
    }
}

impl Subscription {
    /// Subscribes to one topic. The start refuses a name that no topic can have, such as librdkafka's pattern
    /// `^feed-.*`; use [`matching`](Self::matching) for that.
    pub fn topic(name: impl Into<String>) -> Self {
        Self::topics([name])
    }

    /// Subscribes to several topics, which share the streams, the decoder, the handler and the failure
    /// policy. The streams are named after the first topic, so pass that one to
    /// [`ConsumerHandle::streams`](crate::ConsumerHandle::streams).
    pub fn topics(names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::of(Topics::Named(names.into_iter().map(Into::into).collect()))
    }

    /// Subscribes to every current and future topic that matches `filter`, like
    /// `createMessageStreamsByFilter`. All matching topics share the streams. A topic created while the
    /// member runs is read from its beginning. Internal topics are excluded unless `exclude.internal.topics`
    /// is false.
    ///
    /// A member has at most one filter, and finds new topics within `troupe.filter.max.age.ms`. Outside a
    /// ZooKeeper group, it can also have named topics and retry topics, which the filter leaves out.
    pub fn matching(filter: TopicFilter) -> Self {
        let handling = Handling { filter: Some(filter.clone()), ..Handling::default() };
        Self { handling, ..Self::of(Topics::Matching(filter)) }
    }

    fn of(topics: Topics) -> Self {
        Self {
            topics,
            streams: 1,
            decoder: Undecoded,
            handling: Handling::default(),
            in_flight: InFlight::one(),
            flush_after: None,
        }
    }
}

// The compiler quotes the line of a bound that a call does not meet, so the comments on those lines are part
// of its message. No `diagnostic` attribute applies to a type that cannot be inferred, to a wrong
// signature, or to a trait of actix.
impl<D: Decoder> Subscription<D> {
    /// Sets the number of streams (default 1). Each stream runs its handler on its own thread. Streams in
    /// excess of the number of partitions stay idle.
    pub fn streams(mut self, streams: u32) -> Self {
        self.streams = streams;
        self
    }

    /// Sets the decoder. By default, the handler receives undecoded records.
    pub fn decoder<E: Decoder>(self, decoder: E) -> Subscription<E> {
        let Self { topics, streams, handling, in_flight, flush_after, .. } = self;
        Subscription { topics, streams, decoder, handling, in_flight, flush_after }
    }

    /// Sets the policy for records that fail to be handled or decoded.
    ///
    /// [By default](FailurePolicy::default), a failed record is retried 10 times. Its partition is then
    /// reported as stopped, and the record is retried every 10 s until it succeeds.
    pub fn on_failure(mut self, policy: FailurePolicy) -> Self {
        self.handling.on_failure = policy;
        self
    }

    /// Limits the time of one call of the handler (default: no limit). A timeout counts as an unmarked
    /// error, or with [`FailurePolicy::transient_timeouts`] as a transient one.
    ///
    /// When the time is up, the call's future is dropped. A call that blocks its thread is not interrupted.
    ///
    /// The handler must be async: a closure, or an actor that returns `ResponseFuture` or
    /// `ResponseActFuture`. `start` rejects other result types and [`send_to`](Self::send_to), whose calls
    /// cannot be cancelled, and a limit of zero.
    pub fn timeout(mut self, limit: Duration) -> Self {
        self.handling.timeout = Some(limit);
        self
    }

    /// Delivers each record only when it is this old, by its timestamp. The records of a partition keep their
    /// order, and a batch is due with its newest record. A waiting record holds up neither health, a
    /// rebalance, a shutdown nor other partitions.
    ///
    /// A record without a timestamp, as before Kafka 0.10, or dated in the future waits one delay from when
    /// its partition's owner first saw it, and up to 5 s and a sixteenth of the delay more. Automatic commits
    /// to Kafka store that time, so that it comes within two delays despite restarts. With other commits,
    /// each owner begins the wait anew, unless the next record with a usable timestamp is due.
    ///
    /// The topic needs a `retention.ms` well above the delay, and no compaction. Otherwise records can be
    /// deleted while they wait, and the member logs an error.
    ///
    /// The start refuses a delay above 365 days, in a share group, with `handle_state`, in a source of
    /// `fed_by`, and with [`pull`](Self::pull) or [`pull_with_acks`](Self::pull_with_acks).
    ///
    /// ```
    /// use std::time::Duration;
    /// use kafka_troupe::{Record, Subscription};
    /// # async fn send_welcome(_: Record) -> anyhow::Result<()> { Ok(()) }
    /// let signups =
    ///     Subscription::topic("signups").delay(Duration::from_secs(900)).handle_async(send_welcome);
    /// ```
    ///
    /// - If the writer's clock was 10 s behind, its record comes 10 s early.
    /// - A job and `caught_up` wait for a delayed record, and `Status::delayed` has the time that is left.
    ///   The record counts in the lag in records at once, but in the lag in seconds and the alert
    ///   `TroupeRecordsLate` only from when it is due.
    /// - Each partition waits with its next batch in memory. If those batches exceed
    ///   `troupe.queued.max.bytes`, some are dropped and fetched again when they are due.
    /// - In a test, give a `TestRecord` the timestamp -1, so that it waits one delay from when it is
    ///   produced.
    pub fn delay(mut self, age: Duration) -> Self {
        self.handling.delay = Some(age);
        self
    }

    /// Sets how many records a stream's handler processes concurrently (default [`InFlight::one`]). This
    /// helps async handlers and actors behind a mailbox; [`InFlight`] describes the effect on ordering.
    /// `start` rejects a higher limit for batches; gathered ones have [`Gather::in_flight`].
    pub fn in_flight(mut self, in_flight: InFlight) -> Self {
        self.in_flight = in_flight;
        self
    }

    /// Lets the application pull the records, and acknowledges each one at the first pull after its drop. If
    /// the loop buffers copies of the data, or passes records to tasks, use
    /// [`pull_with_acks`](Self::pull_with_acks), or a crash or a failed task can lose them.
    ///
    /// The records come as bytes from [`ConsumerHandle::streams`](crate::ConsumerHandle::streams), or decoded
    /// from [`ConsumerHandle::decoded_streams`](crate::ConsumerHandle::decoded_streams). The failure policy,
    /// the timeout and the in-flight limit do not apply, and setting one logs a warning.
    /// [`pull_with_replies`](Self::pull_with_replies) applies a policy.
    pub fn pull(self) -> Subscribed {
        let Self { topics, streams, decoder, handling, in_flight, .. } = self;
        let has_policy = handling.on_failure != FailurePolicy::default();
        if has_policy || handling.timeout.is_some() || !in_flight.is_one() {
            tracing::warn!(
                %topics,
                "on_failure, timeout and in_flight do not apply to a pulled stream; remove them, or use \
                 handle_async or pull_with_replies (which has no timeout)"
            );
        }

        let refusal = if handling.sources.is_some() {
            Some(fed_topics::NEEDS_STATE)
        } else {
            handling.delay.map(|_| "a pulled stream has no delay; use pull_with_replies or handle_async")
        };

        let decoder: Arc<dyn Decoder<Output = D::Output>> = Arc::new(decoder);
        let decoder = Some((Box::new(decoder) as _, std::any::type_name::<D::Output>()));
        Subscribed { decoder, refusal, ..Subscribed::new(topics, streams) }
    }

    /// Like [`pull`](Self::pull), but only [`KafkaStream::ack`](crate::KafkaStream::ack) or a record's
    /// [token](Record::ack_token) acknowledges it. Commits stop at the first record that is not acknowledged.
    /// `pull` with `enable.auto.offset.store=false` is the same.
    ///
    /// A pull waits while `troupe.pull.max.open.records` are unacknowledged, so keep that property at or
    /// above the number of records that the loop collects. An offset reset waits until its partition has no
    /// open records, so a loop that acknowledges only every 500 records must also acknowledge on a timer.
    pub fn pull_with_acks(self) -> Subscribed {
        Subscribed { needs_acks: true, ..self.pull() }
    }

    /// Handles each record with an actor. For a closure that takes the record, use
    /// [`handle_async`](Self::handle_async).
    ///
    /// `make` creates one actor per stream, on the stream's thread, and a replacement if it panics or stops.
    /// A record is acknowledged when the handler returns `Ok`, directly or from a future such as
    /// `ResponseFuture` or `ResponseActFuture`. By default, the next record is delivered only then.
    ///
    /// Records bypass the actor's mailbox, which keeps delivery cheap. Other messages in the mailbox are
    /// processed every 256 records or 100 ms, and whenever the handler awaits. While the actor is in
    /// `ctx.wait`, it receives no records.
    ///
    /// A panic is a failed attempt at its record, with the reason `the handler panicked: <message>`, and the
    /// actor is replaced at once, because the failure policy supplies the backoff. If no record has caused an
    /// end, the delay of the restart grows from 100 ms to 5 s, and health reports a handler that keeps
    /// ending.
    ///
    /// Troupe sees the cause if the actor ends in `Handler::handle`, or in a `ResponseFuture` or a
    /// `ResponseActFuture`. With other responses, it searches for the record as for
    /// [`send_to`](Self::send_to). An end during the actor's only call counts against that call. If the actor
    /// keeps ending outside its concurrent calls, their records begin to run alone after
    /// `troupe.handler.stuck.ms`, so that the cause is found.
    pub fn handle<H>(
        self,
        make: impl Fn() -> H // for a function use `handle_async`, for an actor `handle_shared` or `attach_to`
        + Send
        + Sync
        + 'static,
    ) -> Subscribed
    where
        H: Actor<Context = Context<H>>, // for an actor that is running, use `handle_shared` or `attach_to`
        H: Handler<Record<D::Output>>,  // if the actor takes decoded records, call `.decoder(..)` first
        <H as Handler<Record<D::Output>>>::Result: 'static,
    {
        self.one_by_one(Actors(make))
    }

    /// Handles what is already fetched of one partition, in batches of at most `most` records and 4 MiB. For
    /// a sink, use [`handle_gathered`](Self::handle_gathered), which waits for a batch to fill.
    ///
    /// The actors are created as in [`handle`](Self::handle). `Ok` acknowledges the whole batch. An error
    /// acknowledges nothing, so undo the effects of the earlier records, or ignore repeats. What follows is
    /// as for [gathered batches](Self::handle_gathered), but only the batch's own partition waits after a
    /// transient error.
    pub fn handle_batches<H>(self, most: usize, make: impl Fn() -> H + Send + Sync + 'static) -> Subscribed
    where
        H: Actor<Context = Context<H>>,
        H: Handler<RecordBatch<D::Output>>, // if the actor takes decoded records, call `.decoder(..)` first
        <H as Handler<RecordBatch<D::Output>>>::Result: 'static,
    {
        self.in_batches(most, Actors(make))
    }

    /// Handles each record with an async closure or function.
    ///
    /// Write the closure as `async |record| { .. }`, and end it with a result that names its error type, such
    /// as `anyhow::Ok(())`. That may be any type that `?` can box. The ordering, the failure policy and the
    /// metrics are those of an actor.
    ///
    /// All streams share the one closure, so what it captures is shared state. Each stream calls it on its
    /// own thread, and the future need not be `Send`.
    ///
    /// ```
    /// use std::sync::atomic::{AtomicU64, Ordering};
    /// use kafka_troupe::Subscription;
    ///
    /// let total = AtomicU64::new(0);
    /// let orders = Subscription::topic("orders").streams(4).handle_async(async move |record| {
    ///     total.fetch_add(record.text().parse()?, Ordering::Relaxed);
    ///     anyhow::Ok(())
    /// });
    /// ```
    pub fn handle_async<E>(
        self,
        handler: impl AsyncFn(Record<D::Output>) -> Result<(), E> + Send + Sync + 'static,
    ) -> Subscribed
    where
        E: Into<HandlerError>, // to name this type, end the closure with `anyhow::Ok(())`
    {
        // Calls that do not overlap can all use the same memory.
        let calls_in_place = self.in_flight.is_one();
        self.one_by_one(SharedClosure::new(handler).in_place(calls_in_place))
    }

    /// Handles what is already fetched of one partition with an async closure or function. For a sink, use
    /// [`handle_gathered_async`](Self::handle_gathered_async), which waits for a batch to fill.
    ///
    /// All streams share the closure. A batch has at most `most` records, and is acknowledged as with
    /// [`handle_batches`](Self::handle_batches).
    pub fn handle_batches_async<E>(
        self,
        most: usize,
        handler: impl AsyncFn(RecordBatch<D::Output>) -> Result<(), E> + Send + Sync + 'static,
    ) -> Subscribed
    where
        E: Into<HandlerError>, // to name this type, end the closure with `anyhow::Ok(())`
    {
        self.in_batches(most, SharedClosure::new(handler))
    }

    /// Gathers the records of all partitions of a stream into batches, and handles them with actors created
    /// as in [`handle`](Self::handle). The handler has one batch, or [several](Gather::in_flight), while the
    /// next gathers. A revocation, a seek or a shutdown delivers the gathered records at once, within
    /// `troupe.drain.timeout.ms`. Those of a lost or paused partition are fetched again.
    ///
    /// `Ok` acknowledges the whole batch. After an error nothing is acknowledged, so store a batch in one
    /// transaction, or in a way that tolerates repeats.
    ///
    /// | The call ends with | What follows |
    /// |---|---|
    /// | a [transient](HandlerError::transient) error | The whole batch is retried with backoff, and the stream waits. |
    /// | [`HandlerError::at`] | The failure policy applies to that record, and the others are delivered again. |
    /// | another error, a timeout or a panic | The batch is halved until one record fails alone and meets the policy. |
    ///
    /// While a record waits for a retry or a dead letter, so do the later records of its partition, and the
    /// other partitions continue. That also holds after a transient error, if it names a record or the batch
    /// has only one.
    ///
    /// The handler receives no record that cannot be decoded. If the policy skips or dead-letters it, the
    /// batch continues after it, and waits once for all its dead letters. Otherwise the batch ends before it.
    /// So it does before a dead letter with exactly once, if the application stores its own offsets.
    pub fn handle_gathered<H>(
        self,
        gather: Gather,
        make: impl Fn() -> H + Send + Sync + 'static,
    ) -> Subscribed
    where
        H: Actor<Context = Context<H>>,
        H: Handler<Gathered<D::Output>>, // if the actor takes decoded records, call `.decoder(..)` first
        <H as Handler<Gathered<D::Output>>>::Result: 'static,
    {
        self.gathered(gather, Actors(make))
    }

    /// Gathers the records of all partitions of a stream into batches, and handles them with an async closure
    /// or function, which all streams share. [`handle_gathered`](Self::handle_gathered) describes the batches
    /// and their failures.
    ///
    /// ```
    /// use std::time::Duration;
    /// use kafka_troupe::decoder::Utf8;
    /// use kafka_troupe::{Gather, Subscription};
    /// # async fn insert(_: &[&String]) -> std::io::Result<()> { Ok(()) }
    /// let gather = Gather::records(500).wait(Duration::from_millis(200));
    /// let orders = Subscription::topic("orders").decoder(Utf8).handle_gathered_async(gather, async |batch| {
    ///     let rows: Vec<_> = batch.iter().map(|record| record.decoded()).collect();
    ///     insert(&rows).await
    /// });
    /// ```
    pub fn handle_gathered_async<E>(
        self,
        gather: Gather,
        handler: impl AsyncFn(Gathered<D::Output>) -> Result<(), E> + Send + Sync + 'static,
    ) -> Subscribed
    where
        E: Into<HandlerError>, // to name this type, end the closure with `anyhow::Ok(())`
    {
        self.gathered(gather, SharedClosure::new(handler))
    }

    /// Delivers records to an actor that the application must start itself. Otherwise use
    /// [`handle_shared`](Self::handle_shared), whose actor survives a panic and `System::stop`, and gets
    /// records even while its mailbox is never empty.
    ///
    /// The actor may run on any thread and serve other senders. Records bypass the mailbox and cost as little
    /// as with [`handle`](Self::handle), under the same ordering and failure policy. Each stream sends the
    /// actor one [`Attach`] message, and another after a restart by an actix `Supervisor`.
    ///
    /// The streams of all attached actors on a thread share turns of 100 ms, between which that thread runs
    /// its timers and sockets, and continues the calls that await. That work, a shutdown and each `await` of
    /// a call can wait for about 0.2 s plus one call. Ten round trips can therefore take a second or more of
    /// a call's timeout.
    ///
    /// A panic or a stop inside a call is a failed attempt at that record alone, and the other streams' calls
    /// are repeated.
    ///
    /// Troupe neither stops nor restarts the actor. If it ends, its streams stop, no further record is
    /// acknowledged, and the partitions are reported as failed, until
    /// [`replace_actor`](crate::ConsumerHandle::replace_actor) gives them a new one. `start` rejects an
    /// [in-flight](Self::in_flight) limit above one.
    ///
    /// ```
    /// use actix::prelude::*;
    /// use kafka_troupe::{Attach, HandlerResult, Record, Subscription};
    ///
    /// struct Counter(u64);
    ///
    /// impl Actor for Counter {
    ///     type Context = Context<Self>;
    /// }
    ///
    /// impl Handler<Attach<Self>> for Counter {
    ///     type Result = ();
    ///
    ///     fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
    ///         attach.to(ctx);
    ///     }
    /// }
    ///
    /// impl Handler<Record> for Counter {
    ///     type Result = HandlerResult;
    ///
    ///     fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
    ///         self.0 += 1;
    ///         Ok(())
    ///     }
    /// }
    ///
    /// # System::new().block_on(async {
    /// let counter = Counter(0).start();
    /// let orders = Subscription::topic("orders").attach_to(counter.clone());
    /// # });
    /// ```
    ///
    /// An end outside all calls, as in `ctx.spawn` or in another message's handler, counts against no record.
    /// A record whose call it cancels is retried as after a transient error: with a backoff, without a limit,
    /// and named by health if that lasts. From the third such end, the record runs alone. So keep a record's
    /// work inside its response, where a panic reaches the failure policy.
    pub fn attach_to<A>(self, actor: Addr<A>) -> Subscribed
    where
        A: Actor<Context = Context<A>>,
        A: Handler<Record<D::Output>>, // if the actor takes decoded records, call `.decoder(..)` first
        A: Handler<Attach<A>>, // implement it with `attach.to(ctx)`, or use `handle_shared`, which needs none
        <A as Handler<Record<D::Output>>>::Result: 'static,
    {
        let target = Target::new(actor);
        let handling =
            Handling { target: Some(Arc::clone(&target) as _), ..self.handling_in(Mode::Attached) };

        let actor: Arc<dyn ExistingActor> = Arc::new(Addressed { target, decoder: Arc::new(self.decoder) });
        Subscribed::new(self.topics, self.streams).attached(actor, handling)
    }

    /// Sends each record to the mailbox of an existing actor. Prefer
    /// [`handle_shared`](Self::handle_shared) or [`attach_to`](Self::attach_to), which cost far less and
    /// allow a timeout, unless the actor runs in a `SyncArbiter`.
    ///
    /// The actor may run on any thread and serve other senders. A record is acknowledged when it replies
    /// `Ok`. With the default of one record [in flight](Self::in_flight), each record costs a round trip
    /// between threads: 10 to 40 us of CPU time. The records of a higher limit share that round trip.
    ///
    /// Troupe cannot restart this actor. If it ends, its streams stop, no further record is acknowledged, and
    /// the partitions are reported as failed, until
    /// [`replace_recipient`](crate::ConsumerHandle::replace_recipient) gives them a new one. An actix
    /// `Supervisor` restarts an actor after `ctx.stop()`, but not after a panic, which also ends the
    /// supervisor and closes the mailbox.
    ///
    /// During a backlog, the streams let the mailbox run empty now and then, so that the actor's thread can
    /// run its timers and sockets. That work, a shutdown and each `await` of a call can still wait for about
    /// 0.2 s plus all records in flight: eight streams with batches of 500 have 4,000, which take 4 s at 1 ms
    /// each.
    ///
    /// # Finding the record that ends the actor
    /// Troupe sees only that messages have no reply, and Rust prints the panic to standard error. Each
    /// unanswered record then runs alone: all streams of the actor wait for the calls that are still running,
    /// and then for that record. If the actor ends again, that counts against the record. The log has a
    /// warning once calls have waited for 5 s. They do not wait for a record that is skipped or revoked. With
    /// `send_batches_to`, each end first halves the batch, so one record of 500 ends about ten more actors.
    ///
    /// Keep `troupe.handler.stuck.ms` above your longest call. The streams wait no longer than that, so a
    /// slower record that ends the actor may never reach the failure policy.
    ///
    /// If the actor also stops by itself, allow retries, because any end counts against the record that is
    /// running alone. Between two stops, let it run for several times as long as its longest call, or the
    /// search limits it to one call at a time.
    ///
    /// If an end has cancelled several calls, their records first run once more as usual, so an actor that
    /// restarts now and then stays concurrent. For an actor that must be replaced, that applies from nine
    /// calls on. More than eight records run in groups of an eighth of their number, until they are alone.
    pub fn send_to(mut self, recipient: Recipient<Record<D::Output>>) -> Subscribed
    where
        D::Output: Send,
    {
        let forward = self.forwarding_to(recipient);
        self.handle_async(forward)
    }

    /// Sends [batches](Self::handle_batches) to the mailbox of an existing actor. This works like
    /// [`send_to`](Self::send_to), but costs one round trip per batch instead of one per record.
    pub fn send_batches_to(mut self, most: usize, recipient: Recipient<RecordBatch<D::Output>>) -> Subscribed
    where
        D::Output: Send,
    {
        let forward = self.forwarding_to(recipient);
        self.handle_batches_async(most, forward)
    }

    /// Makes `recipient` the subscription's actor, and returns the closure that sends to it.
    fn forwarding_to<M: Forwarded>(
        &mut self,
        recipient: Recipient<M>,
    ) -> impl AsyncFn(M) -> HandlerResult + Send + Sync + use<M, D> {
        let target = Target::new(recipient);
        self.handling.uncancellable = true;
        self.handling.target = Some(Arc::clone(&target) as _);

        forward::to(target, &self.handling)
    }

    fn one_by_one(self, host: impl Host<Record<D::Output>>) -> Subscribed {
        let handling = self.handling_in(Mode::of_records(self.in_flight));

        let host = RecordHost::new(self.decoder, host);
        Subscribed::new(self.topics, self.streams).one_by_one(host, handling)
    }

    fn in_batches(self, most: usize, host: impl Host<RecordBatch<D::Output>>) -> Subscribed {
        let handling = self.handling_in(Mode::Batches);
        let handler = HandlerFactory::in_batches(self.decoder, most, handling, host);
        Subscribed::new(self.topics, self.streams).handled_by(handler)
    }

    fn gathered(self, gather: Gather, host: impl Host<Gathered<D::Output>>) -> Subscribed {
        let handling = self.handling_in(Mode::Gathered(gather));
        let handler = HandlerFactory::gathered(self.decoder, gather, handling, host);
        Subscribed::new(self.topics, self.streams).handled_by(handler)
    }

    /// The settings of a handler that receives its records in `mode`.
    fn handling_in(&self, mode: Mode) -> Handling {
        let refusal = mode.refusal(self.in_flight, self.flush_after);
        Handling { mode, refusal, ..self.handling.clone() }
    }
}
