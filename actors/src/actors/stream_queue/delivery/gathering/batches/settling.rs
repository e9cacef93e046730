//! Acknowledges a batch that has succeeded, and retries or splits one that has failed.
//!
//! A failed batch returns to the front of the backlog, and its records are limited to batches of half that
//! size. A record whose limit is 1 is handled *alone*, and meets the failure policy. The later records of its
//! partition wait for it.
//!
//! For example, record 2 makes the batch of 0 to 7 fail. Then 0 to 3 fail, 0 and 1 succeed, and 2 and 3 fail.
//! Record 2 is now alone, and 3 to 7 wait until it has succeeded or is given up.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::{Batches, Work};
use crate::actors::stream_queue::Failure;
use crate::actors::stream_queue::delivery::gathering::queued_run::{QueuedRun, SplitAtFailure};
use crate::actors::stream_queue::delivery::in_flight::{Awaited, Cancelled};
use crate::actors::stream_queue::errors::cause::{CancelledBySkip, Cause, Postponed, is_no_attempt};
use crate::actors::stream_queue::failure::policy::{FailureOutcome, Marks};
use crate::actors::stream_queue::shared_actor::blame::Blame;
use crate::actors::stream_queue::shared_actor::suspects::CalledRecord;
use crate::base::failure_log::log_failure;
use crate::data::record::{Detached, ErrorKind, HandlerError, HandlerResult};
use crate::data::registry::{OwnedPartition, Round};

/// Where a record is in a batch.
struct RecordIndex {
    /// The index of its run.
    run: usize,
    /// Its index in that run.
    record: usize,
}

impl Batches {
    /// Releases or discards what the handler has emitted for these records, and acknowledges them after a
    /// success.
    pub(in super::super) fn end_attempt(&mut self, runs: &mut [QueuedRun], has_succeeded: bool) {
        for QueuedRun { run, .. } in &*runs {
            self.intake.claims.answered(run.extent());
            run.claim.leave_batch(run.range());
        }

        if !has_succeeded {
            for QueuedRun { run, .. } in runs {
                run.claim.positions.progress(|progress| progress.fail(run.range()));
                run.copy_for_next_attempt();
            }
            return;
        }
        self.intake.handling.doubt.call_succeeded(runs[0].call_start);

        // All output is released before any record is acknowledged. The output of record 9 may be the total
        // of 0 to 9, so it must hold commits back before they can pass record 0.
        //
        // Adjacent runs of a partition release theirs together, which keeps it in the order of the emits.
        // With reordering, another batch in flight may have the records between them.
        let is_ordered = !self.limits.allows_reordering();
        for adjacent in runs.chunk_by(|earlier, later| is_ordered && earlier.run.origin == later.run.origin) {
            let first = &adjacent[0].run;
            let last = &adjacent[adjacent.len() - 1].run;
            first.claim.positions.succeed(first.range().start..last.range().end);
        }

        // The runs finish in reverse. With runs of 0 to 4 and 5 to 9, the position then moves from 0 to 10 in
        // one step, and no transaction can end at 5.
        for QueuedRun { run, attempts, transient_failures, .. } in runs.iter().rev() {
            self.intake.finish(run.extent(), run.payload_bytes());
            if attempts.failures > 0 || *transient_failures > 0 {
                run.claim.problems.clear_retry(run.range().start);
            }
        }
    }

    /// Applies the handler's result for a batch.
    pub(in super::super) fn answered(&mut self, mut batch: Vec<QueuedRun>, result: HandlerResult) {
        self.end_attempt(&mut batch, result.is_ok());

        if self.blocks_partitions() {
            for queued in &batch {
                self.unblock(queued);
            }
        }

        match result {
            Ok(()) => {
                for queued in &batch {
                    self.intake.forget(queued.run.extent());
                }
            }
            Err(error) if error.is::<Postponed>() => self.backlog.put_back(batch.into_iter()),
            // The batch has hung, and only calls of one record can show which is at fault.
            Err(error) if error.is::<CancelledBySkip>() => {
                for queued in &mut batch {
                    queued.limit = 1;
                }
                self.backlog.put_back(batch.into_iter());
                self.forget_ended();
            }
            Err(error) if batch.iter().any(|queued| is_no_attempt(&error, &queued.run.claim)) => {
                self.backlog.put_back(batch.into_iter());
                self.forget_ended();
            }
            Err(error) => self.failed(batch, error),
        }
    }

