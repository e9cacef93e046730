//! Keeps the lag of owned partitions fresh while they are not fetched: their queue is full, or they are halted.
//!
//! A fetch response carries the end offset, so a partition that is being fetched costs no request here. For the others
//! each leader gets one ListOffsets request about every [`REFRESH_AFTER`], and a silent broker delays no other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::config::IsolationLevel;
use kafka_troupe_proto::kafka::list_offsets::LATEST;
use tokio::time::Instant;

use super::Ctx;
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::{BrokerAddress, ClusterClient, LeaderConnection, MEMORY};
use crate::data::registry::OwnedPartition;
use crate::system::consumer_system::{ConsumerSystem, Parts};

/// How often the ages are checked, and so the backoff after a failure.
const CHECK: Duration = Duration::from_secs(1);
/// The age at which an end offset is requested. This leaves time to find a new leader before the offset is 10 s old.
const REFRESH_AFTER: Duration = Duration::from_secs(4);
/// The age that shows that a refresh has failed: the leader may have moved.
const OVERDUE: Duration = REFRESH_AFTER.saturating_add(CHECK);
/// How long leaders are trusted without a failure. A deposed leader may still respond, with an outdated end offset.
const LEADERS_MAX_AGE: Duration = Duration::from_secs(30);

type Claims = Vec<Arc<OwnedPartition>>;

/// The refreshes in progress.
pub(super) struct LagRefresh {
    pub(super) client: ClusterClient,
    is_looking_up: bool,
    /// Brokers with a request in flight, and whether that asks for stable offsets.
    busy: BTreeSet<(i32, bool)>,
}

impl LagRefresh {
    pub(super) fn new(parts: &Parts) -> Self {
        Self { client: parts.client().routine(), is_looking_up: false, busy: BTreeSet::new() }
    }

    pub(super) fn watch(ctx: &mut Ctx) {
        ctx.run_interval(CHECK, |system, ctx| {
            let is_due = |claim: &OwnedPartition| claim.log.high_watermark_age() >= REFRESH_AFTER;
            if !system.parts.is_stopping() && !system.parts.registry.matching(is_due).is_empty() {
                system.monitor.lag.refresh_leaders(&system.parts, ctx);
                system.monitor.lag.refresh_ends(&system.parts, ctx);
            }
        });
    }

    /// Starts a lookup if a refresh is due and the known leaders are in doubt.
    fn refresh_leaders(&mut self, parts: &Parts, ctx: &mut Ctx) {
        let (claims, cluster) = (parts.registry.all(), &self.client.cluster);
        let is_in_doubt = |claim: &Arc<OwnedPartition>| {
            let is_known = cluster.leaders(&claim.topic_partition.topic, LEADERS_MAX_AGE).is_some();
            claim.log.high_watermark_age() >= if is_known { OVERDUE } else { REFRESH_AFTER }
        };
        if !claims.iter().any(is_in_doubt) || std::mem::replace(&mut self.is_looking_up, true) {
            return;
        }
        let topics = claims.iter().map(|claim| Arc::clone(&claim.topic_partition.topic)).collect_tree();
        let lookup = self.client.clone().leaders(topics, self.busy.iter().map(|(id, _)| *id).collect_tree());
        ctx.spawn(fut::wrap_future(lookup).map(|found, system: &mut ConsumerSystem, ctx| {
            system.monitor.lag.is_looking_up = false;
            match found {
                Ok(_) => system.monitor.lag.refresh_ends(&system.parts, ctx),
                Err(why) => tracing::debug!(why, "leader lookup for the lag failed"),
            }
        }));
    }

    /// Sends a request to each leader that has a partition due and no request in flight.
    fn refresh_ends(&mut self, parts: &Parts, ctx: &mut Ctx) {
        let mut by_leader = BTreeMap::<_, (BrokerAddress, Claims)>::new();
        // partitions that are not due yet share the request, so that they need none of their own
        for claim in parts.registry.all().into_iter().filter(|it| it.log.high_watermark_age() >= CHECK) {
            let leaders = self.client.cluster.leaders(&claim.topic_partition.topic, MEMORY);
            if let Some(Ok((_, broker))) = leaders.as_ref().map(|it| it.broker_of(&claim.topic_partition)) {
                let read_committed = parts.config.isolation_level == IsolationLevel::ReadCommitted
                    || parts.writing.delays.contains_key(&claim.topic_partition.topic);
                by_leader
                    .entry((broker.id, read_committed))
                    .or_insert_with(|| (broker.clone(), Vec::new()))
                    .1
                    .push(claim);
            }
        }
        for (key @ (id, read_committed), (broker, claims)) in by_leader {
            let is_due = claims.iter().any(|claim| claim.log.high_watermark_age() >= REFRESH_AFTER);
            if !is_due || !self.busy.insert(key) {
                continue;
            }
            let client = self.client.clone();
            let refreshed = async move {
                let requests = |connection| refresh(LeaderConnection { connection, read_committed }, &claims);
                if let Err(why) = client.ask(&broker, requests).await {
                    tracing::debug!(broker = id, %why, "request for end offsets failed");
                }
            };
            ctx.spawn(fut::wrap_future(refreshed).map(move |(), system: &mut ConsumerSystem, _| {
                system.monitor.lag.busy.remove(&key);
            }));
        }
    }
}

async fn refresh(mut leader: LeaderConnection, claims: &Claims) -> Result<(), ConnectionError> {
    let sent = Instant::now();
    let listed = leader.list(claims.iter().map(|it| (it.topic_partition.clone(), LATEST)).collect()).await?;
    for claim in claims {
        let listed = listed.get(&claim.topic_partition).filter(|listed| listed.error.is_ok());
        if let Some(end) = listed.and_then(|listed| listed.offset) {
            claim.log.refresh_high_watermark(end, sent);
            // a record that is not fetched ages from now, even if nobody reads the status
            claim.log.time_lag(claim.positions.acked());
        }
    }
    Ok(())
}
