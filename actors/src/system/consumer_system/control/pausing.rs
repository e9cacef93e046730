//! Pausing and resuming partitions and topics.

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;

use crate::base::tasks;
use crate::data::registry::{OwnedPartition, PausedBy};
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::kind::MemberKind;
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem};

/// Pauses partitions; see [`ConsumerHandle::pause`].
#[derive(Message, Clone, Debug)]
#[rtype(result = "Result<(), PauseError>")]
pub struct Pause(pub Vec<TopicPartition>);

/// Resumes partitions; see [`ConsumerHandle::resume`].
#[derive(Message, Clone, Debug)]
#[rtype(result = "Result<(), PauseError>")]
pub struct Resume(pub Vec<TopicPartition>);

/// Pauses a topic; see [`ConsumerHandle::pause_topic`].
#[derive(Message, Clone, Debug)]
#[rtype(result = "Result<(), PauseError>")]
pub struct PauseTopic(pub String);

/// Resumes a topic; see [`ConsumerHandle::resume_topic`].
#[derive(Message, Clone, Debug)]
#[rtype(result = "Result<(), PauseError>")]
pub struct ResumeTopic(pub String);

/// Why a pause or resume did not apply to every requested partition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PauseError {
    /// This member does not own the listed partitions. The other partitions were paused or resumed.
    #[error("this member does not own {}; any other requested partitions were paused or resumed", list(.0))]
    NotOwned(Vec<TopicPartition>),
    /// The consumer system has shut down.
    #[error("the consumer system has shut down")]
    NotRunning,
}

