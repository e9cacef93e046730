//! Where the committer writes offsets.

use std::sync::Arc;

use futures_util::future::LocalBoxFuture;

use super::{CommitError, CommitReset};
use crate::base::pacing;
use crate::data::registry::OwnedPartition;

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
