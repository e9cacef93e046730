//! Skips and an operator's actions in a share group. They affect this member and the records that it holds.

use std::sync::Arc;

use futures_util::future::join_all;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::{ACTOR_ENDED, FaultKind, PAUSED_BY_OPERATOR};
use kafka_troupe_proto::kafka::share_fetch::Ack;
use tokio::time::timeout;

use super::actions::{
    Action, ActionError, BlockingRecord, letter_not_stored, no_letter_topic, no_timer, no_total,
    not_blocking, not_held, operator_letter_topic, wrong_next,
};
use super::handle::ConsumerHandle;
use super::skipping::SkipError;
use crate::actors::share::StalledRecord;
use crate::actors::stream_queue::PassedOver;
use crate::base::clock;
use crate::data::record::Record;
use crate::system::consumer_system::kind::Holding;
use crate::system::consumer_system::recovery::{ActionOutcome, CANCEL_TIMEOUT, SkipOutcome};
use crate::system::consumer_system::sharing::Share;

impl ConsumerHandle {
    /// Skips the stalled record or batch that ends before `next`, and returns whether there is one. This
    /// member and its added members can all read the partition, but only one has that record.
    pub(super) fn skip_in_share_group(&self, partition: &TopicPartition, next: i64) -> bool {
        self.with_added().iter().any(|member| match member.holding(partition) {
            Some(Holding::Share(share)) => share.skip_to(partition, next),
            Some(Holding::Claim(..)) | None => false,
        })
    }
}

impl Share {
    /// A record of the partition that has failed, waits or hangs, and that an operator may give up.
    fn find_stalled(
        &self,
        key: &TopicPartition,
        is_wanted: impl Fn(&StalledRecord) -> bool,
    ) -> Option<StalledRecord> {
        let stuck_after = self.member.parts.config.handler_stuck;
        let stuck_calls = self.streams.iter().flat_map(|stream| stream.calls.stuck(stuck_after));
        let still_locked = stuck_calls.filter(|call| !call.lock.has_ended());

        let mut all = self.member.backlog.stalled_records().into_iter().chain(still_locked);
        all.find(|stalled| stalled.lock.partition == *key && !stalled.awaits_actor() && is_wanted(stalled))
    }

    /// Whether the application's actor has ended. No record is at fault then, so none may be given up.
    fn has_lost_actor(&self) -> bool {
        let is_detached = self.streams.iter().any(|stream| stream.report.lock().status.stopped.is_some());
        let stalled = self.member.backlog.stalled_records();

        is_detached || stalled.iter().any(StalledRecord::awaits_actor)
    }

    fn stalled_at(&self, key: &TopicPartition, offset: i64) -> Result<StalledRecord, ActionError> {
        if self.has_lost_actor() {
            return Err(ActionError::Refused(ACTOR_ENDED.to_owned()));
        }

        self.find_stalled(key, |stalled| stalled.offsets.start == offset).ok_or_else(|| not_blocking(offset))
    }

    /// Skips a record on request, and logs and counts that.
    fn reject(&self, stalled: &StalledRecord) {
        let record = passed_over(stalled);
        let next = stalled.next();
        tracing::error!(
            partition = %record.partition,
            record.offset,
            next,
            why = record.why,
            "the record is skipped on request"
        );

        self.streams[0].count_skipped(record);
        self.member.backlog.give_up(stalled, Ack::Reject);
    }

    /// Cancels the call with a record that is given up, if a stream has one.
    async fn cancel_call(&self, given_up: &StalledRecord) -> ActionOutcome {
        let calls = self.streams.iter().map(|stream| &stream.calls).filter(|calls| calls.running() > 0);
        let ends = join_all(calls.map(|calls| calls.cancel(given_up)));
        let call_may_finish = timeout(CANCEL_TIMEOUT, ends).await.is_err();

        self.leave_waiting_records_if_stuck();
        ActionOutcome { call_may_finish, letter_is_pending: false }
    }

    /// A call that is stuck keeps its place. If no place is left, the records that wait for one would block
    /// their partitions for the whole group, so they are left to the other members.
    fn leave_waiting_records_if_stuck(&self) {
        let stuck_after = self.member.parts.config.handler_stuck;
        if self.streams.iter().all(|stream| stream.calls.are_all_stuck(self.member.window, stuck_after)) {
            self.member.backlog.give_up_places();
        }
    }

