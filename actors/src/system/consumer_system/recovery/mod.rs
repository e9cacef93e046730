//! Replaces a partition's claim, so that the chunks, calls and receipts of the old claim have no further
//! effect.
//!
//! A seek, a skip, rejected output, an operator's action, an aborted transaction, a start offset, a lost
//! buffer and the restart of a stream all take the same steps:
//!
//! 1. **Close** the claim, so that no further record is delivered.
//! 2. **Drain** it: wait for the calls that are running, and for their output.
//! 3. **Copy** it to the position that the [`Reason`] calls for, and put the copy in the registry.
//! 4. **Restart** fetching and delivery under the copy.
//!
//! Two recoveries of one partition can overlap. The registry accepts only the first copy, and the other
//! recovery then begins again with that copy.

mod on_request;
mod rejections;
mod rewinding;
mod start_offsets;

use std::ops::Range;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;

use super::claiming::Claiming;
use crate::actors::offset_committer::{CommitError, CommitSeek, CommitSkip, CommitStart, SeekError};
use crate::actors::stream_queue::{Clear, Failure, Letter, TakenBack};
use crate::data::registry::{BlockingInput, HaltReason, OwnedPartition};
use on_request::Request;
pub use on_request::{ActionOutcome, SkipOutcome};
pub(super) use on_request::{CANCEL_TIMEOUT, NotGivenUp};

/// Why a claim is replaced.
#[derive(Clone)]
pub(super) enum Reason {
    /// Delivery continues at this offset, whatever holds up the partition.
    Seek(i64),
    /// Like `Seek`, unless the offset follows a record that holds up the partition. That record alone is then
    /// skipped.
    SeekOrSkip(i64),
    /// Like `Seek`, for the offset of `on_assigned` or a listener. It was decided for this claim, and not for
    /// a successor.
    Start(i64),
    /// With transactions: delivery goes back to this offset, but the committed one stays, and repeated output
    /// is dropped.
    Replay(i64),
    /// The application has lost the buffer with its acknowledged records from `offset` on. They are delivered
    /// again, except those that a seek has `passed`.
    LostBuffer { offset: i64, passed: Range<i64> },
    /// One record is not delivered again. All other unsettled records are.
    GiveUp(BlockingInput, GiveUpKind),
    /// The seek of a pulled stream has failed after it closed the claim. The unsettled records are delivered
    /// again.
    Redelivery,
    /// A transaction was aborted, and has closed the claim. Its records are delivered again.
    Abort,
    /// The claim's stream has panicked, and has dropped its handler.
    StreamRestart,
}

/// What becomes of a record that is given up.
#[derive(Clone)]
pub(super) enum GiveUpKind {
    /// The application or an operator skips it. The recovery logs and counts that.
    ManualSkip,
    /// Its dead letter is stored, or the failure policy skips it. The caller reports that.
    ReportedByCaller,
    /// The next transaction commits this dead letter in place of the record's output.
    LetterInTransaction(Arc<Letter>),
    /// An operator's dead letter. It takes part in a transaction if it can, and is otherwise written first.
    RequestedLetter(Arc<Letter>),
}

/// How a recovery has ended.
pub(super) enum Outcome {
    /// The claim is replaced as the reason asked.
    Done,
    /// The record has finished meanwhile, or was already given up.
    NotBlocking,
    /// The member no longer owns the partition. Except for a seek or a skip, another recovery may also have
    /// come first.
    NotOwned,
    /// The seek would have lost results, or was not committed. The partition continues at its old position.
    SeekFailed(SeekError),
}

/// The replacement of one claim.
pub(super) struct Recovery<'a> {
    claiming: &'a Claiming,
    claim: Arc<OwnedPartition>,
    reason: Reason,
    /// Set if the loop that pulls the partition has asked for this recovery.
    taken_back: Option<TakenBack>,
    /// Set if the application or an operator has asked to give up a record.
    request: Option<Request>,
}

impl<'a> Recovery<'a> {
    pub(super) fn new(claiming: &'a Claiming, claim: Arc<OwnedPartition>, reason: Reason) -> Self {
        Self { claiming, claim, reason, taken_back: None, request: None }
    }

    /// Makes the drain neither wait for the record that a pulled stream has taken back, nor acknowledge it. A
    /// loop that seeks still holds its last record, so the drain would wait for its own caller.
    pub(super) fn with_taken_back(self, taken_back: Option<TakenBack>) -> Self {
        Self { taken_back, ..self }
    }

