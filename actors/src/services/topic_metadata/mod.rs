//! # TopicMetadata: discovers topics, partitions and brokers
//!
//! Replaces the watches on `/brokers` in ZooKeeper when `bootstrap.servers` is set. Sends a Metadata request every
//! `metadata.max.age.ms`, when the group is read, and when fetching fails, and reports the changes.
//!
//! - *Mailbox*: requests [`ReadTopics`], [`PollNow`], [`Outdated`], [`Describe`], [`Stop`]. Internal: `Follow`,
//!   `ReadScope`, `Watch`.
//! - *State*: the last snapshot ([`MetadataSnapshot`]) and its age, the topics to poll, and the readers that wait for a poll.
//! - *Supervision*: restarted by the `ConsumerSystem` after a panic. The new actor starts empty, polls at once, and
//!   reports the first response as a change.
//! - *Talks to*: brokers (Metadata, through the cluster client); the `RebalanceCoordinator` ([`Changes`]).
//!
//! # Rules
//! * After a failed poll, readers get the previous snapshot. Until a snapshot covers the topics that they need, they
//!   get an error and must retry.
//! * A poll that fails at all brokers is retried after `refresh.leader.backoff.ms`, doubling up to
//!   `metadata.max.age.ms`.
//! * A broker may have stale metadata, so the next one takes over after six polls, or when a [`PollNow`] finds no
//!   change. A new topic id in its first response needs the same confirmation as a missing topic.
//! * A lagging broker may omit topics or partitions. They count as deleted when a second broker, polled after
//!   `refresh.leader.backoff.ms`, omits them too, or after 5 s if no other responds. Only advertised addresses identify a
//!   broker, because a bootstrap name may be an alias for any of them. Meanwhile the topics that the usual broker reports
//!   as created, grown or recreated take effect.
//! * A response without brokers counts as a failure: its sender has not received any metadata yet.
//! * A member's polls name the topics that its assignment depends on. They cover all topics only if those
//!   are the matches of a topic filter. In a large cluster, most regular polls then refresh only the known matches.
//! * Brokers omit the topics that an ACL denies. If a subscribed topic is missing, the poll checks for that.

mod messages;
mod snapshot;
mod sources;

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::config::ServerAddress;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::base::actor_meter::{ActorMeter, Counter};
use crate::base::mailbox::metered;
use crate::base::retry::backoff;
use crate::base::supervise::Slot;
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::{BrokerAddress, Cluster, ClusterClient, Connection, Topics, denied_topics};
pub use messages::*;
pub(crate) use snapshot::MetadataSnapshot;
use snapshot::covers;
pub use snapshot::{Changes, KnownTopic, MetadataSnapshot as Picture};
use sources::{Missing, Sources};

/// A snapshot younger than this is served without a poll.
const FRESH: Duration = Duration::from_secs(1);
/// The longest that a reader waits for a poll.
const READER_PATIENCE: Duration = Duration::from_secs(1);
/// The longest wait for one broker; `socket.timeout.ms` if that is shorter.
const BROKER_PATIENCE: Duration = Duration::from_secs(10);
/// How much each partition of an unwatched topic adds to the interval between requests for all topics.
const LISTING_COST: Duration = Duration::from_millis(10);

const NO_METADATA: &str = "cannot get metadata from bootstrap.servers";
const NO_ANSWER: &str = "the brokers of bootstrap.servers have not answered yet";

/// The actor that polls brokers for cluster metadata. See the [module documentation](self).
pub struct TopicMetadata {
    parts: TopicMetadataParts,
    /// The last snapshot and when it arrived.
    known: Option<(Arc<MetadataSnapshot>, Instant)>,
    client: ClusterClient,
    sources: Sources,
    /// The topics that polls request.
    scope: Scope,
    watched: Topics,
    /// When a broker last listed all topics.
    listed: Instant,
    /// `troupe.filter.max.age.ms`.
    listing_max_age: Duration,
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
    polls: Arc<Counter>,
}

impl TopicMetadata {
    /// Creates the actor without starting it.
    pub fn new(parts: TopicMetadataParts) -> Self {
        let cluster = Cluster::with_seeds(BrokerAddress::seeds(&parts.servers));
        Self::with(parts, &cluster, None)
    }

    /// Creates an actor that polls the topics of `scope` through a member's cluster client.
    pub(crate) fn with(parts: TopicMetadataParts, cluster: &Arc<Cluster>, scope: Scope) -> Self {
        let options = parts.connect.clone().with_timeout(parts.connect.socket_timeout.min(BROKER_PATIENCE));
        Self {
            client: ClusterClient::new(cluster, options),
            sources: Sources::default(),
            scope,
            parts,
            known: None,
            watched: Topics::new(),
            listed: Instant::now(),
            listing_max_age: Duration::ZERO,
            polling: false,
            wanted: false,
            prompted: false,
            missing: None,
            failures: 0,
            last_error: None,
            waiting: Vec::new(),
            timer: None,
            polls: ActorMeter::current().kept(),
        }
    }

