//! What an operator does through the dashboard: looks at the record that holds up a partition, retries, skips
//! or dead-letters it, discards a rejected total, and pauses or resumes the partition.
//!
//! An action on a record names its offset, and applies only while that record holds up the partition. A
//! partition has one action at a time, so a repeated request cannot write a second letter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::health::{ACTOR_ENDED, discard_advice};

use super::hung_batches::{Bystander, split};
use crate::actors::stream_queue::{Destination, Failure, Handling, Letter};
use crate::data::record::Record;
use crate::data::registry::{BlockingInput, HaltReason, OwnedPartition, PausedBy};
use crate::services::dead_letters::DeadLetterError;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::kind::Holding;
pub use crate::system::consumer_system::recovery::ActionOutcome;
use crate::system::consumer_system::recovery::{NotGivenUp, Recovery};
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem};

const BLOCKING_BATCH: &str = "the batch's call cannot be cancelled, and any of its records may be at fault; \
                              repair what it waits for, or use dead-letter, which keeps a copy of this one";

/// An operator's request for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Delivers the record at this offset again, at which the partition is stopped. In a running batch, it
    /// cancels that call, and delivers its records one by one.
    Retry(i64),
    /// Gives up the record at the first offset. The second must be the offset after it, or after its
    /// unreadable batch.
    Skip(i64, i64),
    /// Writes the record at this offset to the dead-letter topic, and gives it up.
    DeadLetter(i64),
    /// Lets the failure policy give up the record that it holds at this offset, and each further one until a
    /// call succeeds.
    GiveUpHeld(i64),
    /// Pauses the partition.
    Pause,
    /// Ends the partition's pause, or its stop for its durable state, but not a stop at a record.
    Resume,
    /// Gives up the rejected total that holds up the partition at this offset.
    DiscardOutput(i64),
    /// Gives up the failing timer with this number.
    SkipTimer(u32),
}

impl Action {
    /// The name of the action in routes, logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Retry(_) => "retry",
            Self::Skip(..) => "skip",
            Self::DeadLetter(_) => "dead-letter",
            Self::GiveUpHeld(_) => "give-up-held",
            Self::DiscardOutput(_) => "discard-output",
            Self::SkipTimer(_) => "skip-timer",
            Self::Pause => "pause",
            Self::Resume => "resume",
        }
    }

    /// The offset that the action names. `None` if it concerns the whole partition.
    fn offset(self) -> Option<i64> {
        match self {
            Self::Retry(offset)
            | Self::Skip(offset, _)
            | Self::DeadLetter(offset)
            | Self::GiveUpHeld(offset)
            | Self::DiscardOutput(offset) => Some(offset),
            Self::SkipTimer(_) | Self::Pause | Self::Resume => None,
        }
    }
}

/// Why an [`Action`] has not taken effect.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ActionError {
    /// The member does not own the partition.
    #[error("this member does not own the partition")]
    NotOwned,
    /// The action does not fit the partition's state.
    #[error("{0}")]
    Refused(String),
    /// A server or the member has failed. The action may be repeated.
    #[error("{0}")]
    Failed(String),
}

/// A record that holds up its partition, and what an operator can do about it.
#[derive(Debug)]
#[non_exhaustive]
pub struct BlockingRecord {
    /// The last error.
    pub why: String,
    /// The number of failed attempts.
    pub attempts: u32,
    /// The offset after the record, or after its batch if that is unreadable.
    pub next: i64,
    /// Whether [`Action::Retry`] applies.
    pub is_stopped: bool,
    /// Any record of a running batch may be at fault, so only [`Action::Retry`] applies.
    pub is_in_batch: bool,
    /// Whether [`Action::GiveUpHeld`] applies.
    pub is_held: bool,
    /// A rejected total holds up the partition instead of a record, so only [`Action::DiscardOutput`]
    /// applies.
    pub is_total: bool,
    /// A timer with this number fails instead of a record, so only [`Action::SkipTimer`] applies.
    pub timer: Option<u32>,
    /// The topic of [`Action::DeadLetter`].
    pub dead_letter_topic: Option<Arc<str>>,
    /// The record, or why it cannot be read.
    pub record: Result<Record, String>,
}

