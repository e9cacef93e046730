//! The stream's side of scheduling: granting turns, and sharing `troupe.queued.max.bytes` among partitions.
//!
//! A partition's *share* is its part of those bytes, which limits the size of its fetches. It has nothing to
//! do with share groups.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::actors::stream_queue::turns::messages::{Consumer, NextTurn, Request, TurnEnded, WaitEnded};
use crate::actors::stream_queue::turns::turn::TURN;
use crate::actors::stream_queue::{
    FetchedChunk, Mode, NextChunk, PartitionActorEntry, Queues, StreamHandler, StreamQueue,
};
use crate::base::tasks;
use crate::data::registry::{NO_OFFSET, OwnedPartition};

/// Evicted chunks are fetched twice; this rate limits that extra traffic for each stream.
const EVICTED_BYTES_PER_SECOND: f64 = (1 << 20) as f64;
/// How often a busy stream lets its runtime run timers, I/O and the main future.
const YIELD_EVERY: Duration = Duration::from_millis(10);

impl StreamQueue {
    /// Grants the next turns, as far as the consumer has asked for them.
    pub(crate) fn offer(&mut self, ctx: &mut Context<Self>) {
        while let Some(request) = self.waiting.pop_front() {
            if let Some(request) = self.grant(request, Queues::next, ctx) {
                self.waiting.push_front(request);
                return;
            }
        }
    }

    /// Drops the requests and the turns of a consumer that has ended.
    pub(crate) fn forget_consumer(&mut self) {
        self.waiting.clear();
        self.queues.end_all_turns();
    }

    /// How many partitions may have turns at once, if the handler has `InFlight::by_partition`.
    fn places(&self) -> Option<usize> {
        match self.parts.handler.as_ref()?.handling().mode {
            Mode::ByPartition { places } => Some(places),
            _ => None,
        }
    }

    /// How many partitions need queued records at the same time, if the stream's bytes must be divided among
    /// them.
    fn concurrent_partitions(&self) -> Option<usize> {
        // Each partition of a delayed topic waits with its next record, which shows when it is due.
        let has_delay = self.parts.handler.as_ref()?.handling().subscribed_delay().is_some();
        if has_delay { Some(usize::MAX) } else { self.places() }
    }

    /// Divides the stream's bytes among the partitions that need them at the same time, after its claims have
    /// changed. Otherwise the first 16 of 64 slow partitions would take all 16 MiB, and the other places
    /// would stay empty.
    pub(crate) fn divide_bytes_soon(&mut self, ctx: &mut Context<Self>) {
        let Some(places) = self.concurrent_partitions() else { return };
        if self.will_divide_bytes {
            return;
        }

        // Counting visits all partitions of the member, so a whole assignment is counted once.
        self.will_divide_bytes = true;
        ctx.spawn(fut::ready(()).map(move |(), this: &mut Self, _| {
            this.will_divide_bytes = false;

            let claims = this.assigned_partitions();
            let partitions = claims.iter().filter(|claim| !claim.gate.is_closed()).count();
            this.parts.credit.divide_among(partitions.min(places));
        }));
    }

    /// Grants a turn to the actor of one partition, if there is one and it has asked.
    pub(crate) fn offer_to(&mut self, partition: &TopicPartition, ctx: &mut Context<Self>) {
        let Some(PartitionActorEntry { waiting, claim, .. }) = self.partition_actors.get_mut(partition)
        else {
            return;
        };
        let Some(request) = waiting.take() else { return };
        let claim = Arc::clone(claim);

        let waiting = self.grant(request, |queues| queues.next_of(&claim), ctx);
        if let Some(entry) = self.partition_actors.get_mut(partition) {
            entry.waiting = waiting;
        }
    }

    /// Answers a request with the next chunk that may be delivered, or returns the request.
    fn grant(
        &mut self,
        request: Request,
        next: impl Fn(&mut Queues) -> Option<FetchedChunk>,
        ctx: &mut Context<Self>,
    ) -> Option<Request> {
        while let Some(chunk) = next(&mut self.queues) {
            let Some(chunk) = self.admit(chunk, ctx) else { continue };
            // The first record is about to begin, so only the others count as waiting for the handler.
            let starting_records = 1;
            chunk.count_backlog(starting_records);

            if self.places().is_some() {
                self.queues.begin_turn(&chunk.partition.topic_partition);
            }

            // The consumer may already be gone.
            if let Err(Some(chunk)) = request.send(Some(chunk)) {
                self.queues.put_back(chunk);
            }
            return None;
        }

        Some(request)
    }

    /// While the stream's bytes are used up, evicts slow partitions in favour of those that have nothing
    /// queued.
    pub(crate) fn make_room(&mut self, ctx: &mut Context<Self>) {
        if self.parts.credit.free_bytes() > 0 {
            return;
        }

        if Instant::now() >= self.next_eviction {
            self.evict(ctx);
        }

        if !self.will_make_room {
            self.will_make_room = true;
            ctx.run_later(TURN, |this, ctx| {
                this.will_make_room = false;
                this.make_room(ctx);
            });
        }
    }

