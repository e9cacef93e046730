//! Gives up one record of a partition, and keeps all others.

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use tokio::time::timeout;

use super::{ConsumerHandle, ConsumerSystem, Parts};
use crate::actors::offset_committer::CommitSkip;
use crate::actors::stream_queue::{Clear, Failure};
use crate::data::record::{ReadOptions, Record};
use crate::data::registry::{Blocker, OwnedPartition};
use crate::services::admin::{KafkaAdmin, PartitionReadOptions, ReadUntil, StartAt};

/// Why [`ConsumerHandle::skip`] has given up no record.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SkipError {
    /// This member does not own the partition.
    #[error("skip {0}: this member does not own the partition; skip on its owner")]
    NotOwned(TopicPartition),
    /// The record is handled, is already given up, or has not been delivered.
    #[error(
        "skip {partition}: the record at offset {offset} does not hold up the partition; pass the offset that health names now"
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
        "skip {partition}: the whole batch at offset {offset} is unreadable; to give it up, seek to {resume_at}"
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
    /// The system has shut down.
    #[error("skip {0}: the consumer system has shut down")]
    NotRunning(TopicPartition),
}

#[derive(Message)]
#[rtype(result = "Result<(), SkipError>")]
struct Skip(TopicPartition, i64);

impl ConsumerHandle {
    /// Gives up the record at `offset`, and resumes its partition. The record must have failed, have output that its topic
    /// refuses, or be delivered and unacknowledged. It is logged, and counts among its stream's skipped records.
    ///
    /// No other record is lost. The call waits up to `troupe.drain.timeout.ms` for running handlers, and delivery then
    /// restarts at the first record that could not be committed, so later ones can repeat. A partition's actor is
    /// recreated, and does not receive the record even if it starts at an earlier offset.
    ///
    /// Only this member knows of the skip. If the partition moves before a commit has passed the record, or if the next
    /// owner's actor starts before it, the record is delivered again.
    ///
    /// # Errors
    /// Returns [`SkipError`] if this member does not own the partition, or the record does not hold it up. A repeated call
    /// therefore changes nothing.
    pub async fn skip(&self, topic: &str, partition: i32, offset: i64) -> Result<(), SkipError> {
        let partition = TopicPartition::new(topic, partition);
        self.system
            .send(Skip(partition.clone(), offset))
            .await
            .unwrap_or(Err(SkipError::NotRunning(partition)))
    }
}

impl Handler<Skip> for ConsumerSystem {
    type Result = ResponseActFuture<Self, Result<(), SkipError>>;

    fn handle(&mut self, Skip(partition, offset): Skip, _: &mut Self::Context) -> Self::Result {
        #[cfg(feature = "share")]
        if let Some(share) = self.parts.sharing.as_ref().and_then(|it| it.of(&partition)) {
            return Box::pin(fut::ready(share.skip(partition, offset)));
        }
        self.forget_ended();
        if let Some(owner) = self.added.iter().find(|it| it.reads(&partition)).cloned() {
            return Box::pin(fut::wrap_future(async move {
                owner.skip(&partition.topic, partition.partition, offset).await
            }));
        }
        let before = self.parts.registry.get(&partition);
        let skipped = skip(Arc::clone(&self.parts), partition.clone(), offset);
        Box::pin(skipped.into_actor(self).map(move |outcome, this, _| {
            if before.is_some_and(|claim| claim.gate.is_closed()) {
                this.restart_delivery(&partition);
            }
            if outcome.is_ok() {
                this.settling.forget(&partition);
            }
            outcome
        }))
    }
}

impl ConsumerSystem {
    /// Starts a claim that a seek or a skip has put in the registry. This also resumes a stopped stream.
    pub(super) fn restart_delivery(&mut self, partition: &TopicPartition) {
        self.notify_halts(self.parts.registry.get(partition).into_iter().collect());
        self.fetch_again(|owned| owned.topic_partition == *partition);
    }
}

async fn skip(parts: Arc<Parts>, partition: TopicPartition, offset: i64) -> Result<(), SkipError> {
    let not_blocking = || SkipError::NotBlocking { partition: partition.clone(), offset };
    let claim = parts.registry.get(&partition).ok_or_else(|| SkipError::NotOwned(partition.clone()))?;
    let blocker =
        claim.blockers().find(|it| it.offsets.start == offset).or_else(|| claim.unacknowledged(offset));
    let blocker = blocker.ok_or_else(not_blocking)?;
    if blocker.offsets.end != offset + 1 {
        return Err(SkipError::UnreadableBatch { partition, offset, resume_at: blocker.offsets.end });
    }
    match parts.end_and_give_up(claim, &blocker, Loss::Skipped).await {
        Some(true) => Ok(()),
        Some(false) => Err(not_blocking()),
        None => Err(SkipError::NotOwned(partition.clone())),
    }
}