/// The running actions, and the count of those that have ended.
#[derive(Default)]
pub(crate) struct Actions {
    running: BTreeSet<TopicPartition>,
    /// By action and outcome.
    pub(crate) counts: BTreeMap<(&'static str, &'static str), u64>,
}

#[derive(Message)]
#[rtype(result = "Result<ActionOutcome, ActionError>")]
struct Act {
    partition: TopicPartition,
    action: Action,
}

#[derive(Message)]
#[rtype(result = "Result<BlockingRecord, ActionError>")]
struct Inspect {
    partition: TopicPartition,
    offset: i64,
}

#[doc(hidden)]
impl ConsumerHandle {
    /// Carries out an operator's action, and logs and counts it.
    pub async fn act(&self, partition: TopicPartition, action: Action) -> Result<ActionOutcome, ActionError> {
        let reply = self.send_to_owner(&partition, Act { partition: partition.clone(), action }).await;
        reply.unwrap_or_else(|_| Err(shut_down()))
    }

    /// Describes the record at `offset`, if that holds up the partition.
    pub async fn blocking_record(
        &self,
        partition: TopicPartition,
        offset: i64,
    ) -> Result<BlockingRecord, ActionError> {
        let reply = self.send_to_owner(&partition, Inspect { partition: partition.clone(), offset }).await;
        reply.unwrap_or_else(|_| Err(shut_down()))
    }
}

fn shut_down() -> ActionError {
    ActionError::Failed("the consumer system has shut down".to_owned())
}

#[doc(hidden)]
impl Handler<Inspect> for ConsumerSystem {
    type Result = ResponseFuture<Result<BlockingRecord, ActionError>>;

    fn handle(&mut self, Inspect { partition, offset }: Inspect, _: &mut Self::Context) -> Self::Result {
        let holding = self.kind.holding(&partition);

        Box::pin(async move {
            match holding.ok_or(ActionError::NotOwned)? {
                Holding::Claim(claiming, claim) => inspect(&claiming, &claim, offset).await,
                #[cfg(feature = "share")]
                Holding::Share(share) => share.inspect(&partition, offset),
            }
        })
    }
}

async fn inspect(
    claiming: &Claiming,
    claim: &OwnedPartition,
    offset: i64,
) -> Result<BlockingRecord, ActionError> {
    if let Some(total) = rejected_total_at(claim, offset) {
        return Ok(total);
    }

    let BlockingInput { offsets, why, attempts, .. } = match blocking_input_at(claim, offset) {
        Ok(input) => input,
        Err(error) => return failing_timer_at(claim, offset).ok_or(error),
    };
    let bystander = bystander_at(claiming, claim, offset);
    if bystander == Some(Bystander::Waiting) {
        return Err(not_blocking(offset));
    }

    let record = if offsets.end == offset + 1 {
        claiming.read_again(claim, offset).await
    } else {
        Err(format!("the batch up to offset {} is unreadable", offsets.end - 1))
    };

    Ok(BlockingRecord {
        why,
        attempts,
        next: offsets.end,
        is_stopped: is_stopped_at(claim, offset),
        is_in_batch: bystander == Some(Bystander::InBatch),
        is_held: is_held_at(claim, offset),
        is_total: false,
        timer: None,
        dead_letter_topic: operator_letter_topic(&claiming.config, claiming.handling_of(claim)),
        record,
    })
}

#[doc(hidden)]
impl Handler<Act> for ConsumerSystem {
    type Result = ResponseActFuture<Self, Result<ActionOutcome, ActionError>>;

