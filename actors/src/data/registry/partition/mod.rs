//! One partition under one claim: the state that a member's actors share without messages.
//!
//! | Part | Holds | Updated by |
//! |---|---|---|
//! | the public fields | the claim: partition, generation, membership, thread | nobody |
//! | [`DeliveryGate`] | whether records may be delivered | rebalance coordinator, stream, pauses |
//! | [`Positions`] | the fetched, delivered and acknowledged offsets, and the [`Outbox`] with the rule for commits | stream, writer |
//! | [`Overtakers`] | the records that have finished before an earlier one | stream |
//! | [`Declared`] | the running records that their calls have committed | handlers, stream |
//! | [`RunningCalls`] | whether the handler's calls are stuck or cancelled | monitor, skips |
//! | [`LogState`] | the log's topic id, end offset and leader epochs | rebalance coordinator, fetchers |
//! | [`Commits`] | the committed offsets, and commits with an unknown outcome | offset committer |
//! | [`CommitEvidence`] | the stamp and the leader epochs for commits | rebalance coordinator, fetchers |
//! | [`Problems`] | failed fetches, retried and delayed records | whoever meets one |
//! | [`PartitionActor`] | the address and the failures of the application's actor | stream |
//! | [`ClaimStart`] | what follows from the application's start offset | whoever applies that offset, fetchers |
//!
//! No part refers to another. The methods in this file, `blocking_inputs.rs`, `declared.rs`,
//! `redelivering.rs`, `running_calls.rs`, `starting.rs`, `state.rs` and `transacting.rs` span several parts.

mod actor;
mod blocking_inputs;
mod commits;
mod declared;
mod delayed;
mod evidence;
mod gate;
mod give_up_counts;
mod halt;
mod letter_waits;
mod log_state;
#[cfg(test)]
mod loom_tests;
mod new_notes;
mod outbox;
mod overtakers;
mod positions;
mod problems;
mod redelivering;
mod running_calls;
mod send_spans;
mod starting;
pub(super) mod state;
mod transacting;
mod written_letters;

/// The primitives of the gate and the positions, which `loom_tests` replaces.
mod sync {
    pub(super) use std::sync::{Mutex, atomic};

    pub(super) use crate::base::sync::lock;
}

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::start::{InKafka, Origin, Stamp, Start};
use kafka_troupe_proto::group::{Generation, SessionNumber};
use kafka_troupe_proto::kafka::metadata::TopicId;
use kafka_troupe_proto::kafka::records::{LeaderEpochs, OwnTimes, RecordBatch};
use kafka_troupe_proto::progress::Progress;
use kafka_troupe_proto::zk::ConsumerThreadId;
use tokio::time::Instant;

pub(crate) use actor::{ActorStep, PartitionActor};
pub(crate) use blocking_inputs::{BlockingInput, NamedInputs, Rejection};
pub(crate) use commits::{Commits, Unanswered};
pub(crate) use declared::CallId;
use declared::Declared;
pub(crate) use delayed::{Delayed, DueWait};
pub(crate) use evidence::CommitEvidence;
pub(crate) use gate::DeliveryGate;
pub use gate::{Gate, Round};
pub(crate) use give_up_counts::{GiveUpCounts, GiveUpLimit};
pub(crate) use halt::HaltCause;
pub use halt::{Halt, HaltReason};
pub(crate) use log_state::{LogState, ReadEpoch};
use outbox::lazy::LazyOutbox;
pub(crate) use outbox::{Binding, LetterNote, Outbox, OutputReport, TakenOutput};
use overtakers::Overtakers;
pub use positions::Joint;
pub(crate) use positions::Positions;
pub(crate) use problems::UnwrittenLetter;
pub(crate) use problems::{DecoderWait, Problems, Retried, SkippedByReset};
use running_calls::RunningCalls;
pub(crate) use starting::ClaimStart;
pub(crate) use written_letters::LetterInput;

use super::{Claim, Credit, QueueLoad, StreamSettings};
use crate::base::clock;
use crate::data::lease::{Lease, SessionEpoch};

/// The version of an offset node that does not exist.
pub(crate) const NO_VERSION: i32 = -1;
/// An unknown offset.
pub const NO_OFFSET: i64 = -1;
/// An unknown leader epoch.
pub(crate) const NO_EPOCH: i32 = -1;
/// How often a drain checks whether the application has acknowledged its pulled records.
const ACKNOWLEDGEMENT_POLL: Duration = Duration::from_millis(5);

