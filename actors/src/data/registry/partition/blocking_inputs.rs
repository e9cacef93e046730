//! The records that hold up a partition, and how a claim gives one of them up.
//!
//! An *input* is a consumed record, as opposed to output. It is *named* once the log or the status has
//! reported its offset, so that an operator may ask to skip it. A *letter* is an input's dead letter or
//! retry.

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
use crate::data::registry::RememberedTopics;

/// How many named records of a partition are remembered.
const MAX_REMEMBERED: usize = 16;
/// How long a named record is remembered.
const REMEMBERED_FOR: Duration = Duration::from_secs(600);

/// A record that holds up its partition.
#[derive(Clone, Debug)]
pub(crate) struct BlockingInput {
    /// The record's offset, or the offsets of an unreadable batch.
    pub(crate) offsets: Range<i64>,
    pub(crate) why: String,
    pub(crate) attempts: u32,
    /// The record's leader epoch. After a truncation, another record can have the same offset.
    epoch: Option<i32>,
    stage: FailedStage,
    /// The record has succeeded after its failure, and the partition was then rewound.
    has_succeeded: bool,
}

impl BlockingInput {
    /// Whether a transaction has already committed the record, which is delivered only to rebuild an actor's
    /// state.
    pub(crate) fn is_replayed(&self) -> bool {
        self.stage == FailedStage::Replay
    }

    /// Notes if the record has succeeded under `claim`, which is about to forget that.
    pub(crate) fn note_success_under(&mut self, claim: &OwnedPartition) {
        let has_finished = self.stage != FailedStage::Output && !claim.is_held_up_by(self);

        self.has_succeeded |= has_finished && claim.omits(self.offsets.start).is_none();
    }
}

/// A record whose output a topic has rejected.
pub(crate) struct Rejection {
    pub(crate) input: BlockingInput,
    pub(crate) topic: Arc<str>,
    pub(crate) problem: OutputProblem,
    /// The output is the record's dead letter or retry.
    pub(crate) is_letter: bool,
}

/// Where a record has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FailedStage {
    /// The record could not be read or handled.
    Delivery,
    /// The record is already committed, and has failed while it rebuilt an actor's state.
    Replay,
    /// The record's output could not be stored.
    Output,
}

/// The records that a member has named lately in its log or its status, for each partition with the latest
/// first.
///
/// The status names record 57, and an operator seeks to 58. Meanwhile an abort or a rebalance has rewound the
/// partition to 40. The member must still recognise that the seek is meant to skip 57, or it would lose the
/// records 40 to 56 too.
#[derive(Default)]
pub(crate) struct NamedInputs(Mutex<HashMap<TopicPartition, VecDeque<NamedInput>>>);

#[derive(Clone)]
struct NamedInput {
    named_at: Instant,
    input: BlockingInput,
}

impl NamedInput {
    fn is_recent(&self) -> bool {
        self.named_at.elapsed() < REMEMBERED_FOR
    }
}

impl NamedInputs {
    pub(crate) fn forget(&self, partition: &TopicPartition) {
        lock(&self.0).remove(partition);
    }

    pub(crate) fn retain_topics(&self, remembered: &RememberedTopics) {
        lock(&self.0).retain(|partition, _| remembered.contains(&partition.topic));
    }

    fn remember(&self, partition: &TopicPartition, input: BlockingInput) {
        let mut partitions = lock(&self.0);
        let named = partitions.entry(partition.clone()).or_default();

        named.retain(|earlier| earlier.input.offsets != input.offsets && earlier.is_recent());
        named.truncate(MAX_REMEMBERED - 1);
        named.push_front(NamedInput { named_at: Instant::now(), input });
    }

    /// Marks a named record as having succeeded.
    fn overcome(&self, partition: &TopicPartition, offsets: &Range<i64>) {
        let mut partitions = lock(&self.0);

        for named in partitions.get_mut(partition).into_iter().flatten() {
            if named.input.offsets == *offsets && named.input.stage != FailedStage::Output {
                named.input.has_succeeded = true;
            }
        }
    }

