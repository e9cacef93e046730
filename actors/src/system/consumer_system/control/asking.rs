//! Sends the application's messages to the actor that holds a partition.

use std::any::type_name;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::schemas::group::v1::GroupView;
use kafka_troupe_proto::{Partitioner, TopicPartition};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::key_sampling::{CheckMapping, Mapping, Sampled};
use crate::base::tasks::with_runtime;
use crate::data::registry::{HaltReason, NO_OFFSET, OwnedPartition};
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem};

/// How often a waiting question looks for changes that its partition's actor does not announce.
const RECHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The longest wait for the group's view, which only adds the owner's name to an error.
const OWNER_LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
/// The default of [`Ask::within`].
const DEFAULT_LIMIT: Duration = Duration::from_secs(10);
/// A year stands for "no limit", because a deadline after `Duration::MAX` would overflow.
const LONGEST_LIMIT: Duration = Duration::from_secs(365 * 86_400);

/// A question to the actor `A` of one partition. Created by [`ConsumerHandle::ask_partition`] and
/// [`ConsumerHandle::ask_key`].
#[must_use = "call `send`"]
pub struct Ask<A> {
    member: ConsumerHandle,
    topic: Arc<str>,
    target: Target,
    /// `None` if the property `partitioner` names a mapping that Troupe lacks.
    mapping: Option<Mapping>,
    after: Option<i64>,
    caught_up: bool,
    /// Whether the end of the log is requested from the leader, instead of taken from the known high
    /// watermark.
    asks_leader: bool,
    awaits_commit: bool,
    within: Duration,
    actor: PhantomData<fn() -> A>,
}

enum Target {
    Partition(i32),
    Key(Arc<[u8]>),
}

/// An actor that has come far enough to answer, and the claim under which it runs.
struct ReadyActor<A: Actor> {
    claim: Arc<OwnedPartition>,
    actor: Addr<A>,
}

/// Whether the actor of a claim can be asked now.
enum Readiness<A: Actor> {
    Ready(Addr<A>),
    /// The text says what the question waits for.
    Waiting(String),
    /// The lease has expired, so another member may own the partition.
    NotLeased,
}

/// Why a partition's actor gave no answer. Except after [`WrongActor`](Self::WrongActor) and
/// [`UnknownPartitioner`](Self::UnknownPartitioner), a later question may succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AskError {
    /// This member does not own the partition, or its lease has expired.
    #[error(
        "ask {partition}: this member does not own the partition; ask {}",
        owner_text(.owner, .client_id)
    )]
    #[non_exhaustive]
    NotOwner {
        /// The partition that was asked.
        partition: TopicPartition,
        /// The id of the member that owns the partition, if it is known. It may be a second old.
        owner: Option<String>,
        /// The owner's `client.id`, if brokers coordinate the group.
        client_id: Option<String>,
    },
    /// A key cannot be mapped to a partition, because the member has not seen the topic.
    #[error(
        "ask {0}: this member knows no partitions of the topic; check the subscription, or wait for the \
         first rebalance"
    )]
    UnknownTopic(String),
    /// The partition's actor has another type.
    #[error("ask {0}: the partition's actor is not a {1}; name the type that handle_partitions creates")]
    WrongActor(TopicPartition, &'static str),
    /// The actor panicked or stopped before it answered. It may have handled the message.
    #[error("ask {0}: the partition's actor ended before it answered; ask again")]
    ActorEnded(TopicPartition),
    /// The time limit passed; see [`Ask::within`].
    #[error("ask {partition}: timed out, because {why}")]
    #[non_exhaustive]
    TimedOut {
        /// The partition that was asked.
        partition: TopicPartition,
        /// What the question was waiting for.
        why: String,
    },
    /// A key cannot be mapped to a partition, because Troupe lacks the mapping that the property
    /// `partitioner` names.
    #[error(
        "ask_key: partitioner={0} is not supported; call Ask::partitioner, or compute the partition for \
         ask_partition"
    )]
    UnknownPartitioner(String),
    /// A key cannot be mapped to a partition, because most recent keys of this topic are not where Java's or
    /// librdkafka's partitioner puts them. The member samples the topic again after a minute.
    #[error(
        "ask {0}: most recent keys of the topic are in other partitions than Java and librdkafka choose; if \
         the topic has grown, declare its partitioner in troupe.input.partitioners, and otherwise compute \
         the partition for ask_partition"
    )]
    NoPartitionerFits(String),
}

fn owner_text(owner: &Option<String>, client_id: &Option<String>) -> String {
    let client = client_id.as_ref().map(|id| format!(" (client.id {id})")).unwrap_or_default();
    format!("{}{client}", owner.as_deref().unwrap_or("its owner"))
}

