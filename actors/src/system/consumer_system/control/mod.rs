//! What the application or an operator asks of a running member, through its
//! [`ConsumerHandle`](super::ConsumerHandle).
//!
//! A request for one partition takes two steps. [`members`] finds the member that owns the partition, which
//! may be an added one. That member's actor then matches on its `Holding`: a claim is served in the request's
//! own file, and the records of a share group in `share_actions`. `Skip` in [`skipping`] is a short example.

pub mod actions;
pub(super) mod asking;
pub(super) mod buffering;
pub(super) mod discarding;
pub(super) mod flushing;
pub(super) mod group;
pub(super) mod handle;
mod hung_batches;
pub(super) mod key_sampling;
pub(super) mod members;
pub(super) mod offsets;
mod output;
pub(super) mod pausing;
pub(super) mod replacing;
mod reporting;
pub(super) mod seeking;
#[cfg(feature = "share")]
mod share_actions;
mod shutdown;
pub(super) mod skipping;
mod terminated;
mod unflushed;