    /// The first offset that the pulling loop has taken back from the current claim.
    fn held_from(&self) -> Option<i64> {
        let taken_back = self.taken_back.as_ref()?;
        Arc::ptr_eq(&taken_back.claim, &self.claim).then_some(taken_back.held_from)
    }

    /// Closes, drains, copies and restarts the claim.
    pub(super) async fn run(mut self) -> Outcome {
        self.take_steps().await
    }

    async fn take_steps(&mut self) -> Outcome {
        loop {
            self.turn_seek_into_skip();
            if matches!(&self.reason, Reason::GiveUp(record, _) if self.claim.has_given_up(record)) {
                return Outcome::NotBlocking;
            }

            self.close_and_drain().await;

            let replaced = self.replace().await;
            if let Some(outcome) = replaced {
                self.restart();
                return outcome;
            }

            // whoever has replaced the claim has also rewound it, or the caller decides again
            if !matches!(self.reason, Reason::Seek(_) | Reason::SeekOrSkip(_) | Reason::GiveUp(..)) {
                return Outcome::NotOwned;
            }
            if let Reason::GiveUp(record, _) = &mut self.reason {
                record.note_success_under(&self.claim);
            }
            match self.claiming.registry.get(self.partition()) {
                Some(successor) => self.claim = successor,
                None => return Outcome::NotOwned,
            }
        }
    }

    fn partition(&self) -> &TopicPartition {
        &self.claim.topic_partition
    }

    /// Turns a [`Reason::SeekOrSkip`] to just past a blocking input into a skip of that input.
    ///
    /// If record 10 holds up the partition, a seek to 11 must not drop the unfinished records 8 and 9.
    fn turn_seek_into_skip(&mut self) {
        let Reason::SeekOrSkip(offset) = self.reason else { return };

        if let Some(record) = self.claim.input_before(offset) {
            self.reason = Reason::GiveUp(record, GiveUpKind::ManualSkip);
        }
    }

    /// Ends the claim's deliveries, and waits for as much of its running work as the reason requires.
    async fn close_and_drain(&mut self) {
        let limit = self.drain_limit();

        match self.reason {
            Reason::StreamRestart => self.claim.gate.close(),
            Reason::Abort => {
                self.clear_queue();
                // a record must not be delivered again while its handler is still running
                self.claim.gate.drained(limit).await;
            }
            Reason::Seek(_)
            | Reason::SeekOrSkip(_)
            | Reason::Start(_)
            | Reason::Replay(_)
            | Reason::LostBuffer { .. }
            | Reason::GiveUp(..)
            | Reason::Redelivery => {
                let held_from = self.held_from();
                let is_seek =
                    matches!(self.reason, Reason::Seek(_) | Reason::SeekOrSkip(_) | Reason::Start(_));
                if is_seek && held_from.is_none() {
                    self.claim.require_finish();
                }

                self.claim.gate.begin_drain();
                self.clear_queue();

                let has_finished = match held_from {
                    Some(offset) => self.claim.drained_with_output_before(offset, limit).await,
                    None if is_seek => self.claim.drained_for_seek(limit).await,
                    None => self.claim.drained_with_output(limit).await,
                };

                // a call may have failed during the drain
                self.turn_seek_into_skip();
                self.pass_held_records().await;
                self.claim.gate.close();

                if !has_finished {
                    self.note_late_handler();
                    self.cancel_late_calls().await;
                }
            }
        }
    }

    /// Finishes the pulled records before a seek's target that the program still holds, because the seek
    /// commits that target. Their output must be stored first.
    ///
    /// A loop that holds 5 and 6 and retries 7 has not asked to pass anything. Its records stay open, so that
    /// seek fails, and all three are delivered again.
    async fn pass_held_records(&self) {
        let (Reason::Seek(target) | Reason::SeekOrSkip(target) | Reason::Start(target)) = self.reason else {
            return;
        };
        if self.held_from() == Some(target) {
            return;
        }

        let passed = self.claim.finish_held_before(target);
        if passed > 0 {
            self.claim.output_flushed(self.claiming.config.drain_timeout).await;
        }
    }

