//! The throttle times with which a broker enforces a quota.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::base::sync::lock;

/// The longest wait of a throttled connection. Quota windows last seconds, so a longer throttle time is
/// implausible. Sending early is harmless: the broker delays the request itself.
const MAX_THROTTLE: Duration = Duration::from_secs(60);

/// How long a fetcher still counts as throttled after a throttle time has ended. A broker measures a quota
/// over about 10 s, so a client that keeps exceeding it alternates between bursts and pauses.
const AFTERMATH: Duration = Duration::from_secs(10);

/// The time to wait after a response with this `throttle_time_ms`.
pub(crate) fn throttle_time(throttle_ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(throttle_ms).unwrap_or(0)).min(MAX_THROTTLE)
}

/// The time until which a fetcher counts as throttled.
#[derive(Debug, Default)]
pub(crate) struct Throttling(Mutex<Option<Instant>>);

impl Throttling {
    /// Notes the throttle time of a response.
    pub(crate) fn note(&self, throttle_ms: i32) {
        if throttle_ms > 0 {
            *lock(&self.0) = Some(Instant::now() + throttle_time(throttle_ms) + AFTERMATH);
        }
    }

    pub(crate) fn is_recent(&self) -> bool {
        lock(&self.0).is_some_and(|until| Instant::now() < until)
    }
}
