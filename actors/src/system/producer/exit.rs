//! Delivers a producer's records before the process exits.
//!
//! The process may exit as soon as the application's runtime has ended, so that end blocks until the records
//! have their outcomes. It does not close the producer, because the handlers of a member that is leaving may
//! still use it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use super::supervisor::Shared;
use crate::base::tasks;
use crate::data::traces::lock_deferring_spans;
use crate::system::threads::current_handler_arbiter;

const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Flushes a producer when the application's runtime ends, and again if its last clone is dropped after that.
pub(super) struct Exit {
    shared: Arc<Shared>,
    /// `troupe.shutdown.timeout.ms`.
    limit: Duration,
    /// The runtime in which the producer was started has ended. The producer's own end also sets this, with
    /// nothing left to flush.
    has_runtime_ended: AtomicBool,
}

impl Exit {
    /// Watches for the end of `runtime`. A runtime drops its tasks when it ends, so a task holds a guard that
    /// flushes. The runtime of a handler never ends, so there the end of the handler's arbiter counts.
    pub(super) fn watch(shared: Arc<Shared>, limit: Duration, runtime: &tokio::runtime::Handle) -> Arc<Self> {
        let exit = Arc::new(Self { shared, limit, has_runtime_ended: AtomicBool::new(false) });

        let guard = FlushOnDrop(Arc::clone(&exit));
        let guarding = async move {
            guard.0.shared.ended().await;
            drop(guard);
        };

        match current_handler_arbiter() {
            Some(arbiter) => drop(arbiter.spawn(guarding)),
            None => drop(tasks::spawn_on(runtime, guarding)),
        }

        exit
    }

    /// Blocks until the enqueued records have their outcomes, if the runtime has ended.
    pub(super) fn flush(&self) {
        if !self.has_runtime_ended.load(SeqCst) {
            return;
        }

        let buffer = &self.shared.buffer;
        let began = Instant::now();
        // Records are numbered in the order of their arrival. Those before `end` are enqueued now.
        let end = buffer.flush();
        while !buffer.is_settled(end) && began.elapsed() < self.limit {
            std::thread::sleep(POLL_INTERVAL);
        }

        buffer.give_up(
            &mut lock_deferring_spans(&self.shared.writer.state),
            end,
            "troupe.shutdown.timeout.ms has passed at exit",
        );

        // Giving up has also moved the records after `end` into the writer, so those must be sent.
        buffer.flush();
    }
}

struct FlushOnDrop(Arc<Exit>);

impl Drop for FlushOnDrop {
    fn drop(&mut self) {
        self.0.has_runtime_ended.store(true, SeqCst);
        self.0.flush();
    }
}
