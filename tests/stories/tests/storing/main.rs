//! Runs the manual's recipes that store something under the simulation, and shows that it catches the mistakes of which
//! those pages warn. Each mistake is a small variation of its recipe.

#[macro_use]
mod cases;
#[path = "../recipes/guarantees/safeguards.rs"]
mod safeguards;
#[path = "../recipes/harness/scene.rs"]
mod scene;

#[path = "../recipes/actors.rs"]
mod actors;
#[path = "../recipes/handlers/batches.rs"]
mod batches;
#[path = "../recipes/state/changed_logs.rs"]
mod changed_logs;
#[path = "../recipes/guarantees/closures.rs"]
mod closures;
#[path = "../recipes/tables/jobs.rs"]
mod jobs;
#[path = "../recipes/handlers/joins.rs"]
mod joins;
#[path = "../recipes/handlers/listeners.rs"]
mod listeners;
#[path = "../recipes/state/partition_output.rs"]
mod partition_output;
#[path = "../recipes/state/partition_state.rs"]
mod partition_state;
#[path = "../recipes/handlers/pulling.rs"]
mod pulling;
#[path = "../recipes/database/stored_offsets.rs"]
mod stored_offsets;
#[path = "../recipes/tables/lookups.rs"]
mod tables;
#[path = "../recipes/database/unique_key.rs"]
mod unique_key;
#[path = "../recipes/state/windows_in_two_calls.rs"]
mod windows;
#[path = "../recipes/tables/without_group.rs"]
mod without_group;
#[path = "../recipes/database/sqlite.rs"]
mod sqlite;
