//! The group protocol as pure functions: what all members compute from the same znodes, and how one member
//! acts on it.
//!
//! - [`GroupSnapshot`]: one read of the group's znodes.
//! - [`Strategy`]: partition assignment, identical to the Scala consumer's.
//! - [`Machine`]: the rebalance state machine.
//! - [`PeerCheck`]: detects members that do not follow the assignment.
//! - [`InFlight`], [`OffsetTracker`]: concurrent handling, and the offset that it allows to be acknowledged.
//! - [`FailurePolicy`]: what happens to a record that cannot be decoded or handled.
//! - [`commit`]: when an offset may be written.
//! - `start`: where a claim starts.
//! - [`verify`], [`offsets_copy`], [`reset`]: the logic of the tools that check a group and copy or reset its
//!   offsets.
//!
#![doc = include_str!("rules.md")]

pub mod assignor;
pub mod bridge;
pub mod broker_assignor;
pub mod commit;
mod failure;
#[cfg(test)]
mod golden;
mod in_flight;
mod machine;
pub mod membership;
pub mod moving;
pub mod offsets_copy;
pub mod peers;
pub mod reset;
mod snapshot;
pub mod start;
pub mod verify;

pub use assignor::Strategy;
pub use failure::{Decision, FailurePolicy, Then};
pub use failure::{Remedy, Unstored};
pub use in_flight::{Gather, InFlight, Lanes, OffsetTracker};
pub use machine::{
    ClaimAnswer, Effect, Generation, Grant, Input, Machine, Owner, Phase, Progress, Reason, SessionNumber,
    Settings,
};
pub use peers::PeerCheck;
pub use snapshot::{GroupSnapshot, Member};
