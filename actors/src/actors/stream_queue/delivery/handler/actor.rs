//! Runs a driver in the context of the application's actor.

use std::any::{Any, TypeId};
use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context as Task, Poll, ready};

use actix::dev::{ContextFut, Envelope, EnvelopeProxy as _, MessageResponse};
use actix::prelude::*;
use futures_util::future::LocalBoxFuture;
use tokio::sync::oneshot;

use super::answer::{Answer, Later};
use super::spawned::{SpawnedCall, blaming_only};
use super::{Call, Callee, Drive, Host, LazyCall, OwnCall};
use crate::actors::stream_queue::errors::panicking::{Ending, spawn_handler};
use crate::data::record::HandlerResult;

/// The application's function that creates an actor for each instance of the handler.
pub(crate) struct Actors<F>(pub(crate) F);

impl<M, F, H> Host<M> for Actors<F>
where
    M: Message<Result = HandlerResult> + 'static,
    F: Fn() -> H + Send + Sync + 'static,
    H: Actor<Context = Context<H>> + Handler<M, Result: 'static>,
{
    fn is_cancellable(&self) -> bool {
        is_cancellable::<H, H::Result>()
    }

    fn start(&self, mut driver: impl Drive<Message = M>) {
        let deadline = Box::pin(std::future::pending());
        start_actor(Context::new(), &self.0, deadline, move |actor, task| driver.poll(actor, task));
    }
}

/// Whether dropping the future of a response of type `R` ends the call, as a timeout requires.
pub(crate) fn is_cancellable<H: Actor, R: 'static>() -> bool {
    let response = TypeId::of::<R>();

    response == TypeId::of::<ResponseFuture<HandlerResult>>()
        || response == TypeId::of::<ResponseActFuture<H, HandlerResult>>()
}

/// Starts an actor on the current thread, and stops it when `drive` is ready. An actor that still runs at its
/// `deadline` is terminated.
pub(crate) fn start_actor<H: Actor<Context = Context<H>>>(
    mut ctx: Context<H>,
    make: impl FnOnce() -> H,
    deadline: LocalBoxFuture<'static, ()>,
    mut drive: impl FnMut(&mut InContext<'_, H>, &mut Task<'_>) -> Poll<()> + Unpin + 'static,
) {
    spawn_in(&mut ctx, move |actor, task| {
        ready!(drive(actor, task));
        actor.ctx.stop();
        Poll::Ready(())
    });

    // `Context::run` would compile tokio's task again for each type of actor.
    spawn_handler(Box::pin(UntilDeadline { actor: Some(ctx.into_future(make())), deadline }));
}

/// The task of an actor that Troupe has created.
struct UntilDeadline<H: Actor<Context = Context<H>>> {
    /// `None` only while this is dropped.
    actor: Option<ContextFut<H, Context<H>>>,
    deadline: LocalBoxFuture<'static, ()>,
}

impl<H: Actor<Context = Context<H>>> Future for UntilDeadline<H> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, task: &mut Task<'_>) -> Poll<()> {
        let Self { actor: Some(actor), deadline } = self.get_mut() else { return Poll::Ready(()) };
        if Pin::new(&mut *actor).poll(task).is_ready() {
            return Poll::Ready(());
        }
        ready!(deadline.as_mut().poll(task));
        *deadline = Box::pin(std::future::pending());

        // After a `terminate` from outside a poll, actix would call `Actor::started` again. The stop ends any
        // `ctx.wait` that hangs, and if the actor refuses that stop, the new wait runs first.
        let ctx = actor.ctx();
        ctx.stop();
        ctx.wait(fut::ready(()).map(|(), _: &mut H, ctx: &mut Context<H>| ctx.terminate()));
        Pin::new(actor).poll(task)
    }
}

impl<H: Actor<Context = Context<H>>> Drop for UntilDeadline<H> {
    fn drop(&mut self) {
        if Ending::current().panic().is_some()
            && let Some(mut actor) = self.actor.take()
        {
            let panicked = actor.ctx().handle();
            blaming_only(Some(panicked), || drop(actor));
        }
    }
}

/// Polls `drive` in an actor's context until it is ready.
pub(crate) fn spawn_in<H: Actor<Context = Context<H>>>(
    ctx: &mut Context<H>,
    drive: impl FnMut(&mut InContext<'_, H>, &mut Task<'_>) -> Poll<()> + Unpin + 'static,
) {
    ctx.spawn(Driving { drive, spare: None, is_polling: false });
}

/// The future of an actor's call, in the form that an [`OwnCall`] holds. It is `None` after the call.
type ActorCall<H> = Option<ResponseActFuture<H, HandlerResult>>;

/// The future through which actix polls a driver.
struct Driving<H: Actor, F> {
    drive: F,
    /// The memory of the last finished [`ActorCall`], which spares the next one an allocation.
    spare: Option<Box<ActorCall<H>>>,
    /// Stays set after a panic. If the actor refuses to stop, actix then polls the driver once more.
    is_polling: bool,
}

