//! Passes a response to the streams while it arrives.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use tokio::time::Instant;

use super::fetch::Response;
use super::rotation::Timing;
use super::session::Continued;
use super::{BrokerFetcher, MAIN, OVERSIZE_REST, ReplicaPreferred};
use crate::base::mailbox::Address;
use crate::clients::broker_connection::ConnectionError;
use crate::data::registry::Credit;

/// How long one response waits for full streams in total, unless four round trips take longer. The wait delays the
/// broker's other partitions; ending it means fetching records twice.
const PATIENCE: Duration = Duration::from_millis(100);

/// The wait of the current response for room in its streams.
#[derive(Default)]
pub(super) struct Hold {
    /// The response, and since when it has been waiting.
    response: Option<(Box<Response>, Instant)>,
    total: Duration,
    has_timer: bool,
}

impl BrokerFetcher {
    /// Handles the first part of a response, or the failure of its request.
    pub(super) fn answered(
        &mut self,
        at: usize,
        outcome: Result<Box<Response>, ConnectionError>,
        ctx: &mut Context<Self>,
    ) {
        let pipe = &mut self.pipes[at];
        let was_idle = std::mem::take(&mut pipe.was_idle);
        let response = match outcome {
            Ok(response) => response,
            Err(error) if was_idle && error.unanswered => {
                tracing::debug!(broker = self.broker.id, fetcher = self.index, why = %error, "idle connection closed; reconnecting");
                return self.resume_after(at, Duration::ZERO, ctx);
            }
            Err(error) => return self.abandon(at, &error.to_string(), ctx),
        };
        match pipe.session.answered(&response.reader.head) {
            Ok(Continued::Yes) => {}
            Ok(Continued::Lost) => {
                let error = response.reader.head.error;
                tracing::debug!(broker = self.broker.id, fetcher = self.index, %error, "fetch session lost; starting a new one");
            }
            Err(error) => return self.abandon(at, &error.to_string(), ctx),
        }
        (pipe.hold.total, pipe.round_trip) = (Duration::ZERO, pipe.round_trip.min(response.latency));
        pipe.rotation.response_began(response.sent + response.latency);
        self.deliver(at, response, ctx);
    }

    /// Continues with the response that waits for room, if there is one.
    pub(super) fn release(&mut self, at: usize, ctx: &mut Context<Self>) {
        let hold = &mut self.pipes[at].hold;
        if let Some((response, since)) = hold.response.take() {
            hold.total += since.elapsed();
            self.deliver(at, response, ctx);
        }
    }

    /// Sends the chunks of the part that was read last to their streams, and reads on.
    fn deliver(&mut self, at: usize, mut response: Box<Response>, ctx: &mut Context<Self>) {
        let pipe = &mut self.pipes[at];
        if response.bytes >= pipe.accepted_bytes {
            let left = PATIENCE.max(pipe.round_trip * 4).saturating_sub(pipe.hold.total);
            let is_full = |credit: &Arc<Credit>| {
                credit.notify_unless(Address::of(ctx).outlet(), || credit.free_bytes() > 0)
            };
            if left.is_zero() {
                pipe.rotation.discard_overflow(&response.part);
            } else if pipe.rotation.full_streams(&response.part).iter().any(is_full) {
                return self.hold(at, response, left, ctx);
            }
        }
        let outcome = pipe.rotation.apply(response.take_part(), &self.settings);
        for (stream, chunk) in outcome.chunks {
            stream.do_send(chunk);
        }
        self.give_back(outcome.failed, None);
        self.give_back(outcome.oversize, Some(OVERSIZE_REST));
        if !outcome.moved.is_empty() {
            self.manager
                .moved
                .do_send(ReplicaPreferred { broker: self.broker.id, partitions: outcome.moved });
        }
        if response.reader.is_complete() {
            return self.finish(at, *response, ctx);
        }
        ctx.spawn(response.read_on().into_actor(self).map(move |read, act, ctx| match read {
            Ok(response) => act.deliver(at, response, ctx),
            Err(error) => act.abandon(at, &error.to_string(), ctx),
        }));
    }

    /// Keeps a response until a stream grants credit, but not much longer than `limit`.
    fn hold(&mut self, at: usize, response: Box<Response>, limit: Duration, ctx: &mut Context<Self>) {
        let hold = &mut self.pipes[at].hold;
        hold.response = Some((response, Instant::now()));
        if !std::mem::replace(&mut hold.has_timer, true) {
            ctx.run_later(limit, move |act, ctx| {
                act.pipes[at].hold.has_timer = false;
                act.release(at, ctx);
            });
        }
    }

    fn finish(&mut self, at: usize, response: Response, ctx: &mut Context<Self>) {
        let (pipe, head, took) = (&mut self.pipes[at], response.reader.head, response.sent.elapsed());
        let (is_throttled, waited) = (head.throttle_ms > 0, took.saturating_sub(pipe.hold.total));
        // a lost session or a quota omits partitions whatever their state
        if head.error.is_ok() && !is_throttled {
            pipe.rotation.confirm_omitted();
        }
        let transfer = took.saturating_sub(response.latency);
        pipe.rotation
            .response_ended(Timing { round_trip: pipe.round_trip, transfer, is_throttled }, &self.settings);
        self.stats.answered(response.bytes, waited);
        let pause = match head.error.is_ok() {
            true => response.pause(took, self.settings.wait_max),
            false => response.connection.deaf_for(),
        };
        pipe.connection = Some(response.connection);
        self.adjust_wait(at, response.asked_wait, waited);
        let [main, second] = &mut self.pipes;
        if at != MAIN {
            second.rotation.return_caught_up(&mut main.rotation);
        } else if self.may_share && second.rotation.len() == 0 {
            main.rotation.share_backlog(&mut second.rotation, &self.settings);
        }
        self.resume_after(at, pause, ctx);
    }

    fn adjust_wait(&mut self, at: usize, waited: Duration, took: Duration) {
        let pipe = &mut self.pipes[at];
        // the broker's timer may be slightly early
        let missed = took >= waited - waited / 8 && pipe.rotation.awaits_records();
        if let Some(wait) = pipe.slow_reads.answered(missed, waited, self.settings.connect.socket_timeout / 3)
        {
            tracing::debug!(broker = self.broker.id, ?wait, "no records in time; the fetch wait grows");
        }
        pipe.slow_reads.wait.take_if(|_| !pipe.rotation.is_behind());
    }

    /// Ends the pipe's request in flight, and sends the next one after `pause`.
    pub(super) fn resume_after(&mut self, at: usize, pause: Duration, ctx: &mut Context<Self>) {
        let pipe = &mut self.pipes[at];
        pipe.asked = None;
        if pause.is_zero() {
            pipe.busy = false;
            self.fetch_next(ctx);
        } else {
            pipe.was_idle = true;
            ctx.run_later(pause, move |act, ctx| act.resume_after(at, Duration::ZERO, ctx));
        }
    }
}
