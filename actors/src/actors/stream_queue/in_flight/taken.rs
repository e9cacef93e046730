//! A record in flight, and the events that it can wait for.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use tokio::time::timeout;

use super::claims::Origin;
use super::memory::OVERHEAD;
use crate::actors::stream_queue::answer::Later;
use crate::actors::stream_queue::holding_back::room_for_output;
use crate::actors::stream_queue::known_failures::FailedWith;
use crate::actors::stream_queue::policy::Marks;
use crate::data::record::{HandlerError, HandlerResult, Record};
use crate::data::registry::OwnedPartition;

/// A record that has been read from its chunk and has not finished. It is a copy, because any call may hang, and the
/// handler's record would then keep the chunk's memory.
pub(super) struct Taken {
    pub(super) origin: Origin,
    pub(super) record: Record,
    /// The bytes of the key and the value.
    pub(super) size: u64,
    /// The bytes of the key, the value and the headers.
    pub(super) bytes: usize,
    pub(super) lane: Option<u64>,
    /// The number of failed attempts.
    pub(super) failures: u32,
    pub(super) marks: Marks,
    /// The last attempt ended the handler, so the policy must decide before the next delivery.
    pub(super) ended_handler: bool,
    /// The most records of a gathered batch that includes this one. It is lowered whenever such a batch fails.
    pub(super) batch_limit: usize,
    /// An error of this record alone, which meets the policy once the partition's earlier records are handled.
    pub(super) error: Option<HandlerError>,
    pub(super) claim: Arc<OwnedPartition>,
}

impl Taken {
    pub(super) fn new(record: &Record, size: u64, claim: &Arc<OwnedPartition>, origin: Origin) -> Self {
        // a header has two length fields, even if it is empty
        let headers = record.headers().map(|it| 2 + it.key.len() + it.value.map_or(0, <[u8]>::len));
        Self {
            origin,
            record: record.copied(claim),
            size,
            bytes: size as usize + headers.sum::<usize>(),
            lane: None,
            failures: 0,
            marks: Marks::default(),
            ended_handler: false,
            batch_limit: usize::MAX,
            error: None,
            claim: Arc::clone(claim),
        }
    }

    pub(super) fn partition(&self) -> &TopicPartition {
        &self.claim.topic_partition
    }

    /// Releases or discards what the handler has emitted for this record.
    pub(super) fn end_attempt(&mut self, has_succeeded: bool) {
        let input = self.record.offset()..self.record.offset() + 1;
        if has_succeeded {
            self.claim.positions.succeed(input);
        } else {
            self.claim.positions.progress(|it| it.fail(input));
            self.record = self.record.copied(&self.claim);
        }
    }

    /// Separates a gathered record that has failed from all others.
    pub(super) fn blame(&mut self, error: HandlerError) {
        (self.batch_limit, self.error) = (1, Some(error));
    }

    /// Continues with the failures that an earlier handler instance has left. The end of a handler during a batch of
    /// several records splits that batch, and counts against none of them.
    pub(super) fn inherit(&mut self, known: &FailedWith) {
        self.batch_limit = known.records.div_ceil(2) as usize;
        if known.records == 1 {
            (self.failures, self.marks, self.ended_handler) =
                (known.failures, known.marks, known.ended_handler);
        }
    }

    /// The memory that the record is charged with.
    pub(super) fn weight(&self) -> usize {
        self.bytes + OVERHEAD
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
    /// A backoff after a failure, or the wait for the lease, the decoder or room. A pause or a revocation ends it early, because
    /// the record occupies its window while it waits.
    Time(Pin<Box<dyn Future<Output = ()>>>),
    /// The write of the record's letter, if later records must wait for that.
    Letter(Pin<Box<dyn Future<Output = ()>>>),
}

/// The result of an [`Awaited`] event.
pub(super) enum Outcome {
    Answer(HandlerResult),
    Time,
    Letter,
}

impl<H: Actor> Awaited<H> {
    pub(super) fn after(delay: Duration, taken: &Taken) -> Self {
        let (partition, round) = (Arc::clone(&taken.claim), taken.origin.round);
        Self::Time(Box::pin(async move {
            // a timeout is the normal end of the backoff
            let _ = timeout(delay, partition.gate.round_ended(round)).await;
        }))
    }

    /// Waits until the record's partition has room for more output.
    pub(super) fn room(taken: &Taken) -> Self {
        let (claim, round, offset) = (Arc::clone(&taken.claim), taken.origin.round, taken.record.offset());
        Self::Time(Box::pin(async move {
            tokio::select! {
                biased;
                () = claim.gate.round_ended(round) => {}
                () = room_for_output(Arc::clone(&claim), offset) => {}
            }
        }))
    }

    /// Waits until the partition's letters are stored, or its claim has ended.
    pub(super) fn letter(taken: &Taken) -> Self {
        let claim = Arc::clone(&taken.claim);
        Self::Letter(Box::pin(async move {
            tokio::select! {
                biased;
                () = claim.gate.drain_ended() => {}
                () = claim.positions.until(|it| !it.with(|outbox| outbox.awaits_letter())) => {}
            }
        }))
    }

    pub(super) fn poll(&mut self, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<Outcome>
    where
        H: Actor<Context = Context<H>>,
    {
        match self {
            Self::Answer(later) => later.poll(act, ctx, task).map(Outcome::Answer),
            Self::Time(time) => time.as_mut().poll(task).map(|()| Outcome::Time),
            Self::Letter(letter) => letter.as_mut().poll(task).map(|()| Outcome::Letter),
        }
    }
}
