//! Wakes the callers of stored records through one of them.
//!
//! Waking a task from another thread costs a system call, which is more than all other work for its record.
//! So the writer wakes one caller, who wakes the others from within their runtime. A timer does that if this
//! caller is slow or gone.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use crate::base::sync::lock;
use crate::base::tasks;

/// Fewer callers are woken directly, which costs less than the timer.
const MIN_RELAYED_CALLERS: usize = 16;
/// How long the first caller has to wake the others.
const RELAY_TIMEOUT: Duration = Duration::from_millis(2);

/// The callers whose records have outcomes, and who have not been woken yet.
#[derive(Default)]
pub(super) struct Relay {
    wakers: Mutex<Vec<Waker>>,
    /// One caller was woken for those in `wakers`. This changes only under their lock.
    has_begun: AtomicBool,
    /// For each group of spans that is ending, the number of its first record. No outcome from there on may
    /// be returned.
    withheld: Mutex<Vec<u64>>,
    /// Whether `withheld` has entries. This changes only under their lock.
    is_withholding: AtomicBool,
}

impl Relay {
    /// Adds callers, who are woken after the next call of [`begin`](Self::begin) at the latest.
    pub(super) fn add(&self, wakers: Vec<Waker>) {
        lock(&self.wakers).extend(wakers);
    }

    /// Wakes the first caller, or all of them if they are few. Must be called in the writer's runtime.
    pub(super) fn begin(self: &Arc<Self>) {
        let wakers = lock(&self.wakers);
        if wakers.len() < MIN_RELAYED_CALLERS {
            drop(wakers);
            return self.wake_all();
        }

        let had_begun = self.has_begun.swap(true, Relaxed);
        if had_begun {
            return;
        }

        let first = wakers[0].clone();
        drop(wakers);
        first.wake();

        let this = Arc::clone(self);
        tasks::spawn(async move {
            tokio::time::sleep(RELAY_TIMEOUT).await;
            this.pass_on();
        });
    }

    /// Wakes the remaining callers, if there are any.
    #[inline]
    pub(super) fn pass_on(&self) {
        if self.has_begun.load(Relaxed) {
            self.wake_all();
        }
    }

    pub(super) fn wake_all(&self) {
        let mut guard = lock(&self.wakers);
        let wakers = std::mem::take(&mut *guard);
        self.has_begun.store(false, Relaxed);
        drop(guard);

        for waker in wakers {
            waker.wake();
        }
    }
}

/// Callers wait for the spans of their records, because a program that has its last outcome may shut its
/// exporter down.
impl Relay {
    /// Hides the outcomes of the records from the number `first` on. Call this before they are set.
    pub(super) fn withhold(&self, first: u64) {
        let mut withheld = lock(&self.withheld);
        withheld.push(first);
        self.is_withholding.store(true, Relaxed);
    }

    /// Ends one [`withhold`](Self::withhold), and wakes the callers.
    pub(super) fn release(&self, first: u64) {
        let mut withheld = lock(&self.withheld);
        if let Some(index) = withheld.iter().position(|number| *number == first) {
            withheld.swap_remove(index);
        }
        self.is_withholding.store(!withheld.is_empty(), Release);
        drop(withheld);

        self.wake_all();
    }

    /// Whether the outcome of a record before the number `end` is hidden. If so, `waker` is woken by the next
    /// release.
    #[inline]
    pub(super) fn withholds_before(&self, end: u64, waker: Option<&Waker>) -> bool {
        if !cfg!(feature = "opentelemetry") || !self.is_withholding.load(Acquire) {
            return false;
        }

        let withheld = lock(&self.withheld);
        let is_withheld = withheld.iter().any(|first| *first < end);
        if is_withheld {
            lock(&self.wakers).extend(waker.cloned());
        }
        is_withheld
    }
}
