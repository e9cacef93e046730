//! Configures a member, starts it, and waits for its first join.

pub(super) mod builder;
pub(super) mod co_partitioned;
#[cfg(feature = "state")]
mod durable_state;
pub(super) mod first_join;
mod layout;
pub(super) mod ports;
mod rebalance_closures;
mod selecting;
#[cfg(feature = "state")]
mod source_offsets;
mod stored_offsets;
pub(super) mod writing;
