//! Sends the messages of concurrent calls to an actor's mailbox in one burst, so that its thread wakes once for all.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use actix::dev::RecipientRequest;
use actix::{MailboxError, Message, Recipient};

use crate::actors::stream_queue::outbound::{self, Destination};
use crate::actors::stream_queue::{Current, Target};
use crate::base::sync::lock;
use crate::data::record::HandlerResult;

/// A message that a handler answers.
pub(super) trait Answered: Message<Result = HandlerResult> + Send + 'static {}

impl<M: Message<Result = HandlerResult> + Send + 'static> Answered for M {}

/// What the actor has replied, or why it has not.
type Reply = Result<HandlerResult, MailboxError>;

/// Sends messages to the current actor of a subscription.
pub(super) struct Mailer<M: Answered> {
    target: Arc<Target<Recipient<M>>>,
    /// The senders whose calls have ended. Reusing one saves five allocations.
    idle: Mutex<Vec<Sender<M>>>,
}

/// Sends one message at a time to one actor.
pub(super) struct Sender<M: Answered> {
    /// How many actors its actor has replaced.
    pub(super) generation: u64,
    exchange: Arc<Mutex<Exchange<M>>>,
}

/// The way of one message, which its call shares with the batch.
pub(super) struct Exchange<M: Answered> {
    /// A clone of its own, because a full mailbox parks each clone separately.
    mailbox: Recipient<M>,
    stage: Stage<M>,
    request: Pin<Box<Option<RecipientRequest<M>>>>,
}

enum Stage<M> {
    Idle,
    /// The message waits for the others of its batch.
    Unsent {
        message: M,
        caller: Waker,
    },
    /// The `request` waits for the reply.
    Sent,
    Replied(Reply),
}

impl<M: Answered> Mailer<M> {
    pub(super) fn new(target: Arc<Target<Recipient<M>>>) -> Arc<Self> {
        Arc::new(Self { target, idle: Mutex::default() })
    }

    /// Returns a sender to the current actor, or `None` if that has ended.
    pub(super) fn sender(&self) -> Option<Sender<M>> {
        // An actor is replaced only after it has ended, so a sender that is connected belongs to the current one.
        while let Some(sender) = { lock(&self.idle).pop() } {
            if sender.is_connected() {
                return Some(sender);
            }
        }

        let Current { mailbox, generation } = self.target.current();
        let exchange = Exchange { mailbox, stage: Stage::Idle, request: Box::pin(None) };
        let sender = Sender { generation, exchange: Arc::new(Mutex::new(exchange)) };
        sender.is_connected().then_some(sender)
    }

    /// Sends a message with the other calls of this poll of the driver, and waits for the reply.
    pub(super) fn send<'a>(
        self: &'a Arc<Self>,
        sender: &'a Sender<M>,
        message: M,
    ) -> impl Future<Output = Reply> + use<'a, M> {
        let mut unsent = Some(message);

        poll_fn(move |task| {
            if let Some(message) = unsent.take() {
                lock(&sender.exchange).stage = Stage::Unsent { message, caller: task.waker().clone() };
                outbound::start(self, Arc::clone(&sender.exchange), task);

                // Sending polls the request, and wakes this call if it has its reply already.
                return Poll::Pending;
            }

            lock(&sender.exchange).poll_reply(task)
        })
    }

    /// Keeps a sender whose message has been answered.
    pub(super) fn reuse(&self, sender: Sender<M>) {
        lock(&self.idle).push(sender);
    }
}

impl<M: Answered> Sender<M> {
    /// Whether its actor still takes messages.
    pub(super) fn is_connected(&self) -> bool {
        lock(&self.exchange).mailbox.connected()
    }
}

impl<M: Answered> Exchange<M> {
    fn send(&mut self) {
        let Stage::Unsent { message, caller } = std::mem::replace(&mut self.stage, Stage::Sent) else {
            return;
        };
        self.request.set(Some(self.mailbox.send(message)));

        // This poll makes the reply wake the caller. It also sends the message if the mailbox has parked this sender.
        if let Poll::Ready(reply) = self.poll_reply(&mut Context::from_waker(&caller)) {
            self.stage = Stage::Replied(reply);
            caller.wake();
        }
    }

    fn poll_reply(&mut self, task: &mut Context<'_>) -> Poll<Reply> {
        if let Some(request) = self.request.as_mut().as_pin_mut() {
            let polled = request.poll(task);
            if polled.is_ready() {
                self.request.set(None);
                self.stage = Stage::Idle;
            }
            return polled;
        }

        match std::mem::replace(&mut self.stage, Stage::Idle) {
            Stage::Replied(reply) => Poll::Ready(reply),
            waiting => {
                self.stage = waiting;
                Poll::Pending
            }
        }
    }
}

impl<M: Answered> Destination for Mailer<M> {
    type Call = Arc<Mutex<Exchange<M>>>;

    fn start_all(self: &Arc<Self>, calls: Vec<Self::Call>) {
        for exchange in calls {
            lock(&exchange).send();
        }
    }
}
