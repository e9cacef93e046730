//! Tells a simulation which records the application receives, and for which of them its code is running.
//!
//! Without the feature `testkit` nothing can observe, and every function here compiles to nothing.

use crate::data::record::RecordId;

/// How records reach the application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// A handler is called with them.
    Call,
    /// The running task has pulled them.
    Pull,
    /// The running task has pulled them from a `ReplyStream`, whose handler was called with them before.
    Forward,
}

#[cfg(not(feature = "testkit"))]
pub(crate) use disabled::*;
#[cfg(feature = "testkit")]
pub use enabled::*;

#[cfg(feature = "testkit")]
mod enabled {
    use std::cell::Cell;
    use std::sync::Arc;

    use super::{Delivery, RecordId};

    type Observer = fn(Delivery, &[RecordId]);

    thread_local! {
        static OBSERVER: Cell<Option<Observer>> = const { Cell::new(None) };
    }

    tokio::task_local! {
        static CALL: Arc<[RecordId]>;
    }

    /// Calls `observer` for each delivery on this thread from now on. Handlers then leave their fastest path.
    pub fn observe(observer: Observer) {
        OBSERVER.set(Some(observer));
    }

    /// Returns the records of the handler's call that is running, if deliveries are observed.
    pub fn records_of_call() -> Option<Arc<[RecordId]>> {
        CALL.try_with(Arc::clone).ok()
    }

    #[inline(always)]
    pub(crate) fn is_wanted() -> bool {
        OBSERVER.get().is_some()
    }

    #[inline(always)]
    pub(crate) fn report(delivery: Delivery, ids: impl FnOnce() -> Vec<RecordId>) {
        if let Some(observer) = OBSERVER.get() {
            observer(delivery, &ids());
        }
    }

    /// The records of one call of a handler, if deliveries are observed.
    pub(crate) struct ObservedCall(Option<Arc<[RecordId]>>);

    impl ObservedCall {
        /// Reports the delivery of a call's records.
        pub(crate) fn begin(ids: impl FnOnce() -> Vec<RecordId>) -> Self {
            let Some(observer) = OBSERVER.get() else { return Self(None) };

            let ids: Arc<[RecordId]> = ids().into();
            observer(Delivery::Call, &ids);
            Self(Some(ids))
        }

        pub(crate) fn current() -> Self {
            Self(records_of_call())
        }

        /// Runs code of the call.
        pub(crate) fn in_scope<T>(&self, work: impl FnOnce() -> T) -> T {
            match &self.0 {
                Some(ids) => CALL.sync_scope(Arc::clone(ids), work),
                None => work(),
            }
        }
    }
}

#[cfg(not(feature = "testkit"))]
mod disabled {
    use super::{Delivery, RecordId};

    #[inline(always)]
    pub(crate) fn is_wanted() -> bool {
        false
    }

    #[inline(always)]
    pub(crate) fn report(_: Delivery, _: impl FnOnce() -> Vec<RecordId>) {}

    pub(crate) struct ObservedCall;

    impl ObservedCall {
        pub(crate) fn begin(_: impl FnOnce() -> Vec<RecordId>) -> Self {
            Self
        }

        pub(crate) fn current() -> Self {
            Self
        }

        #[inline(always)]
        pub(crate) fn in_scope<T>(&self, work: impl FnOnce() -> T) -> T {
            work()
        }
    }
}
