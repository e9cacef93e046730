//! Implements [`Library`] with `zookeeper-client` 0.11, for TLS and SASL. This library connects to the
//! servers directly, so certificates and SASL never involve a local port.
//!
//! | the library | workaround |
//! |---|---|
//! | reconnects without reporting the new session timeout | each instance serves one [`Connection`]; we choose the next server and resume the session there |
//! | resumes a session without its last transaction, so a lagging server accepts it | each connection begins with the *identity check*, a write that goes through the leader |
//! | continues anonymously if the server has no SASL configuration | the identity check detects that, and the login fails |
//! | presumes expiry after a long pause, although a restarted server may still have the session | only a server's refusal to resume the session counts as expiry |
//! | sends its SASL request before the connect reply, which a busy Netty server can answer first; that fails like a wrong password on ZooKeeper 3.4 | the login is repeated, and only a long run of failures is blamed on the settings |
//! | reports every TLS failure as "no available hosts" | the probe uses our own TLS client, which names the cause |
//! | keeps one watcher per read, and panics in a watcher that outlives it | the [`Connection`] owns and deduplicates them |
//! | creates nodes with a request that ZooKeeper 3.4 lacks | we declare the server to be 3.4 |
//! | ignores that declaration inside a multi | we send no multi that creates a node |
//!
//! `login` opens or resumes the session on one server, and `connection` runs the library on that connection.

mod connection;
mod login;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout};
use zookeeper_async::{ZkError as Code, ZkResult};
use zookeeper_client::{Acls, CreateMode, Error, MultiWriteError, MultiWriteResult, SessionState};

use super::client::{Library, Writers};
use super::client_thread::Shared;
use super::negotiation::check_granted;
use super::port::{MultiAction, MultiOp, MultiOutcome, NodeMode, Stat};
use super::servers::{LONGEST_PROBE, Probed, Servers};
use crate::base::sync::lock;
use crate::base::tasks;
use connection::{Connection, Handle, Watched};
use login::Failure;
pub(super) use login::Login;

/// The minimum interval between connections.
const PAUSE: Duration = Duration::from_millis(100);
/// The client gives up after its first login has failed this often without a stated reason, each time after a
/// successful probe. Wrong settings fail every login. A busy server that reorders its replies fails one in
/// five to ten, often several in a row.
const MAX_FAILURES: usize = 25;
/// Replaces [`MAX_FAILURES`] once half of `zookeeper.connection.timeout.ms` has passed, so that the error can
/// name the likely causes before that timeout ends the attempts.
const MAX_FAILURES_WHEN_LATE: usize = 5;

/// A session of `zookeeper-client`.
pub(super) struct Direct {
    shared: Arc<Shared>,
    /// The current connection, once it has logged in.
    current: Mutex<Option<Handle>>,
    /// Whether there was more than one server at the last search.
    has_several: AtomicBool,
    /// Ends the current connection, so that the session moves to the next server.
    leave: Notify,
    /// The state in which the last connection ended.
    ended: watch::Sender<SessionState>,
}

impl Direct {
    /// Starts to connect on the current runtime. The first connection goes to `first`.
    pub(super) fn start(shared: Arc<Shared>, servers: Servers, first: Probed, login: Login) -> Arc<Self> {
        let this = Arc::new(Self {
            shared,
            current: Mutex::default(),
            has_several: AtomicBool::default(),
            leave: Notify::new(),
            ended: watch::Sender::new(SessionState::Disconnected),
        });
        tasks::spawn(this.clone().stay_connected(servers, first, login));
        this
    }

