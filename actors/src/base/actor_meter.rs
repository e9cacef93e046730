//! The figures of each actor. They are kept outside the actor, so they survive its restarts, and can be read
//! while it hangs.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::Poll;
use std::time::{Duration, SystemTime};

use futures_util::future::{LocalBoxFuture, poll_fn};

use crate::base::clock;
use crate::base::occupancy::{Occupancy, Stay};
use crate::base::panics::witnessed;
use crate::base::sync::lock;

/// The figures of one actor of a member, since the member started. They include the actor's earlier
/// instances.
///
/// Only [`waiting`](Self::waiting) can fall. Each duration includes what is still in progress, so it keeps
/// growing while the actor hangs. Requests for the status, such as probes and scrapes, are not counted.
/// Of the application's own messages, only those to a [`SharedActor`](crate::SharedActor) are, in
/// [`SharedActorMetrics::own_messages`]. A pulled stream's loop, rebalance closures, a listener and a
/// stand-alone `Producer` have no figures.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "json", derive(serde::Serialize))]
#[non_exhaustive]
pub struct ActorMetrics {
    /// The actor's name, such as `rebalance-coordinator`. The handlers of the stream `orders-0` are
    /// `handler/orders-0`.
    pub name: String,
    /// The messages that the actor has taken from its mailbox. For a handler, the calls that have ended.
    pub messages: u64,
    /// The messages that Troupe has sent to the actor, and that it has not taken yet. For a handler, the
    /// fetched records that it has not received yet, estimated from their offsets.
    ///
    /// That estimate is made once per turn, and is too high for a compacted topic. It omits the records that
    /// wait for their key or in a gathering batch. In a share group, each stream shows an equal part.
    ///
    /// A handler that blocks its thread also holds up its `stream-queue`, whose messages then wait although
    /// it is not busy.
    pub waiting: u64,
    /// The sum of the time that all messages have waited. Divide it by [`messages`](Self::messages) for the
    /// mean.
    pub mailbox_time: Duration,
    /// The time for which the actor has run on its thread. For a handler, the time for which it has had a
    /// call in progress. With `send_to`, a call includes its wait in the actor's mailbox.
    pub busy_time: Duration,
    /// The requests that the actor has sent to ZooKeeper or to a broker.
    pub server_requests: u64,
    /// The sum of the time that those requests have waited for a response, without the time for which a
    /// broker may hold a fetch that finds no records.
    pub server_time: Duration,
    /// How often the actor has ended unexpectedly, and was restarted. Of the streams that
    /// [share](Self::shared) an actor, only the first counts that.
    pub restarts: u64,
    /// How often the actor has panicked.
    pub panics: u64,
    /// The most recent of those panics.
    pub last_panic: Option<ActorPanic>,
    /// Set for a stream's handler if that is an actor of the application, which other streams may share.
    pub shared: Option<SharedActorMetrics>,
}

/// The figures of a [`SharedActor`](crate::SharedActor) or an actor that the application has started, over
/// all streams that deliver records to it. They include its earlier instances.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "json", derive(serde::Serialize))]
#[non_exhaustive]
pub struct SharedActorMetrics {
    /// The actor's name, which is the same for all its streams: `actor/orders` if its first subscription
    /// reads `orders`.
    pub name: String,
    /// The time for which the actor has had a call of any stream in progress, or one of its
    /// [`own_messages`](Self::own_messages).
    pub busy_time: Duration,
    /// The messages of `send_to` or `send_batches_to` that the actor has dropped without a reply, after a
    /// panic or a stop.
    pub unanswered: u64,
    /// How often the actor was restarted or replaced. A factory's failure counts too.
    pub restarts: u64,
    /// The most recent panic of a `SharedActor`, be it in a record, a message or the factory.
    pub last_panic: Option<ActorPanic>,
    /// Set for a `SharedActor`, whose mailbox Troupe owns.
    pub own_messages: Option<OwnMessages>,
}

/// The figures of the application's messages to a [`SharedActor`](crate::SharedActor).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "json", derive(serde::Serialize))]
#[non_exhaustive]
pub struct OwnMessages {
    /// The messages that the actor has taken from its mailbox.
    pub handled: u64,
    /// The time that their handlers have taken, including each `ctx.wait` and `AtomicResponse`.
    pub busy_time: Duration,
    /// The messages that were dropped, because 10,000 were waiting for the actor's start.
    pub dropped: u64,
}

