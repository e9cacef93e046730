//! # TopicMetadata: discovers topics, partitions and brokers
//!
//! Replaces the watches on `/brokers` in ZooKeeper when `bootstrap.servers` is set. Sends a Metadata request
//! every `metadata.max.age.ms`, when the group is read, and when fetching fails, and reports the changes.
//!
//! - *Mailbox*: requests [`ReadTopics`], [`PollNow`], [`Outdated`], [`Describe`], [`Stop`]. Internal:
//!   `Follow`, `ReadScope`, `Watch`, `DisputedId`, `Confirmed`, `ReportAgain`.
//! - *State*: the last snapshot ([`MetadataSnapshot`]) and its age, the topics to poll, and the readers that
//!   wait for a poll.
//! - *Supervision*: restarted by the `ConsumerSystem` after a panic. The new actor starts empty, polls at
//!   once, and reports the first response as a change.
//! - *Talks to*: brokers (Metadata, through the cluster client); the `RebalanceCoordinator` ([`Changes`]).
//!
//! # Rules
//! * After a failed poll, readers get the previous snapshot. Until a snapshot covers the topics that they
//!   need, they get an error and must retry.
//! * A poll that fails at all brokers is retried after `refresh.leader.backoff.ms`, doubling up to
//!   `metadata.max.age.ms`.
//! * A broker may have stale metadata, so the next one takes over after six polls, or when a [`PollNow`]
//!   finds no change. A new topic id in its first response needs the same confirmation as a missing topic.
//! * A lagging broker may omit topics or partitions. They count as deleted when a second broker, polled after
//!   `refresh.leader.backoff.ms`, omits them too, or after 5 s if no other responds. Only advertised
//!   addresses identify a broker, because a bootstrap name may be an alias for any of them. Meanwhile,
//!   created, grown and recreated topics take effect if the broker of the last accepted response reports
//!   them.
//! * A response without brokers counts as a failure: its sender has not received any metadata yet.
//! * A member's polls name the topics that its assignment depends on. They cover all topics only if those are
//!   the matches of a topic filter. In a large cluster, most regular polls then refresh only the known
//!   matches.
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
use crate::clients::brokers::{Cluster, ClusterClient, Connection, Topics, denied_topics};
pub(crate) use messages::*;
pub use snapshot::KnownTopic;
use snapshot::covers;
pub(crate) use snapshot::{Changes, MetadataSnapshot};
use sources::{Sources, UnconfirmedRemoval};

/// A snapshot younger than this is served without a poll.
const MAX_AGE_WITHOUT_POLL: Duration = Duration::from_secs(1);
/// The longest that a reader waits for a poll.
const READER_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest wait for one broker; `socket.timeout.ms` if that is shorter.
const BROKER_TIMEOUT: Duration = Duration::from_secs(10);
/// How much each partition of an unwatched topic adds to the interval between requests for all topics.
const LISTING_COST: Duration = Duration::from_millis(10);
/// The time that the group has to apply a change of a watched topic, before a [`DisputedId`] reports one
/// again.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The actor that polls brokers for cluster metadata. See the [module documentation](self).
pub(crate) struct TopicMetadata {
    parts: TopicMetadataParts,
    known: Option<KnownSnapshot>,
    client: ClusterClient,
    sources: Sources,
    /// The topics that polls request.
    scope: Scope,
    /// The subscribed topics. If a response lacks one, the poll checks whether an ACL hides it.
    watched: Topics,
    /// When a change of a watched topic was last reported.
    reported_at: Instant,
    /// The topics for which the timer of a [`ReportAgain`] is running.
    to_report_again: Topics,
    /// When a broker last listed all topics.
    listed_at: Instant,
    /// `troupe.filter.max.age.ms`: the limit of the interval between two requests for all topics.
    listing_max_age: Duration,
    polling: bool,
    /// Whether an early poll was requested during the current one.
    wants_early_poll: bool,
    /// Whether a [`PollNow`] has come since the last accepted response.
    prompted: bool,
    /// A removal that awaits confirmation.
    unconfirmed_removal: Option<UnconfirmedRemoval>,
    /// Polls that failed in a row.
    failures: u32,
    /// The last poll's error. Only the first of consecutive failures is logged.
    last_error: Option<String>,
    /// The readers that wait for the current poll.
    waiting: Vec<oneshot::Sender<()>>,
    /// The timer of the next poll.
    timer: Option<SpawnHandle>,
    /// The number of accepted responses, which is kept across restarts.
    polls: Arc<Counter>,
}

