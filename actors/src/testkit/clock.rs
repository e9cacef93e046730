//! A paused clock that timers and leases follow.

use std::time::Duration;

use actix::System;
use futures_util::future::LocalBoxFuture;

use crate::base::clock::paused::{self, FollowTokio};

/// Runs `work` to completion on this thread, in a new actix system with tokio's clock paused. The clock jumps to the
/// next timer whenever all tasks are idle, and leases follow it. The runtime does not support sockets.
pub fn on_paused_clock<T>(work: impl Future<Output = T>) -> T {
    let mut output = None;
    block_on(Box::pin(async { output = Some(work.await) }));
    output.expect("the work has ended")
}

/// Takes a `dyn` future, because tokio's `block_on` would otherwise add 40 kB of code to each test.
fn block_on(work: LocalBoxFuture<'_, ()>) {
    let system = System::with_tokio_rt(|| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build();
        runtime.expect("a runtime without I/O needs no system resources")
    });
    system.block_on(async {
        let _clock = FollowTokio::start();
        work.await;
    });
}

/// Imitates a machine that has slept for `time` on the paused clock: leases age by that much, but no timer fires.
#[doc(hidden)]
pub fn suspend(time: Duration) {
    paused::suspend(time);
}
