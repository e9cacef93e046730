//! Applies the failure policy when a sequential handler fails.

use std::sync::Arc;

use tokio::time::Instant;

use super::{Driver, DriverState};
use crate::actors::stream_queue::Failure;
use crate::actors::stream_queue::errors::cause::{Cause, is_no_attempt};
use crate::actors::stream_queue::failure::known_failures::{FailedWith, LastFailure};
use crate::actors::stream_queue::failure::messages::EndingSeen;
use crate::actors::stream_queue::failure::not_ready::AwaitDecoder;
use crate::actors::stream_queue::failure::policy::FailureOutcome;
use crate::actors::stream_queue::shared_actor::blame::{Blame, CallView, EndSeen, INTERRUPTED};
use crate::actors::stream_queue::shared_actor::suspects::CalledRecord;
use crate::base::failure_log::log_failure;
use crate::data::record::{Detached, HandlerError};

impl Driver {
    /// Applies the failure policy to the record that was delivered last.
    #[cold]
    pub(super) fn failed(&mut self, error: &HandlerError) {
        let Some(reader) = &self.reader else { return };
        let claim = Arc::clone(reader.claim());
        let Some(offset) = reader.first_held() else { return };

        // Ask first whether the call has settled deferred records, because failing the attempt undoes that.
        let has_settled_deferred = claim.positions.progress(|progress| progress.call_has_closed_window());
        claim.positions.fail_delivered();
        if has_settled_deferred {
            self.end_actor(FailedWith::new(claim, offset), error);
            return;
        }

        // Waiting for the decoder counts as no attempt.
        if let Some(not_ready) = error.not_ready() {
            let chunk = reader.chunk().for_next_turn();
            self.queue.do_send(AwaitDecoder { chunk, offset, not_ready });
            self.redeliver();
            self.ask_for_turn();
            return;
        }

        if is_no_attempt(error, &claim) {
            self.redeliver();
            self.end_turn();
            return;
        }

        // The earlier failures must outlast the wait for a new actor. Otherwise a record whose call fails and
        // stops the actor would never use up its retries.
        if error.is::<Detached>() {
            self.set_failure_aside();
        }

        // `after` adds the earlier failures at the same offset to this one.
        let failed = FailedWith::new(claim, offset).after(self.failing.as_ref());
        self.apply_policy(Cause::Error(error), failed, format!("{error:#}"), Instant::now());
    }

    /// Ends a partition's actor as a panic would. Its successor receives the deferred records again, and
    /// applies the failure policy when it reaches this one.
    ///
    /// For example, the call of record 10 emits the total of records 0 to 9, acknowledges them, clears its
    /// window and then fails. The total is dropped with the call, so a retry in the same actor would leave
    /// those records in no total.
    fn end_actor(&mut self, failed: FailedWith, error: &HandlerError) {
        let mut failed = failed.after(self.failing.as_ref());
        let partition = &failed.claim.topic_partition;
        failed.marks.add(&self.handling, partition, failed.offset, failed.failures, error);

        let why = format!("{error:#}");
        let message =
            "a call has failed after it had settled deferred records; recreating the partition's actor";
        log_failure!(
            self.handling.log,
            warn,
            message,
            &why,
            partition = %partition,
            offset = failed.offset,
            why
        );

        // The successor counts neither the error nor its retry.
        let would_retry = failed.marks.would_retry(&self.handling, failed.failures);
        self.handling.meter.failed(Cause::Error(error), would_retry);

        self.redeliver();
        let last = Some(LastFailure { why, at: Instant::now() });
        self.failing = Some(FailedWith { last, ..failed });
        self.state = DriverState::ActorInvalid;
    }

