//! Simulates a whole group: real members ([`ConsumerSystem`](kafka_troupe_actors::ConsumerSystem)) run in one thread
//! against in-memory ZooKeeper and brokers, on a paused clock. One seed determines all latencies, handler behaviour and
//! faults, so a seed reproduces its run. ZooKeeper coordinates the groups of small seeds. Adding [`BROKER_SEEDS`] makes
//! the brokers coordinate, and adding [`CHANGE_SEEDS`] makes topics change together with their owners.
//! Adding [`SERVICE_SEEDS`] selects error marks, timeouts, actors per partition and gathered batches.
//! Adding [`PIPELINE_SEEDS`] instead makes those handlers emit their results.
//! The seeds from [`COMBINATION_SEEDS`] on combine all features of an application, in the module `combinations`.
//! Those from [`SHARE_SEEDS`] on run a share group, in the module `sharing`.
//! Those from [`STORE_SEEDS`] on run an application with its own store, in the module `storing`.
//!
//! Every seed runs on the testkit's `Simulation` (`run`). The last three kinds also take their processes, their faults and their
//! shrinking from it. The others are in the module `whole_group`.
#![deny(missing_docs)]

mod advice;
mod combinations;
mod findings;
mod member_log;
mod run;
mod sharing;
mod storing;
mod whole_group;

pub use combinations::{COMBINATION_SEEDS, Choice, choices_of, unmet_pairs};
pub use findings::Counts;
pub use member_log::MemberLog;
pub use run::{Report, Story, replay, run, run_story, shrink};
pub use sharing::SHARE_SEEDS;
pub use storing::STORE_SEEDS;
pub use whole_group::{BROKER_SEEDS, CHANGE_SEEDS, PIPELINE_SEEDS, SERVICE_SEEDS};

/// The group of every run.
const GROUP: &str = "sim";

/// The message of a deliberate handler panic.
const INJECTED_PANIC: &str = "injected handler panic";