/// A panic of an actor or a handler.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "json", derive(serde::Serialize))]
#[non_exhaustive]
pub struct ActorPanic {
    /// The message of the panic.
    pub message: String,
    /// When the panic was noticed.
    pub at: SystemTime,
}

/// A number that only grows.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, more: u64) {
        self.0.fetch_add(more, Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// Counts for an actor of the application, over all its streams.
#[derive(Default)]
pub(crate) struct SharedMeter {
    work: Occupancy,
    /// The fetched records that the actor has not received yet.
    waiting: Occupancy,
    pub(crate) unanswered: Counter,
    pub(crate) restarts: Counter,
    last_panic: Mutex<Option<ActorPanic>>,
    /// Set if Troupe owns the actor's mailbox.
    own_messages: OnceLock<MessageMeter>,
}

#[derive(Default)]
struct MessageMeter {
    /// Written only by the actor's thread.
    handled: AtomicU64,
    work: Occupancy,
    dropped: Counter,
}

impl SharedMeter {
    /// Adds the application's own messages to the figures.
    pub(crate) fn count_own_messages(&self) {
        self.messages().work.make_part_of(&self.work);
    }

    #[inline]
    fn messages(&self) -> &MessageMeter {
        self.own_messages.get_or_init(MessageMeter::default)
    }

    /// Counts the actor as busy with the application's messages for as long as the result lives.
    pub(crate) fn begin_own_messages(&self) -> Stay {
        self.messages().work.enter(1)
    }

    #[inline]
    pub(crate) fn count_own_message(&self) {
        let handled = &self.messages().handled;
        handled.store(handled.load(Relaxed) + 1, Relaxed);
    }

    /// Returns how many have been dropped so far.
    pub(crate) fn count_dropped_message(&self) -> u64 {
        self.messages().dropped.add(1);
        self.messages().dropped.get()
    }

    pub(crate) fn note_panic(&self, message: &str) {
        *lock(&self.last_panic) = Some(ActorPanic { message: message.to_owned(), at: clock::now() });
    }

    /// Whether a call of any stream is in progress.
    pub(crate) fn has_record_calls(&self) -> bool {
        let of_messages = self.own_messages.get().map_or(0, |messages| messages.work.figures().present);
        self.work.figures().present > of_messages
    }

    pub(crate) fn has_waiting_records(&self) -> bool {
        self.waiting.figures().present > 0
    }
}

/// An actor of the application, under its name in one member.
#[derive(Clone)]
pub(crate) struct NamedMeter {
    pub(crate) name: String,
    pub(crate) meter: Arc<SharedMeter>,
    /// Whether the stream that has this value reports the actor's restarts as its own. Only one does, so that
    /// the sum over a member's streams is right.
    pub(crate) reports_restarts: bool,
}

impl NamedMeter {
    fn describe(&self) -> SharedActorMetrics {
        let Self { name, meter, .. } = self;
        let own_messages = meter.own_messages.get().map(|messages| OwnMessages {
            handled: messages.handled.load(Relaxed),
            busy_time: messages.work.figures().occupied,
            dropped: messages.dropped.get(),
        });

        SharedActorMetrics {
            name: name.clone(),
            busy_time: meter.work.figures().occupied,
            unanswered: meter.unanswered.get(),
            restarts: meter.restarts.get(),
            last_panic: lock(&meter.last_panic).clone(),
            own_messages,
        }
    }
}

/// Counts for all instances of one actor. Clones share their figures.
#[derive(Clone, Default)]
pub(crate) struct ActorMeter(Arc<Shared>);

#[derive(Default)]
struct Shared {
    messages: Counter,
    mailbox: Occupancy,
    work: Occupancy,
    server_requests: Counter,
    server: Occupancy,
    restarts: Counter,
    panics: Counter,
    last_panic: Mutex<Option<ActorPanic>>,
    /// Set for a stream's handler if that is an actor of the application.
    shared_actor: OnceLock<NamedMeter>,
    /// The meters of the actors that this one starts, by name.
    children: Mutex<BTreeMap<String, ActorMeter>>,
    /// At most one value of each type: see [`ActorMeter::kept`].
    kept: Mutex<Vec<Arc<dyn Any + Send + Sync>>>,
}

tokio::task_local! {
    /// The meter of the actor that is being created or polled.
    static CURRENT: ActorMeter;
}

impl fmt::Debug for ActorMeter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActorMeter").finish_non_exhaustive()
    }
}

