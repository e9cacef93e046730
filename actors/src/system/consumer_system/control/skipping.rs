//! Gives up one record of a partition, and keeps all others.

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::{ACTOR_ENDED, discard_advice};

use super::actions::{Action, ActionError};
use super::hung_batches::{Bystander, split};
use crate::data::registry::OwnedPartition;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::kind::Holding;
use crate::system::consumer_system::recovery::{NotGivenUp, Recovery, SkipOutcome};
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem};

/// Why [`ConsumerHandle::skip`] has given up no record.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SkipError {
    /// This member does not own the partition.
    #[error("skip {0}: this member does not own the partition; skip on its owner")]
    NotOwned(TopicPartition),
    /// The record is handled, is already given up, or has not been delivered.
    #[error(
        "skip {partition}: the record at offset {offset} does not hold up the partition; pass the offset \
         that health names now"
    )]
    #[non_exhaustive]
    NotBlocking {
        /// The record's partition.
        partition: TopicPartition,
        /// The requested offset.
        offset: i64,
    },
    /// The record is the first of an unreadable batch, whose other records would be lost too.
    #[error(
        "skip {partition}: the whole batch at offset {offset} is unreadable; to give it up, seek to \
         {resume_at}"
    )]
    #[non_exhaustive]
    UnreadableBatch {
        /// The record's partition.
        partition: TopicPartition,
        /// The requested offset.
        offset: i64,
        /// The offset after the batch.
        resume_at: i64,
    },
    /// The record is one of a batch whose call has not returned, so another may be at fault. That call is
    /// cancelled, and its records are delivered one by one.
    #[error(
        "skip {0}: any record of the running batch may be at fault, so they are now delivered one by one; \
         skip the record that health names next"
    )]
    InBatch(TopicPartition),
    /// The partition waits for a rejected total, at which no single record is at fault.
    #[error("skip {partition}: {}", discard_advice(&partition.topic, partition.partition, *offset))]
    #[non_exhaustive]
    RejectedTotal {
        /// The total's input partition.
        partition: TopicPartition,
        /// The offset to pass to [`ConsumerHandle::discard_output`].
        offset: i64,
    },
    /// The application's actor, to which the partition's stream delivers, has ended. Any later record would
    /// fail too.
    #[error("skip {0}: {ACTOR_ENDED}")]
    ActorEnded(TopicPartition),
    /// The system has shut down.
    #[error("skip {0}: the consumer system has shut down")]
    NotRunning(TopicPartition),
    /// The failure policy does not hold the record.
    #[error("skip {partition}: no record is held at offset {offset}; pass the offset that health names now")]
    #[non_exhaustive]
    NotHeld {
        /// The record's partition.
        partition: TopicPartition,
        /// The requested offset.
        offset: i64,
    },
    /// No durable timer with this number is failing.
    #[error("skip {partition}: timer {timer} is not failing; pass the number that health names now")]
    #[non_exhaustive]
    TimerNotFailing {
        /// The timer's partition.
        partition: TopicPartition,
        /// The requested number.
        timer: u32,
    },
}

#[derive(Message)]
#[rtype(result = "Result<SkipOutcome, SkipError>")]
struct Skip {
    partition: TopicPartition,
    offset: i64,
}

impl ConsumerHandle {
    /// Gives up the record at `offset`, and resumes its partition. The record must have failed, have output
    /// that its topic refuses, be too large to fetch, or be delivered and unacknowledged. It is logged, and
    /// counts among its stream's skipped records.
    ///
    /// No other record is lost. The call waits up to `troupe.drain.timeout.ms` for running handlers, and
    /// delivery then restarts at the first record that could not be committed, so later ones can repeat. A
    /// partition's actor is recreated, and does not receive the record even if it starts at an earlier
    /// offset.
    ///
    /// The calls of the partition that outlast that wait are cancelled, and beside a stuck call it lasts only
    /// a second. If a `timeout` could not cancel the handler's calls either, or one blocks its thread, the
    /// record is given up all the same, and [`SkipOutcome::call_may_finish`] is set.
    ///
    /// Only this member knows of the skip. If the partition moves before a commit has passed the record, or
    /// if the next owner's actor starts before it, the record is delivered again.
    ///
    /// # Errors
    /// Returns [`SkipError`] if this member does not own the partition, or the record does not hold it up. A
    /// repeated call therefore changes nothing. A record that has succeeded holds up nothing, even if no
    /// commit has passed it yet.
    pub async fn skip(&self, topic: &str, partition: i32, offset: i64) -> Result<SkipOutcome, SkipError> {
        let partition = TopicPartition::new(topic, partition);
        let skip = Skip { partition: partition.clone(), offset };

        let reply = self.send_to_owner(&partition, skip).await;
        reply.unwrap_or(Err(SkipError::NotRunning(partition)))
    }

