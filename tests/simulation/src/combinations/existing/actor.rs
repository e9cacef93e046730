//! The application's actor. Its type of response decides who polls a call, and so what Troupe sees of an end.

use std::future::pending;
use std::marker::PhantomData;
use std::sync::Arc;

use actix::dev::MessageResponse;
use actix::prelude::*;
use futures_util::FutureExt as _;
use kafka_troupe::testkit::internals::chooses;
use kafka_troupe_actors::{Attach, HandlerResult, Record, RecordBatch};

use super::calls::{Call, Ending, Lineage, Outcome};
use crate::INJECTED_PANIC;
use crate::combinations::Choice;

pub struct ExistingActor<R> {
    lineage: Arc<Lineage>,
    response: PhantomData<R>,
}

impl<R: Respond> ExistingActor<R> {
    pub fn launch(lineage: &Arc<Lineage>) -> Addr<Self> {
        let actor = Self { lineage: Arc::clone(lineage), response: PhantomData };

        if lineage.app.scene.has(Choice::Supervised) { Supervisor::start(|_| actor) } else { actor.start() }
    }

    /// Ends the actor outside any call, while calls may be running.
    fn end(&self, ending: Ending, ctx: &mut Context<Self>) {
        self.lineage.note_unrelated_end();

        match ending {
            Ending::Panic => panic!("{INJECTED_PANIC}"),
            Ending::Stop => ctx.stop(),
        }
    }
}

impl<R: Respond> Actor for ExistingActor<R> {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let scene = &self.lineage.app.scene;
        if !scene.has(Choice::UnrelatedEnds) {
            return;
        }

        // Actix empties the mailbox before it polls this future, so the lineage knows each call that the end hits.
        let mut endings = scene.unrelated_ends.subscribe();
        let next_ending = async move { endings.recv().await };

        ctx.spawn(next_ending.into_actor(self).map(|ending, actor, ctx| {
            let ending = ending.unwrap_or(Ending::Stop);

            actor.lineage.app.scene.trace.log(format_args!("the actor ends outside any call: {ending:?}"));
            actor.end(ending, ctx);
        }));
    }
}

impl<R: Respond> Supervised for ExistingActor<R> {
    fn restarting(&mut self, _: &mut Context<Self>) {
        self.lineage.app.scene.trace.log(format_args!("the supervisor restarts the actor"));
    }
}

impl<R> Drop for ExistingActor<R> {
    fn drop(&mut self) {
        let scene = &self.lineage.app.scene;

        if scene.has(Choice::SharedActor) && chooses(scene.seed, "ReplacesAtOnce", 2) {
            self.lineage.replace_at_once.notify_one();
        }
    }
}

impl<R: Respond> Handler<Attach<Self>> for ExistingActor<R> {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

impl<R: Respond> Handler<Record> for ExistingActor<R> {
    type Result = R::Response;

    fn handle(&mut self, record: Record, ctx: &mut Context<Self>) -> R::Response {
        R::respond(Call::begin(&self.lineage, vec![record]), ctx)
    }
}

impl<R: Respond> Handler<RecordBatch> for ExistingActor<R> {
    type Result = R::Response;

    fn handle(&mut self, batch: RecordBatch, ctx: &mut Context<Self>) -> R::Response {
        R::respond(Call::begin(&self.lineage, batch.records().collect()), ctx)
    }
}

/// Ends the actor, while calls may be running. The panic of a call's future does not end the actor of `send_to`.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Stop;

impl<R: Respond> Handler<Stop> for ExistingActor<R> {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Context<Self>) {
        self.end(Ending::Stop, ctx);
    }
}

/// Runs a call as one type of response.
pub trait Respond: Sized + Unpin + 'static {
    type Response: MessageResponse<ExistingActor<Self>, Record>
        + MessageResponse<ExistingActor<Self>, RecordBatch>
        + 'static;

    fn respond(call: Call, ctx: &mut Context<ExistingActor<Self>>) -> Self::Response;
}

/// A type for each [`Response`](crate::combinations::plan::Response).
pub mod responses {
    pub struct Direct;
    pub struct Future;
    pub struct ActFuture;
    pub struct Spawned;
    pub struct Atomic;
}

impl Respond for responses::Direct {
    type Response = HandlerResult;

    fn respond(call: Call, ctx: &mut Context<ExistingActor<Self>>) -> HandlerResult {
        match call.run().now_or_never().expect("a direct call awaits nothing") {
            Outcome::Answer(result) => result,
            Outcome::StopActor => {
                ctx.stop();
                Err("the call has stopped its actor".into())
            }
        }
    }
}

impl Respond for responses::Future {
    type Response = ResponseFuture<HandlerResult>;

    fn respond(call: Call, _: &mut Context<ExistingActor<Self>>) -> Self::Response {
        Box::pin(async {
            match call.run().await {
                Outcome::Answer(result) => result,
                // this future has no context to stop
                Outcome::StopActor => panic!("{INJECTED_PANIC}"),
            }
        })
    }
}

impl Respond for responses::ActFuture {
    type Response = ResponseActFuture<ExistingActor<Self>, HandlerResult>;

    fn respond(call: Call, _: &mut Context<ExistingActor<Self>>) -> Self::Response {
        in_context(call)
    }
}

impl Respond for responses::Spawned {
    type Response = ActorResponse<ExistingActor<Self>, HandlerResult>;

    fn respond(call: Call, _: &mut Context<ExistingActor<Self>>) -> Self::Response {
        ActorResponse::r#async(in_context(call))
    }
}

impl Respond for responses::Atomic {
    type Response = AtomicResponse<ExistingActor<Self>, HandlerResult>;

    fn respond(call: Call, _: &mut Context<ExistingActor<Self>>) -> Self::Response {
        AtomicResponse::new(in_context(call))
    }
}

/// Runs a call in the actor's context. One that stops the actor never answers.
fn in_context<R: Respond>(call: Call) -> ResponseActFuture<ExistingActor<R>, HandlerResult> {
    let running = fut::wrap_future::<_, ExistingActor<R>>(call.run());

    Box::pin(running.then(|outcome, _, ctx| {
        if matches!(outcome, Outcome::StopActor) {
            ctx.stop();
        }

        fut::wrap_future(async {
            match outcome {
                Outcome::Answer(result) => result,
                Outcome::StopActor => pending().await,
            }
        })
    }))
}
