//! Gives a subscription a new actor, after the application's previous one has ended.

use std::any::{Any, type_name};
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use tokio::time::{Instant, sleep};

use crate::actors::stream_queue::{ActorReplaced, AnyTarget, HandlerFactory, Mailbox, Target};
use crate::base::tasks::with_runtime;
use crate::system::consumer_system::kind::MemberKind;
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem};

/// How long a replacement waits for the previous actor, whose mailbox is still open during `Actor::stopped`.
const ENDING_LIMIT: Duration = Duration::from_secs(1);
/// The time between two checks during that wait.
const ENDING_CHECK: Duration = Duration::from_millis(5);

/// Why a subscription did not get a new actor. It keeps the one that it had.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReplaceError {
    /// No subscription of this member delivers the topic to an actor that the application has started.
    #[error(
        "this member delivers the topic {0} to no actor of the application; name a topic of a subscription \
         that ends with attach_to, send_to or send_batches_to"
    )]
    NoActor(String),
    /// The new address has another type than the one that the subscription was given.
    #[error("the subscription of the topic {topic} needs a {expected}, not a {given}; pass that type")]
    #[non_exhaustive]
    WrongType {
        /// The topic that was named.
        topic: String,
        /// The type that the subscription was given.
        expected: &'static str,
        /// The type of the new address.
        given: &'static str,
    },
    /// The subscription's current actor has not ended. Two actors would handle a partition's records at the
    /// same time.
    #[error("the current actor of the topic {0} is still running; stop it first")]
    StillRunning(String),
    /// The new actor has already ended.
    #[error("the new actor for the topic {0} has already ended; start another")]
    AlreadyEnded(String),
    /// The member has shut down.
    #[error("the consumer system has shut down")]
    NotRunning,
}

/// Asks for the application's actor that receives a topic's records.
#[derive(Message)]
#[rtype(result = "Option<Arc<dyn AnyTarget>>")]
struct FindTarget(String);

/// This target has a new actor.
#[derive(Message)]
#[rtype(result = "()")]
struct TargetReplaced(Arc<dyn AnyTarget>);

impl ConsumerHandle {
    /// Gives the [`attach_to`](crate::Subscription::attach_to) subscription of `topic` a new actor, after its
    /// previous one has ended. For a topic filter, name any of its topics. If several subscriptions share the
    /// actor, make one call for each.
    ///
    /// All streams of the subscription continue at their first unacknowledged record, without a rebalance. If
    /// that record has made the previous actor panic, the panic counts as a failed attempt, and the failure
    /// policy applies.
    ///
    /// # Errors
    /// Returns [`ReplaceError`] if the subscription has no actor of this type, if its actor is still running
    /// after a second, or if the new actor or the member has ended.
    pub async fn replace_actor<A: Actor>(&self, topic: &str, actor: Addr<A>) -> Result<(), ReplaceError> {
        self.replace(topic, actor).await
    }

    /// Like [`replace_actor`](Self::replace_actor), for a subscription that ends with
    /// [`send_to`](crate::Subscription::send_to) or
    /// [`send_batches_to`](crate::Subscription::send_batches_to).
    ///
    /// Troupe cannot see why such an actor has ended. The new actor therefore receives each unanswered record
    /// alone. If it ends then too, that counts as a failed attempt at the record. When the retries are used
    /// up, the failure policy gives the record up as after a [permanent](crate::HandlerError::permanent)
    /// error, so it passes through no retry topic.
    ///
    /// An actor that still runs can be replaced once it has dropped a record without a reply, as a
    /// `SyncArbiter` does when a panic ends one of its threads.
    /// [`SharedActorMetrics::unanswered`](crate::consumer_system::SharedActorMetrics::unanswered) counts such
    /// records, and the log has a warning. The old actor finishes the records that it already has.
    ///
    /// Behind a mailbox that stays open, a record's first panic also counts as an attempt if it has cancelled
    /// no other call, and the record has since panicked twice alone. A bad record under `retry(2)` then costs
    /// a pool three threads.
    ///
    /// # Errors
    /// See [`replace_actor`](Self::replace_actor).
    pub async fn replace_recipient<M>(&self, topic: &str, recipient: Recipient<M>) -> Result<(), ReplaceError>
    where
        M: Message<Result: Send> + Send + 'static,
    {
        self.replace(topic, recipient).await
    }

    async fn replace<T: Mailbox>(&self, topic: &str, mailbox: T) -> Result<(), ReplaceError> {
        let reply = self.system.send(FindTarget(topic.to_owned())).await;
        let found = reply.map_err(|_| ReplaceError::NotRunning)?;
        let any_target = found.ok_or_else(|| ReplaceError::NoActor(topic.to_owned()))?;

        let Some(target) = (&*any_target as &dyn Any).downcast_ref::<Target<T>>() else {
            let expected = any_target.type_name();
            return Err(ReplaceError::WrongType {
                topic: topic.to_owned(),
                expected,
                given: type_name::<T>(),
            });
        };
        if !mailbox.is_open() {
            return Err(ReplaceError::AlreadyEnded(topic.to_owned()));
        }

        let deadline = Instant::now() + ENDING_LIMIT;
        while !target.replace_ended(&mailbox) {
            if Instant::now() >= deadline {
                return Err(ReplaceError::StillRunning(topic.to_owned()));
            }
            with_runtime(async { sleep(ENDING_CHECK).await }).await;
        }

        self.system.do_send(TargetReplaced(any_target));
        Ok(())
    }
}

fn target_of(handler: &HandlerFactory) -> Option<&Arc<dyn AnyTarget>> {
    handler.handling().target.as_ref()
}

impl Handler<FindTarget> for ConsumerSystem {
    type Result = Option<Arc<dyn AnyTarget>>;

    fn handle(&mut self, FindTarget(topic): FindTarget, _: &mut Self::Context) -> Self::Result {
        let stream = self.parts.streams.of(&topic, 0)?;
        self.parts.handlers.get(&stream.name).and_then(target_of).cloned()
    }
}

impl Handler<TargetReplaced> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, TargetReplaced(replaced): TargetReplaced, _: &mut Self::Context) {
        let delivers_to_replaced = |stream: &str| {
            let target = self.parts.handlers.get(stream).and_then(target_of);
            target.is_some_and(|target| Arc::ptr_eq(target, &replaced))
        };

        match &*self.kind {
            MemberKind::Claiming(claiming) => {
                for stream in claiming.streams.all().filter(|stream| delivers_to_replaced(&stream.name)) {
                    stream.queue.do_send(ActorReplaced);
                }
            }
            #[cfg(feature = "share")]
            MemberKind::Sharing(sharing) => {
                for stream in sharing.streams().filter(|stream| delivers_to_replaced(&stream.name)) {
                    stream.actor.do_send(ActorReplaced);
                }
            }
        }
    }
}
