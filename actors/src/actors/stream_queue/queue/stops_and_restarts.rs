//! The stream's side of failures: stopping partitions, counting skips and dead letters, and restarting the
//! handler.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;

use crate::actors::stream_queue::errors::failed_record::{Failure, stopped_with};
use crate::actors::stream_queue::failure::messages::{
    DeadLettered, EndingSeen, GivenUp, HaltsChanged, PartitionFailed, Skipped, StreamFailed,
};
use crate::actors::stream_queue::failure::policy::PARTITION_STOPPED;
use crate::actors::stream_queue::shared_actor::supervision::Supervision;
use crate::actors::stream_queue::{FailedWith, FetchedChunk, HandlerGone, KnownFailures, StreamQueue};
use crate::base::failure_log::{FailureLog, log_failure};
use crate::base::supervise::RestartBudget;
use crate::data::decisions::{Verdict, report_verdict};
use crate::data::registry::{Halt, HaltReason, OwnedPartition};

/// The pause before a restart, once the handler has used up its restart budget.
const SLOWEST_RESTART: Duration = Duration::from_secs(5);

impl StreamQueue {
    pub(crate) fn failure_log(&self) -> FailureLog {
        self.parts.handler.as_ref().map(|handler| handler.handling().log.clone()).unwrap_or_default()
    }

    /// The life of a supervised actor, whose own supervisor delays, logs and reports its restarts.
    fn supervision(&self) -> Option<&Supervision> {
        self.parts.handler.as_ref()?.handling().supervision.as_deref()
    }

    /// The member's group, if the stream has a handler.
    pub(crate) fn group(&self) -> &str {
        self.parts.handler.as_ref().map_or("", |handler| &handler.handling().settings.group)
    }

    /// The partitions assigned to this stream, including those that have sent no chunk yet.
    pub(crate) fn assigned_partitions(&self) -> Vec<Arc<OwnedPartition>> {
        let all = self.parts.registry.all();
        all.into_iter().filter(|claim| Arc::ptr_eq(&claim.credit, &self.parts.credit)).collect()
    }

    /// Halts `claim` because of a failure, which may be that of another partition of the stream.
    fn stop_partition(&mut self, failure: &Failure, claim: &Arc<OwnedPartition>, why: String) {
        let Failure { offset, attempts, .. } = *failure;
        let is_own_failure = Arc::ptr_eq(claim, &failure.partition);

        let halt = if is_own_failure {
            Halt { offset: Some(offset), attempts, ..Halt::now(&why) }
        } else {
            Halt::now(&why)
        };

        claim.gate.halt(HaltReason::Failed, halt);
        self.known.forget(claim);
        self.drop_stale();
    }

    /// Reports the end of a handler, and keeps the failures for its successor. `is_explained` means that the
    /// status already shows the cause.
    pub(crate) fn note_restart(&mut self, failed: Vec<FailedWith>, delay: Duration, is_explained: bool) {
        self.report.lock().status.handler_restarts += 1;

        let blamed = self.known.blames(&failed);
        let delivered = self.delivered();
        if blamed.is_some() {
            self.report.lock().endings.ended_by_record();
        } else if !is_explained {
            self.report.lock().endings.ended(delivered, &self.last_ending);
        }

        // The failure policy slows down a record that is blamed.
        let has_delivered = std::mem::replace(&mut self.delivered_at_restart, delivered) != delivered;
        if let Some(supervision) = self.supervision()
            && (has_delivered || blamed.is_some())
        {
            supervision.note_progress();
        }

        if blamed.is_some() || self.supervision().is_none() {
            self.log_restart(blamed, delay);
        }

        for failure in failed {
            self.known.note(failure);
        }
    }

    fn log_restart(&self, blamed: Option<&FailedWith>, delay: Duration) {
        let stream = &self.parts.name;
        let partition = blamed.map(|record| record.claim.topic_partition.to_string());
        let offset = blamed.map(|record| record.offset);
        let failures = blamed.map(|record| record.failures);
        let message = "restarting the handler";
        let why = &self.last_ending.describe_panic().unwrap_or_else(|| "handler ended".to_owned());
        log_failure!(
            self.failure_log(),
            error,
            message,
            why,
            stream,
            partition,
            offset,
            failures,
            ?delay,
            why
        );
    }

    /// Stops a partition that is new to a stopped stream; returns whether it did.
    pub(crate) fn stop_with_stream(&mut self, claim: &Arc<OwnedPartition>) -> bool {
        if self.partitions.contains_key(&claim.topic_partition) {
            return false;
        }

        if let Some(failure) = self.failed.clone() {
            self.stop_partition(&failure, claim, stopped_with(&failure));
        } else if self.parts.credit.has_lost_actor() {
            self.wait_for_actor(claim);
        } else {
            return false;
        }
        true
    }

    /// Drops the chunks that were fetched before their claim was halted or closed.
    pub(crate) fn drop_stale(&mut self) {
        self.queues.retain(FetchedChunk::is_current);
    }

