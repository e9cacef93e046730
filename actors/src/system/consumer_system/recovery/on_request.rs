//! Gives up a record for the application or an operator, who expects its partition to continue.
//!
//! Record 5 hangs, and an operator dead-letters it. If its call kept running, the stream would still wait for
//! it, and the record could later be handled too. So a call that outlasts the drain is cancelled, and
//! the letter is written only after that.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::{GiveUpKind, Outcome, Reason, Recovery};
use crate::actors::stream_queue::Letter;
use crate::data::registry::{BlockingInput, OwnedPartition};
use crate::services::dead_letters::DeadLetterError;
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

/// What remains open after an operator's action. Only a skip or a dead letter leaves anything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ActionOutcome {
    /// See [`SkipOutcome::call_may_finish`].
    pub call_may_finish: bool,
    /// The dead letter is not stored until the partition's next transaction commits.
    pub letter_is_pending: bool,
}

/// Why a record is not given up.
pub(crate) enum NotGivenUp {
    NotOwned,
    /// The record has finished meanwhile, or was already given up.
    NotBlocking,
    LetterNotStored(DeadLetterError),
    /// The letter is stored, but the record has finished or its partition has moved during that write.
    OnlyLetterStored,
}

/// How far a request has come, over all the claims that its recovery has tried.
#[derive(Default)]
pub(super) struct Request {
    call_may_finish: bool,
    /// The result of the one attempt to write the letter outside a transaction.
    letter_write: OnceLock<Result<(), DeadLetterError>>,
}

impl<'a> Recovery<'a> {
    /// Gives up `record`, with a `letter` or as a skip. Cancels the calls of its partition that outlast the
    /// drain.
    pub(in crate::system::consumer_system) async fn give_up_on_request(
        claiming: &'a Claiming,
        claim: Arc<OwnedPartition>,
        record: BlockingInput,
        letter: Option<Letter>,
    ) -> Result<ActionOutcome, NotGivenUp> {
        let has_letter = letter.is_some();
        let kind = letter.map(Arc::new).map_or(GiveUpKind::ManualSkip, GiveUpKind::RequestedLetter);

        let mut recovery = Self::new(claiming, claim, Reason::GiveUp(record, kind));
        recovery.request = Some(Request::default());
        let outcome = recovery.take_steps().await;

        let Request { call_may_finish, letter_write } = recovery.request.unwrap_or_default();
        match (outcome, letter_write.into_inner()) {
            (Outcome::Done, write) => {
                Ok(ActionOutcome { call_may_finish, letter_is_pending: has_letter && write.is_none() })
            }
            (_, Some(Err(error))) => Err(NotGivenUp::LetterNotStored(error)),
            (_, Some(Ok(()))) => Err(NotGivenUp::OnlyLetterStored),
            (Outcome::NotOwned, None) => Err(NotGivenUp::NotOwned),
            (Outcome::NotBlocking | Outcome::SeekFailed(_), None) => Err(NotGivenUp::NotBlocking),
        }
    }

    /// Whether a transaction can commit the requested letter in place of the record's output. The stream
    /// stages such a letter, so one that a call still blocks would never get to it.
    pub(super) fn has_transaction_for(&self, record: &BlockingInput) -> bool {
        let is_free = |request: &Request| !request.call_may_finish && request.letter_write.get().is_none();
        self.claim.is_transactional() && !record.is_replayed() && self.request.as_ref().is_some_and(is_free)
    }

    /// Writes the requested letter, unless an earlier claim has tried. Returns whether it is stored.
    pub(super) async fn store_letter(&self, letter: &Letter) -> bool {
        let Some(Request { letter_write, .. }) = &self.request else { return false };

        if letter_write.get().is_none() {
            let _ = letter_write.set(letter.write(&self.claim).await);
        }
        letter_write.get().is_some_and(Result::is_ok)
    }

    /// How long the drain waits for running calls.
    pub(super) fn drain_limit(&self) -> Duration {
        let limit = self.claiming.config.drain_timeout;

        if self.request.is_some() && self.claim.calls.is_stuck() {
            limit.min(DRAIN_BESIDE_STUCK_CALL)
        } else {
            limit
        }
    }

    /// Cancels the calls that have outlasted the drain, unless the record has succeeded meanwhile.
    pub(super) async fn cancel_late_calls(&mut self) {
        let (Reason::GiveUp(record, _), Some(request)) = (&self.reason, &mut self.request) else { return };
        if !self.claim.is_held_up_by(record) {
            return;
        }

        // Pulled records have no handler, and only the application can end its work on them.
        let handling = self.claiming.handling_of(&self.claim);
        if handling.is_none_or(|handling| handling.uncancellable) {
            request.call_may_finish = true;
            return;
        }

        self.claim.cancel_calls();
        let has_ended = self.claim.gate.drained(CANCEL_TIMEOUT).await;
        request.call_may_finish |= !has_ended;
    }
}
