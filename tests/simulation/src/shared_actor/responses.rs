//! The types of response. The type decides who polls a call, and so what Troupe sees of an actor's end.

use std::future::pending;

use actix::dev::MessageResponse;
use actix::prelude::*;
use futures_util::FutureExt as _;
use kafka_troupe::{Gathered, HandlerResult, Record, RecordBatch};

use crate::INJECTED_PANIC;

/// What an actor of the application returns for a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    /// `HandlerResult`.
    Direct,
    /// `ResponseFuture`.
    Future,
    /// `ResponseActFuture`.
    ActFuture,
    /// `ActorResponse`.
    Spawned,
    /// `AtomicResponse`.
    Atomic,
}

// a type for each `Response`
pub struct Direct;
pub struct Future;
pub struct ActFuture;
pub struct Spawned;
pub struct Atomic;

/// What the actor must do at the end of a call.
pub enum Outcome {
    Answer(HandlerResult),
    StopActor,
}

/// The work of one call.
pub trait Call: std::future::Future<Output = Outcome> + 'static {}

impl<F: std::future::Future<Output = Outcome> + 'static> Call for F {}

/// Runs a call as one type of response.
pub trait Respond: Unpin + 'static {
    type Response<A: Actor<Context = Context<A>>>: MessageResponse<A, Record>
        + MessageResponse<A, RecordBatch>
        + MessageResponse<A, Gathered>
        + 'static;

    fn respond<A: Actor<Context = Context<A>>>(call: impl Call, ctx: &mut Context<A>) -> Self::Response<A>;
}

impl Respond for Direct {
    type Response<A: Actor<Context = Context<A>>> = HandlerResult;

    fn respond<A: Actor<Context = Context<A>>>(call: impl Call, ctx: &mut Context<A>) -> Self::Response<A> {
        match call.now_or_never().expect("a direct call awaits nothing") {
            Outcome::Answer(result) => result,
            Outcome::StopActor => {
                ctx.stop();
                Err("the call has stopped its actor".into())
            }
        }
    }
}

impl Respond for Future {
    type Response<A: Actor<Context = Context<A>>> = ResponseFuture<HandlerResult>;

    fn respond<A: Actor<Context = Context<A>>>(call: impl Call, _: &mut Context<A>) -> Self::Response<A> {
        Box::pin(async {
            match call.await {
                Outcome::Answer(result) => result,
                // this future has no context to stop
                Outcome::StopActor => panic!("{INJECTED_PANIC}"),
            }
        })
    }
}

impl Respond for ActFuture {
    type Response<A: Actor<Context = Context<A>>> = ResponseActFuture<A, HandlerResult>;

    fn respond<A: Actor<Context = Context<A>>>(call: impl Call, _: &mut Context<A>) -> Self::Response<A> {
        in_context(call)
    }
}

impl Respond for Spawned {
    type Response<A: Actor<Context = Context<A>>> = ActorResponse<A, HandlerResult>;

    fn respond<A: Actor<Context = Context<A>>>(call: impl Call, _: &mut Context<A>) -> Self::Response<A> {
        ActorResponse::r#async(in_context(call))
    }
}

impl Respond for Atomic {
    type Response<A: Actor<Context = Context<A>>> = AtomicResponse<A, HandlerResult>;

    fn respond<A: Actor<Context = Context<A>>>(call: impl Call, _: &mut Context<A>) -> Self::Response<A> {
        AtomicResponse::new(in_context(call))
    }
}

/// Runs a call in the actor's context. One that stops the actor never answers.
fn in_context<A: Actor<Context = Context<A>>>(call: impl Call) -> ResponseActFuture<A, HandlerResult> {
    Box::pin(fut::wrap_future::<_, A>(call).then(|outcome, _, ctx| {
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
