//! Passes records to the application. Each [`Mode`](super::Mode) has a driver, which runs on its handler's
//! thread and reaches the handler through [`handler`].
//!
//! | Driver | Serves | Reads with |
//! |---|---|---|
//! | `sequential` | Single records | `reader`, in place |
//! | `sequential::by_partition` | One record in flight in each of several partitions | `reader`, in place |
//! | `partition_actors::flushing` | One actor per partition, and its flushes | A sequential driver |
//! | `partition_actors::stateful` | Actors with durable state, and their timers | A sequential driver |
//! | `pull` | A pulled stream | `reader`, in place |
//! | `concurrent` | Several records in flight | `in_flight`, as copies |
//! | `gathering` | Gathered batches, and those of one partition | `in_flight`; the former as copies |
//!
//! In these modules, a *letter* is the copy of a failed record that goes to a dead-letter or retry topic. A
//! driver *rests* at the end of a poll, when it leaves the gates of the partitions that have no record with
//! the handler.

pub(super) mod cancelling;
pub(super) mod commit_after;
mod concurrent;
pub(super) mod factory;
mod gathering;
pub(super) mod handler;
pub(super) mod in_flight;
pub(crate) mod outbound;
pub(super) mod partition_actors;
pub(super) mod parts;
pub(super) mod pull;
pub(super) mod reader;
pub(super) mod sequential;
pub(super) mod supervised;

use std::ops::Range;

/// Selects every record of a claim, where a method of its `Progress` takes a range of offsets.
const ALL_OFFSETS: Range<i64> = i64::MIN..i64::MAX;
