//! The durable state of one partition, without I/O.
//!
//! | Module | Job |
//! |---|---|
//! | `entries` | Holds the entries in the order of their keys and of their due times, and knows their size |
//! | `layers` | Keeps what undoes the writes that are not committed |
//! | `disk` | Lets the layers hold only a part of the state, and a copy on disk the rest |
//! | `format` | The records of the changelog |
//! | `judging` | Decides whether a restored changelog belongs to its claim |
//!
//! An *entry* is a value of a map, or a timer. A *seal* is the writes of some successful calls, which commit
//! together with their output and their offset ([`progress`](crate::progress)). The *mark* is the last record
//! of a seal in the changelog.

pub mod disk;
mod entries;
pub mod format;
mod judging;
mod layers;
#[cfg(test)]
mod model;
mod short_bytes;

pub use entries::Entry;
pub(crate) use entries::Size;
pub use format::Mark;
pub use judging::{Claimant, Continuation, Finding, judge};
pub use layers::{Layers, View};
pub use short_bytes::ShortBytes;
