//! Actor supervision. A panic ends an actix actor silently, and actix's `Supervisor` only restarts one that
//! stops: at once, with the same state and without limit. So each of our actors holds an [`ExitGuard`], and
//! its parent uses a [`RestartBudget`] to decide whether and when to restart it.

use std::collections::VecDeque;
use std::fmt;
use std::future::Future;
use std::panic::RefUnwindSafe;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use actix::dev::ToEnvelope;
use actix::{Actor, Addr, Context, Handler, MailboxError, Message, Recipient};
use tokio::time::Instant;

use crate::base::mailbox::{Address, Outlet};
use crate::base::retry::backoff;

/// A child actor exited unexpectedly: it panicked, or its arbiter stopped.
#[derive(Message, Clone, Debug)]
#[rtype(result = "()")]
pub struct ChildExited {
    /// The name that the parent gave the child.
    pub(crate) child: String,
    /// The child's instance number, so that a late notice is not attributed to its replacement.
    pub(crate) life: u64,
}

/// Sends [`ChildExited`] to the parent when dropped, unless it was dismissed. `thread::panicking()` cannot
/// detect an actor's panic, because the actor's context is dropped after the unwind.
pub struct ExitGuard {
    parent: Outlet<ChildExited>,
    notice: Option<ChildExited>,
}

impl ExitGuard {
    /// Creates a guard for instance number `life` of a child.
    pub fn new(child: impl Into<String>, life: u64, parent: Recipient<ChildExited>) -> Self {
        Self::reporting_to(parent.into(), child, life)
    }

    pub(crate) fn reporting_to(parent: Outlet<ChildExited>, child: impl Into<String>, life: u64) -> Self {
        Self { parent, notice: Some(ChildExited { child: child.into(), life }) }
    }

    /// Marks the exit as intended. Do not call this in `Actor::stopped`, which actix also calls after a
    /// panic.
    pub(crate) fn dismiss(&mut self) {
        self.notice = None;
    }
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        if let Some(notice) = self.notice.take() {
            self.parent.do_send(notice);
        }
    }
}

/// Limits a child to 10 restarts in 60 s. The delay starts at 100 ms and doubles up to 5 s.
#[derive(Default)]
pub(crate) struct RestartBudget {
    /// The times of the restarts in the current window, oldest first.
    recent: VecDeque<Instant>,
    /// The total number of restarts.
    pub(crate) restarts: u64,
}

impl RestartBudget {
    const WINDOW: Duration = Duration::from_secs(60);
    const MOST: usize = 10;
    const FIRST_DELAY: Duration = Duration::from_millis(100);
    const MAX_DELAY: Duration = Duration::from_secs(5);

    /// Counts a restart and returns its delay, or `None` if the budget is exhausted.
    pub(crate) fn next_delay(&mut self) -> Option<Duration> {
        let now = Instant::now();
        while self.recent.front().is_some_and(|restart| now - *restart > Self::WINDOW) {
            self.recent.pop_front();
        }

        if self.recent.len() >= Self::MOST {
            return None;
        }

        self.recent.push_back(now);
        self.restarts += 1;
        Some(backoff(Self::FIRST_DELAY, self.recent.len() as u32, Self::MAX_DELAY))
    }
}

/// A stable address for a restartable actor: peers keep the slot, and the parent stores each new instance in
/// it. A failed request may only mean that the actor is restarting. Only an empty slot means that it will not
/// return.
pub struct Slot<A: Actor>(Arc<RwLock<Option<Address<A>>>>);

impl<A: Actor> Clone for Slot<A> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<A: Actor> fmt::Debug for Slot<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Slot").field(&self.get().is_some()).finish()
    }
}

impl<A: Actor> Default for Slot<A> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<A: Actor> Slot<A> {
    /// Stores the address of a new instance.
    pub fn set(&self, addr: Addr<A>) {
        self.put(addr.into());
    }

    /// Like [`set`](Self::set), for an instance whose messages are counted.
    pub(crate) fn put(&self, address: Address<A>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Some(address);
    }

    /// Empties the slot, because the actor will not be restarted.
    pub(crate) fn clear(&self) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Returns the address of the current instance.
    pub(crate) fn get(&self) -> Option<Addr<A>> {
        self.address().map(|address| address.uncounted().clone())
    }

    /// Like [`get`](Self::get), for messages that must be counted.
    pub(crate) fn address(&self) -> Option<Address<A>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Sends without waiting. The message is dropped if the actor is not running; a restart rebuilds its
    /// state.
    pub(crate) fn do_send<M>(&self, message: M)
    where
        M: Message + Send + 'static,
        M::Result: Send,
        A: Handler<M>,
        A::Context: ToEnvelope<A, M>,
    {
        if let Some(address) = self.address() {
            address.do_send(message);
        }
    }

    /// Sends a message and waits for the reply.
    ///
    /// # Errors
    /// [`MailboxError::Closed`] if the actor is not running or exits before it replies.
    pub(crate) fn send<M>(
        &self,
        message: M,
    ) -> impl Future<Output = Result<M::Result, MailboxError>> + Send + use<A, M>
    where
        M: Message + Send + Unpin + 'static,
        M::Result: Send,
        A: Handler<M>,
        A::Context: ToEnvelope<A, M>,
    {
        request(self.address(), message)
    }

    /// Like [`send`](Self::send), for a request for the actor's status, which is not counted.
    pub(crate) fn probe<M>(
        &self,
        message: M,
    ) -> impl Future<Output = Result<M::Result, MailboxError>> + Send + use<A, M>
    where
        M: Message<Result: Send> + Send + 'static,
        A: Handler<M, Context: ToEnvelope<A, M>>,
    {
        request(self.get().map(Address::from), message)
    }
}

async fn request<A, M>(address: Option<Address<A>>, message: M) -> Result<M::Result, MailboxError>
where
    M: Message<Result: Send> + Send + 'static,
    A: Handler<M, Context: ToEnvelope<A, M>>,
{
    address.ok_or(MailboxError::Closed)?.send(message).await
}

/// Where an actor sends an event, without knowing which actor receives it.
pub(crate) type Inbox<M> = Arc<dyn Fn(M) + Send + Sync + RefUnwindSafe>;

impl<A: Actor<Context = Context<A>>> Slot<A> {
    /// The inbox of this slot's actor for one event. It stays valid across restarts.
    pub(crate) fn inbox<M: Message<Result = ()> + Send + 'static>(&self) -> Inbox<M>
    where
        A: Handler<M>,
    {
        let slot = self.clone();
        Arc::new(move |event| slot.do_send(event))
    }
}