    fn handle(&mut self, Act { partition, action }: Act, _: &mut Self::Context) -> Self::Result {
        if action == Action::Resume && self.end_kept_pause(&partition) {
            return Box::pin(fut::ready(self.report_action(
                &partition,
                action,
                Ok(ActionOutcome::default()),
            )));
        }

        let holding = match self.begin_action(&partition) {
            Ok(holding) => holding,
            Err(error) => return Box::pin(fut::ready(self.report_action(&partition, action, Err(error)))),
        };

        let performed: Self::Result = match holding {
            Holding::Claim(claiming, claim) => {
                let performed = perform(Arc::clone(&claiming), Arc::clone(&claim), action);
                Box::pin(performed.into_actor(self).map(move |outcome, this, _| {
                    if outcome.is_ok() {
                        this.continue_after(&claiming, &claim, action);
                    }
                    outcome
                }))
            }
            #[cfg(feature = "share")]
            Holding::Share(share) => {
                let partition = partition.clone();
                Box::pin(fut::wrap_future(async move { share.act(&partition, action).await }))
            }
        };

        Box::pin(performed.map(move |outcome, this, _| {
            this.actions.running.remove(&partition);
            this.report_action(&partition, action, outcome)
        }))
    }
}

impl ConsumerSystem {
    /// Ends the pause of a partition that a rebalance has revoked, and may return still paused. Returns
    /// whether there was such a pause.
    fn end_kept_pause(&self, partition: &TopicPartition) -> bool {
        self.kind.holding(partition).is_none()
            && self.member.with_added().iter().any(|member| member.registry.end_kept_pause(partition))
    }

    /// Makes an action the only one of its partition, and returns what it acts on.
    fn begin_action(&mut self, partition: &TopicPartition) -> Result<Holding, ActionError> {
        let holding = self.kind.holding(partition).ok_or(ActionError::NotOwned)?;
        if self.parts.is_stopping() {
            return Err(ActionError::Failed("the member is shutting down".to_owned()));
        }

        let is_only_action = self.actions.running.insert(partition.clone());
        if !is_only_action {
            return Err(ActionError::Refused(format!("another action on {partition} is still running")));
        }

        Ok(holding)
    }

    /// Tells the stream of an action. The partitions that were stopped with the record's stream continue with
    /// it.
    fn continue_after(&mut self, claiming: &Claiming, claim: &OwnedPartition, action: Action) {
        let is_stopped_with_stream = |other: &OwnedPartition| {
            action.offset().is_some()
                && !matches!(action, Action::GiveUpHeld(_))
                && Arc::ptr_eq(&other.credit, &claim.credit)
                && other.gate.halted_for(HaltReason::Failed).is_some_and(|halt| halt.offset.is_none())
                && !other.is_stopped_for_state()
        };
        let mut changed = claiming.registry.matching(is_stopped_with_stream);
        for other in &changed {
            other.retry();
        }

        // the action may have replaced `claim`
        changed.extend(claiming.registry.get(&claim.topic_partition));
        claiming.notify_halts(changed);

        if matches!(action, Action::Skip(..) | Action::DeadLetter(_)) {
            self.monitor.position_changed(&claim.topic_partition);
        }
    }

    /// Counts and logs an action that has ended, and returns its `result`.
    fn report_action(
        &mut self,
        partition: &TopicPartition,
        action: Action,
        result: Result<ActionOutcome, ActionError>,
    ) -> Result<ActionOutcome, ActionError> {
        let outcome = match result {
            Ok(_) => "done",
            Err(ActionError::NotOwned | ActionError::Refused(_)) => "refused",
            Err(ActionError::Failed(_)) => "failed",
        };
        *self.actions.counts.entry((action.name(), outcome)).or_default() += 1;

        let group = &self.parts.config.group_id;
        let call_may_finish = result.as_ref().is_ok_and(|done| done.call_may_finish).then_some(true);
        let why = result.as_ref().err().map(ToString::to_string);
        tracing::warn!(
            action = action.name(),
            group,
            %partition,
            offset = action.offset(),
            outcome,
            call_may_finish,
            why,
            "an operator's action"
        );

        result
    }
}

