//! Keeps a session below a quota that it has met.
//!
//! A broker that throttles a share fetch has already locked its records, and omits them from the response.
//! They return when those locks expire, with one delivery less. A client that merely obeys the throttle time
//! can so lose records that it has never seen.

use std::collections::VecDeque;
use std::time::Duration;

/// The time over which brokers average a client's rate by default.
const WINDOW: Duration = Duration::from_secs(10);
/// The time in which the limit doubles. It exceeds five times the default lock duration, so that a record
/// does not meet the quota on each of its five deliveries.
const RECOVERY: Duration = Duration::from_secs(180);
/// The lowest limit, in bytes per second.
const MIN_RATE: f64 = 4096.0;
/// What a request counts as in bytes, because a quota can also limit the time that requests take.
const REQUEST_COST_BYTES: usize = 256;

/// The rate limit of one session. There is none until a fetch is throttled.
#[derive(Debug, Default)]
pub struct Throttle {
    /// The seconds of the last [`WINDOW`] that had a response, the oldest first.
    received: VecDeque<Received>,
    limit: Option<RateLimit>,
    next_fetch: Duration,
    /// When the recovery was last postponed.
    postponed_at: Option<Duration>,
}

/// The bytes of the responses in one second.
#[derive(Debug)]
struct Received {
    second: u64,
    bytes: usize,
}

/// A rate that doubles in each [`RECOVERY`].
#[derive(Clone, Copy, Debug)]
struct RateLimit {
    /// The rate at the time `since`.
    bytes_per_second: f64,
    since: Duration,
}

impl Throttle {
    /// Counts the response to a fetch.
    pub fn fetched(&mut self, bytes: usize, is_throttled: bool, now: Duration) {
        let bytes = bytes + REQUEST_COST_BYTES;
        self.count(bytes, now.as_secs());

        let mut pause = match self.rate(now) {
            Some(rate) => Duration::from_secs_f64(bytes as f64 / rate),
            None => Duration::ZERO,
        };

        if is_throttled {
            self.halve_rate(now);
            // A burst has used up the quota of its whole window.
            pause = WINDOW + Duration::from_secs(1);
        }

        self.next_fetch = now + pause.min(WINDOW * 2);
    }

    fn count(&mut self, bytes: usize, second: u64) {
        self.received.retain(|received| received.second + WINDOW.as_secs() > second);

        match self.received.back_mut() {
            Some(latest) if latest.second == second => latest.bytes += bytes,
            _ => self.received.push_back(Received { second, bytes }),
        }
    }

    /// Sets the limit to half the recent rate, or to half the current limit if that is lower.
    fn halve_rate(&mut self, now: Duration) {
        let recent_bytes: f64 = self.received.iter().map(|received| received.bytes as f64).sum();
        let recent_rate = recent_bytes / WINDOW.as_secs_f64();
        let rate = self.rate(now).unwrap_or(recent_rate).min(recent_rate);

        self.limit = Some(RateLimit { bytes_per_second: MIN_RATE.max(rate / 2.0), since: now });
    }

    /// Keeps the limit from rising while fetches bring records near their delivery limit, which could not
    /// afford to meet the quota again. Call this after each such fetch.
    pub fn postpone_recovery(&mut self, now: Duration) {
        let previous = self.postponed_at.replace(now);

        // The time between two such fetches does not count as recovery, unless they lie far apart.
        if let Some(limit) = &mut self.limit
            && let Some(previous) = previous
            && now < previous + WINDOW * 3
        {
            limit.since += now.saturating_sub(previous.max(limit.since));
        }
    }

    /// The current limit in bytes per second.
    fn rate(&self, now: Duration) -> Option<f64> {
        let limit = self.limit?;
        let doublings = now.saturating_sub(limit.since).div_duration_f64(RECOVERY);

        Some(limit.bytes_per_second * doublings.exp2())
    }

    /// The earliest time of the next fetch.
    pub fn next_fetch(&self) -> Duration {
        self.next_fetch
    }

    /// The most bytes of the next fetch.
    pub fn max_bytes(&self, now: Duration) -> u32 {
        self.rate(now).map_or(u32::MAX, |rate| rate as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_throttled_session_halves_its_rate_and_recovers_slowly() {
        let (mut throttle, at) = (Throttle::default(), Duration::from_secs);
        throttle.fetched(2_000_000 - 2 * REQUEST_COST_BYTES, false, at(1));
        assert_eq!((throttle.next_fetch(), throttle.max_bytes(at(1))), (at(1), u32::MAX));
        throttle.fetched(0, true, at(2));
        assert_eq!((throttle.next_fetch(), throttle.max_bytes(at(2))), (at(13), 100_000));
        throttle.fetched(400_000 - REQUEST_COST_BYTES, false, at(182));
        assert_eq!(throttle.next_fetch(), at(184));
        throttle.fetched(1 << 20, false, at(1_000_000));
        assert_eq!((throttle.next_fetch(), throttle.max_bytes(at(1_000_000))), (at(1_000_000), u32::MAX));
    }
}
