//! The stream's side of delivery: which chunk gets the next turn, and which partitions wait.

mod foreign_retries;
pub(super) mod holding_back;
pub(super) mod not_ready;
pub(super) mod queues;
pub(super) mod scheduling;
pub(super) mod streams;
pub(super) mod turn;