    /// Connects to one server after another, until the session is closed or expired, or the login is
    /// rejected.
    async fn stay_connected(self: Arc<Self>, mut servers: Servers, mut server: Probed, mut login: Login) {
        let shared = &self.shared;
        let mut failures = 0;
        let late_from = Instant::now() + shared.spec.connection_timeout / 2;

        loop {
            let begun = Instant::now();
            let address = server.address;
            self.has_several.store(servers.are_several(), Ordering::Relaxed);

            let host = servers.host(address);
            let limit = LONGEST_PROBE.max(shared.negotiation.timeout() / 3);
            // A login that times out does not count as a failure.
            if let Ok(outcome) = timeout(limit, login.connect(shared, &host, server)).await {
                match outcome {
                    Ok((handle, connection)) => match self.serve(handle, connection).await {
                        SessionState::Closed => return,
                        _ => shared.set_connected(false),
                    },
                    Err(Failure::Expired) => return shared.expired(),
                    Err(Failure::Rejected(why)) => return shared.fail(format!("{address}: {why}")),
                    Err(Failure::Disconnected) if !login.has_session() => failures += 1,
                    Err(Failure::Disconnected) => {}
                }
            }

            let max_failures = if Instant::now() < late_from { MAX_FAILURES } else { MAX_FAILURES_WHEN_LATE };
            if failures >= max_failures && !login.has_session() {
                return shared.fail(format!("{address}: {}", login.likely_causes()));
            }

            server = self.next_server(&mut servers, begun).await;
        }
    }

    /// Searches until a server grants a usable timeout. Each search begins at least [`PAUSE`] after the
    /// previous attempt began.
    async fn next_server(&self, servers: &mut Servers, mut attempt_begun: Instant) -> Probed {
        loop {
            sleep_until(attempt_begun + PAUSE).await;
            attempt_begun = Instant::now();

            let found = servers.find(self.shared.negotiation.timeout(), LONGEST_PROBE).await;
            if let Ok(server) = found
                && check_granted(server.granted).is_ok()
            {
                return server;
            }
        }
    }

    /// Offers a connection to requests until it ends or the session leaves its server.
    async fn serve(&self, handle: Handle, mut connection: Connection) -> SessionState {
        let leave = self.leave.notified();
        *lock(&self.current) = Some(handle);
        self.shared.set_connected(true);

        let state = tokio::select! {
            state = connection.run(&self.shared) => state,
            () = leave => SessionState::Disconnected,
        };

        *lock(&self.current) = None;
        self.ended.send_replace(state);
        state
    }

    fn current(&self) -> ZkResult<Handle> {
        lock(&self.current).clone().ok_or(Code::ConnectionLoss)
    }
}

impl Library for Direct {
    async fn children(&self, path: &str, watch: bool) -> ZkResult<Vec<String>> {
        let handle = self.current()?;
        if !watch {
            return handle.client.list_children(path).await.map_err(code);
        }

        let (names, watcher) = handle.client.list_and_watch_children(path).await.map_err(code)?;
        handle.watch(Watched::Children(path.to_owned()), watcher);
        Ok(names)
    }

    async fn data(&self, path: &str, watch: bool) -> ZkResult<(Vec<u8>, Stat)> {
        let handle = self.current()?;
        if !watch {
            let (data, found) = handle.client.get_data(path).await.map_err(code)?;
            return Ok((data, stat(found)));
        }

        let (data, found, watcher) = handle.client.get_and_watch_data(path).await.map_err(code)?;
        handle.watch(Watched::Node(path.to_owned()), watcher);
        Ok((data, stat(found)))
    }

    async fn exists(&self, path: &str, watch: bool) -> ZkResult<Option<Stat>> {
        let handle = self.current()?;
        if !watch {
            let found = handle.client.check_stat(path).await.map_err(code)?;
            return Ok(found.map(stat));
        }

        let (found, watcher) = handle.client.check_and_watch_stat(path).await.map_err(code)?;
        handle.watch(Watched::Node(path.to_owned()), watcher);
        Ok(found.map(stat))
    }

    async fn create(&self, path: &str, data: Vec<u8>, mode: NodeMode, writers: Writers) -> ZkResult<()> {
        let mode = match mode {
            NodeMode::Persistent => CreateMode::Persistent,
            NodeMode::Ephemeral => CreateMode::Ephemeral,
        };
        let acl = match writers {
            Writers::Anyone => Acls::anyone_all().to_vec(),
            Writers::Creator => [&*Acls::creator_all(), &*Acls::anyone_read()].concat(),
        };

        let handle = self.current()?;
        let options = mode.with_acls(Acls::new(&acl));
        handle.client.create(path, &data, &options).await.map_err(code)?;
        Ok(())
    }

