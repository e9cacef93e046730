//! Takes the next batch from the backlog, decodes it, and checks its gates.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::Batches;
use crate::actors::stream_queue::delivery::gathering::backlog::BlockedBy;
use crate::actors::stream_queue::delivery::gathering::queued_run::{QueuedRun, SplitAtFailure};
use crate::actors::stream_queue::delivery::in_flight::{Awaited, OnDrain, RecordRun, Size, letters_before};
use crate::actors::stream_queue::turns::gate_guard::while_fenced;
use crate::data::record::HandlerResult;
use crate::data::registry::{CallId, Gate, OwnedPartition};

/// How long a gathered batch waits for its letters. After that, only their own partitions wait.
const LONGEST_LETTER_WAIT: Duration = Duration::from_secs(1);

/// The decoded records of the batch that is being formed.
pub(in super::super) trait Decoded {
    fn len(&self) -> usize;
    /// Appends the records of a run, up to the first that cannot be decoded.
    fn extend(&mut self, run: &RecordRun) -> HandlerResult;
    fn remove(&mut self, records: Range<usize>);
}

/// The decoded runs of the next batch, whose gates are not checked yet.
struct Candidates {
    runs: Vec<QueuedRun>,
    /// The claims whose undecodable records have just got letters, for which the batch must wait.
    with_letters: Vec<Arc<OwnedPartition>>,
}

impl Batches {
    /// How many records the next batch has at most.
    pub(in super::super) fn next_length(&self) -> usize {
        self.backlog.next_length()
    }

    /// Forms the next batch, which may turn out empty, and decodes its records into `decoded`.
    pub(in super::super) fn form(&mut self, decoded: &mut dyn Decoded) -> Vec<QueuedRun> {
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

    /// Whether the records must wait for the letter of an earlier one that was not delivered, such as an
    /// operator's letter.
    pub(in super::super) fn is_behind_letter(&self, queued: &QueuedRun) -> bool {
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
                queued.run.leave_chunk();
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
}
