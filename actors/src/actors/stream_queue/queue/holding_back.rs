//! Withholds the turns of a partition whose output is not stored yet, or whose next record is not due.
//!
//! A record in a retry topic or a delayed topic is due at its timestamp plus the topic's delay. The batch
//! headers show that, so a chunk is cut before the first batch that is not due, and the drivers know nothing
//! of delays. Before a turn, the retries of other groups and the records that a dead letter replaces are
//! given up, so that the drivers omit them.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::group::start::Sighting;
use kafka_troupe_proto::kafka::records::dated_batches;
use tokio::time::{Instant, sleep, sleep_until};

use super::due_times::{DueTimes, NotDue};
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
        let now_ms = clock::millis(clock::now());
        let log_end = claim.log.readable_end().max(chunk.next_offset);

        let mut delayed = claim.problems.delayed();
        delayed.note_end(log_end, delay, now);

        // Neither a log that has been truncated since nor a clock that was ahead proves anything.
        delayed.sighting.take_if(|seen| seen.end > log_end || seen.at > now_ms);

        let times = DueTimes {
            latest_due: now_ms - delay.as_millis() as i64,
            latest_usable: now_ms + Delayed::step(delay).as_millis() as i64,
            sighting: delayed.sighting,
            has_stamps: claim.settings.has_stamps,
        };
        let from = delayed.due_until().max(chunk.fetch_offset);
        let Some(NotDue { batch, time, needs_sighting }) =
            times.first_not_due(dated_batches(&chunk.records, from))
        else {
            return Some(chunk);
        };

        if batch.base_offset > chunk.fetch_offset {
            let rest = chunk.split_off(batch.position, batch.base_offset);
            self.queues.put_back(rest);
            return Some(chunk);
        }

        let known_end = delayed.first_end_after(from);
        let longest_wait = known_end.map_or(delay, |end| end.due_at - now);
        let until = now + Duration::from_millis(time.abs_diff(times.latest_due)).min(longest_wait);

        if needs_sighting && let Some(end) = known_end {
            let at = times.latest_due + longest_wait.as_millis() as i64;
            delayed.sighting = Some(Sighting { end: end.offset, at });

            let is_far_ahead = time > now_ms + delay.as_millis() as i64;
            if times.has_stamps {
                claim.start.new_notes.announce();
            } else if is_far_ahead {
                warn_of_unstored_sighting(&claim, chunk.fetch_offset);
            }
        }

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

fn warn_of_unstored_sighting(claim: &OwnedPartition, offset: i64) {
    tracing::warn!(
        partition = %claim.topic_partition,
        offset,
        "a delayed record has no usable timestamp, and a restart begins its wait again; correct its \
         producer, or commit automatically to Kafka"
    );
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
