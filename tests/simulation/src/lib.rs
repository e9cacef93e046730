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
//! shrinking from it. The others consist of these modules:
//!
//! | Purpose | Modules |
//! |---|---|
//! | Setting up and driving a run | `whole_group`, `plan`, `coordination`, `world`, `storage`, `advice` |
//! | The application | `worker`, `handling`, `service`, `sink`, `stateful` |
//! | Faults | `faults`, `changes`, `group_faults`, `offsets_faults`, `letters`, `load`, `freezing` |
//! | Checks during the run | `history` (safety), `skips` (reports), `progress` (deadlines) |
//! | Checks after the last fault | `verdict` |
#![deny(missing_docs)]

mod advice;
mod changes;
mod combinations;
mod coordination;
mod faults;
mod findings;
mod freezing;
mod group_faults;
mod handling;
mod history;
mod letters;
mod load;
mod member_log;
mod offsets_faults;
mod plan;
mod progress;
mod run;
mod service;
mod sharing;
mod sink;
mod skips;
mod stateful;
mod storage;
mod storing;
mod verdict;
mod whole_group;
mod worker;
mod world;

pub use changes::CHANGE_SEEDS;
pub use combinations::{COMBINATION_SEEDS, Choice, choices_of, unmet_pairs};
pub use coordination::BROKER_SEEDS;
pub use history::Counts;
pub use member_log::MemberLog;
pub use run::{Report, Story, replay, run, run_story, shrink};
pub use service::{PIPELINE_SEEDS, SERVICE_SEEDS};
pub use sharing::SHARE_SEEDS;
pub use storing::STORE_SEEDS;
