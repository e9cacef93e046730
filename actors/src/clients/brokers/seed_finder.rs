//! Finds the first brokers of a client that has no `bootstrap.servers`.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::BrokerAddress;

/// How long the result of a search is reused, so that an outage of the brokers does not flood their registry.
const FRESH: Duration = Duration::from_secs(2);

/// The brokers that a search has found, or why it has failed.
pub(crate) type Found = Result<Vec<BrokerAddress>, String>;

type Search = Box<dyn Fn() -> BoxFuture<'static, Found> + Send + Sync>;

/// Searches for brokers whenever none of the known ones responds.
///
/// `AssertUnwindSafe` keeps the fields from changing the auto traits of the public
/// [`Cluster`](super::Cluster).
pub(crate) struct SeedFinder {
    search: AssertUnwindSafe<Search>,
    /// Locked during a search, so that concurrent callers share its result.
    last: AssertUnwindSafe<Mutex<Option<LastSearch>>>,
}

struct LastSearch {
    ended: Instant,
    found: Found,
}

impl SeedFinder {
    pub(crate) fn new(search: impl Fn() -> BoxFuture<'static, Found> + Send + Sync + 'static) -> Self {
        Self { search: AssertUnwindSafe(Box::new(search)), last: AssertUnwindSafe(Mutex::default()) }
    }

    pub(super) async fn find(&self) -> Found {
        let mut last = self.last.lock().await;
        if let Some(recent) = last.as_ref().filter(|last| last.ended.elapsed() < FRESH) {
            return recent.found.clone();
        }

        let found = (self.search.0)().await;
        *last = Some(LastSearch { ended: Instant::now(), found: found.clone() });
        found
    }
}

impl fmt::Debug for SeedFinder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SeedFinder").finish_non_exhaustive()
    }
}
