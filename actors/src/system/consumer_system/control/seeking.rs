//! Changes the position of a partition while the member runs.

use std::sync::Arc;
use std::time::SystemTime;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};

use crate::actors::offset_committer::SeekError;
use crate::actors::stream_queue::{SeekTarget, StreamSeek, TakenBack};
use crate::base::clock;
use crate::services::admin::KafkaAdmin;
use crate::services::rebalance_listener::BeforeStartingPartitions;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::kind::MemberKind;
use crate::system::consumer_system::recovery::{Outcome, Reason, Recovery, refuse_seek_behind_state};
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem, Parts};

/// Moves a partition to another offset; see [`ConsumerHandle::seek`].
#[derive(Message, Clone, Debug)]
#[rtype(result = "Result<(), SeekError>")]
pub struct Seek {
    /// The partition to move, which this member must own.
    pub partition: TopicPartition,
    /// The next offset to deliver.
    pub offset: i64,
}

impl Parts {
    /// The offset for the target of a seek, which the partition's leader may have to look up.
    async fn offset_of(&self, partition: TopicPartition, target: SeekTarget) -> Result<i64, SeekError> {
        let time = match target {
            SeekTarget::Offset(offset) => return Ok(offset),
            SeekTarget::Time(time) => clock::millis(time),
            SeekTarget::Beginning => EARLIEST,
            SeekTarget::End => LATEST,
        };

        // At the member's own isolation level, both see the same end of the log.
        let admin =
            KafkaAdmin::with(self.client()).with_read_committed(self.reads_committed(&partition.topic));
        let found = admin.offset_at(&partition, time).await;
        found.map_err(|why| match target {
            SeekTarget::Time(_) => SeekError::TimeNotFound { partition, why },
            _ => SeekError::EndNotFound { partition, why },
        })
    }
}

/// A seek, and whether it may act as a skip.
#[derive(Message)]
#[rtype(result = "Result<(), SeekError>")]
struct SeekRequest {
    seek: Seek,
    /// A seek to just past a record that holds up the partition gives up that record alone.
    may_skip: bool,
}

/// Looks up the offset for the target of a seek.
#[derive(Message)]
#[rtype(result = "Result<i64, SeekError>")]
struct OffsetAt {
    partition: TopicPartition,
    target: SeekTarget,
}

impl Handler<OffsetAt> for ConsumerSystem {
    type Result = ResponseFuture<Result<i64, SeekError>>;

    fn handle(&mut self, OffsetAt { partition, target }: OffsetAt, _: &mut Self::Context) -> Self::Result {
        let parts = Arc::clone(&self.parts);
        Box::pin(async move { parts.offset_of(partition, target).await })
    }
}

impl ConsumerHandle {
    /// Moves a partition backwards or forwards, so that the next record delivered is the first at or after
    /// `offset`. In a loop that pulls the partition, use
    /// [`KafkaStream::seek`](crate::KafkaStream::seek), because this call would wait for the loop's own
    /// record.
    ///
    /// A seek to just past a record that holds up the partition is a [`skip`](Self::skip) of that record, so
    /// unfinished records before it are still delivered. The same holds for an
    /// [unreadable](crate::ConsumeError) batch. If that record has succeeded meanwhile and an earlier one has
    /// not, the seek gives up nothing. [`seek_exactly`](Self::seek_exactly) always moves.
    ///
    /// A member also remembers for ten minutes which record its health has reported. If that was 57 and the
    /// partition is then rewound to 40, a seek to 58 gives up only 57. On a new owner, the same call drops 40
    /// to 57.
    ///
    /// The seek drops queued records, and waits up to `troupe.drain.timeout.ms` for the record being handled.
    ///
    /// With automatic commits the new position is committed at once, otherwise by your next commit. The
    /// committed offset may decrease. `auto.offset.reset` applies to an offset before the log's start, and
    /// one beyond its end by default stops the partition.
    ///
    /// While the partition waits for `on_assigned` or a rebalance listener, the seek sets where it starts,
    /// and overrules their offset. The partition still waits for their answer.
    ///
    /// # Errors
    /// Returns [`SeekError`] if this member does not own the partition, `offset` is negative, or the position
    /// could not be committed. The partition then keeps its old position; see [`SeekError::NotStored`].
    pub async fn seek(&self, topic: &str, partition: i32, offset: i64) -> Result<(), SeekError> {
        let seek = Seek { partition: TopicPartition::new(topic, partition), offset };
        self.request_seek(SeekRequest { seek, may_skip: true }).await
    }

