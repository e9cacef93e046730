//! Leaves the group: stops delivery, commits offsets, releases partitions, closes the session and stops the
//! threads. A deadline shortens these steps but never reorders them.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::config::{ConsumerConfig, OffsetsStorage};
use tokio::time::{Instant, timeout};

use crate::actors::coordinator;
use crate::actors::fetcher_manager;
use crate::actors::group_session;
use crate::actors::offset_committer;
use crate::actors::stream_queue;
use crate::actors::zk_session;
use crate::actors::zk_session::SessionState;
use crate::base::tasks;
use crate::data::registry::{NO_OFFSET, Outbox, OwnedPartition};
use crate::services::rebalance_listener::ListenerEnded;
use crate::services::topic_metadata;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::kind::MemberKind;
use crate::system::consumer_system::life::{Life, Shutdown, ShutdownOutcome};
use crate::system::consumer_system::status::asking::{DESCRIBE_TIMEOUT, ask};
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem, Parts};
use crate::system::group_view;

/// The time for committing and releasing, on top of the drain timeout.
const COMMIT_AND_RELEASE: Duration = Duration::from_secs(5);
/// The time reserved for closing the session.
const SESSION_CLOSE: Duration = Duration::from_secs(2);

/// The reason logged when the application requests the shutdown.
const BY_APPLICATION: &str = "the application";

impl Handler<Shutdown> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, shutdown: Shutdown, ctx: &mut Self::Context) {
        let is_first_request = self.parts.begin_stopping();

        if is_first_request {
            let leaving = self.leave(shutdown);
            ctx.spawn(leaving);
        } else if let Some(within) = shutdown.within {
            self.hurry(within, shutdown.why);
        }
    }
}

impl Handler<coordinator::MemberRefused> for ConsumerSystem {
    type Result = ();

    fn handle(
        &mut self,
        coordinator::MemberRefused(why): coordinator::MemberRefused,
        ctx: &mut Self::Context,
    ) {
        self.stop_guard.life().cut_off(why);
        ctx.notify(Shutdown { within: None, why: "the group coordinator refused the member" });
    }
}

impl Handler<ListenerEnded> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, ListenerEnded(why): ListenerEnded, ctx: &mut Self::Context) {
        // A member that is leaving starts no partition, and its listener may have ended with the runtime.
        if !self.parts.is_stopping() {
            self.stop_guard.life().cut_off(why);
            ctx.notify(Shutdown { within: None, why: "the rebalance listener has ended" });
        }
    }
}

impl ConsumerSystem {
    /// Brings the deadlines of a running shutdown forward, if `within` is sooner.
    fn hurry(&self, within: Duration, why: &'static str) {
        let life = self.stop_guard.life();
        life.stopped.bring_forward(Instant::now() + within);

        let is_sooner = set_deadlines(life, Instant::now(), within);
        if !is_sooner {
            return;
        }

        if let Some(claiming) = self.kind.claiming() {
            claiming.coordinator.do_send(coordinator::Shutdown { drain: max_drain_time(within) });
        }
        for member in self.member.added.known() {
            member.system.do_send(Shutdown { within: Some(within), why });
        }
    }

    /// Shuts down this member and its added members at the same time, and then stops this actor.
    fn leave(&mut self, Shutdown { within, why }: Shutdown) -> ResponseActFuture<Self, ()> {
        tracing::info!(why, ?within, "leaving the group");
        self.monitor.begin_shutdown(&self.kind, self.stop_guard.life());

        // keep the added members: their draining handlers may still commit through this member's handle
        let added = self.member.added.known();
        let others = async move {
            tasks::join_all(added.iter().map(|member| async move { member.leave(within, why).await })).await
        };
        let life = Arc::clone(self.stop_guard.life());
        let own = leave_group(Arc::clone(&self.parts), Arc::clone(&self.kind), within, life);
        let all = async move { tokio::join!(own, others) };

        Box::pin(all.into_actor(self).map(|((), others), this, ctx| {
            this.monitor.end_shutdown(&this.kind);

            let life = this.stop_guard.life();
            for outcome in others {
                for what in outcome.cut_off {
                    life.cut_off(what);
                }
                if let Some(why) = outcome.release_failure {
                    life.set_release_failure(why);
                }
                for (partition, count) in outcome.open_records {
                    life.add_open_records(partition, count);
                }
            }

            // last, because the added members' handlers may emit through this member
            this.parts.writing.stop();
            this.stop_guard.mark_left();
            ctx.stop();
        }))
    }
}

