//! Recognizes code that a simulation cannot run, and names the remedy.

use std::sync::OnceLock;

use tokio::sync::Notify;

use super::panics::Panic;
use super::report::{Cause, Violation};

/// Words of the panic with which tokio refuses a socket or a signal on the story's runtime.
const TOKIO_WITHOUT_IO: &str = "IO is disabled";
/// Words of the panic with which tokio refuses `block_in_place` on the story's runtime.
const TOKIO_WITH_ONE_THREAD: &str = "cannot call `block_in_place`";

const REMEDY_FOR_IO: &str = "A story has no sockets and no signals. Make each call to a real server with \
                             process.outside(name, future), and connect to it with run.outside(future). Or \
                             replace the client with a fake that calls process.effect. Leave \
                             run_until_terminated out, because the story shuts its members down.";
const REMEDY_FOR_THREADS: &str = "A story runs on one thread. Await process.effect in the handler or in a \
                                  task, or call process.blocking_effect directly. For a call to a real \
                                  server, use process.outside.";

/// Explains a panic of tokio whose own advice does not apply to a simulation. `who` has panicked.
pub(super) fn explain(who: &str, panic: &Panic) -> Option<Violation> {
    let message = if panic.message.contains(TOKIO_WITHOUT_IO) {
        format!("{who} opens a socket, or waits for a signal. {REMEDY_FOR_IO}")
    } else if panic.message.contains(TOKIO_WITH_ONE_THREAD) {
        format!("{who} calls block_in_place. {REMEDY_FOR_THREADS}")
    } else {
        return None;
    };

    Some(Violation::new(Cause::Setup, "", message))
}

/// The first call of a `Process` that came from another thread than the story's.
#[derive(Debug, Default)]
pub(super) struct StrayCall {
    violation: OnceLock<Violation>,
    noted: Notify,
}

impl StrayCall {
    /// Tells the story's thread of a call, such as `member-1 begins the effect "insert"`. Returns the
    /// explanation.
    pub(super) fn note(&self, call: &str) -> String {
        let message = format!("{call} on another thread, as in spawn_blocking. {REMEDY_FOR_THREADS}");

        self.violation.get_or_init(|| Violation::new(Cause::Setup, "", &message));
        self.noted.notify_one();
        message
    }

    pub(super) fn violation(&self) -> Option<Violation> {
        self.violation.get().cloned()
    }

    /// Waits for the first call.
    pub(super) async fn noted(&self) {
        self.noted.notified().await;
    }
}
