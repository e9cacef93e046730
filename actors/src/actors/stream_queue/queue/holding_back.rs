//! Withholds the turns of a partition whose output is not stored yet, or whose next record is not due.
//!
//! A record in a retry topic or a delayed topic is due at its timestamp plus the topic's delay. The batch
//! headers show that, so a chunk is cut before the first batch that is not due, and the drivers know nothing
//! of delays. Before a turn, the retries of other groups and the records that a dead letter replaces are
//! given up, so that the drivers omit them.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::kafka::records::first_later;
use tokio::time::{Instant, sleep, sleep_until};

use crate::actors::stream_queue::failure::not_ready::{AwaitDecoder, until_ready};
use crate::actors::stream_queue::turns::output_room::room_for_output;
use crate::actors::stream_queue::turns::turn::Wait;
use crate::actors::stream_queue::{FetchedChunk, StreamHandler, StreamQueue};
use crate::base::clock;
use crate::base::mailbox::Address;
use crate::base::tasks;
use crate::data::registry::{Delayed, DueWait, OwnedPartition};

/// An offset past the first unfinished record, so that [`room_for_output`] makes no exception for it.
const ANY_LATER_RECORD: i64 = i64::MAX;
/// The least time between two looks at the end of a waiting partition's log.
const SHORTEST_LOOK: Duration = Duration::from_secs(1);

impl StreamQueue {
    /// Returns the part of `chunk` that may be delivered now, and puts the rest back.
    pub(crate) fn admit(&mut self, chunk: FetchedChunk, ctx: &mut Context<Self>) -> Option<FetchedChunk> {
        let has_too_much_output = chunk.partition.positions.is_full();
        if has_too_much_output {
            let room = room_for_output(Arc::clone(&chunk.partition), ANY_LATER_RECORD);
            self.hold_back(&chunk, room, ctx);
            return None;
        }

        if chunk.partition.is_transactional() {
            chunk.partition.stage_replacements(chunk.fetch_offset..chunk.next_offset);
        }

        let Some(handling) = self.parts.handler.as_ref().map(StreamHandler::handling) else {
            return Some(chunk);
        };
        let Some(delay) = handling.delay() else { return Some(chunk) };

        let due = self.admit_due(chunk, delay, ctx)?;
        self.admit_own_retries(due, ctx)
    }

    /// Returns the batches of a chunk that are due. If there is none, the partition waits for the first.
    fn admit_due(
        &mut self,
        mut chunk: FetchedChunk,
        delay: Duration,
        ctx: &mut Context<Self>,
    ) -> Option<FetchedChunk> {
        let claim = Arc::clone(&chunk.partition);
        let now = Instant::now();

        let mut delayed = claim.problems.delayed();
        delayed.note_end(claim.log.readable_end().max(chunk.next_offset), delay, now);

        let from = delayed.due_until().max(chunk.fetch_offset);
        let latest_due_timestamp = clock::millis(clock::now()) - delay.as_millis() as i64;
        let Some(not_due) = first_later(&chunk.records, from, latest_due_timestamp) else {
            return Some(chunk);
        };

        if not_due.base_offset > chunk.fetch_offset {
            let rest = chunk.split_off(not_due.position, not_due.base_offset);
            self.queues.put_back(rest);
            return Some(chunk);
        }

        let wait_by_timestamp = Duration::from_millis(not_due.timestamp.abs_diff(latest_due_timestamp));
        let longest_wait = delayed.latest_due_time(from).map_or(delay, |time| time - now);
        let until = now + wait_by_timestamp.min(longest_wait);

        delayed.wait = Some(DueWait { offset: chunk.fetch_offset, until });
        drop(delayed);

        self.hold_back(&chunk, watch_log_until(until, claim, chunk.next_offset, delay), ctx);
        None
    }

    /// Gives the chunk's partition no turn until `event`. A pause or a revocation ends the wait early.
    pub(crate) fn hold_back(
        &mut self,
        chunk: &FetchedChunk,
        event: impl Future<Output = ()> + 'static,
        ctx: &mut Context<Self>,
    ) {
        let claim = Arc::clone(&chunk.partition);
        let round = chunk.round();
        let wait = Wait::begin(&claim, &Address::of(ctx));
        self.queues.put_back(chunk.for_next_turn());

        tasks::spawn_local(async move {
            tokio::select! {
                biased;
                () = event => {}
                () = claim.gate.round_ended(round) => {}
            }
            drop(wait);
        });
    }
}

/// Sleeps, and meanwhile notes how the log grows beyond `fetched`. Otherwise a record without a timestamp
/// would begin its delay only after those before it have ended theirs.
async fn watch_log_until(until: Instant, claim: Arc<OwnedPartition>, fetched: i64, delay: Duration) {
    let interval = Delayed::step(delay).max(SHORTEST_LOOK);

    while Instant::now() + interval < until {
        sleep(interval).await;
        claim.problems.delayed().note_end(claim.log.readable_end().max(fetched), delay, Instant::now());
    }
    sleep_until(until).await;
}

impl Handler<AwaitDecoder> for StreamQueue {
    type Result = ();

    fn handle(&mut self, AwaitDecoder { chunk, offset, not_ready }: AwaitDecoder, ctx: &mut Self::Context) {
        if chunk.is_current() {
            let ready = until_ready(not_ready, &chunk.partition, chunk.round(), offset, Address::of(ctx));
            self.hold_back(&chunk, ready, ctx);
            self.make_room(ctx);
        }
    }
}