impl ConsumerHandle {
    /// Prepares a question to the actor that [`handle_partitions`](crate::Subscription::handle_partitions) or
    /// `handle_state` has created for a partition, on this member or on one that was [added](Self::subscribe)
    /// to it.
    pub fn ask_partition<A>(&self, topic: &str, partition: i32) -> Ask<A> {
        self.ask(topic, Target::Partition(partition))
    }

    /// Like [`ask_partition`](Self::ask_partition), for the partition to which producers send `key`. Adding
    /// partitions to a topic moves its keys.
    ///
    /// The member learns how the producers hash keys from a sample: the last 16 records of up to four
    /// partitions. The first question waits up to 2 s for that.
    ///
    /// - If Java's or librdkafka's partitioner fits most keys, the one that fits more applies.
    /// - If neither does, questions fail with [`AskError::NoPartitionerFits`].
    /// - While the topic has no keys that tell them apart, or cannot be read, `partitioner` applies.
    ///
    /// While questions arrive, the member repeats the sample every 10 minutes, or at least every minute until
    /// a partitioner fits. One that is declared in `troupe.input.partitioners` or by [`Ask::partitioner`]
    /// always applies, without a wait. The member warns once per topic if sampled keys contradict its
    /// mapping.
    pub fn ask_key<A>(&self, topic: &str, key: impl AsRef<[u8]>) -> Ask<A> {
        self.ask(topic, Target::Key(key.as_ref().into()))
    }

    fn ask<A>(&self, topic: &str, target: Target) -> Ask<A> {
        let declared = self.config.input_partitioners.get(topic).map(Mapping::Declared);
        let assumed = Partitioner::named(self.config.partitioner.trim()).map(Mapping::Assumed);

        Ask {
            member: self.clone(),
            topic: topic.into(),
            target,
            mapping: declared.or(assumed),
            after: None,
            caught_up: false,
            asks_leader: false,
            awaits_commit: false,
            within: DEFAULT_LIMIT,
            actor: PhantomData,
        }
    }
}

impl<A> Ask<A> {
    /// Waits until the actor has handled the record at `offset`, so that a producer can read its own write. A
    /// record that the failure policy has skipped or dead-lettered counts as handled.
    pub fn after(mut self, offset: i64) -> Self {
        self.after = Some(offset);
        self
    }

    /// Waits until the actor has handled all records that the member knows of when it is asked. Without this,
    /// a new or recreated actor answers from older state than its predecessor did, until it has caught up. A
    /// record that was written a moment ago may be missing; see
    /// [`caught_up_with_leader`](Self::caught_up_with_leader).
    pub fn caught_up(mut self) -> Self {
        self.caught_up = true;
        self
    }

    /// Requests the end of the log from the partition's leader, and waits until the actor has handled all
    /// records before it. The answer then covers every write that was acknowledged with `acks=all` before the
    /// question. Under `read_committed`, the wait includes the transactions that are open.
    pub fn caught_up_with_leader(mut self) -> Self {
        self.caught_up = true;
        self.asks_leader = true;
        self
    }

    /// Withholds the answer until all that the actor had done before it is committed. Without this, an answer
    /// can show work that an aborted transaction or a crash then undoes.
    ///
    /// If that work is undone, or the partition moves first, the question fails with
    /// [`AskError::ActorEnded`].
    pub fn committed(mut self) -> Self {
        self.awaits_commit = true;
        self
    }

    /// Sets the time limit for the wait and the answer together (default 10 s).
    pub fn within(mut self, limit: Duration) -> Self {
        self.within = limit;
        self
    }

    /// Sets how a key is mapped to its partition (default: by `troupe.input.partitioners`, or else by a
    /// [sample](ConsumerHandle::ask_key) of the topic).
    pub fn partitioner(mut self, partitioner: Partitioner) -> Self {
        self.mapping = Some(Mapping::Declared(partitioner));
        self
    }

    /// Sends `message` to the actor's mailbox and returns its answer. The member checks its claim and its
    /// lease before it sends the message and again after the answer, so no answer comes from a time when
    /// another member could own the partition.
    ///
    /// # Errors
    /// See [`AskError`]. The actor may have handled the message despite an error, so ask only to read.
    pub async fn send<M>(self, message: M) -> Result<M::Result, AskError>
    where
        A: Actor<Context = Context<A>> + Handler<M>,
        M: Message<Result: Send> + Send + 'static,
    {
        with_runtime(self.exchange(message)).await
    }