fn list(partitions: &[TopicPartition]) -> String {
    partitions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

impl ConsumerHandle {
    /// Stops fetching and delivering these partitions, and drops their queued records. The member keeps
    /// owning them, and other partitions continue. The call does not wait for a record that a handler or a
    /// [`KafkaStream`](crate::KafkaStream) consumer is handling; that record is acknowledged as usual.
    ///
    /// The pause lasts until [`resume`](Self::resume), or until the member stops owning the partition: the
    /// next owner starts unpaused, even if it is this member. A [`seek`](Self::seek) moves a paused partition
    /// without resuming it. A partition that an eager assignor revokes and returns in one rebalance stays
    /// paused.
    ///
    /// In a share group, the pause lasts until `resume`, and the records that the member has already acquired
    /// are still handled.
    ///
    /// # Errors
    /// [`PauseError::NotOwned`] lists the partitions that this member does not own. The others are still
    /// paused.
    pub async fn pause(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Result<(), PauseError> {
        let pause = Pause(partitions.into_iter().collect());
        self.system.send(pause).await.unwrap_or(Err(PauseError::NotRunning))
    }

    /// Resumes partitions at their acknowledged position. This applies to [paused](Self::pause) partitions,
    /// and to those stopped by the failure policy or by an unreadable record, which is then retried.
    /// Partitions of a [paused topic](Self::pause_topic) stay paused until the topic is resumed.
    ///
    /// # Errors
    /// [`PauseError::NotOwned`] lists the partitions that this member does not own. The others are still
    /// resumed.
    pub async fn resume(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Result<(), PauseError> {
        let resume = Resume(partitions.into_iter().collect());
        self.system.send(resume).await.unwrap_or(Err(PauseError::NotRunning))
    }

    /// [Pauses](Self::pause) all partitions of a topic, including those claimed later, until
    /// [`resume_topic`](Self::resume_topic) or shutdown. This applies to this member and its
    /// [added](Self::subscribe) members, not to the rest of the group.
    ///
    /// # Errors
    /// Returns [`PauseError::NotRunning`] if the system has shut down.
    pub async fn pause_topic(&self, topic: impl Into<String>) -> Result<(), PauseError> {
        self.system.send(PauseTopic(topic.into())).await.unwrap_or(Err(PauseError::NotRunning))
    }

    /// [Resumes](Self::resume) the partitions of a topic. Partitions that were paused individually stay
    /// paused.
    ///
    /// # Errors
    /// Returns [`PauseError::NotRunning`] if the system has shut down.
    pub async fn resume_topic(&self, topic: impl Into<String>) -> Result<(), PauseError> {
        self.system.send(ResumeTopic(topic.into())).await.unwrap_or(Err(PauseError::NotRunning))
    }
}

/// Applies `change` to each partition, and returns those for which it found no claim: this member does not
/// own them.
fn change_claims(
    claiming: &Claiming,
    partitions: Vec<TopicPartition>,
    change: impl Fn(&TopicPartition) -> Option<Arc<OwnedPartition>>,
) -> Vec<TopicPartition> {
    let mut claims = Vec::new();
    let mut others = Vec::new();

    for partition in partitions {
        match change(&partition) {
            Some(claim) => claims.push(claim),
            None => others.push(partition),
        }
    }

    claiming.notify_halts(claims);
    others
}

impl ConsumerSystem {
    /// Offers the partitions that this member does not own to each added member in turn.
    ///
    /// `owner_of` cannot choose among them, because a pause can exist without an owner. A member of a share
    /// group pauses a partition before it is assigned. And while an eager assignor has revoked a paused
    /// partition, a resume must end the pause that its last owner has kept.
    fn change_others<M>(
        &self,
        mut others: Vec<TopicPartition>,
        message: impl Fn(Vec<TopicPartition>) -> M + 'static,
    ) -> PauseReply
    where
        Self: Handler<M>,
        M: Message<Result = Result<(), PauseError>> + Send + 'static,
    {
        let added = self.member.added.running();

        Box::pin(async move {
            for member in added {
                if others.is_empty() {
                    break;
                }

                match member.address().send(message(others.clone())).await {
                    Ok(Ok(())) => others.clear(),
                    Ok(Err(PauseError::NotOwned(remaining))) => others = remaining,
                    Ok(Err(PauseError::NotRunning)) | Err(_) => {}
                }
            }

            if others.is_empty() { Ok(()) } else { Err(PauseError::NotOwned(others)) }
        })
    }

    /// Forwards a message to all added members, ignoring any that have shut down.
    fn forward_to_added<M>(&self, message: &M) -> PauseReply
    where
        Self: Handler<M>,
        M: Message<Result = Result<(), PauseError>> + Clone + Send + 'static,
    {
        let added = self.member.added.running();
        let replies: Vec<_> = added.iter().map(|member| member.address().send(message.clone())).collect();

        Box::pin(async move {
            tasks::join_all(replies).await;
            Ok(())
        })
    }
}

type PauseReply = ResponseFuture<Result<(), PauseError>>;

impl Handler<Pause> for ConsumerSystem {
    type Result = PauseReply;

    fn handle(&mut self, Pause(partitions): Pause, _: &mut Self::Context) -> Self::Result {
        tracing::info!(partitions = list(&partitions), why = "the application", "paused");

        let others = match &*self.kind {
            MemberKind::Claiming(claiming) => change_claims(claiming, partitions, |partition| {
                claiming.registry.pause(partition, PausedBy::Application)
            }),
            #[cfg(feature = "share")]
            MemberKind::Sharing(sharing) => sharing.pause(partitions),
        };
        self.change_others(others, Pause)
    }
}

impl Handler<Resume> for ConsumerSystem {
    type Result = PauseReply;

    fn handle(&mut self, Resume(partitions): Resume, _: &mut Self::Context) -> Self::Result {
        tracing::info!(partitions = list(&partitions), why = "the application", "resumed");

        let others = match &*self.kind {
            MemberKind::Claiming(claiming) => {
                change_claims(claiming, partitions, |partition| claiming.registry.resume(partition))
            }
            #[cfg(feature = "share")]
            MemberKind::Sharing(sharing) => sharing.resume(partitions),
        };
        self.change_others(others, Resume)
    }
}

impl Handler<PauseTopic> for ConsumerSystem {
    type Result = PauseReply;

    fn handle(&mut self, pause: PauseTopic, _: &mut Self::Context) -> Self::Result {
        tracing::info!(topic = pause.0, why = "the application", "paused");

        let claims = self.parts.registry.pause_topic(&pause.0);
        if let Some(claiming) = self.kind.claiming() {
            claiming.notify_halts(claims);
        }

        self.forward_to_added(&pause)
    }
}

impl Handler<ResumeTopic> for ConsumerSystem {
    type Result = PauseReply;

    fn handle(&mut self, resume: ResumeTopic, _: &mut Self::Context) -> Self::Result {
        tracing::info!(topic = resume.0, why = "the application", "resumed");

        let claims = self.parts.registry.resume_topic(&resume.0);
        match &*self.kind {
            MemberKind::Claiming(claiming) => claiming.notify_halts(claims),
            #[cfg(feature = "share")]
            MemberKind::Sharing(sharing) => sharing.retry_topic(&resume.0),
        }

        self.forward_to_added(&resume)
    }
}
