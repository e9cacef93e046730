//! Passes records to the application. Each [`Mode`](mode::Mode) has a driver, which runs on its handler's thread
//! and reaches the handler through [`handler`].
//!
//! | Driver | Serves | Reads with |
//! |---|---|---|
//! | `sequential` | Single records, batches of one partition, and the actors of `partition_actors` | `reader`, in place |
//! | `pull` | A pulled stream | `reader`, in place |
//! | `concurrent` | Several records in flight | `in_flight`, as copies |
//! | `gathering` | Gathered batches | `in_flight`, as copies |

pub(super) mod answer;
pub(super) mod cancelling;
pub(super) mod commit_after;
mod concurrent;
pub(super) mod factory;
pub(super) mod gate_guard;
mod gathering;
pub(super) mod handler;
pub(super) mod in_flight;
pub(super) mod mode;
pub(super) mod partition_actors;
pub(super) mod pull;
pub(super) mod reader;
pub(super) mod sequential;
pub(super) mod target;

use std::ops::Range;

/// Selects every record of a claim, where a step of its `Progress` takes a range of inputs.
const ALL_OFFSETS: Range<i64> = i64::MIN..i64::MAX;
