//! The error with which a decoder makes its partition wait.

use std::error::Error;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};

use super::causes;

/// The error of a decoder that lacks something other than the record, such as a schema from a registry.
///
/// No failure policy applies. The record's partition waits, the other partitions continue, and the record is
/// decoded again when the wait ends. The stream finds this error anywhere in a chain of causes, so a closure
/// or a handler that calls such a decoder only has to return its error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotReady(Cause);

/// The source of a [`NotReady`]. `anyhow` hides the type of the error that it wraps, but not that of its
/// source.
#[derive(Clone)]
struct Cause(Arc<AssertUnwindSafe<Awaited>>);

struct Awaited {
    why: Box<dyn fmt::Display + Send + Sync>,
    event: Shared<BoxFuture<'static, Result<(), String>>>,
}

impl NotReady {
    /// Makes the partition wait for `event`. If the event ends with `Err`, the partition stops with that
    /// message until it is resumed. `why` is formatted for each status, so it can show the latest cause of
    /// the wait.
    pub fn until(
        why: impl fmt::Display + Send + Sync + 'static,
        event: impl Future<Output = Result<(), String>> + Send + 'static,
    ) -> Self {
        let awaited = Awaited { why: Box::new(why), event: event.boxed().shared() };
        Self(Cause(Arc::new(AssertUnwindSafe(awaited))))
    }

    /// Stops the partition at once, whatever the failure policy is.
    #[cfg(feature = "registry")]
    pub(crate) fn stop(why: String) -> Self {
        Self::until(why.clone(), std::future::ready(Err(why)))
    }

    /// Waits until the record can be decoded again. Only code that decodes outside a subscription needs this.
    ///
    /// # Errors
    /// Returns the reason if waiting longer would not help.
    pub async fn wait(&self) -> Result<(), String> {
        let Cause(awaited) = &self.0;
        awaited.event.clone().await
    }

    /// Finds a `NotReady` in an error or its causes.
    pub(crate) fn of(error: &dyn Error) -> Option<Self> {
        let cause = causes(error).find_map(|cause| cause.downcast_ref::<Cause>())?;
        Some(Self(cause.clone()))
    }
}

impl fmt::Display for NotReady {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Error for NotReady {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&self.0)
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.why.fmt(f)
    }
}

impl fmt::Debug for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.why.fmt(f)
    }
}

impl Error for Cause {}

impl PartialEq for Cause {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Cause {}
