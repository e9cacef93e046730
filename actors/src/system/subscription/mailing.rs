//! Sends the messages of concurrent calls to an actor's mailbox in one burst, so that its thread wakes once
//! for all.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use actix::dev::RecipientRequest;
use actix::{Message, Recipient};

use crate::actors::stream_queue::outbound::{self, Destination};
use crate::actors::stream_queue::{Current, Damage, Target};
use crate::base::sync::lock;
use crate::data::record::HandlerResult;

/// A message that a handler answers.
pub(super) trait Answered: Message<Result = HandlerResult> + Send + 'static {}

impl<M: Message<Result = HandlerResult> + Send + 'static> Answered for M {}

/// What has become of a message.
pub(super) enum Reply {
    Answered(HandlerResult),
    /// The actor has stopped or ended after the message was sent.
    Unanswered,
    /// The actor had ended before.
    NotSent,
}

/// Sends messages to the current actor of a subscription.
pub(super) struct Mailer<M: Answered> {
    target: Arc<Target<Recipient<M>>>,
    /// The senders whose calls have ended. Reusing one saves five allocations.
    idle: Mutex<Vec<Sender<M>>>,
}

/// Sends one message at a time to one actor. Dropping it withdraws a message that the actor has not begun to
/// handle.
pub(super) struct Sender<M: Answered> {
    /// How many actors its actor has replaced.
    pub(super) generation: u64,
    exchange: SharedExchange<M>,
}

type SharedExchange<M> = Arc<Mutex<Exchange<M>>>;

/// The way of one message, which its call shares with the batch.
pub(super) struct Exchange<M: Answered> {
    /// A clone of its own, because a full mailbox parks each clone separately.
    mailbox: Recipient<M>,
    damage: Damage,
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

    /// Returns a sender to the current actor, which may have ended.
    pub(super) fn sender(&self) -> Sender<M> {
        let current_generation = self.target.generation();
        while let Some(sender) = { lock(&self.idle).pop() } {
            if sender.generation == current_generation {
                return sender;
            }
        }

        let Current { mailbox, generation, damage } = self.target.current();
        let exchange = Exchange { mailbox, damage, stage: Stage::Idle, request: Box::pin(None) };
        Sender { generation, exchange: Arc::new(Mutex::new(exchange)) }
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

    /// Keeps a sender whose message has been answered. That of a replaced pool would keep its threads alive.
    pub(super) fn reuse(&self, sender: Sender<M>) {
        if sender.generation == self.target.generation() {
            lock(&self.idle).push(sender);
        }
    }
}

impl<M: Answered> Sender<M> {
    /// Whether its actor still takes messages.
    pub(super) fn is_connected(&self) -> bool {
        lock(&self.exchange).mailbox.connected()
    }

    pub(super) fn damage(&self) -> Damage {
        lock(&self.exchange).damage.clone()
    }
}

impl<M: Answered> Drop for Sender<M> {
    fn drop(&mut self) {
        // A batch may still have the exchange. The actor discards a message whose request is dropped.
        let mut exchange = lock(&self.exchange);
        exchange.stage = Stage::Idle;
        exchange.request.set(None);
    }
}

impl<M: Answered> Exchange<M> {
    fn poll_reply(&mut self, task: &mut Context<'_>) -> Poll<Reply> {
        if let Some(request) = self.request.as_mut().as_pin_mut() {
            let Poll::Ready(replied) = request.poll(task) else { return Poll::Pending };

            self.request.set(None);
            self.stage = Stage::Idle;
            return Poll::Ready(replied.map_or(Reply::Unanswered, Reply::Answered));
        }

        match std::mem::replace(&mut self.stage, Stage::Idle) {
            Stage::Replied(reply) => Poll::Ready(reply),
            Stage::Unsent { message, .. } => {
                self.stage = Stage::Unsent { message, caller: task.waker().clone() };
                Poll::Pending
            }
            waiting => {
                self.stage = waiting;
                Poll::Pending
            }
        }
    }
}

/// Puts the message of an exchange into the mailbox, unless its call has withdrawn it.
fn post<M: Answered>(exchange: &SharedExchange<M>) {
    let mut exchange = lock(exchange);
    let Stage::Unsent { message, caller } = std::mem::replace(&mut exchange.stage, Stage::Sent) else {
        return;
    };

    let reply = if exchange.mailbox.connected() {
        let request = exchange.mailbox.send(message);
        exchange.request.set(Some(request));

        // This poll makes the reply wake the caller. It also sends the message if the mailbox has parked this
        // sender.
        let Poll::Ready(reply) = exchange.poll_reply(&mut Context::from_waker(&caller)) else { return };
        reply
    } else {
        Reply::NotSent
    };

    exchange.stage = Stage::Replied(reply);
    drop(exchange);
    caller.wake();
}

impl<M: Answered> Destination for Mailer<M> {
    type Call = SharedExchange<M>;

    fn start_all(self: &Arc<Self>, calls: Vec<Self::Call>) {
        calls.iter().for_each(post);
    }
}
