//! Forms batches, and settles or splits them.
//!
//! A failed batch returns to the front of the backlog, and its records are limited to batches of half that size. A record
//! whose limit is 1 is handled *alone*, and meets the failure policy. The later records of its partition wait for it.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};
use std::time::Duration;

use kafka_troupe_proto::group::Gather;
use tokio::time::{Instant, sleep};

use super::backlog::{Backlog, Blocker};
use super::piece::Piece;
use crate::actors::stream_queue::Failure;
use crate::actors::stream_queue::delivery::factory::DriverParts;
use crate::actors::stream_queue::delivery::gate_guard::{Delay, while_fenced};
use crate::actors::stream_queue::delivery::in_flight::{Awaited, Intake, Memory, Part, Run, Size};
use crate::actors::stream_queue::failure::policy::{Cause, FailureOutcome, Marks};
use crate::base::failure_log::log_failure;
use crate::data::record::{ErrorKind, HandlerError, HandlerResult};
use crate::data::registry::Gate;

/// A longer wait could overflow the clock.
const LONGEST_WAIT: Duration = Duration::from_secs(365 * 86_400);

/// The records of a call or a wait.
pub(super) enum Work {
    Batch(Vec<Piece>),
    Alone(Box<Piece>),
}

/// The decoded records of the batch that is being formed.
pub(super) trait Decoded {
    fn len(&self) -> usize;
    /// Appends the records of a run, up to the first that cannot be decoded.
    fn extend(&mut self, run: &Run) -> HandlerResult;
    fn remove(&mut self, records: std::ops::Range<usize>);
}

pub(super) struct Batches {
    pub(super) intake: Intake,
    pub(super) limits: Gather,
    /// The records that are handled alone as soon as the handler has room.
    pub(super) ready: VecDeque<Box<Piece>>,
    backlog: Backlog,
    /// The backoff after a transient error, or the wait for the lease.
    delay: Option<Delay>,
}

impl Batches {
    pub(super) fn new(parts: DriverParts, limits: Gather) -> Self {
        let backlog =
            Backlog::new(limits, Memory::new(Arc::clone(&parts.credit), Arc::clone(&parts.registry)));
        Self { intake: Intake::new(parts), limits, ready: VecDeque::new(), backlog, delay: None }
    }

    /// Takes one step towards the stream's next run. Pending while the next batch is full or no record has arrived.
    pub(super) fn poll_read(&mut self, task: &mut Task<'_>) -> Poll<()> {
        if self.backlog.room().is_none() {
            return Poll::Pending;
        }
        let Some((claim, _)) = self.intake.turn() else {
            ready!(self.intake.poll_turn(task));
            self.intake.turn().inspect(|(claim, origin)| self.backlog.watch(claim, origin.round));
            return Poll::Ready(());
        };
        let Some(mut room) = self.backlog.room_for(&claim.topic_partition) else {
            let partition = claim.topic_partition.clone();
            self.backlog.suspend(&partition, self.intake.suspend_turn());
            return Poll::Ready(());
        };
        if self.intake.known.has_undelivered(claim) {
            room.records = 1;
        }
        if ready!(self.intake.poll_gate(task))
            && let Some(run) = self.intake.read(room)
            && self.intake.claims.take(run.extent(), run.range().end, true)
        {
            let known = self.intake.known.take_at(&run.claim, run.range().start);
            let mut piece = Piece::new(run, Instant::now() + self.limits.longest_wait().min(LONGEST_WAIT));
            known.inspect(|known| piece.inherit(known));
            self.backlog.push(piece);
        }
        Poll::Ready(())
    }