    async fn set_data(&self, path: &str, data: Vec<u8>, version: Option<i32>) -> ZkResult<Stat> {
        self.current()?.client.set_data(path, &data, version).await.map(stat).map_err(code)
    }

    async fn delete(&self, path: &str, version: Option<i32>) -> ZkResult<()> {
        self.current()?.client.delete(path, version).await.map_err(code)
    }

    async fn multi(&self, operations: Vec<MultiOp>, _: Writers) -> ZkResult<MultiOutcome> {
        let handle = self.current()?;
        let mut multi = handle.client.new_multi_writer();

        for MultiOp { path, action } in &operations {
            let added = match action {
                // The library would send a kind of create that ZooKeeper 3.4 lacks. After `NotApplied`, the
                // caller sends the operations one by one.
                MultiAction::Create { .. } => return Ok(MultiOutcome::NotApplied),
                MultiAction::SetData { data, version } => multi.add_set_data(path, data, Some(*version)),
                MultiAction::Delete { version } => multi.add_delete(path, *version),
                MultiAction::Check { version } => multi.add_check_version(path, *version),
            };
            added.map_err(code)?;
        }

        let results = match multi.commit().await {
            Ok(results) => results,
            Err(MultiWriteError::OperationFailed { .. }) => return Ok(MultiOutcome::NotApplied),
            Err(MultiWriteError::RequestFailed { source }) => return Err(code(source)),
        };
        if results.len() != operations.len() {
            return Err(Code::MarshallingError);
        }

        let stats = results.into_iter().filter_map(|result| match result {
            MultiWriteResult::SetData { stat: written } => Some(stat(written)),
            _ => None,
        });
        Ok(MultiOutcome::Applied(stats.collect()))
    }

    async fn close(&self) -> ZkResult<()> {
        // Closing the session takes a connection that has logged in, so this waits if the client is
        // reconnecting.
        self.shared.authenticated().await;

        let mut ended = self.ended.subscribe();
        // The library closes the session when its last handle is dropped.
        lock(&self.current).take().ok_or(Code::ConnectionLoss)?;

        let _ = ended.changed().await;
        if *ended.borrow() == SessionState::Closed { Ok(()) } else { Err(Code::ConnectionLoss) }
    }

    fn leave_server(&self, even_if_only_server: bool) {
        if even_if_only_server || self.has_several.load(Ordering::Relaxed) {
            self.leave.notify_waiters();
        }
    }
}

/// Converts an error to the code that `zookeeper-async` has for it.
fn code(error: Error) -> Code {
    match error {
        Error::NoNode => Code::NoNode,
        Error::NodeExists => Code::NodeExists,
        Error::BadVersion => Code::BadVersion,
        Error::NoAuth => Code::NoAuth,
        Error::NotEmpty => Code::NotEmpty,
        Error::InvalidAcl => Code::InvalidACL,
        Error::BadArguments(_) => Code::BadArguments,
        Error::NoChildrenForEphemerals => Code::NoChildrenForEphemerals,
        Error::MarshallingError | Error::UnmarshalError { .. } => Code::MarshallingError,
        // `zookeeper-async` reports the codes for throttling and quotas, which it does not know, as
        // `Unimplemented`.
        Error::Throttled | Error::QuotaExceeded | Error::Unimplemented => Code::Unimplemented,
        Error::UnexpectedErrorCode(code) => Code::from(code),
        // Pending requests fail with whatever error ended their connection, including a presumed expiry.
        _ => Code::ConnectionLoss,
    }
}

fn stat(stat: zookeeper_client::Stat) -> Stat {
    Stat {
        czxid: stat.czxid,
        mzxid: stat.mzxid,
        version: stat.version,
        ephemeral_owner: stat.ephemeral_owner,
        ctime: stat.ctime,
        mtime: stat.mtime,
        num_children: stat.num_children,
        cversion: stat.cversion,
    }
}
