//! Shuts a member down on SIGTERM or SIGINT.

use std::io;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, timeout_at};

use super::{ConsumerHandle, ShutdownOutcome};

/// Signals within this time count as one, because tools such as `timeout` signal both the process and its group.
const SAME_SIGNAL: Duration = Duration::from_secs(1);
/// The time left for the final commit and for closing the session after a second signal.
const CUT_SHORT: Duration = Duration::from_secs(1);

impl ConsumerHandle {
    /// Waits for SIGTERM or SIGINT (Ctrl-C), then [shuts down within](Self::shutdown_within)
    /// `troupe.shutdown.timeout.ms`. Also returns if the member shuts down for another reason. Call this at the end of
    /// `main`. From then on, these signals no longer kill the process. A second signal, at least 1 s after the first,
    /// limits the rest of the shutdown to 1 s and is reported in the outcome.
    ///
    /// ```no_run
    /// # use kafka_troupe_actors::consumer_system::Builder;
    /// async fn run(builder: Builder) -> Result<(), Box<dyn std::error::Error>> {
    ///     let member = builder.spawn().await?;
    ///     let outcome = member.run_until_terminated().await?;
    ///     match outcome.is_complete() {
    ///         true => Ok(()),
    ///         false => Err(outcome.cut_off.join("; ").into()),
    ///     }
    /// }
    /// ```
    ///
    /// # Errors
    /// Returns an error if the signal handlers cannot be installed. The member then keeps running. If a
    /// [spawned](super::Builder::spawn) member fails to join, the error wraps its [`StartError`](super::StartError).
    pub async fn run_until_terminated(&self) -> io::Result<ShutdownOutcome> {
        let mut signals = Signals::new()?;
        let ended = async {
            match self.joined().await {
                Err(error) if self.start_error().is_some() => Err(io::Error::other(error)),
                _ => Ok(self.life.over().await),
            }
        };
        let first = tokio::select! {
            signal = signals.next() => signal,
            ended = ended => return ended,
        };
        let second = async {
            signals.ignore_for(SAME_SIGNAL).await;
            signals.next().await
        };
        tokio::select! {
            outcome = self.leave(Some(self.config.shutdown_timeout), first) => Ok(outcome),
            second = second => {
                self.life.cut_off(format!("cut short by {second}, after {first}"));
                Ok(self.leave(Some(CUT_SHORT), second).await)
            }
        }
    }
}

struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    fn new() -> io::Result<Self> {
        Ok(Self { terminate: signal(SignalKind::terminate())?, interrupt: signal(SignalKind::interrupt())? })
    }

    async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }

    /// Ignores signals for this long.
    async fn ignore_for(&mut self, time: Duration) {
        let until = Instant::now() + time;
        while timeout_at(until, self.next()).await.is_ok() {}
    }
}