/// One partition under one claim, with its delivery gate, positions and problems.
pub struct OwnedPartition {
    /// The topic and partition.
    pub topic_partition: TopicPartition,
    /// The rebalance that started the partition.
    pub generation: Generation,
    /// The unbroken membership in which the partition was claimed, as the rebalance machine numbers it.
    pub session: SessionNumber,
    /// The membership of the claim, as the lease numbers it.
    pub epoch: SessionEpoch,
    /// The consumer thread that the partition is assigned to.
    pub thread: ConsumerThreadId,
    /// When the partition was claimed, in milliseconds since the Unix epoch.
    pub(crate) owned_since_ms: i64,
    /// The free capacity of the partition's stream.
    pub credit: Arc<Credit>,
    /// What never changes about that stream.
    pub(crate) settings: Arc<StreamSettings>,
    /// What this partition holds of `credit`.
    pub(crate) queue: QueueLoad,
    /// Decides whether a record may be delivered now.
    pub gate: DeliveryGate,
    /// How far the partition is fetched, delivered and acknowledged.
    pub positions: Positions,
    // Few claims need these two.
    overtakers: OnceLock<Box<Overtakers>>,
    declared: Mutex<Option<Box<Declared>>>,
    /// What fetches have shown of the log.
    pub log: LogState,
    /// The stored offsets.
    pub commits: Commits,
    pub(crate) evidence: CommitEvidence,
    /// Whether the group had read anything when the partition was claimed.
    pub(crate) has_history: bool,
    /// Whether the stored offset or the member's history showed a recreation of the topic when the partition
    /// was claimed.
    pub(crate) follows_recreation: bool,
    /// The offset that delivery had reached before it returned to the records of a lost buffer, or
    /// [`NO_OFFSET`].
    redelivers_to: i64,
    /// Renewed copies of the claim share it.
    pub(crate) start: Arc<ClaimStart>,
    pub(crate) problems: Problems,
    pub(crate) actor: PartitionActor,
    pub(crate) calls: RunningCalls,
    /// How many `AckToken`s of this claim exist.
    pub(crate) tokens: AtomicUsize,
    /// With `troupe.exactly.once`, identifies the writer whose transactions the claim takes part in.
    pub(crate) transactional_writer: OnceLock<u32>,
    /// The records that the member has lately reported as holding up a partition. Set when the claim enters
    /// the registry.
    pub(super) named_inputs: OnceLock<Arc<NamedInputs>>,
    /// The member's count of the records that its policies have given up, set when the claim enters the
    /// registry.
    pub(crate) give_up_counts: OnceLock<Arc<GiveUpCounts>>,
}

/// What a reset does with the retries and the given-up records from before it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OldFailures {
    /// Each offset still holds the same record.
    Keep,
    /// The same offsets may hold other records, or the application wants them delivered again.
    Forget,
}

impl OwnedPartition {
    /// Creates a newly claimed partition at its committed offset.
    pub fn new(claim: Claim, credit: Arc<Credit>, settings: Arc<StreamSettings>, lease: Arc<Lease>) -> Self {
        let offset = claim.position.offset.unwrap_or(NO_OFFSET);
        let outbox = Outbox::new(Progress::at(offset), Arc::clone(&credit), Arc::clone(&settings));

        Self {
            topic_partition: claim.topic_partition,
            generation: claim.generation,
            session: claim.session,
            epoch: claim.epoch,
            thread: claim.thread,
            owned_since_ms: clock::millis(clock::now()),
            credit,
            settings,
            queue: QueueLoad::default(),
            gate: DeliveryGate::new(lease, claim.epoch),
            positions: Positions::new(outbox),
            overtakers: OnceLock::new(),
            declared: Mutex::default(),
            log: LogState::new(claim.appeared, ReadEpoch::at(offset)),
            commits: Commits::new(&claim.position),
            evidence: CommitEvidence::default(),
            has_history: false,
            follows_recreation: false,
            redelivers_to: NO_OFFSET,
            start: Arc::default(),
            problems: Problems::default(),
            actor: PartitionActor::default(),
            calls: RunningCalls::default(),
            tokens: AtomicUsize::new(0),
            transactional_writer: OnceLock::new(),
            named_inputs: OnceLock::new(),
            give_up_counts: OnceLock::new(),
        }
    }

