//! Simulates a whole group: real members run in one thread against in-memory ZooKeeper and brokers, on a
//! paused clock. One seed determines all latencies, handler behaviour and faults, and so reproduces its run.
//!
//! Each seed belongs to a [`Family`]. These folders have the families, and the other modules are shared.
//!
//! | Folder | Families | Checks |
//! |---|---|---|
//! | `whole_group` | `zookeeper`, `brokers` and their variations | Each delivery and commit |
//! | `combinations` | `combinations` | The results of each way to consume, with each feature |
//! | `sharing` | `share` | The locks of a share group |
//! | `storing` | `stores` | The application's own store |
//! | `ends` | `ends` | That tables, jobs and timers have seen all that a log held |
//!
//! Every seed runs on the testkit's `Simulation`. The last four families also take their processes, their
//! faults and their shrinking from it.
#![deny(missing_docs)]

mod advice;
mod combinations;
mod ends;
mod family;
mod findings;
mod member_log;
mod run;
mod shared_actor;
mod sharing;
mod storing;
mod whole_group;

pub use combinations::{ALL_CHOICES, COMBINATION_SEEDS, Choice, choices_of, unmet_pairs};
pub use ends::END_SEEDS;
pub use family::{Family, command_for, name_of};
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
