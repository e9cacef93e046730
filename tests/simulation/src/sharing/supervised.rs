//! The supervised actor that all subscriptions of a process share, and the application's requests to it.

use std::marker::PhantomData;
use std::sync::Arc;

use actix::prelude::*;
use futures_util::FutureExt as _;
use kafka_troupe::testkit::internals::Chance;
use kafka_troupe::{HandlerError, Record, SharedActor};

use super::application::{Application, Consume};
use super::plan::Feature::FatalRequests;
use crate::shared_actor::{Client, Outcome, Request, Respond, Response, responses};

/// Starts the actor of a process, and its client.
pub fn start(app: Arc<Application>) -> Consume {
    match app.scene.plan.response {
        Response::Direct => unreachable!("the calls of a share group await"),
        Response::Future => start_as::<responses::Future>(app),
        Response::ActFuture => start_as::<responses::ActFuture>(app),
        Response::Spawned => start_as::<responses::Spawned>(app),
        Response::Atomic => start_as::<responses::Atomic>(app),
    }
}

fn start_as<R: Respond>(app: Arc<Application>) -> Consume {
    let scene = Arc::clone(&app.scene);
    let calm_at = scene.calm_at;
    let chance = Chance::new(app.chance.draw(|rng| rng.u64(..)), 0);

    let actor = SharedActor::start(async move |_| {
        app.scene.database.load(&app.chance).await?;
        Ok::<_, HandlerError>(Supervised::<R> { app: Arc::clone(&app), response: PhantomData })
    });

    let client = Client {
        actor: actor.address().recipient(),
        chance,
        sends_fatal_requests: scene.has(FatalRequests),
        violated: Box::new(move |what| _ = scene.journal().violation.get_or_insert(what)),
    };
    actix::spawn(client.run_until(calm_at));

    Box::new(move |topics| topics.handle_shared(&actor))
}

struct Supervised<R> {
    app: Arc<Application>,
    response: PhantomData<R>,
}

impl<R: Respond> Actor for Supervised<R> {
    type Context = Context<Self>;

    fn started(&mut self, _: &mut Context<Self>) {
        self.app.scene.database.connect();
    }
}

impl<R: Respond> Handler<Record> for Supervised<R> {
    type Result = R::Response<Self>;

    fn handle(&mut self, record: Record, ctx: &mut Context<Self>) -> Self::Result {
        R::respond(Arc::clone(&self.app).call(record).map(Outcome::Answer), ctx)
    }
}

impl<R: Respond> Handler<Request> for Supervised<R> {
    type Result = ();

    fn handle(&mut self, request: Request, ctx: &mut Context<Self>) {
        let Application { scene, chance, .. } = &*self.app;
        scene.journal().count("requests");
        let Request::Fatal(ending) = request else { return request.serve(ctx) };

        if chance.once_in(2) {
            scene.journal().count("fatal requests");
            scene.trace.log(format_args!("a request ends the actor: {ending:?}"));
            return request.serve(ctx);
        }

        ctx.run_later(chance.millis(1, 300), move |actor, ctx| {
            actor.app.scene.journal().count("ends outside any call");
            actor.app.scene.trace.log(format_args!("the actor ends outside any call: {ending:?}"));
            ending.apply(ctx);
        });
    }
}