    async fn exchange<M>(self, message: M) -> Result<M::Result, AskError>
    where
        A: Actor<Context = Context<A>> + Handler<M>,
        M: Message<Result: Send> + Send + 'static,
    {
        let deadline = Instant::now() + self.within.min(LONGEST_LIMIT);
        let partition = self.partition(deadline).await?;

        if let Some(ReadyActor { claim, actor }) = self.ready(&partition, deadline).await? {
            let answer = timeout_at(deadline, actor.send(message)).await;

            // if the claim is fenced, another member may have owned the partition when the actor answered
            if !claim.gate.is_fenced() {
                return match answer {
                    Ok(Ok(answer)) if self.awaits_commit => {
                        until_committed(&claim, deadline).await.map(|()| answer)
                    }
                    Ok(Ok(answer)) => Ok(answer),
                    Ok(Err(_)) => Err(AskError::ActorEnded(partition)),
                    Err(_) => {
                        let why = "the partition's actor did not answer".to_owned();
                        Err(AskError::TimedOut { partition, why })
                    }
                };
            }
        }

        let view = match timeout_at(deadline, timeout(OWNER_LOOKUP_TIMEOUT, self.member.group())).await {
            Ok(Ok(Ok(view))) => view,
            _ => GroupView::default(),
        };
        Err(not_owner(partition, &view))
    }

    /// The partition to ask.
    async fn partition(&self, deadline: Instant) -> Result<TopicPartition, AskError> {
        let number = match &self.target {
            Target::Partition(number) => *number,
            Target::Key(key) => self.partition_of(key, deadline).await?,
        };

        Ok(TopicPartition::new(&*self.topic, number))
    }

    /// Maps a key by the declared partitioner, or else by the one that fits a sample of the topic.
    async fn partition_of(&self, key: &Arc<[u8]>, deadline: Instant) -> Result<i32, AskError> {
        let of_topic = |member: &ConsumerHandle| {
            let count = member.registry.partition_count(&self.topic)?;
            Some((member.system.clone(), count))
        };
        let Some((system, partition_count)) = self.member.with_added().iter().find_map(of_topic) else {
            return Err(AskError::UnknownTopic(self.topic.to_string()));
        };
        let Some(mapping) = self.mapping else {
            return Err(AskError::UnknownPartitioner(self.member.config.partitioner.clone()));
        };

        // every partitioner is right about a single partition
        let unchecked = mapping.partitioner().partition_of(key, partition_count);
        if partition_count.get() == 1 {
            return Ok(unchecked);
        }

        let check =
            CheckMapping { topic: Arc::clone(&self.topic), key: Arc::clone(key), partition_count, mapping };
        if let Mapping::Declared(_) = mapping {
            system.do_send(check);
            return Ok(unchecked);
        }

        while Instant::now() < deadline {
            match timeout_at(deadline, system.send(check.clone())).await {
                Ok(Ok(Sampled::Use(partitioner))) => {
                    return Ok(partitioner.partition_of(key, partition_count));
                }
                Ok(Ok(Sampled::FitsNone)) => return Err(AskError::NoPartitionerFits(self.topic.to_string())),
                // the member has ended, and owns no partition
                Ok(Err(_)) => return Ok(unchecked),
                Ok(Ok(Sampled::NotYet)) | Err(_) => {}
            }
            sleep_until(deadline.min(Instant::now() + RECHECK_INTERVAL)).await;
        }

        let why = "the sample of keys that shows the topic's partitioner is not read yet".to_owned();
        Err(AskError::TimedOut { partition: TopicPartition::new(&*self.topic, unchecked), why })
    }

    /// Waits until the actor runs and has come far enough. Returns `None` if this member may not answer.
    async fn ready(
        &self,
        partition: &TopicPartition,
        deadline: Instant,
    ) -> Result<Option<ReadyActor<A>>, AskError>
    where
        A: Actor,
    {
        // The position that the actor must reach. It is `NO_OFFSET` until it is known, and then stays, so
        // that new records cannot prolong the wait.
        let mut log_end = if self.caught_up { NO_OFFSET } else { 0 };

        loop {
            let Some(claim) = self.member.claim_of(partition) else {
                return Ok(None);
            };

            if log_end == NO_OFFSET && self.asks_leader && claim.gate.is_leased() {
                let request = LogEnd { partition: partition.clone(), deadline };
                match self.member.system.send(request).await {
                    Ok(Ok(end)) => log_end = end,
                    Ok(Err(why)) => {
                        let why = format!("the end of the log is unknown: {why}");
                        return Err(AskError::TimedOut { partition: partition.clone(), why });
                    }
                    Err(_) => return Ok(None),
                }
            }

            // enabled before the state is read, so that a change after the read ends the wait below
            let mut changed = std::pin::pin!(claim.actor.changed.notified());
            changed.as_mut().enable();

            if log_end == NO_OFFSET && !self.asks_leader {
                log_end = claim.log.readable_end();
            }

            let why = match self.readiness(&claim, log_end)? {
                Readiness::Ready(actor) => return Ok(Some(ReadyActor { claim: Arc::clone(&claim), actor })),
                Readiness::NotLeased => return Ok(None),
                Readiness::Waiting(why) => why,
            };
            if Instant::now() >= deadline {
                return Err(AskError::TimedOut { partition: partition.clone(), why });
            }

            let next_check = deadline.min(Instant::now() + RECHECK_INTERVAL);
            let _ = timeout_at(next_check, changed).await;
        }
    }