    /// The named records of a partition, of which some may no longer be recent.
    fn of(&self, partition: &TopicPartition) -> VecDeque<NamedInput> {
        lock(&self.0).get(partition).cloned().unwrap_or_default()
    }
}

impl OwnedPartition {
    /// Describes a record that cannot be read or handled.
    pub(crate) fn blocking_input(&self, offsets: Range<i64>, why: &str, attempts: u32) -> BlockingInput {
        let stage = if self.is_replayed(offsets.start) { FailedStage::Replay } else { FailedStage::Delivery };
        let epoch = self.leader_epoch_of(offsets.start);
        BlockingInput { offsets, why: why.to_owned(), attempts, epoch, stage, has_succeeded: false }
    }

    /// The leader epoch of the record at `offset`, if it is known.
    fn leader_epoch_of(&self, offset: i64) -> Option<i32> {
        self.evidence.epoch_before(offset + 1)
    }

    /// Remembers that the log or the status names a record.
    pub(crate) fn remember_named(&self, input: BlockingInput) {
        if let Some(named) = self.named_inputs.get() {
            named.remember(&self.topic_partition, input);
        }
    }

    /// Notes that these offsets have finished before an earlier record.
    #[inline(never)]
    pub(crate) fn overtook(&self, offsets: Range<i64>) {
        self.overtakers.get_or_init(Box::default).add(offsets, self.positions.acked());
    }

    /// Remembers which of the named records have succeeded, before the partition is rewound.
    ///
    /// The log names record 57, which then succeeds, and an abort rewinds the partition to 40. Record 57 is
    /// unacknowledged again, but a late skip must not give it up.
    pub(super) fn remember_successes(&self) {
        let Some(named) = self.named_inputs.get() else { return };

        // These are copies, so that the claim's locks are not taken under that of the whole member.
        for NamedInput { mut input, .. } in named.of(&self.topic_partition) {
            input.note_success_under(self);
            if input.has_succeeded {
                named.overcome(&self.topic_partition, &input.offsets);
            }
        }
    }

    /// Notes a failed attempt at the output record with this number. Returns the error of a letter.
    pub(crate) fn output_failed(
        &self,
        number: u64,
        topic: &Arc<str>,
        problem: &OutputProblem,
    ) -> Option<String> {
        let letter_error = self.positions.report(|outbox| outbox.failed(number, topic, problem));

        if let Some(input) = self.refused_output() {
            self.remember_named(input);
        }
        letter_error
    }

    fn blocking_input_of(&self, report: &Retried) -> BlockingInput {
        self.blocking_input(report.offset..report.offset + 1, &report.why, report.attempts)
    }

    /// Describes an input whose output has failed.
    fn blocking_output_of(&self, report: &Retried) -> BlockingInput {
        BlockingInput { stage: FailedStage::Output, ..self.blocking_input_of(report) }
    }

    /// The input whose output cannot be stored until an operator intervenes, or whose unstored letter makes
    /// the member fail.
    fn refused_output(&self) -> Option<BlockingInput> {
        let report = self.positions.with(|outbox| outbox.refused())?;
        Some(self.blocking_output_of(&report))
    }

    /// The unfinished records that the status names now, or that were named lately.
    pub(crate) fn blocking_inputs(&self) -> impl Iterator<Item = BlockingInput> {
        // If the application's actor has ended, no record is at fault.
        self.reported_inputs().filter(|input| !self.credit.has_lost_actor() && self.is_held_up_by(input))
    }

    /// The reported record that a seek to `offset` is meant to skip.
    ///
    /// It may have succeeded meanwhile. If 6 has succeeded while 5 is being retried, a seek to 7 must still
    /// count as a skip of 6, which gives up nothing. As a plain seek it would lose both records. Past a
    /// replayed record, a plain seek would repeat committed output. Nor does it matter if the application's
    /// actor has ended since the report.
    pub(crate) fn input_before(&self, offset: i64) -> Option<BlockingInput> {
        let is_ahead = self.positions.acked() < offset;
        let is_meant = |input: &BlockingInput| is_ahead || input.is_replayed() || self.is_held_up_by(input);

        self.reported_inputs().find(|input| input.offsets.end == offset && is_meant(input))
    }

