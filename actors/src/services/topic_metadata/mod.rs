//! # TopicMetadata: discovers topics, partitions and brokers
//!
//! Replaces the watches on `/brokers` in ZooKeeper when `bootstrap.servers` is set. Sends a Metadata request every
//! `metadata.max.age.ms`, when the group is read, and when fetching fails, and reports the changes.
//!
//! - *Mailbox*: requests [`ReadTopics`], [`PollNow`], [`Outdated`], [`Describe`], [`Stop`]. Internal: `Watch`.
//! - *State*: the last snapshot ([`Picture`]) and its age, the connection, and the readers that wait for a poll.
//! - *Supervision*: restarted by the `ConsumerSystem` after a panic. The new actor starts empty, polls at once, and
//!   reports the first response as a change.
//! - *Talks to*: brokers (Metadata, on one persistent connection); the `RebalanceCoordinator` ([`Changes`]).
//!
//! # Rules
//! * After a failed poll, readers get the previous snapshot. Before the first response they get an error and must
//!   retry.
//! * A poll tries the last responder, the other `bootstrap.servers`, then the discovered brokers. If all fail, it is
//!   retried after `refresh.leader.backoff.ms`, doubling up to `metadata.max.age.ms`.
//! * A broker may have stale metadata, so the next one takes over after six polls, or when a [`PollNow`] finds no
//!   change. A new topic id in its first response needs the same confirmation as a missing topic.
//! * A lagging broker may omit topics or partitions. They count as deleted when a second broker, polled after
//!   `refresh.leader.backoff.ms`, omits them too, or after 5 s if no other responds. Only advertised addresses identify a
//!   broker, because a bootstrap name may be an alias for any of them. Meanwhile the topics that the usual broker reports
//!   as created, grown or recreated take effect.
//! * A response without brokers counts as a failure: its sender has not received any metadata yet.
//! * Polls request all topics and name none, so they never auto-create a topic.
//! * Brokers omit the topics that an ACL denies. If a subscribed topic is missing, the poll checks for that.

mod addresses;
mod asking;
mod snapshot;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::config::{ConsumerConfig, ServerAddress};
use kafka_troupe_proto::kafka::metadata::TopicId;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::base::supervise::ExitGuard;
use crate::clients::broker_connection::{BrokerConnection, ConnectOptions};
use addresses::{Addresses, Missing};
use asking::{Answered, ask};
pub use snapshot::{Changes, KnownTopic, Picture};

/// A snapshot younger than this is served without a poll.
const FRESH: Duration = Duration::from_secs(1);
/// The longest that a reader waits for a poll.
const READER_PATIENCE: Duration = Duration::from_secs(1);
/// The longest wait for one broker; `socket.timeout.ms` if that is shorter.
const BROKER_PATIENCE: Duration = Duration::from_secs(10);

/// Requests the current topics and brokers. A snapshot older than one second is refreshed first, and is returned only
/// if that fails or takes over a second. Fails if no broker has responded yet.
#[derive(Message)]
#[rtype(result = "Result<Arc<Picture>, String>")]
pub struct ReadTopics;

/// Requests an early poll, because a topic may have been deleted or recreated. Such polls are at least
/// `refresh.leader.backoff.ms` apart.
#[derive(Message)]
#[rtype(result = "()")]
pub struct PollNow;

/// Reports that the group knows a topic id to be outdated, because the topic was recreated. Brokers that still report
/// this id are polled last, until a response no longer has it.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Outdated {
    /// The name of the topic.
    pub topic: Arc<str>,
    /// The id of the deleted topic.
    pub id: TopicId,
}

/// Names the topics whose absence is checked for a denial.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Watch(pub(crate) BTreeSet<Arc<str>>);

/// Requests the actor's [`TopicMetadataStatus`].
#[derive(Message)]
#[rtype(result = "TopicMetadataStatus")]
pub struct Describe;

/// Stops the metadata actor.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Stop;

/// The status of a [`TopicMetadata`] actor.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TopicMetadataStatus {
    /// Messages that this actor has handled.
    pub messages: u64,
    /// The number of polls whose response was accepted.
    pub polls: u64,
    /// The age of the snapshot; `None` before the first response.
    pub age: Option<Duration>,
    /// The error of the last failed poll, until a poll succeeds.
    pub last_error: Option<String>,
}

/// The arguments of [`TopicMetadata::new`].
pub struct TopicMetadataParts {
    /// `bootstrap.servers`: the initial broker addresses.
    pub servers: Vec<ServerAddress>,
    /// The options for broker connections.
    pub connect: ConnectOptions,
    /// `metadata.max.age.ms`: the interval between regular polls.
    pub interval: Duration,
    /// `refresh.leader.backoff.ms`: pause after the first failure.
    pub backoff: Duration,
    /// The callback for metadata changes.
    pub tell: Box<dyn Fn(Changes) + Send>,
    /// Notifies the supervisor of a panic.
    pub guard: ExitGuard,
}

