//! Changes the position of a partition while the member runs.

use std::sync::Arc;
use std::time::SystemTime;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::IsolationLevel;

use super::skipping::Loss;
use super::{ConsumerHandle, ConsumerSystem, Parts};
use crate::actors::offset_committer::{CommitError, CommitSeek};
use crate::base::clock;
use crate::data::registry::OwnedPartition;
use crate::services::admin::KafkaAdmin;
use crate::services::rebalance_listener::BeforeStartingPartitions;

/// Moves a partition to another offset; see [`ConsumerHandle::seek`].
#[derive(Message, Clone, Debug)]
#[rtype(result = "Result<(), SeekError>")]
pub struct Seek {
    /// The partition to move, which this member must own.
    pub partition: TopicPartition,
    /// The next offset to deliver.
    pub offset: i64,
}

/// Why a seek failed. The partition keeps its position.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SeekError {
    /// This member does not own the partition.
    #[error(
        "seek {0}: this member does not own the partition; seek on its owner, or wait until it is assigned here"
    )]
    NotOwned(TopicPartition),
    /// The requested offset is negative.
    #[error("seek {partition}: invalid offset {offset}; use 0 or higher")]
    Negative {
        /// The partition to move.
        partition: TopicPartition,
        /// The requested offset.
        offset: i64,
    },
    /// The commit of the new position failed, or its result is unknown. The next commit stores the partition's actual
    /// position. If the member dies before then, the next owner may start at the requested offset.
    #[error("seek {partition} to {offset}: {source}")]
    NotStored {
        /// The partition to move.
        partition: TopicPartition,
        /// The requested offset.
        offset: i64,
        /// Why the commit failed.
        source: CommitError,
    },
    /// The partition's actor did not [flush](crate::Flush), so the seek would have skipped its deferred records. They are
    /// redelivered to a new actor.
    #[error(
        "seek {partition}: the partition's actor did not flush the records from offset {deferred}; seek again once it can flush"
    )]
    #[non_exhaustive]
    NotFlushed {
        /// The partition to move.
        partition: TopicPartition,
        /// The first deferred offset.
        deferred: i64,
    },
    /// The seek would have skipped records whose [output](crate::Output::emit) is not stored. They are redelivered.
    #[error(
        "seek {partition}: the output of the records from offset {offset} is not stored; seek again once it can be written, or skip a record whose output is rejected"
    )]
    #[non_exhaustive]
    OutputNotStored {
        /// The partition to move.
        partition: TopicPartition,
        /// The first offset that is redelivered.
        offset: i64,
    },
    /// The system has shut down.
    #[error("seek {0}: the consumer system has shut down")]
    NotRunning(TopicPartition),
    /// The partition's leader did not report the offset for a time.
    #[error("seek {partition} by time: {why}")]
    #[non_exhaustive]
    TimeNotFound {
        /// The partition to move.
        partition: TopicPartition,
        /// Why the lookup failed.
        why: String,
    },
    /// The member belongs to a share group, which has no position to move.
    #[error(
        "seek {0}: a share group has no position; stop its members, and use kafka-share-groups.sh --reset-offsets"
    )]
    ShareGroup(TopicPartition),
}

impl Parts {
    /// A client for which the logs of `topic` end where they do for the member's streams.
    pub(super) fn admin_for(&self, topic: &str) -> KafkaAdmin {
        let read_committed = self.config.isolation_level == IsolationLevel::ReadCommitted
            || self.writing.delays.contains_key(topic);
        KafkaAdmin::with(self.client()).with_read_committed(read_committed)
    }
}

/// Looks up the offset for a time in epoch milliseconds.
#[derive(Message)]
#[rtype(result = "Result<i64, String>")]
struct OffsetAt(TopicPartition, i64);

impl Handler<OffsetAt> for ConsumerSystem {
    type Result = ResponseFuture<Result<i64, String>>;

    fn handle(&mut self, OffsetAt(partition, time): OffsetAt, _: &mut Self::Context) -> Self::Result {
        let admin = self.parts.admin_for(&partition.topic);
        Box::pin(async move { admin.offset_at(&partition, time).await })
    }
}

impl ConsumerHandle {
    /// [Seeks](Self::seek) to the first record whose timestamp is at or after `time`, or to the end of the log if all
    /// records are older. Returns the new offset.
    ///
    /// # Errors
    /// The errors of [`seek`](Self::seek), and [`SeekError::TimeNotFound`] if the leader does not answer within
    /// `socket.timeout.ms`, or cannot search by time: that needs Kafka 0.10.1 and a message format with timestamps.
    pub async fn seek_to_time(
        &self,
        topic: &str,
        partition: i32,
        time: SystemTime,
    ) -> Result<i64, SeekError> {
        let key = TopicPartition::new(topic, partition);
        let offset = match self.system.send(OffsetAt(key.clone(), clock::millis(time))).await {
            Ok(found) => found.map_err(|why| SeekError::TimeNotFound { partition: key, why })?,
            Err(_) => return Err(SeekError::NotRunning(key)),
        };
        self.seek(topic, partition, offset).await.map(|()| offset)
    }
}

