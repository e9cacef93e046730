//! Pairs a handler with its decoder.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Context as Task, Poll};

use super::{Callee, OwnCall};
use crate::actors::stream_queue::panic_error;
use crate::data::record::decoder::DecodeError;
use crate::data::record::{HandlerError, HandlerResult};

/// A running handler and its decoder, lent to a driver for one poll.
pub(crate) struct Decoding<'a, D, H> {
    pub(crate) decoder: D,
    pub(crate) handler: &'a mut H,
}

impl<D, H: Callee> Callee for Decoding<'_, D, H> {
    fn is_waiting(&self) -> bool {
        self.handler.is_waiting()
    }

    fn is_stopping(&self) -> bool {
        self.handler.is_stopping()
    }

    fn poll_own(&mut self, call: &mut OwnCall, task: &mut Task<'_>) -> Poll<HandlerResult> {
        self.handler.poll_own(call, task)
    }

    fn drop_call_in_place(&mut self) {
        self.handler.drop_call_in_place();
    }
}

/// Runs a decoder. Its panic is the error of one record, because it must not cancel the others.
#[inline]
pub(crate) fn decode<T>(decode: impl FnOnce() -> Result<T, DecodeError>) -> Result<T, HandlerError> {
    match catch_unwind(AssertUnwindSafe(decode)) {
        Ok(decoded) => Ok(decoded?),
        Err(panic) => Err(panic_error("decoder", &*panic)),
    }
}
