//! Runs the drivers of any number of streams in one actor, which Troupe restarts behind a lasting address.
//!
//! | Part | Job |
//! |---|---|
//! | `supervisor` | Calls the factory, and runs one instance after another |
//! | `instance` | Passes messages and records to one instance, and sees in which of them it ends |
//! | `time_sharing` | Decides whether messages or records come next |
//! | `short_step` | Limits how long one stream keeps the actor |
//! | `mailbox` | Keeps the application's messages across instances |
//!
//! An instance's end drops its drivers, as that of any handler does. Each stream then sends a new driver,
//! which waits for the next instance.

mod instance;
mod mailbox;
mod short_step;
mod supervisor;
mod time_sharing;

use std::any::type_name;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use actix::dev::channel::channel;
use actix::{Actor, Addr, Context, Handler, Message};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

use super::handler::{Drive, is_cancellable};
use super::sequential::attach::{ExistingActor, NewDriver};
use super::sequential::records::Records;
use crate::actors::stream_queue::shared_actor::supervision::Supervision;
use crate::base::mailbox::MAILBOX_CAPACITY;
use crate::base::tasks;
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerResult, Record};
use instance::{Arrival, HostedDriver};
use supervisor::{FinalEndGuard, Unstarted};

/// Reaches a supervised actor from any thread.
pub(crate) struct Supervised<A: Actor<Context = Context<A>>> {
    pub(crate) address: Addr<A>,
    pub(crate) supervision: Arc<Supervision>,
    arrivals: UnboundedSender<Arrival<A>>,
}

impl<A: Actor<Context = Context<A>>> Supervised<A> {
    /// Creates an actor whose messages and drivers wait until the [`Unstarted`] runs.
    pub(crate) fn new() -> (Arc<Self>, Unstarted<A>) {
        let (sender, messages) = channel(MAILBOX_CAPACITY);
        let (arrival_sender, arrivals) = unbounded_channel();
        let supervision = Supervision::new(type_name::<A>());

        let unstarted = Unstarted { messages, arrivals, life: FinalEndGuard(Arc::clone(&supervision)) };
        (Arc::new(Self { address: Addr::new(sender), supervision, arrivals: arrival_sender }), unstarted)
    }

    /// Runs the driver that `create` returns in the actor's current or next instance.
    ///
    /// Call this on the stream's thread. The actor outlasts the member, so the end of that thread must drop
    /// the driver, and with it any call that hangs.
    pub(super) fn host<D: Drive>(&self, create: impl FnOnce() -> D + Send + 'static)
    where
        D::Message: Message<Result = HandlerResult>,
        A: Handler<D::Message, Result: 'static>,
    {
        let (mut stream_thread, mut thread_ended) = oneshot::channel::<()>();
        tasks::spawn_local(async move { stream_thread.closed().await });

        let arrive = move || -> HostedDriver<A> {
            let mut driver = create();
            Box::new(move |actor, task| match Pin::new(&mut thread_ended).poll(task) {
                Poll::Ready(_) => Poll::Ready(()),
                Poll::Pending => short_step::poll(&mut driver, actor, task),
            })
        };

        // If the actor has ended for good, health says so.
        let _ = self.arrivals.send(Box::new(arrive));
    }
}

/// A supervised actor, with the decoder of its records.
pub(crate) struct SupervisedRecords<A: Actor<Context = Context<A>>, D> {
    pub(crate) actor: Arc<Supervised<A>>,
    pub(crate) decoder: Arc<D>,
}

impl<A, D: Decoder> ExistingActor for SupervisedRecords<A, D>
where
    A: Actor<Context = Context<A>> + Handler<Record<D::Output>, Result: 'static>,
{
    fn is_connected(&self) -> bool {
        !self.actor.supervision.has_ended()
    }

    fn is_cancellable(&self) -> bool {
        is_cancellable::<A, <A as Handler<Record<D::Output>>>::Result>()
    }

    fn attach(&self, new_driver: NewDriver) {
        let decoder = Arc::clone(&self.decoder);
        self.actor.host(move || Records { driver: new_driver(), decoder });
    }
}
