//! Keeps the lag of owned partitions fresh while they are not fetched: their queue is full, or they are halted.
//!
//! A fetch response carries the end offset, so a partition that is being fetched costs no request here. For the others
//! each leader gets one ListOffsets request about every [`REFRESH_AFTER`], on a connection of its own, so a silent
//! broker delays no other. Leaders are looked up here and not taken from the fetcher manager, because only a fetch
//! shows the manager promptly that a leader has moved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::config::IsolationLevel;
use kafka_troupe_proto::kafka::list_offsets::LATEST;
use tokio::time::{Instant, timeout};

use super::{ConsumerSystem, Parts};
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::{BrokerAddress, LeaderConnection, Leaders, find_leaders};
use crate::data::registry::OwnedPartition;

/// How often the ages are checked, and so the backoff after a failure.
const CHECK: Duration = Duration::from_secs(1);
/// The age at which an end offset is requested. This leaves time to find a new leader before the offset is 10 s old.
const REFRESH_AFTER: Duration = Duration::from_secs(4);
/// The age that shows that a refresh has failed: the leader may have moved.
const OVERDUE: Duration = REFRESH_AFTER.saturating_add(CHECK);
/// How long leaders are trusted without a failure. A deposed leader may still respond, with an outdated end offset.
const LEADERS_MAX_AGE: Duration = Duration::from_secs(30);
/// How long an unused connection stays open.
const MAX_IDLE: Duration = Duration::from_secs(10);
/// How long a reused connection may be silent before a new one replaces it.
const REUSE_TIMEOUT: Duration = Duration::from_secs(2);

type Claims = Vec<Arc<OwnedPartition>>;

/// The leaders and connections that refreshes use.
#[derive(Default)]
pub(super) struct LagRefresh {
    lookup: Option<Lookup>,
    is_looking_up: bool,
    /// Brokers with a request in flight.
    busy: BTreeSet<i32>,
    /// Open connections by broker, with the time of their last use.
    idle: BTreeMap<i32, (LeaderConnection, Instant)>,
}

/// The last successful leader lookup.
struct Lookup {
    leaders: Leaders,
    at: Instant,
    /// The brokers that were registered at the time.
    registered: Vec<BrokerAddress>,
}

impl ConsumerSystem {
    pub(super) fn keep_lag_fresh(ctx: &mut Context<Self>) {
        ctx.run_interval(CHECK, |this, ctx| {
            this.lag.idle.retain(|_, (_, used)| used.elapsed() < MAX_IDLE);
            let is_due = |claim: &OwnedPartition| claim.log.high_watermark_age() >= REFRESH_AFTER;
            if !this.stopping && !this.parts.registry.matching(is_due).is_empty() {
                this.refresh_leaders(ctx);
                this.refresh_ends(ctx);
            }
        });
    }

    /// Starts a lookup if a refresh is due and the known leaders are in doubt.
    fn refresh_leaders(&mut self, ctx: &mut Context<Self>) {
        let (claims, registered) = (self.parts.registry.all(), self.parts.brokers.get());
        let is_recent = |last: &Lookup| last.at.elapsed() < LEADERS_MAX_AGE && last.registered == registered;
        let limit = if self.lag.lookup.as_ref().is_some_and(is_recent) { OVERDUE } else { REFRESH_AFTER };
        if self.lag.is_looking_up || registered.is_empty() || oldest(&claims) < limit {
            return;
        }
        let mut brokers = self.parts.brokers.rotated();
        brokers.sort_by_key(|broker| self.lag.busy.contains(&broker.id));
        self.lag.is_looking_up = true;
        let topics = claims.iter().map(|claim| Arc::clone(&claim.topic_partition.topic)).collect();
        let lookup = find_leaders(brokers, self.parts.connect(), topics);
        ctx.spawn(lookup.into_actor(self).map(|found, this, ctx| {
            this.lag.is_looking_up = false;
            match found {
                Ok((_, leaders)) => {
                    this.lag.lookup = Some(Lookup { leaders, at: Instant::now(), registered });
                    this.refresh_ends(ctx);
                }
                Err(why) => tracing::debug!(why, "leader lookup for the lag failed"),
            }
        }));
    }

    /// Sends a request to each leader that has a partition due and no request in flight.
    fn refresh_ends(&mut self, ctx: &mut Context<Self>) {
        let Some(Lookup { leaders, .. }) = &self.lag.lookup else { return };
        let mut by_leader = BTreeMap::<i32, Claims>::new();
        // partitions that are not due yet share the request, so that they need none of their own
        for claim in self.parts.registry.all().into_iter().filter(|it| it.log.high_watermark_age() >= CHECK) {
            if let Ok(led) = leaders.of(&claim.topic_partition) {
                by_leader.entry(led.broker).or_default().push(claim);
            }
        }
        for broker in &leaders.brokers {
            let (id, claims) = (broker.id, by_leader.remove(&broker.id).unwrap_or_default());
            if oldest(&claims) < REFRESH_AFTER || !self.lag.busy.insert(id) {
                continue;
            }
            let open = self.lag.idle.remove(&id).map(|(connection, _)| connection);
            let refreshed = refresh_at(Arc::clone(&self.parts), broker.clone(), open, claims);
            ctx.spawn(refreshed.into_actor(self).map(move |refreshed, this, _| {
                this.lag.busy.remove(&id);
                match refreshed {
                    Ok(connection) => drop(this.lag.idle.insert(id, (connection, Instant::now()))),
                    Err(why) => tracing::debug!(broker = id, %why, "request for end offsets failed"),
                }
            }));
        }
    }
}

fn oldest(claims: &Claims) -> Duration {
    claims.iter().map(|claim| claim.log.high_watermark_age()).max().unwrap_or_default()
}

/// Refreshes `claims` at their leader, and returns the connection for reuse.
async fn refresh_at(
    parts: Arc<Parts>,
    leader: BrokerAddress,
    open: Option<LeaderConnection>,
    claims: Claims,
) -> Result<LeaderConnection, ConnectionError> {
    if let Some(open) = open {
        let reused = timeout(REUSE_TIMEOUT, refresh_over(open, &claims)).await;
        if let Ok(Ok(connection)) = reused {
            return Ok(connection);
        }
    }
    let read_committed = parts.config.isolation_level == IsolationLevel::ReadCommitted;
    refresh_over(LeaderConnection::connect(&leader, parts.connect(), read_committed).await?, &claims).await
}

async fn refresh_over(
    mut connection: LeaderConnection,
    claims: &Claims,
) -> Result<LeaderConnection, ConnectionError> {
    let sent = Instant::now();
    let listed =
        connection.list(claims.iter().map(|it| (it.topic_partition.clone(), LATEST)).collect()).await?;
    for claim in claims {
        let listed = listed.get(&claim.topic_partition).filter(|listed| listed.error.is_ok());
        if let Some(end) = listed.and_then(|listed| listed.offset) {
            claim.log.refresh_high_watermark(end, sent);
        }
    }
    Ok(connection)
}
