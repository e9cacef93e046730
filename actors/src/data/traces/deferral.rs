//! Defers the end of spans until their thread has released its locks.
//!
//! Ending a span runs the application's layers and its exporter. They may be slow, or call Troupe: a layer
//! that calls `Producer::status` under the lock of the writer's state would wait for its own thread.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, MutexGuard};

use crate::base::sync::lock;

thread_local! {
    /// How many values of [`SpanDeferral`] this thread holds.
    static DEPTH: Cell<usize> = const { Cell::new(0) };
    /// What is dropped, in this order, with the last of those.
    static DEFERRED: RefCell<Vec<Box<dyn Any>>> = const { RefCell::new(Vec::new()) };
}

/// While a thread holds one of these, its `send` spans do not end. Begin it before taking a lock, and drop it
/// after the lock.
pub(crate) struct SpanDeferral {
    stays_on_its_thread: PhantomData<*const ()>,
}

impl SpanDeferral {
    #[inline]
    pub(crate) fn begin() -> Self {
        if cfg!(feature = "opentelemetry") {
            DEPTH.set(DEPTH.get() + 1);
        }
        Self { stays_on_its_thread: PhantomData }
    }
}

impl Drop for SpanDeferral {
    #[inline]
    fn drop(&mut self) {
        if !cfg!(feature = "opentelemetry") {
            return;
        }

        DEPTH.set(DEPTH.get() - 1);
        if DEPTH.get() == 0 {
            // The list is taken out first, because a layer may call code that defers further spans.
            let deferred = DEFERRED.try_with(RefCell::take);
            drop(deferred);
        }
    }
}

/// Drops `value` once this thread holds no [`SpanDeferral`], which may be now. Values are dropped in the
/// order of these calls.
pub(crate) fn drop_deferred(value: impl Any) {
    if DEPTH.get() > 0 {
        // An exiting thread may have lost its list. The value is then dropped at once.
        let _ = DEFERRED.try_with(|deferred| deferred.borrow_mut().push(Box::new(value)));
    }
}

/// A locked mutex with its [`SpanDeferral`].
pub(crate) struct DeferringGuard<'a, T> {
    // Fields are dropped in this order, so the mutex is unlocked before the spans end.
    guard: MutexGuard<'a, T>,
    _deferral: SpanDeferral,
}

/// Like [`lock`], for code that may decide the outcome of a produced record, or that locks an outbox.
#[inline]
pub(crate) fn lock_deferring_spans<T>(mutex: &Mutex<T>) -> DeferringGuard<'_, T> {
    DeferringGuard { _deferral: SpanDeferral::begin(), guard: lock(mutex) }
}

impl<T> Deref for DeferringGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}

impl<T> DerefMut for DeferringGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.guard
    }
}
