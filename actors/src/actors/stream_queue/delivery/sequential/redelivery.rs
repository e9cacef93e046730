//! Applies the failure policy when a sequential handler fails.

use std::ops::Range;
use std::sync::Arc;

use kafka_troupe_proto::group::Decision;
use tokio::time::Instant;

use super::{Driver, DriverState};
use crate::actors::stream_queue::Failure;
use crate::actors::stream_queue::delivery::reader::{FailedBatch, Reread};
use crate::actors::stream_queue::errors::cause::{Cause, Postponed};
use crate::actors::stream_queue::failure::known_failures::{FailedWith, LastFailure};
use crate::actors::stream_queue::failure::not_ready::AwaitDecoder;
use crate::actors::stream_queue::failure::policy::FailureOutcome;
use crate::actors::stream_queue::shared_actor::blame::{Blame, CallView, EndSeen, INTERRUPTED};
use crate::actors::stream_queue::shared_actor::suspects::CalledRecord;
use crate::base::failure_log::log_failure;
use crate::data::record::{Detached, HandlerError};

impl Driver {
    /// Finds the records of the last delivery that `error` concerns, and applies the failure policy to them.
    ///
    /// For example, the batch of offsets 0 to 9 fails:
    ///
    /// | The error | Acknowledged | Next |
    /// |---|---|---|
    /// | Names no record | Nothing | The policy decides on 0 to 9 |
    /// | Names record 5 | 0 to 4 | The policy decides on 5 |
    /// | Comes from the handler's own decoding of record 5 | Nothing | 0 to 4 are [delivered again](Self::redeliver_before) |
    #[cold]
    pub(super) fn failed(&mut self, error: &HandlerError) {
        let Some(reader) = &self.reader else { return };
        let claim = Arc::clone(reader.claim());

        // The handler's error type may have dropped the decode error, so the reader is asked first.
        let is_postponed = error.is::<Postponed>();
        let stopped_at = if is_postponed || error.is::<Detached>() { None } else { reader.stopped_at() };
        let undecodable = match &stopped_at {
            Some(decode_error) => Some(decode_error.offset),
            None => error.undecodable_offset(&claim.topic_partition),
        };
        let named = error.named_offset(&claim.topic_partition);

        if named.is_none()
            && let Some(undecodable) = undecodable
        {
            let is_redelivered = self.redeliver_before(undecodable);
            if is_redelivered {
                claim.positions.fail_delivered();
                return;
            }
        }

        let Some(reader) = &mut self.reader else { return };
        let blamed = named.or(undecodable);
        let records = reader.records_held();
        let first_delivered = reader.first_held();
        let Some(Range { start: offset, end: next }) = self.unit.fail(reader, blamed) else { return };

        // Ask first whether the call has settled deferred records, because failing the attempt undoes that.
        let has_settled_deferred = claim.positions.progress(|progress| progress.call_has_closed_window());
        claim.positions.fail_delivered();
        if has_settled_deferred {
            self.end_actor(FailedWith::new(claim, offset, next, records), error);
            return;
        }

        // The records before a blamed one have just been acknowledged.
        if let Some(first) = first_delivered
            && first < offset
        {
            let acked = reader.records_between(&mut self.decompressor, first, offset).records;
            self.commit_tally.add_all(u32::try_from(acked.len()).unwrap_or(u32::MAX));
        }

        let decode_error = stopped_at.filter(|stopped| stopped.offset == offset).map(HandlerError::from);
        let cause = decode_error.as_ref().unwrap_or(error);

        // Waiting for the decoder counts as no attempt.
        if let Some(not_ready) = cause.not_ready() {
            let chunk = reader.chunk().for_next_turn();
            self.queue.do_send(AwaitDecoder { chunk, offset, not_ready });
            self.resume_at(offset);
            self.ask_for_turn();
            return;
        }

        if is_postponed {
            self.resume_at(offset);
            self.end_turn();
            return;
        }

        // The earlier failures must outlast the wait for a new actor. Otherwise a record whose call fails and
        // stops the actor would never use up its retries.
        if error.is::<Detached>() {
            self.set_failure_aside();
        }

        // `after` adds the earlier failures at the same offset to this one.
        let failed = FailedWith::new(claim, offset, next, records).after(self.failing.as_ref());
        self.apply_policy(Cause::Error(cause), failed, format!("{error:#}"), Instant::now());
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

        self.resume_at(failed.offset);
        let last = Some(LastFailure { why, at: Instant::now() });
        self.failing = Some(FailedWith { last, ..failed });
        self.state = DriverState::ActorInvalid;
    }

