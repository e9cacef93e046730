//! Detects handlers that make no progress on a record. Polling the registry costs no clock read per record,
//! and works while a handler blocks its thread.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use actix::prelude::*;
use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::health::{ABANDONED_CALL, Fault, FaultKind};
use tokio::time::Instant;

use super::Ctx;
use crate::base::clock;
use crate::data::registry::{ActorStep, OwnedPartition, TopicRegistry};
use crate::system::consumer_system::Parts;

/// The interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// One time by both clocks: the monotonic one measures the wait, and the status shows the wall clock.
#[derive(Clone, Copy)]
struct Moment {
    monotonic: Instant,
    wall: SystemTime,
}

/// A partition whose handler has been busy at the same position since an earlier check.
struct RunningCall {
    claim: Arc<OwnedPartition>,
    acked: i64,
    /// The last committed seal of durable state. The calls of timers move only this.
    seal: u64,
    /// What the partition's actor does, if it is not handling a record.
    step: Option<ActorStep>,
    since: Moment,
    /// The limit has passed, and the warning was logged.
    is_stuck: bool,
}

/// The partitions whose handlers were busy at the last check.
#[derive(Default)]
pub(super) struct StuckHandlers {
    calls: Vec<RunningCall>,
}

impl StuckHandlers {
    pub(super) fn watch(parts: &Parts, ctx: &mut Ctx) {
        let limit = parts.config.handler_stuck;
        if !limit.is_zero() {
            ctx.run_interval(CHECK_INTERVAL, move |system, _| {
                system.monitor.stuck.check(&system.parts.registry, limit);
            });
        }
    }

    fn check(&mut self, registry: &TopicRegistry, limit: Duration) {
        let now = Moment { monotonic: Instant::now(), wall: clock::now() };

        // keep claims that have left the registry (after a seek or a loss): their handler still blocks its
        // stream
        self.calls.retain_mut(|call| call.refresh(now));

        for claim in registry.matching(is_with_handler).into_iter().chain(registry.unflushed()) {
            let is_known = self.calls.iter().any(|call| Arc::ptr_eq(&call.claim, &claim));
            if !is_known && is_with_handler(&claim) {
                self.calls.push(RunningCall::new(claim, now));
            }
        }

        for call in &mut self.calls {
            call.warn_if_stuck(now.monotonic, limit);
        }
    }

    /// The calls that are stuck now.
    pub(super) fn faults(&self, taken_ms: i64) -> Vec<Fault> {
        let mut stuck: Vec<_> = self.calls.iter().filter(|call| call.is_stuck).collect();
        stuck.shared_sort_by_key(|call| (&call.claim.topic_partition, call.acked));

        let fault = |call: &RunningCall| {
            let (kind, cause) = call.diagnosis();
            Fault::new(kind, cause)
                .at(call.claim.topic_partition.clone(), call.acked)
                .lasting(clock::millis(call.since.wall), taken_ms)
                .naming(call.claim.thread.to_string())
        };
        stuck.into_iter().map(fault).collect()
    }
}

/// Whether the partition waits for its handler. The wait for a retry is reported separately.
pub(super) fn is_with_handler(claim: &OwnedPartition) -> bool {
    claim.gate.is_held() && !claim.waits_for_retry()
}

impl RunningCall {
    fn new(claim: Arc<OwnedPartition>, since: Moment) -> Self {
        let acked = claim.positions.acked();
        let step = claim.actor.running_step();
        let seal = claim.committed_seal();
        Self { claim, acked, seal, step, since, is_stuck: false }
    }

    /// The kind of fault and its cause.
    fn diagnosis(&self) -> (FaultKind, &'static str) {
        match self.step {
            Some(ActorStep::Load) => {
                (FaultKind::FactoryStuck, "the factory of the partition's actor has not returned")
            }
            Some(ActorStep::Flush) => {
                (FaultKind::FlushStuck, "the flush of the partition's actor has not returned")
            }
            None if self.claim.gate.has_ended() => (FaultKind::HandlerStuck, ABANDONED_CALL),
            None => (FaultKind::HandlerStuck, "the handler has not answered"),
        }
    }

    /// Restarts the timer if the position has advanced, or another step has begun. Returns whether the
    /// handler is still busy.
    fn refresh(&mut self, now: Moment) -> bool {
        let is_with_handler = is_with_handler(&self.claim);
        let has_moved = self.claim.positions.acked() != self.acked
            || self.claim.committed_seal() != self.seal
            || self.claim.actor.running_step() != self.step;

        if !is_with_handler || has_moved {
            self.log_end_of_wait();
            self.claim.calls.set_stuck(false);
            *self = Self::new(Arc::clone(&self.claim), now);
        }
        is_with_handler
    }

    fn warn_if_stuck(&mut self, now: Instant, limit: Duration) {
        if !self.is_stuck && now - self.since.monotonic >= limit {
            self.is_stuck = true;
            self.claim.calls.set_stuck(true);

            let (_, cause) = self.diagnosis();
            let message = match self.step {
                Some(_) => cause,
                None => "handler is stuck on a record",
            };
            let Self { claim, acked, .. } = self;
            tracing::warn!(
                partition = %claim.topic_partition,
                offset = *acked,
                thread = %claim.thread,
                ?limit,
                why = "troupe.handler.stuck.ms",
                "{message}"
            );
        }
    }

    fn log_end_of_wait(&self) {
        if self.is_stuck {
            let Self { claim, acked, since, .. } = self;
            tracing::info!(
                partition = %claim.topic_partition,
                offset = *acked,
                after = ?since.monotonic.elapsed(),
                "handler is no longer stuck"
            );
        }
    }
}
