//! One handler actor per partition. All run on their stream's thread, each with its own sequential driver.
//!
//! ```text
//! claimed ──▶ loading ──▶ (seeking to the chosen offset) ──▶ running ──▶ final flush ──▶ stopped
//!               ▲  │ error                                     │ panic, stop or failed flush
//!               └──┴─────────── backoff ◀──────────────────────┘ rewinds to the settled position
//! ```
//!
//! | Module | Job |
//! |---|---|
//! | `api` | The types that the application's actor uses |
//! | `loading` | Runs the application's factory |
//! | `host` | Ties a running actor to its claim, and delivers its records |
//! | `flushing` | Flushes an actor of `handle_partitions` |
//! | `stateful` | Fires the timers of an actor with durable state, and seals its work |
//!
//! `queue::partition_actors` is the stream's side: it keeps one actor for each claim.

mod api;
pub(super) mod flushing;
mod host;
mod loading;
#[cfg(feature = "state")]
pub(super) mod stateful;

pub use api::{Flush, PartitionClaim, Receipt};
pub(crate) use loading::{Admission, Loaded, SharedLoad, load_and_run, report_failed_start};
