//! Withholds the turns of a partition whose output is not stored yet, or whose next record in a retry topic is not due.
//!
//! A record in a retry topic is due at its timestamp plus the topic's delay. The batch headers show that, so a chunk is
//! cut before the first batch that is not due, and the drivers know nothing of delays. Before a turn, the retries of
//! other groups and the records that a dead letter replaces are given up, so that the drivers omit them.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::kafka::records::first_later;
use tokio::time::{Instant, sleep_until, timeout};

use super::turn::{TURN, Wait};
use crate::actors::stream_queue::{FetchedChunk, HandlerFactory, StreamQueue};
use crate::base::clock;
use crate::base::mailbox::Address;
use crate::base::tasks;
use crate::data::registry::{Delayed, OwnedPartition};

/// Whether the record at `offset` must wait because its partition has too much output. Staged output may itself wait for
/// the first unfinished record, so only released output delays that one.
#[inline]
pub(crate) fn lacks_room(claim: &OwnedPartition, offset: i64) -> bool {
    claim.positions.is_full() && (claim.positions.acked() < offset || claim.has_unstored_output())
}

pub(crate) async fn room_for_output(claim: Arc<OwnedPartition>, offset: i64) {
    // other partitions make room without a notice
    while timeout(TURN, claim.positions.until(|_| !lacks_room(&claim, offset))).await.is_err() {
        claim.positions.refresh();
    }
}

impl StreamQueue {
    /// Returns the part of `chunk` that may be delivered now, and puts the rest back.
    pub(crate) fn admit(&mut self, chunk: FetchedChunk, ctx: &mut Context<Self>) -> Option<FetchedChunk> {
        if chunk.partition.positions.is_full() {
            self.hold_back(&chunk, room_for_output(Arc::clone(&chunk.partition), i64::MAX), ctx);
            return None;
        }
        if chunk.partition.is_transactional() {
            chunk.partition.stage_replacements(chunk.fetch_offset..chunk.next_offset);
        }
        let Some(handling) = self.parts.handler.as_ref().map(HandlerFactory::handling) else {
            return Some(chunk);
        };
        let Some(delay) = handling.delay() else { return Some(chunk) };
        let mut due = self.admit_due(chunk, delay, ctx)?;
        self.exclude_foreign_retries(&mut due);
        Some(due)
    }

    fn admit_due(
        &mut self,
        mut chunk: FetchedChunk,
        delay: Duration,
        ctx: &mut Context<Self>,
    ) -> Option<FetchedChunk> {
        let (claim, now) = (Arc::clone(&chunk.partition), Instant::now());
        let seen = claim.problems.delayed().map(|it| it.seen);
        let from =
            seen.filter(|(_, at)| *at + delay <= now).map_or(0, |(end, _)| end).max(chunk.fetch_offset);
        let latest = clock::millis(clock::now()) - delay.as_millis() as i64;
        let Some(later) = first_later(&chunk.records, from, latest) else { return Some(chunk) };
        if later.base_offset > chunk.fetch_offset {
            self.queues.put_back(chunk.split_off(later.position, later.base_offset));
            return Some(chunk);
        }
        // the writer's clock may be ahead, so no record waits longer than the delay from when it was known to exist
        let end = claim.log.high_watermark().max(chunk.next_offset);
        let seen =
            seen.filter(|(end, at)| chunk.fetch_offset < *end && now < *at + delay).unwrap_or((end, now));
        let until = now + Duration::from_millis(later.timestamp.abs_diff(latest)).min(seen.1 + delay - now);
        claim.problems.set_delayed(Delayed { until, seen });
        self.hold_back(&chunk, sleep_until(until), ctx);
        None
    }

    /// Gives the chunk's partition no turn until `event`. A pause or a revocation ends the wait early.
    pub(crate) fn hold_back(
        &mut self,
        chunk: &FetchedChunk,
        event: impl Future<Output = ()> + 'static,
        ctx: &mut Context<Self>,
    ) {
        let (claim, round) = (Arc::clone(&chunk.partition), chunk.round());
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
