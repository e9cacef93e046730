//! The copies of a subscription's states on disk. Each is disposable, because the changelog has all of it.
//!
//! | Module | Job |
//! |---|---|
//! | `port` | What a disk and its engine must do |
//! | `files`, `engine`, `long_keys` | Real folders, with lsm-tree in each |
//! | `memory` | The testkit's disk |
//! | `jobs` | The queue of the one thread that opens, writes, compacts and deletes |
//! | `copies` | Chooses a partition's folder, and deletes unused ones |
//! | `copy` | One open copy: when it evicts, when it checkpoints, and when delivery must wait for it |

#![cfg_attr(not(feature = "state-disk"), allow(dead_code, reason = "only that feature has a disk"))]

mod copies;
mod copy;
#[cfg(feature = "state-disk")]
mod engine;
#[cfg(feature = "state-disk")]
mod files;
mod jobs;
#[cfg(feature = "state-disk")]
mod long_keys;
#[cfg(all(feature = "state-disk", feature = "testkit"))]
mod memory;
mod port;
#[cfg(test)]
mod tests;

pub(super) use copies::{Copies, Opened, Reuse};
pub(super) use copy::{DiskCopy, Occasion};
#[cfg(feature = "state-disk")]
pub(crate) use files::Files;
#[cfg(all(feature = "state-disk", feature = "testkit"))]
pub use memory::MemoryDisk;
pub(crate) use port::Disk;
