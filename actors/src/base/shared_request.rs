//! A request that many tasks need at about the same time, and that only one of them sends.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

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
    #[cfg_attr(not(feature = "state"), allow(dead_code, reason = "only durable state shares requests"))]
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
