//! The mailbox of a supervised actor, which belongs to no instance and so outlasts them all.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context as Task, Poll, Waker};

use actix::dev::channel::AddressReceiver;
use actix::dev::{AsyncContextParts as _, ContextParts, Envelope};
use actix::{Actor, Addr, Context};
use futures_util::StreamExt as _;

use crate::actors::stream_queue::shared_actor::supervision::Supervision;
use crate::base::failure_log::{FailureLog, log_failure};

/// The most messages that are kept while no instance runs. Actix's own capacity holds back only `try_send`.
const MOST_KEPT: usize = 10_000;
/// How many messages are kept or dropped before the thread's other tasks run.
const KEPT_PER_POLL: usize = 256;

/// The application's messages to one actor, in their order.
pub(super) struct LastingMailbox<A: Actor> {
    receiver: AddressReceiver<A>,
    /// The messages that have left the `receiver`, and come before those in it.
    kept: VecDeque<Envelope<A>>,
    /// No message that is still in the `receiver` will be handled.
    is_closed: bool,
    /// The task of the instance that has last found the mailbox empty.
    idle_instance: Waker,
    supervision: Arc<Supervision>,
    log: FailureLog,
}

impl<A: Actor<Context = Context<A>>> LastingMailbox<A> {
    pub(super) fn new(receiver: AddressReceiver<A>, supervision: Arc<Supervision>) -> Self {
        Self {
            receiver,
            kept: VecDeque::new(),
            is_closed: false,
            idle_instance: Waker::noop().clone(),
            supervision,
            log: FailureLog::default(),
        }
    }

    pub(super) fn address(&self) -> Addr<A> {
        Addr::new(self.receiver.sender())
    }

    /// The context of an instance. Its own mailbox stays empty, because `ctx.address()` leads here.
    pub(super) fn new_context(&self) -> Context<A> {
        let mut ctx = Context::new();
        *ctx.parts() = ContextParts::new(self.receiver.sender_producer());
        ctx
    }

    /// Takes the next message. Returns `None` once the mailbox is closed and empty.
    #[inline]
    pub(super) fn poll_next(&mut self, task: &mut Task<'_>) -> Poll<Option<Envelope<A>>> {
        if self.is_closed || !self.kept.is_empty() {
            return Poll::Ready(self.kept.pop_front());
        }

        let polled = self.receiver.poll_next_unpin(task);
        if polled.is_pending() {
            self.idle_instance.clone_from(task.waker());
        }
        polled
    }

    /// Keeps all messages that are waiting now, and returns how many they are.
    pub(super) fn keep_waiting(&mut self) -> usize {
        let task = &mut Task::from_waker(Waker::noop());

        while !self.is_closed
            && let Poll::Ready(Some(message)) = self.receiver.poll_next_unpin(task)
        {
            self.kept.push_back(message);
        }
        self.kept.len()
    }

    /// Keeps the messages that arrive while no instance runs, and drops those beyond [`MOST_KEPT`].
    pub(super) fn keep_arriving(&mut self, task: &mut Task<'_>) {
        if self.is_closed {
            return;
        }

        for _ in 0..KEPT_PER_POLL {
            let Poll::Ready(Some(message)) = self.receiver.poll_next_unpin(task) else { return };

            if self.kept.len() < MOST_KEPT {
                self.kept.push_back(message);
            } else {
                self.note_drop();
            }
        }
        task.waker().wake_by_ref();
    }

    fn note_drop(&self) {
        let dropped = self.supervision.shared.meter.count_dropped_message();

        let actor = self.supervision.name;
        let message = "dropping messages to an actor, because too many wait for its start";
        log_failure!(self.log, error, message, actor, actor, waiting = self.kept.len(), dropped);
    }

    /// Ends the mailbox after the messages that are waiting now.
    pub(super) fn close(&mut self) {
        self.keep_waiting();
        self.is_closed = true;
        self.idle_instance.wake_by_ref();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub(super) fn has_kept_messages(&self) -> bool {
        !self.kept.is_empty()
    }
}