impl ActorMeter {
    /// The meter of the running actor, within its constructor, its handlers and the futures of its context.
    /// Anywhere else, such as in a spawned task, this returns a new meter that nobody reads.
    pub(crate) fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    /// Creates an actor with `create`, and polls the resulting future. Counts its busy time and its panic.
    pub(crate) async fn run(self, create: Box<dyn FnOnce() -> LocalBoxFuture<'static, ()>>) {
        let meter = self.clone();
        let mut create = Some(create);
        let mut actor = None;

        let metered = poll_fn(move |task| {
            let _busy = meter.begin_work();
            let poll = || {
                if let Some(create) = create.take() {
                    actor = Some(create());
                }
                actor.as_mut().map_or(Poll::Ready(()), |actor| actor.as_mut().poll(task))
            };
            witnessed(poll, |message| meter.count_panic(message))
        });

        CURRENT.scope(self, metered).await;
    }

    /// The meter of the actor with this name, which this meter's actor starts. It is created at the first
    /// call.
    pub(crate) fn child(&self, name: &str) -> Self {
        lock(&self.0.children).entry(name.to_owned()).or_default().clone()
    }

    /// Makes this the meter of one stream of an actor of the application, in which its work counts too.
    pub(crate) fn make_part_of(&self, actor: NamedMeter) {
        self.0.work.make_part_of(&actor.meter.work);
        self.0.mailbox.make_part_of(&actor.meter.waiting);
        self.0.shared_actor.get_or_init(|| actor);
    }

    /// This stream's part of the restarts of its actor, if that is an actor of the application.
    pub(crate) fn restarts_of_shared_actor(&self) -> Option<u64> {
        let actor = self.0.shared_actor.get()?;
        Some(if actor.reports_restarts { actor.meter.restarts.get() } else { 0 })
    }

    /// Further counters of the actor, which must not begin again at 0 after a restart. Each type has one
    /// value.
    pub(crate) fn kept<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        let mut kept = lock(&self.0.kept);
        if let Some(known) = kept.iter().find_map(|value| Arc::clone(value).downcast().ok()) {
            return known;
        }

        let created = Arc::new(T::default());
        kept.push(Arc::clone(&created) as _);
        created
    }

    /// Counts messages as waiting for as long as the result lives.
    pub(crate) fn enqueue(&self, messages: u64) -> Stay {
        self.0.mailbox.enter(messages)
    }

    /// Counts a message that the actor has taken from its mailbox.
    pub(crate) fn count_message(&self) {
        self.0.messages.add(1);
    }

    /// Counts the actor as busy for as long as the result lives.
    pub(crate) fn begin_work(&self) -> Stay {
        self.0.work.enter(1)
    }

    /// Counts a request to a server, which waits for its response for as long as the result lives.
    pub(crate) fn begin_request(&self) -> Stay {
        self.begin_long_poll(Duration::ZERO)
    }

    /// Like [`begin_request`](Self::begin_request), for a request that the server is asked to hold for
    /// `hold`.
    pub(crate) fn begin_long_poll(&self, hold: Duration) -> Stay {
        self.0.server_requests.add(1);
        self.0.server.enter_with_grace(hold)
    }

    pub(crate) fn count_restart(&self) {
        self.0.restarts.add(1);
    }

    pub(crate) fn count_panic(&self, message: String) {
        *lock(&self.0.last_panic) = Some(ActorPanic { message, at: clock::now() });
        self.0.panics.add(1);
    }

    pub(crate) fn messages(&self) -> u64 {
        self.0.messages.get()
    }

    pub(crate) fn restarts(&self) -> u64 {
        self.0.restarts.get()
    }

    /// The figures of this actor alone.
    pub(crate) fn describe(&self, name: String) -> ActorMetrics {
        let mailbox = self.0.mailbox.figures();

        ActorMetrics {
            name,
            messages: self.messages(),
            waiting: mailbox.present,
            mailbox_time: mailbox.spent,
            busy_time: self.0.work.figures().occupied,
            server_requests: self.0.server_requests.get(),
            server_time: self.0.server.figures().spent,
            restarts: self.restarts(),
            panics: self.0.panics.get(),
            last_panic: lock(&self.0.last_panic).clone(),
            shared: self.0.shared_actor.get().map(NamedMeter::describe),
        }
    }

    /// The figures of this actor, followed by those of all actors below it.
    pub(crate) fn describe_all(&self, name: String) -> Vec<ActorMetrics> {
        let children = lock(&self.0.children).clone();
        let below = children.into_iter().flat_map(|(name, child)| child.describe_all(name));

        std::iter::once(self.describe(name)).chain(below).collect()
    }
}
