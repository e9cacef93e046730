//! The session actor's requests and events.
use std::collections::BTreeSet;
use std::time::Duration;

use actix::prelude::*;

use crate::base::mailbox::Outlet;
use crate::clients::zookeeper::ZkError;
use crate::clients::zookeeper::port::{ConnectError, Stat};
use crate::data::lease::SessionEpoch;

// ---- requests

/// Reads a node's children, sorted by name. With `watch`, the same operation sets a watch; if the result is
/// `NoNode`, the node's creation is watched. Watches are restored after reconnects and in new sessions, until
/// [`Unwatch`].
#[derive(Debug, Clone, Message)]
#[rtype(result = "Result<Vec<String>, ZkError>")]
pub struct ReadChildren {
    /// The parent's path.
    pub path: String,
    /// Whether to report changes to subscribers.
    pub watch: bool,
}

/// Reads a node's data and stat. `watch` works as in [`ReadChildren`].
#[derive(Debug, Clone, Message)]
#[rtype(result = "Result<(Vec<u8>, Stat), ZkError>")]
pub struct ReadData {
    /// The node's path.
    pub path: String,
    /// Whether to report changes to subscribers.
    pub watch: bool,
}

/// Reads a node's stat without its data. Returns `None` if the node is missing.
#[derive(Message)]
#[rtype(result = "Result<Option<Stat>, ZkError>")]
pub(crate) struct ReadStat {
    pub(crate) path: String,
}

/// Finds out in few requests whether all `nodes` exist with their versions. The reply is also `false` if the
/// client cannot tell.
#[derive(Message)]
#[rtype(result = "Result<bool, ZkError>")]
pub(crate) struct CheckVersions {
    pub(crate) nodes: Vec<NodeVersion>,
}

/// A node, and the version of its data.
pub(crate) struct NodeVersion {
    pub(crate) path: String,
    pub(crate) version: i32,
}

/// Creates an ephemeral node and any missing persistent parents. A conflicting node is watched, as by
/// [`ReadData`].
#[derive(Debug, Clone, Message)]
#[rtype(result = "Result<Claim, ZkError>")]
pub struct CreateEphemeral {
    /// The session to run in. If it has ended, the request fails with `SessionMoved` and is not sent.
    pub session: SessionEpoch,
    /// The node's path.
    pub path: String,
    /// The data to store.
    pub data: Vec<u8>,
}

/// The result of [`CreateEphemeral`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Claim {
    /// The node exists with the requested data and belongs to our session.
    Created {
        /// Our session's id.
        owner: i64,
    },
    /// The node belongs to another session, or belongs to ours but holds different data.
    Exists {
        /// The existing node's data.
        data: Vec<u8>,
        /// The existing node's stat, whose `ephemeral_owner` identifies the session.
        stat: Stat,
    },
}

/// Creates a persistent node and any missing parents. Fails with `NodeExists` if the node exists.
#[derive(Debug, Clone, Message)]
#[rtype(result = "Result<(), ZkError>")]
pub struct CreatePersistent {
    /// The session to run in. If it has ended, the request fails with `SessionMoved` and is not sent.
    pub session: SessionEpoch,
    /// The node's path.
    pub path: String,
    /// The data to store.
    pub data: Vec<u8>,
}

/// Sets a node's data if it has `version`.
#[derive(Debug, Clone, Message)]
#[rtype(result = "Result<Stat, ZkError>")]
pub struct SetData {
    /// The session to run in. If it has ended, the request fails with `SessionMoved` and is not sent.
    pub session: SessionEpoch,
    /// The node's path.
    pub path: String,
    /// The data to store.
    pub data: Vec<u8>,
    /// The node's expected version.
    pub version: i32,
}

/// Deletes a node. Succeeds if the node does not exist.
#[derive(Debug, Clone, Message)]
#[rtype(result = "Result<(), ZkError>")]
pub struct Delete {
    /// The session to run in. If it has ended, the request fails with `SessionMoved` and is not sent.
    pub session: SessionEpoch,
    /// The node's path.
    pub path: String,
    /// The node's expected version; `None` matches any.
    pub version: Option<i32>,
}

