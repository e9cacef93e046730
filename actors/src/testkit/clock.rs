//! A clock that stands, which leases follow.

use actix::System;

use crate::base::clock::paused::FollowTokio;

/// Runs `work` to its end in this thread, as an actix system of its own, on a clock of tokio's that stands while
/// anything can run. Leases follow that clock. There are no sockets.
pub fn on_paused_clock<T>(work: impl Future<Output = T>) -> T {
    let system = System::with_tokio_rt(|| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build();
        runtime.expect("a runtime without sockets asks the machine for nothing")
    });
    system.block_on(async {
        let _clock = FollowTokio::start();
        work.await
    })
}
