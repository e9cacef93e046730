//! Stops a stream whose handler is an actor of the application that has ended, and continues when it has a
//! new one.

use actix::prelude::*;

use crate::actors::stream_queue::StreamQueue;
use crate::actors::stream_queue::errors::panicking::Ending;
use crate::actors::stream_queue::failure::lost_actor::{
    ActorEnded, ActorReplaced, StandInRelieved, halt_for_ended_actor, why_stopped,
};
use crate::data::registry::{HaltCause, HaltReason, OwnedPartition};

fn awaits_actor(claim: &OwnedPartition) -> bool {
    claim.gate.halted_for(HaltReason::Failed).is_some_and(|halt| halt.cause == HaltCause::ActorEnded)
}

impl StreamQueue {
    /// Halts a partition of a stream that has lost its actor.
    pub(crate) fn wait_for_actor(&mut self, claim: &OwnedPartition) {
        halt_for_ended_actor(claim, &why_stopped(&self.last_ending));
        self.known.forget_first_interruptions(claim);
        self.drop_stale();
    }

    /// Continues the partitions that wait for a new actor, if the subscription has one.
    pub(crate) fn continue_with_new_actor(&mut self, ctx: &mut Context<Self>) {
        let target = self.parts.handler.as_ref().and_then(|handler| handler.handling().target.as_ref());
        if !target.is_some_and(|target| target.is_open()) {
            return;
        }

        let had_lost_actor = self.parts.credit.actor_replaced();
        if had_lost_actor {
            tracing::info!(stream = self.parts.name, "the stream continues with a new actor");
            self.report.lock().status.stopped = self.failed.as_ref().map(|failure| failure.why.clone());
        }

        for claim in self.assigned_partitions().iter().filter(|claim| awaits_actor(claim)) {
            claim.gate.lift(&[HaltReason::Failed]);
            self.proceed(claim, ctx);
        }
    }
}

impl Handler<ActorEnded> for StreamQueue {
    type Result = ();

    fn handle(&mut self, ActorEnded(claim): ActorEnded, ctx: &mut Self::Context) {
        self.parts.credit.actor_lost();

        if !claim.gate.is_closed() {
            let why = why_stopped(&self.last_ending);
            tracing::error!(stream = self.parts.name, why, "the stream is stopped");
            self.report.lock().status.stopped = Some(why);

            for assigned in self.assigned_partitions() {
                self.wait_for_actor(&assigned);
            }
        }

        // `ActorReplaced` may have overtaken this message, and found no halt to lift. Without a second look,
        // the partitions would wait for an actor that the stream already has.
        self.continue_with_new_actor(ctx);
    }
}

impl Handler<ActorReplaced> for StreamQueue {
    type Result = ();

    fn handle(&mut self, _: ActorReplaced, ctx: &mut Self::Context) {
        self.last_ending = Ending::Unknown;
        self.report.lock().endings.actor_replaced();
        self.continue_with_new_actor(ctx);
    }
}

impl Handler<StandInRelieved> for StreamQueue {
    type Result = ();

    fn handle(&mut self, _: StandInRelieved, ctx: &mut Self::Context) {
        self.instance += 1;
        self.forget_consumer();

        self.refetch(ctx);
        self.launch_handler(ctx);
    }
}
