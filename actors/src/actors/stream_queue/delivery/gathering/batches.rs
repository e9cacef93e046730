//! Forms batches, and settles or splits them.
//!
//! A failed batch returns to the front of the backlog, and its records are limited to batches of half that
//! size. A record whose limit is 1 is handled *alone*, and meets the failure policy. The later records of its
//! partition wait for it.
//!
//! For example, record 2 makes the batch of 0 to 7 fail. Then 0 to 3 fail, 0 and 1 succeed, and 2 and 3 fail.
//! Record 2 is now alone, and 3 to 7 wait until it has succeeded or is given up.
//!
//! A batch of one partition is formed in the same way, from what one turn of that partition has read.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use kafka_troupe_proto::group::Gather;
use tokio::time::{Instant, sleep, timeout};

use super::backlog::{Backlog, BlockedBy};
use super::queued_run::{QueuedRun, SplitAtFailure};
use crate::actors::stream_queue::delivery::in_flight::{
    Awaited, Cancelled, Intake, Memory, OnDrain, RecordRun, Size, letters_before,
};
use crate::actors::stream_queue::delivery::parts::DriverParts;
use crate::actors::stream_queue::errors::cause::{Cause, Postponed};
use crate::actors::stream_queue::failure::policy::{FailureOutcome, Marks};
use crate::actors::stream_queue::shared_actor::blame::Blame;
use crate::actors::stream_queue::shared_actor::suspects::CalledRecord;
use crate::actors::stream_queue::turns::gate_guard::{Delay, while_fenced};
use crate::actors::stream_queue::{Failure, Mode};
use crate::base::failure_log::log_failure;
use crate::data::record::{Detached, ErrorKind, HandlerError, HandlerResult};
use crate::data::registry::{CallId, Gate, OwnedPartition};

/// A longer wait could overflow the clock.
const LONGEST_WAIT: Duration = Duration::from_secs(365 * 86_400);

/// How long a gathered batch waits for its letters. After that, only their own partitions wait.
const LONGEST_LETTER_WAIT: Duration = Duration::from_secs(1);

/// The records of a call or a wait.
pub(super) enum Work {
    Batch(Vec<QueuedRun>),
    Alone(Box<QueuedRun>),
}

impl Work {
    pub(super) fn runs(&self) -> &[QueuedRun] {
        match self {
            Self::Batch(runs) => runs,
            Self::Alone(alone) => std::slice::from_ref(&**alone),
        }
    }
}

/// The decoded records of the batch that is being formed.
pub(super) trait Decoded {
    fn len(&self) -> usize;
    /// Appends the records of a run, up to the first that cannot be decoded.
    fn extend(&mut self, run: &RecordRun) -> HandlerResult;
    fn remove(&mut self, records: std::ops::Range<usize>);
}

/// The decoded runs of the next batch, whose gates are not checked yet.
struct Candidates {
    runs: Vec<QueuedRun>,
    /// The claims whose undecodable records have just got letters, for which the batch must wait.
    with_letters: Vec<Arc<OwnedPartition>>,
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
    /// Each batch has one partition.
    is_of_one_partition: bool,
    /// What the next batch waits for: the lease, or if it is gathered, a backoff or its letters.
    delay: Option<Delay>,
    /// What single partitions wait for, while they are blocked and the others continue.
    waits: FuturesUnordered<LocalBoxFuture<'static, Arc<OwnedPartition>>>,
}

impl Batches {
    pub(super) fn new(parts: DriverParts, limits: Gather) -> Self {
        let memory = Memory::new(Arc::clone(&parts.credit), Arc::clone(&parts.registry));
        let backlog = Backlog::new(limits, memory);
        let is_of_one_partition = parts.handling.mode == Mode::Batches;

        Self {
            intake: Intake::new(parts),
            limits,
            ready: VecDeque::new(),
            backlog,
            is_of_one_partition,
            delay: None,
            waits: FuturesUnordered::new(),
        }
    }