    /// Reports a call that has outlasted the drain. A seek to just past its record skips that record.
    fn note_late_handler(&mut self) {
        let unfinished = self.claim.positions.handled();

        if let Reason::SeekOrSkip(offset) = self.reason
            && offset == unfinished + 1
            && !self.claim.credit.has_lost_actor()
            && let Some(record) = self.claim.unacknowledged(unfinished)
        {
            self.reason = Reason::GiveUp(record, GiveUpKind::ManualSkip);
        }

        let partition = self.partition();
        if matches!(self.reason, Reason::GiveUp(..)) {
            tracing::warn!(
                %partition,
                why = "skip",
                "timed out waiting for the handler; giving up the record anyway"
            );
        } else {
            tracing::warn!(%partition, why = "seek", "timed out waiting for the handler; seeking anyway");
        }
    }

    /// Puts a copy of the closed claim in the registry. Returns `None` if the claim is no longer the current
    /// one.
    async fn replace(&self) -> Option<Outcome> {
        match &self.reason {
            Reason::Seek(offset) | Reason::SeekOrSkip(offset) | Reason::Start(offset) => {
                self.seek(self.claim.seek_target(*offset)).await
            }
            Reason::Replay(offset) => {
                let copy = self.claim.renewed();
                let old = copy.positions.acked();
                // nothing reads the copy yet, so the replay cannot be refused
                copy.replay(old, *offset);

                let partition = self.partition();
                tracing::info!(%partition, old, new = offset, why = "replay", "position set");
                self.install(copy, Outcome::Done)
            }
            Reason::LostBuffer { offset, passed } => {
                self.install(self.claim.redelivering(*offset, passed.clone()), Outcome::Done)
            }
            Reason::GiveUp(record, kind) => self.give_up(record, kind).await,
            Reason::Abort if self.claiming.is_stopping() => None,
            Reason::Abort => {
                let copy = self.claim.renewed();
                // the records before one that has stopped the partition must be delivered again too
                copy.gate.lift(&[HaltReason::Failed]);

                tracing::debug!(
                    partition = %self.partition(),
                    offset = copy.positions.acked(),
                    "rewinding after an abort"
                );
                self.install(copy, Outcome::Done)
            }
            Reason::StreamRestart | Reason::Redelivery => self.install(self.claim.renewed(), Outcome::Done),
        }
    }

    /// Returns `outcome` if the registry has accepted the copy.
    fn install(&self, copy: OwnedPartition, outcome: Outcome) -> Option<Outcome> {
        let is_installed = self.claiming.registry.renew(&self.claim, Arc::new(copy));
        is_installed.then_some(outcome)
    }

    /// Has the committer install a copy at `offset`. If that fails, a copy at the old position replaces the
    /// closed claim.
    async fn seek(&self, offset: i64) -> Option<Outcome> {
        let partition = self.partition().clone();
        let old = self.claim.positions.handled();

        let error = match self.check_that_no_result_is_lost(offset) {
            Err(error) => error,
            Ok(()) => {
                // the committer installs the copy, so that no commit of the old position can follow that of
                // the new one
                let seek = CommitSeek { claim: Arc::clone(&self.claim), offset };
                let reply = match self.reason {
                    Reason::Start(_) => self.claiming.committer.send(CommitStart(seek)).await,
                    _ => self.claiming.committer.send(seek).await,
                };

                match reply.unwrap_or(Err(CommitError::NotRunning)) {
                    Ok(Some(_)) => {
                        // forget which records were reported as holding up the partition
                        self.claiming.registry.named.forget(&partition);
                        tracing::info!(%partition, old, new = offset, why = "seek", "position set");
                        return Some(Outcome::Done);
                    }
                    Ok(None) => return None,
                    Err(source) => SeekError::NotStored { partition, offset, source },
                }
            }
        };

        // the seek has failed even if another recovery has replaced the claim meanwhile
        self.install(self.claim.renewed(), Outcome::Done);
        Some(Outcome::SeekFailed(error))
    }

    /// Fails if a seek to `offset` would pass handled records whose results are not stored.
    fn check_that_no_result_is_lost(&self, offset: i64) -> Result<(), SeekError> {
        let partition = self.partition().clone();
        let positions = &self.claim.positions;

        refuse_seek_behind_state(&self.claim, offset)?;

        // in this order, because a late handler may still advance both
        let handled = positions.handled();
        let first_deferred = positions.finished();

        if let Some(held) = positions.held_by_output().filter(|held| *held < offset) {
            let has_only_letters = positions.progress(|progress| progress.released().has_only_letters());
            let skips_only_letters = has_only_letters && offset >= handled;
            if !skips_only_letters && !positions.with(|outbox| outbox.is_input_rejected()) {
                return Err(SeekError::OutputNotStored { partition, offset: held });
            }

            let letters = positions.progress(|progress| progress.released().letters().len());
            tracing::warn!(
                %partition,
                from = held,
                letters,
                "the seek skips handled records whose output or letters are not stored"
            );
        }

        // Records 5 to 7 are open, and the loop retries 7. The commit of that seek would lose 5 and 6 in a
        // crash.
        if let Some(held_from) = self.held_from()
            && let Some(first_open) = positions.with(|outbox| outbox.first_open())
            && first_open.record < held_from.min(offset)
        {
            return Err(SeekError::NotAcknowledged { partition, offset: first_open.record });
        }

        if first_deferred < handled.min(offset) {
            return Err(SeekError::NotFlushed { partition, deferred: first_deferred });
        }

        Ok(())
    }

