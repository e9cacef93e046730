//! # GroupReader: a read-only view of the whole group
//!
//! Reports the members, each partition's owner and its progress, for the dashboard and for finding out why a
//! partition is not consumed. The view has no influence on the group.
//!
//! - *Mailbox*: requests [`ReadGroup`], [`Describe`], [`Stop`].
//! - *State*: the last [`GroupView`], cached for [`FRESH`].
//! - *Supervision*: restarted by the `ConsumerSystem` after a panic; only the cache is lost.
//! - *Talks to*: the `ZkSession` (the group's nodes); `TopicMetadata` if `bootstrap.servers` is set; brokers
//!   (log end offsets, committed offsets with `offsets.storage=kafka`, and the members of a group that they
//!   coordinate), through the member's cluster client. A share group has start offsets and lags instead of
//!   committed offsets.
//!
//! # Rules
//! - The actor reads only on request and at most once a second, so a dashboard without viewers costs nothing.
//! - [`ZooKeeperAdmin::view`](crate::admin::ZooKeeperAdmin::view) runs the same code over its own connection.
//! - Reads share the member's session, so only a few are in flight at once: claims, commits and heartbeats
//!   must not wait behind the view of a large group.
//! - Reads set no watches, which would trigger needless rebalances.
//! - A view that takes longer than [`PATIENCE`] fails, so a slow ZooKeeper does not block callers for long.
//! - Names and registrations are shown as stored, with an error beside any that is invalid.
//! - The reads are not atomic: a concurrent rebalance may appear half done.

mod member;

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::schemas::group::v1::GroupView;
use tokio::time::Instant;

use crate::actors::zk_session::ZkSession;
use crate::base::actor_meter::ActorMeter;
use crate::base::mailbox::metered;
use crate::base::supervise::{ExitGuard, Slot};
use crate::clients::broker_connection::ConnectOptions;
use crate::clients::brokers::Cluster;
use crate::services::admin::group::assembled::with_own;
use crate::services::topic_metadata::TopicMetadata;
use member::ViewReader;

/// How long a view is cached.
pub(crate) const FRESH: Duration = Duration::from_secs(1);

/// The timeout for reading a whole view.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// Requests a view of the whole group. A cached view is returned if it is younger than [`FRESH`].
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<GroupView, GroupViewError>")]
pub(crate) struct ReadGroup {
    /// The member ids of the requesting system, which the view marks with `is_own`.
    pub(crate) own: Vec<String>,
}

/// The group could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot read group {group}: {why}")]
#[non_exhaustive]
pub struct GroupViewError {
    /// The group id.
    pub group: String,
    /// The reason, with the path of the node if one is at fault.
    pub why: String,
}

impl GroupViewError {
    pub(crate) fn new(group: &str, why: impl Into<String>) -> Self {
        Self { group: group.to_owned(), why: why.into() }
    }
}

/// Requests the number of messages that the [`GroupReader`] has handled.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "u64")]
pub(crate) struct Describe;

/// Stops the [`GroupReader`].
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub(crate) struct Stop;

/// The dependencies of a [`GroupReader`].
pub(crate) struct ReaderParts {
    /// The member's configuration.
    pub(crate) config: Arc<ConsumerConfig>,
    /// The member's id.
    pub(crate) consumer_id: String,
    /// The member's ZooKeeper session; empty with `troupe.coordination=kafka`.
    pub(crate) session: Slot<ZkSession>,
    /// The source of topic metadata; empty without `bootstrap.servers`.
    pub(crate) metadata: Slot<TopicMetadata>,
    /// The brokers to query for log end offsets.
    pub(crate) brokers: Arc<Cluster>,
    /// The options for broker connections.
    pub(crate) connect: ConnectOptions,
    /// Notifies the supervisor of a panic.
    pub(crate) guard: ExitGuard,
}

/// The result of the last read. A failure is cached too.
struct CachedView {
    ended_at: Instant,
    view: Result<GroupView, GroupViewError>,
}

/// The actor that reads and caches the view of a group. See the [module documentation](self).
pub(crate) struct GroupReader {
    reader: Arc<ViewReader>,
    /// Locked during a read, so that concurrent requests share its result.
    cache: Arc<tokio::sync::Mutex<Option<CachedView>>>,
    guard: ExitGuard,
}

impl GroupReader {
    /// Creates the actor without starting it.
    pub(crate) fn new(parts: ReaderParts) -> Self {
        let (reader, guard) = ViewReader::new(parts);
        Self { reader: Arc::new(reader), cache: Arc::default(), guard }
    }
}

metered!(GroupReader);

impl Actor for GroupReader {
    type Context = Context<Self>;
}

impl Handler<ReadGroup> for GroupReader {
    type Result = ResponseFuture<Result<GroupView, GroupViewError>>;

    fn handle(&mut self, ReadGroup { own }: ReadGroup, _: &mut Self::Context) -> Self::Result {
        let reader = Arc::clone(&self.reader);
        let cache = Arc::clone(&self.cache);

        Box::pin(async move {
            let mut cache = cache.lock().await;

            let view = match &*cache {
                Some(cached) if cached.ended_at.elapsed() < FRESH => cached.view.clone(),
                _ => {
                    let view = tokio::time::timeout(PATIENCE, reader.read()).await;
                    let view = view.unwrap_or_else(|_| Err(reader.took_too_long()));

                    *cache = Some(CachedView { ended_at: Instant::now(), view: view.clone() });
                    view
                }
            };

            view.map(|view| with_own(view, &own))
        })
    }
}

impl Handler<Describe> for GroupReader {
    type Result = u64;

    fn handle(&mut self, _: Describe, _: &mut Self::Context) -> Self::Result {
        ActorMeter::current().messages()
    }
}

impl Handler<Stop> for GroupReader {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        self.guard.dismiss();
        ctx.stop();
    }
}
