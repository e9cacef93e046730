//! Forms batches, and settles or splits them.
//!
//! A failed batch returns to the front of the backlog, and its records are limited to batches of half that
//! size. A record whose limit is 1 is handled *alone*, and meets the failure policy. The later records of its
//! partition wait for it.
//!
//! For example, record 2 makes the batch of 0 to 7 fail. Then 0 to 3 fail, 0 and 1 succeed, and 2 and 3 fail.
//! Record 2 is now alone, and 3 to 7 wait until it has succeeded or is given up.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};
use std::time::Duration;

use kafka_troupe_proto::group::Gather;
use tokio::time::{Instant, sleep};

use super::backlog::{Backlog, BlockedBy};
use super::queued_run::{QueuedRun, SplitAtFailure};
use crate::actors::stream_queue::Failure;
use crate::actors::stream_queue::delivery::in_flight::{
    Awaited, Cancelled, Intake, Memory, OnDrain, RecordRun, Size,
};
use crate::actors::stream_queue::delivery::parts::DriverParts;
use crate::actors::stream_queue::errors::cause::{Cause, Postponed};
use crate::actors::stream_queue::failure::policy::{FailureOutcome, Marks};
use crate::actors::stream_queue::shared_actor::blame::Blame;
use crate::actors::stream_queue::shared_actor::suspects::CalledRecord;
use crate::actors::stream_queue::turns::gate_guard::{Delay, while_fenced};
use crate::base::failure_log::log_failure;
use crate::data::record::{ErrorKind, HandlerError, HandlerResult};
use crate::data::registry::{CallId, Gate};

/// A longer wait could overflow the clock.
const LONGEST_WAIT: Duration = Duration::from_secs(365 * 86_400);

/// The records of a call or a wait.
pub(super) enum Work {
    Batch(Vec<QueuedRun>),
    Alone(Box<QueuedRun>),
}

/// The decoded records of the batch that is being formed.
pub(super) trait Decoded {
    fn len(&self) -> usize;
    /// Appends the records of a run, up to the first that cannot be decoded.
    fn extend(&mut self, run: &RecordRun) -> HandlerResult;
    fn remove(&mut self, records: std::ops::Range<usize>);
}

/// Where a record is in a batch.
struct RecordIndex {
    /// The index of its run.
    run: usize,
    /// Its index in that run.
    record: usize,
}

/// The records of a gathering driver that are not with the handler.
pub(super) struct Batches {
    pub(super) intake: Intake,
    pub(super) limits: Gather,
    /// The records that are handled alone as soon as the handler has room.
    pub(super) ready: VecDeque<Box<QueuedRun>>,
    backlog: Backlog,
    /// The backoff after a transient error, or the wait for the lease.
    delay: Option<Delay>,
}

impl Batches {
    pub(super) fn new(parts: DriverParts, limits: Gather) -> Self {
        let memory = Memory::new(Arc::clone(&parts.credit), Arc::clone(&parts.registry));
        let backlog = Backlog::new(limits, memory);
        Self { intake: Intake::new(parts), limits, ready: VecDeque::new(), backlog, delay: None }
    }

    /// Takes one step towards the stream's next run. Pending while the next batch is full or no record has
    /// arrived.
    pub(super) fn poll_read(&mut self, task: &mut Task<'_>) -> Poll<()> {
        if self.backlog.room().is_none() {
            return Poll::Pending;
        }

        let Some(turn) = self.intake.turn() else {
            ready!(self.intake.poll_turn(task));
            if let Some(turn) = self.intake.turn() {
                self.backlog.watch(turn.claim, turn.origin.round);
            }
            return Poll::Ready(());
        };

        let Some(mut room) = self.backlog.room_for(&turn.claim.topic_partition) else {
            let partition = turn.claim.topic_partition.clone();
            let wait = self.intake.suspend_turn();
            self.backlog.suspend(&partition, wait);
            return Poll::Ready(());
        };

        // A known failure is looked up by a run's first offset, so its record must have a run of its own.
        if self.intake.known_failures.has_undelivered(turn.claim) {
            room.records = 1;
        }

        let may_take = ready!(self.intake.poll_gate(task));
        if may_take && let Some(run) = self.intake.read(room) {
            self.enqueue(run);
        }
        Poll::Ready(())
    }

