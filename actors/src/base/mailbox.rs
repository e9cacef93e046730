//! Starts Troupe's own actors, and counts the messages to them.
//!
//! actix does not expose the length of a mailbox. So an [`Address`] wraps each message in a [`Mail`], which
//! counts as waiting until the actor opens it. A message that is sent to the plain `Addr` is handled as
//! usual, and is not counted.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll};

use actix::dev::channel::{self, AddressReceiver};
use actix::dev::{Envelope, EnvelopeProxy as _, ToEnvelope};
use actix::{Actor, Addr, ArbiterHandle, AsyncContext as _, Context, Handler, MailboxError, Message};
use actix::{Recipient, WeakAddr};
use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use tokio::sync::oneshot;

use crate::base::actor_meter::ActorMeter;
use crate::base::occupancy::Stay;
use crate::base::tasks::{self, Erase as _, Erased};

/// The default of actix.
pub(crate) const MAILBOX_CAPACITY: usize = 16;

/// Any message to an actor of type `A`, while it waits in the mailbox.
pub(crate) struct Mail<A: Actor> {
    envelope: Envelope<A>,
    waiting: Stay,
    meter: ActorMeter,
}

impl<A: Actor> Message for Mail<A> {
    type Result = ();
}

impl<A: Actor> Mail<A> {
    /// Passes the message to its handler.
    pub(crate) fn open(mut self, actor: &mut A, ctx: &mut A::Context) {
        drop(self.waiting);
        self.meter.count_message();
        self.envelope.handle(actor, ctx);
    }
}

/// An actor that opens [`Mail`]. Implement it with [`metered!`].
pub(crate) trait Metered: Actor<Context = Context<Self>> + Handler<Mail<Self>> {}

impl<A: Actor<Context = Context<A>> + Handler<Mail<A>>> Metered for A {}

/// Lets an actor open [`Mail`]. Rust allows no such implementation for all actors at once.
macro_rules! metered {
    ($actor:ty) => {
        impl actix::Handler<$crate::base::mailbox::Mail<Self>> for $actor {
            type Result = ();

            fn handle(&mut self, mail: $crate::base::mailbox::Mail<Self>, ctx: &mut Self::Context) {
                mail.open(self, ctx);
            }
        }
    };
}
pub(crate) use metered;

/// The address of an actor, which counts the messages in the actor's meter.
pub(crate) struct Address<A: Actor> {
    addr: Addr<A>,
    /// `None` for an address that was converted from a plain `Addr`.
    counting: Option<Counting<A>>,
}

struct Counting<A: Actor> {
    meter: ActorMeter,
    post: fn(&Addr<A>, Mail<A>),
}

impl<A: Actor> Clone for Counting<A> {
    fn clone(&self) -> Self {
        Self { meter: self.meter.clone(), post: self.post }
    }
}

impl<A: Actor> Clone for Address<A> {
    fn clone(&self) -> Self {
        Self { addr: self.addr.clone(), counting: self.counting.clone() }
    }
}

impl<A: Actor> fmt::Debug for Address<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.addr.fmt(f)
    }
}

impl<A: Actor> From<Addr<A>> for Address<A> {
    fn from(addr: Addr<A>) -> Self {
        Self { addr, counting: None }
    }
}

impl<A: Metered> Address<A> {
    /// The address of the running actor, whose context this is.
    pub(crate) fn of(ctx: &Context<A>) -> Self {
        Self::counted_in(ActorMeter::current(), ctx.address())
    }

    /// Starts the actor that `create` returns on `arbiter`, and counts its figures in `meter`.
    pub(crate) fn start(
        arbiter: &ArbiterHandle,
        meter: ActorMeter,
        create: impl FnOnce(&mut Context<A>) -> A + Send + 'static,
    ) -> Self {
        let (address, unstarted) = Self::before_start(meter);
        unstarted.start(arbiter, create);
        address
    }

    /// Returns an address whose messages wait until the actor is started.
    pub(crate) fn before_start(meter: ActorMeter) -> (Self, Unstarted<A>) {
        let (sender, mailbox) = channel::channel(MAILBOX_CAPACITY);

        (Self::counted_in(meter.clone(), Addr::new(sender)), Unstarted { mailbox, meter })
    }

    fn counted_in(meter: ActorMeter, addr: Addr<A>) -> Self {
        Self { addr, counting: Some(Counting { meter, post: Addr::do_send }) }
    }
}

impl<A: Actor> Address<A> {
    /// The address for messages that must not be counted, such as requests for the status.
    pub(crate) fn uncounted(&self) -> &Addr<A> {
        &self.addr
    }

    /// Whether the actor's mailbox is still open.
    pub(crate) fn connected(&self) -> bool {
        self.addr.connected()
    }

    pub(crate) fn downgrade(&self) -> WeakAddress<A> {
        WeakAddress { addr: self.addr.downgrade(), counting: self.counting.clone() }
    }

