//! Runs the manual's recipes that store something under the simulation, and shows that it catches the mistakes of which
//! those pages warn. Each mistake is a small variation of its recipe.

#[macro_use]
mod cases;
mod safeguards;
mod scene;

mod actors;
mod batches;
mod changed_logs;
mod closures;
mod jobs;
mod joins;
mod listeners;
mod partition_output;
mod partition_state;
mod pulling;
mod stored_offsets;
mod tables;
mod unique_key;
mod windows;
mod without_group;
