//! Maps and timers that survive crashes and follow their partition.
//!
//! [`Subscription::handle_state`](crate::Subscription::handle_state) gives the actor of each partition a
//! [`State`]. It is held in memory or on a local disk, and stored in a [`Changelog`].

// From the bottom, each module using only those before it:
//
// - `keys`, `codec`, `error`, `timer` and `changelog` are plain public types, and `record_time` judges
//   timestamps.
// - `disk` has the copies of states that need not fit into memory.
// - `stores` keeps a subscription's states within its limit, also between claims, and `restore_limits` bounds
//   their restores. `caching` loads a store's entries from its copy.
// - `checking` reads the changelog's settings, `last_mark` who has written it, and `former_groups` who else
//   may write to it.
// - `setup` is what the streams of a subscription share, and `reporting` tells the status what a store holds.
// - `session` lends one state to one actor, and has what its driver does.
// - `handles` is what the actor does.
// - `advice` words why a partition stops, `passes` applies a changelog's records to a state, and `reading`
//   fetches them.
// - `restoring` leads a claim to its session.

mod advice;
mod caching;
mod changelog;
mod checking;
mod codec;
mod disk;
mod error;
mod former_groups;
mod handles;
mod keys;
mod last_mark;
mod passes;
mod reading;
mod record_time;
mod reporting;
mod restore_limits;
mod restoring;
mod session;
mod setup;
mod stores;
mod timer;

pub use changelog::Changelog;
pub use codec::Codec;
#[cfg(all(feature = "state-disk", feature = "testkit"))]
pub use disk::MemoryDisk;
#[cfg(feature = "state-disk")]
pub(crate) use disk::{Disk, Files};
pub use error::StateError;
pub use handles::{Map, Scan, State};
pub use keys::{Key, KeyBytes};
pub(crate) use last_mark::last_mark;
pub(crate) use restoring::Restore;
pub(crate) use session::Session;
pub(crate) use setup::{Member, StateSetup};
pub use timer::Timer;
