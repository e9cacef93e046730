//! Configures a member, starts it, and waits for its first join.

pub(super) mod builder;
#[cfg(feature = "state")]
mod durable_state;
mod first_join;
mod layout;
mod rebalance_closures;
mod selecting;
mod stored_offsets;
