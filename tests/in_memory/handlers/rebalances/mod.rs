//! Rebalance listeners, and the closures for assigned, revoked and lost partitions.

mod closures;
mod late_listeners;
mod listener_calls;
pub mod listeners;