    /// Takes over the stamp and the leader epoch that were stored with the claim's first offset.
    ///
    /// If the partition has a later leader than that of the stored epoch, the position is validated before
    /// the first fetch.
    pub(crate) fn starting_as(self, start: &Start) -> Self {
        let (epoch, epoch_end) = start.epoch.unzip();
        let epochs = LeaderEpochs::at(epoch_end.unwrap_or(NO_OFFSET), epoch);
        self.evidence.start(start, epochs);

        self.log.update_lineage(|lineage| {
            lineage.follow(epoch);
            lineage.moved(epoch);
        });

        Self {
            has_history: start.origin != Origin::NewGroup,
            follows_recreation: start.origin == Origin::Recreated,
            ..self
        }
    }

    /// Makes the claim's fetches read only the topic with this id.
    pub(crate) fn fetch_by_topic_id(&self, id: TopicId) {
        self.log.update_lineage(|lineage| lineage.set_topic_id(Some(id)));
    }

    /// Raises an offset that was just read from Kafka to this claim's last commit. The partition must have
    /// had no other owner since that commit.
    ///
    /// This claim has committed 200, and the read returns 150. That answer comes from a former group
    /// coordinator that is cut off. A start at 150 would repeat 50 records.
    pub(crate) fn correct_stale(&self, read: &mut InKafka) {
        let committed = self.commits.in_kafka();
        let is_same_topic =
            self.commits.may_commit() && Stamp::parse(&read.metadata) == self.evidence.stamp();
        let is_lower = read.offset.is_some_and(|offset| offset < committed);

        if is_same_topic && is_lower {
            read.offset = Some(committed);
            read.epoch = self.evidence.epoch_before(committed);
        }
    }

    /// Records that a fetch at `offset` has found no records.
    pub(crate) fn found_log_end(&self, offset: i64) {
        // With dual commit, a claim may start beyond the offset that its epoch was stored with.
        let is_beyond_epoch = self.evidence.epoch_start().is_some_and(|known_until| known_until < offset);

        let taken_epoch = self.log.update_lineage(|lineage| {
            if is_beyond_epoch && lineage.leader_epoch().is_some() {
                lineage.moved(None);
            }
            lineage.found_log_end()
        });
        if taken_epoch.is_some() {
            self.evidence.start_epochs(LeaderEpochs::at(offset, taken_epoch));
        }
    }

    /// Copies the claim at its settled position, for a restarted stream; with transactions, at its committed
    /// position. Close the original first.
    pub fn renewed(&self) -> Self {
        // The positions are copied last. A concurrent reset writes the positions first, and then marks them
        // as those of the current topic. In this order the copy may take a new position for an outdated one,
        // which is safe. In the other order it could take offset 500 of a deleted topic for a current one,
        // and commit it.
        let evidence = self.evidence.renewed();
        let commits = self.commits.renewed();
        let rewind_position = commits.rewind_position();
        let mut outbox = self.positions.with(|outbox| {
            let mut renewed = outbox.renewed(rewind_position);

            // `on_assigned` has asked for 70, the committed offset is 100, and a transaction aborts at 85. A
            // new actor would ask again, but the closure is not called. So the copy continues with 85 to 99.
            let finished = outbox.progress.finished();
            if finished < outbox.progress.replayed() && !self.settings.has_partition_actors {
                renewed.progress.replay(finished);
            }
            renewed
        });
        if outbox.progress.seals().committed() < commits.committed_seal() {
            outbox.progress.continue_seals(commits.committed_seal());
        }
        let positions = Positions::new(outbox);

        Self {
            topic_partition: self.topic_partition.clone(),
            thread: self.thread.clone(),
            credit: Arc::clone(&self.credit),
            settings: Arc::clone(&self.settings),
            queue: QueueLoad::default(),
            positions,
            overtakers: OnceLock::new(),
            declared: Mutex::default(),
            log: self.log.renewed(),
            gate: self.gate.renewed(),
            commits,
            evidence,
            start: Arc::clone(&self.start),
            problems: self.problems.renewed(),
            actor: self.actor.renewed(),
            calls: RunningCalls::default(),
            tokens: AtomicUsize::new(0),
            transactional_writer: self.transactional_writer.clone(),
            named_inputs: self.named_inputs.clone(),
            give_up_counts: self.give_up_counts.clone(),
            ..*self
        }
    }

