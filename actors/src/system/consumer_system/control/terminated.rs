//! Waits for a member's end, and shuts it down when its process is asked to end.

use std::io;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::base::platform::Signals;
use crate::base::tasks::with_runtime;
use crate::system::consumer_system::{ConsumerHandle, ShutdownOutcome};

/// Signals within this time count as one, because tools such as `timeout` signal both the process and its
/// group.
const SAME_SIGNAL_WINDOW: Duration = Duration::from_secs(1);
/// The time left for the final commit and for closing the session after a second signal.
const LIMIT_AFTER_SECOND_SIGNAL: Duration = Duration::from_secs(1);

impl ConsumerHandle {
    /// Waits for SIGTERM or SIGINT (Ctrl-C), then [shuts down within](Self::shutdown_within)
    /// `troupe.shutdown.timeout.ms`. Also returns if the member shuts down for another reason. Call this at
    /// the end of `main`. From then on, these signals no longer kill the process. A second signal, at least
    /// 1 s after the first, limits the rest of the shutdown to 1 s and is reported in the outcome.
    ///
    /// On Windows, the signals are Ctrl-C, Ctrl-Break, a closed console and a system shutdown, and they are
    /// handled only until this method returns. After the last two, Windows ends the process within about 5 s.
    ///
    /// ```no_run
    /// use kafka_troupe::Builder;
    /// async fn run(builder: Builder) -> Result<(), Box<dyn std::error::Error>> {
    ///     let member = builder.spawn().await?;
    ///     member.run_until_terminated().await?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// Fails if the member has ended by itself, for example because another has taken its
    /// `group.instance.id`, or if the shutdown was not [complete](ShutdownOutcome::is_complete). Pass the
    /// error out of `main`, so that the process exits with 1 and its supervisor restarts it. The error wraps
    /// a [`ShutdownError`](crate::system::consumer_system::ShutdownError) with the outcome, which
    /// `io::Error::downcast` returns.
    ///
    /// Also fails if the signal handlers cannot be installed. The member then keeps running. If a
    /// [spawned](crate::system::consumer_system::Builder::spawn) member fails to join, the error wraps its
    /// [`StartError`](crate::system::consumer_system::StartError).
    pub async fn run_until_terminated(&self) -> io::Result<ShutdownOutcome> {
        require_clean(with_runtime(self.shut_down_on_signal()).await?)
    }

    /// Waits until the member has ended, for any reason. This neither handles signals nor begins a shutdown,
    /// so it suits a service that has its own order of shutdown. Dropping the future has no effect.
    ///
    /// ```no_run
    /// # async fn run(member: kafka_troupe::ConsumerHandle, server: impl Future<Output = ()>) -> anyhow::Result<()> {
    /// tokio::select! {
    ///     () = server => member.shutdown().await.into_result()?,
    ///     outcome = member.ended() => drop(outcome?),
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails like [`run_until_terminated`](Self::run_until_terminated) if the member could not join, has
    /// ended by itself, or has not completed its shutdown.
    pub async fn ended(&self) -> io::Result<ShutdownOutcome> {
        require_clean(with_runtime(self.outcome_or_start_error()).await?)
    }

    async fn outcome_or_start_error(&self) -> io::Result<ShutdownOutcome> {
        match self.joined_eventually().await {
            Err(error) if self.start_error().is_some() => Err(io::Error::other(error)),
            // a shutdown that has interrupted the join is no error
            _ => Ok(self.life.over().await),
        }
    }

    /// Like [`run_until_terminated`](Self::run_until_terminated), but returns any outcome as `Ok`.
    pub(crate) async fn shut_down_on_signal(&self) -> io::Result<ShutdownOutcome> {
        let mut signals = Signals::termination()?;

        let first = tokio::select! {
            signal = signals.next() => signal,
            ended = self.outcome_or_start_error() => return ended,
        };

        let second = async {
            let ignored_until = Instant::now() + SAME_SIGNAL_WINDOW;
            while timeout_at(ignored_until, signals.next()).await.is_ok() {}

            signals.next().await
        };
        tokio::select! {
            outcome = self.leave(Some(self.config.shutdown_timeout), first) => Ok(outcome),
            second = second => {
                self.life.cut_off(format!("cut short by {second}, after {first}"));
                Ok(self.leave(Some(LIMIT_AFTER_SECOND_SIGNAL), second).await)
            }
        }
    }
}

fn require_clean(outcome: ShutdownOutcome) -> io::Result<ShutdownOutcome> {
    outcome.clone().into_result().map_err(io::Error::other)?;
    Ok(outcome)
}
