//! Catches panics, and reads their messages.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// The message of a panic, from the payload that `catch_unwind` returns.
pub(crate) fn message_of(panic: &(dyn Any + Send)) -> String {
    if let Some(message) = panic.downcast_ref::<&str>() {
        return (*message).to_owned();
    }

    panic.downcast_ref::<String>().cloned().unwrap_or_else(|| "(no panic message)".to_owned())
}

/// Runs `work`, and returns the message of its panic.
pub(crate) fn panic_of(work: impl FnOnce()) -> Option<String> {
    catch_unwind(AssertUnwindSafe(work)).err().map(|panic| message_of(&*panic))
}

/// Runs `work`. If it panics, gives the message to `witness` and lets the panic continue.
#[inline]
pub(crate) fn witnessed<T>(work: impl FnOnce() -> T, witness: impl FnOnce(String)) -> T {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        witness(message_of(&*panic));
        resume_unwind(panic)
    })
}
