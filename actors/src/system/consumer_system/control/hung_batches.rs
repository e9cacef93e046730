//! Keeps a hung batch from costing a good record.
//!
//! The batch of 0 to 499 hangs at record 300, and health can name only offset 0. A skip of 0 would lose that
//! record, and the batch of 1 to 499 would hang again. So the batch is split instead.

use tokio::time::sleep;

use crate::data::registry::OwnedPartition;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::recovery::CANCEL_TIMEOUT;

/// Why an unfinished record of a batch handler, which has not failed, may well be a good one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Bystander {
    /// Its call has other records too, and can be split.
    InBatch,
    /// Its call has other records too, and cannot be cancelled.
    InBlockingBatch,
    /// It has no call, and waits for that of other records.
    Waiting,
}

impl Bystander {
    /// `None` if the claim's running call has only one record.
    pub(super) fn of(claiming: &Claiming, claim: &OwnedPartition) -> Option<Self> {
        let handling = claiming.handling_of(claim).filter(|handling| handling.mode.has_batches())?;
        if !claim.gate.is_held() {
            return Some(Self::Waiting);
        }

        // A call that blocks its thread leaves a request unanswered.
        let can_split = !handling.uncancellable && !claim.calls.wants_split();
        claim.calls.has_batch().then_some(if can_split { Self::InBatch } else { Self::InBlockingBatch })
    }
}

/// Has the claim's running batches delivered one by one. Returns whether their calls have ended.
pub(super) async fn split(claim: &OwnedPartition) -> bool {
    claim.split_batches();
    sleep(CANCEL_TIMEOUT).await;
    !claim.calls.wants_split()
}
