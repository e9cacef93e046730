//! How long a copy of a compacted topic may be behind before it could miss a tombstone.

use std::time::Duration;

/// Kafka's default of `delete.retention.ms`.
pub(crate) const DEFAULT_RETENTION: Duration = Duration::from_secs(86_400);
/// A complete copy that is behind for less than this is trusted under any retention. Otherwise a very short
/// retention would have the copy loaded again at each check.
pub(crate) const TRUSTED_LAG: Duration = Duration::from_secs(3);
/// A load that takes less than this is trusted under any retention. Otherwise a very short retention would
/// let no load succeed.
pub(crate) const TRUSTED_LOAD_TIME: Duration = Duration::from_secs(60);

/// How long a copy may be behind under a `delete.retention.ms` of `retention`. Unless the copy `was_complete`
/// once, this limits its first load.
pub(crate) fn longest_lag(retention: Duration, was_complete: bool) -> Duration {
    let least = if was_complete { TRUSTED_LAG } else { TRUSTED_LOAD_TIME };
    retention.max(least)
}
