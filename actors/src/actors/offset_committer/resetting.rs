//! Stores and applies positions chosen by `auto.offset.reset`.
//!
//! If the response to storing a reset is lost, the stored value wins. Suppose that `largest` resolves to 100,
//! the write gets no response, and the log grows to 120. A retry would resolve to 120 and skip twenty
//! records, so it keeps 100.
//!
//! An ordinary commit with a lost response does not win, because it could lie beyond a truncated log.

use std::sync::Arc;

use actix::prelude::*;

use super::actor::OffsetCommitter;
use super::commit_queue::CommitQueue;
use super::error::CommitError;
use super::sink::CommitReset;
use crate::data::registry::OwnedPartition;

impl Handler<CommitReset> for OffsetCommitter {
    type Result = ResponseFuture<Result<i64, CommitError>>;

    fn handle(&mut self, reset: CommitReset, _: &mut Self::Context) -> Self::Result {
        let queue = Arc::clone(&self.queue);
        let automatic = self.setup.automatic;

        Box::pin(async move { store_and_apply(&queue, &reset, automatic).await })
    }
}

/// Performs a reset. The claim can change during each wait, so the reset is validated again after it.
async fn store_and_apply(
    queue: &CommitQueue,
    reset: &CommitReset,
    automatic: bool,
) -> Result<i64, CommitError> {
    let claim = &reset.partition;
    let incarnation = reset.topic;
    let record_failure = |error| queue.record_failure(&claim.topic_partition, error, "auto.offset.reset");

    let _reset_guard = claim.commits.lock_reset().await;
    if let Some(reply) = reply_if_obsolete(reset) {
        return reply;
    }

    if claim.positions.has_unhandled() {
        return Err(not_now(claim, "fetched records are not handled yet".to_owned()));
    }
    // Unless the round ends, the stream's reader would keep its old position and skip records after the new
    // one.
    let has_ended_round = claim.gate.end_round();
    if !has_ended_round {
        return Err(not_now(claim, "the stream is still reading the partition".to_owned()));
    }

    // This read precedes the commit lock, so that a loading group coordinator does not block other commits.
    let late_commit =
        if automatic { queue.stores.late_commit(claim).await.map_err(record_failure)? } else { None };

    let _commit_guard = queue.lock_for_reset(claim).await?;
    if let Some(reply) = reply_if_obsolete(reset) {
        return reply;
    }

    let stored = if automatic { queue.stores.reset(reset, late_commit).await } else { Ok(reset.offset) };
    // This check precedes that of the result, because a concurrent revocation is not a commit failure.
    if let Some(reply) = reply_if_obsolete(reset) {
        return reply;
    }
    let position = stored.map_err(record_failure)?;

    // The reset is applied here, because the requester may have exited, and its successor must not repeat the
    // reset.
    claim.commits.set_unanswered(incarnation, None);
    claim.reset_in(incarnation, position);
    Ok(position)
}

/// Returns the reply to a reset that has become obsolete, or `None` if it can proceed.
fn reply_if_obsolete(reset: &CommitReset) -> Option<Result<i64, CommitError>> {
    let claim = &reset.partition;
    let from = reset.instead_of;
    let fetched = claim.positions.fetched();
    let refuse = |why: String| Some(Err(not_now(claim, why)));

    if claim.gate.is_closed() {
        return refuse("the partition was revoked or lost during the reset".to_owned());
    }
    if claim.commits.incarnation.number() != reset.topic {
        return refuse("the topic was recreated during the reset".to_owned());
    }
    if claim.commits.is_on_hold() {
        return refuse("the reset waits while the brokers report an outdated topic id".to_owned());
    }
    if claim.positions.has_chunk_in_transit() {
        return refuse("a fetched chunk has not reached its stream yet".to_owned());
    }
    if fetched == from {
        return None;
    }

    // Within a deleted topic, a chunk that was in transit has moved the position, and the claim still needs a
    // reset.
    if claim.commits.incarnation.is_outdated() {
        return refuse(format!(
            "the position in the deleted topic moved from {from} to {fetched} during the reset"
        ));
    }

    // An earlier reset has succeeded.
    Some(Ok(fetched))
}

/// The error for a reset that the claim's current state does not allow.
fn not_now(claim: &OwnedPartition, why: String) -> CommitError {
    CommitError::Store { partition: claim.topic_partition.clone(), why }
}
