//! The requests for the ends of one topic's logs, which all partitions with due timers share.
//!
//! Each leader has a request of its own, so that a broker that hangs delays only the timers of its
//! partitions.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use tokio::time::Instant;

use super::listing::Bounds;
use crate::base::shared_request::SharedRequest;
use crate::base::sync::lock;
use crate::clients::brokers::Leaders;

/// How old the leaders may be. A wrong one only fails a listing, which is repeated.
const LEADERS_MAX_AGE: Duration = Duration::from_millis(500);
/// The least time between two listings by one leader.
const LISTING_SPACING: Duration = Duration::from_millis(250);

type ListedLogs = Arc<OrderedMap<TopicPartition, Bounds>>;

/// The requests of one subscription. Clones share them.
#[derive(Clone)]
pub(crate) struct SharedListings(Arc<Requests>);

struct Requests {
    leaders: SharedRequest<Result<Arc<Leaders>, String>>,
    by_leader: Mutex<OrderedMap<i32, Arc<SharedRequest<ListedLogs>>>>,
}

impl SharedListings {
    #[cfg(feature = "state")]
    pub(crate) fn new() -> Self {
        let leaders = SharedRequest::new(Duration::ZERO);
        Self(Arc::new(Requests { leaders, by_leader: Mutex::new(OrderedMap::new()) }))
    }

    /// Returns recent leaders. `request` asks for new ones.
    pub(super) async fn leaders(
        &self,
        request: impl Future<Output = Result<Arc<Leaders>, String>>,
    ) -> Result<Arc<Leaders>, String> {
        let now = Instant::now();
        self.0.leaders.response(now.checked_sub(LEADERS_MAX_AGE).unwrap_or(now), request).await
    }

    /// Returns the bounds of a log as they are now or later. `request` asks `leader` for those of all the
    /// member's partitions.
    pub(super) async fn bounds(
        &self,
        leader: i32,
        key: &TopicPartition,
        request: impl Future<Output = OrderedMap<TopicPartition, Bounds>>,
    ) -> Bounds {
        let new_request = || Arc::new(SharedRequest::new(LISTING_SPACING));
        let shared = Arc::clone(lock(&self.0.by_leader).entry(leader).or_insert_with(new_request));

        let listed = shared.response(Instant::now(), async { Arc::new(request.await) }).await;
        listed.get(key).cloned().unwrap_or_else(|| Err("its leader has just changed".to_owned()))
    }
}
