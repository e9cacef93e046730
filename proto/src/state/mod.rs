//! The durable state of one partition, without I/O.
//!
//! | Module | Job |
//! |---|---|
//! | `layers` | Holds the entries, and keeps uncommitted writes apart from committed ones |
//! | `format` | The records of the changelog |
//! | `judging` | Decides whether a restored changelog belongs to its claim |
//!
//! An *entry* is a value of a map, or a timer. A *seal* is the writes of some successful calls, which commit together with
//! their output and their offset ([`progress`](crate::progress)). The *mark* is the last record of a seal in the changelog.

mod base;
pub mod format;
mod judging;
mod layers;
#[cfg(test)]
mod model;
mod short_bytes;

pub use format::Mark;
pub use judging::{Claimant, Continuation, Finding, judge};
pub use layers::{Entry, Layers, Size, View};
pub use short_bytes::ShortBytes;
