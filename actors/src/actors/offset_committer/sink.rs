//! Where the committer writes offsets.

use std::sync::Arc;

use futures_util::future::LocalBoxFuture;

use super::{CommitError, CommitReset};
use crate::data::registry::OwnedPartition;

/// The outcome of a write to a [`Sink`].
pub(super) type Write<'a, T> = LocalBoxFuture<'a, Result<T, CommitError>>;

/// A destination of offsets: ZooKeeper, the group coordinator or a transaction. The committer decides what to write
/// and when, and a sink stores it and fences it. Concurrent calls for different partitions may share a request.
pub(super) trait Sink: Send + Sync {
    /// Stores `offset` as the claim's progress, but never lowers the stored offset. Returns whether it wrote.
    fn commit<'a>(&'a self, claim: &'a Arc<OwnedPartition>, offset: i64) -> Write<'a, bool>;

    /// Rewrites the claim's stored offset, if that proves the membership. Returns whether it wrote.
    fn prove<'a>(&'a self, _: &'a Arc<OwnedPartition>) -> Write<'a, bool> {
        Box::pin(async { Ok(false) })
    }

    /// Stores a position chosen by `auto.offset.reset`, possibly below the stored one. Returns the effective position:
    /// `offset`, or an offset that was stored since the claim.
    fn reset<'a>(&'a self, asked: &'a CommitReset, offset: i64) -> Write<'a, i64>;

    /// Stores the target of a seek unconditionally. `sought` will replace `claim`, but only `claim` is notified if the
    /// topic is recreated.
    fn seek<'a>(
        &'a self,
        claim: &'a Arc<OwnedPartition>,
        sought: &'a OwnedPartition,
        offset: i64,
    ) -> Write<'a, ()>;
}