/// The longest that handlers may take in a shutdown of length `total`. The rest is for committing and
/// leaving.
fn max_drain_time(total: Duration) -> Duration {
    total - COMMIT_AND_RELEASE.min(total / 2)
}

/// Sets the deadlines for a shutdown of length `total`; returns `false` if they were already earlier.
///
/// With 30 s, the handlers have until second 25 at most, the commit and the release until 28, and the
/// session's close until 30. `troupe.drain.timeout.ms` can end the handlers' time earlier.
fn set_deadlines(life: &Life, begun: Instant, total: Duration) -> bool {
    let closed = begun + total;

    life.drained.bring_forward(begun + max_drain_time(total));
    life.released.bring_forward(closed - SESSION_CLOSE.min(total / 4));
    life.closed.bring_forward(closed)
}

/// The time limit for all steps. Nothing can be released without a session, and a shutdown must not hang, so
/// the wait for a session is limited to two backoffs plus `zookeeper.connection.timeout.ms`.
fn time_needed(config: &ConsumerConfig, is_connected: bool) -> Duration {
    if !is_connected {
        return config.drain_timeout.min(config.rebalance_backoff * 2) + config.zookeeper_connection_timeout;
    }

    let in_flight = match config.offsets_storage {
        // commits to Kafka are not fenced, so wait for two responses: the commit in flight and the final one
        OffsetsStorage::Kafka => config.offsets_channel_socket_timeout * 2,
        _ => Duration::ZERO,
    };

    config.drain_timeout + in_flight + COMMIT_AND_RELEASE + SESSION_CLOSE
}

/// Runs the shutdown steps. A dead or hung actor cannot block them: closing the session releases whatever
/// remains.
async fn leave_group(parts: Arc<Parts>, kind: Arc<MemberKind>, within: Option<Duration>, life: Arc<Life>) {
    let begun = Instant::now();
    life.stopped.bring_forward(begun + within.unwrap_or(parts.config.shutdown_timeout));

    let is_connected = match kind.claiming() {
        Some(claiming) if parts.config.zookeeper().is_some() => is_connected_to_zookeeper(claiming).await,
        _ => true,
    };
    let needed = time_needed(&parts.config, is_connected);
    let total = within.map_or(needed, |within| within.min(needed));
    set_deadlines(&life, begun, total);
    let drain = parts.config.drain_timeout.min(max_drain_time(total));

    match &*kind {
        MemberKind::Claiming(claiming) => {
            release_claims(claiming, drain, &life).await;
            stop_children(claiming);
            stop_group_reader(&parts);
            close_sessions(claiming, &life).await;
        }
        #[cfg(feature = "share")]
        MemberKind::Sharing(sharing) => {
            sharing.leave(&life, begun + drain).await;
            stop_group_reader(&parts);
        }
    }

    tracing::info!("consumer system left the group");
}

async fn is_connected_to_zookeeper(claiming: &Claiming) -> bool {
    let session = ask(claiming.session.send(zk_session::Describe)).await;
    session.is_some_and(|session| session.status.state == SessionState::Connected)
}

/// Gives the handlers the time `drain`, commits and releases the partitions, and reports what is unfinished.
async fn release_claims(claiming: &Claiming, drain: Duration, life: &Life) {
    // taken before the release removes the claims from the registry
    let claims = claiming.registry.committable();
    let released = life.released.bound(claiming.coordinator.send(coordinator::Shutdown { drain })).await;

    report_unfinished(claiming, &claims, life);
    report_open_records(&claims, life);
    if let Some(why) = claiming.listener.as_ref().and_then(|listener| listener.shutdown_failure()) {
        life.add_to_outcome(why.clone());
        life.set_release_failure(why);
    } else if let Some(why) = claiming.listener.as_ref().and_then(|listener| listener.unanswered_shutdown()) {
        life.set_release_failure(why);
    }

    // a mailbox error means that the rebalance coordinator panicked and released nothing
    if !matches!(released, Some(Ok(_))) && !claims.is_empty() {
        life.cut_off(format!("{} partitions were not released in time", claims.len()));
    }
}

