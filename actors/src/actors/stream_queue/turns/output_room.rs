//! Makes a record wait while its partition has too much output that is not stored yet.

use std::sync::Arc;

use tokio::time::timeout;

use super::turn::TURN;
use crate::data::registry::OwnedPartition;

/// Whether the record at `offset` must wait because its partition has too much output.
///
/// Staged output may itself wait for the first unfinished record, so only released output delays that one.
/// Otherwise the record and the output would wait for each other forever.
#[inline]
pub(crate) fn lacks_room(claim: &OwnedPartition, offset: i64) -> bool {
    claim.positions.is_full() && (claim.positions.acked() < offset || claim.has_unstored_output())
}

/// Waits until the record at `offset` no longer [lacks room](lacks_room).
pub(crate) async fn room_for_output(claim: Arc<OwnedPartition>, offset: i64) {
    // Other partitions make room without waking this one, so it also looks again on a timer.
    while timeout(TURN, claim.positions.until(|_| !lacks_room(&claim, offset))).await.is_err() {
        claim.positions.refresh();
    }
}
