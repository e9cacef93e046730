//! Pauses, resumes, skips and an operator's actions in a share group. They affect this member and the records that it holds.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::ACTOR_ENDED;
use kafka_troupe_proto::kafka::share_fetch::Ack;

use super::{Share, Sharing};
use crate::actors::share::{Stop, Trouble};
use crate::actors::stream_queue::PassedOver;
use crate::base::clock;
use crate::data::record::Record;
use crate::system::consumer_system::SkipError;
use crate::system::consumer_system::actions::{
    Action, ActionError, BlockingRecord, no_letter_topic, no_total, not_blocking, wrong_next,
};

impl Sharing {
    /// The subscription that the partition is or has been assigned to.
    pub(crate) fn of(&self, key: &TopicPartition) -> Option<&Share> {
        self.0.iter().find(|share| share.member.standing().partitions.contains_key(key))
    }

    /// Pauses or resumes the partitions of subscribed topics, even before they are assigned, and returns the others.
    pub(crate) fn set_paused(
        &self,
        mut partitions: Vec<TopicPartition>,
        is_paused: bool,
    ) -> Vec<TopicPartition> {
        partitions.retain(|key| {
            let Some(share) = self.0.iter().find(|it| it.member.parts.topics.contains(&key.topic)) else {
                return true;
            };
            share.member.backlog.set_pause(key, is_paused.then_some("paused by the application"));
            if !is_paused {
                share.member.backlog.retry(key);
            }
            false
        });
        partitions
    }

    pub(crate) fn retry_topic(&self, topic: &str) {
        for share in &self.0 {
            share
                .partitions()
                .iter()
                .filter(|key| *key.topic == *topic)
                .for_each(|key| share.member.backlog.retry(key));
        }
    }
}

impl Share {
    pub(super) fn partitions(&self) -> Vec<TopicPartition> {
        self.member.standing().partitions.keys().cloned().collect()
    }

    /// A record of the partition that has failed, waits or hangs.
    fn trouble(&self, key: &TopicPartition, is_wanted: impl Fn(&Trouble) -> bool) -> Option<Trouble> {
        let stuck = self.streams.iter().flat_map(|it| it.calls.stuck(self.member.parts.config.handler_stuck));
        let mut all =
            self.member.backlog.troubles().into_iter().chain(stuck.filter(|it| !it.lock.has_ended()));
        all.find(|it| it.lock.partition == *key && it.stop != Some(Stop::ActorEnded) && is_wanted(it))
    }

    fn has_lost_actor(&self) -> bool {
        let is_detached = self.streams.iter().any(|stream| stream.report.lock().status.stopped.is_some());
        let troubles = self.member.backlog.troubles();

        is_detached || troubles.iter().any(|trouble| trouble.stop == Some(Stop::ActorEnded))
    }

    fn trouble_at(&self, key: &TopicPartition, offset: i64) -> Result<Trouble, ActionError> {
        if self.has_lost_actor() {
            return Err(ActionError::Refused(ACTOR_ENDED.to_owned()));
        }
        self.trouble(key, |it| it.offsets.start == offset).ok_or_else(|| not_blocking(offset))
    }

    fn reject(&self, trouble: &Trouble) {
        let (record, next) = (passed_over(trouble), trouble.next());
        tracing::error!(partition = %record.partition, record.offset, next, why = record.why, "the record is skipped on request");
        self.streams[0].count_given_up(record, false);
        self.member.backlog.give_up(trouble, Ack::Reject);
    }

    pub(crate) fn skip(&self, partition: TopicPartition, offset: i64) -> Result<(), SkipError> {
        match self.trouble_at(&partition, offset) {
            Ok(it) if it.next() == offset + 1 => self.reject(&it),
            Ok(it) => return Err(SkipError::UnreadableBatch { partition, offset, resume_at: it.next() }),
            Err(_) if self.has_lost_actor() => return Err(SkipError::ActorEnded(partition)),
            Err(_) => return Err(SkipError::NotBlocking { partition, offset }),
        }
        Ok(())
    }

    /// Skips the troubled record or batch that ends before `next`, and returns whether there is one.
    pub(crate) fn skip_to(&self, key: &TopicPartition, next: i64) -> bool {
        let trouble = self.trouble(key, |trouble| trouble.next() == next).filter(|_| !self.has_lost_actor());
        trouble.inspect(|trouble| self.reject(trouble)).is_some()
    }

    fn letter_topic(&self) -> Option<Arc<str>> {
        let of_policy = self.streams[0].handling.on_failure.dead_letter_topics().next().cloned();
        of_policy.or_else(|| self.member.parts.config.actions_dead_letter_topic.as_deref().map(Into::into))
    }

    pub(crate) fn inspect(&self, key: &TopicPartition, offset: i64) -> Result<BlockingRecord, ActionError> {
        let trouble = self.trouble_at(key, offset)?;
        let (next, record, is_stopped) = (trouble.next(), record_of(&trouble), trouble.stop.is_some());
        let Trouble { why, attempts, .. } = trouble;
        let dead_letter_topic = self.letter_topic();
        Ok(BlockingRecord { why, attempts, next, is_stopped, is_total: false, dead_letter_topic, record })
    }

    pub(crate) async fn act(&self, key: &TopicPartition, action: Action) -> Result<(), ActionError> {
        let (backlog, refuse) = (&self.member.backlog, |why| Err(ActionError::Refused(why)));
        match action {
            Action::Retry(offset) if self.trouble_at(key, offset).is_ok_and(|it| it.stop.is_some()) => {
                backlog.retry(key);
            }
            Action::Retry(offset) => return refuse(format!("{key} is not stopped at offset {offset}")),
            Action::Skip(offset, next) => match self.trouble_at(key, offset)? {
                trouble if trouble.next() == next => self.reject(&trouble),
                trouble => return Err(wrong_next(offset, trouble.next())),
            },
            Action::DeadLetter(offset) => {
                let (trouble, topic) =
                    (self.trouble_at(key, offset)?, self.letter_topic().ok_or_else(no_letter_topic)?);
                let record = record_of(&trouble).map_err(ActionError::Refused)?;
                let written = self.streams[0].write_letter(&topic, &record, passed_over(&trouble)).await;
                written.map_err(|error| ActionError::Failed(error.to_string()))?;
                backlog.give_up(&trouble, Ack::Accept);
            }
            Action::DiscardOutput(offset) => return Err(no_total(offset)),
            Action::Pause | Action::Resume => {
                let why = (action == Action::Pause).then_some("paused by an operator");
                match (backlog.set_pause(key, why), why) {
                    (true, Some(_)) => return refuse(format!("{key} is already paused")),
                    (false, None) => {
                        return refuse(format!(
                            "{key} has no pause of its own; if it is stopped at a record, retry that"
                        ));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}

fn record_of(trouble: &Trouble) -> Result<Record, String> {
    trouble
        .record
        .clone()
        .ok_or_else(|| "the record is unreadable or blocks its thread, and can only be skipped".to_owned())
}

fn passed_over(Trouble { lock, offsets, why, attempts, .. }: &Trouble) -> PassedOver {
    PassedOver {
        partition: lock.partition.clone(),
        offset: offsets.start,
        why: why.clone(),
        attempts: *attempts,
        at: clock::now(),
    }
}