/// The last snapshot, and when it arrived.
struct KnownSnapshot {
    snapshot: Arc<MetadataSnapshot>,
    arrived: Instant,
}

/// What became of a broker's response.
enum PollResponse {
    Accepted,
    /// It shows a removal or a recreation that is not yet confirmed.
    Unconfirmed,
}

impl TopicMetadata {
    /// Creates an actor that polls the topics of `scope` through a member's cluster client.
    pub(crate) fn new(parts: TopicMetadataParts, cluster: &Arc<Cluster>, scope: Scope) -> Self {
        let options = parts.connect.clone().with_timeout(parts.connect.socket_timeout.min(BROKER_TIMEOUT));
        Self {
            client: ClusterClient::new(cluster, options),
            sources: Sources::default(),
            scope,
            parts,
            known: None,
            watched: Topics::new(),
            reported_at: Instant::now(),
            to_report_again: Topics::new(),
            listed_at: Instant::now(),
            listing_max_age: Duration::ZERO,
            polling: false,
            wants_early_poll: false,
            prompted: false,
            unconfirmed_removal: None,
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
    ///
    /// Listing all topics is expensive in a large cluster, so the time between two listings grows with the
    /// number of partitions that this member does not watch.
    fn recent_listing(&self) -> Option<Arc<MetadataSnapshot>> {
        let is_regular = self.waiting.is_empty() && !self.prompted && self.unconfirmed_removal.is_none();
        if !is_regular || self.scope.is_some() {
            return None;
        }
        let listing = &self.covering(&ALL_TOPICS)?.snapshot;

        let others = listing.topics.iter().filter(|(name, _)| !self.watched.contains(*name));
        let interval: Duration = others.map(|(_, topic)| LISTING_COST * topic.partitions.len() as u32).sum();
        let age_at_next_poll = self.listed_at.elapsed() + self.parts.interval;

        (age_at_next_poll <= interval.min(self.listing_max_age)).then(|| Arc::clone(listing))
    }

    /// The last snapshot.
    fn last_snapshot(&self) -> Option<&Arc<MetadataSnapshot>> {
        self.known.as_ref().map(|known| &known.snapshot)
    }

    /// The last snapshot and when it arrived, if it covers `scope`.
    fn covering(&self, scope: &Scope) -> Option<&KnownSnapshot> {
        self.known.as_ref().filter(|known| known.snapshot.covers(scope))
    }

    fn poll(&mut self, ctx: &mut Context<Self>) {
        if self.polling {
            return;
        }
        self.polling = true;
        if let Some(timer) = self.timer.take() {
            ctx.cancel_future(timer);
        }

        let known = self.last_snapshot().cloned();
        // With a snapshot to fall back on, the poll can wait longer for a broker and keep to the open
        // connections.
        let client = if known.is_some() { self.client.routine() } else { self.client.clone() };
        let mut brokers = client.candidates();
        let listing = self.recent_listing();
        let watched = self.watched.clone();
        let scope = if listing.is_some() { Some(watched.clone()) } else { self.scope.clone() };
        self.sources.sort(&mut brokers, self.unconfirmed_removal.as_ref());

        let asked = async move {
            let _request = ActorMeter::current().begin_request();
            client.ask_any(brokers, |connection| ask(connection, known.as_deref(), &scope, &watched)).await
        };
        ctx.spawn(asked.into_actor(self).map(|outcome, this, ctx| {
            this.polling = false;
            match outcome {
                Ok((broker, mut snapshot)) => {
                    match listing {
                        Some(listing) => snapshot.complete_from(&listing),
                        None => this.listed_at = Instant::now(),
                    }
                    let answer = this.answered(broker.address(), snapshot);
                    this.poll_after(answer, ctx);
                }
                Err(errors) => this.failed(errors.into(), ctx),
            }
        }));
    }

    /// Schedules the poll that follows a response.
    fn poll_after(&mut self, answer: PollResponse, ctx: &mut Context<Self>) {
        match answer {
            // The scope has grown during the poll.
            PollResponse::Accepted if self.covering(&self.scope).is_none() => self.poll(ctx),
            PollResponse::Accepted => {
                let next = if self.wants_early_poll { self.parts.backoff } else { self.parts.interval };
                self.wants_early_poll = false;
                self.end_poll(next, ctx);
            }
            PollResponse::Unconfirmed => self.poll_in(self.parts.backoff, ctx),
        }
    }

    /// Applies a response, unless it shows a removal or recreation that is not yet confirmed.
    fn answered(&mut self, address: ServerAddress, snapshot: MetadataSnapshot) -> PollResponse {
        // A topic that has left the scope must not count as deleted.
        if let Some(known) = &mut self.known
            && known.snapshot.scope != snapshot.scope
        {
            Arc::make_mut(&mut known.snapshot).restrict(&snapshot.scope);
        }

        let must_confirm_new_ids = self.sources.doubts(&address);
        if let Some(KnownSnapshot { snapshot: known, .. }) = &self.known
            && (snapshot.lacks(known) || (must_confirm_new_ids && snapshot.recreates(known)))
        {
            let now = Instant::now();
            let removal = self.unconfirmed_removal.get_or_insert_with(|| UnconfirmedRemoval::since(now));
            let is_confirmed = removal.confirm(snapshot.broker_at(&address), now);

            if !is_confirmed {
                if self.sources.is_last_accepted(&address) {
                    self.publish(Arc::new(known.with_additions(&snapshot)));
                }
                return PollResponse::Unconfirmed;
            }
        }

        let snapshot = Arc::new(snapshot);
        let has_changed = self.publish(Arc::clone(&snapshot));

        // If a failure has prompted this poll and nothing has changed, this broker's metadata may be stale.
        let did_not_help = self.prompted && !has_changed;
        self.prompted = false;
        let should_rotate = self.sources.answered(address, &snapshot, did_not_help);
        if should_rotate {
            self.client.rotate();
        }

        if self.last_error.is_some() {
            tracing::info!("cluster metadata is available again");
        }
        self.last_error = None;
        self.unconfirmed_removal = None;
        self.failures = 0;
        self.polls.add(1);

        PollResponse::Accepted
    }

    /// Replaces the snapshot, and returns whether it has changed.
    fn publish(&mut self, snapshot: Arc<MetadataSnapshot>) -> bool {
        let changes = snapshot.changes(self.last_snapshot().map(Arc::as_ref));
        let has_changed = !changes.is_empty();

        self.known = Some(KnownSnapshot { snapshot, arrived: Instant::now() });
        if has_changed {
            self.report(changes);
        }

        has_changed
    }

    fn report(&mut self, changes: Changes) {
        if changes.partitions.iter().any(|topic| self.watched.contains(topic)) {
            self.reported_at = Instant::now();
        }

        (self.parts.tell)(changes);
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
        self.unconfirmed_removal = None;
        self.failures = self.failures.saturating_add(1);

        let next = backoff(self.parts.backoff, self.failures, self.parts.interval);
        self.end_poll(next, ctx);
    }

    /// Wakes the readers, and schedules the next poll.
    fn end_poll(&mut self, next: Duration, ctx: &mut Context<Self>) {
        for waiting in self.waiting.drain(..) {
            // The reader may have timed out.
            let _ = waiting.send(());
        }

        self.poll_in(next, ctx);
    }

    /// Requests a poll `refresh.leader.backoff.ms` after the last response. After a failed poll, its backoff
    /// stays.
    fn poll_soon(&mut self, ctx: &mut Context<Self>) {
        // A poll in flight may predate the change, so another must follow it.
        self.wants_early_poll = self.polling;

        if !self.polling && self.last_error.is_none() {
            let since = self.known.as_ref().map_or(Duration::MAX, |known| known.arrived.elapsed());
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

    /// The last snapshot if it covers `scope`, whatever its age, or else why there is none.
    fn read(&self, scope: &Scope) -> Result<Arc<MetadataSnapshot>, MetadataError> {
        match (self.covering(scope), &self.last_error) {
            (Some(known), _) => Ok(Arc::clone(&known.snapshot)),
            (None, Some(why)) => Err(MetadataError::PollFailed(why.clone())),
            (None, None) => Err(MetadataError::NotAnswered),
        }
    }
}

/// Requests a snapshot that covers `scope` from the actor.
pub(crate) async fn read(
    actor: &Slot<TopicMetadata>,
    scope: Scope,
) -> Result<Arc<MetadataSnapshot>, MetadataError> {
    actor.send(ReadScope(scope)).await.map_err(|_| MetadataError::NotRunning)?
}

/// Requests a snapshot of `scope` from one broker, and checks the `watched` topics that it lacks for a
/// denial.
async fn ask(
    mut connection: Connection,
    known: Option<&MetadataSnapshot>,
    scope: &Scope,
    watched: &Topics,
) -> Result<MetadataSnapshot, ConnectionError> {
    let response = connection.metadata(scope.as_ref()).await?;
    let mut snapshot = MetadataSnapshot::of(known, response);
    snapshot.restrict(scope);

    let missing = watched.iter().filter(|name| snapshot.is_without(name)).cloned().collect_tree();
    snapshot.denied = denied_topics(&mut connection, missing).await?;

    Ok(snapshot)
}

metered!(TopicMetadata);

impl Actor for TopicMetadata {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.poll(ctx);
    }
}

type Read = ResponseActFuture<TopicMetadata, Result<Arc<MetadataSnapshot>, MetadataError>>;

impl Handler<ReadTopics> for TopicMetadata {
    type Result = Read;

    fn handle(&mut self, _: ReadTopics, ctx: &mut Self::Context) -> Read {
        self.handle(ReadScope(ALL_TOPICS), ctx)
    }
}

impl Handler<ReadScope> for TopicMetadata {
    type Result = Read;

    fn handle(&mut self, ReadScope(scope): ReadScope, ctx: &mut Self::Context) -> Read {
        // The polls do not cover these topics, so they are requested once, and the snapshot is not kept.
        if !covers(&self.scope, &scope) {
            let client = self.client.clone();
            let watched = self.watched.clone();
            return Box::pin(fut::wrap_future(async move {
                let asked =
                    client.ask_any(client.candidates(), |connection| ask(connection, None, &scope, &watched));
                let (_, snapshot) =
                    asked.await.map_err(|errors| MetadataError::RequestFailed(errors.into()))?;
                Ok(Arc::new(snapshot))
            }));
        }

        if self.covering(&scope).is_some_and(|known| known.arrived.elapsed() < MAX_AGE_WITHOUT_POLL) {
            return Box::pin(fut::ready(self.read(&scope)));
        }

        let (done, polled) = oneshot::channel();
        self.waiting.push(done);
        self.poll(ctx);

        let polled = tokio::time::timeout(READER_TIMEOUT, polled);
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

impl Handler<DisputedId> for TopicMetadata {
    type Result = ();

    fn handle(&mut self, DisputedId { topic, id }: DisputedId, ctx: &mut Self::Context) {
        let polled_id = self.last_snapshot().and_then(|snapshot| snapshot.id_of(&topic));
        let is_claim_behind = polled_id.is_some_and(|polled| polled != id);
        let is_report_due = self.watched.contains(&topic) && self.reported_at.elapsed() >= REPORT_INTERVAL;
        if is_claim_behind && is_report_due {
            self.report(Changes { partitions: [topic].into(), ..Changes::default() });
        }

        self.handle(PollNow, ctx);
    }
}

impl Handler<Outdated> for TopicMetadata {
    type Result = ();

    fn handle(&mut self, Outdated { topic, id }: Outdated, ctx: &mut Self::Context) {
        let known = self.known.as_ref().map(|known| known.snapshot.as_ref());
        self.sources.mark_outdated(topic, id, known);
        self.poll_soon(ctx);
    }
}

impl Handler<Confirmed> for TopicMetadata {
    type Result = ();

    fn handle(&mut self, Confirmed { topic, id }: Confirmed, _: &mut Self::Context) {
        self.sources.mark_confirmed(&topic, id);
    }
}

impl Handler<ReportAgain> for TopicMetadata {
    type Result = ();

    fn handle(&mut self, ReportAgain { topic, after }: ReportAgain, ctx: &mut Self::Context) {
        let is_new = self.to_report_again.insert(Arc::clone(&topic));
        if is_new {
            ctx.run_later(after, move |this, _| {
                this.to_report_again.remove(&topic);
                this.report(Changes { partitions: [topic].into(), ..Changes::default() });
            });
        }
    }
}

impl Handler<Watch> for TopicMetadata {
    type Result = ();

    fn handle(&mut self, Watch(topics): Watch, ctx: &mut Self::Context) {
        let exists =
            |name: &Arc<str>| self.last_snapshot().is_some_and(|known| known.topics.contains_key(name));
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
            polls: self.polls.get(),
            age: self.known.as_ref().map(|known| known.arrived.elapsed()),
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
