//! Where the committer writes offsets, and what it asks of each such destination.

use std::sync::Arc;

use actix::Message;
use futures_util::future::LocalBoxFuture;

use super::error::CommitError;
use crate::base::pacing;
use crate::data::registry::OwnedPartition;

/// An offset to commit, and the claim to commit it under.
pub(super) struct ClaimOffset {
    pub(super) claim: Arc<OwnedPartition>,
    pub(super) offset: i64,
}

/// Applies a position chosen by `auto.offset.reset`. With automatic commit, it is stored before any record is
/// delivered (rule 8). Returns the effective position: `offset`, an offset stored since the claim, or the
/// result of a concurrent reset.
#[derive(Message)]
#[rtype(result = "Result<i64, CommitError>")]
pub struct CommitReset {
    /// The claim.
    pub partition: Arc<OwnedPartition>,
    /// The position to replace, or [`NO_OFFSET`](crate::registry::NO_OFFSET). If the partition has moved on,
    /// an earlier reset has already succeeded, unless the position still belongs to a deleted topic.
    pub instead_of: i64,
    /// The incarnation of the topic for which `offset` was chosen: how often the claim has seen the topic
    /// recreated. Checked before each write.
    pub topic: u64,
    /// The new position.
    pub offset: i64,
}

/// The reason for a write, which determines how a conflicting stored value is handled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Writes the larger of the two values.
    Commit,
    /// Keeps the stored value if it is our own unconfirmed reset, because choosing again could skip records
    /// (rule 8). While we have no position, also keeps a late commit of the previous owner. Overwrites
    /// anything else.
    Reset {
        /// The position that the reset replaces.
        instead_of: i64,
    },
    /// Overwrites any stored value.
    Seek,
    /// Renews the retention of the offset that Kafka already holds.
    Refresh,
    /// Repeats the stored offset. An accepted commit proves the membership, and so renews the lease.
    Proof,
    /// Stores a stamp without an offset, which tells the next owner that the topic was recreated.
    Recreation,
}

/// Whether a commit that did not fail has written its offset.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteOutcome {
    Written,
    /// The store needs no write, or must not get this one.
    Skipped,
}

/// A write to a [`Sink`] that is in progress.
pub(super) type Write<'a, T> = LocalBoxFuture<'a, Result<T, CommitError>>;

/// A destination of offsets: ZooKeeper, the group coordinator or a transaction. The committer decides what to
/// write and when, and a sink stores it and fences it. Concurrent calls for different partitions may share a
/// request.
pub(super) trait Sink: Send + Sync {
    /// Stores `offset` as the claim's progress, but never lowers the stored offset.
    fn commit<'a>(&'a self, claim: &'a Arc<OwnedPartition>, offset: i64) -> Write<'a, WriteOutcome>;

    /// How many calls of [`commit`](Self::commit) should run at once. The default suits writes that send
    /// their own requests.
    fn commits_at_once(&self) -> usize {
        pacing::OWN_REQUESTS
    }

    /// Rewrites the claim's stored offset, if that proves the membership.
    fn prove<'a>(&'a self, _: &'a Arc<OwnedPartition>) -> Write<'a, WriteOutcome> {
        Box::pin(async { Ok(WriteOutcome::Skipped) })
    }

    /// Stores a position chosen by `auto.offset.reset`, possibly below the stored one. Returns the effective
    /// position: `offset`, or an offset that was stored since the claim.
    fn reset<'a>(&'a self, reset: &'a CommitReset, offset: i64) -> Write<'a, i64>;

    /// Stores the target of a seek unconditionally. `sought` will replace `claim`, but only `claim` is
    /// notified if the topic is recreated.
    fn seek<'a>(
        &'a self,
        claim: &'a Arc<OwnedPartition>,
        sought: &'a OwnedPartition,
        offset: i64,
    ) -> Write<'a, ()>;
}
