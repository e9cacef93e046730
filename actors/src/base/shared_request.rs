//! A request that many tasks need at about the same time, and that only one of them sends.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::collections::OrderedMap;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use super::sync::lock;

/// Has at most one request in flight, and gives its response to all who can use it.
pub(crate) struct SharedRequest<T> {
    /// The least time between the beginnings of two requests.
    spacing: Duration,
    last: Mutex<Option<Response<T>>>,
}

struct Response<T> {
    /// When its request began.
    began: Instant,
    value: T,
}

impl<T: Clone> SharedRequest<T> {
    pub(crate) fn new(spacing: Duration) -> Self {
        Self { spacing, last: Mutex::default() }
    }

    /// Returns the response to a request that began at `since` or later. `request` runs only if there is
    /// none. If this call is dropped, the next caller sends its own.
    pub(crate) async fn response(&self, since: Instant, request: impl Future<Output = T>) -> T {
        let mut last = self.last.lock().await;

        if let Some(last) = &*last {
            if last.began >= since {
                return last.value.clone();
            }
            if last.began.elapsed() < self.spacing {
                sleep_until(last.began + self.spacing).await;
            }
        }

        let began = Instant::now();
        let value = request.await;
        *last = Some(Response { began, value: value.clone() });
        value
    }
}

/// A [`SharedRequest`] for each key.
pub(crate) struct SharedRequests<K, T> {
    spacing: Duration,
    by_key: std::sync::Mutex<OrderedMap<K, Arc<SharedRequest<T>>>>,
}

impl<K: Ord, T: Clone> SharedRequests<K, T> {
    pub(crate) fn new(spacing: Duration) -> Self {
        Self { spacing, by_key: std::sync::Mutex::default() }
    }

    pub(crate) fn of(&self, key: K) -> Arc<SharedRequest<T>> {
        let new_request = || Arc::new(SharedRequest::new(self.spacing));
        Arc::clone(lock(&self.by_key).entry(key).or_insert_with(new_request))
    }
}