impl TopicMetadataParts {
    /// Creates the arguments, taking the addresses and intervals from `config`.
    pub fn new(
        config: &ConsumerConfig,
        connect: ConnectOptions,
        tell: impl Fn(Changes) + Send + 'static,
        guard: ExitGuard,
    ) -> Self {
        Self {
            servers: config.bootstrap_servers.addresses().to_vec(),
            connect,
            interval: config.metadata_max_age,
            backoff: config.refresh_leader_backoff,
            tell: Box::new(tell),
            guard,
        }
    }
}

/// The actor that polls brokers for cluster metadata. See the [module documentation](self).
pub struct TopicMetadata {
    parts: TopicMetadataParts,
    /// The last snapshot and when it arrived.
    known: Option<(Arc<Picture>, Instant)>,
    /// The idle connection; `None` during a poll.
    connection: Option<(ServerAddress, BrokerConnection)>,
    addresses: Addresses,
    watched: BTreeSet<Arc<str>>,
    polling: bool,
    /// Whether an early poll was requested during the current one.
    wanted: bool,
    /// A failure has prompted a poll since the last answer.
    prompted: bool,
    /// A removal that awaits confirmation.
    missing: Option<Missing>,
    /// Polls that failed in a row.
    failures: u32,
    /// The last poll's error. Only the first of consecutive failures is logged.
    last_error: Option<String>,
    /// The readers that wait for the current poll.
    waiting: Vec<oneshot::Sender<()>>,
    /// The timer of the next poll.
    timer: Option<SpawnHandle>,
    polls: u64,
    messages: u64,
}

impl TopicMetadata {
    /// Creates the actor without starting it.
    pub fn new(mut parts: TopicMetadataParts) -> Self {
        parts.connect.socket_timeout = parts.connect.socket_timeout.min(BROKER_PATIENCE);
        Self {
            addresses: Addresses::new(parts.servers.clone()),
            parts,
            known: None,
            connection: None,
            watched: BTreeSet::new(),
            polling: false,
            wanted: false,
            prompted: false,
            missing: None,
            failures: 0,
            last_error: None,
            waiting: Vec::new(),
            timer: None,
            polls: 0,
            messages: 0,
        }
    }

    fn is_fresh(&self) -> bool {
        self.known.as_ref().is_some_and(|(_, at)| at.elapsed() < FRESH)
    }

    fn poll(&mut self, ctx: &mut Context<Self>) {
        if std::mem::replace(&mut self.polling, true) {
            return;
        }
        if let Some(timer) = self.timer.take() {
            ctx.cancel_future(timer);
        }
        let known = self.known.as_ref().map(|(picture, _)| Arc::clone(picture));
        let addresses = self.addresses.in_turn(known.as_deref(), self.missing.as_ref());
        let kept = self.connection.take().filter(|(address, _)| addresses.first() == Some(address));
        let asked = ask(
            kept.map(|(_, kept)| kept),
            addresses,
            self.parts.connect.clone(),
            known,
            self.watched.clone(),
        );
        ctx.spawn(asked.into_actor(self).map(|outcome, this, ctx| {
            this.polling = false;
            match outcome.map(|answered| this.answered(answered)) {
                Ok(true) => {
                    let wanted = std::mem::take(&mut this.wanted);
                    this.end_poll(if wanted { this.parts.backoff } else { this.parts.interval }, ctx);
                }
                Ok(false) => this.poll_in(this.parts.backoff, ctx),
                Err(why) => this.failed(why, ctx),
            }
        }));
    }

    /// Applies a response. Returns `false` instead if it shows a removal or recreation that is not yet confirmed.
    fn answered(&mut self, Answered { picture, address, connection }: Answered) -> bool {
        let known = self.known.as_ref().map(|(picture, _)| picture);
        let is_new_source = self.addresses.has_just_rotated();
        if known.is_some_and(|known| picture.lacks(known) || (is_new_source && picture.recreates(known))) {
            let now = Instant::now();
            let missing = self.missing.get_or_insert_with(|| Missing::since(now));
            if !missing.confirm(picture.broker_at(&address), now) {
                if let Some(known) = known.filter(|_| !is_new_source && self.addresses.is_first(&address)) {
                    self.publish(known.with_additions(&picture));
                }
                return false;
            }
        }
        if self.addresses.answered(address.clone(), &picture) {
            self.connection = Some((address, connection));
        }
        self.take(picture);
        true
    }

    fn take(&mut self, picture: Picture) {
        let (picture, has_changed) = self.publish(picture);
        self.addresses.rotate(&picture, std::mem::take(&mut self.prompted) && !has_changed);
        if self.last_error.take().is_some() {
            tracing::info!("cluster metadata is available again");
        }
        (self.missing, self.failures) = (None, 0);
        self.polls += 1;
    }

