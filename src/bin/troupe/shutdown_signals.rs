//! The signals that end a long-running command.

use std::io;
use std::time::Duration;

use kafka_troupe_actors::Signals;
use tokio::time::Instant;

/// Signals within this interval count as one. `timeout` signals both the process and its group, and Ctrl-C
/// may arrive both from the terminal and from a wrapper.
const DEBOUNCE: Duration = Duration::from_secs(1);

/// Receives SIGINT, SIGTERM and SIGHUP from its creation on. An ignored SIGHUP (`nohup`) stays ignored; the
/// other two are handled even if a shell ignores them for background jobs. On Windows, it receives the
/// console's events.
pub struct ShutdownSignals {
    signals: Signals,
    /// When the last signal arrived that was not a duplicate.
    last: Option<Instant>,
}

impl ShutdownSignals {
    pub fn new() -> io::Result<Self> {
        Ok(Self { signals: Signals::termination_or_hangup()?, last: None })
    }

    /// Waits for the next signal. Cancel-safe.
    pub async fn next(&mut self) {
        loop {
            self.signals.next().await;
            if self.is_new_signal(Instant::now()) {
                return;
            }
        }
    }

    /// Whether a signal is new rather than a duplicate of the previous one.
    fn is_new_signal(&mut self, now: Instant) -> bool {
        let is_new = self.last.is_none_or(|last| now.duration_since(last) >= DEBOUNCE);
        if is_new {
            self.last = Some(now);
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn signals_within_a_second_count_as_one() {
        let (mut signals, begun) = (ShutdownSignals::new().unwrap(), Instant::now());
        let counted = [0, 1, 999, 1_000, 1_001, 1_999, 2_000, 60_000]
            .map(|millis| signals.is_new_signal(begun + Duration::from_millis(millis)));
        assert_eq!(counted, [true, false, false, true, false, false, true, true]);
    }
}
