//! The handler that forwards records to an existing actor and returns its replies.
//!
//! When that actor ends, nothing shows whether a record was the cause. A record that always ends it must still meet the
//! failure policy, or each new actor would end in turn. So each record that was with an actor when it ended is a *suspect*.
//! The next actor receives a suspect alone, and only an ending in such a call counts as the record's failure.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use actix::prelude::*;
use kafka_troupe_proto::{Decision, FailurePolicy, TopicPartition};
use tokio::sync::RwLock;

use crate::actors::stream_queue::{Current, Target};
use crate::base::sync::lock;
use crate::data::record::batch::RecordBatch;
use crate::data::record::{Detached, HandlerError, HandlerResult, Record};

/// A record or a batch.
pub(super) trait Forwarded: Message<Result = HandlerResult> + Send + 'static {
    /// The partition and the offset of the first record.
    fn place(&self) -> Place;
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    partition: TopicPartition,
    offset: i64,
}

impl<T: Send + 'static> Forwarded for Record<T> {
    fn place(&self) -> Place {
        Place { partition: TopicPartition::new(self.topic(), self.partition()), offset: self.offset() }
    }
}

impl<T: Send + 'static> Forwarded for RecordBatch<T> {
    fn place(&self) -> Place {
        Place { partition: TopicPartition::new(self.topic(), self.partition()), offset: self.first_offset() }
    }
}

/// Returns a closure that sends each message to the current actor of `target`.
pub(super) fn to<M: Forwarded>(
    target: Arc<Target<Recipient<M>>>,
    policy: FailurePolicy,
) -> impl AsyncFn(M) -> HandlerResult + Send + Sync + 'static {
    let suspects = Suspects { policy, known: Mutex::default() };
    let turns = RwLock::new(());

    async move |message: M| {
        let place = message.place();
        let is_suspect = suspects.check(&place, target.current().generation)?;

        let _alone = if is_suspect { Some(turns.write().await) } else { None };
        let _together = if is_suspect { None } else { Some(turns.read().await) };

        // This is a clone. A full mailbox parks each sender separately, so concurrent calls must not share one.
        let Current { mailbox, generation } = target.current();
        if !mailbox.connected() {
            return Err(Detached.into());
        }

        let Ok(result) = mailbox.send(message).await else {
            suspects.note_ending(place, generation, is_suspect);
            if mailbox.connected() {
                return Err("the handler stopped while handling the record".into());
            }
            return Err(Detached.into());
        };

        suspects.acquit(&place);
        result
    }
}

/// The records whose last call has ended without a reply.
struct Suspects {
    policy: FailurePolicy,
    known: Mutex<BTreeMap<Place, Suspect>>,
}

#[derive(Default)]
struct Suspect {
    /// The generation of the actor that did not reply.
    generation: u64,
    /// How many actors have ended while they had only this record.
    endings_alone: u32,
}

impl Suspects {
    /// Whether the actor of this generation must receive the record alone. An actor that a `Supervisor` restarts keeps its
    /// generation, and its calls meet the policy as ordinary errors.
    ///
    /// # Errors
    /// A permanent error, if the record has ended more actors than the policy has retries.
    fn check(&self, place: &Place, generation: u64) -> Result<bool, HandlerError> {
        let mut known = lock(&self.known);
        let Some(suspect) = known.get(place).filter(|suspect| suspect.generation < generation) else {
            return Ok(false);
        };

        let endings = suspect.endings_alone;
        if endings == 0 || matches!(self.policy.decide(endings, false), Decision::RetryAfter(_)) {
            return Ok(true);
        }

        known.remove(place);
        let actors = endings + 1;
        Err(HandlerError::permanent(format!(
            "{actors} actors in a row have ended while they handled the record; the log has their panics"
        )))
    }

    fn note_ending(&self, place: Place, generation: u64, was_alone: bool) {
        let mut known = lock(&self.known);
        let suspect = known.entry(place).or_default();

        suspect.generation = generation;
        suspect.endings_alone += u32::from(was_alone);
    }

    fn acquit(&self, place: &Place) {
        lock(&self.known).remove(place);
    }
}
