//! Waits for a condition, for at most five minutes of the paused clock.
//!
//! Checking every 10 ms costs more CPU time than an idle member. So after its first second, a wait pauses for
//! a tenth of the time that it has taken, up to a second, and can return that much too late. A test that
//! measures the wait, or whose next step must follow at once, uses [`until_promptly`].

use std::panic::Location;

use futures_util::future::LocalBoxFuture;

use super::*;

const LIMIT: Duration = secs(300);
const SHORTEST_PAUSE: Duration = millis(10);
const LONGEST_PAUSE: Duration = secs(1);

/// Waits for a condition that stays true.
#[track_caller]
pub fn until<'a>(what: &str, holds: impl FnMut() -> bool + 'a) -> LocalBoxFuture<'a, ()> {
    Wait::new(what, LONGEST_PAUSE).until(Box::new(holds))
}

/// Waits for a condition, and checks it every 10 ms.
#[track_caller]
pub fn until_promptly<'a>(what: &str, holds: impl FnMut() -> bool + 'a) -> LocalBoxFuture<'a, ()> {
    Wait::new(what, SHORTEST_PAUSE).until(Box::new(holds))
}

/// Like [`until`], for a condition that has to await.
#[track_caller]
pub fn until_async(what: &str, holds: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
    Wait::new(what, LONGEST_PAUSE).until_async(holds)
}

/// Like [`until_async`], but checks at least every 100 ms.
#[track_caller]
pub fn until_async_promptly(what: &str, holds: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
    Wait::new(what, millis(100)).until_async(holds)
}

/// The pause before the next check of a wait that has lasted for `waited`.
pub(super) fn pause_after(waited: Duration) -> Duration {
    if waited <= secs(1) { SHORTEST_PAUSE } else { LONGEST_PAUSE.min(waited / 10) }
}

struct Wait {
    what: String,
    caller: &'static Location<'static>,
    longest_pause: Duration,
}

impl Wait {
    #[track_caller]
    fn new(what: &str, longest_pause: Duration) -> Self {
        Self { what: what.to_owned(), caller: Location::caller(), longest_pause }
    }

    fn until<'a>(self, mut holds: Box<dyn FnMut() -> bool + 'a>) -> LocalBoxFuture<'a, ()> {
        Box::pin(self.until_async(async move || holds()))
    }

    async fn until_async(self, mut holds: impl AsyncFnMut() -> bool) {
        let began = Instant::now();
        let checks: LocalBoxFuture<'_, ()> = Box::pin(async {
            while !holds().await {
                sleep(pause_after(began.elapsed()).min(self.longest_pause)).await;
            }
        });

        let outcome = timeout(LIMIT, checks).await;
        assert!(outcome.is_ok(), "{}: not within {LIMIT:?}: {}", self.caller, self.what);
    }
}