    /// Drops the largest queue of a slow partition, if a partition without any chunk needs the room.
    fn evict(&mut self, ctx: &mut Context<Self>) {
        let handling = self.parts.handler.as_ref().map(StreamHandler::handling);
        let is_sequential = handling.is_none_or(|handling| !handling.mode.outlasts_turns());

        // A partition is slow if its first chunk was returned unfinished or held back. Such a chunk at the
        // head also proves that the consumer is not reading that partition.
        let slow = self
            .queues
            .heads()
            .filter(|chunk| chunk.is_returned() && chunk.is_current())
            .map(|chunk| &chunk.partition)
            .filter(|claim| !(is_sequential && claim.gate.is_held()));
        let Some(largest) = slow.max_by_key(|claim| claim.queue.bytes()).cloned() else { return };

        let claims = self.assigned_partitions();
        let mut empty =
            claims.iter().filter(|claim| claim.queue.is_idle() && !claim.gate.is_halted()).peekable();
        if empty.peek().is_none() {
            return;
        }

        // A partition that is not fetched may have lag that nobody has seen yet. Smaller fetches make lasting
        // room for it; once they are in force, only known lag is worth another eviction.
        let has_lowered_share = self.parts.credit.share_among(claims.len());
        if !has_lowered_share && !empty.any(|claim| may_have_lag(claim)) {
            return;
        }

        let bytes = largest.queue.bytes();
        tracing::debug!(
            partition = %largest.topic_partition,
            bytes,
            why = "troupe.queued.max.bytes",
            "evicting queued records to make room for other partitions"
        );

        // A partition that waits for its delay is not fetched before it is due, so it cannot be evicted over
        // and over.
        if largest.due_in().is_none() {
            self.next_eviction =
                Instant::now() + Duration::from_secs_f64(bytes as f64 / EVICTED_BYTES_PER_SECOND);
        }

        if is_sequential {
            largest.positions.rewind();
        } else {
            largest.positions.forget_undelivered();
        }
        self.fetch_anew([Arc::clone(&largest)], ctx);
        self.queues.retain(|chunk| !Arc::ptr_eq(&chunk.partition, &largest));
    }
}

fn may_have_lag(claim: &OwnedPartition) -> bool {
    let end = claim.log.readable_end();
    claim.problems.fetch_failure().is_none() && (end == NO_OFFSET || end > claim.positions.fetched())
}

impl Handler<NextChunk> for StreamQueue {
    type Result = ResponseFuture<Option<FetchedChunk>>;

    fn handle(&mut self, _: NextChunk, ctx: &mut Self::Context) -> Self::Result {
        Box::pin(self.next_turn(Consumer::OfStream, ctx))
    }
}

impl Handler<NextTurn> for StreamQueue {
    type Result = ();

    fn handle(&mut self, NextTurn { consumer, request }: NextTurn, ctx: &mut Self::Context) {
        let handling = self.parts.handler.as_ref().map(StreamHandler::handling);
        let must_wait = handling
            .and_then(|handling| handling.mailed_actor())
            .is_some_and(|actor| actor.probe.is_overdue());

        if self.queues.is_empty() && !must_wait {
            self.enqueue(consumer, request, ctx);
        } else {
            let chunk = self.next_turn(consumer, ctx);
            tasks::spawn_local(async move {
                // The consumer may already be gone.
                let _ = request.send(chunk.await);
            });
        }
    }
}

impl StreamQueue {
    /// Waits for the consumer's next turn. With a backlog, the thread's other tasks sometimes run first.
    fn next_turn(
        &mut self,
        consumer: Consumer,
        ctx: &mut Context<Self>,
    ) -> impl Future<Output = Option<FetchedChunk>> + use<> {
        let (request, chunk) = oneshot::channel();
        let has_backlog = self.enqueue(consumer, request, ctx);

        // Tasks that wake each other run dozens of times in a row before tokio looks at anything else.
        let yields = has_backlog && self.yielded.elapsed() >= YIELD_EVERY;
        if yields {
            self.yielded = Instant::now();
        }

        let handling = self.parts.handler.as_ref().map(StreamHandler::handling);
        let mailed_actor = handling.and_then(|handling| handling.mailed_actor()).cloned();

        async move {
            if yields {
                tokio::task::yield_now().await;
            }

            let chunk = chunk.await.ok().flatten();
            if let Some(actor) = mailed_actor {
                actor.let_thread_run().await;
            }
            chunk
        }
    }

    /// Grants a request or keeps it. Returns whether it was granted at once.
    fn enqueue(&mut self, consumer: Consumer, request: Request, ctx: &mut Context<Self>) -> bool {
        if self.stopped {
            return false;
        }

        let has_backlog = match consumer {
            Consumer::OfStream => {
                self.waiting.clear();
                self.waiting.push_back(request);
                self.offer(ctx);
                self.waiting.is_empty()
            }
            Consumer::OneOfSeveral { last_turn } => {
                if let Some(partition) = last_turn {
                    self.queues.end_turn(partition);
                }
                self.waiting.push_back(request);
                self.offer(ctx);
                self.waiting.is_empty()
            }
            Consumer::OfPartition { partition, instance } => {
                // The request of an earlier instance is dropped.
                if let Some(entry) = self.partition_actors.get_mut(&partition)
                    && entry.instance == instance
                {
                    entry.waiting = Some(request);
                }
                self.offer_to(&partition, ctx);
                self.partition_actors.get(&partition).is_some_and(|entry| entry.waiting.is_none())
            }
        };

        if !has_backlog && !self.has_partition_actors() {
            self.parts.credit.widen_share();
        }
        has_backlog
    }
}

impl Handler<TurnEnded> for StreamQueue {
    type Result = ();

    fn handle(&mut self, TurnEnded(chunk): TurnEnded, ctx: &mut Self::Context) {
        if chunk.is_current() && chunk.partition.positions.acked() < chunk.next_offset {
            let starting_records = 0;
            chunk.count_backlog(starting_records);
            self.queues.put_back(chunk);
            self.make_room(ctx);
        }
    }
}

impl Handler<WaitEnded> for StreamQueue {
    type Result = ();

    fn handle(&mut self, WaitEnded(partition): WaitEnded, ctx: &mut Self::Context) {
        self.offer(ctx);
        self.offer_to(&partition, ctx);
    }
}
