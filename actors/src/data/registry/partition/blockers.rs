//! The records that logs and health name as holding up a partition, and how a claim gives one of them up.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::progress::Omission;
use kafka_troupe_proto::{OutputProblem, TopicPartition};
use tokio::time::Instant;

use super::outbox::Replacement;
use super::{HaltReason, OwnedPartition, Retried};
use crate::base::sync::lock;

/// How many records of a partition are remembered, and for how long.
const REMEMBERED: (usize, Duration) = (16, Duration::from_secs(600));

/// A record that holds up its partition.
#[derive(Clone, Debug)]
pub(crate) struct BlockingInput {
    /// The record's offset, or the offsets of an unreadable batch.
    pub(crate) offsets: Range<i64>,
    pub(crate) why: String,
    pub(crate) attempts: u32,
    epoch: Option<i32>,
    stage: Stage,
}

impl BlockingInput {
    /// Whether a transaction has already committed the record, which is delivered only to rebuild an actor's state.
    pub(crate) fn is_replayed(&self) -> bool {
        self.stage == Stage::Replay
    }
}

/// A record whose output a topic has rejected.
pub(crate) struct Rejection {
    pub(crate) blocker: BlockingInput,
    pub(crate) topic: Arc<str>,
    pub(crate) problem: OutputProblem,
    /// The output is the record's dead letter or retry.
    pub(crate) is_letter: bool,
}

/// Where a record has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Delivery,
    Replay,
    Output,
}

/// The records that a member has named lately. An abort or a rebalance can rewind a partition while an operator reads the
/// report, and a seek past the named record must then still lose no other.
#[derive(Default)]
pub(crate) struct Named(Mutex<HashMap<TopicPartition, VecDeque<(Instant, BlockingInput)>>>);

impl Named {
    pub(crate) fn forget(&self, partition: &TopicPartition) {
        lock(&self.0).remove(partition);
    }
}

impl OwnedPartition {
    /// Describes a record that cannot be read or handled.
    pub(crate) fn blocking_input(&self, offsets: Range<i64>, why: &str, attempts: u32) -> BlockingInput {
        let stage = if self.is_replayed(offsets.start) { Stage::Replay } else { Stage::Delivery };
        let epoch = self.evidence.epoch_before(offsets.start + 1);
        BlockingInput { offsets, why: why.to_owned(), attempts, epoch, stage }
    }

    /// Remembers that the log or the status names a record.
    pub(crate) fn name(&self, blocker: BlockingInput) {
        let Some(named) = self.named.get() else { return };
        let mut all = lock(&named.0);
        let named = all.entry(self.topic_partition.clone()).or_default();
        named.retain(|(at, it)| it.offsets != blocker.offsets && at.elapsed() < REMEMBERED.1);
        named.truncate(REMEMBERED.0 - 1);
        named.push_front((Instant::now(), blocker));
    }

    /// Notes a failed attempt at the output record with this number. Returns the error of a letter.
    pub(crate) fn output_failed(
        &self,
        number: u64,
        topic: &Arc<str>,
        problem: &OutputProblem,
    ) -> Option<String> {
        let error = self.positions.report(|it| it.failed(number, topic, problem));
        self.refused_output().into_iter().for_each(|it| self.name(it));
        error
    }

    fn blocking_input_of(&self, report: &Retried) -> BlockingInput {
        self.blocking_input(report.offset..report.offset + 1, &report.why, report.attempts)
    }

    fn refused_output(&self) -> Option<BlockingInput> {
        Some(BlockingInput {
            stage: Stage::Output,
            ..self.blocking_input_of(&self.positions.with(|it| it.refused())?)
        })
    }

    /// The unfinished records that the status names now, or that were named lately.
    pub(crate) fn blocking_inputs(&self) -> impl Iterator<Item = BlockingInput> {
        let stop = self.halts().into_iter().filter(|(reason, _)| *reason == HaltReason::Failed);
        let stop = stop
            .filter_map(|(_, it)| it.offset.map(|at| self.blocking_input(at..at + 1, &it.why, it.attempts)));
        let retries =
            self.problems.first_retry(self.positions.acked()).into_iter().chain(self.problems.first_wait());
        let named = self.named.get().and_then(|it| lock(&it.0).get(&self.topic_partition).cloned());
        let named =
            named.into_iter().flatten().filter(|(at, _)| at.elapsed() < REMEMBERED.1).map(|(_, it)| it);
        let all = self
            .refused_output()
            .into_iter()
            .chain(stop)
            .chain(retries.map(|it| self.blocking_input_of(&it)));
        all.chain(named).filter(|blocker| self.is_held_up_by(blocker) && !self.credit.has_lost_actor())
    }

    /// The record at `offset`, if the application has received it and has not acknowledged it.
    pub(crate) fn unacknowledged(&self, offset: i64) -> Option<BlockingInput> {
        let is_delivered = (0..self.positions.delivered()).contains(&offset);
        let blocker =
            is_delivered.then(|| self.blocking_input(offset..offset + 1, "it was not acknowledged", 0))?;
        self.is_unacknowledged(&blocker.offsets).then_some(blocker)
    }

