//! Errors of ZooKeeper operations.
use std::fmt;
use std::time::Duration;

use super::port::MultiOp;
use crate::data::lease::SessionEpoch;

pub(super) const DIGEST_REJECTED: &str = "the server rejected digest authentication; enable it there, or \
                                          replace zookeeper.digest.username with zookeeper.sasl.jaas.config";
pub(super) const LOGIN_REQUIRED: &str = "the server requires authentication; set zookeeper.sasl.jaas.config \
                                         or zookeeper.digest.username, according to its enforce.auth.schemes";

/// An operation and the path it was for, relative to the chroot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ZkCall {
    /// The operation's name, such as `create`.
    pub operation: &'static str,
    /// The znode's path.
    pub path: String,
}

impl ZkCall {
    /// Describes `operation` on `path`.
    pub fn new(operation: &'static str, path: &str) -> Self {
        Self { operation, path: path.to_owned() }
    }

    /// Describes a multi by its first node.
    pub(crate) fn multi(operations: &[MultiOp]) -> Self {
        Self::new("multi beginning at", operations.first().map_or("/", |first| &first.path))
    }
}

impl fmt::Display for ZkCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "zookeeper {} {}", self.operation, self.path)
    }
}

/// Why a ZooKeeper operation failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ZkError {
    /// The node, or for a create its parent, does not exist.
    #[error("{0}: no such node")]
    NoNode(ZkCall),
    /// The node to create already exists.
    #[error("{0}: the node exists")]
    NodeExists(ZkCall),
    /// The node changed since the version that the caller read.
    #[error("{0}: the node has another version")]
    BadVersion(ZkCall),
    /// The node's ACL does not allow this.
    #[error(
        "{0}: NoAuth: denied by the access control list; ask the ensemble's administrator for permission, \
         or check the credentials (zookeeper.digest.password, zookeeper.sasl.jaas.config)"
    )]
    NoAuth(ZkCall),
    /// The node to delete has children.
    #[error("{0}: the node has children")]
    NotEmpty(ZkCall),
    /// The connection broke, or there is none: the operation may or may not have run.
    #[error("{0}: the connection to the ensemble is lost; the operation may or may not have run")]
    ConnectionLoss(ZkCall),
    /// The session has expired, and its ephemeral nodes are lost.
    #[error("{0}: the session has expired")]
    SessionExpired(ZkCall),
    /// The operation timed out. It may still run in this session.
    #[error("{call}: timed out after {after:?}; it may still run in this session")]
    Timeout {
        /// The operation that timed out.
        call: ZkCall,
        /// The timeout.
        after: Duration,
    },
    /// The operation was not sent, because it was planned in a session other than the current one.
    #[error("{call}: planned in session {planned:?}, but the current session is {current:?}; not sent")]
    SessionMoved {
        /// The rejected operation.
        call: ZkCall,
        /// The session in which the operation was planned.
        planned: SessionEpoch,
        /// The current session.
        current: SessionEpoch,
    },
    /// Another live session holds this member's registration node (KAFKA-1387).
    #[error(
        "{call}: id in use by session 0x{holder:x}: stop that consumer, or give this one another consumer.id"
    )]
    Held {
        /// The failed registration.
        call: ZkCall,
        /// The session that holds the node.
        holder: i64,
    },
    /// No server of the connect string granted a session.
    #[error("zookeeper.connect={connect}: {why}")]
    Connect {
        /// The connect string.
        connect: String,
        /// The reason, including the server's address if known.
        why: String,
    },
    /// The chroot of the connect string does not exist. Troupe never creates it.
    #[error("zookeeper.connect={connect}: the chroot {chroot} does not exist; create it or correct the path")]
    NoChroot {
        /// The connect string.
        connect: String,
        /// The missing path.
        chroot: String,
    },
    /// A setting is invalid.
    #[error("{0}")]
    Config(String),
    /// The server rejected the request as invalid, or the client is unusable after an invalid reply or a
    /// rejected login.
    #[error("{call}: {what}")]
    Protocol {
        /// The failed operation.
        call: ZkCall,
        /// A description of the reply.
        what: String,
    },
    /// The server refused this one operation and did not run it. The session is intact.
    #[error(
        "{0}: refused, probably because the server is throttling requests (zookeeper.throttled_op_wait_time) \
         or a hard quota is exceeded (see `listquota`)"
    )]
    Refused(ZkCall),
}

impl ZkError {
    /// Whether the outcome is unknown: no reply arrived, but the operation may have run or may still run.
    pub fn is_in_doubt(&self) -> bool {
        matches!(self, Self::ConnectionLoss(_) | Self::Timeout { .. })
    }
}
