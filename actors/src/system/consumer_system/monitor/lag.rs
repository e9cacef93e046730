//! Keeps the lag of owned partitions fresh while they are not fetched: their queue is full, or they are
//! halted.
//!
//! A fetch response carries the end offset, so a partition that is being fetched costs no request here. For
//! the others each leader is asked about every [`REFRESH_AFTER`], and a silent broker delays no other.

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
use crate::clients::brokers::log_ends::Listed;
use crate::clients::brokers::{BrokerAddress, ClusterClient, LEADER_LIFETIME, LeaderConnection};
use crate::data::registry::OwnedPartition;
use crate::system::consumer_system::{ConsumerSystem, Parts};

/// How often the ages are checked, and so the backoff after a failure.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The age at which an end offset is requested. This leaves time to find a new leader before the offset is
/// 10 s old.
const REFRESH_AFTER: Duration = Duration::from_secs(4);
/// The age that shows that a refresh has failed: the leader may have moved.
const OVERDUE: Duration = REFRESH_AFTER.saturating_add(CHECK_INTERVAL);
/// How long leaders are trusted without a failure. A deposed leader may still respond, with an outdated end
/// offset.
const LEADERS_MAX_AGE: Duration = Duration::from_secs(30);

/// Identifies a request for end offsets. Partitions with the same key share one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RequestKey {
    broker_id: i32,
    /// Whether the request asks for last stable offsets as well as high watermarks.
    read_committed: bool,
}

/// A request for the end offsets of some claims.
struct EndsRequest {
    leader: BrokerAddress,
    claims: Vec<Arc<OwnedPartition>>,
}

/// The refreshes in progress.
pub(super) struct LagRefresh {
    pub(super) client: ClusterClient,
    /// A lookup of the leaders is in flight.
    is_looking_up: bool,
    in_flight: BTreeSet<RequestKey>,
}

impl LagRefresh {
    pub(super) fn new(parts: &Parts) -> Self {
        Self { client: parts.client().routine(), is_looking_up: false, in_flight: BTreeSet::new() }
    }

    pub(super) fn watch(ctx: &mut Ctx) {
        ctx.run_interval(CHECK_INTERVAL, |system, ctx| {
            if system.parts.is_stopping() || system.parts.registry.matching(is_due).is_empty() {
                return;
            }

            system.monitor.lag.refresh_leaders(&system.parts, ctx);
            system.monitor.lag.refresh_ends(&system.parts, ctx);
        });
    }

    /// Starts a lookup if a refresh is due and the known leaders are in doubt.
    fn refresh_leaders(&mut self, parts: &Parts, ctx: &mut Ctx) {
        let claims = parts.registry.all();
        let cluster = &self.client.cluster;

        let is_in_doubt = |claim: &Arc<OwnedPartition>| {
            let is_known = cluster.leaders(&claim.topic_partition.topic, LEADERS_MAX_AGE).is_some();
            let max_age = if is_known { OVERDUE } else { REFRESH_AFTER };
            claim.log.high_watermark_age() >= max_age
        };
        if !claims.iter().any(is_in_doubt) || self.is_looking_up {
            return;
        }
        self.is_looking_up = true;

        let topics = claims.iter().map(|claim| Arc::clone(&claim.topic_partition.topic)).collect_tree();
        // a broker that has not answered its request may be down, so the lookup asks it last
        let unanswered = self.in_flight.iter().map(|key| key.broker_id).collect_tree();
        let lookup = self.client.clone().leaders(topics, unanswered);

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
        for (key, EndsRequest { leader, claims }) in self.group_by_leader(parts) {
            if !claims.iter().any(|claim| is_due(claim)) || self.in_flight.contains(&key) {
                continue;
            }
            self.in_flight.insert(key);

            let client = self.client.clone();
            let RequestKey { broker_id, read_committed } = key;
            let refreshed = async move {
                let requests = |connection| refresh(LeaderConnection { connection, read_committed }, &claims);
                if let Err(why) = client.ask(&leader, requests).await {
                    tracing::debug!(broker = broker_id, %why, "request for end offsets failed");
                }
            };

            ctx.spawn(fut::wrap_future(refreshed).map(move |(), system: &mut ConsumerSystem, _| {
                system.monitor.lag.in_flight.remove(&key);
            }));
        }
    }

    /// Groups the claims whose leader is known, and whose end offset is at least [`CHECK_INTERVAL`] old.
    /// Those that are not due yet share the request, so that they need none of their own.
    fn group_by_leader(&self, parts: &Parts) -> BTreeMap<RequestKey, EndsRequest> {
        let mut requests = BTreeMap::new();

        for claim in parts.registry.all() {
            if claim.log.high_watermark_age() < CHECK_INTERVAL {
                continue;
            }

            let partition = &claim.topic_partition;
            // any leader that is still cached will do, because `refresh_leaders` replaces those in doubt
            let Some(leaders) = self.client.cluster.leaders(&partition.topic, LEADER_LIFETIME) else {
                continue;
            };
            let Ok((_, leader)) = leaders.broker_of(partition) else { continue };

            let read_committed = parts.config.isolation_level == IsolationLevel::ReadCommitted
                || parts.writing.delays.contains_key(&partition.topic);
            let request = requests
                .entry(RequestKey { broker_id: leader.id, read_committed })
                .or_insert_with(|| EndsRequest { leader: leader.clone(), claims: Vec::new() });
            request.claims.push(claim);
        }

        requests
    }
}

fn is_due(claim: &OwnedPartition) -> bool {
    claim.log.high_watermark_age() >= REFRESH_AFTER
}

async fn refresh(
    mut leader: LeaderConnection,
    claims: &[Arc<OwnedPartition>],
) -> Result<(), ConnectionError> {
    let sent = Instant::now();
    let wanted = Vec::from_iter(claims.iter().map(|claim| (claim.topic_partition.clone(), LATEST)));

    let readable_ends = leader.list(wanted.clone()).await?;
    for claim in claims {
        if let Some(end) = offset_of(claim, &readable_ends) {
            claim.log.refresh_readable_end(end, sent);
            // a record that is not fetched ages from now, even if nobody reads the status
            claim.log.time_lag(claim.positions.acked());
        }
    }

    // a quota can delay this second request, so the first response is applied already
    if leader.read_committed {
        let high_watermarks = leader.list_uncommitted(wanted).await?;
        for claim in claims {
            if let Some(high_watermark) = offset_of(claim, &high_watermarks) {
                claim.log.refresh_high_watermark(high_watermark, sent);
            }
        }
    }

    Ok(())
}

fn offset_of(claim: &OwnedPartition, listed: &Listed) -> Option<i64> {
    listed.get(&claim.topic_partition).filter(|listed| listed.error.is_ok())?.offset
}