async fn close_sessions(claiming: &Claiming, life: &Life) {
    let (left, closed) = tokio::join!(
        life.closed.bound(claiming.group_session.send(group_session::Leave)),
        life.closed.bound(claiming.session.send(zk_session::Shutdown)),
    );
    if left.is_none() {
        life.cut_off(
            "the group coordinator did not respond: it keeps the member until its session expires".to_owned(),
        );
    }
    claiming.group_session.do_send(group_session::Stop);
    if claiming.config.zookeeper().is_some() && !matches!(closed, Some(Ok(true))) {
        life.cut_off("the zookeeper session is not closed: its nodes stay until it expires".to_owned());
    }
}

fn stop_children(claiming: &Claiming) {
    // the open records of a claim that was not released would keep a pull from seeing the end of its stream
    for claim in &claiming.registry.committable() {
        claim.positions.with(Outbox::retire);
    }

    for stream in claiming.streams.all() {
        stream.queue.do_send(stream_queue::Stop);
        stream.queue.clear();
    }

    claiming.metadata.do_send(topic_metadata::Stop);
    claiming.fetchers.do_send(fetcher_manager::Stop);

    claiming.committer.do_send(offset_committer::Stop);
    // an empty slot stops pending commits from waiting for a restart
    claiming.committer.clear();
}

fn stop_group_reader(parts: &Parts) {
    parts.group_reader.do_send(group_view::Stop);
    parts.group_reader.clear();
}

/// Reports the records that the next owner will handle again.
fn report_unfinished(claiming: &Claiming, claims: &[Arc<OwnedPartition>], life: &Life) {
    let automatic = claiming.commits_automatically();

    for claim in claims {
        let partition = &claim.topic_partition;
        let handled = claim.positions.handled();
        // records that are deferred after a successful flush were kept open on purpose
        let acked = if claim.actor.is_unflushed() { handled } else { claim.positions.finished() };

        // the drain has warned of a loop that still holds a committed record
        let is_with_application = claim.gate.is_held() && !claim.holds_only_committed_records();
        if is_with_application || claim.expects_acknowledgement() {
            life.cut_off(format!("{partition}: the record at offset {acked} is still being handled"));
        }

        let committed = claim.commits.committed();
        if automatic && acked != NO_OFFSET && committed < acked {
            life.cut_off(format!(
                "{partition}: handled up to offset {acked}, but the committed offset is {committed}"
            ));
        }
    }
}

/// Adds the pulled records that are not acknowledged to the outcome.
fn report_open_records(claims: &[Arc<OwnedPartition>], life: &Life) {
    for claim in claims {
        let open = claim.positions.progress(|progress| progress.open_records().len()) as u64;
        if open > 0 {
            life.add_open_records(claim.topic_partition.clone(), open);
        }
    }
}

impl ConsumerHandle {
    /// Leaves the group, together with any added members. Stops delivery, waits up to
    /// `troupe.drain.timeout.ms` for handlers, commits offsets if commits are automatic, releases the
    /// partitions, closes the session and stops the threads. Each handler's `Actor::stopped` may run until
    /// `troupe.shutdown.timeout.ms` has passed. Further calls wait for the same shutdown and return its
    /// outcome.
    pub async fn shutdown(&self) -> ShutdownOutcome {
        self.leave(None, BY_APPLICATION).await
    }

    /// Runs [`shutdown`](Self::shutdown) with a time limit. Its last 5 s, or its second half if that is
    /// shorter, are reserved for committing and leaving, so handlers may get less than
    /// `troupe.drain.timeout.ms`. The outcome lists the steps that did not finish. This can shorten a running
    /// shutdown, but never extends it.
    pub async fn shutdown_within(&self, deadline: Duration) -> ShutdownOutcome {
        self.leave(Some(deadline), BY_APPLICATION).await
    }

    /// Requests a shutdown and waits for its outcome. With a time limit, it stops waiting shortly after that
    /// limit.
    pub(crate) async fn leave(&self, within: Option<Duration>, why: &'static str) -> ShutdownOutcome {
        self.system.do_send(Shutdown { within, why });
        let Some(deadline) = within else { return self.life.over().await };

        // the actor may be gone already, while a handler's thread is still waited for
        self.life.stopped.bring_forward(Instant::now() + deadline);

        let finished =
            tasks::with_runtime(async { timeout(deadline + DESCRIBE_TIMEOUT, self.life.over()).await }).await;
        finished.unwrap_or_else(|_| ShutdownOutcome {
            cut_off: vec!["the shutdown is still in progress".to_owned()],
            ..ShutdownOutcome::default()
        })
    }
}
