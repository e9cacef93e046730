//! Runs the calls of a closure as tasks of the application's tokio runtime.

use std::future::poll_fn;
use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tracing::Instrument as _;

use crate::base::sync::lock;
use crate::data::record::{HandlerError, HandlerResult};

/// Makes a closure run on `runtime` instead of its stream's thread. Pass the result to
/// [`handle_async`](crate::Subscription::handle_async) or any other method that takes an async closure.
///
/// A task or connection that a handler creates belongs to the runtime on which the handler runs, and a stream's own
/// runtime ends with the member. Use this function if the handler shares a connection pool with the application.
/// For an `async move` closure that captures the pool, use [`on_runtime_cloned`].
///
/// Ordering, panics, spans and the failure policy work as on the stream's thread. A timeout or the stream's end drops
/// the call before any other attempt begins. If `runtime` has shut down, calls fail with a
/// [transient](HandlerError::transient) error, so no record is skipped or dead-lettered.
///
/// ```
/// # use kafka_troupe_actors::{Record, Subscription, on_runtime};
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
        let outcome = (&mut Call::spawn(&runtime, Box::pin(call.in_current_span())).task).await;
        // A runtime that shuts down also makes running calls fail or panic, by ending the tasks that they depend on.
        let is_shut_down = !matches!(outcome, Ok(Ok(()))) && runtime.spawn(async {}).await.is_err();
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
/// # use std::sync::{Arc, Mutex};
/// # use kafka_troupe_actors::{Record, Subscription, on_runtime_cloned};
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

/// A call that runs as a task, and has ended when this is dropped. Aborting a task does not wait for it, so the future
/// is shared with the task, which polls it under the lock.
struct Call<'a> {
    runtime: &'a Handle,
    future: Arc<Mutex<Option<CallFuture>>>,
    task: JoinHandle<HandlerResult>,
}

impl<'a> Call<'a> {
    fn spawn(runtime: &'a Handle, future: CallFuture) -> Self {
        let future = Arc::new(Mutex::new(Some(future)));
        let shared = Arc::clone(&future);
        let task = runtime.spawn(poll_fn(move |task| {
            lock(&shared).as_mut().map_or(Poll::Pending, |it| it.as_mut().poll(task))
        }));
        Self { runtime, future, task }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.task.abort();
        // The future's destructors may spawn tasks, as a pooled connection does to return to its pool.
        let _entered = self.runtime.enter();
        *lock(&self.future) = None;
    }
}
