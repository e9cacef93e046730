//! A second runtime with real sockets and a real clock, for calls to a real server.
//!
//! The story's thread blocks during such a call. If it awaited the call instead, the paused clock would jump
//! ahead while the response is on its way, by a different amount in each run.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use futures_util::FutureExt as _;
use kafka_troupe_actors::testkit::clock;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use super::panics::message_of;

pub(super) struct Outside {
    runtime: Handle,
    limit: Duration,
    /// Dropping this ends the runtime, and closes its sockets.
    _stop: oneshot::Sender<()>,
}

impl Outside {
    pub(super) fn start(limit: Duration) -> Self {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("could not create a runtime for outside calls");
        let handle = runtime.handle().clone();

        let (stop, stopped) = oneshot::channel::<()>();
        let serve = move || {
            let _ = runtime.block_on(stopped);
            runtime.shutdown_background();
        };
        let thread = std::thread::Builder::new().name("troupe-outside".to_owned());
        thread.spawn(serve).expect("could not spawn a thread for outside calls");

        Self { runtime: handle, limit, _stop: stop }
    }

    /// Runs `call` to its end, while the simulated time stands still.
    pub(super) fn block_on<T: Send + 'static>(&self, call: impl Future<Output = T> + Send + 'static) -> T {
        let (sender, result) = channel();
        let borrow_clock = clock::lend();

        self.runtime.spawn(async move {
            // `is_fenced` must compare a lease with the simulated time
            borrow_clock();
            let outcome = std::panic::AssertUnwindSafe(call).catch_unwind().await;
            let _ = sender.send(outcome);
        });

        match result.recv_timeout(self.limit) {
            Ok(Ok(value)) => value,
            Ok(Err(panic)) => panic!("an outside call has panicked: {}", message_of(&*panic)),
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => panic!(
                "an outside call has not ended within {:?} of real time. If it waits for a lock, make each \
                 effect a whole transaction; otherwise raise Simulation::real_time_limit",
                self.limit
            ),
        }
    }
}