    /// Sends a message without waiting for its reply. It is dropped if the actor has ended.
    pub(crate) fn do_send<M>(&self, message: M)
    where
        M: Message<Result: Send> + Send,
        A: Handler<M, Context: ToEnvelope<A, M>>,
    {
        match &self.counting {
            Some(counting) => self.post(counting, A::Context::pack(message, None)),
            None => self.addr.do_send(message),
        }
    }

    /// Sends a message at once, and returns the future of its reply. As with `Addr::send`, the actor discards
    /// the message if that future is dropped before the message's turn.
    pub(crate) fn send<M>(&self, message: M) -> Reply<M::Result>
    where
        M: Message<Result: Send> + Send + 'static,
        A: Handler<M, Context: ToEnvelope<A, M>>,
    {
        let Some(counting) = &self.counting else {
            return Reply::Uncounted(self.addr.send(message).erased());
        };

        let (sender, reply) = oneshot::channel();
        self.post(counting, A::Context::pack(message, Some(sender)));
        Reply::Counted(reply)
    }

    /// The address for one type of event, which hides the type of the actor.
    pub(crate) fn outlet<M>(&self) -> Outlet<M>
    where
        M: Message<Result = ()> + Send + 'static,
        A: Handler<M, Context: ToEnvelope<A, M>>,
    {
        let address = self.clone();
        let send = move |event| address.do_send(event);

        Outlet { recipient: self.addr.clone().recipient(), counted: Some(Arc::new(send)) }
    }

    fn post(&self, counting: &Counting<A>, envelope: Envelope<A>) {
        let Counting { meter, post } = counting;
        post(&self.addr, Mail { envelope, waiting: meter.enqueue(1), meter: meter.clone() });
    }
}

/// The future of an actor's reply. It fails with `MailboxError::Closed` if the actor ends first.
#[must_use = "the actor discards a request whose reply is dropped"]
pub(crate) enum Reply<T> {
    Counted(oneshot::Receiver<T>),
    Uncounted(Erased<'static, Result<T, MailboxError>>),
}

impl<T> Future for Reply<T> {
    type Output = Result<T, MailboxError>;

    fn poll(self: Pin<&mut Self>, task: &mut Task<'_>) -> Poll<Self::Output> {
        match self.get_mut() {
            Self::Counted(reply) => reply.poll_unpin(task).map_err(|_| MailboxError::Closed),
            Self::Uncounted(reply) => reply.poll_unpin(task),
        }
    }
}

/// An [`Address`] that does not keep its actor running.
pub(crate) struct WeakAddress<A: Actor> {
    addr: WeakAddr<A>,
    counting: Option<Counting<A>>,
}

impl<A: Actor> WeakAddress<A> {
    pub(crate) fn upgrade(&self) -> Option<Address<A>> {
        Some(Address { addr: self.addr.upgrade()?, counting: self.counting.clone() })
    }
}

/// The mailbox of an actor that has an address, and does not run yet.
pub(crate) struct Unstarted<A: Actor> {
    mailbox: AddressReceiver<A>,
    meter: ActorMeter,
}

impl<A: Metered> Unstarted<A> {
    /// Starts the actor that `create` returns on `arbiter`.
    pub(crate) fn start(
        self,
        arbiter: &ArbiterHandle,
        create: impl FnOnce(&mut Context<A>) -> A + Send + 'static,
    ) {
        let Self { mailbox, meter } = self;
        let create = move || -> LocalBoxFuture<'static, ()> {
            let mut ctx = Context::with_receiver(mailbox);
            let actor = create(&mut ctx);
            Box::pin(ctx.into_future(actor))
        };

        start_on(arbiter, meter, Box::new(create));
    }
}

/// The part of a start that is compiled once for all actors.
fn start_on(
    arbiter: &ArbiterHandle,
    meter: ActorMeter,
    create: Box<dyn FnOnce() -> LocalBoxFuture<'static, ()> + Send>,
) {
    tasks::spawn_in(arbiter, move || Box::pin(meter.run(create)));
}

/// A `Recipient` of events, which are counted if it comes from an [`Address`]. Outlets are equal if their
/// actor is the same.
pub(crate) struct Outlet<M: Message<Result = ()> + Send> {
    recipient: Recipient<M>,
    counted: Option<Arc<dyn Fn(M) + Send + Sync>>,
}

impl<M: Message<Result = ()> + Send> Outlet<M> {
    pub(crate) fn do_send(&self, event: M) {
        match &self.counted {
            Some(send) => send(event),
            None => self.recipient.do_send(event),
        }
    }

    /// Whether the actor's mailbox is still open.
    pub(crate) fn connected(&self) -> bool {
        self.recipient.connected()
    }
}

impl<M: Message<Result = ()> + Send> From<Recipient<M>> for Outlet<M> {
    fn from(recipient: Recipient<M>) -> Self {
        Self { recipient, counted: None }
    }
}

impl<M: Message<Result = ()> + Send> PartialEq for Outlet<M> {
    fn eq(&self, other: &Self) -> bool {
        self.recipient == other.recipient
    }
}