    /// The records that the status names now, or that were named lately.
    fn reported_inputs(&self) -> impl Iterator<Item = BlockingInput> {
        let stopped = self.halts().into_iter().filter_map(|(reason, halt)| {
            // The record at which a stream has found its actor gone has not failed.
            if reason != HaltReason::Failed || self.credit.has_lost_actor() {
                return None;
            }
            let offset = halt.offset?;
            Some(self.blocking_input(offset..offset + 1, &halt.why, halt.attempts))
        });

        let retry = self.problems.first_retry(self.positions.acked());
        let decoder_wait = self.problems.first_wait();
        let waiting = retry.into_iter().chain(decoder_wait).map(|report| self.blocking_input_of(&report));

        let named = match self.named_inputs.get() {
            Some(named) => named.of(&self.topic_partition),
            None => VecDeque::new(),
        };
        let named_lately = named.into_iter().filter(NamedInput::is_recent).map(|named| named.input);

        self.refused_output().into_iter().chain(stopped).chain(waiting).chain(named_lately)
    }

    /// The record at `offset`, if the application has received it and has not acknowledged it.
    pub(crate) fn unacknowledged(&self, offset: i64) -> Option<BlockingInput> {
        let is_delivered = (0..self.positions.delivered()).contains(&offset);
        if !is_delivered {
            return None;
        }

        let why = if self.calls.has_batch() {
            "the call of its batch has not returned, and any record of that batch may be the cause"
        } else if self.settings.has_handler && self.gate.is_held() {
            "its call has not returned"
        } else {
            "it was not acknowledged"
        };

        let input = self.blocking_input(offset..offset + 1, why, 0);
        self.is_unacknowledged(&input.offsets).then_some(input)
    }

    fn is_unacknowledged(&self, offsets: &Range<i64>) -> bool {
        // This is asked first, because an offset may leave the overtakers once it is acknowledged.
        if self.overtakers.get().is_some_and(|overtakers| overtakers.contains(offsets.start)) {
            return false;
        }

        self.positions.progress(|progress| {
            progress.acked() < offsets.end || progress.open_records().contains(&offsets.start)
        })
    }

    /// Whether the record has not passed the stage at which it failed.
    pub(crate) fn is_held_up_by(&self, input: &BlockingInput) -> bool {
        let offsets = &input.offsets;
        if input.has_succeeded {
            return self.unacknowledged(offsets.start).is_some();
        }

        match input.stage {
            FailedStage::Delivery => self.is_unacknowledged(offsets),
            FailedStage::Replay => !self.has_replayed(offsets),
            FailedStage::Output => self.positions.settled() < offsets.end || self.has_refused_output(offsets),
        }
    }

    /// Whether the partition's actor has passed these committed offsets while it rebuilds its state.
    ///
    /// Record 5 panics in a replay up to 8. Until the next actor has loaded, the acknowledged position is 8
    /// again, which says nothing of 5.
    fn has_replayed(&self, offsets: &Range<i64>) -> bool {
        let stopped_at = self.gate.halted_for(HaltReason::Failed).and_then(|halt| halt.offset);
        if stopped_at == Some(offsets.start) {
            return false;
        }

        self.actor.is_at_position() && !self.is_unacknowledged(offsets)
    }

    fn has_refused_output(&self, offsets: &Range<i64>) -> bool {
        self.refused_output().is_some_and(|refused| refused.offsets == *offsets)
    }

    /// Whether the record is given up or replaced by a dead letter, and has no letter that its topic refuses.
    pub(crate) fn has_given_up(&self, input: &BlockingInput) -> bool {
        let offset = input.offsets.start;
        let is_replaced = self.positions.with(|outbox| outbox.replacements.contains_key(&offset));
        let is_given_up = is_replaced || self.omits(offset).is_some();

        is_given_up && !self.has_refused_output(&input.offsets)
    }