impl<H, F> ActorFuture<H> for Driving<H, F>
where
    H: Actor<Context = Context<H>>,
    F: FnMut(&mut InContext<'_, H>, &mut Task<'_>) -> Poll<()> + Unpin,
{
    type Output = ();

    fn poll(self: Pin<&mut Self>, actor: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<()> {
        let Self { drive, spare, is_polling } = self.get_mut();
        if *is_polling {
            return Poll::Pending;
        }

        *is_polling = true;
        let polled = drive(&mut InContext { actor, ctx, spare }, task);
        *is_polling = false;
        polled
    }
}

/// An actor and its context, lent to a driver for one poll.
pub(crate) struct InContext<'a, H: Actor<Context = Context<H>>> {
    actor: &'a mut H,
    ctx: &'a mut Context<H>,
    spare: &'a mut Option<Box<ActorCall<H>>>,
}

impl<H: Actor<Context = Context<H>>> InContext<'_, H> {
    /// Passes one of the application's messages to its handler.
    #[inline]
    pub(crate) fn open(&mut self, mut message: Envelope<H>) {
        message.handle(self.actor, self.ctx);
    }
}

impl<H: Actor<Context = Context<H>>> Callee for InContext<'_, H> {
    #[inline]
    fn is_waiting(&self) -> bool {
        self.ctx.waiting()
    }

    fn is_stopping(&self) -> bool {
        !self.ctx.state().alive()
    }

    #[inline]
    fn poll_own(&mut self, call: &mut OwnCall, task: &mut Task<'_>) -> Poll<HandlerResult> {
        let slot: &mut ActorCall<H> = call.downcast_mut().expect("this actor has begun the call");
        let future = slot.as_mut().expect("a finished call is not polled");
        let result = ready!(future.as_mut().poll(self.actor, self.ctx, task));
        *slot = None;

        let finished = std::mem::replace(call, Box::new(()));
        *self.spare = finished.downcast().ok();
        Poll::Ready(result)
    }
}

impl<H, M> Call<M> for InContext<'_, H>
where
    M: Message<Result = HandlerResult> + 'static,
    H: Actor<Context = Context<H>> + Handler<M, Result: 'static>,
{
    /// The driver polls the common types of response itself, which saves a task and a channel.
    #[inline(always)]
    fn call(&mut self, message: M) -> Answer {
        let mut response = Some(self.actor.handle(message, self.ctx));

        if let Some(result) = take_as::<HandlerResult>(&mut response) {
            return Answer::Now(result);
        }
        if let Some(future) = take_as::<ResponseFuture<HandlerResult>>(&mut response) {
            return Answer::Later(Later::Future(future));
        }
        if let Some(future) = take_as::<ResponseActFuture<H, HandlerResult>>(&mut response) {
            let mut slot = self.spare.take().unwrap_or_default();
            *slot = Some(future);
            return Answer::Later(Later::Own(slot));
        }

        let (sender, receiver) = oneshot::channel();
        if let Some(response) = response {
            response.handle(self.ctx, Some(sender));
        }

        let is_actor_response = TypeId::of::<H::Result>() == TypeId::of::<ActorResponse<H, HandlerResult>>();
        let spawned = (is_actor_response && receiver.is_empty()).then(|| SpawnedCall::latest(self.ctx));
        Answer::Later(Later::Channel(receiver, spawned))
    }

    fn call_lazily(&mut self, message: M) -> LazyCall {
        let deferred = Deferred { message: Some(Box::new(message)), answer: Rc::default() };
        let answer = Rc::downgrade(&deferred.answer);

        let call: ActorCall<H> = Some(Box::pin(deferred));
        LazyCall { call: Later::Own(Box::new(call)), answer }
    }
}

/// The future of a [`LazyCall`], which gives the actor its message at the first poll.
struct Deferred<M> {
    message: Option<Box<M>>,
    answer: Rc<RefCell<Option<Later>>>,
}

impl<H, M> ActorFuture<H> for Deferred<M>
where
    M: Message<Result = HandlerResult> + 'static,
    H: Actor<Context = Context<H>> + Handler<M, Result: 'static>,
{
    type Output = HandlerResult;

    fn poll(
        self: Pin<&mut Self>,
        actor: &mut H,
        ctx: &mut Context<H>,
        task: &mut Task<'_>,
    ) -> Poll<HandlerResult> {
        let Self { message, answer } = self.get_mut();
        let answer = &mut *answer.borrow_mut();
        let callee: &mut dyn Call<M> = &mut InContext { actor, ctx, spare: &mut None };

        if let Some(message) = message.take() {
            match callee.call(*message) {
                Answer::Now(result) => return Poll::Ready(result),
                Answer::Later(later) => *answer = Some(later),
            }
        }

        match answer {
            Some(later) if !callee.is_waiting() => later.poll(callee.as_callee(), task),
            // Nothing of the handler runs while it is in `ctx.wait` or is stopping.
            _ => {
                task.waker().wake_by_ref();
                Poll::Pending
            }
        }
    }
}

/// Takes the response out of its `Option`, if it is a `T`.
#[inline]
fn take_as<T: 'static>(response: &mut dyn Any) -> Option<T> {
    response.downcast_mut::<Option<T>>()?.take()
}