    /// Redelivers the failed batch's records before an undecodable one as a shorter batch. This counts as no
    /// attempt. Returns `false` if there are no such records.
    ///
    /// For example, a handler decodes the records itself. It collects 0 to 4, and returns the decode error of
    /// record 5 before it has stored them. Acknowledging 0 to 4 would lose them, so the handler must confirm
    /// them in a batch of their own.
    fn redeliver_before(&mut self, undecodable: i64) -> bool {
        let Some(reader) = &mut self.reader else { return false };
        let Some(held) = reader.offsets_held() else { return false };
        let offset = held.start;
        if undecodable <= offset || undecodable >= held.end {
            return false;
        }

        let Reread { records: before, end: next } =
            reader.records_between(&mut self.decompressor, offset, undecodable);
        let records = u32::try_from(before.len()).unwrap_or(u32::MAX);
        if records == 0 {
            return false;
        }

        // The failure carries the shorter length into the partition's next turn. `FailedWith::new` counts one
        // failure, which is taken back.
        let claim = Arc::clone(reader.claim());
        let failed = FailedWith::new(claim, offset, next, records).after(self.failing.as_ref());
        self.failing = Some(FailedWith { failures: failed.failures - 1, ..failed });

        reader.failed_batch = FailedBatch { offset, records };
        self.unit.resume_at(reader, offset);
        true
    }

    /// Applies the policy to a record that failed in an earlier handler instance, before it is delivered
    /// again.
    #[cold]
    pub(super) fn failed_before(&mut self) {
        let Some(reader) = &mut self.reader else { return };
        let claim = Arc::clone(reader.claim());
        let known = self.waiting_failures.borrow_mut().inherited.take(&claim);
        let records = reader.records_held();
        let blamed = None;
        let Some(offsets) = self.unit.fail(reader, blamed) else { return };

        // No call has been made, so the number of failures stays.
        let failures = known.as_ref().map_or(1, |known| known.failures);
        let failed = FailedWith::new(claim, offsets.start, offsets.end, records);
        let failed = FailedWith { failures, ..failed.after(known.as_ref()) };

        match known {
            Some(FailedWith { last: Some(last), .. }) => {
                self.apply_policy(Cause::Inherited, failed, last.why, last.at);
            }
            known => {
                let ending = known.map(|known| known.ending).unwrap_or_default();
                self.apply_policy(Cause::HandlerEnded, failed, ending.reason(), Instant::now());
            }
        }

        // The next turn looks for the next known failure.
        if self.reader.is_some() {
            self.end_turn();
        }
    }

    /// Lets the policy decide on a failure, and then retries, continues after the failed records, or ends the
    /// turn.
    fn apply_policy(&mut self, cause: Cause<'_>, failed: FailedWith, why: String, failed_at: Instant) {
        let FailedWith { ref claim, offset, next, failures, .. } = failed;
        let mut failure = Failure { partition: Arc::clone(claim), offset, why, attempts: failures };
        let last = Some(LastFailure { why: failure.why.clone(), at: failed_at });
        let failed = self.failing.insert(FailedWith { last, ..failed });

        // The status names only the first record of a batch, which an operator must not take for the cause.
        let stops =
            matches!(self.handling.on_failure.give_up(), Decision::StopPartition | Decision::StopStream);
        if stops && failed.records > 1 && offset + 1 < next {
            failure.why += &format!("; any record of the batch up to offset {} may be the cause", next - 1);
        }

        // The policy reads the records only if it needs them. That stops early at an unreadable record, which
        // the reader reports later, so delivery must continue where the reading has ended.
        let Some(reader) = &self.reader else { return };
        let mut records_read = 0;
        let mut read_until = next;
        let mut read_records = || {
            let Reread { records, end } = reader.records_between(&mut self.decompressor, offset, read_until);
            records_read = u32::try_from(records.len()).unwrap_or(u32::MAX);
            read_until = end;
            records
        };

        match self.policy.execute(failure, cause, &mut failed.marks, &mut read_records) {
            FailureOutcome::RetryAfter(delay) => self.retry_after(delay.saturating_sub(failed_at.elapsed())),
            FailureOutcome::GivenUp => {
                self.failing = None;
                self.resume_at(read_until);
                self.commit_tally.add_all(records_read);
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

    fn resume_at(&mut self, offset: i64) {
        if let Some(reader) = &mut self.reader {
            self.unit.resume_at(reader, offset);
        }
    }

    /// Whether this driver's call has ended the handler. [`Handling::other_causes`] explains `is_only_call`.
    ///
    /// [`Handling::other_causes`]: crate::actors::stream_queue::Handling::other_causes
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
        let Some(held) = reader.offsets_held() else { return earlier.cloned() };

        let record = CalledRecord::at(reader.claim(), held.start);
        let claim = Arc::clone(reader.claim());
        let failed = FailedWith::new(claim, held.start, held.end, reader.records_held()).after(earlier);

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
