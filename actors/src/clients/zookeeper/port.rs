//! The interface that Troupe requires of a ZooKeeper client library.
//!
//! Each client serves one session and rejects all operations once that session ends, so an operation planned
//! in one session never runs in the next.
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::config::ZooKeeperSecurity;
use kafka_troupe_proto::zk::connect_string::ConnectString;

use super::config::SessionConfig;
use super::error::ZkError;
use crate::data::lease::{Lease, SessionEpoch};

/// The pending result of a ZooKeeper operation.
pub type ZkFuture<T, E = ZkError> = Pin<Box<dyn Future<Output = Result<T, E>> + Send>>;

/// A task that runs on the client's runtime.
pub type ZkTask = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The callback for a client's events. Runs on the client's thread and must not block.
pub type EventSink = Arc<dyn Fn(ZkEvent) + Send + Sync>;

/// The fields of a znode's `Stat` that Troupe uses.
#[derive(Debug, Clone, Copy, Default, Eq)]
#[non_exhaustive]
pub struct Stat {
    /// The transaction that created the node, which distinguishes it from a recreated one.
    pub czxid: i64,
    /// The transaction that last changed the node's data.
    pub mzxid: i64,
    /// The number of data changes, for conditional writes.
    pub version: i32,
    /// Session that holds an ephemeral node; 0 for a persistent one.
    pub ephemeral_owner: i64,
    /// The creation time in milliseconds since the Unix epoch, by the server's clock.
    pub(crate) ctime: i64,
    /// The time of the last data change, in milliseconds since the Unix epoch.
    pub(crate) mtime: i64,
    /// Number of children.
    pub(crate) num_children: i32,
    /// How many children have been created, plus how many have been deleted.
    pub(crate) cversion: i32,
}

/// Compares the public fields, so that a program can build a `Stat` that equals one from a server.
impl PartialEq for Stat {
    fn eq(&self, other: &Self) -> bool {
        let Self { czxid, mzxid, version, ephemeral_owner, ctime, mtime, num_children, cversion: _ } = *self;

        czxid == other.czxid
            && mzxid == other.mzxid
            && version == other.version
            && ephemeral_owner == other.ephemeral_owner
            && ctime == other.ctime
            && mtime == other.mtime
            && num_children == other.num_children
    }
}

impl Stat {
    /// Creates a `Stat` whose other fields are zero, for the ZooKeeper in memory.
    #[cfg(feature = "testkit")]
    pub(crate) fn new(czxid: i64, mzxid: i64, version: i32, ephemeral_owner: i64) -> Self {
        Self { czxid, mzxid, version, ephemeral_owner, ..Self::default() }
    }
}

/// How long a created node lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeMode {
    /// The node exists until it is deleted.
    Persistent,
    /// The node is deleted when its session ends.
    Ephemeral,
}

/// One operation of a [multi](ZkClient::multi). The fields are the arguments of the single operations.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MultiOp {
    pub path: String,
    pub action: MultiAction,
}

/// What a [`MultiOp`] does with its node.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MultiAction {
    Create {
        data: Vec<u8>,
        mode: NodeMode,
    },
    SetData {
        data: Vec<u8>,
        version: i32,
    },
    Delete {
        version: Option<i32>,
    },
    /// Changes nothing, and fails unless the node exists and has this version.
    Check {
        version: i32,
    },
}

/// The known outcome of a [multi](ZkClient::multi).
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MultiOutcome {
    /// All operations were applied. There is one stat for each `SetData`, in their order.
    Applied(Vec<Stat>),
    /// Nothing was applied, because one of the nodes to create exists.
    NodeExists,
    /// Nothing was applied, because an operation failed in another way or the client cannot send this multi.
    NotApplied,
}

/// What happened to a watched node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeChange {
    /// The node was created.
    Created,
    /// The node was deleted.
    Deleted,
    /// The node's data was set.
    Data,
    /// A child was created or deleted.
    Children,
}

/// A connection or watch event of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ZkEvent {
    /// The client connected, or reconnected within the same session. Earlier watches are lost.
    Connected,
    /// The connection is lost, but the session may still be alive.
    Suspended,
    /// The ensemble expired the session. The client rejects all further operations.
    Expired,
    /// A reply was invalid or the server rejected the login, so the client is unusable.
    Broken {
        /// The cause.
        why: String,
    },
    /// A watch fired. Watches fire once; read the node again to set a new one.
    Fired {
        /// The node, relative to the chroot.
        path: String,
        /// The kind of change.
        change: NodeChange,
    },
}

