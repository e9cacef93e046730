//! The wait-until of all tests that run in real time.

use std::fmt::Display;
use std::time::{Duration, Instant};

use crate::poll::PATIENCE;

/// The pause before the next poll of a wait that began at `started`.
///
/// Most polls ask a server or a browser, and so take CPU time from the process that the test waits for. A long wait
/// therefore polls less often.
fn pause(started: Instant) -> Duration {
    (started.elapsed() / 8).clamp(Duration::from_millis(25), Duration::from_millis(150))
}

/// The result of one poll: a `bool`, an `Option`, or a `Result` whose error describes the current state.
pub trait Polled {
    /// What the wait returns.
    type Value;

    /// The value if the wait is over, or else the text for a timeout's message.
    fn ready(self) -> Result<Self::Value, String>;
}

impl Polled for bool {
    type Value = ();

    fn ready(self) -> Result<(), String> {
        self.then_some(()).ready()
    }
}

impl<T> Polled for Option<T> {
    type Value = T;

    fn ready(self) -> Result<T, String> {
        self.ok_or_else(String::new)
    }
}

impl<T, E: Display> Polled for Result<T, E> {
    type Value = T;

    fn ready(self) -> Result<T, String> {
        self.map_err(|seen| format!("; last seen: {seen}"))
    }
}

/// Polls until the result is ready.
///
/// # Panics
/// After [`PATIENCE`], with `what` and the last state seen.
#[track_caller]
pub fn until<P: Polled>(what: &str, mut poll: impl FnMut() -> P) -> P::Value {
    let started = Instant::now();
    loop {
        match poll().ready() {
            Ok(value) => return value,
            Err(seen) => assert!(started.elapsed() < PATIENCE, "{what}: not within {PATIENCE:?}{seen}"),
        }
        std::thread::sleep(pause(started));
    }
}

/// Like [`until`], but lets the thread's other tasks run between polls.
pub async fn until_async<P: Polled>(what: &str, mut poll: impl AsyncFnMut() -> P) -> P::Value {
    let started = Instant::now();
    loop {
        match poll().await.ready() {
            Ok(value) => return value,
            Err(seen) => assert!(started.elapsed() < PATIENCE, "{what}: not within {PATIENCE:?}{seen}"),
        }
        tokio::time::sleep(pause(started)).await;
    }
}
