//! The delay before a retry.

use std::time::Duration;

/// The pause after `failures` failures in a row: `first` after one, and then twice as long each time, up to
/// `limit`.
pub fn backoff(first: Duration, failures: u32, limit: Duration) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(limit)
}