    /// Checks that the claim has an actor that has reached `log_end`, and has passed the offset of
    /// [`Self::after`].
    fn readiness(&self, claim: &OwnedPartition, log_end: i64) -> Result<Readiness<A>, AskError>
    where
        A: Actor,
    {
        // in this order: if the actor ends in between, the position is not credited to its successor
        let mut actor = claim.actor.address();
        let reached = claim.positions.acked().max(0);

        // a closed claim that is still registered is being replaced by a seek
        if actor.is_some() && claim.gate.is_closed() {
            actor = None;
        }
        if !claim.gate.is_leased() {
            return Ok(Readiness::NotLeased);
        }

        let Some(actor) = actor else {
            return Ok(Readiness::Waiting(why_without_actor(claim)));
        };
        if log_end == NO_OFFSET {
            return Ok(Readiness::Waiting("the partition has not been fetched yet".to_owned()));
        }
        if reached < log_end || self.after.is_some_and(|offset| reached <= offset) {
            return Ok(Readiness::Waiting(why_behind(claim, reached)));
        }

        match actor.downcast_ref::<Addr<A>>() {
            Some(actor) => Ok(Readiness::Ready(actor.clone())),
            None => Err(AskError::WrongActor(claim.topic_partition.clone(), type_name::<A>())),
        }
    }
}

/// Waits until the work that the claim's actor has done so far is committed.
async fn until_committed(claim: &OwnedPartition, deadline: Instant) -> Result<(), AskError> {
    let partition = claim.topic_partition.clone();
    let work = claim.work_done();

    while !claim.has_committed(work) {
        if claim.gate.is_closed() {
            return Err(AskError::ActorEnded(partition));
        }
        if Instant::now() >= deadline {
            let why = "the work that the answer shows is not committed".to_owned();
            return Err(AskError::TimedOut { partition, why });
        }

        sleep_until(deadline.min(Instant::now() + RECHECK_INTERVAL)).await;
    }
    Ok(())
}

/// The error for a partition that this member may not answer for. It names the owner if `view` shows another
/// member as that.
fn not_owner(partition: TopicPartition, view: &GroupView) -> AskError {
    let shown = view
        .partitions
        .iter()
        .find(|shown| *shown.topic == *partition.topic && shown.partition == partition.partition);
    let owner = shown.and_then(|shown| {
        view.members.iter().find(|member| member.id == shown.owner_member && !member.is_own)
    });

    AskError::NotOwner {
        partition,
        owner: owner.map(|owner| owner.id.clone()),
        client_id: owner.and_then(|owner| owner.client_id()).map(str::to_owned),
    }
}

fn why_without_actor(claim: &OwnedPartition) -> String {
    match claim.actor_failure() {
        Some(failure) => failure.why,
        None if claim.is_restoring() => "the partition has not restored its state yet".to_owned(),
        None => {
            "the partition has no actor: it is loading, or the subscription does not use handle_partitions"
                .to_owned()
        }
    }
}

fn why_behind(claim: &OwnedPartition, reached: i64) -> String {
    match claim.gate.halted_for(HaltReason::Failed).or_else(|| claim.reported_stop()) {
        Some(stop) => format!("the partition is stopped at offset {reached}: {}", stop.why),
        None => format!("the partition's actor has only come to offset {reached}"),
    }
}

/// Requests the end of a partition's log from its leader, with retries until the deadline.
#[derive(Message)]
#[rtype(result = "Result<i64, String>")]
struct LogEnd {
    partition: TopicPartition,
    deadline: Instant,
}

impl Handler<LogEnd> for ConsumerSystem {
    type Result = ResponseFuture<Result<i64, String>>;

    fn handle(&mut self, LogEnd { partition, deadline }: LogEnd, _: &mut Self::Context) -> Self::Result {
        let claiming = self.kind.claiming().cloned();

        Box::pin(async move {
            let claiming = claiming.ok_or("a member of a share group has no positions")?;
            // even under `read_committed`, because acknowledged writes can lie beyond the last stable offset
            claiming.log_ends.high_watermark(&partition, deadline).await
        })
    }
}

impl<A> fmt::Debug for Ask<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ask").field("topic", &self.topic).field("after", &self.after).finish_non_exhaustive()
    }
}
