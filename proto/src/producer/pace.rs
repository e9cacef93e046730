//! How much unstored output a transaction may have, so that the brokers can store it before the transaction
//! times out.
//!
//! A quota lets about ten seconds' worth of bytes through at full speed, and then mutes the connection for
//! longer after each request. The speed of earlier writes therefore proves little, and these rules apply:
//! * The *window* of unstored bytes grows by an eighth of what is stored in time. When a quota begins to
//!   throttle, the window is about one second's worth.
//! * No output is added while a partition's queue needs many requests, or while a connection is muted.
//! * A throttled response halves the window, a late one takes its bytes off, and a timeout leaves a quarter.

use std::time::Duration;

/// The first window, and the smallest unless a transaction has timed out.
const INITIAL_WINDOW: usize = 256 << 10;
/// The most requests that the queue of a partition may need when output is added.
const MAX_DEPTH: usize = super::IN_FLIGHT + 2;

/// The limit of one producer's transactions. Times count from any fixed moment.
#[derive(Clone, Debug)]
pub struct Pace {
    timeout: Duration,
    /// The most bytes that may be unstored.
    window: usize,
    /// The last addition has used most of the window, so its success says something about a larger one.
    is_limiting: bool,
    added_at: Duration,
    muted_until: Duration,
}

impl Pace {
    /// `timeout` is `transaction.timeout.ms`.
    pub fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            window: INITIAL_WINDOW,
            is_limiting: false,
            added_at: Duration::ZERO,
            muted_until: Duration::ZERO,
        }
    }

    /// The bytes that may be added to `unstored` bytes, whose longest queue needs `depth` requests.
    pub fn room(&self, now: Duration, unstored: usize, depth: usize) -> usize {
        if now < self.muted_until || depth > MAX_DEPTH {
            return 0;
        }

        // Small additions would cost a request each.
        let room = self.window.saturating_sub(unstored);
        if room < self.window / 4 { 0 } else { room }
    }

    /// When the last throttle ends.
    pub fn muted_until(&self) -> Duration {
        self.muted_until
    }

    /// Output was added, and `unstored` bytes are now outstanding.
    pub fn added(&mut self, now: Duration, unstored: usize) {
        self.added_at = now;
        self.is_limiting = unstored > self.window / 2;
    }

    /// The brokers have stored a batch of this size.
    pub fn stored(&mut self, now: Duration, bytes: usize) {
        let waited = now.saturating_sub(self.added_at);

        if self.window < INITIAL_WINDOW && waited < self.timeout / 3 {
            // The window recovers quickly from a timeout, up to its initial size.
            self.window = INITIAL_WINDOW.min(self.window + bytes);
        } else if waited > self.timeout / 4 {
            self.lower(self.window.saturating_sub(bytes));
        } else if self.is_limiting && self.muted_until <= now {
            self.window += bytes / 8;
        }
    }

    /// A broker has muted its connection until this time.
    pub fn throttled(&mut self, until: Duration) {
        self.muted_until = self.muted_until.max(until);
        self.lower(self.window / 2);
    }

    /// A transaction has timed out with output that is not stored. The brokers have confirmed `stored` of its
    /// bytes.
    pub fn timed_out(&mut self, stored: usize) {
        let achieved = self.window.min(stored.max(INITIAL_WINDOW));
        self.window = (achieved / 4).max(1);
    }

    /// Shrinks the window to `window`, but not below its initial size.
    fn lower(&mut self, window: usize) {
        self.window = self.window.min(window.max(INITIAL_WINDOW));
    }
}