    /// Skips a single stalled record.
    pub(super) async fn skip(
        &self,
        partition: TopicPartition,
        offset: i64,
    ) -> Result<SkipOutcome, SkipError> {
        let stalled = match self.stalled_at(&partition, offset) {
            Ok(stalled) => stalled,
            Err(_) if self.has_lost_actor() => return Err(SkipError::ActorEnded(partition)),
            Err(_) => return Err(SkipError::NotBlocking { partition, offset }),
        };
        if stalled.next() != offset + 1 {
            return Err(SkipError::UnreadableBatch { partition, offset, resume_at: stalled.next() });
        }

        self.reject(&stalled);
        Ok(SkipOutcome { call_may_finish: self.cancel_call(&stalled).await.call_may_finish })
    }

    fn skip_to(&self, key: &TopicPartition, next: i64) -> bool {
        let Some(stalled) = self.find_stalled(key, |stalled| stalled.next() == next) else { return false };
        if self.has_lost_actor() {
            return false;
        }

        self.reject(&stalled);
        self.leave_waiting_records_if_stuck();
        true
    }

    /// Where an operator's dead letters go.
    fn letter_topic(&self) -> Option<Arc<str>> {
        operator_letter_topic(&self.member.parts.config, Some(&self.streams[0].handling))
    }

    pub(super) fn inspect(&self, key: &TopicPartition, offset: i64) -> Result<BlockingRecord, ActionError> {
        let stalled = self.stalled_at(key, offset)?;

        Ok(BlockingRecord {
            next: stalled.next(),
            record: record_of(&stalled),
            is_stopped: stalled.stop.is_some(),
            is_in_batch: false,
            is_held: stalled.kind == FaultKind::RecordHeld,
            attempts: stalled.attempts,
            why: stalled.why,
            is_total: false,
            timer: None,
            dead_letter_topic: self.letter_topic(),
        })
    }

    pub(super) async fn act(
        &self,
        key: &TopicPartition,
        action: Action,
    ) -> Result<ActionOutcome, ActionError> {
        let backlog = &self.member.backlog;
        let refuse = |why| Err(ActionError::Refused(why));

        match action {
            Action::Retry(offset) => {
                let is_stopped = self.stalled_at(key, offset).is_ok_and(|stalled| stalled.stop.is_some());
                if !is_stopped {
                    return refuse(format!("{key} is not stopped at offset {offset}"));
                }
                backlog.retry(key);
            }
            Action::Skip(offset, next) => {
                let stalled = self.stalled_at(key, offset)?;
                if stalled.next() != next {
                    return Err(wrong_next(offset, stalled.next()));
                }
                self.reject(&stalled);
                return Ok(self.cancel_call(&stalled).await);
            }
            Action::DeadLetter(offset) => {
                let stalled = self.stalled_at(key, offset)?;
                let topic = self.letter_topic().ok_or_else(no_letter_topic)?;
                let record = record_of(&stalled).map_err(ActionError::Refused)?;

                // The record is accepted only once its letter is stored.
                let written = self.streams[0].write_letter(&topic, &record, passed_over(&stalled)).await;
                written.map_err(letter_not_stored)?;
                backlog.give_up(&stalled, Ack::Accept);
                return Ok(self.cancel_call(&stalled).await);
            }
            Action::GiveUpHeld(offset) => {
                if self.stalled_at(key, offset)?.kind != FaultKind::RecordHeld {
                    return Err(not_held(offset));
                }
                self.streams[0].handling.doubt.lift();
            }
            Action::SkipTimer(number) => return Err(no_timer(number)),
            Action::DiscardOutput(offset) => return Err(no_total(offset)),
            Action::Pause => {
                let was_paused = backlog.set_pause(key, Some(PAUSED_BY_OPERATOR));
                if was_paused {
                    return refuse(format!("{key} is already paused"));
                }
            }
            Action::Resume => {
                let was_paused = backlog.set_pause(key, None);
                if !was_paused {
                    return refuse(format!(
                        "{key} has no pause of its own; if it is stopped at a record, retry that"
                    ));
                }
            }
        }

        Ok(ActionOutcome::default())
    }
}

fn record_of(stalled: &StalledRecord) -> Result<Record, String> {
    match &stalled.record {
        Some(record) => Ok(record.clone()),
        None if stalled.stop.is_some() => Err("the record is unreadable, and can only be skipped".to_owned()),
        None => Err("only the blocked handler has the record, so it can only be skipped".to_owned()),
    }
}

fn passed_over(stalled: &StalledRecord) -> PassedOver {
    PassedOver {
        partition: stalled.lock.partition.clone(),
        offset: stalled.offsets.start,
        why: stalled.why.clone(),
        attempts: stalled.attempts,
        at: clock::now(),
    }
}