    /// Adds a run that was just read to the backlog, unless its round has ended.
    fn enqueue(&mut self, run: RecordRun) {
        let is_tracked = self.intake.claims.take(run.extent(), run.range().end, OnDrain::Deliver);
        if !is_tracked {
            return;
        }

        let known = self.intake.known_failures.take_at(&run.claim, run.range().start);
        let deadline = Instant::now() + self.limits.longest_wait().min(LONGEST_WAIT);
        let mut queued = QueuedRun::new(run, deadline);
        if let Some(known) = known {
            queued.inherit(&known);
        }

        self.backlog.push(queued);
    }

    /// Ready when the next batch may be formed.
    pub(super) fn poll_due(&mut self, task: &mut Task<'_>) -> Poll<()> {
        // The end of a round cuts the delay short, because a drain may be waiting.
        let has_round_ended = self.backlog.poll_ends(task);
        if !has_round_ended && let Some(delay) = &mut self.delay {
            ready!(delay.as_mut().poll(task));
        }
        self.delay = None;

        self.backlog.poll_due(task)
    }

    /// How many records the next batch has at most.
    pub(super) fn next_length(&self) -> usize {
        self.backlog.next_length()
    }

    /// Forms the next batch, which may turn out empty, and decodes its records into `decoded`.
    pub(super) fn form(&mut self, decoded: &mut dyn Decoded) -> Vec<QueuedRun> {
        let candidates = self.take_and_decode(decoded);
        let batch = self.open_gates(candidates, decoded);

        if self.blocks_partitions() {
            self.backlog.block(&batch, BlockedBy::Batch);
        }
        if self.limits.allows_reordering() {
            let call = CallId::unique();
            for QueuedRun { run, .. } in &batch {
                run.claim.enter_batch(call, run.range());
            }
        }
        batch
    }

    /// Whether a batch in flight must keep the later records of its partitions out of other batches.
    fn blocks_partitions(&self) -> bool {
        self.limits.most_in_flight() > 1 && !self.limits.allows_reordering()
    }

    /// Whether the records must wait for the letter of an earlier one that was not delivered, such as an
    /// operator's letter.
    pub(super) fn is_behind_letter(&self, queued: &QueuedRun) -> bool {
        !self.limits.allows_reordering()
            && queued.run.claim.positions.is_behind_letter(queued.run.range().start)
    }

    /// Takes the runs of the next batch from the backlog, and decodes them. The batch ends before a record
    /// that must be alone. If that record is the first, it becomes ready, and the batch is empty.
    fn take_and_decode(&mut self, decoded: &mut dyn Decoded) -> Vec<QueuedRun> {
        let mut batch = Vec::new();
        let mut max_size = self.backlog.size_of_batches(1);
        let mut size = Size::default();

        while let Some(mut queued) = self.backlog.pop() {
            // The limit of any run applies to the whole batch.
            let limit = if self.is_behind_letter(&queued) { 1 } else { queued.limit };
            // After a batch has outlasted its transaction, the stream forms shorter ones for a while.
            let unit_limit = queued.run.claim.credit.unit_limit.records();
            max_size.records = max_size.records.min(limit).min(unit_limit);

            let fitting = max_size.after(size).map_or(0, |room| queued.run.fitting(room));
            if fitting == 0 && !batch.is_empty() {
                self.backlog.push_front(queued);
                break;
            }

            // An empty batch takes one record of any size.
            if let Some(rest) = queued.split_off(fitting.max(1), &mut self.intake) {
                self.backlog.push_front(rest);
            }

            if limit == 1 {
                self.backlog.block(std::slice::from_ref(&queued), BlockedBy::Record);
                self.ready.push_back(Box::new(queued));
                break;
            }

            if let Err(error) = decoded.extend(&queued.run) {
                let undecodable = decoded.len() - size.records;
                let SplitAtFailure { earlier, failed, later } =
                    queued.blame(undecodable, error, &mut self.intake);

                if let Some(later) = later {
                    self.backlog.push_front(later);
                }
                self.backlog.put_back(std::iter::once(failed));
                batch.extend(earlier);
                break;
            }

            size += queued.run.size();
            batch.push(queued);
        }
        batch
    }

