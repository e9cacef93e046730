//! Restores the state of one claim, and starts the actor that the application's factory makes of it.

use std::any::TypeId;
use std::sync::Arc;

use actix::prelude::*;
use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;

use super::StateDriver;
use super::attempts::InAttempts;
use crate::actors::stream_queue::delivery::handler::{self, Decoding, start_actor};
use crate::actors::stream_queue::delivery::partition_actors::load_and_run;
use crate::actors::stream_queue::delivery::partition_actors::loading::StartActor;
use crate::actors::stream_queue::delivery::parts::DriverParts;
use crate::actors::stream_queue::{HaltsChanged, PartitionClaim};
use crate::base::tasks;
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerError, HandlerResult, Record};
use crate::services::state::{Restore, Session, State, StateSetup, Timer};

/// The application's factory, whose actor is hidden in the function that starts it.
pub(crate) type LoadState =
    dyn Fn(Session) -> LocalBoxFuture<'static, Result<StartActor, HandlerError>> + Send + Sync;

/// Whether a timeout can end the calls of an actor with records of type `M`. It is of use if at least one
/// kind of call can be pending, and each such kind can be dropped.
pub(crate) fn is_cancellable<H, M>() -> bool
where
    H: Handler<M, Result: 'static> + Handler<Timer, Result: 'static>,
    M: Message,
{
    let of_records = Response::of::<H, <H as Handler<M>>::Result>();
    let of_timers = Response::of::<H, <H as Handler<Timer>>::Result>();

    of_records.max(of_timers) == Response::Cancellable
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Response {
    Immediate,
    Cancellable,
    Uncancellable,
}

impl Response {
    fn of<H: Actor, R: 'static>() -> Self {
        if TypeId::of::<R>() == TypeId::of::<HandlerResult>() {
            Self::Immediate
        } else if handler::is_cancellable::<H, R>() {
            Self::Cancellable
        } else {
            Self::Uncancellable
        }
    }
}

/// Hides the types of the application's factory, its actor and its decoder.
pub(crate) fn loader<D: Decoder, H, E: Into<HandlerError>>(
    decoder: D,
    load: impl AsyncFn(State) -> Result<H, E> + Send + Sync + 'static,
) -> Arc<LoadState>
where
    H: Actor<Context = Context<H>>
        + Handler<Record<D::Output>, Result: 'static>
        + Handler<Timer, Result: 'static>,
{
    let decoder = Arc::new(decoder);
    let load = Arc::new(load);

    Arc::new(move |session: Session| {
        let decoder = Arc::clone(&decoder);
        let load = Arc::clone(&load);
        let loading = async move {
            let actor = load(session.state()).await.map_err(Into::into)?;
            session.check_former_group().await?;
            Ok(starter(actor, decoder, session))
        };
        loading.boxed_local()
    })
}

fn starter<D: Decoder, H>(actor: H, decoder: Arc<D>, session: Session) -> StartActor
where
    H: Actor<Context = Context<H>>
        + Handler<Record<D::Output>, Result: 'static>
        + Handler<Timer, Result: 'static>,
{
    Box::new(move |parts, claim, _| {
        let ctx = Context::<H>::new();
        let mut driver =
            StateDriver::new(parts, Arc::clone(&claim), session.clone(), Arc::new(ctx.address()));

        start_actor(
            ctx,
            || actor,
            driver.host.deadline(),
            move |actor, task| {
                let handler = &mut InAttempts { actor, session: &session, claim: &claim };
                driver.poll(&mut Decoding { decoder: &*decoder, handler }, task)
            },
        );
    })
}

/// Restores the partition's state and runs its actor, in a task of its own. The end of the claim cancels both
/// steps.
pub(crate) fn launch(parts: DriverParts, setup: &Arc<StateSetup>, load: &Arc<LoadState>) {
    tasks::spawn_local(restore_and_run(parts, Arc::clone(setup), Arc::clone(load)));
}

async fn restore_and_run(parts: DriverParts, setup: Arc<StateSetup>, load: Arc<LoadState>) {
    let Some(claim) = parts.claim.clone() else { return };

    let queue = parts.queue.clone();
    let changed = Arc::clone(&claim);
    let restore = Restore {
        setup,
        claim: Arc::clone(&claim),
        registry: Arc::clone(&parts.registry),
        log: parts.handling.log.clone(),
        halts_changed: Box::new(move || queue.do_send(HaltsChanged(vec![Arc::clone(&changed)]))),
    };

    let session = tokio::select! {
        biased;
        () = claim.gate.closed() => None,
        session = Box::pin(restore.run()) => session,
    };
    let Some(session) = session else { return };

    let load_actor = |handle: PartitionClaim| {
        if let Some(offset) = session.start_at() {
            handle.start_at(offset);
        }
        load(session.clone())
    };
    load_and_run(parts, &load_actor).await;

    // The application may have kept a handle of a state whose actor has not started.
    session.end_unless_begun();
}