    /// Allows up to `listing_max_age` between two requests for all topics.
    pub(crate) fn listing_within(self, listing_max_age: Duration) -> Self {
        Self { listing_max_age, ..self }
    }

    /// The last snapshot of all topics, if the next poll need only refresh its watched ones.
    fn recent_listing(&self) -> Option<Arc<MetadataSnapshot>> {
        let is_regular = self.waiting.is_empty() && !self.prompted && self.missing.is_none();
        let (known, _) = self.covering(&None).filter(|_| is_regular && self.scope.is_none())?;
        let others = known.topics.iter().filter(|(name, _)| !self.watched.contains(*name));
        let interval: Duration = others.map(|(_, topic)| LISTING_COST * topic.partitions.len() as u32).sum();
        let age_at_next_poll = self.listed.elapsed() + self.parts.interval;
        (age_at_next_poll <= interval.min(self.listing_max_age)).then(|| Arc::clone(known))
    }

    /// The last snapshot and when it arrived, if it covers `scope`.
    fn covering(&self, scope: &Scope) -> Option<&(Arc<MetadataSnapshot>, Instant)> {
        self.known.as_ref().filter(|(picture, _)| picture.covers(scope))
    }

    fn poll(&mut self, ctx: &mut Context<Self>) {
        if std::mem::replace(&mut self.polling, true) {
            return;
        }
        if let Some(timer) = self.timer.take() {
            ctx.cancel_future(timer);
        }
        let known = self.known.as_ref().map(|(picture, _)| Arc::clone(picture));
        let client = if known.is_some() { self.client.routine() } else { self.client.clone() };
        let (mut brokers, listing, watched) =
            (client.candidates(), self.recent_listing(), self.watched.clone());
        let scope = if listing.is_some() { Some(watched.clone()) } else { self.scope.clone() };
        self.sources.sort(&mut brokers, self.missing.as_ref());
        let asked = async move {
            let _request = ActorMeter::current().begin_request();
            client.ask_any(brokers, |connection| ask(connection, known.as_deref(), &scope, &watched)).await
        };
        ctx.spawn(asked.into_actor(self).map(|mut outcome, this, ctx| {
            this.polling = false;
            match (&mut outcome, listing) {
                (Ok((_, picture)), Some(listing)) => picture.complete_from(&listing),
                (Ok(_), None) => this.listed = Instant::now(),
                (Err(_), _) => {}
            }
            match outcome.map(|(broker, picture)| this.answered(broker.address(), picture)) {
                // the scope has grown during the poll
                Ok(true) if this.covering(&this.scope).is_none() => this.poll(ctx),
                Ok(true) => {
                    let wanted = std::mem::take(&mut this.wanted);
                    this.end_poll(if wanted { this.parts.backoff } else { this.parts.interval }, ctx);
                }
                Ok(false) => this.poll_in(this.parts.backoff, ctx),
                Err(errors) => this.failed(errors.into(), ctx),
            }
        }));
    }

    /// Applies a response. Returns `false` instead if it shows a removal or recreation that is not yet confirmed.
    fn answered(&mut self, address: ServerAddress, picture: MetadataSnapshot) -> bool {
        // a topic that has left the scope was not deleted
        if let Some((known, _)) = self.known.as_mut().filter(|(known, _)| known.scope != picture.scope) {
            Arc::make_mut(known).restrict(&picture.scope);
        }
        let known = self.known.as_ref().map(|(picture, _)| picture);
        let is_doubted = self.sources.doubts(&address);
        if let Some(known) =
            known.filter(|known| picture.lacks(known) || (is_doubted && picture.recreates(known)))
        {
            let now = Instant::now();
            let missing = self.missing.get_or_insert_with(|| Missing::since(now));
            if !missing.confirm(picture.broker_at(&address), now) {
                if self.sources.is_usual(&address) {
                    self.publish(Arc::new(known.with_additions(&picture)));
                }
                return false;
            }
        }
        let picture = Arc::new(picture);
        let did_not_help = !self.publish(Arc::clone(&picture)) & std::mem::take(&mut self.prompted);
        if self.sources.answered(address, &picture, did_not_help) {
            self.client.rotate();
        }
        if self.last_error.take().is_some() {
            tracing::info!("cluster metadata is available again");
        }
        (self.missing, self.failures) = (None, 0);
        self.polls.add(1);
        true
    }