    /// Returns the records to the backlog, with the limits of their next batches.
    #[cold]
    fn failed(&mut self, mut batch: Vec<QueuedRun>, error: HandlerError) {
        let count: usize = batch.iter().map(QueuedRun::len).sum();

        // Only another transient error continues the count.
        let mut transient_failures = 0;
        for queued in &mut batch {
            transient_failures = transient_failures.max(queued.transient_failures);
            queued.transient_failures = 0;
        }

        // The application's actor has ended, perhaps because of any of these records. The first reports that.
        let has_lost_actor = error.is::<Detached>();
        if has_lost_actor {
            halve(&mut batch, count);
        }
        let first = RecordIndex { run: 0, record: 0 };

        if let Some(at_fault) = record_at_fault(&batch, count, &error).or(has_lost_actor.then_some(first)) {
            let queued = batch.remove(at_fault.run);
            let SplitAtFailure { earlier, failed, later } =
                queued.blame(at_fault.record, error, &mut self.intake);
            batch.splice(at_fault.run..at_fault.run, [earlier, Some(failed), later].into_iter().flatten());
        } else if self.intake.handling.kind_of(&error) == Some(ErrorKind::Transient) {
            self.retry(batch, count, &error, transient_failures.saturating_add(1));
            return;
        } else {
            halve(&mut batch, count);

            let attempts = 0;
            let failure = failure(&batch[0], format!("{error:#}"), attempts);
            let message = "a batch could not be handled; splitting it";
            let why = &failure.why;
            log_failure!(self.intake.handling.log, warn, message, why, records = count, why);
            let is_retried = true;
            self.intake.handling.meter.failed(Cause::Error(&error), is_retried);
        }

        self.backlog.put_back(batch.into_iter());
    }

    /// Retries the whole batch after a backoff, and reports the first record of each partition as retried.
    fn retry(
        &mut self,
        mut batch: Vec<QueuedRun>,
        count: usize,
        error: &HandlerError,
        transient_failures: u32,
    ) {
        for queued in &mut batch {
            queued.limit = count;
            queued.transient_failures = transient_failures;
        }

        let why = format!("in a batch of {count} records: {error:#}");
        let failure = failure(&batch[0], why, transient_failures);

        // The policy reports the batch's first record, so only the other partitions are left.
        let mut partitions = BTreeSet::new();
        for (index, queued) in batch.iter().enumerate() {
            let is_first_of_partition = partitions.insert(queued.partition());
            if is_first_of_partition && index > 0 {
                queued.run.claim.problems.set_retry(
                    queued.run.range().start,
                    transient_failures,
                    &failure.why,
                );
            }
        }

        let mut no_records_to_give_up = Vec::new;
        let outcome = self.intake.policy.execute(
            failure,
            Cause::Error(error),
            &mut Marks::default(),
            &mut no_records_to_give_up,
        );
        let FailureOutcome::RetryAfter(delay) = outcome else {
            self.backlog.put_back(batch.into_iter());
            return self.forget_ended();
        };

        for queued in &mut batch {
            queued.attempts.begin_backoff(delay);
        }
        let claim = Arc::clone(&batch[0].run.claim);
        let round = batch[0].run.origin.round;
        self.backlog.put_back(batch.into_iter());

        // A drain does not wait for a backoff.
        self.forget_ended();
        self.back_off(delay, claim, round);
    }

    /// Delays the next batch. If each batch has one partition, only that of `claim` waits.
    pub(super) fn back_off(&mut self, delay: Duration, claim: Arc<OwnedPartition>, round: Round) {
        if self.is_of_one_partition {
            self.block_until(Arc::clone(&claim), async move {
                let _ = timeout(delay, claim.gate.round_ended(round)).await;
            });
        } else {
            self.delay = Some(Box::pin(sleep(delay)));
        }
    }

