//! Keeps a session below a quota that it has met.
//!
//! A broker that throttles a share fetch has already locked its records, and omits them from the response. They return when
//! those locks expire, with one delivery less. A client that merely obeys the throttle time can so lose records that it has
//! never seen.

use std::collections::VecDeque;
use std::time::Duration;

/// The time over which brokers average a client's rate by default.
const WINDOW: Duration = Duration::from_secs(10);
/// The time in which the limit doubles. It exceeds five default locks, so that a record does not meet the quota on each
/// delivery.
const RECOVERY: Duration = Duration::from_secs(180);
/// The lowest limit, in bytes per second.
const SLOWEST: f64 = 4096.0;
/// What a request counts as in bytes, because a quota can also limit the time that requests take.
const REQUEST: usize = 256;

/// The rate limit of one session. There is none until a fetch is throttled.
#[derive(Debug, Default)]
pub struct Throttle {
    /// The bytes of each recent second.
    received: VecDeque<(u64, usize)>,
    /// The limit in bytes per second, and when it was set.
    limit: Option<(f64, Duration)>,
    next_fetch: Duration,
    /// When the recovery was last postponed.
    postponed_at: Option<Duration>,
}

impl Throttle {
    /// Counts the response to a fetch.
    pub fn fetched(&mut self, bytes: usize, is_throttled: bool, now: Duration) {
        let (bytes, second) = (bytes + REQUEST, now.as_secs());
        self.received.retain(|(at, _)| at + WINDOW.as_secs() > second);
        match self.received.back_mut() {
            Some((at, sum)) if *at == second => *sum += bytes,
            _ => self.received.push_back((second, bytes)),
        }
        let mut pause =
            self.rate(now).map_or(Duration::ZERO, |rate| Duration::from_secs_f64(bytes as f64 / rate));
        if is_throttled {
            let recent =
                self.received.iter().map(|(_, bytes)| *bytes as f64).sum::<f64>() / WINDOW.as_secs_f64();
            self.limit = Some((SLOWEST.max(self.rate(now).unwrap_or(recent).min(recent) / 2.0), now));
            // a burst has used up the quota of its whole window
            pause = WINDOW + Duration::from_secs(1);
        }
        self.next_fetch = now + pause.min(WINDOW * 2);
    }

    /// Keeps the limit from rising while fetches bring records near their delivery limit, which could not afford to meet
    /// the quota again. Call this after each such fetch.
    pub fn postpone_recovery(&mut self, now: Duration) {
        let previous = self.postponed_at.replace(now).filter(|at| now < *at + WINDOW * 3);

        if let Some((_, since)) = &mut self.limit
            && let Some(previous) = previous
        {
            *since += now.saturating_sub(previous.max(*since));
        }
    }

    fn rate(&self, now: Duration) -> Option<f64> {
        self.limit.map(|(rate, since)| rate * now.saturating_sub(since).div_duration_f64(RECOVERY).exp2())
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
        throttle.fetched(2_000_000 - 2 * REQUEST, false, at(1));
        assert_eq!((throttle.next_fetch(), throttle.max_bytes(at(1))), (at(1), u32::MAX));
        throttle.fetched(0, true, at(2));
        assert_eq!((throttle.next_fetch(), throttle.max_bytes(at(2))), (at(13), 100_000));
        throttle.fetched(400_000 - REQUEST, false, at(182));
        assert_eq!(throttle.next_fetch(), at(184));
        throttle.fetched(1 << 20, false, at(1_000_000));
        assert_eq!((throttle.next_fetch(), throttle.max_bytes(at(1_000_000))), (at(1_000_000), u32::MAX));
    }
}