    /// Installs a copy that does not deliver `record` again.
    async fn give_up(&self, record: &BlockingInput, kind: &GiveUpKind) -> Option<Outcome> {
        let claim = &self.claim;
        if !claim.is_held_up_by(record) {
            return self.install(claim.renewed(), Outcome::NotBlocking);
        }

        match kind {
            GiveUpKind::RequestedLetter(letter) if !self.has_transaction_for(record) => {
                if !self.store_letter(letter).await {
                    return self.install(claim.renewed(), Outcome::NotBlocking);
                }
            }
            GiveUpKind::RequestedLetter(letter) | GiveUpKind::LetterInTransaction(letter) => {
                let letter = Arc::clone(letter);
                let copy = claim.renewed().replacing(
                    record,
                    Arc::new(move |claim| {
                        let _ = letter.stage(claim);
                    }),
                );
                return self.install(copy, Outcome::Done);
            }
            GiveUpKind::ManualSkip | GiveUpKind::ReportedByCaller => {}
        }

        // Record 10 is given up while 8 is unsettled. A commit of 11 would lose 8, so the copy starts at 8
        // and omits 10.
        let is_committed = self.commit_past(record).await;
        if !is_committed {
            let copy = claim.renewed().omitting(record);
            self.install(copy, Outcome::Done)?;
        }

        // keep the record among those that were lately reported as holding up the partition
        claim.remember_named(record.clone());
        if matches!(kind, GiveUpKind::ManualSkip) {
            self.report_skip(record);
        }

        Some(Outcome::Done)
    }

    /// Commits the offset after the record, if all earlier records are settled. Returns whether the committer
    /// has done that, and has installed the copy.
    async fn commit_past(&self, record: &BlockingInput) -> bool {
        if !self.claim.has_reached(record) {
            return false;
        }

        let skip = CommitSkip(Arc::clone(&self.claim), record.clone());
        let reply = self.claiming.committer.send(skip).await;
        matches!(reply, Ok(Ok(Some(_))))
    }

    fn report_skip(&self, record: &BlockingInput) {
        let BlockingInput { offsets, why, attempts, .. } = record.clone();
        let failure = Failure { partition: Arc::clone(&self.claim), offset: offsets.start, why, attempts };
        tracing::warn!(
            %failure,
            next = offsets.end,
            "the record is skipped by the application or an operator"
        );

        if let Some(stream) = self.claiming.stream_of(&self.claim) {
            let records = offsets.end.abs_diff(offsets.start);
            self.claiming.streams.report_of(&stream.name).count_skipped(records, failure);
        }
    }

    fn clear_queue(&self) {
        if let Some(stream) = self.claiming.stream_of(&self.claim) {
            stream.queue.do_send(Clear(vec![self.partition().clone()]));
        }
    }

    /// Starts the partition's current claim. This also resumes a stream that the failure policy has stopped.
    fn restart(&self) {
        let Some(copy) = self.claiming.registry.get(self.partition()) else { return };

        self.clear_queue();
        self.claiming.notify_halts(vec![Arc::clone(&copy)]);
        self.claiming.fetch_again(vec![copy]);
    }
}

/// Fails if a seek to `offset` would deliver records whose writes the claim's durable state already has.
pub(super) fn refuse_seek_behind_state(claim: &OwnedPartition, offset: i64) -> Result<(), SeekError> {
    let position = claim.positions.acked();

    // The state has the writes of records up to 100, but the log was restored and ends at 60. The records
    // that follow are new.
    let first_new = claim.problems.end_before(position).unwrap_or(position);

    if claim.has_state() && offset < first_new {
        return Err(SeekError::BehindState { partition: claim.topic_partition.clone(), position: first_new });
    }
    Ok(())
}