async fn perform(
    claiming: Arc<Claiming>,
    claim: Arc<OwnedPartition>,
    action: Action,
) -> Result<ActionOutcome, ActionError> {
    let partition = &claim.topic_partition;
    let is_paused = claim.gate.is_halted_as(HaltReason::Paused);
    let done = ActionOutcome::default();
    let refuse = |why| Err(ActionError::Refused(why));

    let bystander = action.offset().and_then(|offset| bystander_at(&claiming, &claim, offset));

    match (action, bystander) {
        (Action::Retry(_), Some(Bystander::InBatch)) => {
            return if split(&claim).await { Ok(done) } else { refuse(BLOCKING_BATCH.to_owned()) };
        }
        (Action::Retry(_) | Action::Skip(..), Some(Bystander::InBlockingBatch)) => {
            return refuse(BLOCKING_BATCH.to_owned());
        }
        (Action::Skip(..) | Action::DeadLetter(_), Some(Bystander::InBatch)) => {
            let why = "any record of the running batch may be at fault; retry delivers them one by one";
            return refuse(why.to_owned());
        }
        (Action::Skip(offset, _) | Action::DeadLetter(offset), Some(Bystander::Waiting)) => {
            return Err(not_blocking(offset));
        }
        _ => {}
    }

    match action {
        Action::Retry(offset) => {
            if !is_stopped_at(&claim, offset) || claim.gate.is_closed() {
                return refuse(format!("{partition} is not stopped at offset {offset}"));
            }

            claim.retry();
            Ok(done)
        }
        Action::Skip(offset, next) => {
            let input = blocking_input_at(&claim, offset)?;
            if input.offsets.end != next {
                return Err(wrong_next(offset, input.offsets.end));
            }

            give_up(&claiming, claim, input, None).await
        }
        Action::DeadLetter(offset) => dead_letter(&claiming, claim, offset).await,
        Action::GiveUpHeld(offset) => {
            let handling = claiming.handling_of(&claim).filter(|_| is_held_at(&claim, offset));
            handling.ok_or_else(|| not_held(offset))?.doubt.lift();
            Ok(done)
        }
        Action::DiscardOutput(offset) => {
            let is_discarded = claim.positions.with(|outbox| outbox.discard_totals(offset));
            if is_discarded { Ok(done) } else { Err(no_total(offset)) }
        }
        Action::SkipTimer(number) => {
            let is_skipped = claim.skip_timer(number);
            if is_skipped { Ok(done) } else { Err(no_timer(number)) }
        }
        Action::Pause if is_paused => refuse(format!("{partition} is already paused")),
        Action::Pause => {
            claiming.registry.pause(partition, PausedBy::Operator).ok_or(ActionError::NotOwned)?;
            Ok(done)
        }
        Action::Resume if is_paused => {
            claiming.registry.unpause(partition).ok_or(ActionError::NotOwned)?;
            Ok(done)
        }
        Action::Resume if claim.is_stopped_for_state() => {
            claim.retry();
            Ok(done)
        }
        Action::Resume if claim.gate.is_halted_as(HaltReason::TopicPaused) => {
            refuse(format!("the application has paused the topic of {partition}, and must resume it"))
        }
        Action::Resume => {
            refuse(format!("{partition} is not paused; if it is stopped at a record, retry that"))
        }
    }
}