    /// Whether records may be read. `has_place` says that the handler can take another batch.
    ///
    /// A batch of one partition is read just before its call, and ends with its turn. If the stream read
    /// ahead, a drain would wait for one further call for each partition that has been read.
    pub(super) fn may_read(&self, has_place: bool) -> bool {
        if !self.is_of_one_partition {
            return true;
        }
        has_place && (self.backlog.is_empty() || self.intake.turn().is_some())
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

    /// Lets the partitions continue whose waits are over.
    pub(super) fn poll_waits(&mut self, task: &mut Task<'_>) {
        while !self.waits.is_empty()
            && let Poll::Ready(Some(claim)) = self.waits.poll_next_unpin(task)
        {
            self.backlog.unblock(&claim.topic_partition);
        }
    }

    /// Keeps the records of a partition out of batches until `event`.
    fn block_until(&mut self, claim: Arc<OwnedPartition>, event: impl Future<Output = ()> + 'static) {
        self.backlog.block([&claim.topic_partition], BlockedBy::Record);
        self.waits.push(Box::pin(async move {
            event.await;
            claim
        }));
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
        let Candidates { runs, with_letters } = self.take_and_decode(decoded);
        if !with_letters.is_empty() {
            decoded.remove(0..decoded.len());
            self.wait_for_letters(runs, with_letters);
            return Vec::new();
        }

        let batch = self.open_gates(runs, decoded);

        if self.blocks_partitions() {
            self.backlog.block(batch.iter().map(QueuedRun::partition), BlockedBy::Batch);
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
    ///
    /// An undecodable record that the policy gives up at once does not end the batch.
    fn take_and_decode(&mut self, decoded: &mut dyn Decoded) -> Candidates {
        let mut batch: Vec<QueuedRun> = Vec::new();
        let mut with_letters: Vec<Arc<OwnedPartition>> = Vec::new();
        let mut first_origin = None;
        let mut max_size = self.backlog.size_of_batches(1);
        let mut size = Size::default();

        while let Some(mut queued) = self.backlog.pop() {
            let origin = queued.run.origin;
            if self.is_of_one_partition && *first_origin.get_or_insert(origin) != origin {
                self.backlog.push_front(queued);
                break;
            }

            // The limit of any run applies to the whole batch.
            let awaits_letters = with_letters.iter().any(|claim| Arc::ptr_eq(claim, &queued.run.claim));
            let limit = if self.is_behind_letter(&queued) && !awaits_letters { 1 } else { queued.limit };
            // After a batch has outlasted its transaction, the stream forms shorter ones for a while.
            let unit_limit = queued.run.claim.credit.unit_limit.records();
            max_size.records = max_size.records.min(limit).min(unit_limit);

            let fitting = max_size.after(size).map_or(0, |room| queued.run.fitting(room));
            let must_wait_first = limit == 1 && !with_letters.is_empty();
            if (fitting == 0 && !batch.is_empty()) || must_wait_first {
                self.backlog.push_front(queued);
                break;
            }

            // An empty batch takes one record of any size.
            if let Some(rest) = queued.split_off(fitting.max(1), &mut self.intake) {
                self.backlog.push_front(rest);
            }

            if limit == 1 {
                self.backlog.block([queued.partition()], BlockedBy::Record);
                self.ready.push_back(Box::new(queued));
                break;
            }

            if let Err(error) = decoded.extend(&queued.run) {
                let undecodable = decoded.len() - size.records;
                let SplitAtFailure { earlier, mut failed, later } =
                    queued.blame(undecodable, error, &mut self.intake);

                if let Some(later) = later {
                    self.backlog.push_front(later);
                }
                if let Some(earlier) = earlier {
                    size += earlier.run.size();
                    batch.push(earlier);
                }

                let is_given_up = self.give_up_at_once(&mut failed);
                if !is_given_up {
                    self.backlog.put_back(std::iter::once(failed));
                    break;
                }

                let claim = failed.run.claim;
                if !awaits_letters
                    && !self.limits.allows_reordering()
                    && claim.positions.is_behind_letter(i64::MAX)
                {
                    with_letters.push(claim);
                }
                continue;
            }

            size += queued.run.size();
            batch.push(queued);
        }
        Candidates { runs: batch, with_letters }
    }

    /// Applies the policy to an undecodable record before the earlier ones are handled, if that only gives it
    /// up. Returns `false` if the record must be handled alone instead.
    #[cold]
    fn give_up_at_once(&mut self, failed: &mut QueuedRun) -> bool {
        let record = failed.run.record(0);
        let extent = failed.run.extent();
        if !failed.error.as_ref().is_some_and(|error| self.intake.policy.can_leave_out(&record, error)) {
            return false;
        }

        let gate = self.intake.claims.open(extent, OnDrain::Deliver);
        if gate != Gate::Open {
            return false;
        }

        let error = failed.error.take();
        let has_succeeded = false;
        self.end_attempt(std::slice::from_mut(failed), has_succeeded);

        let is_retried = matches!(self.record_failed(failed, error.as_ref()), Some(Awaited::Time(_)));
        if !is_retried {
            self.intake.forget(extent);
        }
        !is_retried
    }

    /// Returns a batch to the backlog until the letters of these claims are safe. It is then decoded again.
    ///
    /// For example, the records 3 and 6 of 0 to 9 are dead-lettered. The handler may store the offset 10 with
    /// the others, after which nothing would bring back a letter that a crash has lost.
    #[cold]
    fn wait_for_letters(&mut self, mut batch: Vec<QueuedRun>, claims: Vec<Arc<OwnedPartition>>) {
        // Further records might need further letters, and so another wait.
        let count = batch.iter().map(QueuedRun::len).sum();
        for queued in &mut batch {
            queued.limit = queued.limit.min(count);
        }
        self.backlog.put_back(batch.into_iter());

        if self.is_of_one_partition {
            for claim in claims {
                self.block_until(Arc::clone(&claim), letters_before(claim, i64::MAX));
            }
            return;
        }

        let all_letters = async move {
            for claim in claims {
                letters_before(claim, i64::MAX).await;
            }
        };
        self.delay = Some(Box::pin(async move {
            // A record that is still behind a letter is then handled alone.
            let _ = timeout(LONGEST_LETTER_WAIT, all_letters).await;
        }));
    }

    /// Checks the gates just before the call (INV-1), and keeps the records that may be delivered.
    fn open_gates(&mut self, candidates: Vec<QueuedRun>, decoded: &mut dyn Decoded) -> Vec<QueuedRun> {
        let mut batch = Vec::with_capacity(candidates.len());
        // The records of `batch`, which are the first ones of `decoded`.
        let mut length = 0;

        let mut candidates = candidates.into_iter();
        while let Some(queued) = candidates.next() {
            // A drain does not wait for one retry in each of its partitions.
            let is_retry_of_partition = self.is_of_one_partition && queued.transient_failures > 0;
            let on_drain = if is_retry_of_partition { OnDrain::Drop } else { OnDrain::Deliver };

            match self.intake.claims.open(queued.run.extent(), on_drain) {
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
        self.intake.handling.doubt.call_succeeded();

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
        let claim = Arc::clone(&batch[0].run.claim);
        let round = batch[0].run.origin.round;
        self.backlog.put_back(batch.into_iter());

        // A drain does not wait for a backoff.
        for ended in &self.backlog.take_ended() {
            self.intake.forget(ended.run.extent());
        }

        let FailureOutcome::RetryAfter(delay) = outcome else { return };
        if self.is_of_one_partition {
            self.block_until(Arc::clone(&claim), async move {
                let _ = timeout(delay, claim.gate.round_ended(round)).await;
            });
        } else {
            self.delay = Some(Box::pin(sleep(delay)));
        }
    }

    /// Applies the policy to a record that is alone. See [`Intake::failed`].
    pub(super) fn record_failed(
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