/// The parameters for opening a session.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ConnectSpec {
    /// The local sequence number of the new session.
    pub(crate) session: SessionEpoch,
    /// Servers and chroot.
    pub servers: ConnectString,
    /// Session timeout to ask for (`zookeeper.session.timeout.ms`); the ensemble may grant another.
    pub(crate) session_timeout: Duration,
    /// The time limit for establishing the session (`zookeeper.connection.timeout.ms`).
    pub(crate) connection_timeout: Duration,
    /// The time limit for one operation.
    pub(crate) operation_timeout: Duration,
    /// Credentials, ACLs and TLS.
    pub(crate) security: ZooKeeperSecurity,
    /// The lease to cut back whenever the session timeout is renegotiated.
    pub(crate) lease: Option<Arc<Lease>>,
}

impl ConnectSpec {
    /// Creates the parameters for `session` from `config`.
    pub fn new(session: SessionEpoch, config: &SessionConfig) -> Self {
        Self {
            session,
            servers: config.servers.clone(),
            session_timeout: config.session_timeout,
            connection_timeout: config.connection_timeout,
            operation_timeout: config.operation_timeout,
            security: config.security.clone(),
            lease: None,
        }
    }

    /// The argument of `addauth digest`, if that scheme is configured.
    pub(super) fn digest(&self) -> Option<Vec<u8>> {
        let credentials = self.security.digest.as_ref()?;
        Some(format!("{}:{}", credentials.username, credentials.password.expose()).into_bytes())
    }
}

/// Why no session was opened.
#[derive(Clone, Debug, thiserror::Error)]
#[doc(hidden)]
pub enum ConnectError {
    /// No server was available, so the same settings may work later.
    #[error(transparent)]
    Outage(ZkError),
    /// Any other failure, such as a server that refuses the settings.
    #[error(transparent)]
    Other(#[from] ZkError),
}

#[doc(hidden)]
impl From<ConnectError> for ZkError {
    fn from((ConnectError::Outage(error) | ConnectError::Other(error)): ConnectError) -> Self {
        error
    }
}

/// A session that is being opened.
pub type ConnectFuture = ZkFuture<Arc<dyn ZkClient>, ConnectError>;

/// Opens sessions.
pub trait ZkConnector: Send + Sync + 'static {
    /// Opens a session and checks that the chroot exists. Completes within the connection timeout. Errors
    /// include the connect string.
    fn connect(&self, spec: ConnectSpec, events: EventSink) -> ConnectFuture;
}

/// A client for one session. Paths are relative to the chroot. Operations complete within the operation
/// timeout, and heartbeats within the session timeout.
pub trait ZkClient: Send + Sync + 'static {
    /// Lists a node's children and, with `watch`, atomically sets a watch. `NoNode` sets no watch.
    fn children(&self, path: &str, watch: bool) -> ZkFuture<Vec<String>>;
    /// Reads a node's data and stat and, with `watch`, atomically sets a watch. `NoNode` sets no watch.
    fn data(&self, path: &str, watch: bool) -> ZkFuture<(Vec<u8>, Stat)>;
    /// Reads a node's stat, or `None` if it is missing. With `watch`, sets a watch in either case.
    fn exists(&self, path: &str, watch: bool) -> ZkFuture<Option<Stat>>;
    /// Creates a node with an open ACL, unless
    /// [`ZooKeeperSecurity::set_acl`](field@ZooKeeperSecurity::set_acl) is on.
    fn create(&self, path: &str, data: Vec<u8>, mode: NodeMode) -> ZkFuture<()>;
    /// Sets a node's data if its version matches. `None` matches any version.
    fn set_data(&self, path: &str, data: Vec<u8>, version: Option<i32>) -> ZkFuture<Stat>;
    /// Sends a heartbeat: a write with an impossible version, which goes through the leader and changes
    /// nothing. It bypasses queued operations. `BadVersion`, `NoNode` and `NoAuth` all show that the session
    /// is alive.
    fn beat(&self, path: &str) -> ZkFuture<Stat>;
    /// Deletes a node if its version matches. `None` matches any version.
    fn delete(&self, path: &str, version: Option<i32>) -> ZkFuture<()>;
    /// Applies all operations in one transaction, or none of them. Troupe sends single operations to a client
    /// that keeps this default.
    #[doc(hidden)]
    fn multi(&self, _operations: Vec<MultiOp>) -> ZkFuture<MultiOutcome> {
        Box::pin(async { Ok(MultiOutcome::NotApplied) })
    }
    /// Closes the session, which deletes its ephemeral nodes immediately.
    fn close(&self) -> ZkFuture<()>;
    /// Drops the client's thread, socket and pending operations without closing the session.
    fn end(&self);
    /// Moves the session from an unresponsive server to another one. With a single address, reconnects to it
    /// if the argument is `true` and otherwise does nothing.
    fn leave_server(&self, _or_connect_again: bool) {}
    /// Runs `task` on the client's runtime. The task is dropped when the client ends.
    fn spawn(&self, task: ZkTask);
    /// The shortest session timeout that was requested or granted so far. A reconnect can lower it.
    fn session_timeout(&self) -> Duration;
    /// The number of operations awaiting a reply.
    fn in_flight(&self) -> usize;
}