    /// Copies the claim at the target of a seek.
    pub(crate) fn sought(&self, offset: i64) -> Self {
        // The seek is committed through this claim.
        self.start.letters.forget_from(offset);
        self.problems.forget_sighting();

        self.copy_at(offset)
    }

    fn copy_at(&self, offset: i64) -> Self {
        let mut sought = self.renewed();
        sought.redelivers_to = NO_OFFSET;
        sought.actor.set_sought(Some(offset));
        sought.commits.detach();
        sought.lift_failure_halts();

        sought.reset(offset);
        sought
    }

    /// Copies the claim at a start offset, or at the offset after a skipped record.
    ///
    /// Unlike the application's seek in [`sought`](Self::sought), this keeps the records that are given up,
    /// and does not overrule the start offset of the next actor.
    pub(crate) fn moved(&self, offset: i64) -> Self {
        let moved = self.copy_at(offset);
        let given_up = self.positions.progress(|progress| progress.given_up().clone());

        // The copy counts as sought if the original is still at the target of a seek. The offset of a
        // listener overrules that of the partition's actor in the same way.
        let was_sought = self.actor.is_sought(self.positions.finished());
        let overrules_actor = self.is_starting() && self.settings.has_partition_actors;
        moved.actor.set_sought((was_sought || overrules_actor).then_some(offset));

        // In a recreated topic, the same offsets hold other records.
        if self.commits.incarnation.is_outdated() {
            return moved;
        }
        moved.problems.inherit_sighting(self.problems.sighting());

        // A starting claim has read nothing.
        if !self.is_starting() {
            moved.positions.progress(|progress| progress.inherit(&given_up));
            moved.log.set_read_epoch(self.read_epoch());
        }
        moved
    }

    /// Takes over what happened to `original` since this copy was [renewed](Self::renewed) from it.
    pub(super) fn catch_up_with(&self, original: &Self) {
        if self.commits.incarnation.number() != original.commits.incarnation.number() {
            self.topic_recreated();
        }
        self.commits.set_on_hold(original.commits.is_on_hold());

        if let Some(topic) = original.evidence.stamp().and_then(|stamp| stamp.topic) {
            self.evidence.identify(topic, original.evidence.is_granted());
        }
        let topic_id = original.log.lineage().topic_id();
        self.log.update_lineage(|lineage| lineage.set_topic_id(topic_id));

        if let Some(write) = original.commits.unanswered() {
            self.commits.set_unanswered(self.commits.incarnation.number(), Some(write));
        }

        self.gate.copy_pauses(&original.gate);
    }

    /// Moves all positions, for `auto.offset.reset`, a truncated log or a seek. Nothing else lowers a
    /// committed offset.
    pub fn reset(&self, offset: i64) {
        self.move_to(self.commits.incarnation.number(), offset, OldFailures::Forget);
    }

    /// Resets to an offset in the given incarnation of the topic. A later incarnation still needs its own
    /// reset.
    pub(crate) fn reset_in(&self, incarnation: u64, offset: i64) {
        // A reset that moves forward in the same topic keeps the failures. The log starts at 100, each new
        // actor asks for 0, and record 105 makes the actor panic. Every panic then leads to a reset from 0
        // to 100. If that cleared the attempts at 105, the record would never reach the limit of its failure
        // policy.
        let is_after_retention =
            !self.commits.incarnation.is_outdated() && (0..offset).contains(&self.positions.fetched());
        let failures = if is_after_retention { OldFailures::Keep } else { OldFailures::Forget };

        // After a truncation, these offsets hold other records, which no leader epoch may tell apart.
        if failures == OldFailures::Forget {
            self.start.letters.forget_from(offset);
        }

        self.move_to(incarnation, offset, failures);
    }

