//! Adapts the fetch size of one stream to the broker's distance. No I/O.
//!
//! A fetcher has one request in flight, so its rate is at most one response per round trip. While a partition's queue
//! runs empty although the broker has records, and the round trip is a noticeable part of each fetch, the next response
//! may be two to four times as large as the last. It shrinks again when the stream falls behind or the backlog ends.

use std::time::Duration;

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
    pub(super) was_crowded: bool,
    /// A partition with known lag had nothing queued when its records came.
    pub(super) was_starved: bool,
    /// A partition that got records still has lag.
    pub(super) has_backlog: bool,
    /// Records were discarded because the stream stayed full.
    pub(super) has_overflowed: bool,
    pub(super) bytes: usize,
}

/// The bytes that one stream may get in the next response, or 0 if the configured sizes apply.
#[derive(Default)]
pub(super) struct Growth {
    pub(super) bytes: usize,
    pub(super) last: Observed,
    /// Whether the last response was a reason to grow.
    pub(super) is_too_small: bool,
}

impl Growth {
    /// Adapts the size to the response that has just ended. It stays between `least` and `most`, or is 0.
    pub(super) fn adapt(&mut self, timing: Timing, least: usize, most: usize) {
        let Observed { was_crowded, was_starved, has_backlog, has_overflowed, bytes } = self.last;
        self.is_too_small = false;
        let next = if has_overflowed {
            0
        } else if was_crowded || !has_backlog || timing.is_throttled {
            self.bytes / 2
        } else if was_starved && timing.round_trip > timing.transfer / 8 {
            self.is_too_small = true;
            let factor = if timing.round_trip > timing.transfer { 4 } else { 2 };
            self.bytes.max(bytes.saturating_mul(factor)).min(most)
        } else {
            self.bytes
        };
        self.bytes = if next > least { next } else { 0 };
    }

    /// Whether a larger response would probably not fit in this stream.
    pub(super) fn is_slow(&self) -> bool {
        self.bytes == 0 && self.last.was_crowded
    }
}
