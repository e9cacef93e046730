//! The recipes of durable-state.md.

mod downtime;
mod maps_and_timers;
mod timed_jobs;
mod value_types;
