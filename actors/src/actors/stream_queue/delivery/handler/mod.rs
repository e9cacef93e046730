//! Hides the types of the application's handler and decoder from the drivers.
//!
//! Generic code is compiled again for each handler of an application. Each driver is therefore compiled once,
//! and reaches its handler through a `dyn` pointer. Only the loop over consecutive records is generic,
//! because an indirect call would slow it measurably. Keep what this module compiles for each handler short.
//!
//! | Trait | Implemented by | Used to |
//! |---|---|---|
//! | [`Host`] | A factory of actors, or a closure | Start one instance of the handler with its driver |
//! | [`Drive`] | A driver together with the decoder | Poll the driver, and lend it the handler |
//! | [`Call`] | An actor in its context, or a closure | Pass a decoded message to the handler |
//! | [`Callee`] | The same | Continue a call, without knowing any type |

mod actor;
pub(super) mod answer;
mod closure;
mod decoding;
mod isolated;
mod spawned;
pub(super) mod wrapping;

use std::any::Any;
use std::cell::RefCell;
use std::rc::Weak;
use std::task::{Context as Task, Poll};

use crate::data::record::HandlerResult;
pub(crate) use actor::Actors;
pub(super) use actor::{InContext, is_cancellable, spawn_in, start_actor};
use answer::{Answer, Later};
pub(crate) use closure::SharedClosure;
pub(super) use decoding::{Decoding, decode};
pub(super) use spawned::blaming_only;

/// A pending call that only its [`Callee`] can poll, because it needs the handler's state.
pub(crate) type OwnCall = Box<dyn Any>;

/// A running handler, as every driver sees it.
pub(crate) trait Callee: AsCallee {
    /// Whether the handler's actor is in `ctx.wait` or is stopping. Nothing of the handler may run meanwhile.
    fn is_waiting(&self) -> bool;

    /// Whether the handler's actor has been told to stop.
    fn is_stopping(&self) -> bool;

    /// Polls a call that this handler has begun.
    fn poll_own(&mut self, call: &mut OwnCall, task: &mut Task<'_>) -> Poll<HandlerResult>;

    /// Drops the call that a closure keeps in its own memory. Any other call ends with its [`Later`].
    fn drop_call_in_place(&mut self) {}
}

/// Turns a handler, or any `dyn` view of one, into a `dyn Callee`. Generic code can then call code that is
/// compiled once.
pub(crate) trait AsCallee {
    fn as_callee(&mut self) -> &mut dyn Callee;
}

impl<C: Callee> AsCallee for C {
    fn as_callee(&mut self) -> &mut dyn Callee {
        self
    }
}

/// A running handler of messages of type `M`.
pub(crate) trait Call<M>: Callee {
    /// Begins a call. An async call does nothing until the answer is polled.
    fn call(&mut self, message: M) -> Answer;

    /// Prepares a call of which the handler learns nothing until its first poll.
    fn call_lazily(&mut self, message: M) -> LazyCall;
}

/// A call that begins with its first poll.
pub(crate) struct LazyCall {
    call: Later,
    /// The actor's answer, from the first poll on.
    answer: Weak<RefCell<Option<Later>>>,
}

/// A driver with the decoder that turns its records into a handler's messages.
pub(crate) trait Drive: Unpin + 'static {
    /// The message that the handler receives.
    type Message: 'static;

    /// Delivers records until the driver has to wait. Ready when the stream has ended.
    fn poll(&mut self, handler: &mut impl Call<Self::Message>, task: &mut Task<'_>) -> Poll<()>;
}

/// The source of a subscription's handler instances.
pub(crate) trait Host<M>: Send + Sync + 'static {
    /// Whether dropping a pending answer ends its call, as a timeout or a skip requires.
    fn is_cancellable(&self) -> bool;

    /// Starts an instance on the current thread, which lives as long as its driver. A panic drops the driver.
    fn start(&self, driver: impl Drive<Message = M>);
}
