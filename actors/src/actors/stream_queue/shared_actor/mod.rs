//! An actor that has calls of several records at once, above all one that the application has started.
//!
//! | Part | Decides or holds |
//! |---|---|
//! | `target` | The current actor of a subscription, and its replacement |
//! | `supervision`, `restarts` | The life of a supervised actor, and the delay of its next start |
//! | `life` | Where an attached actor has ended, for all its streams |
//! | `thread_turns` | When the thread of an attached actor runs its timers |
//! | `thread_probe` | The same with `send_to`, and when that thread has finished an actor's end |
//! | `blame` | Which call has caused an actor's end |
//! | `suspects`, `isolation` | The records that must run alone, because Troupe has not seen that cause |

pub(super) mod blame;
pub(super) mod isolation;
pub(super) mod life;
pub(super) mod restarts;
pub(super) mod supervision;
pub(super) mod suspects;
pub(super) mod target;
mod thread_probe;
pub(super) mod thread_turns;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::base::actor_meter::SharedMeter;
use isolation::Isolation;
use thread_probe::ThreadProbe;

/// How often a stream looks whether the actor's thread has run its other tasks.
const THREAD_CHECK: Duration = Duration::from_millis(2);

/// Identifies an actor for as long as an address of it exists. An `Addr` and its `Recipient`s have the same
/// id.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct MailboxId(u64);

impl MailboxId {
    /// Actix reveals the identity of a mailbox only through its hash.
    pub(crate) fn of(address: &impl Hash) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::default().hash_one(address))
    }
}

/// What all streams share that deliver to one actor of the application, or to its replacements. They may
/// belong to several subscriptions and members.
#[derive(Default)]
pub(crate) struct SharedParts {
    pub(crate) isolation: Arc<Isolation>,
    pub(crate) meter: Arc<SharedMeter>,
    pub(crate) probe: Arc<ThreadProbe>,
}

impl SharedParts {
    /// Waits while Troupe's messages keep the actor's thread from its other tasks. The caller sends nothing
    /// meanwhile.
    pub(crate) async fn let_thread_run(&self) {
        while self.probe.is_overdue() {
            let is_mailbox_empty = !self.isolation.has_running_calls();
            sleep(THREAD_CHECK).await;

            // Whatever holds up the thread now is not a message of Troupe.
            if is_mailbox_empty {
                self.probe.forget();
            }
        }
    }
}
