//! state.md: an actor for each partition.

mod changed_logs;
mod partition_output;
mod partition_state;
mod snapshot_actor;
mod window_actor;
mod windows;
mod windows_in_two_calls;