    fn move_to(&self, incarnation: u64, offset: i64, failures: OldFailures) {
        let keeps_failures = failures == OldFailures::Keep;

        // This comes first, so that nobody sees the new position in the old read epoch.
        self.log.set_read_epoch(ReadEpoch::at(offset));

        let old = self.positions.acked();
        self.commits.forget_above(offset);
        self.gate.next_round();
        self.positions.reset(offset, keeps_failures);
        self.forget_overtakers();
        self.actor.set_must_finish(false);
        if self.is_transactional() {
            self.commits.set_rewind_position(offset);
        }

        self.gate.forget_unreadable();
        if !keeps_failures {
            self.problems.clear_retries();
        }

        let leader_epoch = self.evidence.reset(old, offset);
        self.log.update_lineage(|lineage| lineage.moved(leader_epoch));

        // This comes last, because it allows commits again. They must not find a position of the deleted
        // topic.
        self.commits.incarnation.confirm(incarnation);
    }

    /// Records that the topic was deleted or recreated. Nothing is committed until the next reset.
    pub fn topic_recreated(&self) {
        self.log.recreated();
        self.evidence.recreated();
        self.start.letters.forget_from(0);
        self.commits.incarnation.advance();
    }

    /// Notes that the topic's id counts again, after the group had recorded another. The next commit rewrites
    /// the offset.
    pub(crate) fn topic_reinstated(&self) {
        self.commits.forget_in_zookeeper();
    }

    /// Restarts delivery at the acknowledged position, or returns `false` if a reason to halt remains. No
    /// handler may hold a record of the partition.
    pub(crate) fn restart_delivery(&self) -> bool {
        self.gate.reopen(|| {
            self.remember_successes();
            self.forget_overtakers();
            self.positions.rewind();
        })
    }

    /// Drops all that the partition's actor has not finished, and moves to where its successor may start.
    pub(crate) fn actor_ended(&self) {
        self.remember_successes();
        self.actor.leave_position();
        self.positions.actor_ended();
    }

    /// Ends the claim's output, because a successor or another member takes over the partition.
    pub(super) fn retire(&self) {
        self.remember_successes();
        self.positions.with(Outbox::retire);
    }

    /// The read of the log that the positions belong to.
    pub(crate) fn read_epoch(&self) -> ReadEpoch {
        self.log.read_epoch()
    }

    /// The offsets between the acknowledged position and the end of the log; `None` until both are known.
    pub fn lag(&self) -> Option<i64> {
        let end = self.log.high_watermark();
        let handled = self.positions.handled();
        if end == NO_OFFSET || handled == NO_OFFSET {
            return None;
        }

        Some((end - handled).max(0))
    }

    /// Whether the partition waits for the application's `on_assigned` or rebalance listener.
    pub(crate) fn is_starting(&self) -> bool {
        self.gate.is_halted_as(HaltReason::Starting)
    }

    /// Why the partition is halted, and since when.
    pub fn halts(&self) -> Vec<(HaltReason, Halt)> {
        let mut halts = self.gate.halts(self.positions.delivered());

        let has_failed = halts.iter().any(|(reason, _)| *reason == HaltReason::Failed);
        let stop = self.reported_stop().or_else(|| self.start.refusal.get().cloned());
        if !has_failed && let Some(halt) = stop {
            halts.push((HaltReason::Failed, halt));
        }
        halts
    }

    /// The halt that the status shows for a failing record of a subscription without a failure policy. The
    /// gate stays open, because the record is still retried.
    pub(crate) fn reported_stop(&self) -> Option<Halt> {
        self.problems.reported_stop(self.positions.acked())
    }

    /// Lifts `pause` and the halts of failures. Send `HaltsChanged` to the stream afterwards.
    pub(super) fn resume(&self, pause: HaltReason) {
        self.retry();
        self.gate.lift(&[pause]);
    }

    /// Lifts the halts of failures. Send `HaltsChanged` to the stream afterwards.
    pub(crate) fn retry(&self) {
        if let Some(counts) = self.give_up_counts.get() {
            counts.restart_count(&self.topic_partition);
        }

        if let Some(halt) = self.reported_stop() {
            // The gate is still open. A brief halt ends the round, and with it the record's backoff.
            self.gate.halt(HaltReason::Failed, halt);
            self.problems.restart_retries();
        }

        self.lift_failure_halts();
    }

    fn lift_failure_halts(&self) {
        self.gate.lift(&[HaltReason::Failed, HaltReason::Unreadable]);
    }