/// What becomes of a record that is given up.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    Skipped,
    /// Its dead letter is stored.
    Lettered,
}

impl Parts {
    /// Gives up a record under the partition's current claim. Returns `false` if the record has finished or is already
    /// given up, and `None` if the partition is no longer owned.
    pub(super) async fn end_and_give_up(
        &self,
        mut claim: Arc<OwnedPartition>,
        blocker: &Blocker,
        loss: Loss,
    ) -> Option<bool> {
        while !claim.has_given_up(blocker) {
            self.end_claim(&claim).await;
            match self.give_up(&claim, blocker, loss).await {
                None => claim = self.registry.get(&claim.topic_partition)?,
                outcome => return outcome,
            }
        }
        Some(false)
    }

    /// Fetches a record that the stream may no longer have.
    pub(super) async fn read_again(&self, claim: &OwnedPartition, offset: i64) -> Result<Record, String> {
        let read = ReadOptions::from(&*self.config);
        let mut options = PartitionReadOptions {
            backoff: self.config.refresh_leader_backoff,
            until: ReadUntil::Offset(offset + 1),
            read,
            ..Default::default()
        };
        // the reader must manage every record that the fetchers do
        options.most_fetch_bytes =
            options.most_fetch_bytes.max(self.config.fetch_message_max_bytes_limit.cast_signed());
        let start = [(claim.topic_partition.clone(), StartAt::Offset(offset))];
        let first =
            async { KafkaAdmin::with(self.client()).read_partitions(start, options).await.next().await };
        let why = match timeout(self.config.socket_timeout, Box::pin(first)).await {
            Ok(Some(Ok(record))) if record.offset() == offset && !claim.commits.incarnation.is_outdated() => {
                return Ok(record);
            }
            Ok(Some(Err(error))) => error.to_string(),
            Ok(_) => "it is no longer in the log; skip it".to_owned(),
            Err(_) => "its leader has not responded".to_owned(),
        };
        Err(format!("the record at offset {offset} cannot be read: {why}"))
    }

    /// Closes a claim that is about to be replaced. Returns whether its handler has finished in time.
    pub(super) async fn end_claim(&self, claim: &OwnedPartition) -> bool {
        let partition = &claim.topic_partition;
        claim.gate.begin_drain();
        if let Some(stream) = self.streams.of(&partition.topic, claim.thread.index()) {
            stream.queue.do_send(Clear(vec![partition.clone()]));
        }
        let has_finished = claim.wound_up(self.config.drain_timeout).await;
        if !has_finished {
            tracing::warn!(%partition, why = "seek", "timed out waiting for the handler; seeking anyway");
        }
        claim.gate.close();
        has_finished
    }

    /// Replaces a closed claim with one that omits the record. Returns `false` if the record has finished meanwhile, and
    /// `None` if the claim is no longer current.
    pub(super) async fn give_up(
        &self,
        claim: &Arc<OwnedPartition>,
        blocker: &Blocker,
        loss: Loss,
    ) -> Option<bool> {
        if !claim.is_held_up_by(blocker) {
            return self.registry.renew(claim, Arc::new(claim.renewed())).then_some(false);
        }
        let commit = || self.committer.send(CommitSkip(Arc::clone(claim), blocker.clone()));
        let is_committed = claim.has_reached(blocker) && matches!(commit().await, Ok(Ok(Some(_))));
        if !is_committed && !self.registry.renew(claim, Arc::new(claim.renewed().omitting(blocker))) {
            return None;
        }
        claim.name(blocker.clone());
        if loss == Loss::Lettered {
            return Some(true);
        }
        let Blocker { offsets, why, attempts, .. } = blocker.clone();
        let failure = Failure { partition: Arc::clone(claim), offset: offsets.start, why, attempts };
        tracing::warn!(%failure, next = offsets.end, "the record is skipped by the application or an operator");
        if let Some(stream) = self.streams.of(&claim.topic_partition.topic, claim.thread.index()) {
            self.streams.report_of(&stream.name).count_skipped(offsets.end.abs_diff(offsets.start), failure);
        }
        Some(true)
    }
}
