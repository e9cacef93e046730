//! Waiting for conditions on the paused clock.

use std::fmt::Display;
use std::panic::Location;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

/// How long a wait lasts before it panics. This is longer than any interval of the default configuration.
pub(super) const PATIENCE: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(10);
/// How often a condition is checked while it is not yet expected to hold.
const SLOW_POLL: Duration = Duration::from_secs(1);

/// Waits until `holds` returns true, checking every 10 ms of the paused clock.
///
/// # Panics
/// Panics after five minutes of the paused clock, with `what` and the caller's location.
#[track_caller]
pub fn until(what: &str, mut holds: impl FnMut() -> bool) -> impl Future<Output = ()> {
    let what = what.to_owned();
    wait(PATIENCE, move || if holds() { Ok(()) } else { Err(what.clone()) })
}

/// Waits like [`until`] for a condition that has to await, such as a member's
/// [health](crate::ConsumerHandle::health).
///
/// # Panics
/// Panics after five minutes of the paused clock, even if `holds` hangs, with `what` and the caller's
/// location.
#[track_caller]
pub fn until_async(what: &str, mut holds: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
    let asked_at = Location::caller();
    async move {
        let poll = async {
            while !holds().await {
                sleep(POLL).await;
            }
        };
        assert!(timeout(PATIENCE, poll).await.is_ok(), "{asked_at}: not within {PATIENCE:?}: {what}");
    }
}

/// Polls until `look` succeeds, and panics with its last error after `patience`.
#[track_caller]
pub(super) fn wait<M: Display>(
    patience: Duration,
    mut look: impl FnMut() -> Result<(), M>,
) -> impl Future<Output = ()> {
    wait_with_delays(patience, move || look().map_err(|missing| (missing, Duration::ZERO)))
}

/// Polls like [`wait`], but `look` also returns a delay with its error: the time until the condition can
/// hold, such as until a retry is due. The time that passes during a delay does not count against `patience`.
#[track_caller]
pub(super) fn wait_with_delays<M: Display>(
    mut patience: Duration,
    mut look: impl FnMut() -> Result<(), (M, Duration)>,
) -> impl Future<Output = ()> {
    let asked_at = Location::caller();
    async move {
        let began = Instant::now();
        while let Err((missing, delay)) = look() {
            assert!(began.elapsed() < patience, "{asked_at}: not within {patience:?}: {missing}");

            // Polling goes on during the delay, because a seek can end it early.
            let step = delay.min(SLOW_POLL);
            patience += step;
            sleep(step.max(POLL)).await;
        }
    }
}