impl BeforeStartingPartitions {
    /// Starts a partition of this message at `offset` instead of its stored position. Call it before the listener replies.
    /// [`ConsumerHandle::seek`] has the same effect during that time, but the first message can precede the handle.
    ///
    /// With automatic commits the position is committed when the partition starts. If `offset` is out of range,
    /// `auto.offset.reset` applies. A start that is cancelled or fails discards its seek, so seek in every message. The
    /// seek is ignored with a warning if the member sees that the topic was recreated, and knows of no progress in the new
    /// log, because the offset may be one of the old log.
    ///
    /// # Errors
    /// [`SeekError::Negative`]; [`SeekError::NotOwned`] if the partition does not wait for this message, because the
    /// listener is late, or the partition was revoked or lost meanwhile.
    pub fn seek(&self, partition: &TopicPartition, offset: i64) -> Result<(), SeekError> {
        if offset < 0 {
            return Err(SeekError::Negative { partition: partition.clone(), offset });
        }
        let is_set = self.pending.seek(partition, Some(self.call), offset);
        is_set.then_some(()).ok_or_else(|| SeekError::NotOwned(partition.clone()))
    }
}

impl Handler<Seek> for ConsumerSystem {
    type Result = ResponseActFuture<Self, Result<(), SeekError>>;

    fn handle(&mut self, seek: Seek, _: &mut Self::Context) -> Self::Result {
        #[cfg(feature = "share")]
        if let Some(sharing) = &self.parts.sharing {
            let added = self.added.iter().filter_map(|it| it.sharing.upgrade());
            let mut all = std::iter::once(Arc::clone(sharing)).chain(added);
            let is_skip = all.any(|it| {
                it.of(&seek.partition).is_some_and(|share| share.skip_to(&seek.partition, seek.offset))
            });
            return Box::pin(fut::ready(is_skip.then_some(()).ok_or(SeekError::ShareGroup(seek.partition))));
        }
        self.forget_ended();
        let (own, added) = (seek_own(Arc::clone(&self.parts), seek.clone()), self.added.clone());
        let partition = seek.partition.clone();
        let sought = async move {
            match own.await {
                Err(SeekError::NotOwned(_)) => seek_in(&added, seek).await,
                outcome => outcome,
            }
        };
        Box::pin(sought.into_actor(self).map(move |outcome, this, _| {
            this.restart_delivery(&partition);
            if outcome.is_ok() {
                this.settling.forget(&partition);
            }
            outcome
        }))
    }
}

/// Forwards the seek to the added member that owns the partition.
async fn seek_in(added: &[ConsumerHandle], Seek { partition, offset }: Seek) -> Result<(), SeekError> {
    for member in added {
        match member.seek(&partition.topic, partition.partition, offset).await {
            Err(SeekError::NotOwned(_) | SeekError::NotRunning(_)) => {}
            outcome => return outcome,
        }
    }
    Err(SeekError::NotOwned(partition))
}

/// Replaces the claim with one at the new position, so that chunks and records of the old claim have no effect.
async fn seek_own(parts: Arc<Parts>, Seek { partition, offset }: Seek) -> Result<(), SeekError> {
    if offset < 0 {
        return Err(SeekError::Negative { partition, offset });
    }
    // no claim exists until the listener has replied, and the listener may be waiting for this seek
    if parts.listener.as_ref().is_some_and(|listener| listener.pending.seek(&partition, None, offset)) {
        return Ok(());
    }
    // a seek to just past a record that holds up the partition gives up that record alone
    let mut blocker = None;
    // retry if a stream restart renewed the claim meanwhile
    loop {
        let claim = parts.registry.get(&partition).ok_or_else(|| SeekError::NotOwned(partition.clone()))?;
        let named = || claim.blockers().find(|it| it.offsets.end == offset);
        blocker = blocker.or_else(named);
        match &blocker {
            Some(blocker) if claim.has_given_up(blocker) => return Ok(()),
            Some(_) => {}
            None => claim.require_finish(),
        }
        let is_stuck = !parts.end_claim(&claim).await && claim.positions.handled() == offset - 1;
        blocker = blocker.or_else(named).or_else(|| claim.unacknowledged(offset - 1).filter(|_| is_stuck));
        let is_done = match &blocker {
            Some(blocker) => parts.give_up(&claim, blocker, Loss::Skipped).await.is_some(),
            // after an error the partition continues at its old position
            None => reposition(&parts, &claim, offset)
                .await
                .inspect_err(|_| _ = parts.registry.renew(&claim, Arc::new(claim.renewed())))?,
        };
        if is_done {
            return Ok(());
        }
    }
}

/// Moves a closed claim, unless that loses the results of handled records. Returns `false` if it is no longer current.
async fn reposition(parts: &Parts, claim: &Arc<OwnedPartition>, offset: i64) -> Result<bool, SeekError> {
    let partition = claim.topic_partition.clone();
    // in this order, because a late handler may still advance both
    let (handled, deferred) = (claim.positions.handled(), claim.positions.finished());
    if let Some(held) = claim.positions.held_by_output().filter(|held| *held < offset) {
        let skips_only_letters =
            offset >= handled && claim.positions.progress(|it| it.released().has_only_letters());
        if !skips_only_letters && !claim.positions.with(|it| it.is_rejected()) {
            return Err(SeekError::OutputNotStored { partition, offset: held });
        }
        let letters = claim.positions.progress(|it| it.released().letters().len());
        tracing::warn!(%partition, from = held, letters, "the seek skips handled records whose output or letters are not stored");
    }
    if deferred < handled.min(offset) {
        return Err(SeekError::NotFlushed { partition, deferred });
    }
    let sought = parts.committer.send(CommitSeek { claim: Arc::clone(claim), offset }).await;
    match sought.unwrap_or(Err(CommitError::NotRunning)) {
        Ok(Some(_)) => {
            parts.registry.named.forget(&partition);
            tracing::info!(%partition, old = handled, new = offset, why = "seek", "position set");
            Ok(true)
        }
        Ok(None) => Ok(false),
        Err(source) => Err(SeekError::NotStored { partition, offset, source }),
    }
}
