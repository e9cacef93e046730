//! Adapts the fetch size of one stream to the broker's distance. No I/O.
//!
//! A fetcher has one request in flight, so its rate is at most one response per round trip. While a
//! partition's queue runs empty although the broker has records, and the round trip is a noticeable part of
//! each fetch, the next response may be 2 to 16 times as large as the last. It shrinks again when the stream
//! falls behind, the backlog ends, the network's bandwidth is the limit, or the broker applies a quota.

use std::time::Duration;

/// How long fetches must succeed after a throttled one before they grow again. A broker refuses a response
/// that would exceed the quota, and mutes the connection for longer the larger that response was, which
/// wastes the quota.
const THROTTLE_COOLDOWN: Duration = Duration::from_secs(2);

/// A response that takes longer than this to arrive delays the broker's other partitions noticeably.
const LONG_TRANSFER: Duration = Duration::from_secs(1);

/// From this round trip on, a second connection is worth opening before fetches have reached their largest
/// size.
const DISTANT: Duration = Duration::from_millis(5);

/// How a whole response arrived.
#[derive(Clone, Copy, Default)]
pub(in super::super) struct Timing {
    /// The shortest time from a request to its first byte on this connection.
    pub(in super::super) round_trip: Duration,
    /// From the first byte to the last.
    pub(in super::super) transfer: Duration,
    /// Whether the broker applied a quota.
    pub(in super::super) is_throttled: bool,
}

/// What one response meant for one stream.
#[derive(Default)]
pub(super) struct Observed {
    /// The stream was at least half full when the response began.
    pub(super) was_half_full: bool,
    /// The stream had nothing queued when the response began.
    pub(super) was_empty: bool,
    /// A partition with known lag had nothing queued when its records came, or the stream has kept pace with
    /// them.
    pub(super) was_starved: bool,
    /// A partition that got records still has lag.
    pub(super) has_backlog: bool,
    /// Records were discarded because the stream stayed full.
    pub(super) has_overflowed: bool,
    /// The size of the whole batches that the stream got.
    pub(super) bytes: usize,
}

/// The adaptive fetch size of one stream.
#[derive(Default)]
pub(super) struct Growth {
    /// The bytes that the stream may get in the next response, or 0 if the configured sizes apply.
    pub(super) bytes: usize,
    /// What the last response, or the one that is arriving, meant for the stream.
    pub(super) last: Observed,
    /// Whether the last response was a reason to grow.
    pub(super) is_too_small: bool,
    /// Whether the stream ran empty while it waited for a distant broker, and the network has bandwidth to
    /// spare.
    pub(super) wants_second_connection: bool,
    /// What remains of [`THROTTLE_COOLDOWN`].
    throttle_cooldown: Duration,
}

impl Growth {
    /// Adapts the size to the response that has just ended. It stays between `min_bytes` and `max_bytes`, or
    /// is 0.
    pub(super) fn adapt(&mut self, timing: Timing, min_bytes: usize, max_bytes: usize) {
        let Observed { was_half_full, was_empty, was_starved, has_backlog, has_overflowed, bytes } =
            self.last;
        let Timing { round_trip, transfer, is_throttled } = timing;

        self.is_too_small = false;
        self.throttle_cooldown = if is_throttled {
            THROTTLE_COOLDOWN
        } else {
            self.throttle_cooldown.saturating_sub(round_trip.saturating_add(transfer))
        };

        // The round trip is negligible beside such a transfer, so a larger response would not raise the rate.
        let is_bandwidth_bound = |transfer: Duration| transfer > LONG_TRANSFER && round_trip < transfer / 32;
        let wants_more = was_starved && has_backlog && self.throttle_cooldown.is_zero();
        // Two connections share the bandwidth, so each response would take twice as long.
        let has_spare_bandwidth = round_trip > DISTANT && !is_bandwidth_bound(transfer * 2);
        let wants_second_connection = wants_more && was_empty && has_spare_bandwidth;

        let grown = |factor| self.bytes.max(bytes.saturating_mul(factor)).min(max_bytes);
        let next = if has_overflowed {
            0
        } else if was_half_full || !has_backlog || is_throttled || is_bandwidth_bound(transfer) {
            self.bytes / 2
        } else if wants_more && round_trip > transfer / 8 {
            self.is_too_small = true;
            // Aim at a transfer of eight round trips, unless the handler was still busy with other
            // partitions.
            let ideal_factor = (round_trip.div_duration_f64(transfer) * 8.0) as usize;
            grown(if was_empty { ideal_factor.clamp(2, 16) } else { 2 })
        } else if wants_second_connection {
            // The second connection keeps its partitions only while their stream has a grown size.
            grown(1)
        } else {
            self.bytes
        };

        self.bytes = if next > min_bytes { next } else { 0 };
        self.wants_second_connection = wants_second_connection && self.bytes > 0;
    }

    /// Whether a larger response would probably not fit in this stream.
    pub(super) fn is_slow(&self) -> bool {
        self.bytes == 0 && self.last.was_half_full
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Ends a response that left a starved stream with a backlog. Returns the next size in MiB.
    fn starved(growth: &mut Growth, transfer_ms: u64) -> usize {
        let bytes = growth.bytes.max(MIB);
        growth.last =
            Observed { was_empty: true, was_starved: true, has_backlog: true, bytes, ..Observed::default() };
        let [round_trip, transfer] = [100, transfer_ms].map(Duration::from_millis);
        growth.adapt(Timing { round_trip, transfer, is_throttled: false }, MIB, 64 * MIB);
        growth.bytes / MIB
    }

    #[test]
    fn a_response_grows_by_as_much_as_its_transfer_was_too_short() {
        assert_eq!([0, 10, 100, 700, 900].map(|ms| starved(&mut Growth::default(), ms)), [16, 16, 8, 2, 0]);
    }

    #[test]
    fn only_an_empty_stream_of_a_distant_broker_without_a_quota_asks_for_a_second_connection() {
        let idles = |was_empty, times: [u64; 2], is_throttled| {
            let last = Observed { was_empty, was_starved: true, has_backlog: true, ..Observed::default() };
            let mut growth = Growth { bytes: 16 * MIB, last, ..Growth::default() };
            let [round_trip, transfer] = times.map(Duration::from_millis);
            growth.adapt(Timing { round_trip, transfer, is_throttled }, MIB, 64 * MIB);
            growth.wants_second_connection
        };
        assert!(idles(true, [20, 250], false));
        assert!(!idles(false, [20, 250], false), "the handler is busy");
        assert!(!idles(true, [1, 12], false), "the broker is near");
        assert!(!idles(true, [10, 900], false), "the link is full");
        assert!(!idles(true, [20, 250], true), "the broker throttles");
    }

    #[test]
    fn growth_pauses_after_a_throttled_response() {
        let mut growth = Growth { bytes: 8 * MIB, ..Growth::default() };
        growth.adapt(Timing { is_throttled: true, ..Timing::default() }, MIB, 64 * MIB);
        assert_eq!([400; 6].map(|ms| starved(&mut growth, ms)), [4, 4, 4, 8, 16, 32]);
    }

    #[test]
    fn a_response_that_takes_many_round_trips_to_arrive_shrinks() {
        let mut growth = Growth { bytes: 32 * MIB, ..Growth::default() };
        let sizes = [32_000, 16_000, 8_000, 4_000, 2_000].map(|ms| starved(&mut growth, ms));
        assert_eq!(sizes, [16, 8, 4, 2, 2]);
    }
}