    /// Replaces the snapshot, and returns whether it has changed.
    fn publish(&mut self, picture: Arc<MetadataSnapshot>) -> bool {
        let changes = picture.changes(self.known.as_ref().map(|(known, _)| known.as_ref()));
        let has_changed = !changes.is_empty();
        self.known = Some((picture, Instant::now()));
        if has_changed {
            (self.parts.tell)(changes);
        }
        has_changed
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
        self.failures = self.failures.saturating_add(1);
        self.end_poll(backoff(self.parts.backoff, self.failures, self.parts.interval), ctx);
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

    fn read(&self, scope: &Scope) -> Result<Arc<MetadataSnapshot>, String> {
        match (self.covering(scope), &self.last_error) {
            (Some((picture, _)), _) => Ok(Arc::clone(picture)),
            (None, Some(why)) => Err(format!("{NO_METADATA}: {why}")),
            (None, None) => Err(NO_ANSWER.to_owned()),
        }
    }
}

/// Requests a snapshot that covers `scope` from the actor.
pub(crate) async fn read(actor: &Slot<TopicMetadata>, scope: Scope) -> Result<Arc<MetadataSnapshot>, String> {
    actor.send(ReadScope(scope)).await.map_err(|_| "the topic metadata actor is not running".to_owned())?
}

/// Whether an error of [`read`] means that no broker has responded.
pub(crate) fn is_outage(why: &str) -> bool {
    why.starts_with(NO_METADATA) || why == NO_ANSWER
}

/// Requests a snapshot of `scope` from one broker, and checks the `watched` topics that it lacks for a denial.
async fn ask(
    mut connection: Connection,
    known: Option<&MetadataSnapshot>,
    scope: &Scope,
    watched: &Topics,
) -> Result<MetadataSnapshot, ConnectionError> {
    let mut picture = MetadataSnapshot::of(known, connection.metadata(scope.as_ref()).await?);
    picture.restrict(scope);
    let missing = watched.iter().filter(|name| picture.is_without(name)).cloned().collect_tree();
    picture.denied = denied_topics(&mut connection, missing).await?;
    Ok(picture)
}

metered!(TopicMetadata);

impl Actor for TopicMetadata {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.poll(ctx);
    }
}

type Read = ResponseActFuture<TopicMetadata, Result<Arc<MetadataSnapshot>, String>>;

impl Handler<ReadTopics> for TopicMetadata {
    type Result = Read;

    fn handle(&mut self, _: ReadTopics, ctx: &mut Self::Context) -> Read {
        self.handle(ReadScope(None), ctx)
    }
}

impl Handler<ReadScope> for TopicMetadata {
    type Result = Read;

    fn handle(&mut self, ReadScope(scope): ReadScope, ctx: &mut Self::Context) -> Read {
        if !covers(&self.scope, &scope) {
            let (client, watched) = (self.client.clone(), self.watched.clone());
            return Box::pin(fut::wrap_future(async move {
                let asked =
                    client.ask_any(client.candidates(), |connection| ask(connection, None, &scope, &watched));
                Ok(Arc::new(asked.await?.1))
            }));
        }
        if self.covering(&scope).is_some_and(|(_, at)| at.elapsed() < FRESH) {
            return Box::pin(fut::ready(self.read(&scope)));
        }
        let (done, polled) = oneshot::channel();
        self.waiting.push(done);
        self.poll(ctx);
        let polled = tokio::time::timeout(READER_PATIENCE, polled);
        Box::pin(polled.into_actor(self).map(move |_, this, _| this.read(&scope)))
    }
}

impl Handler<Follow> for TopicMetadata {
    type Result = ();

    fn handle(&mut self, Follow(scope): Follow, _: &mut Self::Context) {
        self.scope = scope;
    }
}

impl Handler<PollNow> for TopicMetadata {
    type Result = ();

    fn handle(&mut self, _: PollNow, ctx: &mut Self::Context) {
        self.prompted = true;
        self.poll_soon(ctx);
    }
}

impl Handler<Outdated> for TopicMetadata {
    type Result = ();

    fn handle(&mut self, Outdated { topic, id }: Outdated, ctx: &mut Self::Context) {
        self.sources.mark_outdated(topic, id, self.known.as_ref().map(|(known, _)| known.as_ref()));
        self.poll_soon(ctx);
    }
}

impl Handler<Watch> for TopicMetadata {
    type Result = ();

    fn handle(&mut self, Watch(topics): Watch, ctx: &mut Self::Context) {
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
        MessageResult(TopicMetadataStatus {
            messages: ActorMeter::current().messages(),
            polls: self.polls.get(),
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