    /// Says that the record which the failure policy holds at `offset` fails by its own fault, and not by an
    /// outage. The policy skips or dead-letters it after its next attempt. **Until a call succeeds, it also
    /// gives up every other record of the subscription as soon as its retries are used up**, so an outage
    /// would empty the backlog. [`FailurePolicy::then`](kafka_troupe_proto::group::FailurePolicy::then) says
    /// when a record is held.
    ///
    /// Only this member knows of the decision, which also ends once nothing has failed for 30 s.
    ///
    /// # Errors
    /// [`SkipError::NotOwned`], [`SkipError::NotHeld`] and [`SkipError::NotRunning`].
    pub async fn give_up_held(&self, topic: &str, partition: i32, offset: i64) -> Result<(), SkipError> {
        let partition = TopicPartition::new(topic, partition);
        let Some(owner) = self.owner_of(&partition) else {
            return Err(SkipError::NotOwned(partition));
        };

        let outcome = owner.act(partition.clone(), Action::GiveUpHeld(offset)).await;
        outcome.map(drop).map_err(|error| match error {
            ActionError::NotOwned => SkipError::NotOwned(partition),
            ActionError::Refused(_) => SkipError::NotHeld { partition, offset },
            ActionError::Failed(_) => SkipError::NotRunning(partition),
        })
    }

    /// Gives up the durable timer that keeps failing, by the number that health names. The timer is deleted
    /// without a further call, and the partition's later timers fire.
    ///
    /// Only this member knows of the decision. If the partition moves before the commit, the timer fails on
    /// its next owner.
    ///
    /// # Errors
    /// [`SkipError::NotOwned`], and [`SkipError::TimerNotFailing`]. A repeated call therefore changes
    /// nothing.
    pub async fn skip_timer(&self, topic: &str, partition: i32, timer: u32) -> Result<(), SkipError> {
        let partition = TopicPartition::new(topic, partition);
        let Some(claim) = self.claim_of(&partition) else {
            return Err(SkipError::NotOwned(partition));
        };

        let is_skipped = claim.skip_timer(timer);
        if is_skipped { Ok(()) } else { Err(SkipError::TimerNotFailing { partition, timer }) }
    }
}

impl Handler<Skip> for ConsumerSystem {
    type Result = ResponseActFuture<Self, Result<SkipOutcome, SkipError>>;

    fn handle(&mut self, Skip { partition, offset }: Skip, _: &mut Self::Context) -> Self::Result {
        let skipped = match self.kind.holding(&partition) {
            Some(Holding::Claim(claiming, claim)) => skip(claiming, claim, offset),
            #[cfg(feature = "share")]
            Some(Holding::Share(share)) => {
                return Box::pin(fut::wrap_future(async move { share.skip(partition, offset).await }));
            }
            None => return Box::pin(fut::ready(Err(SkipError::NotOwned(partition)))),
        };

        Box::pin(skipped.into_actor(self).map(move |outcome, this, _| {
            if outcome.is_ok() {
                this.monitor.position_changed(&partition);
            }
            outcome
        }))
    }
}

async fn skip(
    claiming: Arc<Claiming>,
    claim: Arc<OwnedPartition>,
    offset: i64,
) -> Result<SkipOutcome, SkipError> {
    let partition = claim.topic_partition.clone();
    let not_blocking = || SkipError::NotBlocking { partition: partition.clone(), offset };
    if claim.credit.has_lost_actor() {
        return Err(SkipError::ActorEnded(partition));
    }

    // a record that the status reports as holding up the partition, or has reported lately
    let reported = claim.blocking_inputs().find(|input| input.offsets.start == offset);
    if reported.is_none()
        && let Some(total) = claim.positions.with(|outbox| outbox.rejected_total())
    {
        return Err(SkipError::RejectedTotal { partition, offset: total.offset });
    }

    let has_failed = reported.is_some();
    let input = reported.or_else(|| claim.unacknowledged(offset)).ok_or_else(not_blocking)?;

    match Bystander::of(&claiming, &claim).filter(|_| !has_failed) {
        Some(Bystander::InBatch) if split(&claim).await => return Err(SkipError::InBatch(partition)),
        Some(Bystander::Waiting) => return Err(not_blocking()),
        // A batch that cannot be split has no other way out, and its call may yet handle the record.
        Some(Bystander::InBatch | Bystander::InBlockingBatch) | None => {}
    }

    // an input of several offsets is an unreadable batch
    if input.offsets.end != offset + 1 {
        return Err(SkipError::UnreadableBatch { partition, offset, resume_at: input.offsets.end });
    }

    match Recovery::give_up_on_request(&claiming, claim, input, None).await {
        Ok(outcome) => Ok(SkipOutcome { call_may_finish: outcome.call_may_finish }),
        Err(NotGivenUp::NotOwned) => Err(SkipError::NotOwned(partition.clone())),
        Err(_) => Err(not_blocking()),
    }
}
