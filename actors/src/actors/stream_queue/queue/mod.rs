//! The stream's side of delivery: which chunk gets the next turn, which partitions wait or stop, and when a
//! handler is recreated.

mod actor_replacement;
mod due_times;
pub(super) mod foreign_retries;
mod holding_back;
pub(super) mod partition_actors;
pub(super) mod queues;
mod scheduling;
mod stops_and_restarts;
pub(super) mod streams;
