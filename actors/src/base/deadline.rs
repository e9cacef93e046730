//! A deadline that can be brought forward while tasks wait on it.

use std::future::{Future, pending};
use std::sync::Arc;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// A shared deadline. Never expires until it is set.
#[derive(Clone)]
pub(crate) struct Deadline(Arc<watch::Sender<Option<Instant>>>);

impl Deadline {
    pub(crate) fn new() -> Self {
        Self(Arc::new(watch::Sender::new(None)))
    }

    pub(crate) fn get(&self) -> Option<Instant> {
        *self.0.borrow()
    }

    /// Moves the deadline to `to` if that is earlier. Returns whether it moved.
    pub(crate) fn bring_forward(&self, to: Instant) -> bool {
        self.0.send_if_modified(|moment| {
            let is_earlier = moment.is_none_or(|moment| to < moment);
            if is_earlier {
                *moment = Some(to);
            }
            is_earlier
        })
    }

    /// Runs `work` until the deadline. Returns `None` on timeout.
    pub(crate) async fn bound<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.passed() => None,
        }
    }

    async fn passed(&self) {
        let mut moment = self.0.subscribe();
        loop {
            let until = *moment.borrow_and_update();
            let passes = async {
                match until {
                    Some(until) => sleep_until(until).await,
                    None => pending().await,
                }
            };

            tokio::select! {
                biased;
                () = passes => return,
                // This cannot fail, because `self` holds the sender.
                _ = moment.changed() => {}
            }
        }
    }
}