    /// The first record that is being retried, unless the partition is halted.
    pub(crate) fn retried(&self) -> Option<Retried> {
        if let Some(failure) = self.actor_failure() {
            return Some(failure);
        }

        let retry = self.problems.first_retry(self.positions.acked())?;
        let is_running = !self.gate.is_halted() && self.reported_stop().is_none();
        is_running.then_some(retry)
    }

    /// Whether the first unacknowledged record is being retried.
    pub(crate) fn waits_for_retry(&self) -> bool {
        let acked = self.positions.acked();
        let is_retried = self.problems.first_retry(acked).is_some_and(|retry| retry.offset == acked);
        is_retried && !self.gate.is_halted()
    }

    /// Why the partition's actor does not load or flush.
    pub(crate) fn actor_failure(&self) -> Option<Retried> {
        self.actor.failure(self.positions.settled())
    }

    /// The offset that a commit stores.
    ///
    /// Once the gate is closed, this includes no progress until the partition's actor has made its final
    /// flush. Offset 100 is committed, and the actor has handled the records before 150 when the partition is
    /// revoked. If its flush fails, the final commit stays at 100, and the next owner repeats the records
    /// whose results may be lost.
    pub(crate) fn committable(&self) -> i64 {
        let settled = self.positions.settled();
        if self.gate.is_closed() && self.actor.is_unflushed() {
            settled.min(self.commits.committed())
        } else {
            settled
        }
    }

    /// Asks the partition's actor to finish its deferred records, because a seek or an offset reset waits for
    /// them.
    pub(crate) fn require_finish(&self) {
        self.actor.set_must_finish(true);
    }

    /// Like [`require_finish`](Self::require_finish), for an offset reset. That does not wait for held
    /// records, whose offsets it makes void.
    pub(crate) fn prepare_reset(&self) {
        self.require_finish();
        self.finish_held_before(i64::MAX);
    }

    /// Why the next flush must finish the deferred records, if it must.
    pub(crate) fn forces_flush(&self) -> Option<&'static str> {
        let has_commit_barrier = self.positions.progress(|progress| progress.is_tied());

