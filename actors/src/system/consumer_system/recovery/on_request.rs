//! Gives up a record for the application or an operator, who expects its partition to continue.
//!
//! Record 5 hangs, and an operator dead-letters it. If its call kept running, the stream would still wait for
//! it, and the record could later be handled too. So a call that outlasts the drain is cancelled.

use std::sync::Arc;
use std::time::Duration;

use super::{GiveUpKind, Outcome, Reason, Recovery};
use crate::data::registry::{BlockingInput, OwnedPartition};
use crate::system::consumer_system::claiming::Claiming;

/// How long a cancelled call may take to end. One that takes longer blocks its thread.
pub(crate) const CANCEL_TIMEOUT: Duration = Duration::from_secs(1);
/// The limit of the drain beside a stuck call. The partition's other calls may finish meanwhile.
const DRAIN_BESIDE_STUCK_CALL: Duration = Duration::from_secs(1);

/// The result of [`ConsumerHandle::skip`](crate::ConsumerHandle::skip), which has given up its record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SkipOutcome {
    /// The record's call could not be cancelled. It may yet finish and have its effects, and until then it
    /// keeps its place in its stream.
    pub call_may_finish: bool,
}

impl<'a> Recovery<'a> {
    /// Gives up `record`, and cancels the calls of its partition that outlast the drain.
    pub(in crate::system::consumer_system) async fn give_up_on_request(
        claiming: &'a Claiming,
        claim: Arc<OwnedPartition>,
        record: BlockingInput,
        kind: GiveUpKind,
    ) -> (Outcome, SkipOutcome) {
        let mut recovery = Self::new(claiming, claim, Reason::GiveUp(record, kind));
        recovery.requested = Some(SkipOutcome::default());

        let outcome = recovery.take_steps().await;
        (outcome, recovery.requested.unwrap_or_default())
    }

    /// How long the drain waits for running calls.
    pub(super) fn drain_limit(&self) -> Duration {
        let limit = self.claiming.config.drain_timeout;

        if self.requested.is_some() && self.claim.calls.is_stuck() {
            limit.min(DRAIN_BESIDE_STUCK_CALL)
        } else {
            limit
        }
    }

    /// Cancels the calls that have outlasted the drain, unless the record has succeeded meanwhile.
    pub(super) async fn cancel_late_calls(&mut self) {
        let (Reason::GiveUp(record, _), Some(outcome)) = (&self.reason, &mut self.requested) else { return };
        if !self.claim.is_held_up_by(record) {
            return;
        }

        // Pulled records have no handler, and only the application can end its work on them.
        let handling = self.claiming.handling_of(&self.claim);
        if handling.is_none_or(|handling| handling.uncancellable) {
            outcome.call_may_finish = true;
            return;
        }

        self.claim.cancel_calls();
        let has_ended = self.claim.gate.drained(CANCEL_TIMEOUT).await;
        outcome.call_may_finish |= !has_ended;
    }
}
