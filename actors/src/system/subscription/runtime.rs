//! Runs the calls of a closure as tasks of the application's tokio runtime.

use std::panic::resume_unwind;
use std::sync::Arc;

use tokio::runtime::Handle;
use tracing::Instrument as _;

use super::remote_call::{Outcome, RemoteRuntime};
use crate::data::record::{HandlerError, HandlerResult};

/// Makes a closure run on `runtime` instead of its stream's thread. Pass the result to
/// [`handle_async`](crate::Subscription::handle_async) or any other method that takes an async closure.
///
/// Use this function if the calls need that runtime, for example to spread over its threads or to use
/// `block_in_place`. For an `async move` closure that captures a handle, use [`on_runtime_cloned`]. A handler
/// can share a connection pool with the application without either.
///
/// A call alone wakes two threads, which costs many times more than the rest of its delivery. With an
/// [`in_flight`](crate::Subscription::in_flight) limit in a consumer group, calls cross in batches and share
/// that cost.
///
/// Ordering, panics, spans and the failure policy work as on the stream's thread. A timeout or the stream's
/// end drops the call before any other attempt at its record begins. If the call is in `block_in_place` then,
/// its timeout takes effect when it yields, and the calls of other keys continue meanwhile. If `runtime` has
/// shut down, calls fail with a [transient](HandlerError::transient) error, so no record is skipped or
/// dead-lettered.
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
    let runtime = RemoteRuntime::new(runtime);

    async move |message| {
        let handler = Arc::clone(&handler);
        let call = async move { handler(message).await.map_err(Into::into) };
        let outcome = runtime.call(Box::pin(call.in_current_span())).await;

        // A runtime that shuts down also makes running calls fail or panic, by ending the tasks that they
        // depend on. That is not the record's fault.
        let is_shut_down = match outcome {
            Outcome::Returned(Ok(())) => false,
            _ => runtime.has_shut_down().await,
        };

        match outcome {
            Outcome::Returned(result) if !is_shut_down => result,
            Outcome::Panicked(panic) if !is_shut_down => resume_unwind(panic),
            _ => Err(HandlerError::transient("the runtime of the handler has shut down")),
        }
    }
}

/// Like [`on_runtime`], for a closure whose future uses what the closure has captured. Each call gets a clone
/// of the closure, so capture handles such as a pool or an `Arc`: a change to any other captured value is
/// lost after the call.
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
