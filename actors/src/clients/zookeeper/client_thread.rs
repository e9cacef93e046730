//! Runs a client library on a dedicated thread and runtime, and translates its errors.
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use kafka_troupe_proto::config::ZooKeeperSecurity;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Mutex, Notify, oneshot, watch};
use zookeeper_async::ZkError as LibraryError;

use super::error::{ZkCall, ZkError};
use super::negotiation::Negotiation;
use super::port::{ConnectSpec, EventSink, NodeChange, ZkEvent};

/// Name of each client's thread.
pub const CLIENT_THREAD: &str = "troupe-zk";

/// The state shared by the client's thread, the library's callbacks and callers.
pub(super) struct Shared {
    events: EventSink,
    pub(super) spec: ConnectSpec,
    pub(super) negotiation: Negotiation,
    /// Set once the client has ended. All further operations fail.
    over: AtomicBool,
    /// Wakes the thread's main future, which shuts down the runtime.
    end: Notify,
    /// Whether a connection is ready for requests, with its login complete.
    connected: watch::Sender<bool>,
    /// Keeps the order of requests that wait for a connection.
    waiting: Mutex<()>,
    /// The reason of the first [`Self::fail`].
    failure: OnceLock<String>,
}

impl Shared {
    pub(super) fn new(spec: &ConnectSpec, events: EventSink) -> Arc<Self> {
        Arc::new(Self {
            events,
            spec: spec.clone(),
            negotiation: Negotiation::new(spec),
            over: AtomicBool::new(false),
            end: Notify::new(),
            connected: watch::Sender::new(false),
            waiting: Mutex::new(()),
            failure: OnceLock::new(),
        })
    }

    pub(super) fn is_over(&self) -> bool {
        self.over.load(Ordering::Acquire)
    }

    /// Rejects further operations and shuts down the runtime.
    pub(super) fn end(&self) {
        self.over.store(true, Ordering::Release);
        self.end.notify_one();
    }

    /// Reports the client's final event, at most once.
    fn report_end(&self, event: ZkEvent) {
        let was_over = self.over.swap(true, Ordering::AcqRel);
        if !was_over {
            (self.events)(event);
        }
    }

    fn report(&self, event: ZkEvent) {
        if !self.is_over() {
            (self.events)(event);
        }
    }

    /// Reports that a connection is ready for requests, or lost.
    pub(super) fn set_connected(&self, is_connected: bool) {
        self.report(if is_connected { ZkEvent::Connected } else { ZkEvent::Suspended });
        self.connected.send_replace(is_connected);
    }

    /// Waits until a connection has logged in, or the client has failed. A server forgets the client's
    /// identity with each connection, so an earlier request would run anonymously. Without security settings,
    /// this returns at once.
    pub(super) async fn authenticated(&self) {
        if self.spec.security != ZooKeeperSecurity::default() {
            let _turn = self.waiting.lock().await;
            self.connected_or_failed().await;
        }
    }

    async fn connected_or_failed(&self) {
        // This cannot fail, because `self` holds the sender.
        let _ = self
            .connected
            .subscribe()
            .wait_for(|is_connected| *is_connected || self.failure.get().is_some())
            .await;
    }

    /// Reports that a watch on this absolute path has fired.
    pub(super) fn fired(&self, absolute: &str, change: NodeChange) {
        if let Some(path) = self.spec.servers.relative(absolute) {
            self.report(ZkEvent::Fired { path: path.to_owned(), change });
        }
    }

    /// Marks the client as broken, and makes `why` the error of pending and later operations.
    pub(super) fn fail(&self, why: String) {
        let _ = self.failure.set(why.clone());
        self.report_end(ZkEvent::Broken { why });
        self.connected.send_replace(false);
    }

    /// The error of an operation on a client that has ended.
    pub(super) fn error_after_end(&self, call: ZkCall) -> ZkError {
        match self.failure.get() {
            Some(why) => ZkError::Protocol { call, what: why.clone() },
            None => ZkError::SessionExpired(call),
        }
    }

