//! A record in flight, and the events that it can wait for.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context as Task, Poll};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use tokio::time::timeout;

use super::claims::Origin;
use crate::actors::stream_queue::answer::Later;
use crate::actors::stream_queue::policy::PendingLetter;
use crate::data::record::{HandlerResult, Record};
use crate::data::registry::{FetchedChunk, OwnedPartition};
use crate::services::dead_letters::{DeadLetterError, Written};

/// A record that has been read from its chunk and has not finished.
pub(super) struct Taken {
    pub(super) origin: Origin,
    pub(super) record: Record,
    pub(super) size: u64,
    pub(super) lane: Option<u64>,
    /// The number of failed attempts.
    pub(super) failures: u32,
    /// The last attempt ended the handler, so the policy must decide before the next delivery.
    pub(super) ended_handler: bool,
    /// Set once the policy has decided to dead-letter the record.
    pub(super) letter_job: Option<Box<PendingLetter>>,
    pub(super) claim: Arc<OwnedPartition>,
    /// Keeps the chunk's room in the queue while the record shares its memory.
    pub(super) chunk: Option<Rc<FetchedChunk>>,
}

impl Taken {
    pub(super) fn partition(&self) -> &TopicPartition {
        &self.claim.topic_partition
    }

    /// Copies the record out of its chunk before a long wait, so that the chunk's room can go to other partitions.
    pub(super) fn leave_chunk(&mut self) {
        if self.chunk.take().is_some() {
            self.record = self.record.copied(&self.claim);
        }
    }
}

/// A record in flight, with the event that it waits for.
pub(super) struct Pending<H: Actor> {
    pub(super) taken: Taken,
    pub(super) what: Awaited<H>,
}

pub(super) enum Awaited<H: Actor> {
    /// The handler's result.
    Answer(Later<H>),
    /// A backoff after a failure or an expired lease. A pause or a revocation ends it early, because the record
    /// occupies its window while it waits.
    Time(Pin<Box<dyn Future<Output = ()>>>),
    /// The write of the record's dead letter.
    Letter(Pin<Box<dyn Future<Output = Result<Written, DeadLetterError>>>>),
}

/// The result of an [`Awaited`] event.
pub(super) enum Outcome {
    Answer(HandlerResult),
    Time,
    Letter(Result<Written, DeadLetterError>),
}

impl<H: Actor> Awaited<H> {
    pub(super) fn after(delay: Duration, taken: &Taken) -> Self {
        let (partition, round) = (Arc::clone(&taken.claim), taken.origin.round);
        Self::Time(Box::pin(async move {
            // a timeout is the normal end of the backoff
            let _ = timeout(delay, partition.gate.round_ended(round)).await;
        }))
    }

    pub(super) fn poll(&mut self, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<Outcome>
    where
        H: Actor<Context = Context<H>>,
    {
        match self {
            Self::Answer(later) => later.poll(act, ctx, task).map(Outcome::Answer),
            Self::Time(time) => time.as_mut().poll(task).map(|()| Outcome::Time),
            Self::Letter(letter) => letter.as_mut().poll(task).map(Outcome::Letter),
        }
    }
}
