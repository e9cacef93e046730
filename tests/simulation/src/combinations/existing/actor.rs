//! The application's actor, with any type of response.

use std::marker::PhantomData;
use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe::testkit::internals::chooses;
use kafka_troupe::{Gathered, HandlerError, SharedActor};
use kafka_troupe_actors::{Attach, Record, RecordBatch};

use super::calls::{Call, Lineage};
use crate::combinations::Choice;
use crate::shared_actor::{Ending, Request, Respond};

pub struct ExistingActor<R> {
    lineage: Arc<Lineage>,
    response: PhantomData<R>,
}

impl<R: Respond> ExistingActor<R> {
    fn new(lineage: &Arc<Lineage>) -> Self {
        Self { lineage: Arc::clone(lineage), response: PhantomData }
    }

    /// Starts an actor that the application must replace.
    pub fn launch(lineage: &Arc<Lineage>) -> Addr<Self> {
        let actor = Self::new(lineage);

        if lineage.app.scene.has(Choice::ActixSupervisor) {
            Supervisor::start(|_| actor)
        } else {
            actor.start()
        }
    }

    /// Starts an actor that Troupe restarts.
    pub fn supervise(lineage: Arc<Lineage>) -> SharedActor<Self> {
        SharedActor::start(async move |_| {
            let scene = &lineage.app.scene;

            scene.database.load(&scene.chance).await?;
            Ok::<_, HandlerError>(Self::new(&lineage))
        })
    }

    /// Ends the actor outside any call, while calls may be running.
    fn end(&self, ending: Ending, ctx: &mut Context<Self>) {
        self.lineage.note_unrelated_end();
        ending.apply(ctx);
    }
}

impl<R: Respond> Actor for ExistingActor<R> {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let scene = &self.lineage.app.scene;
        scene.database.connect();
        if !scene.has(Choice::UnrelatedEnds) && !scene.has(Choice::FailingFactory) {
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
    type Result = R::Response<Self>;

    fn handle(&mut self, record: Record, ctx: &mut Context<Self>) -> Self::Result {
        R::respond(Call::begin(&self.lineage, vec![record]).run(), ctx)
    }
}

impl<R: Respond> Handler<RecordBatch> for ExistingActor<R> {
    type Result = R::Response<Self>;

    fn handle(&mut self, batch: RecordBatch, ctx: &mut Context<Self>) -> Self::Result {
        R::respond(Call::begin(&self.lineage, batch.records().collect()).run(), ctx)
    }
}

impl<R: Respond> Handler<Gathered> for ExistingActor<R> {
    type Result = R::Response<Self>;

    fn handle(&mut self, batch: Gathered, ctx: &mut Context<Self>) -> Self::Result {
        R::respond(Call::begin(&self.lineage, batch.to_vec()).run(), ctx)
    }
}

impl<R: Respond> Handler<Request> for ExistingActor<R> {
    type Result = ();

    fn handle(&mut self, request: Request, ctx: &mut Context<Self>) {
        if let Request::Fatal(ending) = request {
            self.lineage.app.scene.trace.log(format_args!("a request ends the actor: {ending:?}"));
            // Troupe sees this end, so it may not count even against a suspect that runs alone.
            self.lineage.note_end();
        }
        request.serve(ctx);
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
