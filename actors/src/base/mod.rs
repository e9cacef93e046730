//! The operating system, clocks, locks, retries, logs, mailboxes and supervision. This layer knows nothing
//! about Kafka.

pub(crate) mod actor_meter;
pub(crate) mod clock;
pub(crate) mod deadline;
pub(crate) mod failure_log;
pub(crate) mod mailbox;
pub(crate) mod occupancy;
pub(crate) mod pacing;
pub(crate) mod panics;
pub(crate) mod platform;
#[cfg(feature = "testkit")]
pub(crate) mod process;
pub(crate) mod random;
pub(crate) mod retry;
pub(crate) mod shared_request;
pub(crate) mod signal;
pub mod supervise;
pub(crate) mod sync;
pub(crate) mod tasks;
