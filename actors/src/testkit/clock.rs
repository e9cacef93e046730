//! A paused clock that timers and leases follow.

use std::time::Duration;

use actix::System;
use futures_util::future::LocalBoxFuture;
use tokio::runtime::Handle;

use crate::base::clock::paused::{self, FollowTokio};
use crate::base::panics::panic_of;

/// Runs `work` to completion on this thread, in a new actix system with tokio's clock paused. The clock jumps
/// to the next timer whenever all tasks are idle, and leases follow it. The runtime does not support sockets.
///
/// # Panics
/// Panics in async code, so mark the test with `#[test]` instead of `#[tokio::test]`.
#[track_caller]
pub fn on_paused_clock<T>(work: impl Future<Output = T>) -> T {
    let mut output = None;
    block_on(Box::pin(async { output = Some(work.await) }));
    output.expect("the work has ended")
}

/// Takes a `dyn` future, because tokio's `block_on` would otherwise add 40 kB of code to each test.
#[track_caller]
fn block_on(work: LocalBoxFuture<'_, ()>) {
    assert!(
        !is_in_async_code(),
        "testkit::run has a runtime of its own; replace #[tokio::test] with #[test]"
    );

    let system = System::with_tokio_rt(|| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build();
        runtime.expect("a runtime without I/O needs no system resources")
    });

    // Dropping the system drops the unfinished calls of handlers, whose destructors may spawn tasks. So
    // `system` is bound again after `_entered`, and is dropped while the runtime is still entered.
    let runtime = system.runtime().tokio_runtime().handle().clone();
    let _entered = runtime.enter();
    let system = system;

    system.block_on(async {
        let _clock = FollowTokio::start();
        work.await;
    });
}

/// Whether this thread runs the futures of a runtime. A thread that has only entered one, or that runs its
/// blocking tasks, may start another.
fn is_in_async_code() -> bool {
    let Ok(runtime) = Handle::try_current() else { return false };

    // tokio's `block_on` panics if it is called from a future.
    panic_of(|| runtime.block_on(async {})).is_some()
}

/// Imitates a machine that has slept for `time` on the paused clock: leases age by that much, but no timer
/// fires.
#[doc(hidden)]
pub fn suspend(time: Duration) {
    paused::suspend(time);
}

/// Returns a function for another thread to call, which stops that thread's clocks at this thread's current
/// time. A lease that is valid here is then valid there too.
#[doc(hidden)]
pub fn lend() -> impl FnOnce() + Send + 'static {
    let now = paused::now();
    move || paused::borrow(now)
}
