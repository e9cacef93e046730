//! What the application or an operator asks of a running member, through its
//! [`ConsumerHandle`](super::ConsumerHandle).

pub mod actions;
pub(super) mod added;
pub(super) mod asking;
pub(super) mod buffering;
pub(super) mod discarding;
pub(super) mod flushing;
pub(super) mod group;
pub(super) mod handle;
pub(super) mod key_sampling;
pub(super) mod offsets;
pub(super) mod pausing;
pub(super) mod replacing;
pub(super) mod seeking;
pub(super) mod shutdown;
pub(super) mod skipping;
mod terminated;
mod unflushed;