    /// Ready when the next batch may be formed.
    pub(super) fn poll_due(&mut self, task: &mut Task<'_>) -> Poll<()> {
        if !self.backlog.poll_ends(task)
            && let Some(delay) = &mut self.delay
        {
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
    pub(super) fn form(&mut self, decoded: &mut dyn Decoded) -> Vec<Piece> {
        let cut = self.cut(decoded);
        let batch = self.open(cut, decoded);
        if self.blocks_partitions() {
            self.backlog.block(&batch, Blocker::Batch);
        }
        batch
    }

    fn blocks_partitions(&self) -> bool {
        self.limits.most_in_flight() > 1 && !self.limits.allows_reordering()
    }

    /// Whether the records must wait for the letter of an earlier one that was not delivered, such as an operator's letter.
    pub(super) fn is_behind_letter(&self, piece: &Piece) -> bool {
        !self.limits.allows_reordering()
            && piece.run.claim.positions.is_behind_letter(piece.run.range().start)
    }

    /// A batch ends before a record that must be alone, which becomes ready if it is the first.
    fn cut(&mut self, decoded: &mut dyn Decoded) -> Vec<Piece> {
        let (mut batch, mut most, mut size) = (Vec::new(), self.backlog.batches(1), Size::default());
        while let Some(mut piece) = self.backlog.pop() {
            let limit = if self.is_behind_letter(&piece) { 1 } else { piece.limit };
            most.records = most.records.min(limit).min(piece.run.claim.credit.unit_limit.records());
            let fitting = most.after(size).map_or(0, |room| piece.run.fitting(room));
            if fitting == 0 && !batch.is_empty() {
                self.backlog.push_front(piece);
                break;
            }
            if let Some(rest) = piece.split_off(fitting.max(1), &mut self.intake) {
                self.backlog.push_front(rest);
            }
            if limit == 1 {
                self.backlog.block(std::slice::from_ref(&piece), Blocker::Record);
                self.ready.push_back(Box::new(piece));
                break;
            }
            if let Err(error) = decoded.extend(&piece.run) {
                let [earlier, failed, later] =
                    piece.blame(decoded.len() - size.records, error, &mut self.intake);
                later.into_iter().for_each(|later| self.backlog.push_front(later));
                self.backlog.put_back(failed.into_iter());
                batch.extend(earlier);
                break;
            }
            size += piece.run.size();
            batch.push(piece);
        }
        batch
    }

    /// Checks the gates just before the call (INV-1), and keeps the records that may be delivered.
    fn open(&mut self, cut: Vec<Piece>, decoded: &mut dyn Decoded) -> Vec<Piece> {
        let (mut batch, mut length, mut cut) = (Vec::with_capacity(cut.len()), 0, cut.into_iter());
        while let Some(piece) = cut.next() {
            match self.intake.claims.open(piece.run.extent(), true) {
                Gate::Open => {
                    length += piece.len();
                    batch.push(piece);
                }
                Gate::Halted | Gate::Closed => {
                    decoded.remove(length..length + piece.len());
                    self.intake.forget(piece.run.extent());
                }
                Gate::Fenced => {
                    let (claim, round) = (Arc::clone(&piece.run.claim), piece.run.origin.round);
                    self.delay = Some(Box::pin(async move {
                        // each further attempt would decode the batch again
                        while claim.gate.check(round) == Gate::Fenced {
                            while_fenced(&claim).await;
                        }
                    }));
                    decoded.remove(length..decoded.len());
                    self.backlog.put_back(std::iter::once(piece).chain(cut.by_ref()));
                }
            }
        }
        batch
    }

    /// Releases or discards what the handler has emitted for these records, and acknowledges them after a success.
    pub(super) fn end_attempt(&mut self, pieces: &mut [Piece], has_succeeded: bool) {
        // before any acknowledgement, because the output of one record may summarise the earlier ones
        for Piece { run, .. } in &mut *pieces {
            self.intake.claims.answered(run.extent());
            if has_succeeded {
                run.claim.positions.succeed(run.range());
            } else {
                run.claim.positions.progress(|it| it.fail(run.range()));
                run.renew();
            }
        }
        // the first piece acknowledges all of its partition's, so that no transaction ends among them
        for Piece { run, attempts, outages, .. } in pieces.iter().rev().filter(|_| has_succeeded) {
            self.intake.finish(run.extent(), run.payload_bytes());
            if attempts.failures > 0 || *outages > 0 {
                run.claim.problems.clear_retry(run.range().start);
            }
        }
    }

    pub(super) fn answered(&mut self, mut batch: Vec<Piece>, result: HandlerResult) {
        self.end_attempt(&mut batch, result.is_ok());
        if self.blocks_partitions() {
            batch.iter().for_each(|piece| self.unblock(piece));
        }
        match result {
            Ok(()) => batch.iter().for_each(|piece| self.intake.forget(piece.run.extent())),
            Err(error) => self.failed(batch, error),
        }
    }

    /// Returns the records to the backlog, with the limits of their next batches.
    #[cold]
    fn failed(&mut self, mut batch: Vec<Piece>, error: HandlerError) {
        let count: usize = batch.iter().map(Piece::len).sum();
        let outages =
            batch.iter_mut().map(|piece| std::mem::take(&mut piece.outages)).max().unwrap_or_default();
        let at_fault = batch.iter().enumerate().find_map(|(at, piece)| {
            let named =
                error.named_offset(piece.partition()).or_else(|| error.undecodable_offset(piece.partition()));
            Some((at, piece.run.offsets().position(|offset| count == 1 || named == Some(offset))?))
        });
        if let Some((at, index)) = at_fault {
            let parts = batch.remove(at).blame(index, error, &mut self.intake);
            batch.splice(at..at, parts.into_iter().flatten());
        } else if self.intake.handling.kind_of(&error) == Some(ErrorKind::Transient) {
            return self.retry(batch, count, &error, outages.saturating_add(1));
        } else {
            batch.iter_mut().for_each(|piece| piece.limit = count.div_ceil(2));
            let failure = failure(&batch[0], format!("{error:#}"), 0);
            let (message, why) = ("a batch could not be handled; splitting it", &failure.why);
            log_failure!(self.intake.handling.log, warn, message, why, records = count, why);
            self.intake.handling.meter.failed(Cause::Error(&error), true);
        }
        self.backlog.put_back(batch.into_iter());
    }

    /// Retries the whole batch after a backoff, and reports the first record of each partition as retried.
    fn retry(&mut self, mut batch: Vec<Piece>, count: usize, error: &HandlerError, outages: u32) {
        batch.iter_mut().for_each(|piece| (piece.limit, piece.outages) = (count, outages));
        let failure = failure(&batch[0], format!("in a batch of {count} records: {error:#}"), outages);
        let mut partitions = BTreeSet::new();
        for first in batch.iter().filter(|piece| partitions.insert(piece.partition())).skip(1) {
            first.run.claim.problems.set_retry(first.run.range().start, outages, &failure.why);
        }
        let verdict =
            self.intake.policy.execute(failure, Cause::Error(error), &mut Marks::default(), &mut Vec::new);
        if let FailureOutcome::RetryAfter(delay) = verdict {
            self.delay = Some(Box::pin(sleep(delay)));
        }
        self.backlog.put_back(batch.into_iter());
        // a drain does not wait for a backoff
        self.backlog.take_ended().iter().for_each(|piece| self.intake.forget(piece.run.extent()));
    }

    /// Applies the policy to a record that is alone. See [`Intake::failed`].
    pub(super) fn record_failed(
        &mut self,
        piece: &mut Piece,
        error: Option<&HandlerError>,
    ) -> Option<Awaited> {
        self.intake.failed(&piece.run.record(0), piece.run.extent(), &mut piece.attempts, error)
    }

    /// Ends the handling of a record that is alone.
    pub(super) fn retire(&mut self, piece: &Piece) {
        self.intake.forget(piece.run.extent());
        self.unblock(piece);
    }

    fn unblock(&mut self, piece: &Piece) {
        self.backlog.unblock(piece.partition());
        // a drain does not wait for the backoff of other partitions
        self.delay.take_if(|_| piece.run.claim.gate.is_draining());
    }

    /// Leaves the failures to the next handler instance. A batch that may have ended this one is split, but a single record
    /// is blamed only if no other call can be the cause.
    pub(super) fn close(&mut self, cancelled: &[(Work, Part)]) {
        let waiting = self.backlog.pieces().chain(self.ready.iter().map(Box::as_ref));
        let mut failed: Vec<_> = waiting.flat_map(|piece| piece.bequeath(None)).collect();
        let suspects = cancelled.iter().filter(|(_, part)| *part == Part::Suspect).count();
        for (work, part) in cancelled {
            let pieces = match work {
                Work::Batch(pieces) => &pieces[..],
                Work::Alone(piece) => std::slice::from_ref(&**piece),
            };
            let count: usize = pieces.iter().map(Piece::len).sum();
            let is_only_batch = suspects == 1 && matches!(work, Work::Batch(_));
            let is_fatal = *part == Part::Cause || (*part == Part::Suspect && (count > 1 || is_only_batch));
            failed.extend(pieces.iter().flat_map(|piece| piece.bequeath(is_fatal.then_some(count))));
        }
        self.intake.close(failed);
    }
}

fn failure(piece: &Piece, why: String, attempts: u32) -> Failure {
    Failure { partition: Arc::clone(&piece.run.claim), offset: piece.run.range().start, why, attempts }
}