        if self.actor.must_finish() {
            Some("a seek or an offset reset waits for them")
        } else if self.commits.incarnation.is_outdated() {
            Some("their topic is deleted")
        } else if self.gate.is_closed() {
            // The remaining reasons only make way for later records, and a closed gate delivers none.
            None
        } else if self.positions.is_out_of_room() {
            Some("their output has reached troupe.output.max.bytes, or what fits a transaction")
        } else if self.positions.letter_needs_flush() {
            Some("a later record's letter waits for them, because the application stores offsets")
        } else if has_commit_barrier {
            Some("their output may be the result of acknowledged records")
        } else {
            None
        }
    }

    /// Applies a successful flush of the partition's actor. It finishes the deferred records, unless it
    /// `keeps_open`.
    pub(crate) fn flushed(&self, keeps_open: bool) {
        self.positions.progress(|progress| progress.flushed(keeps_open));
        self.actor.succeeded(ActorStep::Flush);
        if keeps_open {
            return;
        }

        self.actor.set_must_finish(false);

        // From here on, an offset that the actor has stored is one of the current log. See `log_change`.
        let incarnation = &self.commits.incarnation;
        if !incarnation.is_outdated() && self.positions.finished() > 0 {
            self.actor.set_flushed_in(incarnation.number());
        }
    }

    /// Whether any output that the partition's handler has released is not stored yet.
    pub fn has_unstored_output(&self) -> bool {
        self.positions.held_by_output().is_some()
    }

    /// The time until the next record of a retry topic or a delayed topic is due, if that record waits.
    pub fn due_in(&self) -> Option<Duration> {
        self.problems.due_wait()?.until.checked_duration_since(Instant::now())
    }

    /// Gives the [time lag](Self::time_lag) those timestamps of a decoded batch that its header lacks.
    #[inline]
    pub(crate) fn note_decoded(&self, batch: &RecordBatch) {
        if OwnTimes::is_mixed(batch) {
            let punctual = log_state::punctual_timestamp(self.settings.delay.unwrap_or_default());
            let acked = self.positions.acked();
            self.problems.own_times().decoded(batch, acked, punctual);
        }
    }

    /// How long the first unacknowledged record has waited beyond its topic's delay, by its timestamp. `None`
    /// if that is unknown.
    pub(crate) fn time_lag(&self) -> Option<Duration> {
        let acked = self.positions.acked();
        let age = match self.problems.own_time(acked) {
            Some(time) => clock::since_1970().saturating_sub(Duration::from_millis(time.unsigned_abs())),
            None => self.log.time_lag(acked)?,
        };

        let is_due = self.problems.due_wait().is_none_or(|wait| acked < wait.offset);
        Some(if is_due {
            age.saturating_sub(self.settings.delay.unwrap_or_default())
        } else {
            Duration::ZERO
        })
    }

    /// Waits up to `limit` until the output that is released now is stored, or will not be.
    pub(crate) async fn output_flushed(&self, limit: Duration) {
        let released_end = self.positions.progress(|progress| progress.released().numbers().end);
        let is_stored_or_blocked = |outbox: &mut Outbox| {
            let first_unstored = outbox.progress.released().numbers().start;
            first_unstored >= released_end || outbox.is_blocked()
        };

        tokio::select! {
            biased;
            () = self.positions.until(|positions| positions.with(is_stored_or_blocked)) => {}
            _ = tokio::time::timeout(limit, self.gate.drain_ended()) => {}
        }
    }

    /// Waits up to `limit` for the handler, and then for its output. Returns whether the handler has
    /// finished.
    pub(crate) async fn drained_with_output(&self, limit: Duration) -> bool {
        let is_working = || self.expects_acknowledgement() || self.may_work_on_committed_record();
        self.drain_with_output(limit, self.gate.drained(limit), &is_working).await
    }

    /// Like [`drained_with_output`](Self::drained_with_output), for a seek. That does not wait for a pulled
    /// record which the loop has committed, because the loop itself may be waiting for the seek.
    pub(crate) async fn drained_for_seek(&self, limit: Duration) -> bool {
        let deliveries = self.deliveries_finished_or_committed(limit);
        self.drain_with_output(limit, deliveries, &|| self.expects_acknowledgement()).await
    }

    /// Like [`drained_for_seek`](Self::drained_for_seek), for a seek by the stream that pulls the partition.
    /// That loop acknowledges nothing meanwhile, so only the tokens of records before `offset` are awaited.
    pub(crate) async fn drained_with_output_before(&self, offset: i64, limit: Duration) -> bool {
        let deliveries = self.deliveries_finished_or_committed(limit);
        self.drain_with_output(limit, deliveries, &|| self.expects_token_before(offset)).await
    }

    async fn drain_with_output(
        &self,
        limit: Duration,
        deliveries_finished: impl Future<Output = bool>,
        expects_acknowledgement: &(dyn Fn() -> bool + Sync),
    ) -> bool {
        let began = Instant::now();
        let is_drained = deliveries_finished.await;

        while expects_acknowledgement() && self.gate.is_draining() && began.elapsed() < limit {
            tokio::time::sleep(ACKNOWLEDGEMENT_POLL).await;
        }

        self.output_flushed(limit.saturating_sub(began.elapsed())).await;
        is_drained && !expects_acknowledgement()
    }

    /// Waits up to `limit` until the application holds no uncommitted record of this closed claim. Returns
    /// whether it holds none.
    async fn deliveries_finished_or_committed(&self, limit: Duration) -> bool {
        if self.settings.has_handler {
            return self.gate.drained(limit).await;
        }

        // A loop that pulls may commit its last record without pulling again. It then never leaves the gate.
        let began = Instant::now();
        loop {
            // The wait comes first, so that a pull that has just passed the gate has acknowledged its
            // previous record.
            let left = limit.saturating_sub(began.elapsed());
            let is_drained = self.gate.drained(left.min(ACKNOWLEDGEMENT_POLL)).await;
            if is_drained || self.holds_only_committed_records() {
                return true;
            }

            if began.elapsed() >= limit {
                return false;
            }
        }
    }

    /// The dead letter that the partition's commit waits for, with the offset of its record. A halted
    /// partition has none.
    pub(crate) fn unwritten_letters(&self) -> Vec<(i64, UnwrittenLetter)> {
        match self.positions.with(|outbox| outbox.unwritten_letter()) {
            Some(letter) if !self.gate.is_halted() => vec![letter],
            _ => Vec::new(),
        }
    }
}
