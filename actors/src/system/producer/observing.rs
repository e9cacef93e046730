//! Tells a simulation which records the application gives to a producer (feature `testkit`).

use std::cell::Cell;

use super::Running;
use crate::base::process::MemoryProcess;
use crate::services::writer::{Delivery, HeldRecord};

thread_local! {
    static OBSERVER: Cell<Option<fn(&Enqueued<'_>)>> = const { Cell::new(None) };
}

/// A record that has just entered the buffer of a producer.
pub struct Enqueued<'a> {
    /// The record's topic.
    pub topic: &'a str,
    /// Whether the record comes from `send`, whose caller waits until it is stored.
    pub is_awaited: bool,
    pub(super) producer: &'a Running,
    pub(super) delivery: &'a Delivery,
}

impl Enqueued<'_> {
    /// Returns the process that has enqueued the record. A task of `tokio::spawn` has none, so it counts as
    /// part of the process that has started the producer.
    pub fn process(&self) -> Option<MemoryProcess> {
        MemoryProcess::current().or_else(|| self.producer.process.clone())
    }

    /// Keeps the record from being sent.
    pub fn hold(&self) -> HeldRecord {
        HeldRecord::new(&self.producer.shared.buffer, self.delivery)
    }

    #[inline]
    pub(super) fn report(&self) {
        if let Some(observer) = OBSERVER.get() {
            observer(self);
        }
    }
}

/// Calls `observer` for each record that a producer accepts on this thread from now on.
pub fn observe_enqueues(observer: fn(&Enqueued<'_>)) {
    OBSERVER.set(Some(observer));
}

/// Whether the running code belongs to a process that a simulation has killed.
pub(super) fn is_in_killed_process() -> bool {
    OBSERVER.get().is_some() && MemoryProcess::current().is_some_and(|process| process.is_killed())
}
