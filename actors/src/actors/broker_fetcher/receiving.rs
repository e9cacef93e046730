//! Passes a response to the streams while it arrives.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use tokio::time::Instant;

use super::fetch::Response;
use super::rotation::{AddressedChunk, Timing};
use super::session::Continued;
use super::{BrokerFetcher, MAIN, OVERSIZE_REST, ReplicaPreferred};
use crate::base::mailbox::Address;
use crate::clients::broker_connection::ConnectionError;

/// How long one response waits for full streams in total, unless four round trips take longer. The wait
/// delays the broker's other partitions; ending it means fetching records twice.
const MAX_ROOM_WAIT: Duration = Duration::from_millis(100);

/// The wait of the current response for room in its streams.
#[derive(Default)]
pub(super) struct RoomWait {
    held: Option<HeldResponse>,
    /// How long the response has waited so far, without the wait of `held`.
    total: Duration,
    /// Whether a timer is pending that resumes the held response.
    has_timer: bool,
}

/// A response whose last part has records for a full stream.
struct HeldResponse {
    response: Box<Response>,
    since: Instant,
}

impl BrokerFetcher {
    /// Handles the first part of a response, or the failure of its request.
    pub(super) fn answered(
        &mut self,
        slot: usize,
        outcome: Result<Box<Response>, ConnectionError>,
        ctx: &mut Context<Self>,
    ) {
        let connection = &mut self.connections[slot];
        let was_idle = std::mem::take(&mut connection.was_idle);

        let response = match outcome {
            Ok(response) => response,
            Err(error) if was_idle && error.unanswered => {
                tracing::debug!(
                    broker = self.broker.id,
                    fetcher = self.index,
                    why = %error,
                    "idle connection closed; reconnecting"
                );
                return self.resume_after(slot, Duration::ZERO, ctx);
            }
            Err(error) => return self.abandon(slot, &error.to_string(), ctx),
        };

        match connection.session.answered(&response.reader.head) {
            Ok(Continued::Yes) => {}
            Ok(Continued::Lost) => {
                let error = response.reader.head.error;
                tracing::debug!(
                    broker = self.broker.id,
                    fetcher = self.index,
                    %error,
                    "fetch session lost; starting a new one"
                );
            }
            Err(error) => return self.abandon(slot, &error.to_string(), ctx),
        }

        connection.room_wait.total = Duration::ZERO;
        connection.round_trip = connection.round_trip.min(response.latency);
        connection.rotation.response_began(response.sent + response.latency);
        self.deliver(slot, response, ctx);
    }

    /// Continues with the response that waits for room, if there is one.
    pub(super) fn resume_held(&mut self, slot: usize, ctx: &mut Context<Self>) {
        let room_wait = &mut self.connections[slot].room_wait;
        if let Some(HeldResponse { response, since }) = room_wait.held.take() {
            room_wait.total += since.elapsed();
            self.deliver(slot, response, ctx);
        }
    }

    /// Sends the chunks of the part that was read last to their streams, and reads on.
    fn deliver(&mut self, slot: usize, mut response: Box<Response>, ctx: &mut Context<Self>) {
        let connection = &mut self.connections[slot];
        if response.bytes >= connection.accepted_bytes {
            let max_wait = MAX_ROOM_WAIT.max(connection.round_trip * 4);
            let left = max_wait.saturating_sub(connection.room_wait.total);

            if left.is_zero() {
                connection.rotation.discard_overflow(&response.part);
            } else {
                for credit in &connection.rotation.full_streams(&response.part) {
                    let is_still_full =
                        credit.notify_unless(Address::of(ctx).outlet(), || credit.free_bytes() > 0);
                    if is_still_full {
                        return self.hold(slot, response, left, ctx);
                    }
                }
            }
        }

        let part = response.take_part();
        // The broker's session remembers a topic that has been recreated since.
        if part.iter().any(|(_, fetched)| fetched.error == ErrorCode::InconsistentTopicId) {
            connection.session.renew();
        }

        let outcome = connection.rotation.apply(part, &self.settings);
        for AddressedChunk { stream, chunk } in outcome.chunks {
            stream.do_send(chunk);
        }

        self.give_back(outcome.failed);
        self.give_back_for(outcome.oversize, Some(OVERSIZE_REST));
        if !outcome.moved.is_empty() {
            let preferred = ReplicaPreferred { broker: self.broker.id, partitions: outcome.moved };
            self.manager.moved.do_send(preferred);
        }

        if response.reader.is_complete() {
            return self.finish(slot, *response, ctx);
        }
        ctx.spawn(response.read_on().into_actor(self).map(move |read, act, ctx| match read {
            Ok(response) => act.deliver(slot, response, ctx),
            Err(error) => act.abandon(slot, &error.to_string(), ctx),
        }));
    }

