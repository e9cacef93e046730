//! The application's actor to which a subscription delivers. The application can replace it once it has
//! ended.

use std::any::{Any, type_name};
use std::fmt;
use std::hash::Hash;
use std::panic::RefUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, Weak};

use actix::{Actor, Addr, Message, Recipient};

use super::{MailboxId, SharedParts};
use crate::base::sync::lock;

/// The targets of this process, among which a new subscription looks for one with the same actor.
static TARGETS: Mutex<Vec<Weak<dyn AnyTarget>>> = Mutex::new(Vec::new());

/// An `Addr` or a `Recipient`.
pub(crate) trait Mailbox: Clone + Hash + Send + Sync + 'static {
    /// Records go through the mailbox. So the actor receives no further ones once it is replaced, even if it
    /// runs on.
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
    shared: Arc<SharedParts>,
}

/// One of the actors that a subscription has had.
#[derive(Clone)]
pub(crate) struct Current<T> {
    pub(crate) mailbox: T,
    /// How many actors it has replaced.
    pub(crate) generation: u64,
    pub(crate) damage: Damage,
}

/// Whether one actor has dropped a message without a reply. If it is a pool, it may have lost a thread. All
/// subscriptions of that actor share this.
#[derive(Clone, Default)]
pub(crate) struct Damage(Arc<AtomicBool>);

impl Damage {
    /// Notes a message without a reply, and returns whether there has been an earlier one.
    pub(crate) fn add(&self) -> bool {
        self.0.swap(true, SeqCst)
    }

    fn exists(&self) -> bool {
        self.0.load(SeqCst)
    }
}

impl<T: Mailbox> Target<T> {
    pub(crate) fn new(mailbox: T) -> Arc<Self> {
        let mut targets = lock(&TARGETS);
        let known = target_with(&mut targets, MailboxId::of(&mailbox));
        let shared = known.as_ref().map(|known| Arc::clone(known.shared())).unwrap_or_default();
        let damage = known.map(|known| known.damage()).unwrap_or_default();

        let target =
            Arc::new(Self { current: Mutex::new(Current { mailbox, generation: 0, damage }), shared });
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

    /// Makes `mailbox` the current one. Returns `false` instead if the current actor is still running, unless
    /// it has dropped a record without a reply.
    pub(crate) fn replace_ended(&self, mailbox: &T) -> bool {
        // While this is locked, no other subscription can take the same new actor unnoticed.
        let mut targets = lock(&TARGETS);
        let known = target_with(&mut targets, MailboxId::of(mailbox));
        let is_first_subscription = known.is_none();
        let damage = known.map(|known| known.damage()).unwrap_or_default();

        let mut current = lock(&self.current);
        let is_damaged = T::CARRIES_RECORDS && current.damage.exists();
        if current.mailbox.is_open() && !is_damaged {
            return false;
        }

        *current = Current { mailbox: mailbox.clone(), generation: current.generation + 1, damage };
        self.shared.meter.restarts.add(is_first_subscription.into());
        true
    }
}

/// One of the targets whose current actor has this mailbox.
fn target_with(targets: &mut Vec<Weak<dyn AnyTarget>>, mailbox: MailboxId) -> Option<Arc<dyn AnyTarget>> {
    targets.retain(|target| target.strong_count() > 0);

    targets.iter().filter_map(Weak::upgrade).find(|target| target.mailbox_id() == mailbox)
}

/// A [`Target`] of any type.
pub(crate) trait AnyTarget: Any + Send + Sync + RefUnwindSafe {
    /// Whether the current actor still takes messages.
    fn is_open(&self) -> bool;

    /// Identifies the current actor.
    fn mailbox_id(&self) -> MailboxId;

    /// The damage of the current actor.
    fn damage(&self) -> Damage;

    /// What all streams of the actor share, also those of other subscriptions.
    fn shared(&self) -> &Arc<SharedParts>;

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

    fn damage(&self) -> Damage {
        lock(&self.current).damage.clone()
    }

    fn shared(&self) -> &Arc<SharedParts> {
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