/// Stores the letter before the record is given up. With transactions, both take effect in one.
async fn dead_letter(
    claiming: &Claiming,
    claim: Arc<OwnedPartition>,
    offset: i64,
) -> Result<ActionOutcome, ActionError> {
    let input = blocking_input_at(&claim, offset)?;

    // a pulled subscription has no settings of its own
    let default_handling = Handling::default();
    let handling = claiming.handling_of(&claim).unwrap_or(&default_handling);

    let topic = operator_letter_topic(&claiming.config, claiming.handling_of(&claim));
    let letters = claiming.dead_letters();
    let topic = topic.ok_or_else(no_letter_topic)?;
    let letters = letters.ok_or_else(no_letter_topic)?;

    let stream = claiming.stream_of(&claim).ok_or_else(shut_down)?;
    let queue = stream.queue.address().ok_or_else(shut_down)?;
    if input.offsets.end != offset + 1 {
        return Err(ActionError::Refused(format!(
            "the batch at offset {offset} is unreadable, and can only be skipped"
        )));
    }

    let record = claiming.read_again(&claim, offset).await.map_err(ActionError::Failed)?;
    let failure =
        Failure { partition: Arc::clone(&claim), offset, why: input.why.clone(), attempts: input.attempts };
    let letter = Destination::new(handling, &letters, Arc::clone(&topic)).letter(&record, &failure, &queue);
    let letter = letter.map_err(|error| ActionError::Failed(error.to_string()))?;

    give_up(claiming, claim, input, Some(letter)).await
}

async fn give_up(
    claiming: &Claiming,
    claim: Arc<OwnedPartition>,
    record: BlockingInput,
    letter: Option<Letter>,
) -> Result<ActionOutcome, ActionError> {
    let offset = record.offsets.start;

    Recovery::give_up_on_request(claiming, claim, record, letter).await.map_err(|error| match error {
        NotGivenUp::NotOwned => ActionError::NotOwned,
        NotGivenUp::NotBlocking => not_blocking(offset),
        NotGivenUp::LetterNotStored(error) => letter_not_stored(error),
        NotGivenUp::OnlyLetterStored => ActionError::Failed(
            "the letter is stored, but the partition has moved meanwhile; its next owner may handle the \
             record too, so check that before you repeat the action or redrive the letter"
                .to_owned(),
        ),
    })
}

/// Why the record at `offset` may be a good one, if it is unfinished and has not failed.
fn bystander_at(claiming: &Claiming, claim: &OwnedPartition, offset: i64) -> Option<Bystander> {
    let has_failed = claim.blocking_inputs().any(|input| input.offsets.start == offset);
    let is_unfinished = claim.unacknowledged(offset).is_some();

    Bystander::of(claiming, claim).filter(|_| is_unfinished && !has_failed)
}

/// The error for an [`Action::Skip`] whose second offset is not `end`, the offset after the record or batch.
pub(crate) fn wrong_next(offset: i64, end: i64) -> ActionError {
    let why = if end == offset + 1 {
        format!("only offset {offset} can be skipped; remove next")
    } else {
        format!(
            "the whole batch at offset {offset} is unreadable; to give up all its records, add next={end}"
        )
    };

    ActionError::Refused(why)
}

/// Unlike a failure policy, an action makes only one attempt at its letter.
pub(crate) fn letter_not_stored(error: DeadLetterError) -> ActionError {
    ActionError::Failed(format!("{error}; the record is not given up, so then repeat the action"))
}

pub(crate) fn no_letter_topic() -> ActionError {
    let why = "the failure policy names no dead-letter topic; set troupe.actions.dead.letter.topic, or skip";
    ActionError::Refused(why.to_owned())
}

pub(crate) fn not_blocking(offset: i64) -> ActionError {
    ActionError::Refused(format!("the record at offset {offset} does not hold up the partition"))
}

pub(crate) fn not_held(offset: i64) -> ActionError {
    ActionError::Refused(format!("the failure policy holds no record at offset {offset}"))
}

pub(crate) fn no_total(offset: i64) -> ActionError {
    ActionError::Refused(format!("no rejected total holds up the partition at offset {offset}"))
}

