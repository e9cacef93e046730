//! Implements [`ZkClient`] on top of a [`Library`]: timeouts, concurrency limits, the chroot and the choice
//! of ACLs.
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::zk::paths::CONSUMERS;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;
use zookeeper_async::ZkResult;

use super::client_thread::{self, Shared};
use super::error::{ZkCall, ZkError};
use super::port::{
    ConnectFuture, ConnectSpec, EventSink, MultiOp, MultiOutcome, NodeMode, Stat, ZkClient, ZkConnector,
    ZkFuture, ZkTask,
};
use super::servers::Servers;
use crate::base::tasks;

/// A `tracing_subscriber::EnvFilter` directive for applications that use `zookeeper-async` directly, which
/// logs the session password at info level. Troupe's own clients do not need it: their threads have no
/// subscriber.
pub const ZOOKEEPER_LOG_FILTER: &str = "zookeeper_async=warn";

/// The limit on concurrent operations. The channel of `zookeeper-async` holds 64 requests and needs room for
/// its ping.
const MAX_IN_FLIGHT: usize = 32;
/// The separate limit on concurrent heartbeats.
const MAX_BEATS: usize = 8;
/// A data version that no node ever has.
pub(super) const IMPOSSIBLE_VERSION: i32 = i32::MIN;

/// Opens sessions with `zookeeper-async`. Sessions with TLS or SASL use `zookeeper-client` instead, which
/// needs the `zookeeper-secure` feature.
#[derive(Debug, Clone, Copy, Default)]
pub struct ZooKeeperAsync;

#[cfg(feature = "chaos")]
impl ZooKeeperAsync {
    /// Opens a session whose host names `resolver` looks up, so that a test can move or hang them.
    #[doc(hidden)]
    pub fn connect_with_resolver(
        spec: ConnectSpec,
        events: EventSink,
        resolver: super::servers::Resolver,
    ) -> ConnectFuture {
        let servers = Servers::with_resolver(spec.servers.hosts(), resolver);
        Box::pin(super::establish::establish(spec, servers, events))
    }
}

impl ZkConnector for ZooKeeperAsync {
    fn connect(&self, spec: ConnectSpec, events: EventSink) -> ConnectFuture {
        let servers = Servers::new(spec.servers.hosts());
        Box::pin(super::establish::establish(spec, servers, events))
    }
}

/// Who may change a new node. Everyone may read it.
#[derive(Clone, Copy)]
pub(super) enum Writers {
    Anyone,
    Creator,
}

/// One session of a client library. The methods are those of [`ZkClient`], but take absolute paths, have no
/// timeout and run on the client's thread. Errors have the codes of `zookeeper-async`, whatever the library.
pub(super) trait Library: Send + Sync + 'static {
    fn children(&self, path: &str, watch: bool) -> impl Future<Output = ZkResult<Vec<String>>> + Send;
    fn data(&self, path: &str, watch: bool) -> impl Future<Output = ZkResult<(Vec<u8>, Stat)>> + Send;
    fn exists(&self, path: &str, watch: bool) -> impl Future<Output = ZkResult<Option<Stat>>> + Send;
    fn create(
        &self,
        path: &str,
        data: Vec<u8>,
        mode: NodeMode,
        writers: Writers,
    ) -> impl Future<Output = ZkResult<()>> + Send;
    fn set_data(
        &self,
        path: &str,
        data: Vec<u8>,
        version: Option<i32>,
    ) -> impl Future<Output = ZkResult<Stat>> + Send;
    fn delete(&self, path: &str, version: Option<i32>) -> impl Future<Output = ZkResult<()>> + Send;
    fn multi(
        &self,
        operations: Vec<MultiOp>,
        writers: Writers,
    ) -> impl Future<Output = ZkResult<MultiOutcome>> + Send;
    fn close(&self) -> impl Future<Output = ZkResult<()>> + Send;
    fn leave_server(&self, even_if_only_server: bool);
}

/// One session of a library, on its own thread.
pub(super) struct Client<L> {
    shared: Arc<Shared>,
    runtime: Handle,
    pub(super) library: Arc<L>,
    /// An operation holds one of these until the library has completed it.
    slots: Arc<Semaphore>,
    /// Reserved for heartbeats, so that they never wait behind queued operations.
    beat_slots: Arc<Semaphore>,
}

impl<L: Library> Client<L> {
    /// Opens a session with the library that `start` starts; see [`client_thread::start`].
    pub(super) async fn open<F: Future<Output = Result<Arc<L>, String>>>(
        spec: &ConnectSpec,
        events: EventSink,
        start: impl FnOnce(Arc<Shared>) -> F + Send + 'static,
    ) -> Result<Self, String> {
        let shared = Shared::new(spec, events);
        let (library, runtime) = client_thread::start(&shared, start).await?;

        let slots = Arc::new(Semaphore::new(MAX_IN_FLIGHT));
        let beat_slots = Arc::new(Semaphore::new(MAX_BEATS));
        Ok(Self { shared, runtime, library, slots, beat_slots })
    }

    /// Runs an ordinary operation. `run` receives the library and the absolute path.
    fn call<T, F, Fut>(&self, call: ZkCall, run: F) -> ZkFuture<T>
    where
        T: Send + 'static,
        F: FnOnce(Arc<L>, String) -> Fut + Send + 'static,
        Fut: Future<Output = ZkResult<T>> + Send + 'static,
    {
        self.call_with(&self.slots, self.shared.spec.operation_timeout, call, run)
    }