    /// Checks the gates just before the call (INV-1), and keeps the records that may be delivered.
    fn open_gates(&mut self, candidates: Vec<QueuedRun>, decoded: &mut dyn Decoded) -> Vec<QueuedRun> {
        let mut batch = Vec::with_capacity(candidates.len());
        // The records of `batch`, which are the first ones of `decoded`.
        let mut length = 0;

        let mut candidates = candidates.into_iter();
        while let Some(queued) = candidates.next() {
            match self.intake.claims.open(queued.run.extent(), OnDrain::Deliver) {
                Gate::Open => {
                    length += queued.len();
                    batch.push(queued);
                }
                Gate::Halted | Gate::Closed => {
                    decoded.remove(length..length + queued.len());
                    self.intake.forget(queued.run.extent());
                }
                Gate::Fenced => {
                    let claim = Arc::clone(&queued.run.claim);
                    let round = queued.run.origin.round;
                    self.delay = Some(Box::pin(async move {
                        // Wait until the lease is back, because each further attempt would decode the batch
                        // again.
                        while claim.gate.check(round) == Gate::Fenced {
                            while_fenced(&claim).await;
                        }
                    }));

                    decoded.remove(length..decoded.len());
                    self.backlog.put_back(std::iter::once(queued).chain(candidates.by_ref()));
                }
            }
        }
        batch
    }

    /// Releases or discards what the handler has emitted for these records, and acknowledges them after a
    /// success.
    pub(super) fn end_attempt(&mut self, runs: &mut [QueuedRun], has_succeeded: bool) {
        // All attempts end before any record is acknowledged. The output of record 9 may be the total of 0 to
        // 9, so it must hold commits back before they can pass record 0.
        for QueuedRun { run, .. } in &mut *runs {
            self.intake.claims.answered(run.extent());
            run.claim.leave_batch(run.range());
            if has_succeeded {
                run.claim.positions.succeed(run.range());
            } else {
                run.claim.positions.progress(|progress| progress.fail(run.range()));
                run.copy_for_next_attempt();
            }
        }

        if !has_succeeded {
            return;
        }
        self.intake.handling.doubt.call_succeeded();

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
    pub(super) fn answered(&mut self, mut batch: Vec<QueuedRun>, result: HandlerResult) {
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

        if let Some(at_fault) = record_at_fault(&batch, count, &error) {
            let queued = batch.remove(at_fault.run);
            let SplitAtFailure { earlier, failed, later } =
                queued.blame(at_fault.record, error, &mut self.intake);
            batch.splice(at_fault.run..at_fault.run, [earlier, Some(failed), later].into_iter().flatten());
        } else if self.intake.handling.kind_of(&error) == Some(ErrorKind::Transient) {
            self.retry(batch, count, &error, transient_failures.saturating_add(1));
            return;
        } else {
            for queued in &mut batch {
                queued.limit = count.div_ceil(2);
            }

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
        if let FailureOutcome::RetryAfter(delay) = outcome {
            self.delay = Some(Box::pin(sleep(delay)));
        }
        self.backlog.put_back(batch.into_iter());

        // A drain does not wait for a backoff.
        for ended in &self.backlog.take_ended() {
            self.intake.forget(ended.run.extent());
        }
    }

    /// Applies the policy to a record that is alone. See [`Intake::failed`].
    pub(super) fn record_failed(
        &mut self,
        alone: &mut QueuedRun,
        error: Option<&HandlerError>,
    ) -> Option<Awaited> {
        self.intake.failed(&alone.run.record(0), alone.run.extent(), &mut alone.attempts, error)
    }

    /// Ends the handling of a record that is alone.
    pub(super) fn retire(&mut self, alone: &QueuedRun) {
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
    pub(super) fn close(&mut self, cancelled: &[Cancelled<Work>]) {
        let waiting = self.backlog.runs().chain(self.ready.iter().map(Box::as_ref));
        let mut failed: Vec<_> = waiting.flat_map(|queued| queued.for_next_instance(None)).collect();

        for Cancelled { records: work, blame } in cancelled {
            let runs = match work {
                Work::Batch(runs) => &runs[..],
                Work::Alone(alone) => std::slice::from_ref(&**alone),
            };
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