    /// Drops the queued records whose rounds have ended, which a drain would otherwise deliver.
    pub(in super::super) fn forget_ended(&mut self) {
        for ended in &self.backlog.take_ended() {
            self.intake.forget(ended.run.extent());
        }
    }

    /// Applies the policy to a record that is alone. See [`Intake::failed`].
    pub(in super::super) fn record_failed(
        &mut self,
        alone: &mut QueuedRun,
        error: Option<&HandlerError>,
    ) -> Option<Awaited> {
        if error.is_some_and(HandlerError::is::<Detached>) {
            self.remember_limits(alone);
        }
        self.intake.failed(&alone.run.record(0), alone.run.extent(), &mut alone.attempts, error)
    }

    /// Keeps the limits of failed batches while the stream waits for a new actor, which fetches the records
    /// again. Otherwise a record that ends each actor would return in a full batch each time.
    fn remember_limits(&mut self, alone: &QueuedRun) {
        self.intake.known_failures.clean();

        for queued in self.backlog.runs().chain([alone]) {
            for known in queued.for_next_instance(None) {
                self.intake.known_failures.note(known);
            }
        }
    }

    /// Ends the handling of a record that is alone.
    pub(in super::super) fn retire(&mut self, alone: &QueuedRun) {
        self.intake.forget(alone.run.extent());
        self.unblock(alone);
    }

    fn unblock(&mut self, queued: &QueuedRun) {
        self.backlog.unblock(queued.partition());

        // A drain does not wait for the backoff of other partitions.
        if self.delay.is_some() && queued.run.claim.gate.is_draining() {
            self.delay = None;
        }
    }

    /// Leaves the failures to the next handler instance. A batch that may have ended this one is split. A
    /// single record becomes a suspect instead, unless it is known as the cause.
    pub(in super::super) fn close(&mut self, cancelled: &[Cancelled<Work>]) {
        let waiting = self.backlog.runs().chain(self.ready.iter().map(Box::as_ref));
        let mut failed: Vec<_> = waiting.flat_map(|queued| queued.for_next_instance(None)).collect();

        for Cancelled { records: work, blame } in cancelled {
            let runs = work.runs();
            let count: usize = runs.iter().map(QueuedRun::len).sum();

            if count == 1 {
                let record = CalledRecord::at(&runs[0].run.claim, runs[0].run.range().start);
                self.intake.handling.isolation.note_cancelled(&record, *blame);
            }

            let is_fatal = match blame {
                Blame::Cause => true,
                Blame::Suspect | Blame::IndirectSuspect => count > 1,
                Blame::Interrupted | Blame::InterruptedAgain | Blame::NotCause => false,
            };
            let fatal_batch = is_fatal.then_some(count);
            failed.extend(runs.iter().flat_map(|queued| queued.for_next_instance(fatal_batch)));
        }

        self.intake.close(failed);
    }
}

/// Limits the records of a failed batch, which has `count` of them, to batches of half that size.
fn halve(batch: &mut [QueuedRun], count: usize) {
    for queued in batch {
        queued.limit = count.div_ceil(2);
    }
}

/// The record that `error` names, or the only one of a batch whose `count` of records is 1.
fn record_at_fault(batch: &[QueuedRun], count: usize, error: &HandlerError) -> Option<RecordIndex> {
    batch.iter().enumerate().find_map(|(run, queued)| {
        let partition = queued.partition();
        let named = error.named_offset(partition).or_else(|| error.undecodable_offset(partition));

        let record = queued.run.offsets().position(|offset| count == 1 || named == Some(offset))?;
        Some(RecordIndex { run, record })
    })
}

/// The failure of a batch, under the first record of its `first` run.
fn failure(first: &QueuedRun, why: String, attempts: u32) -> Failure {
    Failure { partition: Arc::clone(&first.run.claim), offset: first.run.range().start, why, attempts }
}