    /// Runs one operation on the client's runtime, with a timeout. A submitted request keeps its slot until
    /// the library completes it, even after the timeout.
    fn call_with<T, F, Fut>(
        &self,
        slots: &Arc<Semaphore>,
        limit: Duration,
        call: ZkCall,
        run: F,
    ) -> ZkFuture<T>
    where
        T: Send + 'static,
        F: FnOnce(Arc<L>, String) -> Fut + Send + 'static,
        Fut: Future<Output = ZkResult<T>> + Send + 'static,
    {
        let shared = self.shared.clone();
        let slots = slots.clone();
        let library = self.library.clone();
        let runtime = self.runtime.clone();

        Box::pin(async move {
            if shared.is_over() {
                return Err(shared.error_after_end(call));
            }

            let (mut reply, answer) = oneshot::channel();
            let absolute = shared.spec.servers.absolute(&call.path);
            let task_shared = shared.clone();
            tasks::spawn_on(&runtime, async move {
                let turn = async {
                    let slot = slots.acquire().await;
                    task_shared.authenticated().await;
                    slot
                };
                // A request is skipped if its caller stops waiting while it is queued.
                let _slot = tokio::select! {
                    biased;
                    () = reply.closed() => return,
                    slot = turn => slot,
                };

                if !task_shared.is_over() {
                    let result = run(library, absolute).await;
                    let _ = reply.send(result);
                }
            });

            let Ok(received) = timeout(limit, answer).await else {
                return Err(ZkError::Timeout { call, after: limit });
            };
            match received {
                Ok(result) => result.map_err(|error| shared.translate(error, call)),
                // The task has ended without a reply, because the client has ended.
                Err(_) => Err(shared.error_after_end(call)),
            }
        })
    }
}

impl<L: Library> ZkClient for Client<L> {
    fn children(&self, path: &str, watch: bool) -> ZkFuture<Vec<String>> {
        self.call(ZkCall::new("get children of", path), move |library, absolute| async move {
            let mut names = library.children(&absolute, watch).await?;
            names.shared_sort();
            Ok(names)
        })
    }

    fn data(&self, path: &str, watch: bool) -> ZkFuture<(Vec<u8>, Stat)> {
        let call = ZkCall::new("get data of", path);
        self.call(call, move |library, absolute| async move { library.data(&absolute, watch).await })
    }

    fn exists(&self, path: &str, watch: bool) -> ZkFuture<Option<Stat>> {
        self.call(ZkCall::new("stat", path), move |library, absolute| async move {
            library.exists(&absolute, watch).await
        })
    }

    fn create(&self, path: &str, data: Vec<u8>, mode: NodeMode) -> ZkFuture<()> {
        // As in Kafka, the parent of all groups stays open, or groups with other identities could not be
        // created.
        let is_protected = self.shared.spec.security.set_acl && path != CONSUMERS;
        let writers = if is_protected { Writers::Creator } else { Writers::Anyone };

        self.call(ZkCall::new("create", path), move |library, absolute| async move {
            library.create(&absolute, data, mode, writers).await
        })
    }

    fn set_data(&self, path: &str, data: Vec<u8>, version: Option<i32>) -> ZkFuture<Stat> {
        self.call(ZkCall::new("set data of", path), move |library, absolute| async move {
            library.set_data(&absolute, data, version).await
        })
    }

    fn beat(&self, path: &str) -> ZkFuture<Stat> {
        let call = ZkCall::new("beat on", path);
        self.call_with(&self.beat_slots, self.session_timeout(), call, |library, absolute| async move {
            library.set_data(&absolute, Vec::new(), Some(IMPOSSIBLE_VERSION)).await
        })
    }

    fn delete(&self, path: &str, version: Option<i32>) -> ZkFuture<()> {
        self.call(ZkCall::new("delete", path), move |library, absolute| async move {
            library.delete(&absolute, version).await
        })
    }

    fn multi(&self, mut operations: Vec<MultiOp>) -> ZkFuture<MultiOutcome> {
        // All new nodes of a multi get the same ACL, but the parent of all groups must stay open (see
        // `create`). After `NotApplied`, the caller sends the operations one by one.
        if operations.iter().any(|operation| operation.path == CONSUMERS) {
            return Box::pin(async { Ok(MultiOutcome::NotApplied) });
        }

        let spec = &self.shared.spec;
        let writers = if spec.security.set_acl { Writers::Creator } else { Writers::Anyone };
        let call = ZkCall::multi(&operations);
        for operation in &mut operations {
            operation.path = spec.servers.absolute(&operation.path);
        }

        self.call(call, move |library, _| async move { library.multi(operations, writers).await })
    }

    fn close(&self) -> ZkFuture<()> {
        // Even a client that a mismatched reply has broken is closed, because its session may still be alive.
        let library = self.library.clone();
        let (done, closed) = oneshot::channel();
        tasks::spawn_on(&self.runtime, async move {
            let result = library.close().await;
            let _ = done.send(result);
        });

        let call = ZkCall::new("close session", "/");
        let after = self.shared.spec.operation_timeout;
        Box::pin(async move {
            let Ok(received) = timeout(after, closed).await else {
                return Err(ZkError::Timeout { call, after });
            };
            let is_closed = received.is_ok_and(|result| result.is_ok());
            if is_closed { Ok(()) } else { Err(ZkError::ConnectionLoss(call)) }
        })
    }

    fn end(&self) {
        self.shared.end();
    }

    fn leave_server(&self, even_if_only_server: bool) {
        self.library.leave_server(even_if_only_server);
    }

    fn spawn(&self, task: ZkTask) {
        self.runtime.spawn(task);
    }

    fn session_timeout(&self) -> Duration {
        self.shared.negotiation.timeout()
    }

    fn in_flight(&self) -> usize {
        MAX_IN_FLIGHT - self.slots.available_permits()
    }
}

impl<L> Drop for Client<L> {
    fn drop(&mut self) {
        self.shared.end();
    }
}
