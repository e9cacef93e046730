//! The application's actor to which a subscription delivers. The application can replace it once it has ended.

use std::any::{Any, type_name};
use std::fmt;
use std::hash::Hash;
use std::panic::RefUnwindSafe;
use std::sync::{Arc, Mutex, Weak};

use actix::{Actor, Addr, Message, Recipient};

use super::{MailboxId, SharedActor};
use crate::base::sync::lock;

/// The targets of this process, among which a new subscription looks for one with the same actor.
static TARGETS: Mutex<Vec<Weak<dyn AnyTarget>>> = Mutex::new(Vec::new());

/// An `Addr` or a `Recipient`.
pub(crate) trait Mailbox: Clone + Hash + Send + Sync + 'static {
    /// Records go through the mailbox. So the actor receives no further ones once it is replaced, even if it runs on.
    const CARRIES_RECORDS: bool;

    /// Whether the actor still takes messages. A mailbox that has closed never opens again.
    fn is_open(&self) -> bool;
}

impl<A: Actor> Mailbox for Addr<A> {
    const CARRIES_RECORDS: bool = false;

    fn is_open(&self) -> bool {
        self.connected()
    }
}

impl<M: Message<Result: Send> + Send + 'static> Mailbox for Recipient<M> {
    const CARRIES_RECORDS: bool = true;

    fn is_open(&self) -> bool {
        self.connected()
    }
}

/// The current actor of a subscription, which all its streams share.
pub(crate) struct Target<T> {
    current: Mutex<Current<T>>,
    shared: Arc<SharedActor>,
}

/// One of the actors that a subscription has had.
#[derive(Clone)]
pub(crate) struct Current<T> {
    pub(crate) mailbox: T,
    /// How many actors it has replaced.
    pub(crate) generation: u64,
}

impl<T: Mailbox> Target<T> {
    pub(crate) fn new(mailbox: T) -> Arc<Self> {
        let mut targets = lock(&TARGETS);
        let shared = shared_actor_of(&mut targets, MailboxId::of(&mailbox));

        let target = Arc::new(Self { current: Mutex::new(Current { mailbox, generation: 0 }), shared });
        targets.push(Arc::downgrade(&target) as _);
        target
    }

    pub(crate) fn current(&self) -> Current<T> {
        lock(&self.current).clone()
    }

    /// How many actors the current one has replaced.
    pub(crate) fn generation(&self) -> u64 {
        lock(&self.current).generation
    }

    /// Makes `mailbox` the current one. Returns `false` instead if the current actor is still running, unless it has
    /// dropped a record without a reply.
    pub(crate) fn replace_ended(&self, mailbox: &T) -> bool {
        let mut current = lock(&self.current);
        let is_damaged = T::CARRIES_RECORDS && self.shared.is_damaged(MailboxId::of(&current.mailbox));
        if current.mailbox.is_open() && !is_damaged {
            return false;
        }

        self.shared.note_new(MailboxId::of(mailbox));
        *current = Current { mailbox: mailbox.clone(), generation: current.generation + 1 };
        true
    }
}

/// The state that the targets with this actor share. It is new if there is no such target.
fn shared_actor_of(targets: &mut Vec<Weak<dyn AnyTarget>>, mailbox: MailboxId) -> Arc<SharedActor> {
    targets.retain(|target| target.strong_count() > 0);

    let known = targets.iter().filter_map(Weak::upgrade).find(|target| target.mailbox_id() == mailbox);
    known.map(|target| Arc::clone(target.shared())).unwrap_or_default()
}

/// A [`Target`] of any type.
pub(crate) trait AnyTarget: Any + Send + Sync + RefUnwindSafe {
    /// Whether the current actor still takes messages.
    fn is_open(&self) -> bool;

    /// Identifies the current actor.
    fn mailbox_id(&self) -> MailboxId;

    /// What all streams of the actor share, also those of other subscriptions.
    fn shared(&self) -> &Arc<SharedActor>;

    /// The type of the `Addr` or the `Recipient`.
    fn type_name(&self) -> &'static str;
}

impl<T: Mailbox> AnyTarget for Target<T> {
    fn is_open(&self) -> bool {
        lock(&self.current).mailbox.is_open()
    }

    fn mailbox_id(&self) -> MailboxId {
        MailboxId::of(&lock(&self.current).mailbox)
    }

    fn shared(&self) -> &Arc<SharedActor> {
        &self.shared
    }

    fn type_name(&self) -> &'static str {
        type_name::<T>()
    }
}

impl fmt::Debug for dyn AnyTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.type_name())
    }
}
