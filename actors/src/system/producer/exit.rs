//! Delivers a producer's records before the process exits.
//!
//! The process may exit as soon as the application's runtime has ended, so that end blocks until the records have their
//! outcomes. It does not close the producer, because the handlers of a member that is leaving may still use it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use super::supervisor::Shared;
use crate::base::sync::lock;
use crate::base::tasks;

const POLL: Duration = Duration::from_millis(2);

pub(super) struct Exit {
    shared: Arc<Shared>,
    /// `troupe.shutdown.timeout.ms`.
    limit: Duration,
    /// The runtime in which the producer was started has ended.
    has_begun: AtomicBool,
}

impl Exit {
    /// Puts a task on `runtime` that is dropped when that ends.
    pub(super) fn watch(shared: Arc<Shared>, limit: Duration, runtime: &tokio::runtime::Handle) -> Arc<Self> {
        let exit = Arc::new(Self { shared, limit, has_begun: AtomicBool::new(false) });
        let guard = Guard(Arc::clone(&exit));
        tasks::spawn_on(runtime, async move {
            guard.0.shared.ended().await;
            drop(guard);
        });
        exit
    }

    /// Blocks until the enqueued records have their outcomes, if the runtime has ended.
    pub(super) fn flush(&self) {
        if !self.has_begun.load(SeqCst) {
            return;
        }
        let (buffer, began) = (&self.shared.buffer, Instant::now());
        let end = buffer.flush();
        while !buffer.is_settled(end) && began.elapsed() < self.limit {
            std::thread::sleep(POLL);
        }
        buffer.give_up(
            &mut lock(&self.shared.writer.ledger),
            end,
            "troupe.shutdown.timeout.ms has passed at exit",
        );
        // that has also moved later records into the writer
        buffer.flush();
    }
}

struct Guard(Arc<Exit>);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.has_begun.store(true, SeqCst);
        self.0.flush();
    }
}