fn rejected_total_at(claim: &OwnedPartition, offset: i64) -> Option<BlockingRecord> {
    let total = claim.positions.with(|outbox| outbox.rejected_total())?;

    if total.offset != offset {
        return None;
    }

    Some(BlockingRecord {
        why: total.why,
        attempts: total.attempts,
        next: offset + 1,
        is_stopped: false,
        is_in_batch: false,
        is_held: false,
        is_total: true,
        timer: None,
        dead_letter_topic: None,
        record: Err("the output is the total of several records, none of which is at fault".to_owned()),
    })
}

/// The timer that has failed while the partition was at `offset`.
fn failing_timer_at(claim: &OwnedPartition, offset: i64) -> Option<BlockingRecord> {
    let timer = claim.failing_timer().filter(|timer| timer.report.offset == offset)?;

    Some(BlockingRecord {
        why: timer.report.why,
        attempts: timer.report.attempts,
        next: offset + 1,
        is_stopped: false,
        is_in_batch: false,
        is_held: false,
        is_total: false,
        timer: Some(timer.number),
        dead_letter_topic: None,
        record: Err("a timer fails, and no record is at fault".to_owned()),
    })
}

/// The error for an [`Action::SkipTimer`] that names no failing timer.
pub(crate) fn no_timer(number: u32) -> ActionError {
    ActionError::Refused(format!("timer {number} is not failing; pass the number that health names now"))
}

/// The input at `offset`, if the status reports it as holding up the partition, or if it is the first record
/// that a handler has not acknowledged.
fn blocking_input_at(claim: &OwnedPartition, offset: i64) -> Result<BlockingInput, ActionError> {
    if claim.credit.has_lost_actor() {
        return Err(ActionError::Refused(ACTOR_ENDED.to_owned()));
    }

    let reported = claim.blocking_inputs().find(|input| input.offsets.start == offset);
    if reported.is_none()
        && let Some(total) = claim.positions.with(|outbox| outbox.rejected_total())
    {
        let TopicPartition { topic, partition, .. } = &claim.topic_partition;
        return Err(ActionError::Refused(discard_advice(topic, *partition, total.offset)));
    }

    let is_first_held = claim.first_held().is_some_and(|held| held.offset == offset);
    let is_first = is_first_held || claim.positions.handled() == offset;
    let input = match reported {
        None if is_first => claim.unacknowledged(offset),
        reported => reported,
    };

    match input {
        Some(input) if !claim.has_given_up(&input) => Ok(input),
        _ => Err(not_blocking(offset)),
    }
}

/// Whether a failure has stopped the partition at `offset`, or the output of that record is rejected and the
/// give-up limit has refused a record of the partition.
fn is_stopped_at(claim: &OwnedPartition, offset: i64) -> bool {
    let give_up_counts = claim.give_up_counts.get();
    let is_limited = give_up_counts.is_some_and(|counts| counts.has_refused(&claim.topic_partition));

    let has_halt = claim.halts().into_iter().any(|(reason, halt)| {
        matches!(reason, HaltReason::Failed | HaltReason::Unreadable)
            && halt.offset.unwrap_or_else(|| claim.positions.acked()) == offset
    });
    if has_halt {
        return true;
    }

    is_limited && claim.rejection().is_some_and(|rejection| rejection.input.offsets.start == offset)
}

fn is_held_at(claim: &OwnedPartition, offset: i64) -> bool {
    claim.retried().is_some_and(|retried| retried.offset == offset && retried.is_held)
}

/// The topic for an operator's dead letters: the first of the subscription's failure policy, or else
/// `troupe.actions.dead.letter.topic`. `handling` is `None` if the subscription is pulled.
pub(super) fn operator_letter_topic(
    config: &ConsumerConfig,
    handling: Option<&Handling>,
) -> Option<Arc<str>> {
    let of_policy = handling.and_then(|handling| handling.on_failure.dead_letter_topics().next());

    match of_policy {
        Some(topic) => Some(Arc::clone(topic)),
        None => config.actions_dead_letter_topic.as_deref().map(Into::into),
    }
}