    /// Keeps a response until a stream grants credit, but not much longer than `limit`.
    fn hold(&mut self, slot: usize, response: Box<Response>, limit: Duration, ctx: &mut Context<Self>) {
        let room_wait = &mut self.connections[slot].room_wait;
        room_wait.held = Some(HeldResponse { response, since: Instant::now() });

        if !room_wait.has_timer {
            room_wait.has_timer = true;
            ctx.run_later(limit, move |act, ctx| {
                act.connections[slot].room_wait.has_timer = false;
                act.resume_held(slot, ctx);
            });
        }
    }

    /// Ends a response whose last part has been delivered.
    fn finish(&mut self, slot: usize, response: Response, ctx: &mut Context<Self>) {
        let connection = &mut self.connections[slot];
        let head = response.reader.head;
        let is_throttled = head.throttle_ms > 0;
        let took = response.sent.elapsed();
        let waited_for_broker = took.saturating_sub(connection.room_wait.total);

        // A lost session or a quota omits partitions whatever their state, so their log ends may have moved.
        if head.error.is_ok() && !is_throttled {
            connection.rotation.confirm_omitted();
        }

        let transfer = took.saturating_sub(response.latency);
        let timing = Timing { round_trip: connection.round_trip, transfer, is_throttled };
        connection.rotation.response_ended(timing, &self.settings);
        self.stats.answered(response.bytes, waited_for_broker);
        self.stats.throttling.note(head.throttle_ms);

        let pause = if head.error.is_ok() {
            response.pause(took, self.settings.wait_max)
        } else {
            // Only the remaining throttle time applies.
            response.connection.deaf_for()
        };
        connection.socket = Some(response.connection);
        self.adjust_wait(slot, response.asked_wait, waited_for_broker);

        let [main, second] = &mut self.connections;
        if slot != MAIN {
            second.rotation.return_caught_up(&mut main.rotation);
        } else if self.may_use_second && second.rotation.len() == 0 {
            main.rotation.split_backlog(&mut second.rotation, &self.settings);
        }

        self.resume_after(slot, pause, ctx);
    }

    /// Lengthens the fetch wait if the broker keeps missing it, and restores it once no partition has lag.
    fn adjust_wait(&mut self, slot: usize, asked_wait: Duration, took: Duration) {
        let connection = &mut self.connections[slot];

        // The broker's timer may be slightly early.
        let has_run_out = took >= asked_wait - asked_wait / 8;
        let missed = has_run_out && connection.rotation.awaits_records();
        let longest = self.settings.connect.socket_timeout / 3;
        let lengthened = connection.slow_reads.answered(missed, asked_wait, longest);
        if let Some(wait) = lengthened {
            tracing::debug!(broker = self.broker.id, ?wait, "no records in time; the fetch wait grows");
        }

        if connection.slow_reads.wait.is_some() && !connection.rotation.is_behind() {
            connection.slow_reads.wait = None;
        }
    }

    /// Ends the connection's request in flight, and sends the next one after `pause`.
    pub(super) fn resume_after(&mut self, slot: usize, pause: Duration, ctx: &mut Context<Self>) {
        let connection = &mut self.connections[slot];
        connection.reservation = None;

        if pause.is_zero() {
            connection.busy = false;
            self.fetch_next(ctx);
        } else {
            connection.was_idle = true;
            ctx.run_later(pause, move |act, ctx| act.resume_after(slot, Duration::ZERO, ctx));
        }
    }
}