    /// Reports that the session has expired, and ends the client.
    pub(super) fn expired(&self) {
        self.report_end(ZkEvent::Expired);
        self.end();
    }

    /// Marks the client as broken by the reply to `call`, and returns the error for that call. The runtime
    /// keeps running, so that the session can still be closed.
    fn broken(&self, call: ZkCall, what: String) -> ZkError {
        let error = ZkError::Protocol { call, what };
        self.report_end(ZkEvent::Broken { why: error.to_string() });
        error
    }

    /// Converts a library error. Ends the client on expiry or on a reply that the request cannot have caused.
    pub(super) fn translate(&self, error: LibraryError, call: ZkCall) -> ZkError {
        match error {
            LibraryError::NoNode => ZkError::NoNode(call),
            LibraryError::NodeExists => ZkError::NodeExists(call),
            LibraryError::BadVersion => ZkError::BadVersion(call),
            LibraryError::NoAuth | LibraryError::AuthFailed => ZkError::NoAuth(call),
            LibraryError::NotEmpty => ZkError::NotEmpty(call),
            LibraryError::ConnectionLoss if self.failure.get().is_some() => self.error_after_end(call),
            // `SessionMoved` concerns a late request on an older connection; the session is intact.
            LibraryError::ConnectionLoss | LibraryError::SessionMoved => ZkError::ConnectionLoss(call),
            LibraryError::SessionExpired => {
                self.expired();
                ZkError::SessionExpired(call)
            }
            LibraryError::MarshallingError => {
                self.broken(call, "the reply does not match the request".to_owned())
            }
            LibraryError::BadArguments | LibraryError::NoChildrenForEphemerals | LibraryError::InvalidACL => {
                ZkError::Protocol { call, what: format!("refused: {error}") }
            }
            // This is the library's name for every code that it does not know, such as throttled (-127) and
            // over quota (-125).
            LibraryError::Unimplemented => ZkError::Refused(call),
            other => self.broken(call, format!("unexpected reply {other:?}")),
        }
    }
}

/// Ends a half-open client if opening it is cancelled.
struct EndOnDrop(Option<Arc<Shared>>);

impl EndOnDrop {
    fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        if let Some(shared) = &self.0 {
            shared.end();
        }
    }
}

/// Starts the thread, runs `serve` on it and waits until the session is established. Dropping the future ends
/// the thread.
pub(super) async fn start<T: Send + 'static, F: Future<Output = Result<T, String>>>(
    shared: &Arc<Shared>,
    serve: impl FnOnce(Arc<Shared>) -> F + Send + 'static,
) -> Started<T> {
    let cancel = EndOnDrop(Some(shared.clone()));

    let (started, ready) = oneshot::channel();
    let thread_shared = shared.clone();
    std::thread::Builder::new()
        .name(CLIENT_THREAD.to_owned())
        .spawn(move || run(serve(thread_shared.clone()), &thread_shared, started))
        .map_err(|error| format!("cannot start the client's thread: {error}"))?;

    let library_and_runtime = ready.await.map_err(|_| "the client's thread ended".to_owned())??;
    shared.connected_or_failed().await;
    if let Some(why) = shared.failure.get() {
        return Err(why.clone());
    }

    cancel.disarm();
    Ok(library_and_runtime)
}

/// The library with the handle of its runtime, or why it did not start.
type Started<T> = Result<(T, Handle), String>;

/// The client's thread: its runtime lives until the client is ended.
fn run<T>(
    serve: impl Future<Output = Result<T, String>>,
    shared: &Shared,
    started: oneshot::Sender<Started<T>>,
) {
    // `zookeeper-async` logs the session password.
    let _silence = tracing::subscriber::set_default(tracing::subscriber::NoSubscriber::new());
    let runtime = match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            let _ = started.send(Err(format!("cannot start the client's runtime: {error}")));
            return;
        }
    };

    runtime.block_on(async {
        let serving = async {
            let library = serve.await;
            let _ = started.send(library.map(|library| (library, Handle::current())));
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = serving => {}
            () = shared.end.notified() => {}
        }
    });
    runtime.shutdown_background();
}
