//! Stores and applies positions chosen by `auto.offset.reset`.
//!
//! If the response to storing a reset is lost, the stored value wins, because `largest` would resolve to a later offset
//! on retry. An ordinary commit with a lost response does not win: it could lie beyond a truncated log.

use std::sync::Arc;

use actix::prelude::*;

use super::{CommitError, OffsetCommitter};
use crate::data::registry::OwnedPartition;

/// Applies a position chosen by `auto.offset.reset`. With automatic commit, it is stored before any record is delivered
/// (rule 8). Returns the effective position: `offset`, an offset stored since the claim, or the result of a concurrent
/// reset.
#[derive(Message)]
#[rtype(result = "Result<i64, CommitError>")]
pub struct CommitReset {
    /// The claim.
    pub partition: Arc<OwnedPartition>,
    /// The position to replace, or [`NO_OFFSET`](crate::registry::NO_OFFSET). If the partition has moved on, an earlier
    /// reset has already succeeded, unless the position still belongs to a deleted topic.
    pub instead_of: i64,
    /// The topic number for which `offset` was chosen. Checked before each write.
    pub topic: u64,
    /// The new position.
    pub offset: i64,
}

impl Handler<CommitReset> for OffsetCommitter {
    type Result = ResponseFuture<Result<i64, CommitError>>;

    fn handle(&mut self, asked: CommitReset, _: &mut Self::Context) -> Self::Result {
        let queue = Arc::clone(&self.queue);
        let automatic = self.parts.automatic;
        Box::pin(async move {
            let CommitReset { ref partition, instead_of, topic, offset } = asked;
            let failed = |error| queue.failed(&partition.topic_partition, error, "auto.offset.reset");
            let _making = partition.commits.lock_reset().await;
            if let Some(answer) = reply_if_obsolete(partition, instead_of, topic) {
                return answer;
            }
            if partition.positions.has_unhandled() {
                return Err(not_now(partition, "fetched records are not handled yet".to_owned()));
            }
            // otherwise the stream's reader would keep its old position and skip records after the new one
            if !partition.gate.end_round() {
                return Err(not_now(partition, "the stream is still reading the partition".to_owned()));
            }
            // read before taking the lock, so that a loading group coordinator does not block other commits
            let late_commit = if automatic { queue.stores.late_commit(partition).await } else { Ok(None) };
            let late_commit = late_commit.map_err(failed)?;
            let _guard = queue.lock_for_reset(partition).await?;
            if let Some(answer) = reply_if_obsolete(partition, instead_of, topic) {
                return answer;
            }
            let position = match automatic {
                true => queue.stores.reset(&asked, late_commit).await,
                false => Ok(offset),
            };
            // checked before the result, because a concurrent revocation is not a commit failure
            if let Some(answer) = reply_if_obsolete(partition, instead_of, topic) {
                return answer;
            }
            let position = position.map_err(failed)?;
            partition.commits.set_unanswered(topic, None);
            // applied here, because the requester may have exited and its successor must not repeat the reset
            partition.reset_in(topic, position);
            Ok(position)
        })
    }
}

/// Returns the reply to a reset that has become obsolete, or `None` if it can proceed. If a partition moved within a
/// deleted topic, a chunk in transit moved it, and it still needs a reset.
fn reply_if_obsolete(partition: &OwnedPartition, from: i64, topic: u64) -> Option<Result<i64, CommitError>> {
    let now = partition.positions.fetched();
    let why = match () {
        () if partition.gate.is_closed() => "the partition was revoked or lost during the reset".to_owned(),
        () if partition.commits.incarnation.number() != topic => {
            "the topic was recreated during the reset".to_owned()
        }
        () if partition.positions.has_chunk_in_transit() => {
            "a fetched chunk has not reached its stream yet".to_owned()
        }
        () if now == from => return None,
        () if !partition.commits.incarnation.is_outdated() => return Some(Ok(now)),
        () => format!("the position in the deleted topic moved from {from} to {now} during the reset"),
    };
    Some(Err(not_now(partition, why)))
}

fn not_now(partition: &OwnedPartition, why: String) -> CommitError {
    CommitError::Store { partition: partition.topic_partition.clone(), why }
}
