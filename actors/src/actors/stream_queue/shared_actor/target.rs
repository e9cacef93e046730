//! The application's actor to which a subscription delivers. The application can replace it once it has ended.

use std::any::{Any, type_name};
use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::{Arc, Mutex};

use actix::{Actor, Addr, Message, Recipient};

use crate::base::sync::lock;

/// An `Addr` or a `Recipient`.
pub(crate) trait Mailbox: Clone + Send + Sync + 'static {
    /// Whether the actor still takes messages. A mailbox that has closed never opens again.
    fn is_open(&self) -> bool;
}

impl<A: Actor> Mailbox for Addr<A> {
    fn is_open(&self) -> bool {
        self.connected()
    }
}

impl<M: Message<Result: Send> + Send + 'static> Mailbox for Recipient<M> {
    fn is_open(&self) -> bool {
        self.connected()
    }
}

/// The current actor of a subscription, which all its streams share.
pub(crate) struct Target<T>(Mutex<Current<T>>);

/// One of the actors that a subscription has had.
#[derive(Clone)]
pub(crate) struct Current<T> {
    pub(crate) mailbox: T,
    /// How many actors it has replaced.
    pub(crate) generation: u64,
}

impl<T: Mailbox> Target<T> {
    pub(crate) fn new(mailbox: T) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Current { mailbox, generation: 0 })))
    }

    pub(crate) fn current(&self) -> Current<T> {
        lock(&self.0).clone()
    }

    /// How many actors the current one has replaced.
    pub(crate) fn generation(&self) -> u64 {
        lock(&self.0).generation
    }

    /// Makes `mailbox` the current one. Returns `false` instead if the current actor is still running.
    pub(crate) fn replace_ended(&self, mailbox: &T) -> bool {
        let mut current = lock(&self.0);
        if current.mailbox.is_open() {
            return false;
        }

        *current = Current { mailbox: mailbox.clone(), generation: current.generation + 1 };
        true
    }
}

/// A [`Target`] of any type.
pub(crate) trait AnyTarget: Any + Send + Sync + RefUnwindSafe {
    /// Whether the current actor still takes messages.
    fn is_open(&self) -> bool;

    /// The type of the `Addr` or the `Recipient`.
    fn type_name(&self) -> &'static str;
}

impl<T: Mailbox> AnyTarget for Target<T> {
    fn is_open(&self) -> bool {
        lock(&self.0).mailbox.is_open()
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
