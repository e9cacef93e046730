//! A tokio runtime for handlers that has worker threads of its own.

use std::sync::{Arc, Mutex};
use std::{fmt, io};

use tokio::runtime::{Builder, Runtime};

use crate::base::sync::lock;

/// A tokio runtime with worker threads, for the sockets, timers and tasks that handlers create. Use it if a
/// handler blocks its thread, and shares a connection pool or an HTTP client with other code.
///
/// By default each stream has a runtime of its own, which keeps running after the member's end. While a
/// handler blocks that stream, the connections that it has opened make no progress for any user. With this
/// runtime they do, but each response wakes a second thread, which costs CPU time. They work until the last
/// clone and the last [`ConsumerHandle`](crate::ConsumerHandle) that uses the runtime are dropped.
///
/// ```
/// use kafka_troupe::{ConsumerSystem, StreamRuntime, Subscription};
/// # async fn run(config: kafka_troupe::ConsumerConfig) -> anyhow::Result<()> {
/// let runtime = StreamRuntime::new(); // keep it in `main`, beside the pool
///
/// let orders = Subscription::topic("orders").handle_async(async |_| anyhow::Ok(()));
/// let member = ConsumerSystem::builder(config).stream_runtime(&runtime).subscription(orders).spawn().await?;
/// # Ok(()) }
/// ```
///
/// Handlers still run on the threads of their streams. Actors, calls and the tasks of `actix::spawn` end with
/// their member, and only the tasks of `tokio::spawn` continue. The runtime has one worker thread per core.
/// Any number of members can use it, at once or in turn.
#[derive(Clone, Default)]
pub struct StreamRuntime(Arc<LazyRuntime>);

#[derive(Default)]
struct LazyRuntime {
    /// Empty until the first handler needs the runtime.
    started: Mutex<Option<Arc<Runtime>>>,
}

impl StreamRuntime {
    /// Creates the runtime. Its threads start with the first member that has a handler.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns tokio's runtime, and starts it if necessary.
    pub(super) fn started(&self) -> io::Result<Arc<Runtime>> {
        let mut started = lock(&self.0.started);
        if let Some(runtime) = &*started {
            return Ok(Arc::clone(runtime));
        }

        let runtime = Builder::new_multi_thread().thread_name("troupe-runtime").enable_all().build()?;
        let runtime = Arc::new(runtime);

        *started = Some(Arc::clone(&runtime));
        Ok(runtime)
    }
}

impl Drop for LazyRuntime {
    fn drop(&mut self) {
        // If a stream's thread is still busy, it has the last reference and ends the runtime later.
        let runtime = lock(&self.started).take().and_then(Arc::into_inner);

        // unlike a plain drop, this is allowed in async code
        if let Some(runtime) = runtime {
            runtime.shutdown_background();
        }
    }
}

impl fmt::Debug for StreamRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamRuntime").finish_non_exhaustive()
    }
}