    /// Moves a partition like [`seek`](Self::seek), but is never a [`skip`](Self::skip): no record before
    /// `offset` is delivered afterwards. In a loop that pulls the partition, use
    /// [`KafkaStream::seek`](crate::KafkaStream::seek), because this call would wait for the loop's own
    /// record.
    ///
    /// For example, records 8 and 9 are both being retried. `seek` to 10 gives up only record 9, and delivers
    /// 8 again. `seek_exactly` to 10 drops both.
    ///
    /// # Errors
    /// The errors of [`seek`](Self::seek).
    pub async fn seek_exactly(&self, topic: &str, partition: i32, offset: i64) -> Result<(), SeekError> {
        let seek = Seek { partition: TopicPartition::new(topic, partition), offset };
        self.request_seek(SeekRequest { seek, may_skip: false }).await
    }

    async fn request_seek(&self, request: SeekRequest) -> Result<(), SeekError> {
        let partition = request.seek.partition.clone();
        self.system.send(request).await.unwrap_or(Err(SeekError::NotRunning(partition)))
    }

    /// [Seeks exactly](Self::seek_exactly) to the first record whose timestamp is at or after `time`, or to
    /// the end of the log if all records are older. Returns the new offset.
    ///
    /// # Errors
    /// The errors of [`seek`](Self::seek), and [`SeekError::TimeNotFound`] if the leader does not answer
    /// within `socket.timeout.ms`, or cannot search by time: that needs Kafka 0.10.1 and a message format
    /// with timestamps.
    pub async fn seek_to_time(
        &self,
        topic: &str,
        partition: i32,
        time: SystemTime,
    ) -> Result<i64, SeekError> {
        self.seek_to(topic, partition, SeekTarget::Time(time)).await
    }

    /// [Seeks exactly](Self::seek_exactly) to the oldest record that the partition still has. Returns the new
    /// offset.
    ///
    /// # Errors
    /// The errors of [`seek`](Self::seek), and [`SeekError::EndNotFound`] if the leader does not answer
    /// within `socket.timeout.ms`.
    pub async fn seek_to_beginning(&self, topic: &str, partition: i32) -> Result<i64, SeekError> {
        self.seek_to(topic, partition, SeekTarget::Beginning).await
    }

    /// [Seeks exactly](Self::seek_exactly) past all records that the partition has now. With
    /// `read_committed`, the log ends at its first open transaction. Returns the new offset.
    ///
    /// # Errors
    /// The errors of [`seek_to_beginning`](Self::seek_to_beginning).
    pub async fn seek_to_end(&self, topic: &str, partition: i32) -> Result<i64, SeekError> {
        self.seek_to(topic, partition, SeekTarget::End).await
    }

    async fn seek_to(&self, topic: &str, partition: i32, target: SeekTarget) -> Result<i64, SeekError> {
        let key = TopicPartition::new(topic, partition);
        let found = self.system.send(OffsetAt { partition: key.clone(), target }).await;
        let offset = found.unwrap_or(Err(SeekError::NotRunning(key)))?;

        self.seek_exactly(topic, partition, offset).await?;
        Ok(offset)
    }
}

impl BeforeStartingPartitions {
    /// Starts a partition of this message at `offset` instead of its stored position. Call it before the
    /// listener replies. A start that is cancelled or fails discards its seek, so seek in every message.
    ///
    /// The offset follows the rules of [`on_assigned`](crate::consumer_system::Builder::on_assigned), so it
    /// counts as a [stored one](crate::consumer_system::Builder::stores_offsets). If the member's settings do
    /// not allow that, the partition stops, and health says what to change.
    ///
    /// The seek is ignored with a warning if the member sees that the topic was recreated, and knows of no
    /// progress in the new log, because the offset may be one of the old log.
    ///
    /// # Errors
    /// [`SeekError::Negative`]; [`SeekError::NotOwned`] if the message does not list the partition, the
    /// listener has replied, or the partition was revoked or lost meanwhile.
    pub fn seek(&self, partition: &TopicPartition, offset: i64) -> Result<(), SeekError> {
        if offset < 0 {
            return Err(SeekError::Negative { partition: partition.clone(), offset });
        }

        let is_set = self.seeks.set(partition, offset);
        if is_set { Ok(()) } else { Err(SeekError::NotOwned(partition.clone())) }
    }
}

impl Handler<Seek> for ConsumerSystem {
    type Result = ResponseActFuture<Self, Result<(), SeekError>>;

