//! Lets only one subscription of a process at a time fetch a record that may be near its delivery limit.
//!
//! A crash ends all subscriptions. If each held a last delivery, the fatal job of one would take those of the
//! others with it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::base::sync::lock;

/// One subscription's handle to the permit, which it needs for a probe, and keeps while it handles the result
/// alone.
#[derive(Clone, Default)]
pub(crate) struct ProbePermit {
    holder: Arc<Mutex<Option<Holder>>>,
    subscription: usize,
}

struct Holder {
    subscription: usize,
    /// The permit expires, so that a silent broker or a hung call does not block the other subscriptions.
    until: Duration,
}

impl ProbePermit {
    /// The handle of the subscription with this number.
    pub(crate) fn of(&self, subscription: usize) -> Self {
        Self { subscription, ..self.clone() }
    }

    /// Takes or keeps the permit for `time`. Returns `false` if another subscription has it.
    pub(super) fn take(&self, now: Duration, time: Duration) -> bool {
        let mut holder = lock(&self.holder);
        let is_held_by_other =
            |holder: &Holder| holder.subscription != self.subscription && now < holder.until;
        if holder.as_ref().is_some_and(is_held_by_other) {
            return false;
        }

        *holder = Some(Holder { subscription: self.subscription, until: now + time });
        true
    }

    /// Gives up the permit, if this subscription has it.
    pub(super) fn release(&self) {
        lock(&self.holder).take_if(|holder| holder.subscription == self.subscription);
    }
}
