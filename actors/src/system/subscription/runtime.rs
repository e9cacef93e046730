//! Runs the calls of a closure as tasks of the application's tokio runtime.

use std::future::poll_fn;
use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::{Arc, Mutex, TryLockError};
use std::task::{Context, Poll};

use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle};
use tracing::Instrument as _;

use crate::actors::stream_queue::leave_to_driver;
use crate::base::sync::lock;
use crate::data::observed::ObservedCall;
use crate::data::record::{HandlerError, HandlerResult};

/// Makes a closure run on `runtime` instead of its stream's thread. Pass the result to
/// [`handle_async`](crate::Subscription::handle_async) or any other method that takes an async closure.
///
/// Use this function if the calls need that runtime, for example to spread over its threads or to use `block_in_place`. For
/// an `async move` closure that captures a handle, use [`on_runtime_cloned`]. To share a connection pool with the application,
/// a [`StreamRuntime`](crate::StreamRuntime) costs less, and also works for actors.
///
/// Ordering, panics, spans and the failure policy work as on the stream's thread. A timeout or the stream's end drops
/// the call before any other attempt at its record begins. If the call is blocking its thread then, its timeout takes effect
/// when it yields, and the calls of other keys continue meanwhile. If `runtime` has shut down, calls fail with a
/// [transient](HandlerError::transient) error, so no record is skipped or dead-lettered.
///
/// ```
/// use kafka_troupe::{Record, Subscription, on_runtime};
/// # actix::System::new().block_on(async {
/// let store = on_runtime(tokio::runtime::Handle::current(), |record: Record| async move {
///     println!("{}", record.text());
///     anyhow::Ok(())
/// });
/// let orders = Subscription::topic("orders").handle_async(store);
/// # });
/// ```
pub fn on_runtime<M, F, E>(
    runtime: Handle,
    handler: impl Fn(M) -> F + Send + Sync + 'static,
) -> impl AsyncFn(M) -> HandlerResult + Send + Sync + 'static
where
    M: Send + 'static,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Into<HandlerError>,
{
    let handler = Arc::new(handler);

    async move |message| {
        let handler = Arc::clone(&handler);
        let call = async move { handler(message).await.map_err(Into::into) };
        let outcome = Call::spawn(&runtime, Box::pin(call.in_current_span())).await;

        // A runtime that shuts down also makes running calls fail or panic, by ending the tasks that they depend on.
        // That is not the record's fault, so after any failure an empty task tests whether the runtime still works.
        let is_shut_down = match outcome {
            Ok(Ok(())) => false,
            _ => runtime.spawn(async {}).await.is_err(),
        };

        match outcome {
            Ok(result) if !is_shut_down => result,
            Err(error) if error.is_panic() && !is_shut_down => resume_unwind(error.into_panic()),
            _ => Err(HandlerError::transient("the runtime of the handler has shut down")),
        }
    }
}

/// Like [`on_runtime`], for a closure whose future uses what the closure has captured. Each call gets a clone of the
/// closure, so capture handles such as a pool or an `Arc`: a change to any other captured value is lost after the call.
///
/// ```
/// use std::sync::{Arc, Mutex};
/// use kafka_troupe::{Record, Subscription, on_runtime_cloned};
/// # actix::System::new().block_on(async {
/// let offsets = Arc::new(Mutex::new(Vec::new()));
/// let store = on_runtime_cloned(tokio::runtime::Handle::current(), async move |record: Record| {
///     offsets.lock().unwrap().push(record.offset());
///     anyhow::Ok(())
/// });
/// let orders = Subscription::topic("orders").handle_async(store);
/// # });
/// ```
pub fn on_runtime_cloned<M, F, E>(
    runtime: Handle,
    handler: impl FnOnce(M) -> F + Clone + Send + Sync + 'static,
) -> impl AsyncFn(M) -> HandlerResult + Send + Sync + 'static
where
    M: Send + 'static,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Into<HandlerError>,
{
    on_runtime(runtime, move |message| handler.clone()(message))
}

type CallFuture = Pin<Box<dyn Future<Output = HandlerResult> + Send>>;

/// A call of the handler that runs as a task.
///
/// A call that has timed out must have ended before the next attempt at its record begins, but aborting a task does not wait
/// for it. So the task does not own the future: it polls it under a lock, and dropping the `Call` drops the future under the
/// same lock. If the task is polling it just then, the driver that cancels the call takes over the wait. Without such a
/// driver, the drop blocks.
struct Call<'a> {
    runtime: &'a Handle,
    future: Arc<Mutex<Option<CallFuture>>>,
    /// `None` only while this is being dropped.
    task: Option<JoinHandle<HandlerResult>>,
}

impl<'a> Call<'a> {
    fn spawn(runtime: &'a Handle, future: CallFuture) -> Self {
        let future = Arc::new(Mutex::new(Some(future)));

        let shared = Arc::clone(&future);
        let call = ObservedCall::current();
        let task = runtime.spawn(poll_fn(move |task| match &mut *lock(&shared) {
            Some(future) => call.in_scope(|| future.as_mut().poll(task)),
            // the `Call` was dropped, and has aborted this task
            None => Poll::Pending,
        }));

        Self { runtime, future, task: Some(task) }
    }

    /// Drops the call's future, or returns `false` if another thread is polling it now.
    fn try_drop_future(&self) -> bool {
        let _entered = self.runtime.enter();
        match self.future.try_lock() {
            Ok(mut future) => *future = None,
            Err(TryLockError::Poisoned(panicked)) => *panicked.into_inner() = None,
            Err(TryLockError::WouldBlock) => return false,
        }
        true
    }
}

impl Future for Call<'_> {
    type Output = Result<HandlerResult, JoinError>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        let handle = self.task.as_mut().expect("only dropping takes the task");
        Pin::new(handle).poll(task)
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let Some(task) = self.task.take() else { return };
        task.abort();

        if self.try_drop_future() {
            return;
        }

        let runtime = self.runtime.clone();
        let future = Arc::clone(&self.future);
        let remainder = async move {
            // the call has timed out, whatever its result is
            let _ = task.await;
            drop_call(&runtime, &future);
        };

        let driver_waits = leave_to_driver(Box::pin(remainder));
        if !driver_waits {
            drop_call(self.runtime, &self.future);
        }
    }
}

/// Blocks until the future is not being polled, and drops it.
fn drop_call(runtime: &Handle, future: &Mutex<Option<CallFuture>>) {
    // The future's destructors may spawn tasks, as a pooled connection does to return to its pool.
    let _entered = runtime.enter();
    *lock(future) = None;
}