    /// Applies the policy to a record that failed in an earlier handler instance, before it is delivered
    /// again.
    #[cold]
    pub(super) fn failed_before(&mut self) {
        let Some(reader) = &self.reader else { return };
        let claim = Arc::clone(reader.claim());
        let known = self.waiting_failures.borrow_mut().inherited.take(&claim);
        let Some(offset) = reader.first_held() else { return };

        // No call has been made, so the number of failures stays.
        let failures = known.as_ref().map_or(1, |known| known.failures);
        let failed = FailedWith::new(claim, offset);
        let failed = FailedWith { failures, ..failed.after(known.as_ref()) };

        match known {
            Some(FailedWith { last: Some(last), .. }) => {
                self.apply_policy(Cause::Inherited, failed, last.why, last.at);
            }
            known => {
                let ending = known.map(|known| known.ending).unwrap_or_default();
                let last = LastFailure { why: ending.reason(), at: Instant::now() };

                self.queue.do_send(EndingSeen {
                    claim: Arc::clone(&failed.claim),
                    offset,
                    last: last.clone(),
                });
                self.apply_policy(Cause::HandlerEnded, failed, last.why, last.at);
            }
        }

        // The next turn looks for the next known failure.
        if self.reader.is_some() {
            self.end_turn();
        }
    }

    /// Lets the policy decide on a failure, and then retries, continues after the failed record, or ends the
    /// turn.
    fn apply_policy(&mut self, cause: Cause<'_>, failed: FailedWith, why: String, failed_at: Instant) {
        let FailedWith { ref claim, offset, failures, .. } = failed;
        let failure = Failure { partition: Arc::clone(claim), offset, why, attempts: failures };
        let last = Some(LastFailure { why: failure.why.clone(), at: failed_at });
        let failed = self.failing.insert(FailedWith { last, ..failed });

        let Some(reader) = &mut self.reader else { return };
        let mut read_records = || reader.reread_record();

        match self.policy.execute(failure, cause, &mut failed.marks, &mut read_records) {
            FailureOutcome::RetryAfter(delay) => self.retry_after(delay.saturating_sub(failed_at.elapsed())),
            FailureOutcome::GivenUp => {
                self.failing = None;
                reader.skip_record();
                self.commit_tally.add();
            }
            // The queue halts the partition before it sees the next request.
            FailureOutcome::PartitionStopped(_) => {
                self.failing = None;
                self.ask_for_turn();
            }
            FailureOutcome::StreamStopped(_) | FailureOutcome::ActorEnded => {
                self.failing = None;
                self.has_stopped_stream = true;
                self.ask_for_turn();
            }
        }
    }

    /// Rewinds so that the failed record is delivered again.
    fn redeliver(&mut self) {
        if let Some(reader) = &mut self.reader {
            reader.redeliver_record();
        }
    }

    /// Whether this driver's call has ended the handler. [`StreamHandling::other_causes`] explains
    /// `is_only_call`.
    ///
    /// [`StreamHandling::other_causes`]: crate::actors::stream_queue::StreamHandling::other_causes
    pub(super) fn blame(&self, end: EndSeen, is_only_call: bool) -> Blame {
        let view = match &self.state {
            DriverState::Handling(later) => later.view(),
            // A call that panics before it is pending has no state.
            _ => CallView::Polled,
        };

        Blame::of(view, end, self.handling.other_causes(is_only_call))
    }

    /// What the next handler instance must know of this turn's record. An idle handler blames no record.
    pub(super) fn failure_at_end(&self, blame: Blame) -> Option<FailedWith> {
        let reader = self.reader.as_ref()?;
        let earlier = self.failing.as_ref().filter(|failing| failing.is_of(reader.claim()));
        let Some(offset) = reader.first_held() else { return earlier.cloned() };

        let record = CalledRecord::at(reader.claim(), offset);
        let claim = Arc::clone(reader.claim());
        let failed = FailedWith::new(claim, offset).after(earlier);

        match self.handling.isolation.note_cancelled(&record, blame) {
            Blame::Cause => Some(failed),
            Blame::Interrupted => {
                let is_first_interruption = failed.failures == 1;
                Some(FailedWith { is_first_interruption, ..failed.interrupted(INTERRUPTED) })
            }
            Blame::InterruptedAgain => Some(failed.interrupted(INTERRUPTED)),
            Blame::Suspect | Blame::IndirectSuspect | Blame::NotCause => earlier.cloned(),
        }
    }
}
