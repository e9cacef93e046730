//! Tells a simulation which records the application receives, and for which of them its code is running.
//!
//! Without the feature `testkit` nothing can observe, and every function here compiles to nothing.

use kafka_troupe_proto::TopicPartition;

use crate::data::record::Record;

/// Where a record is stored. For a retry, that is where its original is stored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The record's topic and partition.
    pub partition: TopicPartition,
    /// The record's offset.
    pub offset: i64,
}

impl Place {
    pub(crate) fn of<T>(record: &Record<T>) -> Self {
        let origin = record.origin();
        Self { partition: TopicPartition::new(&*origin.topic, origin.partition), offset: origin.offset }
    }
}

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

    use super::{Delivery, Place};

    type Observer = fn(Delivery, &[Place]);

    thread_local! {
        static OBSERVER: Cell<Option<Observer>> = const { Cell::new(None) };
    }

    tokio::task_local! {
        static CALL: Arc<[Place]>;
    }

    /// Calls `observer` for each delivery on this thread from now on. Handlers then leave their fastest path.
    pub fn observe(observer: Observer) {
        OBSERVER.set(Some(observer));
    }

    /// Returns the records of the handler's call that is running, if deliveries are observed.
    pub fn records_of_call() -> Option<Arc<[Place]>> {
        CALL.try_with(Arc::clone).ok()
    }

    #[inline(always)]
    pub(crate) fn is_wanted() -> bool {
        OBSERVER.get().is_some()
    }

    #[inline(always)]
    pub(crate) fn report(delivery: Delivery, places: impl FnOnce() -> Vec<Place>) {
        if let Some(observer) = OBSERVER.get() {
            observer(delivery, &places());
        }
    }

    /// The records of one call of a handler, if deliveries are observed.
    pub(crate) struct ObservedCall(Option<Arc<[Place]>>);

    impl ObservedCall {
        /// Reports the delivery of a call's records.
        pub(crate) fn begin(places: impl FnOnce() -> Vec<Place>) -> Self {
            let Some(observer) = OBSERVER.get() else { return Self(None) };

            let places: Arc<[Place]> = places().into();
            observer(Delivery::Call, &places);
            Self(Some(places))
        }

        pub(crate) fn current() -> Self {
            Self(records_of_call())
        }

        /// Runs code of the call.
        pub(crate) fn in_scope<T>(&self, work: impl FnOnce() -> T) -> T {
            match &self.0 {
                Some(places) => CALL.sync_scope(Arc::clone(places), work),
                None => work(),
            }
        }
    }
}

#[cfg(not(feature = "testkit"))]
mod disabled {
    use super::{Delivery, Place};

    #[inline(always)]
    pub(crate) fn is_wanted() -> bool {
        false
    }

    #[inline(always)]
    pub(crate) fn report(_: Delivery, _: impl FnOnce() -> Vec<Place>) {}

    pub(crate) struct ObservedCall;

    impl ObservedCall {
        pub(crate) fn begin(_: impl FnOnce() -> Vec<Place>) -> Self {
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