    /// Replaces the snapshot. Returns it, and whether it has changed.
    fn publish(&mut self, picture: Picture) -> (Arc<Picture>, bool) {
        let changes = picture.changes(self.known.as_ref().map(|(known, _)| known.as_ref()));
        let (picture, has_changed) = (Arc::new(picture), !changes.is_empty());
        self.known = Some((Arc::clone(&picture), Instant::now()));
        if has_changed {
            (self.parts.tell)(changes);
        }
        (picture, has_changed)
    }

    fn failed(&mut self, why: String, ctx: &mut Context<Self>) {
        if self.last_error.is_none() {
            let known = self.known.is_some();
            tracing::warn!(
                why,
                known,
                "cannot refresh cluster metadata; keeping the known topics and brokers, and retrying"
            );
        }
        self.last_error = Some(why);
        self.missing = None;
        let pause = self.parts.backoff.saturating_mul(1 << self.failures.min(16));
        self.failures += 1;
        self.end_poll(pause.min(self.parts.interval), ctx);
    }

    fn end_poll(&mut self, next: Duration, ctx: &mut Context<Self>) {
        for waiting in self.waiting.drain(..) {
            // the reader may have timed out
            let _ = waiting.send(());
        }
        self.poll_in(next, ctx);
    }

    fn poll_soon(&mut self, ctx: &mut Context<Self>) {
        // a poll in flight may predate the change, so another must follow it
        self.wanted = self.polling;
        if !self.polling && self.last_error.is_none() {
            let since = self.known.as_ref().map_or(Duration::MAX, |(_, at)| at.elapsed());
            self.poll_in(self.parts.backoff.saturating_sub(since), ctx);
        }
    }

    fn poll_in(&mut self, next: Duration, ctx: &mut Context<Self>) {
        if let Some(timer) = self.timer.take() {
            ctx.cancel_future(timer);
        }
        self.timer = Some(ctx.run_later(next, |this, ctx| {
            this.timer = None;
            this.poll(ctx);
        }));
    }

    fn read(&self) -> Result<Arc<Picture>, String> {
        match (&self.known, &self.last_error) {
            (Some((picture, _)), _) => Ok(Arc::clone(picture)),
            (None, Some(why)) => Err(format!("cannot get metadata from bootstrap.servers: {why}")),
            (None, None) => Err("the brokers of bootstrap.servers have not answered yet".to_owned()),
        }
    }
}

impl Actor for TopicMetadata {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.poll(ctx);
    }
}

impl Handler<ReadTopics> for TopicMetadata {
    type Result = ResponseActFuture<Self, Result<Arc<Picture>, String>>;

    fn handle(&mut self, _: ReadTopics, ctx: &mut Self::Context) -> Self::Result {
        self.messages += 1;
        if self.is_fresh() {
            return Box::pin(fut::ready(self.read()));
        }
        let (done, polled) = oneshot::channel();
        self.waiting.push(done);
        self.poll(ctx);
        let polled = tokio::time::timeout(READER_PATIENCE, polled);
        Box::pin(polled.into_actor(self).map(|_, this, _| this.read()))
    }
}

impl Handler<PollNow> for TopicMetadata {
    type Result = ();

    fn handle(&mut self, _: PollNow, ctx: &mut Self::Context) {
        self.messages += 1;
        self.prompted = true;
        self.poll_soon(ctx);
    }
}

impl Handler<Outdated> for TopicMetadata {
    type Result = ();

    fn handle(&mut self, Outdated { topic, id }: Outdated, ctx: &mut Self::Context) {
        self.messages += 1;
        self.addresses.mark_outdated(topic, id, self.known.as_ref().map(|(known, _)| known.as_ref()));
        self.poll_soon(ctx);
    }
}

impl Handler<Watch> for TopicMetadata {
    type Result = ();

    fn handle(&mut self, Watch(topics): Watch, ctx: &mut Self::Context) {
        self.messages += 1;
        let exists =
            |name: &Arc<str>| self.known.as_ref().is_some_and(|(known, _)| known.topics.contains_key(name));
        if !topics.difference(&self.watched).all(exists) {
            self.poll_soon(ctx);
        }
        self.watched = topics;
    }
}

impl Handler<Describe> for TopicMetadata {
    type Result = MessageResult<Describe>;

    fn handle(&mut self, _: Describe, _: &mut Self::Context) -> Self::Result {
        self.messages += 1;
        MessageResult(TopicMetadataStatus {
            messages: self.messages,
            polls: self.polls,
            age: self.known.as_ref().map(|(_, at)| at.elapsed()),
            last_error: self.last_error.clone(),
        })
    }
}

impl Handler<Stop> for TopicMetadata {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        self.parts.guard.dismiss();
        ctx.stop();
    }
}

#[cfg(test)]
mod tests;
