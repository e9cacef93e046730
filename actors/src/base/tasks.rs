//! Spawns and joins futures behind a `dyn` pointer.
//!
//! tokio compiles up to four copies of its task for each type of future, and `join_all` a whole scheduler.
//! Sharing one copy shortens every application's build, for one more allocation per future.

use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll};

use actix::ArbiterHandle;
use async_compat::Compat;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// A boxed future that is also `Sync`, as are the public futures that await it. The mutex is never locked.
pub(crate) struct Erased<'a, T>(Mutex<BoxFuture<'a, T>>);

impl<T> Future for Erased<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<T> {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner).poll_unpin(task)
    }
}

pub(crate) trait Erase: Future + Send + Sized {
    /// Hides the future's type, so that its code is not compiled again with each future that awaits it.
    fn erased<'a>(self) -> Erased<'a, Self::Output>
    where
        Self: 'a,
    {
        Erased(Mutex::new(self.boxed()))
    }
}

impl<F: Future + Send> Erase for F {}

/// Lets a public future use timers and sockets even if its caller has no tokio runtime, as under a plain
/// `block_on`. It then borrows a runtime that starts on first use, and lasts as long as the process.
pub(crate) fn with_runtime<F: Future>(future: F) -> Compat<F> {
    Compat::new(future)
}

/// Runs `task` on this thread's arbiter.
pub(crate) fn spawn_local(task: impl Future<Output = ()> + 'static) -> JoinHandle<()> {
    actix::spawn(task.boxed_local())
}

/// Creates a task on the thread of `arbiter`, and runs it there. In the testkit it belongs to the caller's
/// process.
pub(crate) fn spawn_in(
    arbiter: &ArbiterHandle,
    create: impl FnOnce() -> LocalBoxFuture<'static, ()> + Send + 'static,
) {
    #[cfg(feature = "testkit")]
    if let Some(process) = super::process::MemoryProcess::current() {
        arbiter.spawn_fn(move || process.spawn(create()));
        return;
    }

    arbiter.spawn_fn(move || {
        actix::spawn(create());
    });
}

/// Runs `task` on the current runtime.
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    spawn_on(&Handle::current(), task)
}

pub(crate) fn spawn_on(runtime: &Handle, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    runtime.spawn(task.boxed())
}

/// Runs the futures concurrently, and returns their results in order. Only those that were woken are polled.
pub(crate) fn join_all<'a, T: Send + 'a>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
) -> Erased<'a, Vec<T>> {
    join_boxed(futures.into_iter().map(FutureExt::boxed).collect()).erased()
}

async fn join_boxed<T: Send>(futures: Vec<BoxFuture<'_, T>>) -> Vec<T> {
    let mut results: Vec<_> = futures.iter().map(|_| None).collect();
    let mut running = FuturesUnordered::new();
    for (future, result) in futures.into_iter().zip(&mut results) {
        running.push(async move { *result = Some(future.await) }.boxed());
    }
    while running.next().await.is_some() {}
    drop(running);
    results.into_iter().map(|result| result.expect("every future has ended")).collect()
}
