//! Runs a driver with the application's async closure. A closure has no mailbox, so a task takes the place of
//! an actor.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::rc::Weak;
use std::sync::Arc;
use std::task::{Context as Task, Poll};

use pin_project_lite::pin_project;

use super::answer::{Answer, Later};
use super::{Call, Callee, Drive, Host, LazyCall, OwnCall};
use crate::actors::stream_queue::errors::panicking::spawn_handler;
use crate::actors::stream_queue::panic_error;
use crate::data::record::{HandlerError, HandlerResult};

/// An async closure that all streams of a subscription share.
pub(crate) struct SharedClosure<F> {
    function: Arc<F>,
    /// See [`in_place`](Self::in_place).
    calls_in_place: bool,
}

impl<F> SharedClosure<F> {
    /// A closure whose calls may overlap. Each call is allocated.
    pub(crate) fn new(function: F) -> Self {
        Self { function: Arc::new(function), calls_in_place: false }
    }

    /// Lets all calls of a stream use the same memory, which requires that they do not overlap.
    pub(crate) fn in_place(self, calls_in_place: bool) -> Self {
        Self { calls_in_place, ..self }
    }
}

impl<M, F, E> Host<M> for SharedClosure<F>
where
    M: 'static,
    F: AsyncFn(M) -> Result<(), E> + Send + Sync + 'static,
    E: Into<HandlerError>,
{
    fn is_cancellable(&self) -> bool {
        true
    }

    fn start(&self, driver: impl Drive<Message = M>) {
        // Each call keeps the function alive. Without the `Rc`, it would count in an atomic that all streams
        // share.
        let function = Rc::new(Arc::clone(&self.function));
        let begin = move |message| {
            let function = Rc::clone(&function);
            Caught { call: async move { function(message).await.map_err(Into::<HandlerError>::into) } }
        };

        let closure = Closure { begin, in_place: self.calls_in_place, current: Box::pin(None) };
        spawn_handler(Box::pin(Driving { closure, driver }));
    }
}

/// One stream's instance of a closure.
struct Closure<B, C> {
    /// Creates the future of a call.
    begin: B,
    in_place: bool,
    /// The latest call, if all calls reuse this memory (`in_place`).
    current: Pin<Box<Option<C>>>,
}

impl<B, C: Future<Output = HandlerResult>> Callee for Closure<B, C> {
    #[inline]
    fn is_waiting(&self) -> bool {
        false
    }

    fn is_stopping(&self) -> bool {
        false
    }

    #[inline(always)]
    fn poll_own(&mut self, _: &mut OwnCall, task: &mut Task<'_>) -> Poll<HandlerResult> {
        let call = self.current.as_mut().as_pin_mut().expect("the closure has begun the call");
        call.poll(task)
    }

    fn drop_call_in_place(&mut self) {
        self.current.set(None);
    }
}

impl<M, B, C> Call<M> for Closure<B, C>
where
    B: Fn(M) -> C,
    C: Future<Output = HandlerResult> + 'static,
{
    #[inline(always)]
    fn call(&mut self, message: M) -> Answer {
        if !self.in_place {
            return Answer::Later(Later::Future(Box::pin((self.begin)(message))));
        }

        self.current.set(Some((self.begin)(message)));
        // A box of `()` allocates nothing.
        Answer::Later(Later::Own(Box::new(())))
    }

    fn call_lazily(&mut self, message: M) -> LazyCall {
        let call = Later::Future(Box::pin((self.begin)(message)));
        LazyCall { call, answer: Weak::new() }
    }
}

/// The task of a closure and its driver.
struct Driving<H, D> {
    /// Dropped first: a call must have ended before the driver releases its partition.
    closure: H,
    driver: D,
}

impl<H: Call<D::Message> + Unpin, D: Drive> Future for Driving<H, D> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, task: &mut Task<'_>) -> Poll<()> {
        let Self { closure, driver } = self.get_mut();
        driver.poll(closure, task)
    }
}

pin_project! {
    /// A call whose panic becomes its error. Restarting the handler would not help, because the new instance
    /// would have the same closure, and it would cancel the other calls.
    struct Caught<F> {
        #[pin]
        call: F,
    }
}

impl<F: Future<Output = HandlerResult>> Future for Caught<F> {
    type Output = HandlerResult;

    #[inline(always)]
    fn poll(self: Pin<&mut Self>, task: &mut Task<'_>) -> Poll<HandlerResult> {
        match catch_unwind(AssertUnwindSafe(|| self.project().call.poll(task))) {
            Ok(polled) => polled,
            Err(panic) => Poll::Ready(Err(panic_error("handler", &*panic))),
        }
    }
}
