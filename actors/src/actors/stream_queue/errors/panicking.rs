//! Carries the message of a handler's panic into the reports of its failure.
//!
//! A closure's panic becomes the error of its call. An actor's panic ends the actor and drops its driver,
//! which then asks [`Ending::current`] why.

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll};

use futures_util::future::LocalBoxFuture;

use crate::base::panics::{message_of, panic_of};
use crate::data::record::HandlerError;

/// The error of a call that has panicked.
#[derive(Debug, thiserror::Error)]
#[error("the {who} panicked: {message}")]
pub(crate) struct Panicked {
    who: &'static str,
    pub(crate) message: String,
}

/// Turns the panic of a handler or a decoder into the error of its call.
#[cold]
pub(crate) fn panic_error(who: &'static str, panic: &(dyn Any + Send)) -> HandlerError {
    Panicked { who, message: message_of(panic) }.into()
}

/// Why an instance of a handler has ended.
#[derive(Clone, Debug, Default)]
pub(crate) enum Ending {
    /// It has stopped, or has panicked where Troupe could not see it.
    #[default]
    Unknown,
    /// It has panicked with this message.
    Panic(Arc<str>),
    /// The application's actor has called `ctx.stop()` inside a call of this stream.
    Stop,
    /// The application's actor has panicked or stopped inside a call of another stream, or inside a message.
    InOtherStream { panic: Option<Arc<str>> },
}

tokio::task_local! {
    /// Set while a handler is dropped whose end Troupe has seen.
    static ENDING: Ending;
}

impl Ending {
    /// Why the handler ends whose driver is being dropped.
    pub(crate) fn current() -> Self {
        ENDING.try_with(Self::clone).unwrap_or_default()
    }

    /// Drops a handler or its driver, which sees this as the [current](Self::current) ending.
    pub(crate) fn explain_drop_of<T>(self, handler: T) {
        ENDING.sync_scope(self, || drop(handler));
    }

    /// The message of a panic that counts for this stream.
    pub(crate) fn panic(&self) -> Option<&str> {
        match self {
            Self::Panic(message) => Some(message),
            Self::Unknown | Self::Stop | Self::InOtherStream { .. } => None,
        }
    }

    /// Whether another stream's call has ended the handler. That stream then reports the end, and slows its
    /// repeats.
    pub(crate) fn is_of_other_stream(&self) -> bool {
        matches!(self, Self::InOtherStream { .. })
    }

    /// Describes the panic in the same words as that of a closure.
    pub(crate) fn describe_panic(&self) -> Option<String> {
        let (Self::Panic(message) | Self::InOtherStream { panic: Some(message) }) = self else { return None };

        Some(Panicked { who: "handler", message: message.to_string() }.to_string())
    }

    /// The reason of the failure of a record whose call was ended like this.
    pub(crate) fn reason(&self) -> String {
        let unknown = || "the handler panicked or stopped without returning a result".to_owned();
        self.describe_panic().unwrap_or_else(unknown)
    }
}

/// Runs a handler with its driver on this thread. After a panic, the driver learns its message.
pub(crate) fn spawn_handler(handler: LocalBoxFuture<'static, ()>) {
    actix::spawn(Watched(Some(handler)));
}

/// Polls a handler, and drops it at once if it panics, so that its driver sees the message.
struct Watched(Option<LocalBoxFuture<'static, ()>>);

impl Future for Watched {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, task: &mut Task<'_>) -> Poll<()> {
        let mut polled = Poll::Ready(());
        let Some(handler) = &mut self.0 else { return polled };

        let panic = panic_of(|| polled = handler.as_mut().poll(task));
        if let Some(message) = panic {
            let handler = self.0.take();
            Ending::Panic(message.into()).explain_drop_of(handler);
        }
        polled
    }
}