    fn handle(&mut self, seek: Seek, ctx: &mut Self::Context) -> Self::Result {
        self.handle(SeekRequest { seek, may_skip: true }, ctx)
    }
}

impl Handler<SeekRequest> for ConsumerSystem {
    type Result = ResponseActFuture<Self, Result<(), SeekError>>;

    fn handle(&mut self, request: SeekRequest, _: &mut Self::Context) -> Self::Result {
        let partition = request.seek.partition.clone();

        let claiming = match &*self.kind {
            MemberKind::Claiming(claiming) => Arc::clone(claiming),
            #[cfg(feature = "share")]
            MemberKind::Sharing(_) => {
                let SeekRequest { seek, may_skip } = request;
                let is_skipped = may_skip && self.member.skip_in_share_group(&partition, seek.offset);
                let outcome = if is_skipped { Ok(()) } else { Err(SeekError::ShareGroup(partition)) };
                return Box::pin(fut::ready(outcome));
            }
        };

        // the application can send a `Seek` to this actor itself, so the handle cannot choose the owner
        let owner = self.member.owner_of(&partition);
        let added_owner = owner.filter(|owner| owner.address() != self.member.address());
        let sought = async move {
            let taken_back = None;
            match added_owner {
                Some(owner) => owner.request_seek(request).await,
                None => seek_own(&claiming, request, taken_back).await,
            }
        };

        Box::pin(sought.into_actor(self).map(move |outcome, this, _| {
            if outcome.is_ok() {
                this.monitor.position_changed(&partition);
            }
            outcome
        }))
    }
}

impl Handler<StreamSeek> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, seek: StreamSeek, ctx: &mut Self::Context) {
        let Some(claiming) = self.kind.claiming() else { return };

        let StreamSeek { partition, target, taken_back, reply } = seek;
        let sought = seek_for_stream(Arc::clone(claiming), partition.clone(), target, taken_back);

        ctx.spawn(sought.into_actor(self).map(move |outcome, this, _| {
            if outcome.is_ok() {
                this.monitor.position_changed(&partition);
            }
            // the application may have stopped waiting
            let _ = reply.send(outcome);
        }));
    }
}

/// Seeks for the loop that pulls the partition, and returns the new offset.
async fn seek_for_stream(
    claiming: Arc<Claiming>,
    partition: TopicPartition,
    target: SeekTarget,
    taken_back: Option<TakenBack>,
) -> Result<i64, SeekError> {
    let sought = async {
        let offset = claiming.offset_of(partition.clone(), target).await?;
        let request = SeekRequest { seek: Seek { partition: partition.clone(), offset }, may_skip: false };
        seek_own(&claiming, request, taken_back.clone()).await?;
        Ok(offset)
    };
    let outcome = sought.await;

    // The stream closed its claim before it asked for the seek. If the seek failed before it replaced that
    // claim, the partition needs a new one to deliver again.
    if let Some(taken_back) = taken_back
        && let Some(claim) = claiming.registry.get(&partition)
        && Arc::ptr_eq(&claim, &taken_back.claim)
    {
        Recovery::new(&claiming, claim, Reason::Redelivery).with_taken_back(Some(taken_back)).run().await;
    }

    outcome
}

/// Moves a partition that this member owns. Added members are not asked.
async fn seek_own(
    claiming: &Claiming,
    request: SeekRequest,
    taken_back: Option<TakenBack>,
) -> Result<(), SeekError> {
    let Seek { partition, offset } = request.seek;
    if offset < 0 {
        return Err(SeekError::Negative { partition, offset });
    }

    let Some(claim) = claiming.registry.get(&partition) else { return Err(SeekError::NotOwned(partition)) };

    // If the output of record 10 is rejected, 11 and 12 may be handled already. A seek to 11 then skips 10,
    // and counts nothing twice, because their transaction cannot commit.
    let is_skip = request.may_skip && claim.input_before(offset).is_some();
    if !is_skip {
        refuse_seek_behind_state(&claim, offset)?;
    }

    // a listener may seek to its stored offset through the handle
    if claim.is_starting() {
        claim.start.note_supplied_offset();
    }

    let reason = if request.may_skip { Reason::SeekOrSkip(offset) } else { Reason::Seek(offset) };
    match Recovery::new(claiming, claim, reason).with_taken_back(taken_back).run().await {
        Outcome::Done | Outcome::NotBlocking => Ok(()),
        Outcome::NotOwned => Err(SeekError::NotOwned(partition)),
        Outcome::SeekFailed(error) => Err(error),
    }
}