    /// Whether all records before this one are settled, so that the offset after it can be committed now.
    pub(crate) fn has_reached(&self, input: &BlockingInput) -> bool {
        let offsets = &input.offsets;

        // A gap in the log may precede an unreadable batch. If the last record is 9 and the batch starts at
        // 20, the partition stays at 10, and has reached the batch all the same.
        let unreadable = self.gate.halted_for(HaltReason::Unreadable).and_then(|halt| halt.offset);
        let start = if unreadable == Some(offsets.start) {
            self.positions.delivered().min(offsets.start)
        } else {
            offsets.start
        };

        // The commit must not lower the committed offset.
        if self.commits.committed() > offsets.end {
            return false;
        }
        self.positions.progress(|progress| progress.is_next(&(start..offsets.end)))
    }

    /// Makes a new copy of a claim omit a record, and lifts the halts of failures.
    pub(crate) fn omitting(self, input: &BlockingInput) -> Self {
        self.lift_failure_halts();

        let omission = Omission { next: input.offsets.end, epoch: input.epoch, has_staged_letter: false };
        self.positions.with(|outbox| {
            outbox.forget_abort_cause();
            outbox.progress.give_up(input.offsets.start, omission);
        });
        self
    }

    /// Makes a new copy of a transactional claim commit a dead letter instead of delivering a record.
    pub(crate) fn replacing(self, input: &BlockingInput, letter: Replacement) -> Self {
        self.lift_failure_halts();

        self.positions.with(|outbox| {
            outbox.forget_abort_cause();
            outbox.replacements.insert(input.offsets.start, letter);
        });
        self
    }

    /// Stages the letters of [`replacing`](Self::replacing) for the records at these offsets, before they are
    /// read.
    pub(crate) fn stage_replacements(self: &Arc<Self>, offsets: Range<i64>) {
        // These are copied, because staging a letter takes the outbox's lock again.
        let replacements = self.positions.with(|outbox| outbox.replacements.clone());

        for (offset, stage_letter) in replacements {
            if offsets.contains(&offset) && self.omits(offset).is_none() {
                stage_letter(self);
            }
        }
    }

    /// The first record whose own output is rejected, unless the failure policy has already given that output
    /// up.
    pub(crate) fn rejection(&self) -> Option<Rejection> {
        let failure = self.positions.with(|outbox| outbox.lasting_failure().cloned())?;
        let is_total = failure.total_from.is_some();
        if is_total || failure.is_given_up {
            return None;
        }

        let mut input = self.blocking_output_of(&failure.report);
        if let Some(letter) = &failure.letter {
            input.why = format!("{}; {}", letter.reason(), input.why);
        }

        let is_letter = failure.letter.is_some();
        Some(Rejection { input, topic: failure.topic, problem: failure.problem, is_letter })
    }

    /// Gives up the record at `offset`, and lets commits pass its rejected output.
    pub(crate) fn drop_rejected_output(&self, offset: i64) {
        self.give_up(offset);
        self.positions.with(|outbox| outbox.drop_rejected(offset));
    }

    /// Keeps a fetched record from being delivered.
    pub(crate) fn exclude(&self, offset: i64) {
        let epoch = self.leader_epoch_of(offset);
        self.positions.progress(|progress| progress.exclude(offset, epoch));
    }

    /// Keeps a record that the failure policy has given up from being delivered again.
    pub(crate) fn give_up(&self, offset: i64) {
        let epoch = self.leader_epoch_of(offset);
        let omission = Omission { next: offset + 1, epoch, has_staged_letter: false };
        self.positions.progress(|progress| progress.give_up(offset, omission));
    }

    /// The offset after the record at `offset`, if that record is given up.
    pub(crate) fn omits(&self, offset: i64) -> Option<i64> {
        let epoch = self.leader_epoch_of(offset);
        self.positions.progress(|progress| progress.omits(offset, epoch))
    }

    /// The first offset from `offset` on whose record may be given up. Without one it is `i64::MAX`, which no
    /// record reaches.
    pub(crate) fn next_omitted(&self, offset: i64) -> i64 {
        let next = self.positions.progress(|progress| progress.given_up().first_from(offset));
        next.unwrap_or(i64::MAX)
    }
}