    /// Refetches a partition from its acknowledged position, if no halt remains.
    ///
    /// This waits for the handler first. If it still has offset 7, the acknowledged position is 7, and a
    /// rewind to there would deliver that record twice.
    pub(crate) fn proceed(&self, claim: &Arc<OwnedPartition>, ctx: &mut Context<Self>) {
        let claim = Arc::clone(claim);
        let halted = Arc::clone(&claim);
        let idle = async move { halted.gate.idle().await };

        ctx.spawn(idle.into_actor(self).map(move |(), this, ctx| {
            if !claim.gate.is_halted() {
                return;
            }

            let has_restarted = claim.restart_delivery();
            if has_restarted {
                this.fetch_anew([claim], ctx);
            }
        }));
    }
}

/// The backoff before a handler is recreated.
pub(crate) fn restart_delay(
    known: &KnownFailures,
    failed: &[FailedWith],
    budget: &mut RestartBudget,
) -> Duration {
    match known.blames(failed) {
        // The failure policy supplies the backoff.
        Some(_) => Duration::ZERO,
        None => budget.next_delay().unwrap_or(SLOWEST_RESTART),
    }
}

impl Handler<PartitionFailed> for StreamQueue {
    type Result = ();

    fn handle(&mut self, PartitionFailed(failure): PartitionFailed, _: &mut Self::Context) {
        let claim = Arc::clone(&failure.partition);
        if claim.gate.is_closed() {
            return;
        }

        failure.name();
        report_verdict(|| failure.judged(Verdict::StopPartition));
        tracing::error!(%failure, advice = %failure.advice(self.group()), "{PARTITION_STOPPED}");

        self.stop_partition(&failure, &claim, failure.why.clone());
    }
}

impl Handler<StreamFailed> for StreamQueue {
    type Result = ();

    fn handle(&mut self, StreamFailed(failure): StreamFailed, _: &mut Self::Context) {
        if failure.partition.gate.is_closed() {
            return;
        }

        report_verdict(|| failure.judged(Verdict::StopStream));

        let stream = &self.parts.name;
        tracing::error!(stream, %failure, advice = %failure.advice(self.group()), "the stream is stopped");

        for claim in self.assigned_partitions() {
            let is_own_failure = Arc::ptr_eq(&claim, &failure.partition);
            let why = if is_own_failure { failure.why.clone() } else { stopped_with(&failure) };
            self.stop_partition(&failure, &claim, why);
        }

        self.report.lock().status.stopped = Some(failure.why.clone());
        self.failed = Some(failure);
    }
}

impl Handler<Skipped> for StreamQueue {
    type Result = ();

    fn handle(&mut self, Skipped(failure): Skipped, _: &mut Self::Context) {
        report_verdict(|| failure.judged(Verdict::Skip));
        tracing::error!(%failure, "the record is skipped by the failure policy");
        self.known.take_at(&failure.partition, failure.offset);
        self.report.count_skipped(1, failure);
    }
}

impl Handler<DeadLettered> for StreamQueue {
    type Result = ();

    fn handle(&mut self, DeadLettered(failure): DeadLettered, _: &mut Self::Context) {
        self.known.take_at(&failure.partition, failure.offset);

        let status = &mut self.report.lock().status;
        status.dead_letters += 1;
        status.last_dead_letter = Some(failure.into());
    }
}

impl Handler<GivenUp> for StreamQueue {
    type Result = ();

    fn handle(&mut self, GivenUp(claim, offset): GivenUp, _: &mut Self::Context) {
        self.known.take_at(&claim, offset);
    }
}

impl Handler<EndingSeen> for StreamQueue {
    type Result = ();

    fn handle(&mut self, EndingSeen { claim, offset, last }: EndingSeen, _: &mut Self::Context) {
        self.known.mark_seen(&claim, offset, last);
    }
}

impl Handler<HaltsChanged> for StreamQueue {
    type Result = ();

    fn handle(&mut self, HaltsChanged(claims): HaltsChanged, ctx: &mut Self::Context) {
        self.drop_stale();
        self.divide_bytes_soon(ctx);

        for claim in &claims {
            // A seek may have replaced the claim.
            self.ensure_partition_actor(&claim.topic_partition, ctx);

            // A resume or a seek of any partition also ends the stop of its stream.
            if claim.gate.may_open() {
                self.failed = None;
                self.report.lock().status.stopped = None;
            }

            if claim.gate.is_halted() {
                self.proceed(claim, ctx);
            }
        }

        // A claim that replaces another may have inherited its wait for an actor.
        if claims.iter().any(|claim| claim.gate.is_halted_as(HaltReason::Failed)) {
            self.continue_with_new_actor(ctx);
        }
    }
}

impl Handler<HandlerGone> for StreamQueue {
    type Result = ();

    fn handle(&mut self, HandlerGone { instance, failed, ending }: HandlerGone, ctx: &mut Self::Context) {
        if let Some(message) = ending.panic() {
            self.report.meter.actor().count_panic(message.to_owned());
        }
        self.last_ending = ending;

        if self.has_partition_actors() {
            return self.actor_gone(instance, failed, ctx);
        }
        if self.stopped || instance != self.instance {
            return;
        }

        self.instance += 1;
        self.forget_consumer();

        let is_explained = self.last_ending.is_of_other_stream() || self.supervision().is_some();
        let delay =
            if is_explained { Duration::ZERO } else { restart_delay(&self.known, &failed, &mut self.budget) };
        self.note_restart(failed, delay, is_explained);
        ctx.run_later(delay, |this, ctx| {
            this.refetch(ctx);
            this.launch_handler(ctx);
        });
    }
}
