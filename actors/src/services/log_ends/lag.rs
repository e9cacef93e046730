//! Keeps the lag of owned partitions fresh while they are not fetched: their queue is full, or they are
//! halted.
//!
//! A fetch response carries the end offset, so a partition that is being fetched costs no request here. For
//! the others each leader is asked about every [`REFRESH_AFTER`], and a silent broker delays no other.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::kafka::list_offsets::LATEST;
use tokio::time::{Instant, sleep};

use super::LogEnds;
use crate::base::tasks::Erase as _;
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::log_ends::offset_in;
use crate::clients::brokers::{BrokerAddress, LEADER_LIFETIME, LeaderConnection};
use crate::data::registry::OwnedPartition;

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

impl LogEnds {
    /// Refreshes the ends of the member's claims for ever. `reads_committed` gives a topic's isolation level.
    pub(crate) async fn keep_lag_fresh(&self, reads_committed: &dyn Fn(&str) -> bool) {
        let refresh = LagRefresh {
            service: self,
            reads_committed,
            is_looking_up: Cell::new(false),
            in_flight: RefCell::default(),
        };

        let ticks = stream::repeat(CHECK_INTERVAL).then(sleep);
        ticks.for_each_concurrent(None, |()| refresh.check()).await;
    }
}

/// The refreshes in progress.
struct LagRefresh<'a> {
    service: &'a LogEnds,
    reads_committed: &'a dyn Fn(&str) -> bool,
    /// A lookup of the leaders is in flight.
    is_looking_up: Cell<bool>,
    in_flight: RefCell<BTreeSet<RequestKey>>,
}

impl LagRefresh<'_> {
    async fn check(&self) {
        let registry = &self.service.registry;
        if !registry.shutdown.is_raised() && !registry.matching(is_due).is_empty() {
            tokio::join!(self.refresh_leaders(), self.refresh_ends());
        }
    }

    /// Looks up the leaders if the known ones are in doubt, and then asks the new ones.
    async fn refresh_leaders(&self) {
        let LogEnds { client, registry, .. } = self.service;

        let is_in_doubt = |claim: &OwnedPartition| {
            let is_known = client.cluster.leaders(&claim.topic_partition.topic, LEADERS_MAX_AGE).is_some();
            let max_age = if is_known { OVERDUE } else { REFRESH_AFTER };
            claim.log.high_watermark_age() >= max_age
        };
        if registry.matching(is_in_doubt).is_empty() || self.is_looking_up.get() {
            return;
        }

        let topics =
            registry.all().iter().map(|claim| Arc::clone(&claim.topic_partition.topic)).collect_tree();
        // a broker that has not answered its request may be down, so the lookup asks it last
        let unanswered = self.in_flight.borrow().iter().map(|key| key.broker_id).collect_tree();

        self.is_looking_up.set(true);
        let found = client.clone().leaders(topics, unanswered).erased().await;
        self.is_looking_up.set(false);

        match found {
            Ok(_) => self.refresh_ends().await,
            Err(why) => tracing::debug!(why, "leader lookup for the lag failed"),
        }
    }

    /// Asks each leader that has a partition due and no request in flight.
    async fn refresh_ends(&self) {
        let mut requests = self.group_by_leader();
        requests.retain(|key, request| {
            request.claims.iter().any(|claim| is_due(claim)) && !self.in_flight.borrow().contains(key)
        });

        self.in_flight.borrow_mut().extend(requests.keys());
        join_all(requests.into_iter().map(|(key, request)| self.send(key, request))).await;
    }

    async fn send(&self, key: RequestKey, EndsRequest { leader, claims }: EndsRequest) {
        let RequestKey { broker_id, read_committed } = key;
        let requests = |connection| refresh(LeaderConnection { connection, read_committed }, &claims);

        if let Err(why) = self.service.client.ask(&leader, requests).await {
            tracing::debug!(broker = broker_id, %why, "request for end offsets failed");
        }
        self.in_flight.borrow_mut().remove(&key);
    }

    /// Groups the claims whose leader is known, and whose end offset is at least [`CHECK_INTERVAL`] old.
    /// Those that are not due yet share the request, so that they need none of their own.
    fn group_by_leader(&self) -> BTreeMap<RequestKey, EndsRequest> {
        let mut requests = BTreeMap::new();

        for claim in self.service.registry.all() {
            if claim.log.high_watermark_age() < CHECK_INTERVAL {
                continue;
            }

            let partition = &claim.topic_partition;
            // any leader that is still cached will do, because `refresh_leaders` replaces those in doubt
            let Some(leaders) = self.service.client.cluster.leaders(&partition.topic, LEADER_LIFETIME) else {
                continue;
            };
            let Ok((_, leader)) = leaders.broker_of(partition) else { continue };

            let read_committed = (self.reads_committed)(&partition.topic);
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
        if let Ok(Some(end)) = offset_in(&readable_ends, &claim.topic_partition) {
            claim.log.refresh_readable_end(end, sent);
            // a record that is not fetched ages from now, even if nobody reads the status
            claim.log.time_lag(claim.positions.acked());
        }
    }

    // a quota can delay this second request, so the first response is applied already
    if leader.read_committed {
        let high_watermarks = leader.list_uncommitted(wanted).await?;
        for claim in claims {
            if let Ok(Some(high_watermark)) = offset_in(&high_watermarks, &claim.topic_partition) {
                claim.log.refresh_high_watermark(high_watermark, sent);
            }
        }
    }

    Ok(())
}