/// Registers this member for the duration of the session. The heartbeat then monitors the node. If another
/// session holds it, waits up to 3/2 of the session timeout and then fails with `Held`.
#[derive(Debug, Clone, Message)]
#[rtype(result = "Result<Registered, ZkError>")]
pub struct Register {
    /// The path of the member's node under `ids`.
    pub path: String,
    /// The registration record.
    pub data: Vec<u8>,
}

/// The result of a successful [`Register`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Registered {
    /// The session that holds the registration.
    pub session: SessionEpoch,
    /// The ZooKeeper session id, which is the `ephemeral_owner` of the member's nodes.
    pub id: i64,
}

/// Stops reporting changes of a node.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub struct Unwatch {
    /// The node's path.
    pub path: String,
}

/// Stops reporting changes of the nodes below `parent`, except for those that are `kept`.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct RetainWatches {
    pub(crate) parent: String,
    /// The paths of the nodes that stay watched.
    pub(crate) kept: BTreeSet<String>,
}

/// Subscribes to [`SessionEvent`]s. If the state is `Connected` or `Failed`, that event is sent immediately.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub struct Subscribe(
    /// The subscriber.
    pub Recipient<SessionEvent>,
);

/// Like [`Subscribe`], for an actor whose messages are counted.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct SubscribeOutlet(pub(crate) Outlet<SessionEvent>);

/// Waits until a session is established and a heartbeat answered. Fails if the first connect fails.
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "Result<SessionEpoch, ConnectError>")]
pub struct WaitConnected;

/// Asks for a [`SessionStatus`].
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "SessionStatus")]
pub struct Describe;

/// Closes the session, which deletes its ephemeral nodes, and stops the actor. Repeating it has no effect.
/// Returns whether the server received the close; if not, the nodes remain until the session expires.
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "bool")]
pub struct Shutdown;

/// A snapshot of the ZooKeeper session's state.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SessionStatus {
    /// The connection state.
    pub state: SessionState,
    /// The session's local sequence number.
    pub session: Option<SessionEpoch>,
    /// The ZooKeeper session id, known once the session has created an ephemeral node.
    pub id: Option<i64>,
    /// The smaller of the requested and the granted session timeout.
    pub session_timeout: Option<Duration>,
    /// How long the member may deliver and commit without another heartbeat.
    pub(crate) lease_remaining: Duration,
    /// The number of reconnects, to the same session or a new one.
    pub reconnects: u64,
    /// The number of operations awaiting a reply.
    pub in_flight: usize,
    /// The number of [`CreateEphemeral`] and [`Delete`] requests that may still be sent or retried.
    pub(crate) claims: usize,
}

/// State of the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum SessionState {
    /// A session is being opened.
    Connecting,
    /// Connected, and a heartbeat was answered on this connection.
    Connected,
    /// The connection is lost, but the session may still be alive.
    Suspended,
    /// The first connect failed and is not retried.
    Failed,
    /// The session was shut down.
    Closed,
}

// ---- events to subscribers

/// An event that the session actor sends to its subscribers.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[rtype(result = "()")]
#[non_exhaustive]
pub enum SessionEvent {
    /// A session was established or reconnected. Subscribers should reread all nodes.
    Connected {
        /// The connected session.
        session: SessionEpoch,
    },
    /// The connection is lost. The lease remains valid until its deadline.
    Suspended,
    /// The session has ended and its ephemeral nodes are lost. A new session is being opened.
    Expired {
        /// The expired session.
        session: SessionEpoch,
    },
    /// A watched node's children changed, or the node was created or deleted. Read it again to renew the
    /// watch.
    ChildrenChanged {
        /// The node's path.
        path: String,
    },
    /// A watched node's data changed, or the node was created, or it was deleted while the client was
    /// disconnected. Read it again to renew the watch.
    DataChanged {
        /// The node's path.
        path: String,
    },
    /// A node whose data was watched was deleted. Read it again to renew the watch.
    Deleted {
        /// The node's path.
        path: String,
    },
    /// The member's registration was deleted although the session is alive. The member must register again.
    RegistrationMissing,
    /// Opening a session failed. This is retried only if an earlier session was established.
    Failed {
        /// The cause of the failure.
        why: ZkError,
    },
}

/// Repeats a first connect that has failed.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct ConnectAgain;
