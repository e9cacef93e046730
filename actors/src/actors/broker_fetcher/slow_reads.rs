//! Lengthens the fetch wait for records that a broker cannot read in time.
//!
//! Kafka 3.6 and 3.7 cancel a read from tiered storage when the fetch wait ends, and respond with neither
//! records nor an error (KAFKA-15776).

use std::time::Duration;

use tokio::time::Instant;

/// The first lengthened wait: the Java consumer's default.
const FIRST_WAIT: Duration = Duration::from_millis(500);
/// How long the normal wait applies after the longest has failed: long waits delay the broker's other
/// partitions.
const COOLDOWN: Duration = Duration::from_secs(60);

/// The lengthened wait of one connection.
#[derive(Default)]
pub(super) struct SlowReads {
    /// The shortest wait for fetches of records that are known to exist.
    pub(super) wait: Option<Duration>,
    /// Whether the last response came at the end of its wait, and without records that are known to exist.
    has_missed: bool,
    /// The wait is not lengthened again before this time.
    cooldown_until: Option<Instant>,
}

impl SlowReads {
    /// Notes a response. `missed`: the wait ran out, and a partition below its log's end got nothing. From
    /// the second miss in a row the wait doubles, up to `longest`; the new wait is returned.
    pub(super) fn answered(&mut self, missed: bool, waited: Duration, longest: Duration) -> Option<Duration> {
        let is_repeated = self.has_missed && missed;
        self.has_missed = missed;
        if !is_repeated || self.cooldown_until.is_some_and(|until| Instant::now() < until) {
            return None;
        }

        let longer = waited.saturating_mul(2).max(FIRST_WAIT).min(longest);
        // The protocol counts in milliseconds.
        if longer.as_millis() > waited.as_millis() {
            self.wait = Some(longer);
            self.cooldown_until = None;
        } else {
            self.wait = None;
            self.cooldown_until = Some(Instant::now() + COOLDOWN);
        }

        self.wait
    }
}