    fn is_unacknowledged(&self, offsets: &Range<i64>) -> bool {
        self.positions.progress(|it| it.acked() < offsets.end || it.open_records().contains(&offsets.start))
    }

    /// Whether the record has not passed the stage at which it failed.
    pub(crate) fn is_held_up_by(&self, BlockingInput { offsets, stage, .. }: &BlockingInput) -> bool {
        match stage {
            Stage::Delivery => self.is_unacknowledged(offsets),
            Stage::Replay => true,
            Stage::Output => self.positions.settled() < offsets.end || self.has_refused_output(offsets),
        }
    }

    fn has_refused_output(&self, offsets: &Range<i64>) -> bool {
        self.refused_output().is_some_and(|it| it.offsets == *offsets)
    }

    /// Whether the record is given up or replaced by a dead letter, and has no letter that its topic refuses.
    pub(crate) fn has_given_up(&self, BlockingInput { offsets, .. }: &BlockingInput) -> bool {
        let is_replaced = self.positions.with(|it| it.replacements.contains_key(&offsets.start));
        (is_replaced || self.omits(offsets.start).is_some()) && !self.has_refused_output(offsets)
    }

    /// Whether all records before this one are settled, so that the offset after it can be committed now.
    pub(crate) fn has_reached(&self, BlockingInput { offsets, .. }: &BlockingInput) -> bool {
        // a gap in the log may precede an unreadable batch
        let unreadable = self.gate.halted_for(HaltReason::Unreadable).and_then(|it| it.offset);
        let start =
            if unreadable == Some(offsets.start) { self.positions.delivered() } else { offsets.start };
        self.commits.committed() <= offsets.end
            && self.positions.progress(|it| it.is_next(&(start.min(offsets.start)..offsets.end)))
    }

    /// Makes a new copy of a claim omit a record, and lifts the halts of failures.
    pub(crate) fn omitting(self, BlockingInput { offsets, epoch, .. }: &BlockingInput) -> Self {
        self.gate.lift(&[HaltReason::Failed, HaltReason::Unreadable]);
        let omission = Omission { next: offsets.end, epoch: *epoch, has_staged_letter: false };
        self.positions.with(|it| {
            it.forget_suspect();
            it.progress.give_up(offsets.start, omission);
        });
        self
    }

    /// Makes a new copy of a transactional claim commit a dead letter instead of delivering a record.
    pub(crate) fn replacing(
        self,
        BlockingInput { offsets, .. }: &BlockingInput,
        letter: Replacement,
    ) -> Self {
        self.gate.lift(&[HaltReason::Failed, HaltReason::Unreadable]);
        self.positions.with(|it| {
            it.forget_suspect();
            it.replacements.insert(offsets.start, letter);
        });
        self
    }

    /// Stages the letters of [`replacing`](Self::replacing) for the records at these offsets, before they are read.
    pub(crate) fn stage_replacements(self: &Arc<Self>, offsets: Range<i64>) {
        for (offset, stage) in self.positions.with(|it| it.replacements.clone()) {
            if offsets.contains(&offset) && self.omits(offset).is_none() {
                stage(self);
            }
        }
    }

    /// The first record whose own output is rejected, unless the failure policy has settled that.
    pub(crate) fn rejection(&self) -> Option<Rejection> {
        let failure = self.positions.with(|it| it.lasting_failure().cloned());
        let failure = failure.filter(|failure| failure.total_from.is_none() && !failure.is_given_up)?;
        let mut blocker = BlockingInput { stage: Stage::Output, ..self.blocking_input_of(&failure.report) };
        if let Some(letter) = &failure.letter {
            blocker.why = format!("{}; {}", letter.reason(), blocker.why);
        }
        let is_letter = failure.letter.is_some();
        Some(Rejection { blocker, topic: failure.topic, problem: failure.problem, is_letter })
    }

    /// Gives up the record at `offset`, and lets commits pass its rejected output.
    pub(crate) fn drop_rejected_output(&self, offset: i64) {
        self.give_up(offset);
        self.positions.with(|it| it.drop_rejected(offset));
    }

    /// Keeps a fetched record from being delivered. Returns `false` if it is already given up.
    pub(crate) fn exclude(&self, offset: i64) -> bool {
        let (is_new, epoch) = (self.omits(offset).is_none(), self.evidence.epoch_before(offset + 1));
        self.positions.progress(|it| it.exclude(offset, epoch));
        is_new
    }

    /// Keeps a record that the failure policy has settled from being delivered again.
    pub(crate) fn give_up(&self, offset: i64) {
        let (next, epoch) = (offset + 1, self.evidence.epoch_before(offset + 1));
        self.positions.progress(|it| it.give_up(offset, Omission { next, epoch, has_staged_letter: false }));
    }

    /// The offset after the record at `offset`, if that record is given up.
    pub(crate) fn omits(&self, offset: i64) -> Option<i64> {
        let epoch = self.evidence.epoch_before(offset + 1);
        self.positions.progress(|it| it.omits(offset, epoch))
    }

    /// The first offset from `offset` on whose record may be given up, or `i64::MAX`.
    pub(crate) fn next_omitted(&self, offset: i64) -> i64 {
        self.positions.progress(|it| it.given_up().first_from(offset)).unwrap_or(i64::MAX)
    }
}
